/**
 * Replicated volumes on this node: the mounter of its primaries, and the owner of its copies. See
 * docs/internals/protocols/replication.md.
 */
import { causeText } from "../../model/causes/cause.ts";
import { descendsFrom } from "../../core/replication/ancestry.ts";
import { hungFault } from "../../core/replication/disk-health.ts";
import { timing, type OwnFault } from "../../core/replication/protocol.ts";
import type { PromiseTerms } from "../../model/cohort/promise.ts";
import { isKnown } from "../../model/deployment/listed-deployment.ts";
import { isLocalVolume, volumeName, type VolumeMount } from "../../model/deployment/template.ts";
import { errorMessage } from "../../model/error-message.ts";
import type { PromiseId } from "../../model/ids.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { availableCopies } from "../../model/problems/copies-diagnosis.ts";
import { isDiverged, type CopyMetadata } from "../../model/storage/replication.ts";
import { pause } from "../../ports/clock.ts";
import type { CopyId, StoredCopy, VolumeUsage } from "../../ports/replicated-disks.ts";
import { usableState } from "../cohorts/copy-survey.ts";
import { oldCopyKeptMs } from "../containers/volume-transfers.ts";
import type { VolumeMounter } from "../promises/mounts/volume-mounter.ts";
import { Ages } from "../turn/ages.ts";
import { HungDiskError } from "./disk-checks.ts";
import { Handovers } from "./handover.ts";
import { checkBorrowed } from "./hidden-data.ts";
import { IdleMounts } from "./idle-mounts.ts";
import { discardAfterExport, queryTimeoutMs } from "./link.ts";
import { copyIdOf, LocalCopies, type Slot } from "./local-copies.ts";
import { OverwrittenRetention } from "./overwritten-blocks.ts";
import { plainSinceMs, volumeNamesOf } from "./plain-volumes.ts";
import { Primary } from "./primary.ts";
import { Promotion, type PromotionSignals } from "./promotion.ts";
import type { MountedImage, ReplicationPorts } from "./replication-ports.ts";
import { abandonedServerMs, Secondary } from "./secondary.ts";
import type { ResyncProgress } from "../../model/views.ts";
import { methods } from "../../wire/rpc/methods.ts";

export interface ListedCopy extends StoredCopy {
  /** Undefined if the copy is not in use. */
  readonly role?: "primary" | "secondary";
  /** The size of the file system and its used part, while the copy is mounted. */
  readonly usage?: VolumeUsage;
}

export class Replication implements VolumeMounter {
  readonly idleMounts: IdleMounts;
  readonly #ports: ReplicationPorts;
  readonly #copies: LocalCopies;
  readonly #secondary: Secondary;
  readonly #handovers: Handovers;
  readonly #ages: Ages;
  readonly #overwritten: OverwrittenRetention;
  /** The copies whose mount or unmount still waits for a hung disk. */
  readonly #hung = new Set<CopyId>();
  readonly #primaries = new Map<CopyId, Primary>();
  /** The failures of this node's disk that the leader has yet to receive (V8). */
  readonly #diskFaults = new Map<CopyId, { readonly promise: PromiseId; readonly fault: OwnFault }>();
  readonly #unmountHooks: ((slot: Slot) => Promise<void>)[] = [];
  /** The promises that an earlier agent may have mounted. */
  readonly #inherited = new Set<PromiseId>();
  #isClosed = false;

