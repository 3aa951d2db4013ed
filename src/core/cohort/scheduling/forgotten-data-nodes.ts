/**
 * Ensures that no slot waits for data on a node that was permanently removed with `muster node forget`. That
 * command tells each leader to abandon the data. The request has no effect if the cohort has no leader at
 * that moment, or if a lease still holds the slot. The last current copy of a replicated volume is abandoned
 * only at a user's request.
 */
import { shortId, type NodeId } from "../../../model/ids.ts";
import type { Instant } from "../../machine.ts";
import { isOccupying } from "../state.ts";
import type { LeaderStep } from "../leader/leader-step.ts";
import { dispensableNodes, isReplicatedSlot } from "../storage/forget-copies.ts";

/**
 * Delay before the leader abandons the data without a request. The request from `muster node forget` should
 * arrive first, because that request records the user's name in the history.
 */
const commandMs = 5_000;

export class ForgottenDataNodes {
  #dueAt: Instant | undefined;

  deadline(): Instant | undefined {
    return this.#dueAt;
  }

  advance({ state, fleet, now, propose }: LeaderStep): void {
    const isHeld = (slot: number): boolean =>
      state.promises.values().some((promise) => promise.replica === slot && isOccupying(promise));
    const isForgotten = (node: NodeId): boolean => fleet.dead.get(node)?.isForgotten === true;
    const node =
      state.homes
        .entries()
        .find(
          ([slot, dataNode]) => isForgotten(dataNode) && !isHeld(slot) && !isReplicatedSlot(state, slot),
        )?.[1] ??
      state.copies
        .entries()
        .flatMap(([slot, record]) => dispensableNodes(state, slot, record))
        .find(isForgotten);
    if (node === undefined || state.status !== "active") {
      this.#dueAt = undefined;
      return;
    }
    this.#dueAt ??= now + commandMs;
    if (now < this.#dueAt) return;
    this.#dueAt = now + commandMs;
    propose({ kind: "forget-data", node, requestId: `forgotten/${shortId(node)}/${state.index}` });
  }
}
