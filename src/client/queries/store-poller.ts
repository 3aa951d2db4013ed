/** Polls the list of stores, whose voters the API's watch stream does not include, and finds ended backups among them. */
import { storeName, type EndedBackups, type StoresLine, type StoreView } from "../../model/storage/store.ts";
import type { WatchLine } from "../../model/watch/stream.ts";
import type { MusterClient } from "../muster-client.ts";
import { mayHaveStatus, readEndedBackups } from "./ended-backups.ts";

interface StorePollerOptions {
  readonly client: MusterClient;
  readonly namespace?: string | undefined;
  /** The namespaces of the watch, if it has fewer than the list of stores. */
  readonly watched?: readonly string[] | undefined;
}

/** The result for a store without a program. `size` tells whether the store has changed since. */
interface Inspected {
  readonly size: string;
  readonly ended: EndedBackups | undefined;
}

/** A poll wakes the Raft group of every store. */
const intervalMs = 60_000;
/** A voter is usually replaced within seconds, so a problem is checked again soon. */
const recheckMs = 5_000;

export class StorePoller {
  readonly #options: StorePollerOptions;
  readonly #emit: (line: StoresLine) => void;
  /** The label `muster.program` of each deployment that has it. */
  readonly #programs = new Map<string, string>();
  /** Undefined until the watch is synced. */
  #unsure: readonly string[] | undefined;
  #inspected = new Map<string, Inspected>();
  #dueMs = 0;

  constructor(options: StorePollerOptions, emit: (line: StoresLine) => void) {
    this.#options = options;
    this.#emit = emit;
  }

  /** The watch's heartbeats trigger the polls, so polling stops while no agent responds. */
  handle(line: WatchLine): void {
    if ("synced" in line) this.#unsure = line.unsure;
    if ("beat" in line || "synced" in line) {
      if (this.#unsure !== undefined && performance.now() >= this.#dueMs) void this.#read();
    } else if ("deployment" in line) {
      const before = this.#programs.get(line.deployment);
      const program = "is" in line ? line.is.labels["muster.program"] : undefined;
      if (program === undefined) this.#programs.delete(line.deployment);
      else this.#programs.set(line.deployment, program);
      // The delay leaves `muster remove` the time to write its marker.
      if ((before === "backup") !== (program === "backup") && this.#dueMs !== Infinity)
        this.#dueMs = Math.min(this.#dueMs, performance.now() + recheckMs);
    }
  }

  async #read(): Promise<void> {
    const { client, namespace } = this.#options;
    this.#dueMs = Infinity;
    const stores = await client.stores.list(namespace).catch(() => undefined);
    if (stores !== undefined) await this.#inspect(stores);
    const isHealthy = stores?.every(({ missingVoters }) => missingVoters === undefined) === true;
    this.#dueMs = performance.now() + (isHealthy ? intervalMs : recheckMs);
    const endedBackups = [...this.#inspected.values()].flatMap(({ ended }) => ended ?? []);
    if (stores !== undefined) this.#emit({ stores, ...(endedBackups.length > 0 && { endedBackups }) });
  }

  /** An unchanged store is read again only while it shows ended backups. A store that does not respond keeps its result. */
  async #inspect(stores: readonly StoreView[]): Promise<void> {
    const { client, watched } = this.#options;
    const inspected = new Map<string, Inspected>();
    for (const store of stores.filter(mayHaveStatus)) {
      const name = storeName(store);
      if (this.#programs.has(name) || this.#unsure?.includes(name) === true) continue;
      if (watched?.includes(store.namespace) === false) continue;
      const [before, size] = [this.#inspected.get(name), `${store.keys} ${store.bytes}`];
      const isKept = store.freshness === undefined || (before?.size === size && before.ended === undefined);
      const result = isKept
        ? before
        : await readEndedBackups(client, store).then(
            (ended) => ({ size, ended }),
            () => before,
          );
      if (result !== undefined) inspected.set(name, result);
    }
    this.#inspected = inspected;
  }
}
