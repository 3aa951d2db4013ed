/** The two places for backups: snapshots on the data's node, and a restic repository. */
import type { MusterClient } from "../../client/muster-client.ts";
import type { DataBackupStatus } from "../../client/queries/backup-status.ts";
import { sleep } from "../../client/sleep.ts";
import { waitForOperation } from "../../client/waiting/snapshot-operation.ts";
import { hasCode } from "../../model/problems/problem.ts";
import {
  dataArgument,
  formatData,
  isFinished,
  type DataRef,
  type SnapshotOperation,
  type SnapshotRequest,
  type SnapshotsView,
  type SnapshotView,
} from "../../model/storage/snapshot.ts";
import type { Instance } from "../addon.ts";
import { expiredDespiteDamage, type Checks } from "./checks.ts";
import { changeOf, discontinuityOf, partsOf, type Abandonments, type Acceptance } from "./continuity.ts";
import { RestoreInProgress } from "./downloads.ts";
import type { ContainerOptions } from "./restic/container.ts";
import { shortBackupId, type Backup, type Repository } from "./restic/repository.ts";
import { lowRoomOf, type LiveUploads, type Source } from "./room.ts";
import { expiredBackups, type Policy, type Usage } from "./retention.ts";
import { nextOrder } from "./schedule.ts";

export type Saved = NonNullable<DataBackupStatus["last"]> & Pick<DataBackupStatus, "changed">;
export type SavedData = Saved & { readonly of: DataRef };
type Data = Pick<DataBackupStatus, "of" | "sharedVolumes" | "changed">;

/** A round calls `open`, then `take` and `save` for each data, and `expire` if a backup has succeeded. */
export interface Destination {
  open(options: { readonly mayCreate: boolean }): Promise<void>;
  /** With `isAlone`, the round holds no other temporary snapshot, and a failure is final. */
  take(data: Data, options: { readonly isAlone: boolean }): Promise<Source>;
  /** Makes a backup of the snapshot. Removes a temporary snapshot, even after a failure. */
  save(data: Data, snapshot: Source, acceptance: Acceptance): Promise<Saved>;
  /** Rejects with RestoreInProgress if it must be repeated later. */
  expire(saved: readonly SavedData[], usage: Usage): Promise<void>;
  /** Returns the backups that exist, or undefined if that is unknown or too costly now. Each round calls it first. */
  inventory(): Promise<readonly Pick<SavedData, "of" | "id">[] | undefined>;
}

const busyMaxMs = 30 * 60_000;
/** Listing a repository takes a container, so a round without a backup does it this rarely. */
const inventoryMs = 3_600_000;

const isSame = (one: DataRef, other: DataRef): boolean => formatData(one) === formatData(other);

/** Returns `KIND-DATE-TIME`. The order follows if a wrong clock has made it differ from the time. */
function snapshotName(kind: string, atMs: number, order: number): string {
  const time = new Date(atMs).toISOString().replaceAll(/[-:Z]/g, "").replace("T", "-");
  return `${kind}-${time}${order === atMs ? "" : `-${order}`}`;
}

function withOrder(snapshot: SnapshotView): SnapshotView & { readonly order: number } {
  const [, time = "", order] = /^\w+-(\d{8}-[\d.]+)(?:-(\d+))?$/.exec(snapshot.name) ?? [];
  const atMs = Date.parse(time.replace(/^(.{4})(..)(..)-(..)(..)(.*)/, "$1-$2-$3T$4:$5:$6Z"));
  return { ...snapshot, order: Number(order ?? atMs) || snapshot.atMs };
}

/** Returns the snapshots of one add-on. The agent records who took a snapshot, so no user's snapshot is among them. */
export async function snapshotsOfAddOn(client: MusterClient, self: Instance) {
  return (await overviewOf(client, self)).snapshots;
}

async function overviewOf(client: MusterClient, { namespace, name }: Instance): Promise<SnapshotsView> {
  const view = await client.snapshots.list({ namespace });
  return {
    ...view,
    snapshots: view.snapshots.filter(({ by = "" }) => by.startsWith(`${namespace}/${name}/`)),
  };
}

