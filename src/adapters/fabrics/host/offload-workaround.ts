/**
 * Workaround for NICs whose checksum offload corrupts tunnelled packets. Detects the corruption, then makes
 * the kernel compute the checksums.
 */
import { type Clock } from "../../../ports/clock.ts";
import type { Logger } from "../../../ports/logger.ts";
import { ChecksumOffload } from "./kernel/checksum-offload.ts";
import { tunnelLinks } from "./tunnel/kernel-entry.ts";

export interface OffloadWorkaroundPorts {
  readonly clock: Clock;
  readonly log: Logger;
  /** Calls `open` in the fabric's network namespace. */
  readonly within: <T>(open: () => T) => T;
}

/** Delay before probing the next peer if the last one did not respond. */
const retryIntervalMs = 30_000;
/** How long a probe result is valid. A virtual machine may get a different NIC while it runs. */
const resultTtlMs = 600_000;

export class OffloadWorkaround {
  readonly #ports: OffloadWorkaroundPorts;
  readonly #checksums: ChecksumOffload;
  #isNeeded = false;
  #next = 0;
  #turn = 0;
  #probing: Promise<void> = Promise.resolve();

  constructor(ports: OffloadWorkaroundPorts) {
    this.#ports = ports;
    this.#checksums = new ChecksumOffload(ports);
  }

  /** Occasionally probes one of `peers`, the fabric addresses of other nodes. Call this every few seconds. */
  poll(peers: readonly string[]): void {
    // Recreated devices have checksum offload enabled again.
    if (this.#isNeeded) this.#apply();
    const now = this.#ports.clock.now();
    const peer = peers[this.#turn % peers.length];
    if (peer === undefined || now < this.#next) return;
    this.#next = now + retryIntervalMs;
    this.#turn += 1;
    this.#probing = this.#probe(peer).catch((error: unknown) => {
      this.#ports.log.warn("could not check whether the NIC corrupts replica traffic", {
        detail: String(error),
      });
    });
  }

  async close(): Promise<void> {
    this.#next = Infinity;
    await this.#probing;
    this.#checksums.close();
  }

  async #probe(peer: string): Promise<void> {
    const areDamaged = await this.#checksums.isCorrupting(peer);
    if (areDamaged === undefined || this.#next === Infinity) return;
    this.#next = this.#ports.clock.now() + resultTtlMs;
    // Never turn the workaround off. While it is on, checksums are computed in software, so a successful
    // probe reveals nothing about the NIC.
    if (!areDamaged || this.#isNeeded) return;
    this.#isNeeded = true;
    this.#apply();
    this.#ports.log.warn(
      "the NIC corrupts replica traffic between machines; checksum offload is disabled for the tunnel, which costs CPU time",
      { peer },
    );
  }

  #apply(): void {
    for (const link of Object.values(tunnelLinks))
      if (!this.#checksums.isDisabledFor(link)) this.#checksums.disableFor(link);
  }
}
