/** Polls the list of stores, whose voters the API's watch stream does not include. */
import type { StoresLine } from "../../model/storage/store.ts";
import type { WatchLine } from "../../model/watch/stream.ts";
import type { MusterClient } from "../muster-client.ts";

interface StorePollerOptions {
  readonly client: MusterClient;
  readonly namespace?: string | undefined;
}

/** A poll wakes the Raft group of every store. */
const intervalMs = 60_000;
/** A voter is usually replaced within seconds, so a problem is checked again soon. */
const recheckMs = 5_000;

export class StorePoller {
  readonly #options: StorePollerOptions;
  readonly #emit: (line: StoresLine) => void;
  #dueMs = 0;

  constructor(options: StorePollerOptions, emit: (line: StoresLine) => void) {
    this.#options = options;
    this.#emit = emit;
  }

  /** The watch's heartbeats trigger the polls, so polling stops while no agent responds. */
  handle(line: WatchLine): void {
    if (("beat" in line || "synced" in line) && performance.now() >= this.#dueMs) void this.#read();
  }

  async #read(): Promise<void> {
    const { client, namespace } = this.#options;
    this.#dueMs = Infinity;
    const stores = await client.stores.list(namespace).catch(() => undefined);
    const isHealthy = stores?.every(({ missingVoters }) => missingVoters === undefined) === true;
    this.#dueMs = performance.now() + (isHealthy ? intervalMs : recheckMs);
    if (stores !== undefined) this.#emit({ stores });
  }
}
