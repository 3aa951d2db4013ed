import type { NetworkAction, ProbeResult, Prober } from "../../ports/prober.ts";

/** A fake prober for the simulator and tests. A callback decides which replicas are healthy. */
export class MemoryProber implements Prober {
  readonly #answer: (action: NetworkAction, addresses: readonly string[]) => ProbeResult;

  constructor(answer: (action: NetworkAction, addresses: readonly string[]) => ProbeResult) {
    this.#answer = answer;
  }

  async probe(action: NetworkAction, addresses: readonly string[]): Promise<ProbeResult> {
    return this.#answer(action, addresses);
  }
}
