/**
 * The restic commands for backups, which work from restic 0.14 on. docs/reference/volume-backups.md describes the
 * hosts, paths and tags. They are stored data, so they must keep their meaning.
 */
import { basename, join, normalize, relative } from "node:path";
import * as v from "valibot";
import { CommandFailure } from "../../../client/failures.ts";
import { sleep } from "../../../client/sleep.ts";
import { sanitize } from "../../../model/sanitize.ts";
import type { DataIdentities } from "../../../model/storage/data-identity.ts";
import { formatData, type DataRef } from "../../../model/storage/snapshot.ts";
import {
  damagedPathsOf,
  findingsOf,
  isUnreadable,
  lacksBlob,
  matchesOf,
  missingBlobsOf,
  unreadableSnapshotOf,
  type Findings,
  type Match,
} from "./damage.ts";
import type { OwnRuns } from "./lease.ts";
import { formatFailure, type Program, type Restic, type ResticResult } from "./process.ts";
import { lacksOnlyVanishedFiles } from "./vanished-files.ts";
import { shortList } from "../../../model/short-list.ts";

export interface Backup {
  /** The ID of the restic snapshot. */
  readonly id: string;
  readonly of: DataRef;
  readonly atMs: number;
  /** Orders the backups of a namespace in one repository, whatever the clocks showed. */
  readonly order: number;
  /** The times of the abandonments of the data before this backup. Undefined without an `order` tag. */
  readonly abandonments: readonly number[] | undefined;
  readonly bytes: number;
  readonly volumes: readonly string[];
  /** Absent or empty in a backup from before its volumes had identities. */
  readonly identities?: DataIdentities;
  /** The subset of `volumes` that had no files. */
  readonly emptyVolumes?: readonly string[];
  /**
   * The name was known to mean this data: it had meant no other data, the user had accepted this data, or an earlier
   * backup of the same name and identities was confirmed. `latest` needs this if the name has also meant other data.
   */
  readonly isConfirmed?: boolean;
  /** The files were read while the application ran, so they are not from one moment. */
  readonly isLive?: boolean;
  /** The subset of `volumes` that belongs to the namespace. */
  readonly sharedVolumes: readonly string[];
  /** The name and the lineage of the add-on, and the node that had the data. */
  readonly addOn: string;
  readonly lineage: string;
  readonly node: string;
  /** restic also saves a snapshot that lacks files, so only a second command marks a backup as complete. */
  readonly isComplete: boolean;
}

export const shortBackupId = ({ id }: Pick<Backup, "id">): string => id.slice(0, 8);

const minuteMs = 60_000;
const openMs = 30_000;
/** Recent versions retry for 15 minutes, even with wrong keys. */
const openRetriesMax = 3;
/** A repair would discard the content that it cannot download, so it is killed long before restic gives up. */
const repairRetriesMax = 3;
/** Longer than restic's own retries, and enough for one round of pack files on a slow link. */
const idleMs = 20 * minuteMs;
/** restic treats a lock as stale after 30 minutes. */
const lockWaitMs = 35 * minuteMs;
/** Before 0.16, restic prints nothing during a restore. */
const restoreMs = 7 * 24 * 60 * minuteMs;
/** Before 0.17, restic has no exit code for a missing repository. */
const missingPattern =
  /config.*(specified (key|bucket|blob) does not exist|(>|file) does not exist|no such file or directory|Object Not Found|: 404)/;

const lockPattern = /already locked(?:.* by PID \d+ on |)(\S*)/;

/** The agent accepts a command line of 64 KiB. */
const argumentBytesMax = 60_000;
const idsMax = 800;
/** This many `--snapshot` flags fit into a command line beside `idsMax` IDs. */
const snapshotFlagsMax = 80;
/** The size at which restic completes a pack. */
const packBytes = 16 * 1024 * 1024;

