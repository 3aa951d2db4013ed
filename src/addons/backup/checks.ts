/** Reads the repository back, repairs what restic can repair, and finds the backups that are still damaged. */
import type { BackupStatus, DataBackupStatus } from "../../client/queries/backup-status.ts";
import { joined } from "../../format/counting.ts";
import { errorMessage } from "../../model/error-message.ts";
import { isFuture } from "../../model/future-time.ts";
import { isAdopted } from "../../model/storage/data-identity.ts";
import { formatData } from "../../model/storage/snapshot.ts";
import type { Instance } from "../addon.ts";
import { corruptPacksOf, type Findings } from "./restic/damage.ts";
import { shortBackupId, type Backup, type Repository } from "./restic/repository.ts";

type Check = NonNullable<BackupStatus["check"]>;
type Reading = NonNullable<BackupStatus["reading"]>;
type Outcome = Pick<BackupStatus, "check" | "checkFailure" | "reading">;

const hourMs = 3_600_000;
/** Shorter than a day, so that a nightly round always finds a new allowance. */
const allowanceMs = 23 * hourMs;
/** Longer than a day, so that a nightly round brings the check. */
const intervalMs = 25 * hourMs;
/** Leaves notify the time to report the damage. */
const redoMs = 60_000;
/** restic selects packs by the first byte of their IDs. */
const partsMax = 256;
/** Bounds the status, and the copies that a repair writes to its container. A later check finds the others again. */
const packsMax = 64;
/** A single failure may come from a short outage, or from the prune of another namespace. */
export const checkFailuresMin = 2;

export interface CheckPorts {
  readonly self: Instance;
  readonly signal: AbortSignal;
  /** The most data to read back in a day. */
  readonly dailyBytes: number;
  /** False if nothing may be deleted from the repository. */
  readonly mayRepair: boolean;
  now(): number;
  log(line: string): void;
  describe(error: unknown): string;
  withRepository<T>(work: (repository: Repository) => Promise<T>): Promise<T>;
}

/** Parses the parameter `check`. Returns undefined for `off`, and for invalid text. */
export function dailyBytesOf(text: string): number | undefined {
  const [, count, unit = ""] = /^([1-9]\d{0,5})([MGT])i$/.exec(text) ?? [];
  return count === undefined ? undefined : Number(count) * 1024 ** (2 + "MGT".indexOf(unit));
}

/** Returns the argument of `--read-data-subset`, or none if the day's allowance is spent, and the state after the read. */
export function nextPart(
  before: Reading | undefined,
  {
    bytes,
    dailyBytes,
    nowMs,
  }: { readonly bytes: number; readonly dailyBytes: number; readonly nowMs: number },
): { readonly subset?: string; readonly reading: Reading } {
  const isSameDay = before !== undefined && Math.abs(nowMs - before.sinceMs) < allowanceMs;
  const day = isSameDay ? before : { turn: before?.turn ?? 0, sinceMs: nowMs, bytes: 0 };
  // With a power of two, the parts are equal, and their number rarely changes.
  const parts = 2 ** Math.ceil(Math.log2(Math.max(1, bytes / dailyBytes)));
  const partBytes = parts > partsMax ? dailyBytes : Math.floor(bytes / parts);
  if (day.bytes + partBytes > dailyBytes) return { reading: day };
  return {
    subset: parts > partsMax ? `${Math.ceil(dailyBytes / 1024)}K` : `${(day.turn % parts) + 1}/${parts}`,
    reading: { ...day, turn: (day.turn + 1) % partsMax, bytes: day.bytes + partBytes },
  };
}

/** Returns whether a check is due without a round of backups. */
export function isCheckDue({ data, check, checkFailure }: BackupStatus, nowMs: number): boolean {
  const times = [check?.atMs, checkFailure?.atMs].flatMap((atMs) => atMs ?? []);
  if (times.length === 0) return data.some(({ last }) => last !== undefined);
  return times.every((atMs) => isFuture(atMs, nowMs) || nowMs - atMs >= intervalMs);
}

