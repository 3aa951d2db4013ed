/** The handlers of a primary's calls to this node's copies. */
import type * as v from "valibot";
import { isSecondaryOf, isSupersededBy, resyncPlan } from "../../core/replication/secondary.ts";
import { isChosenOver } from "../../core/replication/start.ts";
import { timing } from "../../core/replication/protocol.ts";
import { formatBytes } from "../../format/bytes.ts";
import { errorMessage } from "../../model/error-message.ts";
import type { NodeId } from "../../model/ids.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import { removeVolumeCommand } from "../../model/problems/advice-text.ts";
import {
  isUnused,
  isSameGeneration,
  type CopyMetadata,
  type Generation,
} from "../../model/storage/replication.ts";
import { pageBytes, type CopyId, type LinkTarget } from "../../ports/replicated-disks.ts";
import { methods } from "../../wire/rpc/methods.ts";
import { copyIdOf, trusted, type LocalCopies, type MetadataChange, type Slot } from "./local-copies.ts";
import { plainSinceMs, plainVolumesOf } from "./plain-volumes.ts";
import type { ReplicationPorts } from "./replication-ports.ts";

type Request<Name extends keyof typeof methods> = v.InferOutput<(typeof methods)[Name]["request"]>;
type LinkCall = Slot & { readonly generation: Generation };

/** A resync. Sessions are in memory only, because a power cut loses the unsynced part of their work. */
interface Session {
  /** The copy's token, so that whatever revokes the token also ends the session. */
  readonly id: string;
  target?: LinkTarget;
}

export const errorLengthMax = 1_000;
/** A server is ended when its primary has made no call for this long. No caller asks about earlier calls. */
export const abandonedServerMs = 120_000;

export class Secondary {
  readonly #ports: ReplicationPorts;
  readonly #copies: LocalCopies;
  readonly #sessions = new Map<CopyId, Session>();
  readonly #calledAt = new Map<CopyId, number>();
  readonly #startedAt: number;

