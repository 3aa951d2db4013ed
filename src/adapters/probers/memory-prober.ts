import type { NetworkAction, ProbeResult, Prober } from "../../ports/prober.ts";

/** A fake prober for the simulator and tests. A callback decides which replicas are healthy. */
export class MemoryProber implements Prober {
  readonly #respond: (action: NetworkAction, addresses: readonly string[]) => ProbeResult;

  constructor(respond: (action: NetworkAction, addresses: readonly string[]) => ProbeResult) {
    this.#respond = respond;
  }

  async probe(action: NetworkAction, addresses: readonly string[]): Promise<ProbeResult> {
    return this.#respond(action, addresses);
  }
}