const snapshotSchema = v.object({
  id: v.string(),
  time: v.string(),
  hostname: v.optional(v.string(), ""),
  paths: v.array(v.string()),
  tags: v.optional(v.array(v.string()), []),
});
type Snapshot = v.InferOutput<typeof snapshotSchema>;
const listSchema = v.pipe(v.string(), v.parseJson(), v.nullable(v.array(snapshotSchema), []));

export interface RepositoryOptions {
  readonly signal: AbortSignal;
  /** Set by the controller, which holds the add-on's lock. */
  readonly runs?: OwnRuns;
  /** Called with the reason when a command starts to wait for a lock, and without one when the wait has ended. */
  readonly onWait?: (reason?: string) => Promise<void>;
}

export interface RestoreOptions {
  readonly skipDamaged?: boolean;
  /** Restores only this file or directory, given as `VOLUME/PATH`. */
  readonly path?: string;
}

/** The repository responds, but lacks the content of these files. Another attempt would fail too. */
export class DamagedBackup extends CommandFailure {
  /** Files and directories as `VOLUME/PATH`, at most some thousand. The names are not sanitized. */
  readonly files: readonly string[];
  /** False if a whole volume is unreadable, or if the files are too many for `skipDamaged`. */
  readonly canSkip: boolean;

  constructor(files: readonly string[], canSkip: boolean) {
    const names = files.map((file) => sanitize(file).replace(/^(\.\.)?$/, "all volumes"));
    super({ code: "failed", message: `the backup is damaged: ${shortList(names, 3)} cannot be read` });
    this.files = files;
    this.canSkip = canSkip;
  }
}

/** All methods reject with CommandFailure. Reads take no lock, so they work on a full or read-only repository. */
export class Repository {
  readonly #restic: Restic;
  readonly #options: RepositoryOptions;
  readonly #directory: string;
  readonly #program: Program;

  /** `directory` has one subdirectory for each volume. */
  constructor(
    restic: Restic,
    directory: string,
    options: RepositoryOptions,
    program: Program = () => fail("restic has no container"),
  ) {
    this.#program = program;
    this.#directory = directory;
    this.#restic = restic;
    this.#options = options;
  }