export function ownSnapshots(
  client: MusterClient,
  self: Instance,
  withinMs: number,
  signal: AbortSignal,
  allowsLive = false,
) {
  const { namespace } = self;
  /** Waits for other operations on the data, such as the snapshot of a second add-on with the same schedule. */
  async function begin(request: SnapshotRequest): Promise<SnapshotOperation> {
    const untilMs = performance.now() + busyMaxMs;
    for (let isBusy = true; ; await sleep(1_000, signal)) {
      try {
        return await client.snapshots.take(request);
      } catch (error) {
        if (!hasCode(error, "conflict") || !isBusy || signal.aborted || performance.now() > untilMs)
          throw error;
      }
      isBusy = !(await client.snapshots.list({ namespace })).operations.every(isFinished);
    }
  }
  return {
    /**
     * `kind` starts the name: `backup` for a snapshot that stays, and `upload` for a temporary one. The name orders
     * the snapshot after those in `earlier`.
     */
    async take(
      of: DataRef,
      kind: "backup" | "upload",
      earlier: readonly SnapshotView[] = [],
    ): Promise<Source> {
      const nowMs = Date.now();
      const begun = await begin({
        of,
        name: snapshotName(kind, nowMs, nextOrder(earlier.map(withOrder), nowMs)),
        withinMs,
        ignoreQuota: kind === "upload",
      });
      const { id, node, nodeName, method } = await waitForOperation(client, begun, { signal });
      const listed = await client.snapshots.list({ namespace, node });
      const taken = listed.snapshots.find((one) => one.id === id);
      if (taken === undefined) throw new Error(`${nodeName} does not list the new snapshot`);
      const needsRoom = method !== "reflinks" && !(method === "copy" && allowsLive);
      return { ...taken, ...(needsRoom && lowRoomOf(taken, listed)) };
    },
    async list(kind: "backup" | "upload"): Promise<readonly SnapshotView[]> {
      return (await snapshotsOfAddOn(client, self)).filter(({ name }) => name.startsWith(`${kind}-`));
    },
    remove: (snapshot: SnapshotView) => client.uninterrupted().snapshots.remove(snapshot),
    /** Returns all operations of the namespace, but only the add-on's snapshots. */
    overview: () => overviewOf(client, self),
  };
}

export type OwnSnapshots = Omit<ReturnType<typeof ownSnapshots>, "overview">;

function savedOf(id: string, { atMs, bytes, volumes, identities, isLive, lowRoomBytes }: Source): Saved {
  return { id, atMs, bytes, volumes: [...volumes], identities, isLive, lowRoomBytes };
}

export function localDestination(snapshots: ReturnType<typeof ownSnapshots>, policy: Policy): Destination {
  const backups = async () =>
    (await snapshots.list("backup"))
      .map((one) => ({ ...withOrder(one), sharedVolumes: one.shared ?? (one.of.name ? [] : one.volumes) }))
      .toSorted((a, b) => b.order - a.order);
  return {
    open: async () => {},
    async take({ of }) {
      const earlier = await snapshots.list("backup");
      return snapshots.take(of, "backup", earlier);
    },
    async save({ sharedVolumes, changed }, snapshot, acceptance) {
      // A snapshot has no tags, so only the status knows of a change that the user has not confirmed.
      const earlier = (await backups())
        .filter(({ id, name }) => id !== snapshot.id && name === (changed?.since ?? name))
        .map((one) => ({ ...one, id: one.name, lineage: "", isConfirmed: true }));
      const present = { ...snapshot, sharedVolumes, lineage: "" };
      return { ...savedOf(snapshot.name, snapshot), changed: changeOf(present, earlier, acceptance) };
    },
    async expire(saved, usage) {
      const isNew = (one: SnapshotView) => saved.some(({ of, id }) => one.name === id && isSame(one.of, of));
      let isAnyInUse = false;
      for (const old of expiredBackups(await backups(), isNew, { policy, usage, nowMs: Date.now() })) {
        const { operations } = await snapshots.overview();
        if (operations.some((one) => one.kind === "restore" && !isFinished(one)))
          throw new RestoreInProgress();
        // The node refuses while a clone into another namespace, or a job, reads the snapshot.
        await snapshots.remove(old).catch((error: unknown) => {
          if (hasCode(error, "conflict")) isAnyInUse = true;
          else if (!hasCode(error, "not-found")) throw error;
        });
      }
      if (isAnyInUse) throw new RestoreInProgress();
    },
    async inventory() {
      const { snapshots: all, unreachable } = await snapshots.overview();
      return unreachable.length > 0 ? undefined : all.map(({ of, name }) => ({ of, id: name }));
    },
  };
}

export interface RepositoryPorts {
  readonly self: Instance;
  readonly lineage: string;
  readonly snapshots: OwnSnapshots;
  readonly live?: LiveUploads;
  readonly abandonments: Abandonments;
  isDownloading(): Promise<boolean>;
  readonly checks?: Pick<Checks, "damagedIds"> | undefined;
  withRepository<T>(
    options: Pick<ContainerOptions, "node" | "snapshot">,
    work: (repository: Repository) => Promise<T>,
  ): Promise<T>;
}

