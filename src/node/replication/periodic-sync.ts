/** Syncs a mounted copy at the interval of `syncEvery`, so that a failover keeps files that their program never syncs. */
import type { Instant } from "../../core/machine.ts";
import { errorMessage } from "../../model/error-message.ts";
import type { CopiesResponse } from "../../model/storage/replication.ts";
import { syncEveryMsDefault, syncOff } from "../../model/storage/sync-interval.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import type { CopyId, PrimaryDisks } from "../../ports/replicated-disks.ts";

export interface PeriodicSyncPorts {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly disks: Pick<PrimaryDisks, "syncFileSystem">;
}

export class PeriodicSync {
  readonly #ports: PeriodicSyncPorts;
  readonly #id: CopyId;
  #intervalMs = syncEveryMsDefault;
  /** The interval counts from the end of a sync, so that a slow disk also has time for other requests. */
  #endedAt: Instant;
  #cancelTimer: (() => void) | undefined;
  #isRunning = false;
  #isFailing = false;
  #isStopped = false;

  constructor(ports: PeriodicSyncPorts, id: CopyId) {
    this.#ports = ports;
    this.#id = id;
    this.#endedAt = ports.clock.now();
    this.#schedule();
  }

  /** Takes the interval from the leader's response. Without a response, the interval stays. */
  update(response: Pick<CopiesResponse, "syncEveryMs"> | undefined): void {
    if (response === undefined) return;
    this.#intervalMs = response.syncEveryMs ?? syncEveryMsDefault;
    this.#schedule();
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancelTimer?.();
  }

  #schedule(): void {
    this.#cancelTimer?.();
    if (this.#isStopped || this.#isRunning || this.#intervalMs === syncOff) return;
    this.#cancelTimer = this.#ports.clock.at(this.#endedAt + this.#intervalMs, () => void this.#sync());
  }

  /** Only logs a failure, because the primary finds a failed mount in its status. */
  async #sync(): Promise<void> {
    const { clock, disks, logger } = this.#ports;
    this.#isRunning = true;
    try {
      await disks.syncFileSystem(this.#id);
      this.#isFailing = false;
    } catch (error) {
      if (!this.#isFailing && !this.#isStopped)
        logger.warn("failed to sync a replicated volume; retrying", { error: errorMessage(error) });
      this.#isFailing = true;
    }
    this.#isRunning = false;
    this.#endedAt = clock.now();
    this.#schedule();
  }
}
