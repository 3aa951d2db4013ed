/** Maps between template hashes, which are stored with logs, and the version numbers that users see. */
import { awardedHash, unconvertedHash } from "../../../model/deployment/spec-version.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import { ok, refused, type Outcome } from "../../../model/outcome.ts";
import { advise, briefly } from "../../../model/problems/advice-text.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import type { DeploymentView } from "../../../model/views.ts";

function versionsOf({ rollout, templateHash }: DeploymentView) {
  return [{ version: rollout?.version ?? 1, templateHash }, ...(rollout?.former ?? [])];
}

export function versionOf(view: DeploymentView | undefined, templateHash = ""): number | undefined {
  const [versions, hash] = [view === undefined ? [] : versionsOf(view), awardedHash(templateHash)];
  const found =
    versions.find((one) => one.templateHash === hash) ??
    versions.find((one) => unconvertedHash(one.templateHash) === unconvertedHash(hash));
  return found?.version;
}

export function hashOf(
  view: DeploymentView,
  version: number | undefined,
): Outcome<string | undefined, Problem> {
  const found = versionsOf(view).find((one) => one.version === version);
  if (version === undefined) return ok(undefined);
  if (found !== undefined) return ok(found.templateHash);
  const name = deploymentName(view);
  const advised = advise`${briefly({ kind: "list-versions", deployment: name })} ${name} lists the retained versions`;
  return refused({ code: "not-found", message: `${name} has no version ${version}`, ...advised });
}
