/**
 * Finds the acknowledged changes that one copy of a cohort's state has and another lacks, after a disk rollback has
 * forked the log (invariant C12 in docs/internals/protocols/consensus.md). Request IDs identify the changes, because
 * both sides reuse indexes and versions.
 */
import { causeText } from "../../../model/causes/cause.ts";
import type { NodeId } from "../../../model/ids.ts";
import { note, type Draft } from "../log/draft.ts";
import type { CohortState } from "../state.ts";
import { openConflict } from "./conflicts.ts";

type Requests = Pick<CohortState, "requests">;

/** The latest changes in a log that `node` has discarded, as request IDs, oldest first. */
export interface Discarded {
  readonly node: NodeId;
  readonly requests: readonly string[];
}

/** The IDs of the requests that nodes send for merges and recoveries. */
const internalId = /^(met|held|hold|remind|overruled|deleted|discarded)\//;

/** Returns the IDs of the retained requests that changed something, oldest first. */
export function changesIn({ requests }: Requests, upToIndex = Infinity): readonly string[] {
  return [...requests]
    .filter(([, outcome]) => outcome.ok && outcome.value.changed && outcome.value.index <= upToIndex)
    .map(([id]) => id)
    .filter((id) => !internalId.test(id));
}

/**
 * Returns the number of changes that `other` lacks. A state retains only its latest requests, so the count starts at
 * the first shared change, and is a guess if there is none.
 */
export function countMissing(changes: readonly string[], { requests }: Requests): number {
  const shared = changes.findIndex((id) => requests.has(id));
  return changes.slice(shared + 1).filter((id) => !requests.has(id)).length;
}

/** Returns true if `other` certainly lacks one of the changes. */
export function lacksAny(changes: readonly string[], other: Requests): boolean {
  return changes.some((id) => other.requests.has(id)) && countMissing(changes, other) > 0;
}

/** Records a conflict if this log lacks some of the discarded changes. */
export function applyDiscarded(draft: Draft, { node, requests }: Discarded, opensConflict?: true): void {
  const count = countMissing(requests, draft);
  if (count === 0) return;
  const changes = count === 1 ? "change" : "changes";
  const cause = causeText("changes-discarded", { count, changes });
  note(draft, { kind: "conflict", node, cause });
  if (opensConflict) openConflict(draft, { cause, helps: [] });
}
