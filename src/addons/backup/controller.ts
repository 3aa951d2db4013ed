/** The backup add-on's controller. Each round finds the data, backs up the data that is due, and saves each result. */
import {
  coverageOf,
  omissionsOf,
  type Coverage,
  type Selection,
} from "../../client/queries/backup-coverage.ts";
import type { BackupStatus, DataBackupStatus } from "../../client/queries/backup-status.ts";
import { formatBytes } from "../../format/bytes.ts";
import { isKnown, type ListedDeployment } from "../../model/deployment/listed-deployment.ts";
import type { Timetable } from "../../model/jobs/calendar.ts";
import { formatData, type SnapshotView } from "../../model/storage/snapshot.ts";
import { mountedSharedVolumesOf } from "../../model/storage/volumes.ts";
import { isCheckDue, isRedoDue, type Checks } from "./checks.ts";
import type { Destination, Saved, SavedData } from "./destinations.ts";
import { RestoreInProgress } from "./downloads.ts";
import { acceptKey, runKey, runPrefix, type Request } from "./requests.ts";
import { usageOf } from "./retention.ts";
import { deadlineOf, isDue, overdueAtMs } from "./schedule.ts";

type AcceptanceOf = (entry: DataBackupStatus) => Request | undefined;

/** Half of the operations that a node runs for one namespace, so that a user's snapshot or restore can start too. */
const snapshotsAtOnce = 4;

/** The status must fit one value of a store. */
const formerMax = 16;

export interface ControllerPorts {
  readonly signal: AbortSignal;
  readonly lineage: string;
  readonly destination: Destination;
  /** Absent if no repository is read back. */
  readonly checks?: Pick<Checks, "run"> | undefined;
  now(): number;
  log(line: string): void;
  /** Returns the error as a message without secrets. */
  describe(error: unknown): string;
  deployments(): Promise<readonly ListedDeployment[]>;
  requests(): Promise<readonly Request[]>;
  /** Keeps a request that has been written again. */
  removeRequest(request: Request): Promise<void>;
  save(status: BackupStatus): Promise<void>;
  removeLeftovers(): Promise<void>;
  /** Removes the locks that lost runs may have left, once that is safe. */
  removeLocks?(): Promise<void>;
}

export class Controller {
  status: BackupStatus;
  coverage: Coverage | undefined;
  readonly #ports: ControllerPorts;
  readonly #settings: Selection & Timetable;
  #saved: BackupStatus | undefined;
  #step: string | undefined;
  /** The acceptances that have already caused a retry, by version. */
  readonly #triedAcceptances = new Set<number>();
  /** The namespace's deployments at the start of the round. */
  #listed: readonly ListedDeployment[] = [];
  /** The new backups whose retention waits for a restore. */
  #unexpired: readonly SavedData[] = [];

  constructor(ports: ControllerPorts, settings: Selection & Timetable, status: BackupStatus) {
    this.#ports = ports;
    this.#settings = settings;
    this.status = status;
  }