export function repositoryDestination(ports: RepositoryPorts, policy: Policy): Destination {
  const { self, lineage, snapshots, live, abandonments, withRepository } = ports;
  let earlier: readonly Backup[] = [];
  /** `isUnread` means that `earlier` is newer than the last inventory. */
  let listing = { atMs: Date.now(), isUnread: false };
  async function list(repository: Repository): Promise<void> {
    earlier = (await repository.list(self.namespace)).filter(({ isComplete }) => isComplete);
    listing = { atMs: Date.now(), isUnread: true };
  }
  return {
    open: (options) =>
      withRepository({}, async (repository) => {
        await repository.open(options);
        await repository.unlock();
        await list(repository);
      }),
    take: ({ of }, { isAlone }) =>
      snapshots
        .take(of, "upload")
        .catch((error: unknown) =>
          isAlone && live ? live.insteadOfSnapshot(of, error) : Promise.reject(error),
        ),
    async save({ of, sharedVolumes }, snapshot, acceptance) {
      const { id, node, atMs, bytes, volumes, isLive, identities = {}, emptyVolumes = [] } = snapshot;
      try {
        const reason =
          acceptance !== false
            ? undefined
            : await discontinuityOf({ of, sharedVolumes, lineage, node }, earlier, abandonments);
        if (reason !== undefined)
          throw new Error(
            `${reason}, so this data may be empty: run muster volume restore ${dataArgument(of, earlier)} --backup latest, or keep this data with muster volume backup ${dataArgument(of, earlier)} --force`,
          );
        // An abandonment that cannot be read now only makes the next check stricter.
        const known = await Promise.all(
          partsOf({ of, sharedVolumes }).map((data) => abandonments(data).catch(() => [])),
        );
        const position = { order: nextOrder(earlier, atMs), abandonments: [...new Set(known.flat())] };
        const changed = changeOf({ of, sharedVolumes, volumes, identities, lineage }, earlier, acceptance);
        const backup = await withRepository(
          { node, snapshot: { id, readOnly: true, ...(isLive && { liveVolumes: volumes }) } },
          (repository) =>
            repository.save(
              {
                of,
                atMs,
                bytes,
                volumes,
                identities,
                emptyVolumes,
                isConfirmed: changed === undefined,
                sharedVolumes,
                addOn: self.name,
                lineage,
                node,
                ...position,
                ...(isLive && { isLive }),
              },
              isLive && live && (() => live.confirm(snapshot)),
            ),
        );
        earlier = [backup, ...earlier];
        return {
          ...savedOf(shortBackupId(backup), snapshot),
          changed: changed && { ...changed, since: shortBackupId({ id: changed.since }) },
        };
      } finally {
        // The next round removes a snapshot that remains.
        await (isLive && live ? live.end(snapshot) : snapshots.remove(snapshot)).catch(() => undefined);
      }
    },
    expire: (saved, usage) => removeExpired(ports, policy, saved, usage),
    async inventory() {
      if (!listing.isUnread && Math.abs(Date.now() - listing.atMs) >= inventoryMs) {
        // A failure is not repeated sooner either.
        listing = { ...listing, atMs: Date.now() };
        await withRepository({}, async (repository) => {
          await repository.open({ mayCreate: false });
          await list(repository);
        });
      }
      if (!listing.isUnread) return undefined;
      listing = { ...listing, isUnread: false };
      return earlier.map((one) => ({ of: one.of, id: shortBackupId(one) }));
    },
  };
}

async function removeExpired(
  { self, lineage, isDownloading, checks, withRepository }: RepositoryPorts,
  policy: Policy,
  saved: readonly SavedData[],
  usage: Usage,
): Promise<void> {
  async function spareDownloads(): Promise<void> {
    if (await isDownloading()) throw new RestoreInProgress();
  }
  // An append-only server refuses every deletion, even that of an incomplete backup.
  if (policy.keep === Infinity) return;
  const damaged = checks?.damagedIds() ?? new Set();
  await spareDownloads();
  await withRepository({}, async (repository) => {
    // Another lineage may still run, for example while this fleet is a rehearsal of a restore.
    const all = (await repository.list(self.namespace)).filter(
      (one) => one.addOn === self.name && one.lineage === lineage,
    );
    const complete = all.filter(({ isComplete }) => isComplete);
    const added = complete.filter((one) => saved.some(({ id }) => one.id.startsWith(id)));
    const old = [
      ...all.filter((one) => !one.isComplete && added.some(({ of }) => isSame(one.of, of))),
      ...expiredDespiteDamage(complete, damaged, (backups) =>
        expiredBackups(backups, (one) => added.includes(one), { policy, usage, nowMs: Date.now() }),
      ),
    ];
    await repository.remove(old, spareDownloads);
  });
}
