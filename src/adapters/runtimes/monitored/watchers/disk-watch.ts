/**
 * Enforces ephemeral storage limits, which cover a container's writable layer, logs and files. `du`
 * periodically measures the containers that have a limit, using at most 1% of a core, so a container can
 * exceed its limit until the next scan. tmpfs counts as memory; volumes and bind mounts do not count.
 *
 * XFS and ext4 quotas would be exact and return ENOSPC, but most machines have them off and enabling them
 * needs an unmount. A loopback filesystem per container would cost tens of milliseconds and megabytes per
 * start.
 */
import { diskUsage } from "../../../../linux/disk-usage.ts";
import type { Clock } from "../../../../ports/clock.ts";
import type { Logger } from "../../../../ports/logger.ts";

export interface DiskWatchPorts {
  readonly clock: Clock;
  readonly log: Logger;
  /** Called on every scan for each container that exceeds its limit. */
  readonly onExcess: (id: string, usedBytes: number, limitBytes: number) => Promise<void>;
}

export interface DiskWatchOptions {
  /** Minimum pause between scans. */
  readonly pauseMinMs: number;
}

interface Limited {
  readonly directories: readonly string[];
  readonly bytesMax: number;
}

const pauseMaxMs = 60_000;
/** The pause after a scan is this many times the scan's duration. */
const pauseFactor = 100;
const scanTimeoutMs = 60_000;

export class DiskWatch {
  readonly #ports: DiskWatchPorts;
  readonly #options: DiskWatchOptions;
  readonly #limited = new Map<string, Limited>();
  #cancel: (() => void) | undefined;
  #isScanning = false;

  constructor(ports: DiskWatchPorts, options: DiskWatchOptions) {
    this.#ports = ports;
    this.#options = options;
  }

  /** Starts watching a container, unless `bytesMax` is 0 (no limit). */
  add(id: string, limited: Limited): void {
    if (limited.bytesMax <= 0) return;
    this.#limited.set(id, limited);
    if (this.#cancel === undefined && !this.#isScanning) this.#schedule(this.#options.pauseMinMs);
  }

  remove(id: string): void {
    this.#limited.delete(id);
  }

  close(): void {
    this.#limited.clear();
    this.#cancel?.();
    this.#cancel = undefined;
  }

  #schedule(delayMs: number): void {
    const { clock } = this.#ports;
    this.#cancel = clock.at(clock.now() + delayMs, () => {
      this.#cancel = undefined;
      void this.#scan();
    });
  }

  async #scan(): Promise<void> {
    const { clock, log, onExcess } = this.#ports;
    const begunMs = clock.now();
    this.#isScanning = true;
    try {
      const used = await diskUsage(
        [...this.#limited.values()].flatMap(({ directories }) => directories),
        scanTimeoutMs,
      );
      for (const [id, { directories, bytesMax }] of this.#limited) {
        const bytes = directories.reduce((sum, directory) => sum + (used.get(directory) ?? 0), 0);
        if (bytes > bytesMax) await onExcess(id, bytes, bytesMax);
      }
    } catch (error) {
      log.warn("cannot measure the disk usage of containers", { error: String(error) });
    }
    this.#isScanning = false;
    const elapsedMs = clock.now() - begunMs;
    if (this.#limited.size > 0)
      this.#schedule(Math.min(pauseMaxMs, Math.max(this.#options.pauseMinMs, elapsedMs * pauseFactor)));
  }
}

/** Returns the status message of a container that was killed for its disk usage. */
export function formatExcess(usedBytes: number, limitBytes: number): string {
  return `it used ${mebibytes(usedBytes)} MiB of the node's disk, over its limit of ${mebibytes(limitBytes)} MiB`;
}

function mebibytes(bytes: number): string {
  return (bytes / 2 ** 20).toFixed(1);
}
