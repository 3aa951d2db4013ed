/** This node's copies: their metadata, their entries in the fleet's directory, and who may change them. */
import { ancestryOf, descendsFrom, withNewBranch, type Descendant } from "../../core/replication/ancestry.ts";
import type { DeploymentId } from "../../model/ids.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import {
  chosenOverMax,
  isDiverged,
  isSameGeneration,
  isUnused,
  type CopyMetadata,
  type CopyVersion,
  type Generation,
} from "../../model/storage/replication.ts";
import type { CopyId, StoredCopy, VolumeDirectories } from "../../ports/replicated-disks.ts";
import { KeyedMutex } from "../../model/keyed-mutex.ts";
import { DiskChecks } from "./disk-checks.ts";
import type { ReplicationPorts } from "./replication-ports.ts";

export interface Slot {
  readonly deployment: DeploymentId;
  readonly replica: number;
}

export function copyIdOf({ deployment, replica }: Slot): CopyId {
  return `${deployment}-${replica}`;
}

type Optional =
  | "checkpoint"
  | "peer"
  | "nextPeer"
  | "peerRevision"
  | "unconfirmedStarts"
  | "ancestry"
  | "chosenOver"
  | "divergedIn"
  | "damage"
  | "isModified"
  | "difference"
  | "conversion"
  | "sharedSources";
/** An optional field that is set to undefined is deleted. */
export type MetadataChange = Partial<Omit<CopyMetadata, Optional>> & {
  readonly [Field in Optional]?: CopyMetadata[Field] | undefined;
};

/** The change that ends the doubts about a copy's content. */
export const trusted: MetadataChange = { damage: undefined, isModified: undefined };

interface BranchOptions {
  /** The copy's version before the steps that lead to the new generation. */
  readonly last?: CopyVersion | undefined;
  /** The lineages that a user has rejected, if the new generation starts a lineage. */
  readonly rejected?: readonly string[];
}

export class LocalCopies {
  /** The copies with writes that their replica lacks, as far as this agent has read or written them. */
  readonly diverged = new Set<CopyId>();
  /** The copies that are being created. */
  readonly pending = new Set<CopyMetadata>();
  readonly checks: DiskChecks;
  readonly #ports: ReplicationPorts;
  readonly #mutex = new KeyedMutex();
  readonly #claimed = new Set<CopyId>();
  readonly #tokens = new Map<CopyId, string>();

  constructor(ports: ReplicationPorts) {
    this.#ports = ports;
    this.checks = new DiskChecks(ports);
  }

  /** Serializes the operations on one copy. */
  locked<T>(id: CopyId, operation: () => Promise<T>): Promise<T> {
    return this.#mutex.run(id, operation);
  }

  /** Returns a random value that lasts until the next `revokeToken` or agent restart. */
  token(id: CopyId): string {
    const token = this.#tokens.get(id) ?? this.#ports.entropy.bytes(16).toHex();
    this.#tokens.set(id, token);
    return token;
  }

  revokeToken(id: CopyId): void {
    this.#tokens.delete(id);
  }

