/** One attempt to make this node's copy the primary (V3), and to mount or export it. */
import { timing, type OwnFault } from "../../core/replication/protocol.ts";
import { checkpointOf } from "../../core/replication/secondary.ts";
import {
  adoptionOf,
  copyFault,
  isSolePrimary,
  olderCopyCause,
  provesRestore,
  type Adoption,
  type Doubt,
  type Witness,
} from "../../core/replication/start.ts";
import type { PromiseTerms } from "../../model/cohort/promise.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { errorMessage } from "../../model/error-message.ts";
import type { NodeId } from "../../model/ids.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { commandOf, removeVolumeCommand } from "../../model/problems/advice-text.ts";
import {
  isSameGeneration,
  type CopiesRequest,
  type CopiesResponse,
  type CopyMetadata,
  type CopyVersion,
  type SlotCopies,
} from "../../model/storage/replication.ts";
import { pause } from "../../ports/clock.ts";
import { DamagedFileSystemError, type CopyId, type StoredCopy } from "../../ports/replicated-disks.ts";
import { methods } from "../../wire/rpc/methods.ts";
import { MachineMountError } from "../promises/mounts/volume-mounter.ts";
import { checkPeer, type Handovers, type PeerReport } from "./handover.ts";
import { checkAdded, checkPerReplica, otherNameOf } from "./hidden-data.ts";
import { discardAfterExport, newCheckpoint, queryTimeoutMs } from "./link.ts";
import { copyIdOf, trusted, type LocalCopies } from "./local-copies.ts";
import { plainSinceMs, PlainVolumes, volumeNamesOf } from "./plain-volumes.ts";
import type { MountOptions } from "./primary.ts";
import { isFleetBehind, type ReplicationPorts } from "./replication-ports.ts";

export interface PromotionPorts extends ReplicationPorts {
  readonly handovers: Handovers;
}

export interface PromotionSignals {
  /** The replica no longer needs the mount. */
  readonly stopped: AbortSignal;
  /** The disk hangs, and nothing waits for the attempt any more. */
  readonly abandoned: AbortSignal;
}

const recordChanged = "the deployment's record of the copies changed during the start";
const peerPollMs = 500;

export class Promotion {
  readonly #ports: PromotionPorts;
  readonly #copies: LocalCopies;
  readonly #plain: PlainVolumes;
  readonly #terms: PromiseTerms;
  readonly #id: CopyId;
  readonly #abandoned: AbortSignal;
  #signal: AbortSignal;
  /** The other node whose copy has every acknowledged write. */
  #other: (PeerReport & { readonly node: NodeId }) | undefined;
  /** The generation of a copy that the log has no record of. */
  #unrecorded: CopyMetadata["generation"] | undefined;

  constructor(ports: PromotionPorts, copies: LocalCopies, terms: PromiseTerms, signals: PromotionSignals) {
    this.#ports = ports;
    this.#copies = copies;
    this.#plain = new PlainVolumes(ports, copies, terms);
    this.#terms = terms;
    this.#id = copyIdOf(terms);
    this.#abandoned = signals.abandoned;
    this.#signal = AbortSignal.any([signals.stopped, signals.abandoned]);
  }

