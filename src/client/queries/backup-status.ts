/** The status that the backup add-on keeps in its store, and the functions that read it. */
import * as v from "valibot";
import { isKnown, type ListedDeployment } from "../../model/deployment/listed-deployment.ts";
import { isFuture } from "../../model/future-time.ts";
import { ignoreRefusal } from "../../model/problems/problem.ts";
import type { DataRef } from "../../model/storage/snapshot.ts";
import { publicStatusKey, storeName, valueBytesMax, type StoreKey } from "../../model/storage/store.ts";
import type { DeploymentView } from "../../model/views.ts";
import type { MusterClient } from "../muster-client.ts";

export const backupStatusKey = publicStatusKey;

const failureSchema = v.object({ atMs: v.number(), message: v.string(), count: v.number() });

const dataStatusSchema = v.object({
  of: v.object({
    namespace: v.string(),
    name: v.exactOptional(v.string()),
    replica: v.exactOptional(v.number()),
    volume: v.exactOptional(v.string()),
  }),
  /** All replicas that use this data. Empty for a shared volume. */
  replicas: v.array(v.number()),
  /** The shared volumes that the backup contains. */
  sharedVolumes: v.array(v.string()),
  /** The last good backup. `atMs` is the time of its content. The schedule uses `beganMs`, which is on the add-on's clock. */
  last: v.optional(
    v.object({
      id: v.string(),
      atMs: v.number(),
      bytes: v.number(),
      volumes: v.optional(v.array(v.string())),
      identities: v.optional(v.record(v.string(), v.string())),
      beganMs: v.optional(v.number()),
      /** The backup is of the live files, and so is not from one moment. */
      isLive: v.optional(v.boolean()),
      /** The space that the node had for the snapshot, if the data will soon outgrow it. */
      lowRoomBytes: v.optional(v.number()),
    }),
  ),
  /** These volumes have other data than in the backup `since`, and the user has not confirmed that. */
  changed: v.optional(v.object({ volumes: v.array(v.string()), since: v.string() })),
  /** The last attempt, if it failed. `count` is the number of failures in a row. */
  failure: v.optional(failureSchema),
  /** Readers compare this time with their clock, so that a stopped add-on's backups become overdue too. */
  overdueAtMs: v.number(),
});

const statusSchema = v.object({
  /** False if the add-on keeps only local snapshots, which are lost with their machine. */
  hasRepository: v.boolean(),
  /** A digest of the repository's address. The entries are reset when the address changes. */
  destination: v.optional(v.string()),
  data: v.array(dataStatusSchema),
  /** The latest entries that have left `data`, for example by a deletion, and whose last backup still exists. */
  former: v.optional(v.array(dataStatusSchema)),
  /** The deployments with files that no backup contains, and the shared volumes that they mount, as `volume:NAME`. */
  incomplete: v.optional(v.array(v.string())),
  /** The reason why old backups could not be removed. */
  retentionFailure: v.optional(v.string()),
  /** The identities that two volumes have had at the same time. Retention counts each of these volumes separately. */
  forks: v.optional(v.array(v.string())),
  /** The current step or wait of a round, unless that is a plain backup. */
  waiting: v.optional(v.string()),
  /** When the add-on last read a part of the repository back, and the damage that is still there. */
  check: v.optional(
    v.object({
      atMs: v.number(),
      damage: v.optional(v.string()),
      /** The short IDs of the damaged backups that are the newest of their data. */
      damagedBackups: v.optional(v.array(v.string())),
      /** The corrupt packs that the repository still has. Only a read of their part would find them again. */
      packs: v.optional(v.array(v.string())),
      /** A new backup would not reuse damaged content. */
      isRepaired: v.optional(v.boolean()),
    }),
  ),
  /** The checks that have failed since the last successful read. */
  checkFailure: v.optional(failureSchema),
  /** `turn` selects the next part to read back. `bytes` have been read since `sinceMs`. */
  reading: v.optional(v.object({ turn: v.number(), sinceMs: v.number(), bytes: v.number() })),
});

export type DataBackupStatus = v.InferOutput<typeof dataStatusSchema>;
export type BackupStatus = v.InferOutput<typeof statusSchema>;