  /** Reserves a copy for a local replica. Once this resolves, no other node can change the copy (V3). */
  async claim(id: CopyId): Promise<void> {
    this.#claimed.add(id);
    await this.locked(id, () => this.#ports.disks.stopServing(id));
  }

  release(id: CopyId): void {
    if (this.#claimed.delete(id)) this.revokeToken(id);
  }

  /** Returns whether a local replica has claimed the copy, under this agent or an earlier one. */
  async isPrimary(id: CopyId): Promise<boolean> {
    return (await this.#ports.disks.status(id)) !== undefined || this.#claimed.has(id);
  }

  async find(id: CopyId): Promise<StoredCopy | undefined> {
    return (await this.#ports.disks.list(id)).find((copy) => copy.id === id);
  }

  async get(id: CopyId): Promise<StoredCopy> {
    const copy = await this.find(id);
    if (copy === undefined) throw new Error("the copy is missing");
    return copy;
  }

  async create(
    fields: Omit<CopyMetadata, "writtenMs">,
    sizeBytes: number,
    content?: VolumeDirectories,
    stopWriters?: () => Promise<void>,
  ): Promise<CopyMetadata> {
    const writtenMs = Math.round(this.#ports.clock.wallMs());
    const metadata = { ...fields, generationMs: writtenMs, writtenMs };
    this.pending.add(metadata);
    try {
      if (stopWriters !== undefined) await stopWriters();
      await this.#ports.disks.create(copyIdOf(metadata), metadata, sizeBytes, content);
    } finally {
      this.pending.delete(metadata);
    }
    void this.#registerAsNew(metadata);
    return metadata;
  }

  /** Syncs the image, and then changes its metadata durably. */
  async update(id: CopyId, change: MetadataChange): Promise<CopyMetadata> {
    const { disks, clock } = this.#ports;
    const before = (await this.get(id)).metadata;
    const merged = {
      ...before,
      ancestry: ancestryOf(before),
      writtenMs: Math.round(clock.wallMs()),
      ...change,
    };
    const { generation, ancestry } = merged;
    merged.ancestry =
      ancestry?.generation.lineage === generation.lineage ? { ...ancestry, generation } : undefined;
    if (change.generation !== undefined) merged.generationMs = merged.writtenMs;
    if (merged.generation.lineage !== before.generation.lineage)
      merged.difference = merged.unconfirmedStarts = undefined;
    const isSameLink = merged.peer === before.peer && isSameGeneration(merged.generation, before.generation);
    const isSamePair = merged.peer === before.peer && merged.generation.lineage === before.generation.lineage;
    const earlierPeerRevision = isSamePair ? lastPeerRevision(before) : undefined;
    const metadata = omitUndefined(
      isSameLink ? merged : { ...merged, peerRevision: undefined, nextPeer: undefined, earlierPeerRevision },
    );
    await disks.writeMetadata(id, metadata);
    this.noteDivergence(metadata);
    if (change.generation !== undefined) void this.#registerAsNew(metadata);
    return metadata;
  }

  /** Stores a generation in which this copy accepts writes that no other copy gets (V12). */
  async startBranch(
    id: CopyId,
    change: MetadataChange & { readonly generation: Generation },
    { last, rejected = [] }: BranchOptions = {},
  ): Promise<CopyMetadata> {
    const { entropy, peers } = this.#ports;
    const { metadata: before, revision = 0 } = await this.get(id);
    const { generation } = change;
    const ancestry = withNewBranch(ancestryOf(before), {
      generation,
      id: entropy.bytes(8).toHex(),
      last: last ?? {
        node: peers.self,
        generation: before.generation,
        revision,
        writtenMs: before.writtenMs,
      },
    });
    const lineages = [...new Set([...(before.chosenOver ?? []), ...rejected])].filter(
      (lineage) => lineage !== generation.lineage,
    );
    const chosenOver = lineages.length === 0 ? undefined : lineages.slice(-chosenOverMax);
    // No other node has a copy of a new lineage.
    const peer = generation.lineage === before.generation.lineage ? {} : { peer: undefined };
    return this.update(id, { ...change, ...peer, ancestry, chosenOver });
  }

  noteDivergence(metadata: CopyMetadata): void {
    if (isDiverged(metadata)) this.diverged.add(copyIdOf(metadata));
    else this.diverged.delete(copyIdOf(metadata));
  }

  /** Returns the copy's revision as a field of a call or a response. */
  async revision(id: CopyId): Promise<{ readonly revision?: number }> {
    return omitUndefined({ revision: (await this.get(id)).revision });
  }

  /** Registers the same time throughout a generation, so that a later clock step changes no order. Never rejects. */
  async register(metadata: CopyMetadata): Promise<void> {
    const { dataPlaces, imageOwners, peers } = this.#ports;
    const { deployment, replica, writtenMs, generationMs = writtenMs } = metadata;
    // An unused copy must not outrank the data that another node has created in its place.
    const atMs = isUnused(metadata) ? 0 : generationMs;
    await Promise.allSettled([
      dataPlaces.register(deployment, { node: peers.self, replica, atMs, isCopy: true }),
      imageOwners.register(metadata),
    ]);
  }

  /** Also outranks the slot's other entries and tombstones, which a faster clock may have dated. Never rejects. */
  async #registerAsNew(metadata: CopyMetadata): Promise<void> {
    const { dataPlaces, peers } = this.#ports;
    const { deployment, replica, generation, writtenMs } = metadata;
    await this.register(metadata);
    const rivals = (await dataPlaces.ofReplica(deployment, replica).catch(() => [])).filter(
      ({ node, isGone, isCopy }) => node !== peers.self || isGone || isCopy !== true,
    );
    const generationMs = Math.max(0, ...rivals.map(({ atMs }) => atMs + 1));
    if (generationMs <= writtenMs) return;
    const copy = await this.find(copyIdOf(metadata)).catch(() => undefined);
    if (isSameGeneration(copy?.metadata.generation, generation))
      await this.register({ ...metadata, generationMs });
  }

  /**
   * Keeps a copy's last consistent state as an old copy, on which no replica starts. A copy that never had one, or
   * never had data, is of no use, and is removed.
   */
  async setAside(slot: Slot, { expires } = { expires: false }): Promise<void> {
    const { disks, clock, logger } = this.#ports;
    const id = copyIdOf(slot);
    const { metadata, beforeResync } = await this.get(id);
    const last = beforeResync ?? metadata;
    const { namespace, name, replica, state } = last;
    this.revokeToken(id);
    this.diverged.delete(id);
    await disks.stopServing(id);
    if (state === "inconsistent" || isUnused(last)) return disks.remove(id);
    if ((await disks.check(id)) === undefined) await disks.undoResync(id);
    // Repeated faults must not fill the disk. The oldest copy is the most likely to predate a damage.
    if (expires) for (const old of (await this.expiring(slot, last)).slice(1)) await this.remove(old);
    const earlier = (await disks.list(`${id}.`)).map(({ setAsideMs = 0 }) => setAsideMs + 1);
    await disks.setAside(id, Math.max(Math.round(clock.wallMs()), ...earlier), { expires });
    logger.info("kept a copy of a replicated volume as an old copy", { namespace, name, replica });
  }

  /** Returns the slot's old copies that expire and whose writes `successor` has, oldest first. */
  async expiring(slot: Slot, successor: Descendant): Promise<readonly StoredCopy[]> {
    return (await this.#ports.disks.list(`${copyIdOf(slot)}.`))
      .filter(({ expires, metadata }) => expires === true && descendsFrom(successor, metadata))
      .toSorted((a, b) => (a.setAsideMs ?? 0) - (b.setAsideMs ?? 0));
  }

  async remove({ id, metadata, setAsideMs }: StoredCopy): Promise<void> {
    const { disks, logger } = this.#ports;
    const { namespace, name, replica } = metadata;
    this.revokeToken(id);
    if (setAsideMs === undefined) await disks.stopServing(id);
    await disks.remove(id);
    this.diverged.delete(id);
    logger.info("removed a copy of a replicated volume", { namespace, name, replica });
    if (setAsideMs === undefined) await this.unregister(metadata);
  }

  async unregister(metadata: CopyMetadata): Promise<void> {
    const { dataPlaces, imageOwners, volumes, peers } = this.#ports;
    const { deployment, replica, writtenMs } = metadata;
    const plain = (await volumes.owners()).find(({ owner }) => owner.deployment === deployment);
    if (plain?.volumes.some((volume) => metadata.volumes.includes(volume)) === true) return;
    await dataPlaces.unregister(deployment, { node: peers.self, replica, atMs: writtenMs });
    // A failure leaves an entry that `ImageOwners.of` finds to be obsolete.
    imageOwners.unregisterIfGone(metadata).catch(() => {});
  }
}

function lastPeerRevision(metadata: CopyMetadata): CopyMetadata["earlierPeerRevision"] {
  const { generation, peerRevision, earlierPeerRevision } = metadata;
  return peerRevision === undefined ? earlierPeerRevision : { generation, revision: peerRevision };
}
