/**
 * Reports the acknowledged changes of a losing lineage that its handover does not carry (rule R1 in
 * docs/internals/protocols/bootstrap.md).
 */
import type { CohortState } from "../../core/cohort/state.ts";
import { waitingUpdate } from "../../core/cohort/versions/held-update.ts";
import { causeText } from "../../model/causes/cause.ts";
import { branchOf, commonVersion, groupsBefore, isRelated } from "../../model/cohort/ancestry.ts";
import type { Ancestor, CohortRecord } from "../../model/cohort/cohort-record.ts";
import type { LostChange } from "../../model/cohort/conflict.ts";
import { isDeployment } from "../../model/deployment/workload.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import type { GroupId } from "../../model/ids.ts";
import { formatCohortName } from "../../model/storage/store.ts";
import type { LogFields } from "../../ports/logger.ts";
import { lostSpec, reportLost } from "./discarded-changes.ts";
import type { ProposingPorts } from "./propose.ts";
import { newestOf } from "./recovery-inputs.ts";
import { discardedSpecFields } from "./recovery-messages.ts";

/** Call before the member of `group` is dropped in favor of `winner`. */
export function reportUnmerged(ports: ProposingPorts, group: GroupId, winner: CohortRecord): void {
  const { cohortMembers, logger } = ports;
  const member = cohortMembers.get(group);
  const state = member && (newestOf(member) ?? member.state);
  if (member === undefined || state?.status !== "active" || winner.group === group) return;
  const warn = (text: string, fields: LogFields): void =>
    logger.warn(`conflict: ${text}`, { logCode: "discarded-by-conflict", ...fields });
  const deployment = deploymentName(state.spec);
  const isMerge = !winner.deleted && isRelated(member.record, groupsBefore(state.relations), winner);

  if (isMerge) for (const lost of lostChanges(state)) void reportLost(ports, winner, lost);
  else if (isDeployment(winner) && !winner.deleted && isChangedAfterFork(state, winner))
    void reportLost(ports, winner, lostSpec(state.spec, 0));
  else if (isChangedAfterFork(state, winner))
    logger.warn("conflict: a deletion on other machines has discarded a change that was accepted here", {
      warning: "discarded-change",
      ...discardedSpecFields(state.spec),
    });

  const held = waitingUpdate(state);
  if (held !== undefined && !isMerge)
    warn(
      "an update that was waiting for its dependencies on this side of a partition may have been discarded",
      discardedSpecFields(held.spec),
    );
  if (hasUnsharedWrites(state, winner))
    warn("the writes that a store accepted on this side of a partition or a recovery have been discarded", {
      ...(isMerge && { warning: "discarded-change" }),
      deployment,
      cause: `${formatCohortName(winner)} continues without them`,
      next: "write the values again if you still need them",
    });
}

/** Returns the open conflicts, the held update, and the last pause or resume. The winner skips those that it has. */
function lostChanges(state: CohortState): readonly LostChange[] {
  const deployment = deploymentName(state.spec);
  const lost = (state.conflicts ?? []).map((one): LostChange => {
    // The winner numbers its versions differently.
    const hasUndo = one.helps.some(({ kind }) => kind === "undo");
    return hasUndo ? { ...one, helps: [{ kind: "apply", deployment }] } : one;
  });
  const held = waitingUpdate(state);
  if (held !== undefined)
    lost.push({ ...lostSpec(held.spec, held.declaredMs), templateHash: held.templateHash });
  const isPaused = state.rollout?.isPaused === true;
  const steered = state.history.findLast(({ kind }) => kind === "paused" || kind === "resumed");
  if (steered?.actor !== "user" || isPaused !== (steered.kind === "paused")) return lost;
  const change = causeText("other-steering", { action: isPaused ? "pause" : "resume" });
  const helps = isPaused ? [] : [{ kind: "resume", deployment } as const];
  return [...lost, { atMs: steered.atMs, cause: causeText("change-discarded", { change }), helps, isPaused }];
}

/**
 * Returns true if the deletion that `winner` is, or follows, certainly did not know this spec. A member that has only
 * missed the deletion of its own cohort has lost nothing.
 */
function isChangedAfterFork(
  state: CohortState,
  { group, series = [], priorLine = [], ancestry }: CohortRecord,
): boolean {
  const predecessor = series.slice(-1).map((first) => ({ group: first, specVersion: Infinity }));
  const line = [...predecessor, ...priorLine, ...(ancestry?.line ?? [])];
  const common = commonVersion(branchOf(state), { group, specVersion: Infinity, line });
  return common > 0 && state.specVersion > common;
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
