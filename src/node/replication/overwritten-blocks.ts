/**
 * Limits the time and the space for the blocks that resyncs have overwritten on this node. Those blocks may be the
 * only intact ones, if the other copy had silent damage (V7).
 */
import { errorMessage } from "../../model/error-message.ts";
import type { OverwrittenBlocks } from "../../ports/replicated-disks.ts";
import { oldCopyKeptMs } from "../containers/volume-transfers.ts";
import { Ages } from "../turn/ages.ts";
import type { ReplicationPorts } from "./replication-ports.ts";

/** The interval of the checks while any blocks are kept, and thus the time in which they leave a full disk. */
const checkMs = 10_000;

export class OverwrittenRetention {
  readonly #ports: ReplicationPorts;
  readonly #ages: Ages;
  /** The result of the last check, by `keyOf`. */
  #kept = new Map<string, OverwrittenBlocks>();
  #state: "idle" | "checking" | "closed" = "idle";
  #isDue = false;
  #cancelTimer: (() => void) | undefined;

  constructor(ports: ReplicationPorts) {
    this.#ports = ports;
    this.#ages = new Ages(ports, "overwritten-blocks");
  }

  /** Starts a check in the background. */
  wake(): void {
    this.#isDue = true;
    if (this.#state === "idle") void this.#run();
  }

  close(): void {
    this.#state = "closed";
    this.#cancelTimer?.();
  }

  async #run(): Promise<void> {
    const { clock, logger } = this.#ports;
    this.#cancelTimer?.();
    this.#state = "checking";
    this.#isDue = false;
    await this.#check().catch((error: unknown) =>
      logger.warn("failed to keep the blocks that a resync has overwritten", { error: errorMessage(error) }),
    );
    if (this.#state !== "checking") return;
    this.#state = "idle";
    if (this.#isDue || this.#kept.size > 0)
      this.#cancelTimer = clock.at(clock.now() + (this.#isDue ? 0 : checkMs), () => this.wake());
  }

  async #check(): Promise<void> {
    const { disks, logger } = this.#ports;
    const listed = await disks.listOverwritten();
    const expired = await this.#ages.olderThan(oldCopyKeptMs, listed, (one) => ({
      key: slotOf(one),
      atMs: one.atMs,
    }));
    const surplus =
      listed.length === 0 ? [] : await this.#surplus(listed.filter((one) => !expired.includes(one)));
    const kept = new Map(listed.map((one) => [keyOf(one), one]));
    for (const [key, one] of kept)
      if (!this.#kept.has(key)) logger.info("keeping the blocks that a resync has overwritten", { ...one });
    const known = new Map([...this.#kept, ...kept]);
    for (const one of [...expired, ...surplus]) {
      await disks.removeOverwritten(one);
      kept.delete(keyOf(one));
    }
    // The disks also remove blocks themselves, to make room for a copy or a resync.
    for (const [key, one] of known)
      if (!kept.has(key))
        logger.info("removed the blocks that a resync had overwritten", {
          ...one,
          logCode: "overwritten-removed",
          isExpired: expired.includes(one),
        });
    this.#kept = kept;
  }

  /** Returns the oldest blocks beyond the size of their copy, and beyond the disk's space for copies. */
  async #surplus(listed: readonly OverwrittenBlocks[]): Promise<readonly OverwrittenBlocks[]> {
    const { disks } = this.#ports;
    const capacity = await disks.capacity();
    let diskBytes = "missing" in capacity ? Infinity : capacity.freeBytes;
    const surplus: OverwrittenBlocks[] = [];
    for (const [copy, all] of Map.groupBy(listed.toReversed(), (one) => one.copy)) {
      const stored = (await disks.list(copy).catch(() => [])).find(({ id }) => id === copy);
      let copyBytes = stored?.sizeBytes ?? Infinity;
      surplus.push(...all.filter(({ bytes }, at) => (copyBytes -= bytes) < 0 && at > 0));
    }
    const rest = listed.toReversed().filter((one) => !surplus.includes(one));
    return [...surplus, ...rest.filter(({ bytes }) => (diskBytes -= bytes) < 0)];
  }
}

/** Returns the part of the copy's ID that stays when the copy is set aside. */
function slotOf({ copy }: OverwrittenBlocks): string {
  return copy.replace(/\..*/, "");
}

function keyOf(blocks: OverwrittenBlocks): string {
  return `${slotOf(blocks)}/${blocks.atMs}`;
}
