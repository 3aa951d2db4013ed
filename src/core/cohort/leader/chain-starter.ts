/**
 * Starts the history's hash chain once every node supports it. The leader repeats its `steward` entry with the
 * field `chain`. Release 0.2.0 applies that entry as a no-op, so a machine can still be downgraded.
 */
import { historyChainSince } from "../../../model/fleet/protocol.ts";
import type { NodeId } from "../../../model/ids.ts";
import { outdatedNodeNames, type KnownFleet } from "../fleet.ts";
import { chainBase, chainHead } from "../log/history-chain.ts";
import type { Controller, StewardStep } from "./steward-step.ts";

export class ChainStarter implements Controller {
  readonly #self: NodeId;
  #fleet: KnownFleet | undefined;
  #isAnyBehind = false;
  /** A member that ran 0.2.0 has dropped its hashes, and needs the entry even though this leader has a chain. */
  #wasAnyBehind = false;

  constructor(self: NodeId) {
    this.#self = self;
  }

  advance({ state, fleet, cohort, isInFlight, propose }: StewardStep): void {
    if (fleet !== this.#fleet) this.#isAnyBehind = outdatedNodeNames(fleet, historyChainSince).length > 0;
    this.#fleet = fleet;
    this.#wasAnyBehind ||= this.#isAnyBehind;
    if (this.#isAnyBehind || state.history.length === 0) return;
    if ((chainHead(state) !== undefined && !this.#wasAnyBehind) || isInFlight("steward")) return;
    this.#wasAnyBehind = false;
    propose({ kind: "steward", node: this.#self, term: cohort.term, chain: chainBase(state) });
  }
}
