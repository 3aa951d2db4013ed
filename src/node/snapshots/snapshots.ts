/** This node's part in snapshots, restores and clones. See docs/internals/protocols/snapshots.md. */
import type { SnapshotRequester } from "../../api/snapshots.ts";
import { errorMessage } from "../../model/error-message.ts";
import type { Outcome } from "../../model/outcome.ts";
import { outcomeOf, ProblemError, type Problem } from "../../model/problems/problem.ts";
import type { DataRef, SnapshotKey, SnapshotOperation } from "../../model/storage/snapshot.ts";
import { pause } from "../../ports/clock.ts";
import { VolumeError } from "../../ports/volume-store.ts";
import type { OwnedVolume, VolumeCopier } from "../../ports/volume-copier.ts";
import { volumeKey } from "../../core/moving/move-records.ts";
import { methods } from "../../wire/rpc/methods.ts";
import { unfinished } from "../moving/fence.ts";
import type { PromiseTableDriver } from "../promises/promise-table-driver.ts";
import { Archives } from "./archives.ts";
import { checkRemover } from "./checks.ts";
import { checkPlain, copyPlain, type CopyPlainPorts } from "./copy-plain.ts";
import { copyReplicated, replicatedSize, type CopyReplicatedPorts } from "./copy-replicated.ts";
import { Imports } from "./imports.ts";
import { Installs, type InstallsPorts } from "./install.ts";
import { Leases } from "./leases.ts";
import { discardData, refuseDiscarded, type LiveFilesPorts } from "./live-files.ts";
import { Operations, type OperationsPorts, type Plan } from "./operations.ts";
import { Plans, type PlansPorts } from "./plans.ts";
import { SnapshotRequests, type SnapshotRequestsPorts } from "./requests.ts";
import type { Steps } from "./steps.ts";
import { Transfers } from "./transfers.ts";
import { SnapshotMounter } from "./mounter.ts";
import { Restores, type RestoresPorts } from "./restore/restores.ts";
import type { Deadline } from "../peers/deadlines.ts";
import { selects } from "../../model/permissions/namespace-pattern.ts";

export type SnapshotsPorts = SnapshotRequestsPorts &
  OperationsPorts &
  CopyPlainPorts &
  InstallsPorts &
  RestoresPorts &
  CopyReplicatedPorts &
  LiveFilesPorts &
  Pick<PlansPorts, "quota" | "moves"> & {
    readonly promiseTable: PromiseTableDriver;
    readonly copier: Pick<VolumeCopier, "sizeOf">;
  };

const sweepIntervalMs = 60_000;

export class Snapshots {
  readonly requests: SnapshotRequests;
  readonly restores: Restores;
  readonly installs: Installs;
  readonly #ports: SnapshotsPorts;
  readonly #operations: Operations;
  readonly #transfers: Transfers;
  readonly #imports: Imports;
  readonly #leases: Leases;
  readonly #closed = new AbortController();