  constructor(ports: ReplicationPorts, copies: LocalCopies, resynced: () => void) {
    this.#ports = ports;
    this.#copies = copies;
    this.#startedAt = ports.clock.now();
    const { peers, disks } = ports;
    peers.handle(methods.inspectCopy, (_from, call) => outcomeOf(this.#inspect(call)));
    peers.handle(methods.openResync, (from, call) => this.#locked(call, (id) => this.#open(id, from, call)));
    peers.handle(methods.copyDigests, (_from, call) =>
      this.#inSession(call, (id) => disks.digests(id, call.offset)),
    );
    peers.handle(methods.patchCopy, (_from, call) =>
      this.#inSession(call, async (id, { target }) => {
        // A late duplicate would overwrite a newer block from the link.
        if (target !== undefined) throw new Error("the comparison has ended");
        await disks.patch(id, call.patch);
        return {};
      }),
    );
    peers.handle(methods.serveCopy, (_from, call) =>
      this.#inSession(call, async (id, session) => (session.target ??= await this.#serve(id, call))),
    );
    peers.handle(methods.finishResync, (_from, call) =>
      this.#inSession(call, (id) => this.#finish(id, call).finally(resynced)),
    );
    // Without the lock, so that a long sync does not look like a dead node.
    peers.handle(methods.copyHeartbeat, (from, call) => outcomeOf(this.#heartbeat(from, call)));
    peers.handle(methods.verifyCopy, (from, call) =>
      outcomeOf(this.#linked(from, call).then(() => disks.digests(copyIdOf(call), call.offset, pageBytes))),
    );
    peers.handle(methods.advanceCopy, (from, call) =>
      this.#onLink(from, call, (id) => this.#store(id, { generation: call.next })),
    );
    peers.handle(methods.checkpointCopy, (from, call) =>
      this.#onLink(from, call, async (id) => {
        await this.#syncServed(id);
        await this.#store(id, { checkpoint: call.checkpoint, peerRevision: call.revision });
      }),
    );
    peers.handle(methods.reserveCopy, (from, call) =>
      this.#onLink(from, call, async (id) => {
        // A failed reservation keeps the link, so its sync must not be the first to meet a disk error.
        await this.#syncServed(id);
        await disks.reserve(id, call.sizeBytes);
      }),
    );
    peers.handle(methods.closeCopy, (from, call) =>
      this.#onLink(from, call, async (id) => {
        await disks.stopServing(id);
        await copies.update(id, { state: "closed", checkpoint: undefined, peerRevision: call.revision });
      }),
    );
    peers.handle(methods.discardCopy, (_from, call) =>
      this.#locked(call, async (id) => {
        const copy = await copies.find(id);
        if (copy === undefined) return {};
        if (isChosenOver(call, copy.metadata)) await copies.setAside(call);
        else if (isSupersededBy(copy.metadata, call.generation))
          await copies.setAside(call, { expires: true });
        else return {};
        await copies.unregister(copy.metadata);
        return {};
      }),
    );
    peers.handle(methods.markDiverged, (_from, call) =>
      this.#locked(call, async (id) => {
        if (await disks.isServing(id)) return {};
        const { generation, divergedIn, writtenMs } = (await copies.get(id)).metadata;
        if (isSameGeneration(generation, call.generation) && !isSameGeneration(generation, divergedIn))
          await copies.update(id, { divergedIn: generation, writtenMs });
        return {};
      }),
    );
  }

  /** Returns whether a primary has a link or a resync, and has made a call within `withinMs`. */
  async isInUse(id: CopyId, withinMs: number = timing.silenceMs): Promise<boolean> {
    const { clock, disks } = this.#ports;
    if (clock.now() >= (this.#calledAt.get(id) ?? this.#startedAt) + withinMs) return false;
    return this.#sessions.get(id)?.id === this.#copies.token(id) || disks.isServing(id);
  }

  #called(id: CopyId): void {
    const now = this.#ports.clock.now();
    if (!this.#calledAt.has(id))
      for (const [other, at] of this.#calledAt)
        if (now >= at + abandonedServerMs) this.#calledAt.delete(other);
    this.#calledAt.set(id, now);
  }

  async #inspect(call: Request<"inspectCopy">) {
    const id = copyIdOf(call);
    const token = this.#copies.token(id);
    const isPrimary = await this.#copies.isPrimary(id);
    const fault = await this.#copies.checks.check(id, call.probes);
    // A disk that fails now may still have an intact image.
    if (fault?.kind === "failed" && call.probes !== undefined) throw new Error(fault.detail);
    // A search for the latest data names volumes, and must not take unreadable metadata for a missing copy.
    const stored =
      fault?.kind === "metadata" && call.volumes.length === 0 ? undefined : await this.#copies.find(id);
    const metadata = stored?.beforeResync ?? stored?.metadata;
    const damage = (fault?.detail ?? metadata?.damage)?.slice(0, errorLengthMax);
    const sinceMs = await plainSinceMs(this.#ports.volumes, call, call.volumes, metadata);
    const copy =
      metadata === undefined || isUnused(metadata)
        ? undefined
        : {
            generation: metadata.generation,
            state: metadata.state,
            volumes: metadata.volumes,
            writtenMs: metadata.writtenMs,
            ...omitUndefined({
              peer: metadata.peer,
              nextPeer: metadata.nextPeer,
              peerRevision: metadata.peerRevision,
              earlierPeerRevision: metadata.earlierPeerRevision,
              isModified: metadata.isModified,
              difference: metadata.difference,
              ancestry: metadata.ancestry,
              chosenOver: metadata.chosenOver,
            }),
          };
    const plainVolumes = (await plainVolumesOf(this.#ports.volumes, call, call.volumes)).names;
    return { token, isPrimary, plainVolumes, ...omitUndefined({ copy, damage, plainSinceMs: sinceMs }) };
  }

  /**
   * The caller got the token before the leader confirmed that this copy is not current. The copy can become
   * current only through a resync or a claim, and both revoke the token. A late call therefore changes nothing.
   */
  async #open(
    id: CopyId,
    from: NodeId,
    call: Request<"openResync">,
  ): Promise<{ readonly session: string; readonly checkpoint?: string }> {
    const { disks, volumes: store, cohortRecordOf } = this.#ports;
    const copies = this.#copies;
    const { deployment, namespace, name, replica, volumes, generation, sizeBytes } = call;
    if (call.token !== copies.token(id)) throw new Error("the copy has changed since the resync began");
    const [plain] = (await plainVolumesOf(store, call, call.mounted)).names;
    if (plain !== undefined)
      throw new Error(
        `an earlier volume ${plain} is in the way; to remove it, run ${removeVolumeCommand(call, plain)} there`,
      );
    const capacity = await disks.capacity();
    if ("missing" in capacity) throw new Error(capacity.missing);
    if (capacity.unusable !== undefined) throw new Error(capacity.unusable);
    const fault = await disks.check(id);
    const before = fault?.kind === "metadata" ? undefined : await copies.find(id);
    const hasData = before !== undefined && (before.beforeResync ?? before.metadata).state !== "inconsistent";
    const predatesRepair = call.isRepaired === true && hasData && fault === undefined;
    const facts = {
      predatesRepair,
      hasImageFault: fault !== undefined,
      hasRoom: capacity.freeBytes >= sizeBytes,
    };
    const plan = resyncPlan(before?.metadata, generation, { checkpoints: call.checkpoints, ...facts });
    const checkpoint = plan.kind === "overwrite" ? plan.checkpoint : undefined;
    if (call.hasDifference === true && hasData && fault === undefined && checkpoint === undefined)
      throw new Error("its copy differs from the primary's, and is kept until you choose one");
    // The leader of a cohort that a recovery has replaced still confirms its primary.
    if (plan.kind === "set-aside" && (await cohortRecordOf(deployment))?.group !== call.group)
      throw new Error("the copy belongs to another lineage of the deployment");
    copies.revokeToken(id);
    await disks.stopServing(id);
    const fields = { volumes, generation, state: "inconsistent", peer: from } as const;
    if (plan.kind === "overwrite") {
      await disks.reserve(id, sizeBytes);
      await copies.update(id, { ...fields, checkpoint, conversion: undefined, ancestry: undefined });
    } else {
      // An intact copy stays in place unless its successor fits beside it.
      if (predatesRepair) await this.#makeRoom(call);
      if (before !== undefined) await copies.setAside(call, { expires: plan.kind === "replace" });
      await this.#makeRoom(call);
      await copies.create({ deployment, namespace, name, replica, ...fields }, sizeBytes);
    }
    const session = copies.token(id);
    this.#sessions.set(id, { id: session });
    return { session, ...omitUndefined({ checkpoint }) };
  }

  /** Removes the slot's expiring old copies as far as a new copy needs their space, unless the source is in doubt. */
  async #makeRoom(call: Request<"openResync">): Promise<void> {
    const { disks } = this.#ports;
    const isTrusted = call.isRepaired !== true && call.hasDifference !== true;
    const removable = isTrusted ? [...(await this.#copies.expiring(call, call))] : [];
    for (;;) {
      const capacity = await disks.capacity();
      if ("missing" in capacity || capacity.freeBytes >= call.sizeBytes) return;
      const old = removable.pop();
      if (old === undefined)
        throw new Error(
          `a new copy needs ${formatBytes(call.sizeBytes)} of free space; free some space, or remove an old copy there`,
        );
      await this.#copies.remove(old);
    }
  }

  /** Stores the checkpoint first, so that a failed link does not repeat the comparison. */
  async #serve(
    id: CopyId,
    { checkpoint, prefersOverlay, writeThrough }: Request<"serveCopy">,
  ): Promise<LinkTarget> {
    const { disks, entropy, addresses } = this.#ports;
    if ((await this.#copies.get(id)).metadata.checkpoint !== checkpoint)
      await this.#copies.update(id, { checkpoint });
    const { overlay, peer } = await addresses();
    const address = (prefersOverlay ? overlay : undefined) ?? peer;
    return disks.serve(id, { address, key: entropy.bytes(32).toHex(), ...omitUndefined({ writeThrough }) });
  }

  async #finish(id: CopyId, call: Request<"finishResync">): Promise<object> {
    const { revision, unconfirmedStarts, ancestry, chosenOver } = call;
    await this.#syncServed(id);
    await this.#store(id, {
      ...trusted,
      state: "consistent",
      peerRevision: revision,
      unconfirmedStarts,
      ancestry,
      chosenOver,
    });
    this.#copies.revokeToken(id);
    this.#sessions.delete(id);
    return this.#copies.revision(id);
  }

  async #heartbeat(from: NodeId, call: LinkCall): Promise<object> {
    await this.#linked(from, call);
    const fault = await this.#copies.checks.checkBriefly(copyIdOf(call));
    if (fault !== undefined) throw new Error(fault.detail);
    return {};
  }

  /**
   * Makes the link's earlier writes durable. The sync succeeds despite a disk error that the server has already
   * received. Such an error ends the server, so the check of the server comes after the sync (V4).
   */
  async #syncServed(id: CopyId): Promise<void> {
    await this.#store(id, {});
    if (!(await this.#ports.disks.isServing(id)))
      throw new Error("the link ended before the copy was synced");
  }

  async #store(id: CopyId, change: MetadataChange): Promise<void> {
    try {
      await this.#copies.update(id, change);
    } catch (error) {
      // A failed sync may have dropped writes, and the next one would succeed without them.
      await this.#ports.disks.stopServing(id);
      throw error;
    }
  }

  /** Returns the metadata if the caller's server still runs, which proves that no write was lost (V4). */
  async #linked(from: NodeId, call: LinkCall): Promise<CopyMetadata> {
    const id = copyIdOf(call);
    const { metadata } = await this.#copies.get(id);
    if (!isSecondaryOf(metadata, from, call.generation)) throw new Error("the copy has another generation");
    this.#called(id);
    if (!(await this.#ports.disks.isServing(id))) throw new Error("the link has ended");
    return metadata;
  }

  #onLink(
    from: NodeId,
    call: LinkCall,
    act: (id: CopyId) => Promise<void>,
  ): Promise<Outcome<object, string>> {
    return this.#locked(call, async (id) => {
      if ((await this.#linked(from, call)).state !== "consistent")
        throw new Error("the resync did not finish");
      await act(id);
      return this.#copies.revision(id);
    });
  }

  #inSession<T>(
    call: Slot & { readonly session: string },
    act: (id: CopyId, session: Session) => Promise<T>,
  ): Promise<Outcome<T, string>> {
    return this.#locked(call, async (id) => {
      const session = this.#sessions.get(id);
      if (session?.id !== call.session || session.id !== this.#copies.token(id))
        throw new Error("the resync was interrupted");
      this.#called(id);
      try {
        return await act(id, session);
      } catch (error) {
        this.#sessions.delete(id);
        throw error;
      }
    });
  }

  #locked<T>(slot: Slot, act: (id: CopyId) => Promise<T>): Promise<Outcome<T, string>> {
    const id = copyIdOf(slot);
    return outcomeOf(
      this.#copies.locked(id, async () => {
        if (await this.#copies.isPrimary(id)) throw new Error("a replica on that node uses the copy");
        return act(id);
      }),
    );
  }
}

function outcomeOf<T>(operation: Promise<T>): Promise<Outcome<T, string>> {
  return operation.then(ok, (error: unknown) => refused(errorMessage(error).slice(0, errorLengthMax)));
}