  /** Rejects only if the agent fails or the signal aborts. A failed backup goes into the status. */
  async round(): Promise<void> {
    const ports = this.#ports;
    const requests = await ports.requests();
    const requestOf = (key: string) => requests.find((one) => one.key === key);
    const acceptanceOf = ({ of }: DataBackupStatus) => requestOf(acceptKey(of, ports.lineage));
    for (const version of this.#triedAcceptances)
      if (!requests.some((one) => one.version === version)) this.#triedAcceptances.delete(version);
    // A restart may bring corrected parameters.
    const isFirst = this.#saved === undefined;
    const starting = await this.#refresh();
    await this.#dropRemovedBackups();
    const due = this.status.data.filter((entry) => {
      const { of, last, failure, changed } = entry;
      if (requestOf(runKey(of)) !== undefined) return true;
      const acceptance = acceptanceOf(entry);
      const isAcceptanceNew = acceptance !== undefined && !this.#triedAcceptances.has(acceptance.version);
      const isNew = (last ?? failure) === undefined || isAcceptanceNew;
      if (isNew && starting.includes(formatData(of)) && ports.now() < entry.overdueAtMs) return false;
      if (acceptance !== undefined) this.#triedAcceptances.add(acceptance.version);
      if (changed !== undefined && isAcceptanceNew) return true;
      if (isRedoDue(this.status, entry, ports.now())) return true;
      return (
        (failure !== undefined && (isFirst || isAcceptanceNew)) || isDue(this.#settings, entry, ports.now())
      );
    });
    if (isFirst || due.length > 0) await ports.removeLeftovers();
    const saved = due.length > 0 ? await this.#backUp(due, acceptanceOf) : [];
    if (due.length === 0) await ports.removeLocks?.();
    if (due.length === 0 && isCheckDue(this.status, ports.now())) await this.#check();
    await this.#during(saved.length > 0 ? "removing old backups" : undefined, () => this.#expire(saved));
    for (const request of requests) if (request.key.startsWith(runPrefix)) await ports.removeRequest(request);
  }

  /** Saves what the round waits for, so that `volume backup` can show it. */
  announce(waiting: string | undefined): Promise<void> {
    return this.#save({ waiting: waiting ?? this.#step });
  }

  /** Announces a step that follows the backups. The announcement also tells the next controller of an interruption. */
  async #during(step: string | undefined, work: () => Promise<void>): Promise<void> {
    await this.announce((this.#step = step));
    await work().finally(() => (this.#step = undefined));
    await this.announce(undefined);
  }

  /** Updates the list of data in the status. Returns the names of the data whose users are starting. */
  async #refresh(): Promise<readonly string[]> {
    const listed = await this.#ports.deployments();
    const coverage = coverageOf(listed.filter(isKnown), this.#settings);
    const before = new Map(this.status.data.map((entry) => [formatData(entry.of), entry]));
    // A deployment that does not respond keeps its entries, so that its backups fail or become overdue.
    const entries = new Map(listed.every(isKnown) ? [] : before);
    for (const { isReady: _isReady, ...data } of coverage.data) {
      const name = formatData(data.of);
      const known = before.get(name) ?? { overdueAtMs: overdueAtMs(this.#settings, this.#ports.now()) };
      entries.set(name, this.#withDeadline({ ...known, ...data }));
    }
    this.coverage = coverage;
    this.#listed = listed;
    const former = [...(this.status.former ?? []), ...before.values()]
      .filter(({ of, last }) => last !== undefined && !entries.has(formatData(of)))
      .slice(-formerMax);
    await this.#save({ data: [...entries.values()], former, incomplete: this.#incomplete(listed) });
    return coverage.data.filter(({ isReady }) => !isReady).map(({ of }) => formatData(of));
  }

  /** A deployment that does not respond keeps the earlier names. */
  #incomplete(listed: readonly ListedDeployment[]): BackupStatus["incomplete"] {
    const views = listed.filter(isKnown);
    const omitted = new Set(omissionsOf(views, this.#settings).map(({ name }) => name));
    const names = views
      .filter(({ name }) => omitted.has(name))
      .flatMap(({ name, spec }) => [name, ...mountedSharedVolumesOf(spec).map((one) => `volume:${one}`)]);
    const all = new Set([...(views.length < listed.length ? (this.status.incomplete ?? []) : []), ...names]);
    return all.size === 0 ? undefined : [...all].toSorted();
  }

  /** Makes a backup due at once if the last one no longer exists. */
  async #dropRemovedBackups(): Promise<void> {
    const { destination, log } = this.#ports;
    const inventory = await this.#attempt(destination.inventory());
    if (typeof inventory === "string") return log(`cannot list the backups: ${inventory}`);
    if (inventory === undefined) return;
    const existing = new Set(inventory.map(({ of, id }) => `${formatData(of)}@${id}`));
    const former = this.status.former?.filter(({ of, last }) =>
      existing.has(`${formatData(of)}@${last?.id}`),
    );
    await this.#save({ former });
    for (const entry of this.status.data) {
      const name = formatData(entry.of);
      if (entry.last === undefined || existing.has(`${name}@${entry.last.id}`)) continue;
      log(`the backup ${entry.last.id} of ${name} no longer exists`);
      await this.#replace(entry, { last: undefined });
    }
  }

  #withDeadline(entry: DataBackupStatus): DataBackupStatus {
    return { ...entry, overdueAtMs: deadlineOf(this.#settings, entry, this.#ports.now()) };
  }

  /** Takes all snapshots before the first upload, so that the data of an application is from nearly one moment. */
  async #backUp(due: readonly DataBackupStatus[], acceptanceOf: AcceptanceOf): Promise<readonly SavedData[]> {
    const { destination, now } = this.#ports;
    // A repository that has vanished is an error.
    const mayCreate = this.status.data.every(({ last }) => last === undefined);
    const refusal = await this.#attempt(destination.open({ mayCreate }));
    const beganMs = now();
    const together = refusal === undefined && due.length > 1 ? await this.#takeTogether(due) : undefined;
    // The other data may have lacked room, which the finished uploads have freed.
    const others = due.filter((entry) => together?.has(entry) !== true);
    const saved: SavedData[] = [];
    for (const entry of [...(together?.keys() ?? []), ...others]) {
      const acceptance = acceptanceOf(entry);
      const save = async () =>
        destination.save(
          entry,
          together?.get(entry) ?? (await destination.take(entry, { isAlone: true })),
          acceptance?.restored ?? acceptance !== undefined,
        );
      const result = refusal ?? (await this.#attempt(save()));
      await this.#record(entry, result, beganMs);
      if (typeof result === "string") continue;
      saved.push({ ...result, of: entry.of });
      if (acceptance !== undefined) await this.#ports.removeRequest(acceptance);
    }
    // Damage can also be the reason why every backup has failed.
    if (refusal === undefined) await this.#check();
    return saved;
  }

  async #check(): Promise<void> {
    const { checks } = this.#ports;
    if (checks === undefined) return;
    await this.#during("reading the repository back", async () => this.#save(await checks.run(this.status)));
  }

  /** Returns the snapshots that have succeeded. The largest data starts first, because its pause comes last. */
  async #takeTogether(due: readonly DataBackupStatus[]): Promise<Map<DataBackupStatus, SnapshotView>> {
    const waiting = due.toSorted((a, b) => (b.last?.bytes ?? 0) - (a.last?.bytes ?? 0)).values();
    const taken = new Map<DataBackupStatus, SnapshotView>();
    const takeWaiting = async (): Promise<void> => {
      for (const entry of waiting) {
        const result = await this.#attempt(this.#ports.destination.take(entry, { isAlone: false }));
        if (typeof result !== "string") taken.set(entry, result);
      }
    };
    await Promise.all(Array.from({ length: snapshotsAtOnce }, takeWaiting));
    return taken;
  }

  /** Logs and saves the result of a backup. A string is the reason of a failure. */
  async #record(entry: DataBackupStatus, result: Saved | string, beganMs: number): Promise<void> {
    const { log, now } = this.#ports;
    const name = formatData(entry.of);
    if (typeof result === "string") {
      log(`the backup of ${name} failed: ${result}`);
      const count = (entry.failure?.count ?? 0) + 1;
      return this.#replace(entry, { failure: { atMs: now(), message: result, count } });
    }
    log(`backed up ${name} as ${result.id} (${formatBytes(result.bytes)})`);
    const { changed, ...last } = result;
    return this.#replace(entry, { last: { ...last, beganMs }, changed, failure: undefined });
  }

  async #expire(saved: readonly SavedData[]): Promise<void> {
    const { destination, log } = this.#ports;
    const usage = usageOf(this.status.data, this.#listed, this.status.forks);
    if (usage.forks.length > 0) await this.#save({ forks: [...usage.forks] });
    const added = [
      ...new Map([...this.#unexpired, ...saved].map((one) => [formatData(one.of), one])).values(),
    ];
    this.#unexpired = [];
    if (added.length === 0) return;
    const removal = destination.expire(added, usage).catch((error: unknown) => {
      if (!(error instanceof RestoreInProgress)) throw error;
      this.#unexpired = added;
      if (saved.length > 0) log("old backups stay until the restore in progress has ended");
    });
    const retentionFailure = (await this.#attempt(removal)) ?? undefined;
    if (retentionFailure !== undefined) log(`old backups were not removed: ${retentionFailure}`);
    if (this.#unexpired.length === 0) await this.#save({ retentionFailure });
  }

  /** Returns the result, or the error's message. An interruption is not a failure. */
  #attempt<T>(work: Promise<T>): Promise<T | string> {
    return work.catch((error: unknown) => {
      this.#ports.signal.throwIfAborted();
      return this.#ports.describe(error);
    });
  }

  #replace(entry: DataBackupStatus, change: Partial<DataBackupStatus>): Promise<void> {
    return this.#save({
      data: this.status.data.map((one) => (one === entry ? this.#withDeadline({ ...one, ...change }) : one)),
    });
  }

  async #save(change: Partial<BackupStatus>): Promise<void> {
    this.status = { ...this.status, ...change };
    if (!Bun.deepEquals(this.status, this.#saved)) await this.#ports.save(this.status);
    this.#saved = this.status;
  }
}
