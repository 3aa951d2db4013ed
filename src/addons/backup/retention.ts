/** Decides which backups have expired, in a repository and among local snapshots alike. No I/O. */
import type { DataBackupStatus } from "../../client/queries/backup-status.ts";
import { isKnown, type ListedDeployment } from "../../model/deployment/listed-deployment.ts";
import { isFuture } from "../../model/future-time.ts";
import { localDay } from "../../model/jobs/calendar.ts";
import { isAdopted, type DataIdentity } from "../../model/storage/data-identity.ts";
import { formatData } from "../../model/storage/snapshot.ts";
import { keptVolumesOf } from "../../model/storage/volumes.ts";
import type { Values } from "../addon.ts";
import type { Backup } from "./restic/repository.ts";

/** A backup stays if any rule keeps it. */
export interface Policy {
  /** The number of newest backups, or infinity. */
  readonly keep: number;
  /** The number of days, weeks and months whose last backup stays. Only periods with a backup count. */
  readonly daily?: number;
  readonly weekly?: number;
  readonly monthly?: number;
  readonly timeZone?: string | undefined;
}

/** How the namespace uses its volumes now. */
export interface Usage {
  /** Returns whether the add-on still backs up this volume under this name. */
  readonly isInUse: (data: Data, volume: string) => boolean;
  /** The identities that two volumes have had at the same time. */
  readonly forks: readonly DataIdentity[];
}

type Data = Pick<Backup, "of" | "sharedVolumes">;
export type Retained = Data &
  Pick<
    Backup,
    "id" | "atMs" | "order" | "bytes" | "node" | "volumes" | "identities" | "emptyVolumes" | "isLive"
  >;

/** One volume in one backup. */
interface Part {
  readonly backup: Retained;
  readonly volume: string;
  readonly identity: DataIdentity | undefined;
}

export const periodParameters = ["keep-daily", "keep-weekly", "keep-monthly"] as const;

const dayMs = 86_400_000;
/** Longer than the time between the last backups of two consecutive months. */
const jumpMs = 62 * dayMs;
/** Bounds the backups of a schedule whose every step is a jump. */
const jumpsMax = 10;
const directoryBytes = 4_096;
/** Keeps the status small. */
const forksMax = 100;

export function policyOf(values: Values): Policy {
  const [daily = 0, weekly = 0, monthly = 0] = periodParameters.map((name) => Number(values[name] ?? 0));
  // `all` is not a number.
  return { keep: Number(values["keep"]) || Infinity, daily, weekly, monthly, timeZone: values["time-zone"] };
}

/** `listed` has the namespace's deployments, and `earlierForks` comes from the previous result. */
export function usageOf(
  entries: readonly DataBackupStatus[],
  listed: readonly ListedDeployment[],
  earlierForks: readonly DataIdentity[] = [],
): Usage {
  const uses = listed
    .filter(isKnown)
    .flatMap(({ status, spec }) => (status === "active" ? keptVolumesOf(spec) : []));
  const declared = new Set(uses.map(({ name = "", volume }) => `${name}:${volume}`));
  const names = new Set(entries.map(({ of }) => formatData(of)));
  const isComplete = listed.every(isKnown);
  const isInUse: Usage["isInUse"] = ({ of, sharedVolumes }, volume) =>
    names.has(formatData(of)) &&
    (!isComplete || declared.has(`${sharedVolumes.includes(volume) ? "" : of.name}:${volume}`));
  const places = new Map<DataIdentity, string>();
  const forks = new Set(earlierForks);
  for (const entry of entries)
    for (const [volume, identity] of Object.entries(entry.last?.identities ?? {})) {
      if (!isInUse(entry, volume)) continue;
      // A shared volume can be in the backups of several deployments.
      const place = entry.sharedVolumes.includes(volume) ? volume : `${formatData(entry.of)}:${volume}`;
      if ((places.get(identity) ?? place) !== place) forks.add(identity);
      places.set(identity, place);
    }
  return { isInUse, forks: [...forks].slice(-forksMax) };
}

/**
 * Returns the backups that none of their volumes needs. `backups` has the complete backups of one installation of the
 * add-on, and `isNew` selects those of the present round. Only a new backup of the same data makes a backup expire.
 */
export function expiredBackups<One extends Retained>(
  backups: readonly One[],
  isNew: (backup: One) => boolean,
  { policy, usage, nowMs }: { readonly policy: Policy; readonly usage: Usage; readonly nowMs: number },
): readonly One[] {
  const added = new Set<Retained>(backups.filter(isNew));
  const newestFirst = backups.toSorted(
    (a, b) => Number(added.has(b)) - Number(added.has(a)) || b.order - a.order,
  );
  const needed = new Set(added);
  for (const series of seriesOf(newestFirst, added, usage)) {
    const all = series.map(({ backup }) => backup);
    const kept = all.some((one) => added.has(one)) ? keptBy(policy, all, nowMs) : all;
    const withFiles = series.flatMap((part) => (isEmpty(part) ? [] : part.backup));
    // An upload without a snapshot may not be from one moment.
    const consistent = withFiles.filter(({ isLive }) => isLive !== true);
    for (const backup of [...kept, ...withFiles.slice(0, 1), ...consistent.slice(0, 1)]) needed.add(backup);
  }
  return backups.filter((one) => one.volumes.length > 0 && !needed.has(one));
}

