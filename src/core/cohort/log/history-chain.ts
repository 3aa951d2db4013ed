/** The hash chain in a cohort's replicated state. */
import { defined } from "../../../model/assert.ts";
import type { HistoryEvent } from "../../../model/cohort/event.ts";
import { linked, zeroHash, type Checkpoint, type Sha256 } from "../../../model/history/chain.ts";
import type { StoredHistory } from "../../../model/history/verify-members.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { historyMax, type CohortState } from "../state.ts";

/** Returns the newest event's checkpoint, or undefined if the chain has not started. */
export function chainHead({ history, historyCount }: CohortState): Checkpoint | undefined {
  const hash = history.at(-1)?.hash;
  return hash === undefined ? undefined : { number: historyCount, hash };
}

/** Returns the checkpoint from which a new chain covers all retained events. */
export function chainStart({ history, historyCount }: CohortState): Checkpoint {
  return { number: historyCount - history.length, hash: zeroHash };
}

/**
 * Returns the checkpoint from which another member can compute this member's hashes. A full history leaves out
 * its older half, which may expire before the other member applies the checkpoint.
 */
export function chainBase(state: CohortState): Checkpoint {
  const older = state.historyCount < historyMax ? 0 : historyMax / 2;
  const { number, previousHash } = state.history.slice(older).find(({ hash }) => hash !== undefined) ?? {};
  return number === undefined || previousHash === undefined
    ? chainStart(state)
    : { number: number - 1, hash: previousHash };
}

/** Hashes the events after `base`. A state that has a chain keeps it, because rehashing would hide damage. */
export function withChain(state: CohortState, base: Checkpoint, sha256: Sha256): CohortState {
  const { history } = state;
  const at = base.number - chainStart(state).number;
  if (chainHead(state) !== undefined || at < 0) return state;
  return { ...state, history: [...history.slice(0, at), ...linked(base, history.slice(at), sha256)] };
}

/** Returns new events with their hashes, or unchanged if the chain has not started. */
export function appended(
  state: CohortState,
  events: HistoryEvent[],
  sha256: Sha256 | undefined,
): HistoryEvent[] {
  const head = chainHead(state);
  return head === undefined ? events : linked(head, events, defined(sha256, "a hash function for the chain"));
}

export function storedHistoryOf(
  { group, relations, history, historyCount, historyOrigin }: CohortState,
  { voters, learners }: Pick<StoredHistory, "voters" | "learners">,
): StoredHistory {
  const { line = [], met = [] } = relations ?? {};
  // Every recovery merges its ancestor's surviving member. That is a fork only if the ancestor had moved on.
  const forks = met.filter(
    (one) => one.specVersion > (line.find((ancestor) => ancestor.group === one.group)?.specVersion ?? -1),
  );
  return {
    group,
    ancestors: line.map((one) => one.group),
    merged: forks.map((one) => one.group),
    voters,
    learners,
    ...omitUndefined({ origin: historyOrigin }),
    count: historyCount,
    retained: Math.min(historyCount, historyMax),
    events: history,
  };
}