  constructor(ports: SnapshotsPorts) {
    this.#ports = ports;
    this.installs = new Installs(ports);
    this.restores = new Restores(ports);
    const mounter = new SnapshotMounter({
      snapshots: ports.snapshots,
      importOf: (id) => this.importOf(id),
      liveDirectoriesOf: (id) => this.#imports.liveDirectoriesOf(id),
      isRemoving: (id) => this.#transfers.isRemoving(id),
    });
    ports.promiseTable.mounts.register(mounter);
    const isMounted = (id: string): boolean => mounter.isMounted(id);
    const transfers = (this.#transfers = new Transfers({ ...ports, isMounted }));
    const leases = (this.#leases = new Leases({ ...ports, transfers }));
    const isPreparing = (id: string): boolean =>
      this.#operations.list().some((one) => one.id === id && one.stage === "preparing");
    const archives = new Archives({ ...ports, transfers, leases, isPreparing });
    const requests = (this.requests = new SnapshotRequests(ports, archives));
    const imports = (this.#imports = new Imports({ ...ports, isMounted }));
    this.#operations = new Operations(ports);
    const activePromises = () => unfinished(ports.promiseTable);
    this.#serve(
      new Plans({
        ...ports,
        requests,
        transfers,
        imports,
        archives,
        leases,
        activePromises,
        steps: this.#steps(),
      }),
    );
  }

  /** Completes the installations of earlier agents and removes their drafts, in the background. */
  open(): void {
    this.installs.open();
    void this.#sweep();
  }

  close(): void {
    this.#closed.abort();
    this.installs.close();
    this.#operations.close();
  }

  importOf(id: string): DataRef | undefined {
    return this.#imports.dataOf(id);
  }

  /** Returns the space that this node's snapshots and operations count towards the quota of a namespace or a pattern. */
  async bytesOf(selector: string): Promise<number> {
    const sizes = this.#operations.quotaBytes(selector);
    for (const { id, of, bytes } of await this.#ports.snapshots.list())
      if (selects(selector, of.namespace)) sizes.set(id, bytes);
    return sizes.values().reduce((sum, bytes) => sum + bytes, 0);
  }

  /** Throws ProblemError during a snapshot or a restore of the volume. */
  refuseBusy(volume: OwnedVolume): void {
    this.#ports.restoreRecovery.refuseUnfinished();
    this.installs.refuseUnfinished(volumeKey(volume));
    this.#operations.refuseBusy(volumeKey(volume));
  }

  #steps(): Steps {
    const ports = this.#ports;
    return {
      async measure(data) {
        if (data.slot !== undefined) return { ...(await replicatedSize(ports, data)), method: "image" };
        const { volumes } = data;
        const sizes = await Promise.all(volumes.values().map((volume) => ports.copier.sizeOf(volume)));
        const sum = sizes.reduce<number>((total, size) => total + (size ?? 0), 0);
        const bytes = sizes.includes(undefined) ? undefined : sum;
        // Small files are copied even with reflinks. If they fill the disk, the check of the reserve stops the copy.
        if (await ports.snapshots.hasReflinks()) return { bytes, neededBytes: 0, method: "reflinks" };
        return { bytes, neededBytes: sum, method: "copy" };
      },

      async checkCopy(data) {
        if (data.slot !== undefined) return data;
        await refuseDiscarded(ports.snapshots, data.ref, data.volumes.values());
        await ports.identities.refuseMissing(data.volumes.values());
        return checkPlain(ports, data);
      },
      copy: (data, work, withinMs) =>
        data.slot === undefined ? copyPlain(ports, data, work, withinMs) : copyReplicated(ports, data, work),

      checkReplace: (data, bytes) => this.restores.check(data, bytes).then(() => 0),
      replace: (data, replaced, work) => this.restores.replace(data, replaced, work),

      discard: (data, work) => discardData(ports, this.restores.holds, data, work),
      install: (...args) => this.installs.install(...args),
    };
  }

  /** Repeats, because a removal fails while a job still writes to an aborted import. */
  async #sweep(): Promise<void> {
    const { snapshots, clock, logger } = this.#ports;
    for (const { signal } = this.#closed; !signal.aborted; await pause(clock, sweepIntervalMs, signal))
      await snapshots
        .removeLeftovers()
        .finally(() => this.#leases.sweep())
        .catch((error: unknown) =>
          logger.warn("failed to remove unfinished snapshots", { error: errorMessage(error) }),
        );
  }

  #serve(plans: Plans): void {
    const { peers, discovery, snapshots } = this.#ports;
    const operations = this.#operations;
    discovery.serve(
      methods.listSnapshots,
      (listed) => listed.snapshots.length + listed.operations.length > 0,
    );
    peers.handle(methods.listSnapshots, async (_from, { namespace }) => {
      const isSelected = ({ of }: { readonly of: DataRef }): boolean =>
        of.namespace === (namespace ?? of.namespace);
      const place = { node: peers.self, nodeName: operations.nodeName };
      // In this order, an operation that is done has its snapshot in the list.
      return {
        operations: operations.list().filter(isSelected),
        snapshots: (await snapshots.list()).filter(isSelected).map((one) => ({ ...one, ...place })),
        roomBytes: await snapshots.room().catch(() => 0),
      };
    });
    peers.handle(methods.snapshotRoom, async () => ({ bytes: await operations.room() }));
    peers.handle(methods.takeSnapshot, (_from, request, deadline) =>
      this.#begin(plans.take(request), deadline),
    );
    peers.handle(methods.restoreSnapshot, (_from, request, deadline) =>
      this.#begin(plans.restore(request), deadline),
    );
    peers.handle(methods.beginImport, (_from, request, deadline) =>
      this.#begin(plans.import(request), deadline),
    );
    peers.handle(methods.snapshotOperation, (_from, key) =>
      this.#respond(() => {
        // A clone may keep its snapshot for longer than the node remembers the operation.
        this.#leases.renew(key.id);
        return operations.get(key);
      }),
    );
    peers.handle(methods.cancelSnapshot, (_from, key) =>
      this.#respond(() => operations.cancel(key, key.by, key.isConfined === true)),
    );
    peers.handle(methods.finishImport, (_from, key) =>
      this.#respond(() => {
        const operation = operations.get(key);
        this.#imports.finish(key.id);
        return operation;
      }),
    );
    peers.handle(methods.removeSnapshot, (_from, key, deadline) =>
      this.#respond(() => this.#remove(key, deadline).then(() => ({}))),
    );
  }

  #begin(planning: Promise<Plan>, deadline: Deadline): Promise<Outcome<SnapshotOperation, Problem>> {
    return this.#respond(async () => {
      const plan = await planning;
      const check = (): void => {
        plan.check();
        this.#ports.restoreRecovery.refuseUnfinished();
        for (const key of plan.volumes) this.installs.refuseUnfinished(key);
        deadline.check();
      };
      const start = (): Promise<SnapshotOperation> => this.#operations.start({ ...plan, check });
      const { bytes, isExempt } = plan.quota;
      return isExempt ? start() : this.#ports.quota.checkStorage(plan.of.namespace, bytes, start);
    });
  }

  async #remove(key: SnapshotKey & SnapshotRequester, deadline: Deadline): Promise<void> {
    checkRemover(await this.requests.find(key), key);
    deadline.check();
    await this.#transfers.remove(key.id);
  }

  #respond<T>(work: () => T | Promise<T>): Promise<Outcome<T, Problem>> {
    const explain = (error: unknown): never => {
      if (!(error instanceof VolumeError)) throw error;
      throw new ProblemError({
        code: "internal",
        message: `node ${this.#operations.nodeName}: ${error.message}`,
        next: "check that node's disk",
      });
    };
    return outcomeOf(Promise.try(work).catch(explain));
  }
}
