/** One attempt to make this node's copy the primary (V3), and to mount or export it. */
import { causeText } from "../../model/causes/cause.ts";
import { ancestryOf, lacksWritesOf } from "../../core/replication/ancestry.ts";
import { timing, type OwnFault } from "../../core/replication/protocol.ts";
import { checkpointOf } from "../../core/replication/secondary.ts";
import { copyFault, isChosenOver, isSolePrimary, provesRestore } from "../../core/replication/start.ts";
import type { PromiseTerms } from "../../model/cohort/promise.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { errorMessage } from "../../model/error-message.ts";
import type { NodeId } from "../../model/ids.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { commandOf, manualCommand } from "../../model/problems/advice-text.ts";
import {
  isSameGeneration,
  unconfirmedStartsMax,
  type CopiesRequest,
  type CopiesResponse,
  type CopyMetadata,
  type CopyVersion,
  type SlotCopies,
} from "../../model/storage/replication.ts";
import { pause } from "../../ports/clock.ts";
import {
  DamagedFileSystemError,
  UnfinishedRestoreError,
  type CopyId,
  type StoredCopy,
} from "../../ports/replicated-disks.ts";
import { MachineMountError } from "../promises/mounts/volume-mounter.ts";
import { checkMachine, DataSearch } from "./data-search.ts";
import { checkPeer, type Handovers, type PeerReport } from "./handover.ts";
import { checkAdded, checkPerReplica } from "./hidden-data.ts";
import { discardAfterExport, newCheckpoint } from "./link.ts";
import { copyIdOf, trusted, type LocalCopies } from "./local-copies.ts";
import { PlainVolumes, volumeNamesOf } from "./plain-volumes.ts";
import type { MountOptions } from "./primary.ts";
import type { ReplicationPorts } from "./replication-ports.ts";
import { defined } from "../../model/assert.ts";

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
  readonly #search: DataSearch;
  readonly #terms: PromiseTerms;
  readonly #id: CopyId;
  readonly #abandoned: AbortSignal;
  #signal: AbortSignal;
  /** The other node whose copy has every acknowledged write. */
  #other: (PeerReport & { readonly node: NodeId }) | undefined;
  /** The generation of a copy that the log has no record of. */
  #unrecorded: CopyMetadata["generation"] | undefined;
  /** The node of the other copy, if neither that node nor the log tells whether its copy is current. */
  #silent: NodeId | undefined;
  /** The copy's version before this attempt has raised its revision. */
  #version: CopyVersion | undefined;

  constructor(ports: PromotionPorts, copies: LocalCopies, terms: PromiseTerms, signals: PromotionSignals) {
    this.#ports = ports;
    this.#copies = copies;
    this.#plain = new PlainVolumes(ports, copies, terms);
    this.#search = new DataSearch(ports, copies, terms);
    this.#terms = terms;
    this.#id = copyIdOf(terms);
    this.#abandoned = signals.abandoned;
    this.#signal = AbortSignal.any([signals.stopped, signals.abandoned]);
  }

  /** Claims and mounts the copy. After a rejection, the caller removes the mount. */
  async mount(): Promise<MountOptions> {
    const { disks, peers } = this.#ports;
    const { copies: record, storageBytes } = await this.#claim();
    if (record === undefined) await this.#search.adoptOrCreate(storageBytes);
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
      isClosed && this.#other?.health === "healthy" && this.#other.copy?.isModified !== true;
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
    if (record === undefined && (await this.#search.adopt()) === undefined) return;
    const { metadata: found } = await this.#verify(record);
    checkPerReplica(this.#terms, found.volumes);
    const before = found.conversion === "importing" ? await this.#plain.settle(found) : found;
    const metadata = await this.#beginExport(record, before);
    await this.#extract(metadata);
    if ((await this.#request({ kind: "exported", basis: metadata.generation })).copies !== undefined)
      throw new Error("the deployment's record of the copies changed during the export");
    await this.#search.retire(await this.#copies.update(this.#id, { conversion: "exported" }));
    void discardAfterExport(this.#ports, metadata);
  }

  /** The image is about to expire, so the data that a restore has replaced must first become a snapshot (B4). */
  async #extract(metadata: CopyMetadata): Promise<void> {
    const { disks, restoreRecovery } = this.#ports;
    try {
      await this.#plain.extract(metadata);
    } catch (error) {
      if (!(error instanceof UnfinishedRestoreError)) throw error;
      await this.#mountImage(newCheckpoint(this.#ports), { repairs: false });
      const { path } = defined(await disks.status(this.#id), "the mount");
      await restoreRecovery.finishAll({ image: path, signal: this.#signal });
      await disks.unmount(this.#id);
      await this.#plain.extract({ ...metadata, conversion: "exporting" });
    }
  }

  /** Outdates the other copy. A failed extraction is retried in its generation, so that the log does not grow. */
  async #beginExport(record: SlotCopies | undefined, before: CopyMetadata): Promise<CopyMetadata> {
    const { generation, conversion } = before;
    if (conversion === "exporting" && isSameGeneration(generation, record?.generation ?? generation))
      return before;
    if ((this.#other ?? this.#silent) !== undefined) {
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
    const change = { generation: next, state: "consistent", checkpoint: undefined } as const;
    return this.#copies.startBranch(this.#id, change, { last: this.#version });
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
    // After a split, the replica stays on its history until a user chooses one.
    const isSplit = lacksWritesOf(report?.copy, found.metadata);
    const isCurrent =
      record?.current.includes(node ?? "") ?? (isSameGeneration(theirs, generation) && !isSplit);
    if (isCurrent) this.#other = report;
    else if (record === undefined) this.#unrecorded = generation;
    if (record === undefined && report?.health === "unknown" && !this.#ports.keyring.isForgotten(report.node))
      this.#silent = report.node;
    const version = versionOf(peers.self, found);
    this.#version = version;
    // Both sides of a split may use the same generation number, and count their revisions separately.
    const isRestored = provesRestore(report?.copy, version) && (isCurrent || !isSplit);
    const isLogBehind =
      theirs?.lineage === generation.lineage && theirs.number > (record?.generation ?? generation).number;
    const isRejected = record !== undefined && isChosenOver(report?.copy, found.metadata);
    if ((isLogBehind && !isSplit) || isRejected || (isRestored && !isCurrent))
      return this.#stale(record, `${nameOf(node ?? "")} has a later copy than the deployment's record says`);
    if (isRestored)
      return this.#unusable({
        kind: "replaced",
        detail: causeText("copy-restored"),
      });
    const imageFault = await this.#copies.checks.check(this.#id);
    if (imageFault !== undefined) return this.#unusable(imageFault);
    await this.#onOwnDisk(async () => {
      await checkMachine(this.#ports);
      const mayBeCurrent = isCurrent || record === undefined;
      if (!mayBeCurrent || report?.health !== "unknown" || version === undefined) return;
      // The other node is silent, so its next resync must look for a restore.
      const starts = new Set(found.metadata.unconfirmedStarts).add(version);
      await this.#copies.update(this.#id, { unconfirmedStarts: [...starts].slice(-unconfirmedStartsMax) });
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
    const { logger } = this.#ports;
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
    if (this.#silent !== undefined) {
      const nodeName = this.#ports.nameOf(this.#silent);
      const forget = commandOf({ kind: "forget-node", nodeName });
      throw new Error(
        `this node's copy is damaged: ${damage}; the copy on ${nodeName} does not respond; repair that machine's disk, or power the machine off and run ${forget}`,
      );
    }
    await this.#onOwnDisk(() => this.#mountImage(newCheckpoint(this.#ports), { repairs: true }));
    logger.warn("repaired the file system of a replicated volume", {
      deployment: deploymentName(this.#terms),
      damage,
    });
    return { wasRepaired: true };
  }

  /** Returns the damage if the file system has any, and stores it. */
  async #mountIfIntact(checkpoint: string): Promise<string | undefined> {
    try {
      return void (await this.#mountImage(checkpoint, { repairs: false }));
    } catch (error) {
      if (!(error instanceof DamagedFileSystemError)) throw error;
      return (await this.#copies.update(this.#id, { damage: errorMessage(error.cause ?? error) })).damage;
    }
  }

  #mountImage(checkpoint: string, { repairs }: { readonly repairs: boolean }): Promise<void> {
    const writeThrough = this.#terms.template.writeThrough === true;
    return this.#ports.disks.mount(this.#id, checkpoint, { repairs, writeThrough });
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
        `to choose a copy, run ${commandOf(keep)} (see "Repair an image" in ${manualCommand("guides/repair-volumes")})`,
      );
    }
    throw new Error(parts.join("; "));
  }

  /** Has the next attempt search for the latest data, because the log has lost entries. */
  async #stale(record: SlotCopies | undefined, cause: string): Promise<never> {
    if (record !== undefined) await this.#request({ kind: "stale", basis: record.generation });
    throw new Error(cause);
  }

  /** Starts the next generation, first in the log and then on disk. */
  async #begin(record: SlotCopies | undefined, before: CopyMetadata, keeps: boolean): Promise<SlotCopies> {
    const { self } = this.#ports.peers;
    // The mount may have taken long.
    const lateFault = this.#other && (await this.#copies.checks.check(this.#id));
    if (lateFault !== undefined) return this.#unusable(lateFault);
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
    const kept = after.current.find((node) => node !== self);
    const peer = kept ?? before.peer;
    const change = {
      generation,
      peer,
      volumes: before.volumes,
      checkpoint: undefined,
      state: "consistent",
    } as const;
    // A kept copy may take over, and must then know this copy's branch. Both copies may still lack one.
    const hasBranch = [before, this.#other?.copy].some((copy) => copy && ancestryOf(copy));
    // Three commands start a lineage. Only `volume verify --keep` leaves a `verification`.
    const isChoice = generation.lineage !== stored.lineage && after.verification !== undefined;
    const rejected = isChoice ? [stored.lineage, basis?.lineage ?? stored.lineage] : [];
    if (kept !== undefined && hasBranch) await this.#copies.update(this.#id, change);
    else await this.#copies.startBranch(this.#id, change, { last: this.#version, rejected });
    return after;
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
function versionOf(node: NodeId, { metadata, revision }: StoredCopy): CopyVersion | undefined {
  const { generation, unconfirmedStarts, writtenMs } = metadata;
  const last = unconfirmedStarts?.at(-1);
  if (last?.node === node && isSameGeneration(last.generation, generation)) return last;
  return revision === undefined ? undefined : { node, generation, revision, writtenMs };
}