/** Groups the volumes of the backups by their data. The input and each series are sorted newest first. */
function seriesOf(backups: readonly Retained[], added: ReadonlySet<Retained>, usage: Usage): Part[][] {
  const parts = backups.flatMap((backup) =>
    backup.volumes.map((volume): Part => ({ backup, volume, identity: backup.identities?.[volume] })),
  );
  const nameOf = ({ backup, volume }: Part): string => `${formatData(backup.of)}:${volume}`;
  const keyOf = (part: Part): string => `${nameOf(part)} ${part.identity}`;
  const byName = Map.groupBy(parts, nameOf);
  const newParts = Map.groupBy(
    parts.filter(({ backup }) => added.has(backup)),
    ({ identity }) => identity,
  );
  /** Data that has left its name continues its count under the name that it has now. */
  const continuedKeyOf = (part: Part, identity: DataIdentity): string => {
    const newest = byName.get(nameOf(part))?.[0] ?? part;
    const isHere =
      newest.identity === identity && (added.has(newest.backup) || usage.isInUse(newest.backup, part.volume));
    return keyOf(isHere || usage.forks.includes(identity) ? part : (newParts.get(identity)?.[0] ?? part));
  };
  const keys = new Map<Part, string>();
  for (const history of byName.values()) {
    let next: { readonly identity: DataIdentity; readonly key: string } | undefined;
    for (const part of history) {
      const { identity, backup } = part;
      if (identity !== undefined) next = { identity, key: continuedKeyOf(part, identity) };
      // Without an identity, only an adoption or the same node indicates the same data.
      keys.set(
        part,
        next !== undefined && (identity !== undefined || isAdopted(next.identity))
          ? next.key
          : `${keyOf(part)} on ${backup.node} before ${next?.identity}`,
      );
    }
  }
  return [...Map.groupBy(parts, (part) => keys.get(part)).values()];
}

/** A backup without identities may also lack `emptyVolumes`. Only its total size then shows that it is empty. */
function isEmpty({ backup: { emptyVolumes, bytes, volumes }, volume, identity }: Part): boolean {
  if (emptyVolumes?.includes(volume) === true) return true;
  return identity === undefined && bytes <= directoryBytes * (volumes.length + 1);
}

/** Applies the rules to the backups of one volume, which are sorted newest first. */
function keptBy(policy: Policy, backups: readonly Retained[], nowMs: number): readonly Retained[] {
  const { keep, daily = 0, weekly = 0, monthly = 0, timeZone } = policy;
  const rules: readonly (readonly [count: number, periodOf: (day: number) => number])[] = [
    [daily, (day) => day],
    // 1 January 1970 was a Thursday, and a week starts on Monday.
    [weekly, (day) => Math.floor((day + 3) / 7)],
    [monthly, (day) => new Date(day * dayMs).setUTCDate(1)],
  ];
  const kept = backups.slice(0, keep);
  for (const [count, periodOf] of rules.filter((rule) => rule[0] > 0))
    for (const span of spansOf(backups, nowMs).slice(0, count + jumpsMax)) {
      const periods = [...Map.groupBy(span, ({ atMs }) => periodOf(localDay(timeZone, atMs)))];
      for (const [, inPeriod] of periods.toSorted(([a], [b]) => b - a).slice(0, count))
        kept.push(...inPeriod.slice(0, 1));
      // Later dates may be from a wrong clock, so they displace the earlier spans only if they fill the rule alone.
      if (periods.length >= count && !isFuture(span[0]?.atMs, nowMs)) break;
    }
  return kept;
}

/** Splits the backups at each jump in their dates, and at the present. The span with the latest dates comes first. */
function spansOf(backups: readonly Retained[], nowMs: number): readonly (readonly Retained[])[] {
  const times = backups.map(({ atMs }) => atMs).toSorted((a, b) => b - a);
  const starts = times.filter((atMs, at) => {
    const earlierMs = times[at + 1] ?? -Infinity;
    return atMs - earlierMs > jumpMs || isFuture(atMs, nowMs) !== isFuture(earlierMs, nowMs);
  });
  return starts.map((_startMs, at) =>
    backups.filter(({ atMs }) => starts.findIndex((one) => one <= atMs) === at),
  );
}
