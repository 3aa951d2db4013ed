import type { NetworkAction, ProbeAnswer, Prober } from "../../ports/prober.ts";

/** A fake prober for the simulator and tests. A callback decides which replicas are healthy. */
export class MemoryProber implements Prober {
  readonly #answer: (action: NetworkAction, addresses: readonly string[]) => ProbeAnswer;

  constructor(answer: (action: NetworkAction, addresses: readonly string[]) => ProbeAnswer) {
    this.#answer = answer;
  }

  async probe(action: NetworkAction, addresses: readonly string[]): Promise<ProbeAnswer> {
    return this.#answer(action, addresses);
  }
}