  /** Claims and mounts the copy. After a rejection, the caller removes the mount. */
  async mount(): Promise<MountOptions> {
    const { disks, peers } = this.#ports;
    const { copies: record, storageBytes } = await this.#claim();
    if (record === undefined) await this.#adoptOrCreate(storageBytes);
    const found = await this.#verify(record);
    const before = await this.#plain.settle(found.metadata);
    checkPerReplica(this.#terms, before.volumes);
    await checkAdded(this.#ports, this.#plain, this.#terms, before.volumes);
    const volumes = [...new Set([...before.volumes, ...volumeNamesOf(this.#terms)])];
    // The running primary retries, and reports a failure.
    await disks.reserve(this.#id, storageBytes).catch(() => {});
    this.#signal.throwIfAborted();
    // Only a complete start can close both copies again, and the next start would otherwise outdate the other one.
    if (before.state === "closed" && this.#other?.health === "healthy") this.#signal = this.#abandoned;
    const { wasRepaired } = await this.#proveByMounting(before);
    const isClosed = before.state === "closed" && !wasRepaired;
    // The replica waits for the short resync of a closed copy, so this generation need not outdate that copy.
    const keepsCurrent =
      isClosed &&
      this.#other?.health === "healthy" &&
      this.#other.copy?.isModified !== true &&
      !isFleetBehind(this.#ports);
    const { generation, current } = await this.#begin(record, { ...before, volumes }, keepsCurrent);
    const kept = current.find((node) => node !== peers.self);
    return {
      generation,
      wasRepaired,
      waitsForSecondary: isClosed || before.generation.number === 0,
      ...omitUndefined({ kept }),
    };
  }

  /** Claims the copy, and turns it into plain volumes for a template without `copies`. */
  async export(): Promise<void> {
    const { copies: record } = await this.#claim();
    if (record?.difference !== undefined)
      throw new Error("the two copies differ; choose one of them before you remove copies");
    if (record === undefined && (await this.#adopt()) === undefined) return;
    const { metadata: found } = await this.#verify(record);
    checkPerReplica(this.#terms, found.volumes);
    const before = found.conversion === "importing" ? await this.#plain.settle(found) : found;
    const metadata = await this.#beginExport(record, before);
    await this.#plain.extract(metadata);
    if ((await this.#request({ kind: "exported", basis: metadata.generation })).copies !== undefined)
      throw new Error("the deployment's record of the copies changed during the export");
    await this.#retire(await this.#copies.update(this.#id, { conversion: "exported" }));
    void discardAfterExport(this.#ports, metadata);
  }

  /** Outdates the other copy. A failed extraction is retried in its generation, so that the log does not grow. */
  async #beginExport(record: SlotCopies | undefined, before: CopyMetadata): Promise<CopyMetadata> {
    const { generation, conversion } = before;
    if (conversion === "exporting" && isSameGeneration(generation, record?.generation ?? generation))
      return before;
    if (this.#other !== undefined) {
      await this.#proveByMounting(before);
      await this.#ports.disks.unmount(this.#id);
    }
    if (record !== undefined) {
      if (!isSolePrimary(await this.#begin(record, before, false), this.#ports.peers.self))
        throw new Error(recordChanged);
      return (await this.#copies.get(this.#id)).metadata;
    }
    // A `begin` without a basis could arrive again after `exported`, and record a copy that no longer exists.
    await this.#request({ kind: "status" });
    const next = { ...generation, number: generation.number + 1 };
    return this.#copies.update(this.#id, { generation: next, state: "consistent", checkpoint: undefined });
  }

  /** Asks the leader first, so that a promise that has lost its slot does not end another primary's link. */
  async #claim(): Promise<CopiesResponse> {
    const { peers, nameOf } = this.#ports;
    const response = await this.#request({ kind: "status" });
    const current = response.copies?.current ?? [peers.self];
    if (!current.includes(peers.self))
      throw new MachineMountError(`the current data is on ${current.map(nameOf).join(" and ")}`);
    await this.#copies.claim(this.#id);
    await this.#onOwnDisk(async () => {
      const { disks } = this.#ports;
      const copy = await this.#copies.find(this.#id);
      const isChosen = copy !== undefined && response.copies?.isForced === true;
      if (isChosen) await disks.acceptImage(this.#id);
      if (copy?.beforeResync !== undefined && (await disks.check(this.#id)) === undefined)
        await disks.undoResync(this.#id);
      // The user may have repaired the image, so the mount checks it again.
      if (isChosen) await this.#copies.update(this.#id, trusted);
    });
    return response;
  }

  /** Returns the copy if it matches the record, its image, and what the other copy knows of it. */
  async #verify(record: SlotCopies | undefined): Promise<StoredCopy> {
    const { peers, nameOf } = this.#ports;
    const found = await this.#onOwnDisk(() => this.#copies.find(this.#id));
    const fault = record && copyFault(record, found?.metadata);
    if (fault?.isUnusable === false) return this.#stale(record, fault.cause);
    if (fault !== undefined || found === undefined)
      return this.#unusable({ kind: "lost", detail: fault?.cause ?? "the copy is missing" });
    const { generation, peer } = found.metadata;
    const node =
      record?.current.find((one) => one !== peers.self) ?? (record?.isForced === true ? undefined : peer);
    const report =
      node === undefined ? undefined : { node, ...(await this.#askPeer(node, record, found.metadata)) };
    const theirs = report?.copy?.state === "inconsistent" ? undefined : report?.copy?.generation;
    const isCurrent = record?.current.includes(node ?? "") ?? isSameGeneration(theirs, generation);
    if (isCurrent) this.#other = report;
    else if (record === undefined) this.#unrecorded = generation;
    const version = versionOf(found);
    const isRestored = provesRestore(report?.copy, peers.self, version);
    const isLogBehind =
      theirs?.lineage === generation.lineage && theirs.number > (record?.generation ?? generation).number;
    if (isLogBehind || (isRestored && !isCurrent))
      return this.#stale(record, `${nameOf(node ?? "")} has a later copy than the deployment's record says`);
    if (isRestored)
      return this.#unusable({
        kind: "replaced",
        detail: `${olderCopyCause}, as after a restore from a snapshot`,
      });
    const imageFault = await this.#copies.checks.check(this.#id);
    if (imageFault !== undefined) return this.#unusable(imageFault);
    await this.#onOwnDisk(async () => {
      await this.#checkMachine();
      // The other node is silent, so the first resync must look for a restore.
      if (this.#other?.health === "unknown") await this.#copies.update(this.#id, { startedFrom: version });
    });
    return found;
  }

  /** After a power cut of both nodes, gives the other one some time to boot. A failover never waits. */
  async #askPeer(node: NodeId, record: SlotCopies | undefined, own: CopyMetadata): Promise<PeerReport> {
    const { clock, peers } = this.#ports;
    const waits = record?.primary === peers.self && record.current.includes(node) && own.state !== "closed";
    const end = clock.now() + (waits ? timing.peerWaitMs : 0);
    for (;;) {
      const report = await checkPeer(this.#ports, this.#terms, { node, probes: false });
      this.#signal.throwIfAborted();
      if (report.health !== "unknown" || clock.now() >= end) return report;
      await pause(clock, peerPollMs, this.#signal);
    }
  }

  /** V9: mounts the copy while the other one is still current. */
  async #proveByMounting(before: CopyMetadata): Promise<{ readonly wasRepaired: boolean }> {
    const { disks, logger } = this.#ports;
    const other = this.#other;
    const mayBeIntact = other !== undefined && other.health !== "damaged";
    if (before.isModified === true && mayBeIntact && other.copy?.isModified !== true)
      return this.#unusable({ kind: "failed", detail: "another program has changed the image" });
    const closed = before.state === "closed" ? checkpointOf(before) : undefined;
    const damage = await this.#onOwnDisk(async () => {
      await this.#copies.update(this.#id, {
        state: "consistent",
        checkpoint: undefined,
        writtenMs: before.writtenMs,
      });
      this.#signal.throwIfAborted();
      return before.damage ?? (await this.#mountIfIntact(closed ?? newCheckpoint(this.#ports)));
    });
    if (damage === undefined) return { wasRepaired: false };
    // A repair can delete files that the other copy still has.
    if (mayBeIntact) return this.#unusable({ kind: "failed", detail: damage });
    await this.#onOwnDisk(() => disks.mount(this.#id, newCheckpoint(this.#ports), { repairs: true }));
    logger.warn("repaired the file system of a replicated volume", {
      deployment: deploymentName(this.#terms),
      damage,
    });
    return { wasRepaired: true };
  }

  /** Returns the damage if the file system has any, and stores it. */
  async #mountIfIntact(checkpoint: string): Promise<string | undefined> {
    try {
      return void (await this.#ports.disks.mount(this.#id, checkpoint));
    } catch (error) {
      if (!(error instanceof DamagedFileSystemError)) throw error;
      return (await this.#copies.update(this.#id, { damage: errorMessage(error.cause ?? error) })).damage;
    }
  }

  async #onOwnDisk<T>(operation: () => Promise<T>): Promise<T> {
    return operation().catch((error: unknown) =>
      this.#unusable({ kind: "failed", detail: errorMessage(error) }),
    );
  }

  async #unusable(fault: OwnFault): Promise<never> {
    const { handovers, peers, nameOf } = this.#ports;
    const terms = this.#terms;
    const other = this.#other;
    this.#signal.throwIfAborted();
    // Only a record lets a user abandon or accept the copy.
    if (this.#unrecorded !== undefined && terms.template.copies !== undefined)
      await this.#request({ kind: "begin", stored: this.#unrecorded });
    await handovers.report(terms, fault, other?.node);
    const parts = [`this node's copy is unusable: ${fault.detail}`];
    if (other !== undefined && other.health !== "healthy") {
      const state =
        other.health === "unknown"
          ? "does not respond"
          : `is damaged too: ${other.damage ?? "it is missing"}`;
      const keep = {
        kind: "keep-copy",
        deployment: deploymentName(terms),
        replica: terms.replica,
        nodeName: other.health === "unknown" ? nameOf(peers.self) : "NODE",
      } as const;
      parts.push(
        `the copy on ${nameOf(other.node)} ${state}`,
        `to choose a copy, run ${commandOf(keep)} (see "Repair an image" in docs/guides/repair-volumes.md)`,
      );
    }
    throw new Error(parts.join("; "));
  }

  /** Has the next attempt search for the latest data, because the log has lost entries. */
  async #stale(record: SlotCopies | undefined, cause: string): Promise<never> {
    if (record !== undefined) await this.#request({ kind: "stale", basis: record.generation });
    throw new Error(cause);
  }

  async #checkMachine(): Promise<void> {
    const capacity = await this.#ports.disks.capacity();
    if ("missing" in capacity) throw new MachineMountError(capacity.missing);
  }

  /** Starts the next generation, first in the log and then on disk. */
  async #begin(record: SlotCopies | undefined, before: CopyMetadata, keeps: boolean): Promise<SlotCopies> {
    const { self } = this.#ports.peers;
    const basis = record?.generation;
    const stored = before.generation;
    const optional = omitUndefined({ basis, keepsCurrent: keeps || undefined });
    const { copies: after } = await this.#request({ kind: "begin", stored, ...optional });
    if (
      after?.primary !== self ||
      !after.current.includes(self) ||
      isSameGeneration(after.generation, basis) ||
      !isSameGeneration(after.stored, stored)
    )
      throw new Error(recordChanged);
    const { generation } = after;
    // No other node has a copy of a new lineage.
    const peer =
      generation.lineage === stored.lineage
        ? (after.current.find((node) => node !== self) ?? before.peer)
        : undefined;
    const change = { generation, peer, volumes: before.volumes, checkpoint: undefined };
    await this.#copies.update(this.#id, { ...change, state: "consistent" });
    return after;
  }

  async #adoptOrCreate(sizeBytes: number): Promise<CopyMetadata> {
    const { peers, nameOf } = this.#ports;
    const adopted = await this.#adopt();
    if (adopted !== undefined) return adopted;
    const volumes = volumeNamesOf(this.#terms);
    const sources = await this.#plain.sources(volumes);
    const others = await this.#plain.sources(volumes.map((one) => otherNameOf(one, this.#terms.replica)));
    // The shared volumes of other nodes were not this replica's.
    const shared = [...sources.shared, ...others.shared.filter(({ node }) => node === peers.self)];
    checkPerReplica(this.#terms, [...sources.own, ...others.own, ...shared.map(({ volume }) => volume)]);
    const away = sources.shared.find(({ node }) => node !== peers.self);
    if (away !== undefined) {
      if (sources.own.length === 0 && sources.shared.every(({ node }) => node === away.node))
        return this.#redirect(away.node);
      throw new Error(
        `the shared volume ${away.volume} is on ${nameOf(away.node)}, apart from the replica's other volumes; move them to one node before you add copies`,
      );
    }
    await this.#checkMachine();
    return this.#plain.import(sources, this.#newLineage(), sizeBytes);
  }

  /**
   * For a slot without a record. Returns this node's copy if that has the latest data. Returns undefined if
   * plain volumes have the data, or nothing has, and this node then has no copy.
   */
  async #adopt(): Promise<CopyMetadata | undefined> {
    const own = (await this.#copies.find(this.#id))?.metadata;
    const volumes = volumeNamesOf(this.#terms);
    // No copy is created beside a plain volume of the same name, so such a volume came later.
    const isPlain =
      own?.conversion === undefined
        ? (await plainSinceMs(this.#ports.volumes, this.#terms, volumes, own)) !== undefined
        : own.conversion === "exported";
    const adoption = isPlain ? undefined : await this.#adoptionOf(own);
    if (adoption?.kind === "redirect") return this.#redirect(adoption.node);
    if (adoption?.kind === "wait") return this.#wait(adoption.node, adoption.doubt);
    if (own === undefined) return undefined;
    if (adoption?.kind !== "adopt") return this.#retire(own);
    if (!adoption.isForced) return own;
    const generation = { lineage: this.#newLineage(), number: own.generation.number };
    return this.#copies.update(this.#id, { generation, state: "consistent", peer: undefined });
  }

  async #adoptionOf(own: CopyMetadata | undefined): Promise<Adoption> {
    const { disks, peers } = this.#ports;
    const witnesses = await this.#witnesses(own);
    const isAbandoned = witnesses.some(({ node, isGone }) => node === peers.self && isGone);
    // A user who has abandoned a damaged copy wants to start without it.
    if (own !== undefined && isAbandoned && (own.damage ?? (await disks.check(this.#id))) !== undefined)
      return adoptionOf({ ...own, state: "inconsistent" }, witnesses);
    return adoptionOf(own, witnesses);
  }

  async #retire(metadata: CopyMetadata): Promise<undefined> {
    if (metadata.conversion === "exported") await this.#plain.share(metadata);
    await this.#copies.setAside(metadata);
    return undefined;
  }

  async #witnesses(own: CopyMetadata | undefined): Promise<readonly Witness[]> {
    const { dataPlaces, peers, keyring } = this.#ports;
    const { deployment, namespace, replica } = this.#terms;
    const known: Witness[] = [...(await dataPlaces.ofReplica(deployment, replica))];
    if (own?.peer !== undefined && !known.some(({ node }) => node === own.peer))
      known.push({ node: own.peer, atMs: 0, isGone: keyring.isForgotten(own.peer) });
    const call = { deployment, namespace, replica, volumes: volumeNamesOf(this.#terms) };
    const ask = async (witness: Witness): Promise<Witness> => {
      if (witness.isGone && witness.node !== own?.peer) return witness;
      const response = await peers
        .call(witness.node, methods.inspectCopy, call, queryTimeoutMs)
        .catch(() => undefined);
      return response?.ok === true ? { ...witness, report: response.value } : witness;
    };
    return Promise.all(known.filter(({ node, isGone }) => isGone || node !== peers.self).map(ask));
  }

  async #redirect(node: NodeId): Promise<never> {
    await this.#ports.request(this.#terms.id, { kind: "redirect", node });
    throw new Error(`the latest data is on ${this.#ports.nameOf(node)}`);
  }

  async #wait(node: NodeId, doubt: Doubt): Promise<never> {
    const terms = this.#terms;
    const nodeName = this.#ports.nameOf(node);
    // A user can abandon only data that the directory lists. Any existing entry is later than this one.
    await this.#ports.dataPlaces.register(terms.deployment, { node, replica: terms.replica, atMs: 0 });
    const forget = commandOf({ kind: "forget-data", deployment: deploymentName(terms), nodeName });
    const remove = removeVolumeCommand(terms, volumeNamesOf(terms)[0] ?? "VOLUME");
    const reasons: Record<Doubt, string> = {
      unreachable: `${nodeName} may have later data, and does not respond; if it is lost for good, run ${forget}`,
      lost: `${nodeName} had a copy that may have been later, and has lost it; to continue without it, run ${forget}`,
      mounted: `an earlier replica on ${nodeName} still uses the volume`,
      diverged: `this node and ${nodeName} have data with different histories; stop the deployment, and run ${remove} on the node whose data you do not want`,
    };
    throw new Error(reasons[doubt]);
  }

  #newLineage(): string {
    return this.#ports.entropy.bytes(12).toHex();
  }

  async #request(request: CopiesRequest): Promise<CopiesResponse> {
    this.#signal.throwIfAborted();
    const response = await this.#ports.request(this.#terms.id, request);
    if (response === undefined) throw new Error("the deployment's leader does not respond");
    if (!response.isHolder) throw new Error("the deployment has replaced this replica");
    return response;
  }
}

/** Returns the copy's state before the first attempt to start in this generation, as each one raises the revision. */
function versionOf({ metadata, revision }: StoredCopy): CopyVersion | undefined {
  const { generation, startedFrom, writtenMs } = metadata;
  if (isSameGeneration(startedFrom?.generation, generation)) return startedFrom;
  return revision === undefined ? undefined : { generation, revision, writtenMs };
}
