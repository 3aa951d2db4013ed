/**
 * Workaround for NICs whose checksum offload corrupts tunnelled packets. Detects the corruption, then makes
 * the kernel compute the checksums.
 */
import { type Clock } from "../../../ports/clock.ts";
import type { Logger } from "../../../ports/logger.ts";
import { CardChecksums } from "./services/card-checksums.ts";
import { tunnelLinks } from "./tunnel/kernel-entry.ts";

export interface CardCurePorts {
  readonly clock: Clock;
  readonly log: Logger;
  /** Calls `open` in the fabric's network namespace. */
  readonly within: <T>(open: () => T) => T;
}

/** Delay before probing the next peer if the last one did not respond. */
const askAgainMs = 30_000;
/** How long a probe result is valid. A virtual machine may get a different NIC while it runs. */
const holdsMs = 600_000;

export class CardCure {
  readonly #ports: CardCurePorts;
  readonly #checksums: CardChecksums;
  #isNeeded = false;
  #next = 0;
  #turn = 0;
  #asking: Promise<void> = Promise.resolve();

  constructor(ports: CardCurePorts) {
    this.#ports = ports;
    this.#checksums = new CardChecksums(ports);
  }

  /** Occasionally probes one of `peers`, the fabric addresses of other nodes. Call this every few seconds. */
  look(peers: readonly string[]): void {
    // Recreated devices have checksum offload enabled again.
    if (this.#isNeeded) this.#apply();
    const now = this.#ports.clock.now();
    const peer = peers[this.#turn % peers.length];
    if (peer === undefined || now < this.#next) return;
    this.#next = now + askAgainMs;
    this.#turn += 1;
    this.#asking = this.#ask(peer).catch((error: unknown) => {
      this.#ports.log.warn("could not check whether the NIC corrupts replica traffic", {
        detail: String(error),
      });
    });
  }

  async close(): Promise<void> {
    this.#next = Infinity;
    await this.#asking;
    this.#checksums.close();
  }

  async #ask(peer: string): Promise<void> {
    const areDamaged = await this.#checksums.areDamaged(peer);
    if (areDamaged === undefined || this.#next === Infinity) return;
    this.#next = this.#ports.clock.now() + holdsMs;
    // Once checksums are computed in software, a probe reveals nothing about the NIC.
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
      if (!this.#checksums.isComputedFor(link)) this.#checksums.computeFor(link);
  }
}
