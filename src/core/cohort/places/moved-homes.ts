/** A move of data as a cohort hears of it. The two machines decide the move (docs/internals/protocols/moving.md); the cohort follows. */
import type { HistoryKind } from "../../../model/event.ts";
import type { NodeId } from "../../../model/ids.ts";
import { note, type Draft } from "../draft.ts";
import { isServing } from "../state.ts";

export interface DataMove {
  readonly kind: "move";
  /** Only `moved` changes more than the history. */
  readonly stage: Extract<HistoryKind, "moving" | "moved" | "stayed">;
  readonly from: NodeId;
  readonly to: NodeId;
  readonly slots: readonly number[];
  /** In words for people. */
  readonly cause: string;
}

/** Void for slots whose home is not `from` any more. The answer says whether anything has changed. */
export function applyMove(draft: Draft, { stage, from, to, slots, cause }: DataMove): boolean {
  const there = [...draft.promises.values()].filter((one) => one.node === from && isServing(one));
  const moving = slots.filter((slot) =>
    draft.homes.has(slot) ? draft.homes.get(slot) === from : there.some(({ replica }) => replica === slot),
  );
  if (moving.length === 0) return false;
  note(draft, { kind: stage, node: stage === "stayed" ? from : to, cause });
  if (stage !== "moved") return true;
  draft.homes = new Map([...draft.homes, ...moving.map((slot) => [slot, to] as const)]);
  for (const promise of there.filter(({ replica }) => moving.includes(replica))) {
    // A replica that has done its work is not run again for a move.
    if (promise.phase === "completed") draft.promises.set(promise.id, { ...promise, isLeftBehind: true });
    else {
      draft.promises.set(promise.id, { ...promise, stage: "releasing", sinceMs: draft.atMs });
      note(draft, { kind: "releasing", cause: "its data has moved" }, promise);
    }
  }
  return true;
}