export interface InstalledBackup {
  readonly addOn: StoreKey;
  /** Undefined before the first write, if the store does not respond, or if the caller may not read it. */
  readonly status: BackupStatus | undefined;
  /** The add-on was deleted, and the user has not accepted the end of its backups. */
  readonly hasEnded?: true;
}

export type DataBackup = DataBackupStatus &
  Pick<BackupStatus, "hasRepository" | "check" | "incomplete"> &
  Omit<InstalledBackup, "status">;

/** Any editor can set the label, but only an operator can set `api`. */
export function isBackupAddOn({ status, spec: { template } }: DeploymentView): boolean {
  return status === "active" && template.api !== undefined && template.labels["muster.program"] === "backup";
}

/** Returns undefined for a missing or invalid value. */
export function parseBackupStatus(bytes: Uint8Array | undefined): BackupStatus | undefined {
  const read = v.safeParse(v.pipe(v.string(), v.parseJson(), statusSchema), new TextDecoder().decode(bytes));
  return read.success ? read.output : undefined;
}

/** Shortens the errors if the status would not fit one value, because a status that cannot be saved stops all backups. */
export function serializeBackupStatus(status: BackupStatus): string {
  let text = JSON.stringify(status);
  for (const length of [120, 40]) {
    if (Buffer.byteLength(text) <= valueBytesMax) break;
    const data = status.data.map(({ failure, ...entry }) => ({
      ...entry,
      failure: failure && { ...failure, message: failure.message.slice(0, length).toWellFormed() },
    }));
    text = JSON.stringify({ ...status, data, former: undefined });
  }
  return text;
}

export async function readBackupStatus(
  client: Pick<MusterClient, "stores">,
  addOn: StoreKey,
): Promise<BackupStatus | undefined> {
  const stored = await client.stores.get(addOn, backupStatusKey, { stale: true }).catch(ignoreRefusal);
  return parseBackupStatus(stored?.bytes);
}

/** Reads the status of each backup add-on among `deployments`, and of each one in `ended`. */
export function readBackups(
  client: Pick<MusterClient, "stores">,
  deployments: readonly ListedDeployment[],
  ended: readonly StoreKey[] = [],
): Promise<readonly InstalledBackup[]> {
  const addOns = deployments.filter(isKnown).filter(isBackupAddOn);
  const gone = ended.filter((key) => !addOns.some((one) => storeName(one) === storeName(key)));
  return Promise.all(
    [...addOns, ...gone].map(async ({ namespace, name }, at) => ({
      addOn: { namespace, name },
      status: await readBackupStatus(client, { namespace, name }),
      ...(at >= addOns.length && { hasEnded: true as const }),
    })),
  );
}

/** Returns the entries that cover `data`, with the newest backup first. Without `replica`, all replicas match. */
export function backupsOf(installed: readonly InstalledBackup[], data: DataRef): readonly DataBackup[] {
  const covers = ({ of, replicas, sharedVolumes }: DataBackupStatus): boolean =>
    data.name === undefined
      ? sharedVolumes.includes(data.volume ?? "")
      : of.name === data.name && (data.replica === undefined || replicas.includes(data.replica));
  return installed
    .filter(({ addOn }) => addOn.namespace === data.namespace)
    .flatMap(
      ({ status, ...source }) =>
        status?.data.filter(covers).map((one) => ({
          ...one,
          ...source,
          hasRepository: status.hasRepository,
          check: status.check,
          incomplete: status.incomplete,
        })) ?? [],
    )
    .toSorted((a, b) => (b.last?.atMs ?? 0) - (a.last?.atMs ?? 0));
}

/** A backup with a future time may be of any age, so it counts as overdue. */
export function isOverdue({ last, overdueAtMs }: DataBackupStatus, nowMs: number): boolean {
  return nowMs >= overdueAtMs || isFuture(last?.beganMs, nowMs);
}

/** `pending` means that the first backup has not finished yet. */
export function backupState(entry: DataBackupStatus, nowMs: number): "ok" | "pending" | "failed" | "overdue" {
  if (entry.failure !== undefined) return "failed";
  if (isOverdue(entry, nowMs)) return "overdue";
  return entry.last === undefined ? "pending" : "ok";
}
