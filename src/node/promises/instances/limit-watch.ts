/**
 * Polls the resource limit counters of running containers. Polling is needed because some limit hits trigger
 * no event: for example, an OOM kill of a worker process does not stop the container.
 *
 * Each container is reported at most once a minute, because a report costs a write to the promise table and
 * an entry in the cohort's Raft log.
 */
import type { PromiseEntryView, SupervisorInput } from "../../../core/supervisor/protocol.ts";
import type { Instant } from "../../../core/machine.ts";
import { areSameCounts, formatLimitHits } from "../../../model/problems/limit-hits.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { ContainerRuntime } from "../../../ports/container-runtime.ts";
import type { Logger } from "../../../ports/logger.ts";

export interface LimitWatchPorts {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly runtime: Pick<ContainerRuntime, "limitCounts">;
  readonly entries: () => readonly PromiseEntryView[];
  readonly feed: (input: SupervisorInput) => void;
}

const pollIntervalMs = 10_000;
const reportIntervalMs = 60_000;

export class LimitWatch {
  readonly #ports: LimitWatchPorts;
  /** The time until which each container is skipped, by container ID. */
  readonly #skipUntil = new Map<string, Instant>();
  #cancel: (() => void) | undefined;
  #isClosed = false;

  constructor(ports: LimitWatchPorts) {
    this.#ports = ports;
  }

  /** Starts polling, which continues as long as the promise table is not empty. */
  wake(): void {
    if (this.#cancel !== undefined || this.#isClosed) return;
    const { clock } = this.#ports;
    this.#cancel = clock.at(clock.now() + pollIntervalMs, () => void this.#poll());
  }

  close(): void {
    this.#isClosed = true;
    this.#cancel?.();
  }

  async #poll(): Promise<void> {
    const { clock, logger, runtime, entries, feed } = this.#ports;
    for (const [id, until] of this.#skipUntil) if (until <= clock.now()) this.#skipUntil.delete(id);
    for (const { report, containers } of entries())
      for (const [index, { id, name }] of containers.entries()) {
        const known = report.containers[index];
        if (known?.phase !== "running" || this.#skipUntil.has(id) || this.#isClosed) continue;
        const counts = await runtime.limitCounts(id).catch(() => undefined);
        // Skip unchanged counters. Also skip counters that are all zero, because a container that has just
        // been removed reads as all zero.
        if (
          counts === undefined ||
          areSameCounts(counts, undefined) ||
          areSameCounts(counts, known.limitHits)
        )
          continue;
        const { promise } = report;
        this.#skipUntil.set(id, clock.now() + reportIntervalMs);
        logger.warn("a container hit a resource limit", {
          promise,
          container: name,
          cause: formatLimitHits(counts),
        });
        feed({ kind: "limits-counted", promise, containerId: id, counts });
      }
    this.#cancel = undefined;
    if (entries().length > 0) this.wake();
  }
}
