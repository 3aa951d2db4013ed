/**
 * Handles applying an earlier version again while its replicas still run. One template can have several
 * hashes, because a restart, a new secret or a new image under the same tag changes the hash. The reapplied
 * version must use the hash of the running replicas, or they would be replaced needlessly.
 */
import { haveSameDigests, type Pin } from "../../../model/images/pin.ts";
import { baseHash } from "../../../model/deployment/spec-version.ts";
import type { ReplicaTemplate } from "../../../model/deployment/spec.ts";
import type { UserChange } from "../log/commands.ts";
import { isServing, type CohortState } from "../state.ts";
import { haveSameContents, withKeptConfigs } from "./embedded-configs.ts";

interface Wanted {
  readonly template: ReplicaTemplate;
  readonly templateHash: string;
  readonly pins: readonly Pin[] | undefined;
}

/** Returns the hash of the newest former version that still has replicas, and has the wanted template, config contents and images. */
export function runningHash(
  { rollout, promises, pins }: Pick<CohortState, "rollout" | "promises" | "pins">,
  wanted: Wanted,
): string | undefined {
  const serving = new Set([...promises.values()].filter(isServing).map(({ templateHash }) => templateHash));
  return rollout?.former.findLast(
    ({ templateHash, template, outcome }) =>
      outcome !== "failed" &&
      serving.has(templateHash) &&
      baseHash(templateHash) === baseHash(wanted.templateHash) &&
      haveSameContents(wanted.template, template) &&
      haveSameDigests(wanted.pins, pins.get(templateHash)),
  )?.templateHash;
}

/**
 * Returns the template hash to write into the log entry of a declaration. The hash is chosen before the entry
 * is proposed, so agents of all Muster releases apply the entry in the same way.
 */
export function declaredHash(
  state: CohortState,
  { spec, templateHash, pins, runsAgain }: Extract<UserChange, { readonly kind: "declare" }>,
): string {
  if (runsAgain === true || templateHash === baseHash(state.templateHash)) return templateHash;
  const { template } = withKeptConfigs(state, spec);
  return runningHash(state, { template, templateHash, pins }) ?? templateHash;
}
