/** Fills a draft from a snapshot of this node or another one. */
import { errorMessage } from "../../model/error-message.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { formatSnapshot, type SnapshotView } from "../../model/storage/snapshot.ts";
import type { Logger } from "../../ports/logger.ts";
import type { SnapshotStore, VolumeMapping } from "../../ports/snapshot-store.ts";
import type { Duplex } from "../../ports/transport.ts";
import { decodeAs } from "../../wire/encoding/codec.ts";
import { snapshotFetchMethod, snapshotFetchSchema } from "../../wire/rpc/snapshots.ts";
import type { Peers } from "../peers/peers.ts";
import type { Work } from "./steps.ts";

export interface TransfersPorts {
  readonly peers: Peers;
  readonly snapshots: SnapshotStore;
  readonly logger: Logger;
  readonly isMounted: (id: string) => boolean;
}

const openTimeoutMs = 3_000;

/** Also removes snapshots, because a reader would take a partly removed snapshot for a whole one. */
export class Transfers {
  readonly #ports: TransfersPorts;
  readonly #uses = new Set<{ readonly id: string; readonly isRemoval: boolean }>();

  constructor(ports: TransfersPorts) {
    this.#ports = ports;
    ports.peers.handleStream(snapshotFetchMethod, (_from, header, stream) => void this.#send(header, stream));
  }

  async fill(work: Work, snapshot: SnapshotView, mapping: VolumeMapping, consume: boolean): Promise<void> {
    const { peers, snapshots } = this.#ports;
    const { id } = snapshot;
    work.enter("copying");
    try {
      if (snapshot.node !== peers.self) await this.#fetch(work, snapshot, mapping);
      else
        await this.#use(id, consume, () =>
          consume
            ? snapshots.moveSnapshot(work.id, id, mapping)
            : snapshots.copySnapshot(work.id, id, mapping, work),
        );
    } catch (error) {
      work.signal.throwIfAborted();
      throw new ProblemError({
        code: "conflict",
        message: `nothing was restored, because ${formatSnapshot(snapshot)} on node ${snapshot.nodeName} cannot be copied: ${errorMessage(error).slice(0, 2_000)}`,
        next: "check the nodes and their disks, and try again",
      });
    }
    work.signal.throwIfAborted();
  }

  remove(id: string): Promise<void> {
    return this.#use(id, true, () => this.#ports.snapshots.remove(id));
  }

  isRemoving(id: string): boolean {
    return this.#uses.values().some((use) => use.id === id && use.isRemoval);
  }

  async #fetch(work: Work, { node, id }: SnapshotView, mapping: VolumeMapping): Promise<void> {
    const { peers, snapshots } = this.#ports;
    const copied = new Map<string, number>();
    for (const [target, volume] of mapping) {
      const progress = (bytes: number): void =>
        work.progress(
          copied
            .set(target, bytes)
            .values()
            .reduce((sum, one) => sum + one),
        );
      const stream = await peers.open(node, snapshotFetchMethod, { id, volume }, openTimeoutMs);
      await snapshots.receive(work.id, target, stream, { signal: work.signal, progress });
    }
  }

  async #send(header: Uint8Array, stream: Duplex): Promise<void> {
    try {
      const { id, volume } = decodeAs(snapshotFetchSchema, header);
      await this.#use(id, false, () => this.#ports.snapshots.send(id, volume, stream));
    } catch (error) {
      this.#ports.logger.warn("failed to send a snapshot to another node", { error: errorMessage(error) });
      stream.abort();
    }
  }

  async #use(id: string, isRemoval: boolean, work: () => Promise<void>): Promise<void> {
    const release = this.hold(id, isRemoval);
    await work().finally(release);
  }

  /** Counts a use of the snapshot until the returned function is called. */
  hold(id: string, isRemoval: boolean): () => void {
    const isBusy = this.#uses.values().some((other) => other.id === id && (isRemoval || other.isRemoval));
    if (isBusy || (isRemoval && this.#ports.isMounted(id)))
      throw new ProblemError({
        code: "conflict",
        message: "a backup, a restore, an export or a removal is using the snapshot",
        next: "try again when that has finished",
      });
    const use = { id, isRemoval };
    this.#uses.add(use);
    return () => void this.#uses.delete(use);
  }
}
