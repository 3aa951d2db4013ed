/**
 * Enforces ephemeral storage limits, which cover a container's writable layer, logs, files and scratch
 * directories. `du` periodically measures the containers that have a limit, using at most 1% of a core, so a
 * container can exceed its limit until the next scan.
 * tmpfs counts as memory; volumes and bind mounts do not count.
 *
 * XFS and ext4 quotas would be exact and return ENOSPC, but most machines have them off and enabling them
 * needs an unmount. A loopback filesystem per container would cost tens of milliseconds and megabytes per
 * start.
 */
import { causeText } from "../../../../model/causes/cause.ts";
import { diskUsage } from "../../../../linux/disk-usage.ts";
import type { Clock } from "../../../../ports/clock.ts";
import type { Logger } from "../../../../ports/logger.ts";

export interface DiskWatchPorts {
  readonly clock: Clock;
  readonly log: Logger;
  /** Called on every scan for each container that exceeds its limit. */
  readonly onExcess: (id: string, excess: Excess) => Promise<void>;
}

export interface DiskWatchOptions {
  /** Minimum pause between scans. */
  readonly pauseMinMs: number;
}

export interface Excess {
  readonly usedBytes: number;
  readonly limitBytes: number;
  /** Whether most of the used bytes are in scratch directories, which a restart does not clear. */
  readonly isScratch: boolean;
}

interface Limited {
  /** The limit of each scratch directory, by path. The directories also count towards `bytesMax`. */
  readonly scratch: Readonly<Record<string, number>>;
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

  /** Starts watching a container, unless all its limits are 0 (no limit). */
  add(id: string, limited: Limited): void {
    if (Math.max(limited.bytesMax, ...Object.values(limited.scratch)) <= 0) return;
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
        [...new Set([...this.#limited.values()].flatMap(measuredDirectories))],
        scanTimeoutMs,
      );
      for (const [id, limited] of this.#limited) {
        const excess = excessOf(limited, used);
        if (excess !== undefined) await onExcess(id, excess);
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

function measuredDirectories({ directories, scratch, bytesMax }: Limited): readonly string[] {
  return [...(bytesMax > 0 ? directories : []), ...Object.keys(scratch)];
}

function excessOf(
  { directories, scratch, bytesMax }: Limited,
  used: ReadonlyMap<string, number>,
): Excess | undefined {
  const sizeOf = (paths: readonly string[]): number =>
    paths.reduce((sum, path) => sum + (used.get(path) ?? 0), 0);
  const [ownBytes, scratchBytes] = [sizeOf(directories), sizeOf(Object.keys(scratch))];
  return [
    ...Object.entries(scratch).map(([path, limitBytes]) => ({
      usedBytes: sizeOf([path]),
      limitBytes,
      isScratch: true,
    })),
    { usedBytes: ownBytes + scratchBytes, limitBytes: bytesMax, isScratch: scratchBytes > ownBytes },
  ].find(({ usedBytes, limitBytes }) => limitBytes > 0 && usedBytes > limitBytes);
}

/** Returns the status message of a container that was killed for its disk usage. */
export function formatExcess({ usedBytes, limitBytes, isScratch }: Excess): string {
  return causeText(isScratch ? "scratch-limit" : "disk-limit", {
    used: mebibytes(usedBytes),
    limit: mebibytes(limitBytes),
  });
}

function mebibytes(bytes: number): string {
  return (bytes / 2 ** 20).toFixed(1);
}