  constructor(ports: ReplicationPorts) {
    this.#ports = ports;
    this.#copies = new LocalCopies(ports);
    this.idleMounts = new IdleMounts(ports, this.#copies);
    this.#overwritten = new OverwrittenRetention(ports);
    this.#secondary = new Secondary(ports, this.#copies, () => this.#overwritten.wake());
    this.#handovers = new Handovers(ports);
    this.#ages = new Ages(ports, "old-copies");
  }

  /** Stops this agent's work. Mounts, links and servers stay. */
  close(): void {
    this.#isClosed = true;
    this.idleMounts.close();
    this.#overwritten.close();
    for (const primary of this.#primaries.values()) primary.stop();
  }

  async mount(terms: PromiseTerms, signal: AbortSignal): Promise<void> {
    if (terms.template.copies !== undefined || (await this.#needsExport(terms)))
      await this.#promote(terms, signal);
    await checkBorrowed(this.#ports, this.#copies, terms);
  }

  /** Mounts the copy, or exports it for a template without `copies`. */
  async #promote(terms: PromiseTerms, signal: AbortSignal): Promise<void> {
    const id = copyIdOf(terms);
    const reported = this.#diskFaults.get(id);
    if (reported !== undefined && !this.#primaries.has(id)) {
      this.#diskFaults.delete(id);
      if (reported.promise === terms.id && (await this.#handovers.report(terms, reported.fault)))
        throw new Error(`this node's copy is unusable: ${reported.fault.detail}`);
    }
    const abandoned = new AbortController();
    if (
      await this.#unlessHung(id, () => this.#start(terms, { stopped: signal, abandoned: abandoned.signal }))
    )
      return this.#primaryOf(terms)?.ready(signal);
    abandoned.abort();
    // The container of an earlier agent may still run on the aborted mount.
    this.#ports.mountFailed(terms.id, hungFault.detail);
    await this.#handovers.report(terms, hungFault);
    throw new Error(hungFault.detail);
  }

  async #start(terms: PromiseTerms, signals: PromotionSignals): Promise<void> {
    const id = copyIdOf(terms);
    if (this.idleMounts.has(id)) throw new Error(causeText("stopped-for-restore"));
    const running = this.#primaries.get(id) ?? (await this.#adopt(terms));
    if (running?.terms.id === terms.id) return;
    if (running !== undefined) throw new Error("an earlier replica on this node still uses the volume");
    await this.#removeLeftovers(terms);
    const promotion = new Promotion(
      { ...this.#ports, handovers: this.#handovers },
      this.#copies,
      terms,
      signals,
    );
    try {
      if (terms.template.copies === undefined) await promotion.export();
      else this.#drive(terms, await promotion.mount());
    } finally {
      if (!this.#primaries.has(id))
        await this.#removeLeftovers(terms).finally(() => this.#copies.release(id));
    }
  }

  /**
   * Returns false if a hung disk holds this operation or an earlier one. The mount is then aborted, and is removed
   * when the disk responds, so that the promise can end and the other copy can take over.
   */
  async #unlessHung(id: CopyId, operation: () => Promise<void>): Promise<boolean> {
    if (this.#hung.has(id)) return false;
    const done = operation();
    try {
      await this.#copies.checks.unlessHung(id, done);
      return true;
    } catch (error) {
      if (!(error instanceof HungDiskError)) throw error;
      this.#hung.add(id);
      this.#primaries.get(id)?.stop();
      void Promise.allSettled([done, this.#ports.disks.abort(id)]).then(() => this.#cleanUpAfterHang(id));
      return false;
    }
  }

  async #cleanUpAfterHang(id: CopyId): Promise<void> {
    const { disks, clock } = this.#ports;
    this.#primaries.get(id)?.stop();
    this.#primaries.delete(id);
    const isRemoved = (): Promise<boolean> =>
      disks
        .abort(id)
        .then(() => disks.unmount(id))
        .then(
          () => true,
          () => false,
        );
    while (!this.#isClosed && !(await isRemoved())) await pause(clock, timing.hungMs);
    this.#copies.release(id);
    this.#hung.delete(id);
  }

  async directory(terms: PromiseTerms, mount: VolumeMount): Promise<string | undefined> {
    if (terms.template.copies === undefined || mount.cache === true || !isLocalVolume(mount))
      return undefined;
    const primary = this.#primaryOf(terms);
    if (primary?.isUsable !== true) throw new Error(`volume ${mount.volume} is not mounted`);
    const id = copyIdOf(terms);
    const directory = this.#ports.disks.directory(id, volumeName(mount, terms.replica));
    return this.#copies.checks.unlessHung(id, directory);
  }

  async abort(terms: PromiseTerms): Promise<void> {
    if (!this.#owns(terms)) return;
    this.#primaryOf(terms)?.stop();
    const id = copyIdOf(terms);
    // The promise cannot end before this call does, and a killed daemon waits for its disk.
    await this.#copies.checks.unlessHung(id, this.#ports.disks.abort(id));
  }

  async unmount(terms: PromiseTerms): Promise<void> {
    if (this.#owns(terms)) await this.#unlessHung(copyIdOf(terms), () => this.#unmount(terms));
  }

  async #unmount(terms: PromiseTerms): Promise<void> {
    const primary = this.#primaryOf(terms) ?? (await this.#adopt(terms));
    if (primary === undefined) return this.#removeLeftovers(terms);
    await primary.close(() => this.#runHooks(terms));
    this.#primaries.delete(copyIdOf(terms));
    this.#copies.release(copyIdOf(terms));
  }

  async retain(promises: readonly PromiseTerms[]): Promise<void> {
    const { disks, logger } = this.#ports;
    const replicated = promises.filter(({ template }) => template.copies !== undefined);
    const kept = new Set(replicated.map(copyIdOf));
    for (const { id } of replicated) this.#inherited.add(id);
    for (const { id, metadata, setAsideMs } of await disks.list()) {
      if (setAsideMs !== undefined || kept.has(id)) continue;
      // In the background, because the hooks wait for other replicas.
      void this.#removeLeftovers(metadata).catch((error: unknown) =>
        logger.warn("failed to unmount a copy that no replica uses", {
          copy: id,
          error: errorMessage(error),
        }),
      );
    }
  }

  /**
   * Returns the directory of a volume in the mount of a replica that runs on this node. Returns undefined if
   * there is no such mount or volume, and from the moment that the unmount hooks run.
   */
  async guestDirectory(slot: Slot, volume: string): Promise<string | undefined> {
    const primary = this.#primaries.get(copyIdOf(slot));
    if (primary?.isUsable !== true) return undefined;
    const name = volumeNamesOf(primary.terms).find((one) =>
      [volume, `${volume}.${slot.replica}`].includes(one),
    );
    if (name === undefined) return undefined;
    const id = copyIdOf(slot);
    const directory = await this.#copies.checks.unlessHung(id, this.#ports.disks.directory(id, name));
    return primary.isUsable ? directory : undefined;
  }

  mountedImage(slot: Slot): MountedImage | undefined {
    return this.#primaries.get(copyIdOf(slot))?.image;
  }

  /** Adds a hook that is awaited before every unmount. After a rejection, the unmount is retried. */
  beforeUnmount(hook: (slot: Slot) => Promise<void>): void {
    this.#unmountHooks.push(hook);
  }

  mountPath(terms: PromiseTerms): string | undefined {
    return this.#primaryOf(terms)?.image?.image;
  }

  resyncProgress(terms: PromiseTerms): ResyncProgress | undefined {
    return this.#primaryOf(terms)?.resyncProgress;
  }

  /** True if a copy on this node has writes that its replica lacks. */
  get hasDivergedCopy(): boolean {
    return this.#copies.diverged.size > 0;
  }

  /** Lists this node's copies, including old copies. */
  async list(): Promise<readonly ListedCopy[]> {
    const { disks } = this.#ports;
    const describe = async (copy: StoredCopy): Promise<ListedCopy> => {
      const role = await this.#roleOf(copy);
      const usage = role === "primary" ? await disks.usage(copy.id).catch(() => undefined) : undefined;
      const isIdle = role === undefined && copy.setAsideMs === undefined;
      const metadata = isIdle
        ? usableState(copy, await this.#copies.checks.checkBriefly(copy.id))
        : copy.metadata;
      return { ...copy, metadata, ...omitUndefined({ role, usage }) };
    };
    return Promise.all((await disks.list()).map(describe));
  }

  /** Removes a copy or an old copy, with all its volumes. */
  remove(id: CopyId): Promise<"removed" | "in-use" | "not-found"> {
    return this.#copies.locked(id, async () => {
      const copy = await this.#copies.find(id);
      if (copy === undefined) return "not-found";
      if ((await this.#roleOf(copy)) !== undefined) return "in-use";
      await this.#copies.remove(copy);
      return "removed";
    });
  }

  /** Registers the copies in the directory, ends abandoned servers, and removes expired old copies. */
  async sweep(): Promise<void> {
    const { disks } = this.#ports;
    this.#overwritten.wake();
    const copies = await disks.list();
    const old = copies.flatMap((copy) =>
      copy.setAsideMs === undefined ? [] : { copy, atMs: copy.setAsideMs },
    );
    const expired = await this.#ages.olderThan(oldCopyKeptMs, old, ({ copy, atMs }) => ({
      key: copy.id,
      atMs,
    }));
    for (const copy of copies) {
      const isExpired = expired.some((one) => one.copy === copy);
      const { id, metadata, setAsideMs } = copy;
      if (setAsideMs === undefined) {
        await this.#copies.register(metadata);
        await this.#copies.locked(id, async () => {
          const marked = isDiverged(metadata) ? await this.#copies.find(id) : undefined;
          if (marked !== undefined) this.#copies.noteDivergence(marked.metadata);
          if (!(await this.#secondary.isInUse(id, abandonedServerMs))) await disks.stopServing(id);
        });
      } else if (metadata.conversion === "exported") {
        // Only this record can tell whether a returning copy has writes that the plain volumes lack.
        if ((await discardAfterExport(this.#ports, metadata)) && isExpired) await this.#copies.remove(copy);
      } else if (copy.expires === true && isExpired) {
        if (await this.#isDispensable(metadata)) await this.#copies.remove(copy);
      }
    }
  }

  /**
   * An old copy may be the last intact one, unless the slot has two current copies that descend from it and are not
   * known to differ. The slot's name alone may stand for other data by now.
   */
  async #isDispensable(old: CopyMetadata): Promise<boolean> {
    const { namespace, deployment, replica } = old;
    const listed = await this.#ports.deploymentsOf(namespace).catch(() => []);
    const view = listed.find(({ id }) => id === deployment);
    if (view === undefined || !isKnown(view)) return false;
    const slot = view.copies?.find((one) => one.replica === replica);
    if (slot === undefined) return view.replicas.some((one) => one.replica === replica && one.ready);
    const [first, second] = availableCopies(slot);
    if (slot.isStale === true || first === undefined || second === undefined || slot.difference !== undefined)
      return false;
    const report = await this.#ports.peers
      .call(first.node, methods.inspectCopy, { deployment, namespace, replica, volumes: [] }, queryTimeoutMs)
      .catch(() => undefined);
    return report?.ok === true && report.value.copy !== undefined && descendsFrom(report.value.copy, old);
  }

  /** Ends this node's servers for good, so that their primaries go on without a wait. Never rejects. */
  async stopServing(): Promise<void> {
    const { disks, logger } = this.#ports;
    try {
      for (const { id, setAsideMs } of await disks.list())
        if (setAsideMs === undefined) await this.#copies.claim(id);
    } catch (error) {
      logger.warn("failed to end the servers of replicated volumes", { error: errorMessage(error) });
    }
  }

  /** Returns whether a replica without `copies` has its data in an image. Needs no other node. */
  async #needsExport(terms: PromiseTerms): Promise<boolean> {
    const { disks, volumes: store, activePromises } = this.#ports;
    const volumes = volumeNamesOf(terms);
    const copies = (await disks.list(terms.deployment)).filter(
      ({ metadata, setAsideMs }) => metadata.deployment === terms.deployment && setAsideMs === undefined,
    );
    if (copies.some(({ id }) => id === copyIdOf(terms))) return volumes.length > 0;
    // Plain replicas on one node use the same directory, which an export replaces.
    const other = copies.find(
      ({ id, metadata }) =>
        metadata.volumes.some((volume) => volumes.includes(volume)) &&
        activePromises().map(copyIdOf).includes(id),
    );
    if (other !== undefined)
      throw new Error(`waiting for replica ${other.metadata.replica} to export its volumes`);
    if (terms.mustExport !== true || volumes.length === 0) return false;
    return (await plainSinceMs(store, terms, volumes, undefined)) === undefined;
  }

  async #roleOf({ id, setAsideMs }: StoredCopy): Promise<ListedCopy["role"]> {
    if (setAsideMs !== undefined) return undefined;
    if (await this.#copies.isPrimary(id)) return "primary";
    return (await this.#secondary.isInUse(id)) ? "secondary" : undefined;
  }

  #primaryOf(terms: PromiseTerms): Primary | undefined {
    const primary = this.#primaries.get(copyIdOf(terms));
    return primary?.terms.id === terms.id ? primary : undefined;
  }

  #owns(terms: PromiseTerms): boolean {
    if (this.idleMounts.has(copyIdOf(terms))) return false;
    const owner = this.#primaries.get(copyIdOf(terms))?.terms ?? terms;
    return terms.template.copies !== undefined && owner.id === terms.id;
  }

  /** Takes over the mount of an earlier agent, with its link. Needs no other node. */
  async #adopt(terms: PromiseTerms): Promise<Primary | undefined> {
    if (!this.#inherited.has(terms.id)) return undefined;
    const id = copyIdOf(terms);
    const mount = await this.#ports.disks.status(id);
    // The log may not have allowed the start of a mount that no replica has used.
    const status = mount?.isUnused === true ? undefined : mount;
    const copy = await this.#copies.find(id).catch(() => undefined);
    if (status !== undefined && copy !== undefined) await this.#copies.claim(id);
    this.#inherited.delete(terms.id);
    if (status === undefined) return undefined;
    if (copy === undefined) {
      this.#ports.mountFailed(terms.id, causeText("copy-missing"));
      throw new Error("this node's copy is missing");
    }
    const { generation, peer } = copy.metadata;
    const adopted = { peer: status.link === "none" || status.nextLink !== undefined ? undefined : peer };
    return this.#drive(terms, { generation, adopted, waitsForSecondary: false });
  }

  #drive(terms: PromiseTerms, options: ConstructorParameters<typeof Primary>[3]): Primary {
    if (this.#isClosed) throw new Error("the agent is stopping");
    const id = copyIdOf(terms);
    const failed = (cause: string, known: OwnFault | undefined): void => {
      const fault = known ?? this.#handovers.faultIfRepeated(id, cause);
      if (fault !== undefined) this.#diskFaults.set(id, { promise: terms.id, fault });
    };
    const primary = new Primary({ ...this.#ports, failed }, this.#copies, terms, options);
    this.#primaries.set(id, primary);
    return primary;
  }

  /** Removes the rest of a mount that no replica uses. */
  async #removeLeftovers(slot: Slot): Promise<void> {
    const { disks } = this.#ports;
    const id = copyIdOf(slot);
    await this.#copies.locked(id, async () => {
      if ((await disks.status(id)) === undefined) return;
      await disks.abort(id);
      await this.#runHooks(slot);
      await disks.unmount(id);
    });
  }

  async #runHooks({ deployment, replica }: Slot): Promise<void> {
    for (const hook of this.#unmountHooks) await hook({ deployment, replica });
  }
}
