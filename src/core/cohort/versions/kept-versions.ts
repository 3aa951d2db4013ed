/** The versions that `update.partition` and the strategy `manual` leave in place. */
import { awardedHash } from "../../../model/deployment/spec-version.ts";
import { firstUpdatedSlot } from "../../../model/deployment/update-policy.ts";
import { isOccupying, type CohortState, type PromiseRecord } from "../state.ts";

type Desired = Pick<CohortState, "spec" | "templateHash">;

/** Returns whether the update has to replace the replica. */
export function isOutdated({ spec, templateHash }: Desired, promise: PromiseRecord): boolean {
  return promise.templateHash !== templateHash && promise.replica >= firstUpdatedSlot(spec.update);
}

/** Returns `partitionHash` after an entry. The hash changes only when every replica has the desired version. */
export function partitionHashAfter(
  before: CohortState,
  { spec, templateHash, promises }: Desired & Pick<CohortState, "promises">,
): string | undefined {
  if (spec.update?.partition === undefined) return undefined;
  const held = [...promises.values()].filter(isOccupying).sort((a, b) => a.replica - b.replica);
  const old = held.find((one) => one.templateHash !== templateHash);
  // A version that could not start for a lack of inputs is not worth keeping.
  const wasIncomplete = before.spec.template.missing !== undefined && held.length === 0;
  if (wasIncomplete || (old === undefined && held.length >= Math.max(1, spec.replicas))) return templateHash;
  return before.partitionHash ?? awardedHash((old ?? before).templateHash);
}