/** Returns whether a new backup would store the damaged files again. A failed backup has its own retries. */
export function isRedoDue(
  { check }: BackupStatus,
  { last, failure }: DataBackupStatus,
  nowMs: number,
): boolean {
  if (check?.isRepaired !== true || last === undefined || failure !== undefined) return false;
  return check.damagedBackups?.includes(last.id) === true && Math.abs(nowMs - check.atMs) >= redoMs;
}

/** Applies the rules of retention so that a damaged backup displaces no intact one. */
export function expiredDespiteDamage<One extends Pick<Backup, "id">>(
  backups: readonly One[],
  damaged: ReadonlySet<string>,
  expired: (backups: readonly One[]) => readonly One[],
): readonly One[] {
  const amongIntact = new Set(expired(backups.filter(({ id }) => !damaged.has(id))));
  return expired(backups).filter((one) => damaged.has(one.id) || amongIntact.has(one));
}

export class Checks {
  readonly #ports: CheckPorts;
  #damaged: ReadonlySet<string> | undefined = new Set();

  constructor(ports: CheckPorts) {
    this.#ports = ports;
  }

  /** Returns the IDs of the damaged backups according to the last `run`. Throws if the intact ones are unknown. */
  damagedIds(): ReadonlySet<string> {
    if (this.#damaged !== undefined) return this.#damaged;
    throw new Error("the repository is damaged, and no check has shown which backups are intact");
  }

  /** Returns the changes to the status. Rejects only if the signal aborts. */
  async run(status: BackupStatus): Promise<Outcome> {
    const { signal, dailyBytes, now, log, describe, withRepository } = this.#ports;
    let { reading, check } = status;
    let hasRead = false;
    this.#damaged = check?.damage === undefined ? new Set() : undefined;
    try {
      await withRepository(async (repository) => {
        await repository.open({ mayCreate: false });
        const part = nextPart(reading, { bytes: await repository.size(), dailyBytes, nowMs: now() });
        ({ reading } = part);
        hasRead = part.subset !== undefined;
        const findings = await repository.check(part.subset);
        const known = [...(check?.packs ?? []), ...corruptPacksOf(status.retentionFailure ?? "")];
        const record = (latest: Check): void => void (check = latest);
        const isDamageNew = await this.#examine(repository, findings, known, record);
        if (findings.failure !== undefined && !isDamageNew) throw new Error(findings.failure);
      });
      if (check?.damage !== undefined) log(`the repository is damaged: ${check.damage}`);
      // A check of the structure alone reads nothing back. The time of damage counts, because it delays the next backup.
      if (!hasRead && check?.damage === undefined)
        check = status.check && { ...check, atMs: Math.min(status.check.atMs, now()) };
      // Such a check also does not show that the failed read would now succeed.
      const failure = hasRead || !status.checkFailure ? undefined : { ...status.checkFailure, atMs: now() };
      return { check, reading, checkFailure: failure };
    } catch (error) {
      signal.throwIfAborted();
      const checkFailure = {
        atMs: now(),
        message: describe(error),
        count: (status.checkFailure?.count ?? 0) + 1,
      };
      log(`the check of the repository failed: ${checkFailure.message}`);
      // The part gets a second attempt, but an unreadable part must not keep the others from being read.
      const turn = checkFailure.count < checkFailuresMin ? (status.reading?.turn ?? 0) : reading?.turn;
      return { check, checkFailure, reading: reading && { ...reading, turn: turn ?? 0 } };
    }
  }

  /** Passes each new state of knowledge to `record`. Returns whether objects of the repository were damaged. */
  async #examine(
    repository: Repository,
    first: Findings,
    knownPacks: readonly string[],
    record: (check: Check) => void,
  ): Promise<boolean> {
    const { self, now, describe, log } = this.#ports;
    const suspects = await repository.existingPacks([...knownPacks, ...first.corruptPacks]);
    if (suspects.length > 0) {
      this.#damaged = undefined;
      record({ atMs: now(), damage: "stored objects are corrupt", packs: shortIds(suspects) });
    }
    // Without a lock, the prune of another namespace looks like missing objects.
    const found = first.isBroken ? await repository.checkLocked() : first;
    const packs = await repository.existingPacks([...suspects, ...found.corruptPacks]);
    if (packs.length === 0 && !found.isBroken) {
      if (first.failure !== undefined) return false;
      this.#damaged = new Set();
      record({ atMs: now() });
      return false;
    }
    const isNew = packs.length > 0 || found.missingPacks.length > 0 || found.isIndexDamaged;
    this.#damaged = undefined;
    if (isNew)
      record({ atMs: now(), damage: "stored objects are corrupt or missing", packs: shortIds(packs) });
    const refusal = await this.#repair(repository, found, packs).then(() => undefined, errorMessage);
    const after = await repository.checkLocked();
    const left = await repository.existingPacks([...packs, ...after.corruptPacks]);
    const own = (await repository.list(self.namespace)).filter(
      ({ addOn, isComplete }) => addOn === self.name && isComplete,
    );
    const damaged = await repository.damagedAmong(own, after, left).catch((error: unknown) => {
      log(`cannot tell which backups are damaged: ${describe(error)}`);
      return undefined;
    });
    this.#damaged = damaged && new Set(damaged.map(({ id }) => id));
    if (damaged?.[0]) log(`damaged backups: ${damaged.map(shortBackupId).join(", ")}`);
    const newest = newestOf(own).filter((one) => damaged?.includes(one) ?? true);
    const isRepaired = left.length + after.missingPacks.length === 0 && !after.isIndexDamaged;
    const reasons = [
      ...(newest.length > 0 ? [`the newest backup of ${formatNames(newest)} cannot be restored whole`] : []),
      ...(isNew && newest.length === 0
        ? ["stored objects were corrupt or missing, but the newest backups are intact"]
        : []),
      ...after.snapshots
        .slice(0, 1)
        .map((id) => `the file snapshots/${id}… is unreadable; delete it from the storage`),
      ...(isRepaired ? [] : [`the repair failed: ${refusal ?? "the server has kept the damaged objects"}`]),
    ];
    record({
      atMs: now(),
      ...(reasons.length > 0 && { damage: describe(reasons.join("; ")) }),
      damagedBackups: newest.map(shortBackupId),
      packs: shortIds(left),
      isRepaired,
    });
    return isNew;
  }

