/**
 * Warns of the acknowledged changes that a merge discards without a conflict event, because they are not part of the
 * spec (rule R1 in docs/internals/protocols/bootstrap.md).
 */
import type { CohortState } from "../../core/cohort/state.ts";
import { waitingUpdate } from "../../core/cohort/versions/held-update.ts";
import { commonVersion } from "../../model/cohort/ancestry.ts";
import {
  bootstrapIndex,
  isDescendant,
  type Ancestor,
  type CohortRecord,
} from "../../model/cohort/cohort-record.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import type { GroupId } from "../../model/ids.ts";
import { formatCohortName } from "../../model/storage/store.ts";
import type { LogFields, Logger } from "../../ports/logger.ts";
import type { CohortMembers } from "../cohorts/cohort-members.ts";
import { newestOf } from "./recovery-inputs.ts";
import { discardedSpecFields } from "./recovery-messages.ts";

export interface UnmergedPorts {
  readonly cohortMembers: Pick<CohortMembers, "get">;
  readonly logger: Logger;
}

/** Call before the member of `group` is dropped in favor of `winner`. */
export function reportUnmerged(
  { cohortMembers, logger }: UnmergedPorts,
  group: GroupId,
  winner: CohortRecord,
): void {
  const member = cohortMembers.get(group);
  const state = member && (newestOf(member) ?? member.state);
  if (state?.status !== "active" || winner.group === group) return;
  const warn = (text: string, fields: LogFields): void =>
    logger.warn(`conflict: ${text}`, { logCode: "discarded-by-conflict", ...fields });
  const deployment = deploymentName(state.spec);

  const held = waitingUpdate(state);
  const other = cohortMembers.get(winner.group)?.state;
  if (held && ![other, other?.heldUpdate].some((one) => one?.templateHash === held.templateHash))
    warn(
      "an update that was waiting for its dependencies on this side of a partition may have been discarded",
      discardedSpecFields(held.spec),
    );
  if (!winner.deleted && !isDescendant(winner, group) && state.history.some(isOwnPauseOrResume))
    warn("a pause or a resume of updates on this side of a partition has been discarded", {
      deployment,
      next: "run the command again if you still need it",
    });
  if (hasUnsharedWrites(state, winner))
    warn("the writes that a store accepted on this side of a partition or a recovery have been discarded", {
      deployment,
      cause: `${formatCohortName(winner)} continues without them`,
      next: "write the values again if you still need them",
    });
}

/** A recovery gives the inherited events the index of the bootstrap. */
function isOwnPauseOrResume({ kind, index }: CohortState["history"][number]): boolean {
  return (kind === "paused" || kind === "resumed") && index > bootstrapIndex;
}

/** Compares the lineages by the store's version instead of the spec's. Old stored records lack that version. */
function hasUnsharedWrites({ group, store, relations }: CohortState, winner: CohortRecord): boolean {
  if (store === undefined) return false;
  const byStore = (line: readonly Ancestor[] = []): readonly Ancestor[] =>
    line.map((one) => ({ group: one.group, specVersion: one.storeVersion ?? Infinity }));
  const own = { group, specVersion: store.version, line: byStore(relations?.line) };
  const theirs = { group: winner.group, specVersion: Infinity, line: byStore(winner.ancestry?.line) };
  return store.version > commonVersion(own, theirs);
}
