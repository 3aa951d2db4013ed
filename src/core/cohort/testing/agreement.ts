import { defined } from "../../../model/assert.ts";
import { encodeState } from "../state-codec.ts";
import { isOccupying } from "../state.ts";
import type { SimulatedNode } from "./simulated-node.ts";

/**
 * Checks, at every log index, that no slot has two promises and that all Raft members have the same state
 * (invariants H1 and H2 in docs/internals/protocols/cohort.md).
 */
export class Agreement {
  readonly #statesAt = new Map<number, string>();

  check(node: SimulatedNode): void {
    const state = defined(node.machine?.state, "a state");
    if (state.index !== node.applied + 1) return;
    const slots = new Set<number>();
    for (const promise of state.promises.values()) {
      if (!isOccupying(promise)) continue;
      if (slots.has(promise.replica)) throw new Error(`slot ${promise.replica} is promised twice`);
      slots.add(promise.replica);
    }
    const encoded = JSON.stringify(encodeState(state));
    const other = this.#statesAt.get(state.index);
    if (other !== undefined && other !== encoded) throw new Error(`members differ at ${state.index}`);
    this.#statesAt.set(state.index, encoded);
  }
}