  async #repair(repository: Repository, found: Findings, packs: readonly string[]): Promise<void> {
    if (!this.#ports.mayRepair) throw new Error("keep=all forbids deletions; run restic repair yourself");
    // A repair of the index drops a truncated pack, whose readable part must be saved first.
    const isIndexFirst = found.isBroken && !found.hasTruncatedPacks;
    if (isIndexFirst) await repository.repairIndex();
    if (packs.length > 0) await repository.repairPacks(packs.slice(0, packsMax));
    if (found.hasTruncatedPacks && packs.length <= packsMax) await repository.repairIndex();
  }
}

const shortIds = (packs: readonly string[]): string[] => packs.slice(0, packsMax).map((id) => id.slice(0, 8));

/** Returns the newest backup of each data. `backups` is sorted newest first. */
function newestOf(backups: readonly Backup[]): readonly Backup[] {
  const keyOf = ({ of, identities = {} }: Backup): string =>
    [formatData(of), ...Object.values(identities).filter((one) => !isAdopted(one))].toSorted().join();
  return [...Map.groupBy(backups, keyOf).values()].flatMap((series) => series.slice(0, 1));
}

function formatNames(backups: readonly Backup[]): string {
  const names = backups.slice(0, 3).map((one) => `${formatData(one.of)} (${shortBackupId(one)})`);
  return joined(backups.length > 3 ? [...names, `${backups.length - 3} more`] : names);
}
