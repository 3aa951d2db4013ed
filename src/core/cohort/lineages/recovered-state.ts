/**
 * Builds the initial state of a cohort that is recovered after quorum loss, from the newest surviving state
 * of the previous cohort. Promises stay on their nodes, and the new leader breaks the promises of dead nodes
 * as usual.
 */
import { causeText, type Cause } from "../../../model/causes/cause.ts";
import { bootstrapIndex, type Ancestor, type Ancestry } from "../../../model/cohort/cohort-record.ts";
import type { GroupId, NodeId } from "../../../model/ids.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import { bootstrapTerm } from "../bootstrap.ts";
import { jobRecovered } from "../jobs/recovery.ts";
import { closeDraft, openDraft } from "../log/draft.ts";
import { applyRelease } from "../log/release.ts";
import { isSpent } from "../run-once.ts";
import type { CohortState } from "../state.ts";
import { lineAfter } from "../../../model/cohort/ancestry.ts";

/** Where the recovered cohort branches off. By default, the previous cohort is sure to keep its newest spec version. */
export type Fork = Partial<Pick<Ancestor, "specVersion" | "isComplete">>;

export interface RecoveryParams {
  readonly group: GroupId;
  readonly epoch: number;
  readonly founder: NodeId;
  readonly voters: readonly NodeId[];
  readonly lead: NodeId;
  /** Wall clock, milliseconds since 1970. */
  readonly atMs: number;
  /** Text for the history: which voters were lost, and where the state came from. */
  readonly cause: Cause;
  readonly fork?: Fork | undefined;
}

/** Returns the ancestry of the cohort that succeeds `left`. */
export function ancestryAfter(left: CohortState, fork?: Fork): Required<Ancestry> {
  const { relations, group, epoch, founder, specVersion, voters, store } = left;
  const known = { specVersion, ...(store && { storeVersion: store.version }), voters, ...fork };
  return {
    first: relations?.first ?? { group, epoch, founder },
    line: lineAfter({ group, ...known, line: relations?.line ?? [] }),
  };
}

/**
 * Releases the replicas of an exclusive deployment whose leases have expired. Lost entries may have issued later
 * fencing tokens, so the replicas must restart with tokens of the new epoch.
 */
export function withoutLeases(
  state: CohortState,
  stamp: { readonly atMs: number; readonly actor: NodeId },
): CohortState {
  const draft = openDraft(state, state.index + 1, stamp);
  const promises = [...state.promises.values()]
    .filter((promise) => promise.phase !== "completed" && !isSpent(state, promise))
    .map(({ id }) => id);
  applyRelease(draft, { promises, reason: causeText("stopped-for-recovery") });
  return closeDraft(draft);
}

/** Resets the durations of expired leases to the default, so that the new leader does not wait for them again. */
export function withDefaultLeases({ priorLeaseMs: _prior, ...state }: CohortState): CohortState {
  const promises = new Map(state.promises);
  for (const { leaseDuration: _duration, ...promise } of state.promises.values())
    promises.set(promise.id, promise);
  return { ...state, promises };
}

export function recoveredState(left: CohortState, params: RecoveryParams): CohortState {
  const { group, epoch, founder, voters, lead, atMs, cause } = params;
  const createdEvent = {
    deployment: deploymentName(left.spec),
    index: bootstrapIndex,
    epoch,
    atMs,
    ...({ kind: "founded", actor: founder, cause } as const),
  };
  return {
    ...left,
    group,
    epoch,
    founder,
    voters: [...voters],
    steward: lead,
    stewardTerm: bootstrapTerm,
    index: bootstrapIndex,
    ...(left.unconfirmedIndex !== undefined && { unconfirmedIndex: bootstrapIndex }),
    charterVersion: 1,
    nextOrdinal: 1,
    job: jobRecovered(left, atMs),
    relations: { ...ancestryAfter(left, params.fork), met: left.relations?.met ?? [] },
    // Indexes refer to one Raft log, and the new cohort starts a new log.
    history: [...left.history.map((event) => ({ ...event, index: bootstrapIndex })), createdEvent],
    historyCount: left.historyCount + 1,
  };
}
