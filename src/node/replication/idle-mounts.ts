/** Mounts the copy of a stopped replica for a restore. No replica starts on the copy meanwhile. */
import { defined } from "../../model/assert.ts";
import { errorMessage } from "../../model/error-message.ts";
import type { CopyId } from "../../ports/replicated-disks.ts";
import { newCheckpoint } from "./link.ts";
import { copyIdOf, type LocalCopies, type Slot } from "./local-copies.ts";
import type { MountedImage, ReplicationPorts } from "./replication-ports.ts";

export interface IdleMount extends MountedImage, AsyncDisposable {
  /** Makes this copy the latest one for a start without a record. Must precede the first change to a volume. */
  supersede(): Promise<void>;
}

/** The record and the other copy may be a few generations ahead of a current copy that is still pending. */
const generationsSkipped = 1_000;

export class IdleMounts {
  readonly #ports: ReplicationPorts;
  readonly #copies: LocalCopies;
  readonly #mounts = new Map<CopyId, AbortController>();

  constructor(ports: ReplicationPorts, copies: LocalCopies) {
    this.#ports = ports;
    this.#copies = copies;
  }

  has(id: CopyId): boolean {
    return this.#mounts.has(id);
  }

  /** The mounts stay, and the next agent removes them. */
  close(): void {
    for (const ended of this.#mounts.values()) ended.abort(new Error("the agent is stopping"));
  }

  /** Returns undefined while a replica on this node uses the copy, or is about to. */
  async open(slot: Slot): Promise<IdleMount | undefined> {
    const { disks, activePromises } = this.#ports;
    const id = copyIdOf(slot);
    if ((await this.#copies.isPrimary(id)) || activePromises().map(copyIdOf).includes(id)) return undefined;
    const ended = new AbortController();
    this.#mounts.set(id, ended);
    try {
      const image = await this.#mount(id);
      return {
        image,
        signal: ended.signal,
        usage: () => disks.usage(id),
        supersede: () => this.#supersede(id),
        [Symbol.asyncDispose]: () => this.#unmount(id, ended),
      };
    } catch (error) {
      await this.#unmount(id, ended);
      throw error;
    }
  }

  async #mount(id: CopyId): Promise<string> {
    const { disks } = this.#ports;
    await this.#copies.claim(id);
    const { state, conversion, damage, isModified, difference } = (await this.#copies.get(id)).metadata;
    const doubt = conversion ?? damage ?? isModified ?? difference ?? (await this.#copies.checks.check(id));
    if (state === "inconsistent" || doubt !== undefined)
      throw new Error("its copy may be damaged or incomplete, and only a start of the replica checks that");
    // The mount changes the image, so the next resync must compare both copies.
    await this.#copies.update(id, { state: "consistent", checkpoint: undefined });
    await disks.mount(id, newCheckpoint(this.#ports));
    return defined(await disks.status(id), "the mount").path;
  }

  /** The next start finds the copy newer than the record, and adopts it without waiting for the former peer (V3). */
  async #supersede(id: CopyId): Promise<void> {
    const { lineage, number } = (await this.#copies.get(id)).metadata.generation;
    const generation = { lineage, number: number + generationsSkipped };
    await this.#copies.startBranch(id, { generation, peer: undefined });
  }

  /** After a failure, the next start removes the mount. */
  async #unmount(id: CopyId, ended: AbortController): Promise<void> {
    const { disks, logger } = this.#ports;
    if (ended.signal.aborted) return;
    ended.abort(new Error("the volume is no longer mounted"));
    try {
      if ((await disks.status(id)) !== undefined) {
        await disks.unmount(id);
        await this.#copies.update(id, {});
      }
    } catch (error) {
      logger.warn("failed to unmount a copy after a restore", { copy: id, error: errorMessage(error) });
    }
    this.#copies.release(id);
    this.#mounts.delete(id);
  }
}
