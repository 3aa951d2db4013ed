/**
 * Sends volumes to other nodes, and receives volumes from other nodes, when a replica moves with its data.
 * Each volume has its own stream. A volume is sent in several copy passes, and each pass transfers the
 * changes since the previous pass.
 */
import type { NodeId } from "../../model/ids.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Duplex } from "../../ports/transport.ts";
import type {
  MovingVolume,
  OwnedVolume,
  PassCounts,
  VolumeCopier,
  VolumeSender,
} from "../../ports/volume-copier.ts";
import { decodeAs } from "../../wire/encoding/codec.ts";
import { movingVolumeSchema, volumeTransferMethod } from "../../wire/rpc/volume-transfer.ts";
import type { Peers } from "../peers/peers.ts";
import { Ages } from "../turn/ages.ts";
import type { PersistedRecordPorts } from "../turn/persisted-record.ts";

export interface VolumeTransfersPorts extends PersistedRecordPorts {
  readonly peers: Pick<Peers, "open" | "handleStream">;
  readonly copier: VolumeCopier;
  /** Returns whether this node has agreed to receive the volume `copy` from the node `from`. */
  readonly expects: (from: NodeId, copy: MovingVolume) => boolean;
}

/** The totals of one copy pass over all volumes. */
export interface Pass extends PassCounts {
  readonly tookMs: number;
}

const openTimeoutMs = 2_000;
export const oldCopyKeptMs = 7 * 24 * 3_600_000;

export class VolumeTransfers {
  readonly #ports: VolumeTransfersPorts;
  readonly #ages: Ages;

  constructor(ports: VolumeTransfersPorts) {
    this.#ports = ports;
    this.#ages = new Ages(ports, "moved-volumes");
    ports.peers.handleStream(
      volumeTransferMethod,
      (from, header, stream) => void this.#receive(from, header, stream),
    );
  }

  /** Opens a stream for each volume. Rejects with TransportError. The caller must close the transfer. */
  async open(to: NodeId, move: string, volumes: readonly OwnedVolume[]): Promise<Transfer> {
    const { peers, copier, clock } = this.#ports;
    const senders: VolumeSender[] = [];
    try {
      for (const { owner, volume } of volumes) {
        const stream = await peers.open(to, volumeTransferMethod, { move, owner, volume }, openTimeoutMs);
        senders.push(copier.send({ owner, volume }, stream));
      }
    } catch (error) {
      for (const sender of senders) sender.close();
      throw error;
    }
    return new Transfer(clock, senders);
  }

  /**
   * Deletes the copies that moved volumes left behind on this node, once they are 7 days old. Also finishes
   * interrupted deletions.
   */
  async removeExpired(): Promise<void> {
    const { copier, logger } = this.#ports;
    const expired = await this.#ages.olderThan(oldCopyKeptMs, await copier.oldCopies(), (copy) => ({
      key: `${copy.owner.deployment}/${copy.volume}/${copy.move}`,
      atMs: copy.atMs,
    }));
    for (const { owner, volume, move } of expired) {
      await copier.removeOld(owner.deployment, volume, move);
      logger.info("deleted the copy that a moved volume left on this node", {
        namespace: owner.namespace,
        volume,
      });
    }
    await copier.removeLeftovers();
  }

  async #receive(from: NodeId, header: Uint8Array, stream: Duplex): Promise<void> {
    const { copier, expects, logger } = this.#ports;
    try {
      const copy = decodeAs(movingVolumeSchema, header);
      if (!expects(from, copy)) throw new Error("this node has not agreed to receive the volume");
      // On failure, the copier itself sends the error to the sending node and closes the stream.
      await copier.receive(copy, stream).catch((error: unknown) => {
        logger.info("stopped receiving a volume from another node", {
          volume: copy.volume,
          error: String(error),
        });
      });
    } catch (error) {
      logger.warn("refused to receive a volume from another node", { from, error: String(error) });
      stream.abort();
    }
  }
}

/** The transfer of the volumes of one move. */
export class Transfer {
  readonly #clock: Clock;
  readonly #senders: readonly VolumeSender[];

  constructor(clock: Clock, senders: readonly VolumeSender[]) {
    this.#clock = clock;
    this.#senders = senders;
  }

  /** Bytes sent so far, for progress reports. */
  get sentBytes(): number {
    return this.#senders.reduce((sum, sender) => sum + sender.sentBytes, 0);
  }

  /**
   * Runs `VolumeSender.pass` for all volumes concurrently. On failure, closes the transfer and rejects with
   * VolumeError.
   */
  async pass(options: { readonly isLast: boolean }): Promise<Pass> {
    const begunAt = this.#clock.now();
    try {
      const all = await Promise.all(this.#senders.map((sender) => sender.pass(options)));
      const sum = (count: keyof PassCounts): number => all.reduce((total, one) => total + one[count], 0);
      return {
        readBytes: sum("readBytes"),
        sentBytes: sum("sentBytes"),
        files: sum("files"),
        bytes: sum("bytes"),
        tookMs: Math.round(this.#clock.now() - begunAt),
      };
    } catch (error) {
      this.close();
      throw error;
    }
  }

  /**
   * Closes the transfer, which makes a running copy pass reject. Volumes that were copied completely remain
   * on the target node.
   */
  close(): void {
    for (const sender of this.#senders) sender.close();
  }
}
