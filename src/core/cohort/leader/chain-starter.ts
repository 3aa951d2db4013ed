/**
 * Starts the hash chain of a history that was stored without hashes. The leader repeats its
 * `steward` entry with the field `chain`.
 */
import type { NodeId } from "../../../model/ids.ts";
import { chainBase, chainHead } from "../log/history-chain.ts";
import type { Controller, LeaderStep } from "./leader-step.ts";

export class ChainStarter implements Controller {
  readonly #self: NodeId;

  constructor(self: NodeId) {
    this.#self = self;
  }

  advance({ state, cohort, isInFlight, propose }: LeaderStep): void {
    if (state.history.length === 0 || chainHead(state) !== undefined || isInFlight("steward")) return;
    propose({ kind: "steward", node: this.#self, term: cohort.term, chain: chainBase(state) });
  }
}
