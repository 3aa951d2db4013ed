/** The two places for backups: snapshots on the data's node, and a restic repository. */
import type { MusterClient } from "../../client/muster-client.ts";
import type { DataBackupStatus } from "../../client/queries/backup-status.ts";
import { sleep } from "../../client/sleep.ts";
import { waitForOperation } from "../../client/waiting/snapshot-operation.ts";
import { hasCode } from "../../model/problems/problem.ts";
import {
  formatData,
  isFinished,
  type DataRef,
  type SnapshotOperation,
  type SnapshotRequest,
  type SnapshotView,
} from "../../model/storage/snapshot.ts";
import type { Instance } from "../addon.ts";
import { discontinuityOf, partsOf, type Abandonments } from "./continuity.ts";
import type { ContainerOptions } from "./restic/container.ts";
import { shortBackupId, type Backup, type Repository } from "./restic/repository.ts";
import { lowRoomOf, type LiveUploads, type Source } from "./room.ts";
import { expired, nextOrder } from "./schedule.ts";

export type Saved = NonNullable<DataBackupStatus["last"]>;
export type SavedData = Saved & { readonly of: DataRef };
type Data = Pick<DataBackupStatus, "of" | "sharedVolumes">;

/** A round calls `open`, then `take` and `save` for each data, and `expire` if a backup has succeeded. */
export interface Destination {
  open(options: { readonly mayCreate: boolean }): Promise<void>;
  /** With `isAlone`, the round holds no other temporary snapshot, and a failure is final. */
  take(data: Data, options: { readonly isAlone: boolean }): Promise<Source>;
  /** Makes a backup of the snapshot. Removes a temporary snapshot, even after a failure. */
  save(data: Data, snapshot: Source, isAccepted: boolean): Promise<Saved>;
  expire(saved: readonly SavedData[]): Promise<void>;
}

const busyMaxMs = 30 * 60_000;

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
export async function snapshotsOfAddOn(client: MusterClient, { namespace, name }: Instance) {
  const { snapshots } = await client.snapshots.list({ namespace });
  return snapshots.filter(({ by = "" }) => by.startsWith(`${namespace}/${name}/`));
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
  };
}

export type OwnSnapshots = ReturnType<typeof ownSnapshots>;

export function localDestination(snapshots: OwnSnapshots, keep: number): Destination {
  return {
    open: async () => {},
    async take({ of }) {
      const earlier = (await snapshots.list("backup")).filter((one) => isSame(one.of, of));
      return snapshots.take(of, "backup", earlier);
    },
    save: async (_data, { name, atMs, bytes, volumes, lowRoomBytes }) => ({
      id: name,
      atMs,
      bytes,
      volumes: [...volumes],
      lowRoomBytes,
    }),
    async expire(saved) {
      const all = await snapshots.list("backup");
      for (const { of, id: name } of saved) {
        const own = all.filter((one) => isSame(one.of, of)).map(withOrder);
        const latest = own.find((one) => one.name === name);
        for (const old of latest ? expired(own, latest.id, keep) : []) await snapshots.remove(old);
      }
    },
  };
}

export interface RepositoryPorts {
  readonly self: Instance;
  readonly lineage: string;
  readonly snapshots: OwnSnapshots;
  readonly live?: LiveUploads;
  readonly abandonments: Abandonments;
  withRepository<T>(
    options: Pick<ContainerOptions, "node" | "snapshot">,
    work: (repository: Repository) => Promise<T>,
  ): Promise<T>;
}

export function repositoryDestination(
  { self, lineage, snapshots, live, abandonments, withRepository }: RepositoryPorts,
  keep: number,
): Destination {
  let earlier: readonly Backup[] = [];
  return {
    open: (options) =>
      withRepository({}, async (repository) => {
        await repository.open(options);
        await repository.unlock();
        earlier = (await repository.list(self.namespace)).filter(({ isComplete }) => isComplete);
      }),
    take: ({ of }, { isAlone }) =>
      snapshots
        .take(of, "upload")
        .catch((error: unknown) =>
          isAlone && live ? live.insteadOfSnapshot(of, error) : Promise.reject(error),
        ),
    async save({ of, sharedVolumes }, snapshot, isAccepted) {
      const { id, node, atMs, bytes, volumes, isLive, lowRoomBytes } = snapshot;
      try {
        const reason = isAccepted
          ? undefined
          : await discontinuityOf({ of, sharedVolumes, lineage, node }, earlier, abandonments);
        if (reason !== undefined)
          throw new Error(
            `${reason}, so this data may be empty: run muster volume restore ${formatData(of)} --backup latest, or keep this data with muster volume backup ${formatData(of)} --force`,
          );
        // An abandonment that cannot be read now only makes the next check stricter.
        const known = await Promise.all(
          partsOf({ of, sharedVolumes }).map((data) => abandonments(data).catch(() => [])),
        );
        const position = { order: nextOrder(earlier, atMs), abandonments: [...new Set(known.flat())] };
        const backup = await withRepository(
          { node, snapshot: { id, readOnly: true, ...(isLive && { liveVolumes: volumes }) } },
          (repository) =>
            repository.save(
              {
                of,
                atMs,
                bytes,
                volumes,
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
        return { id: shortBackupId(backup), atMs, bytes, volumes: [...volumes], isLive, lowRoomBytes };
      } finally {
        // The next round removes a snapshot that remains.
        await (isLive && live ? live.end(snapshot) : snapshots.remove(snapshot)).catch(() => undefined);
      }
    },
    expire: (saved) =>
      withRepository({}, async (repository) => {
        // Another lineage may still run, for example while this fleet is a rehearsal of a restore.
        const all = (await repository.list(self.namespace)).filter(
          (one) => one.addOn === self.name && one.lineage === lineage,
        );
        const old = saved.flatMap(({ of, id }) => {
          const own = all.filter((one) => isSame(one.of, of));
          const latest = own.find((one) => one.id.startsWith(id));
          const complete = own.filter(({ isComplete }) => isComplete);
          return latest
            ? [...own.filter(({ isComplete }) => !isComplete), ...expired(complete, latest.id, keep)]
            : [];
        });
        await repository.remove(old);
      }),
  };
}
