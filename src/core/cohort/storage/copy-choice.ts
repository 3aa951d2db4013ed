/** Decides which copy of a replicated volume an empty slot goes to. */
import { causeText } from "../../../model/causes/cause.ts";
import type { NodeId } from "../../../model/ids.ts";
import { nodeName } from "../fleet.ts";
import type { LeaderStep } from "../leader/leader-step.ts";
import type { BoundSlot } from "../scheduling/data-nodes.ts";
import { noReasons, type Reasons } from "../scheduling/reasons.ts";

/** Returns the nodes that may get the slot, best first. */
export function dataNodesOf({ state, fleet }: LeaderStep, slot: BoundSlot): readonly BoundSlot[] {
  const record = state.copies.get(slot.replica);
  if (record === undefined) return [slot];
  const rankOf = (node: NodeId): number =>
    (node === record.failedOn ? 4 : 0) +
    (fleet.alive.get(node)?.isLeaving === true ? 2 : 0) +
    (node === (record.moveTo ?? record.primary) ? 0 : 1);
  return record.current.toSorted((a, b) => rankOf(a) - rankOf(b)).map((node) => ({ ...slot, node }));
}

/** Explains why a waiting slot does not go to its other copy. */
export function outdatedReasons({ state, fleet }: LeaderStep, { replica }: BoundSlot): Reasons {
  const { current = [], outdated: [newest] = [] } = state.copies.get(replica) ?? {};
  if (current.length !== 1 || newest === undefined) return noReasons;
  const line = causeText("only-outdated-copy", { replica, node: nodeName(fleet, newest.node) });
  return { ...noReasons, key: `outdated:${replica}`, lines: [line] };
}