  /** Checks the address, the keys and the password. Returns true if it has created the repository. */
  async open({ mayCreate }: { readonly mayCreate: boolean }): Promise<boolean> {
    const result = await this.#restic(["cat", "config", "--no-lock"], openMs, openRetriesMax);
    if (result.exitCode === 0) return false;
    if (result.exitCode !== 10 && !missingPattern.test(result.stderr)) fail(formatFailure(result));
    if (!mayCreate)
      fail("the repository does not exist; check its address, or create it with muster add backup");
    outputOf(await this.#restic(["init"], 2 * openMs));
    return true;
  }

  /** Returns the namespace's backups, newest first. */
  async list(namespace: string): Promise<readonly Backup[]> {
    return (await this.#snapshots())
      .flatMap((snapshot) => backupOf(snapshot) ?? [])
      .filter(({ of }) => of.namespace === namespace)
      .toSorted((a, b) => b.order - a.order);
  }

  /** Returns the readable snapshots that have the tag `muster`. */
  async #snapshots(): Promise<readonly Snapshot[]> {
    const list = (args: readonly string[]) =>
      this.#restic(["snapshots", "--json", "--no-lock", ...args], idleMs);
    const all = await list(["--tag", "muster"]);
    if (unreadableSnapshotOf(all) === undefined) return v.parse(listSchema, outputOf(all));
    // From 0.20, restic stops at a snapshot file that is corrupt, or that another process has just deleted.
    const readable: Snapshot[] = [];
    for (let ids of batchesOf(await this.#idsOf("snapshots")))
      while (ids.length > 0) {
        const result = await list(ids);
        const unreadable = unreadableSnapshotOf(result);
        const at = unreadable === undefined ? -1 : ids.findIndex((id) => id.startsWith(unreadable));
        if (at === -1) readable.push(...v.parse(listSchema, outputOf(result)));
        ids = at === -1 ? [] : ids.toSpliced(at, 1);
      }
    // restic refuses a filter together with IDs.
    return readable.filter(({ tags }) => tags.includes("muster"));
  }

  /** `confirm` rejects if the uploaded files must not become a complete backup. */
  async save(backup: Omit<Backup, "id" | "isComplete">, confirm?: () => Promise<void>): Promise<Backup> {
    const {
      of,
      atMs,
      order,
      abandonments = [],
      addOn,
      lineage,
      node,
      bytes,
      volumes,
      sharedVolumes,
    } = backup;
    const tags = [
      "muster",
      `add-on=${addOn}`,
      `lineage=${lineage}`,
      `node=${node}`,
      `bytes=${bytes}`,
      `order=${order}`,
      ...abandonments.map((ms) => `abandoned=${ms}`),
      ...sharedVolumes.map((volume) => `shared=${volume}`),
      ...Object.entries(backup.identities ?? {}).map(
        ([volume, identity]) => `identity=${volume}:${identity}`,
      ),
      ...(backup.emptyVolumes ?? []).map((volume) => `empty=${volume}`),
      ...(backup.isConfirmed === true ? ["confirmed"] : []),
      ...(backup.isLive === true ? ["live"] : []),
    ];
    const time = new Date(atMs).toISOString().replace("T", " ").replace("Z", "");
    // Without --force, restic would compare with the previous backup, although every file is a new copy.
    const flags = [
      "--json",
      "--force",
      `--host=${formatData(of)}`,
      `--time=${time}`,
      `--tag=${tags.join(",")}`,
    ];
    const result = await this.#locking([
      "backup",
      ...flags,
      ...volumes.map((volume) => `${this.#directory}/${volume}`),
    ]);
    const output =
      backup.isLive === true && lacksOnlyVanishedFiles(result) ? result.stdout : outputOf(result, "backup");
    const id = /"snapshot_id":"(\w+)"/.exec(output)?.[1] ?? fail("restic has not saved a snapshot");
    await confirm?.();
    await this.#write(["tag", "--add=complete", id]);
    // A new tag gives the snapshot a new ID. restic exits with 0 even if it could not save the tag.
    const isSaved = (one: Backup): boolean =>
      one.isComplete && one.atMs === Math.trunc(atMs) && formatData(one.of) === formatData(of);
    return (
      (await this.list(of.namespace)).find(isSaved) ??
      fail("restic has not marked the backup as complete; the repository may be full")
    );
  }

  /**
   * Removes these backups, and the content that no snapshot of the repository uses. `guard` runs right before each
   * attempt to delete, and rejects to stop the removal.
   */
  async remove(backups: readonly Backup[], guard?: () => Promise<void>): Promise<void> {
    const [first] = backups;
    if (first === undefined) return;
    const ids = backups.map(({ id }) => id);
    for (const batch of batchesOf(ids)) await this.#write(["forget", ...batch], guard);
    // Before 0.19, restic exits with 0 even if the server refuses each deletion.
    const { length } = (await this.list(first.of.namespace)).filter(({ id }) => ids.includes(id));
    if (length > 0) fail(`the repository refuses to delete backups: ${length} of ${ids.length} remain`);
    await this.#write(["prune"], guard);
  }

  /**
   * Writes each of the backup's `volumes` to the path that it was saved from. Rejects with DamagedBackup if files are
   * damaged, unless `skipDamaged` is set: then it returns their names, and none of them exists in the target.
   */
  async restore(
    { id, volumes }: Pick<Backup, "id" | "volumes">,
    { skipDamaged = false, path }: RestoreOptions = {},
  ): Promise<readonly string[]> {
    const minor = await this.#minorVersion();
    const flags = [
      "--no-lock",
      "--target=/",
      ...(minor >= 16 ? ["--sparse"] : []),
      // SELinux gives each new file a label, and refuses to remove it.
      ...(minor >= 18 ? ["--exclude-xattr=security.selinux"] : []),
    ];
    const roots = (path === undefined ? volumes : [path]).map((one) => join(this.#directory, one));
    const names = (paths: readonly string[]) => paths.map((one) => relative(this.#directory, one));
    let skipped: readonly string[] = [];
    // Only an exit code of 0 proves that the other files are whole. For example, a hard link shares the damage.
    for (;;) {
      const patterns = [...roots.map(literal), ...skipped.map((one) => `!${literal(one)}`)];
      const includes = patterns.map((pattern) => `--include=${pattern}`);
      const result = await this.#restic(
        ["restore", id, ...flags, ...includes],
        minor >= 16 ? idleMs : restoreMs,
      );
      if (result.exitCode === 0) break;
      const damaged = lacksBlob(result.stderr)
        ? await this.#incompletePaths(id)
        : damagedPathsOf(result.stderr);
      const found = damaged.filter(
        (one) => one === normalize(one) && roots.some((root) => isWithin(one, root) || isWithin(root, one)),
      );
      if (found.length === 0) fail(formatFailure(result));
      const canSkip =
        found.every((one) => !skipped.includes(one) && !roots.some((root) => isWithin(root, one))) &&
        Buffer.byteLength(
          JSON.stringify([...includes, ...found.map((one) => `--include=!${literal(one)}`)]),
        ) <= argumentBytesMax;
      skipped = [...new Set([...skipped, ...found])].toSorted();
      if (!canSkip || !skipDamaged) throw new DamagedBackup(names(skipped), canSkip);
      const removal = await this.#program(["rm", "-rf", "--", ...found]);
      if (removal.exitCode !== 0) fail(`cannot remove the damaged files: ${sanitize(removal.stderr)}`);
    }
    if (path !== undefined && (await this.#program(["ls", "-d", "--", ...roots])).exitCode !== 0)
      throw new CommandFailure({ code: "not-found", message: `the backup has no ${sanitize(path)}` });
    return names(skipped);
  }

  /** Downloads a backup without storing it. The container discards the output of `dump`. */
  async readAll({ id }: Pick<Backup, "id">): Promise<void> {
    outputOf(await this.#restic(["dump", id, "/", "--no-lock"], restoreMs));
  }

  /** Returns the stored bytes of all snapshots. In a damaged repository, the result is a high estimate. */
  async size(): Promise<number> {
    const { stdout } = await this.#restic(["stats", "--json", "--no-lock", "--mode=raw-data"], idleMs);
    const bytes = /"total_size":(\d+)/.exec(stdout)?.[1];
    return bytes === undefined ? (await this.#idsOf("packs")).length * packBytes : Number(bytes);
  }

  /** Checks the structure, and reads the packs in `subset`. Takes no lock, so a concurrent prune can cause findings. */
  async check(subset?: string): Promise<Findings> {
    const flags = subset === undefined ? [] : [`--read-data-subset=${subset}`];
    return findingsOf(await this.#restic(["check", "--no-lock", ...flags], idleMs));
  }

  /** Checks only the structure, under an exclusive lock. */
  async checkLocked(): Promise<Findings> {
    const findings = findingsOf(await this.#locking(["check"]));
    return findings.failure === undefined ? findings : fail(findings.failure);
  }

  /** Returns the full IDs of those of the packs that the server still has. */
  async existingPacks(ids: readonly string[]): Promise<readonly string[]> {
    if (ids.length === 0) return [];
    const wanted = new Set(ids);
    return (await this.#idsOf("packs")).filter((id) => wanted.has(id) || wanted.has(id.slice(0, 8)));
  }

  async #idsOf(kind: "packs" | "snapshots"): Promise<readonly string[]> {
    const output = outputOf(await this.#restic(["list", kind, "--no-lock"], idleMs));
    return output.match(/^[\da-f]{64}$/gm) ?? [];
  }

  /** Makes the index describe the packs that exist, so that the next backup stores missing content again. */
  async repairIndex(): Promise<void> {
    const command = (await this.#minorVersion()) >= 16 ? ["repair", "index"] : ["rebuild-index"];
    outputOf(await this.#locking(command, repairRetriesMax));
  }

  /** Saves the readable content of the packs again, and deletes them. */
  async repairPacks(ids: readonly string[]): Promise<void> {
    if ((await this.#minorVersion()) < 17)
      fail("restic before 0.17 cannot replace a corrupt object; select a later one with restic-image=");
    outputOf(await this.#locking(["repair", "packs", ...ids], repairRetriesMax));
  }

  /** Returns the backups that cannot be restored whole, given the findings of a check and the corrupt packs. */
  async damagedAmong(
    backups: readonly Backup[],
    { isBroken, isIndexDamaged, missingPacks, snapshots }: Findings,
    packs: readonly string[],
  ): Promise<readonly Backup[]> {
    if (isIndexDamaged) return backups;
    // From 0.20, a search of all snapshots stops at an unreadable snapshot file.
    const selected = backups.map(({ id }) => `--snapshot=${id}`);
    const users = new Set<string>();
    for (const flags of snapshots.length === 0 ? [[]] : batchesOf(selected, snapshotFlagsMax))
      for (const { snapshot } of await this.#find(["--pack", ...flags], [...packs, ...missingPacks]))
        users.add(snapshot);
    // The backups of one data share their damage, so a search by halves is shortest if they are adjacent.
    const others = [...Map.groupBy(backups, ({ of }) => formatData(of)).values()]
      .flat()
      .flatMap(({ id }) => (users.has(id) ? [] : id));
    for (const batch of isBroken ? batchesOf(others) : [])
      for (const id of await this.#incomplete(batch)) users.add(id);
    return backups.filter(({ id }) => users.has(id));
  }

  /** Returns the snapshots that need content which the index lacks. `stats` fails if any of its snapshots does. */
  async #incomplete(ids: readonly string[]): Promise<readonly string[]> {
    const result = await this.#locking(["stats", "--mode=raw-data", ...ids]);
    if (result.exitCode === 0) return [];
    if (!isUnreadable(result.stderr)) fail(formatFailure(result));
    if (ids.length === 1) return ids;
    const half = ids.length >> 1;
    return [...(await this.#incomplete(ids.slice(0, half))), ...(await this.#incomplete(ids.slice(half)))];
  }

  /** Returns the files of a snapshot whose content the index lacks, as it does after a repair. */
  async #incompletePaths(id: string): Promise<readonly string[]> {
    const blobs = missingBlobsOf((await this.#restic(["check", "--no-lock"], idleMs)).stderr);
    const matches = await this.#find(["--blob", `--snapshot=${id}`], blobs);
    return [...new Set(matches.flatMap(({ path }) => path ?? []))];
  }

  /** Returns the files that use these blobs or packs. */
  async #find(flags: readonly string[], ids: readonly string[]): Promise<readonly Match[]> {
    let matches: readonly Match[] = [];
    for (const batch of batchesOf(ids)) {
      const args = ["find", "--json", "--no-lock", ...flags, ...batch];
      matches = matches.concat(matchesOf(outputOf(await this.#restic(args, idleMs))));
    }
    return matches;
  }

  /** Returns 18 for restic 0.18.1, and infinity from 1.0 on. */
  async #minorVersion(): Promise<number> {
    const version = outputOf(await this.#restic(["version"], openMs));
    return Number(/^restic 0\.(\d+)/.exec(version)?.[1] ?? Infinity);
  }

  async #write(args: readonly string[], guard?: () => Promise<void>): Promise<string> {
    return outputOf(await this.#locking(args, undefined, guard), args[0]);
  }

  /** Runs a command that takes a lock. Removes stale locks, and waits for the others. */
  async #locking(
    args: readonly string[],
    retriesMax?: number,
    guard?: () => Promise<void>,
  ): Promise<ResticResult> {
    const { signal, runs, onWait } = this.#options;
    const untilMs = performance.now() + lockWaitMs;
    let reason: string | undefined;
    try {
      for (let tries = 0; ; tries++) {
        await guard?.();
        const result = await this.#restic(args, idleMs, retriesMax);
        const holder = result.exitCode === 0 ? undefined : lockPattern.exec(result.stderr)?.[1];
        if (holder === undefined || performance.now() > untilMs) return result;
        const isOwn = holder === runs?.hostname;
        const latest = isOwn
          ? "waiting until an interrupted backup has certainly ended, which takes less than a minute"
          : `waiting for the repository's lock, which restic on ${sanitize(holder).slice(0, 64)} holds; an abandoned lock expires after 30 minutes`;
        if (tries > 0 && latest !== reason) await onWait?.((reason = latest));
        await sleep(Math.random() * Math.min(tries * 2_000, isOwn ? 6_000 : minuteMs), signal);
        signal.throwIfAborted();
        await this.unlock();
      }
    } finally {
      if (reason !== undefined && !signal.aborted) await onWait?.();
    }
  }

  /** Removes the locks of processes that have ended. Does nothing while a lost run of the add-on may still write. */
  async unlock(): Promise<void> {
    const { runs } = this.#options;
    if (runs?.isAlone() === false) return;
    outputOf(await this.#restic(["unlock"], 4 * openMs));
    if (runs) runs.mayHaveLeftLock = false;
  }
}

function fail(message: string): never {
  throw new CommandFailure({ code: "failed", message });
}

function outputOf(result: ResticResult, command?: string): string {
  return result.exitCode === 0 ? result.stdout : fail(formatFailure(result, command));
}

function batchesOf(ids: readonly string[], size = idsMax): readonly (readonly string[])[] {
  const length = Math.ceil(ids.length / size);
  return Array.from({ length }, (_, at) => ids.slice(at * size, (at + 1) * size));
}

/** Returns the pattern that matches only this path and its content. */
const literal = (path: string): string => path.replaceAll(/[\\*?[]/g, "\\$&");

const isWithin = (path: string, directory: string): boolean => `${path}/`.startsWith(join(directory, "/"));

function backupOf({ id, time, hostname, paths, tags }: Snapshot): Backup | undefined {
  const [, namespace, volume, name = "", replica = 0] =
    /^([\w-]+)\/(?:volume:([\w-]+)|([\w-]+)(?:\/(\d+))?)$/.exec(hostname) ?? [];
  const values = (key: string) =>
    tags.flatMap((tag) => (tag.startsWith(`${key}=`) ? tag.slice(key.length + 1) : []));
  const [addOn] = values("add-on");
  if (namespace === undefined || addOn === undefined) return undefined;
  const [order] = values("order");
  return {
    id,
    of: volume === undefined ? { namespace, name, replica: Number(replica) } : { namespace, volume },
    atMs: Date.parse(time),
    order: Number(order) || Date.parse(time),
    abandonments: order === undefined ? undefined : values("abandoned").map(Number),
    bytes: Number(values("bytes")[0]) || 0,
    volumes: paths.map((path) => basename(path)),
    identities: Object.fromEntries(values("identity").map((pair) => pair.split(":"))),
    emptyVolumes: values("empty"),
    isConfirmed: tags.includes("confirmed"),
    ...(tags.includes("live") && { isLive: true }),
    sharedVolumes: values("shared"),
    addOn,
    lineage: values("lineage")[0] ?? "",
    node: values("node")[0] ?? "",
    isComplete: tags.includes("complete"),
  };
}
