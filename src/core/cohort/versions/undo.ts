/** Computes the template and hash that `rollout undo` restores. */
import { causeText } from "../../../model/causes/cause.ts";
import { withEmbeddedConfigs } from "../../../model/storage/config.ts";
import { haveSameDigests } from "../../../model/images/pin.ts";
import { baseHash, restartedHash } from "../../../model/deployment/spec-version.ts";
import type { Draft } from "../log/draft.ts";
import { haveSameContents, templateToReturnTo } from "./embedded-configs.ts";
import { runningHash } from "./running-version.ts";
import type { FormerVersion } from "./versions.ts";

/**
 * Returns the template and hash to restore. With `keepsCopies` the former template gets the current secrets
 * and configs, because an old password may have been revoked. If the two versions differ only in secrets and
 * configs, the former values are restored, because the user is then undoing exactly that change.
 */
export function undoTarget(
  draft: Draft,
  former: FormerVersion,
  keepsCopies: boolean,
): Pick<FormerVersion, "template" | "templateHash"> {
  const pins = draft.pins.get(former.templateHash);
  const isSameRelease =
    baseHash(former.templateHash) === baseHash(draft.templateHash) &&
    haveSameDigests(pins, draft.pins.get(draft.templateHash));
  if (!keepsCopies || isSameRelease)
    return {
      template: templateToReturnTo(draft, former, causeText("config-undone")),
      templateHash: former.templateHash,
    };
  const template = withEmbeddedConfigs(former.template, draft.spec.template.configs ?? []);
  if (haveSameContents(template, former.template)) return { template, templateHash: former.templateHash };
  const running = runningHash(draft, { template, templateHash: former.templateHash, pins });
  return { template, templateHash: running ?? restartedHash(former.templateHash, draft.specVersion + 1) };
}
