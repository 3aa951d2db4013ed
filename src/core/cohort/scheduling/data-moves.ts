/**
 * A move of volume data between two nodes, as reported to the cohort. The source and target nodes carry out
 * the move (docs/internals/protocols/moving.md), and the cohort records the result.
 */
import { causeText, type Cause } from "../../../model/causes/cause.ts";
import type { HistoryKind } from "../../../model/cohort/event.ts";
import type { NodeId } from "../../../model/ids.ts";
import { note, type Draft } from "../log/draft.ts";
import { isServing } from "../state.ts";

export interface DataMove {
  readonly kind: "move";
  /** Only `moved` changes the state. The other stages only add a history event. */
  readonly stage: Extract<HistoryKind, "moving" | "moved" | "stayed">;
  readonly from: NodeId;
  readonly to: NodeId;
  readonly slots: readonly number[];
  /** Text for the history. */
  readonly cause: Cause;
  /** Set by the leader: a replica that runs once is not released, because only its node knows whether it has run. */
  readonly keepsRuns?: true;
}

/**
 * Applies a data move and returns whether anything changed. Slots whose data is not on `from` are ignored.
 */
export function applyMove(draft: Draft, move: DataMove): boolean {
  const { stage, from, to, slots, cause, keepsRuns } = move;
  const onSource = [...draft.promises.values()].filter((one) => one.node === from && isServing(one));
  const moving = slots
    .filter((slot) => !draft.copies.has(slot))
    .filter((slot) =>
      draft.homes.has(slot)
        ? draft.homes.get(slot) === from
        : onSource.some(({ replica }) => replica === slot),
    );
  if (moving.length === 0) return false;
  note(draft, { kind: stage, node: stage === "stayed" ? from : to, cause });
  if (stage !== "moved") return true;
  draft.homes = new Map([...draft.homes, ...moving.map((slot) => [slot, to] as const)]);
  for (const promise of onSource.filter(({ replica }) => moving.includes(replica))) {
    const runsOnce =
      draft.job !== undefined || draft.base.templates.get(promise.templateHash)?.restart === "never";
    // A completed replica does not run again because of a move.
    if (promise.phase === "completed" || (keepsRuns && runsOnce))
      draft.promises.set(promise.id, { ...promise, isLeftBehind: true });
    else {
      draft.promises.set(promise.id, { ...promise, stage: "releasing", sinceMs: draft.atMs });
      note(draft, { kind: "releasing", cause: causeText("data-moved") }, promise);
    }
  }
  return true;
}
