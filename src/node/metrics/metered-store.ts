import type { MetricFamily } from "../../model/usage/metric.ts";
import { single } from "../../model/usage/metric.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Store, StoreTable, StoreWrite } from "../../ports/store.ts";
import { Histogram } from "./histogram.ts";

/** A wrapper around the node's local database that measures commit latency and counts failures. */
export class MeteredStore implements Store {
  readonly #store: Store;
  readonly #clock: Pick<Clock, "now">;
  readonly #durations = new Histogram();
  #failures = 0;

  constructor({ store, clock }: { readonly store: Store; readonly clock: Pick<Clock, "now"> }) {
    this.#store = store;
    this.#clock = clock;
  }

  commit(writes: readonly StoreWrite[]): Promise<void> {
    const startedAt = this.#clock.now();
    const done = this.#store.commit(writes);
    done.then(
      () => this.#durations.observe((this.#clock.now() - startedAt) / 1000),
      () => (this.#failures += 1),
    );
    return done;
  }

  get(table: StoreTable, key: string): ReturnType<Store["get"]> {
    return this.#store.get(table, key);
  }

  scan(table: StoreTable): ReturnType<Store["scan"]> {
    return this.#store.scan(table);
  }

  readLog(group: string): ReturnType<Store["readLog"]> {
    return this.#store.readLog(group);
  }

  availableBytes(): number {
    return this.#store.availableBytes();
  }

  hasFreeSpace(): boolean {
    return this.#store.hasFreeSpace();
  }

  close(): Promise<void> {
    return this.#store.close();
  }

  families(): readonly MetricFamily[] {
    return [
      {
        type: "histogram",
        name: "muster_store_commit_duration_seconds",
        help: "Time until a commit to this node's local database was durable.",
        samples: [this.#durations.sample({})],
      },
      single(
        "counter",
        "muster_store_commit_failures_total",
        "Failed commits to this node's local database, for example because the disk is full.",
        this.#failures,
      ),
    ];
  }
}
