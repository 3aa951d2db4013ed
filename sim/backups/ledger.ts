/**
 * Judges backups and restores by the content of files alone. The simulated application writes the file `data`, which
 * names the data when a volume starts empty, and the file `version`, which changes each day.
 */
import type { MemoryFiles } from "../../src/adapters/volumes/memory-volumes.ts";
import type { MemoryRestic, ResticSnapshot } from "./memory-restic.ts";

export const contentOf = (files: MemoryFiles | undefined): string =>
  files?.has("data") === true ? `${files.get("data")}@${files.get("version")}` : "empty";
export const dataOf = (content: string): string => content.split("@")[0] ?? "";

/** One volume in one complete backup. */
export interface Saved {
  /** Stays the same when a new tag changes the snapshot's ID. */
  readonly key: string;
  readonly fleet: string;
  readonly host: string;
  readonly volume: string;
  readonly content: string;
}

const keyOf = ({ fleet, hostname, time }: ResticSnapshot): string => `${fleet} ${hostname} ${time}`;

export class Ledger {
  readonly faults: string[] = [];
  /** All backups that have ever been complete, oldest first. */
  readonly saved: Saved[] = [];
  readonly #restic: MemoryRestic;
  readonly #keepOf: (fleet: string) => number;
  readonly #deletedByUser = new Set<string>();
  /** `FLEET DATA` of the data that a user has restored, or has confirmed with `--force`. */
  readonly #chosen = new Set<string>();

  constructor(restic: MemoryRestic, keepOf: (fleet: string) => number) {
    this.#restic = restic;
    this.#keepOf = keepOf;
    restic.onChange = () => this.#changed();
  }

  get complete(): readonly ResticSnapshot[] {
    return this.#restic.snapshots.filter(({ tags }) => tags.includes("complete"));
  }

  /** The entries of `saved` that the repository still has. */
  get kept(): readonly Saved[] {
    const keys = new Set(this.complete.map(keyOf));
    return this.saved.filter(({ key }) => keys.has(key));
  }

  deleteByHand(snapshots: readonly ResticSnapshot[]): void {
    for (const snapshot of snapshots) this.#deletedByUser.add(keyOf(snapshot));
    this.#restic.forget(snapshots.map(({ id }) => id));
  }

  choose(fleet: string, content: string): void {
    this.#chosen.add(`${fleet} ${dataOf(content)}`);
  }

  /** Returns why `--backup latest` should not have turned `before` into `after`. `kept` is from before the command. */
  latestFault(fleet: string, kept: readonly Saved[], before: string, after: string): string | undefined {
    const live = kept.filter(({ host }) => !host.includes("side"));
    const ofData = live.filter(({ content }) => dataOf(content) === dataOf(after));
    const newest = ofData.findLast((one) => one.fleet === fleet) ?? ofData.at(-1);
    if (newest?.content !== after) return `the newest backup of that data has ${newest?.content}`;
    const isChosen = (content: string): boolean => this.#chosen.has(`${fleet} ${dataOf(content)}`);
    const own = live.filter((one) => one.fleet === fleet);
    if (dataOf(before) !== dataOf(after))
      return isChosen(before) && own.some(({ content }) => dataOf(content) === dataOf(before))
        ? "the user has chosen the present data, which has backups"
        : undefined;
    const previous = own.findLast(
      ({ host, volume, content }) =>
        host === newest.host &&
        volume === newest.volume &&
        ![dataOf(after), "empty"].includes(dataOf(content)),
    );
    return previous === undefined || isChosen(after)
      ? undefined
      : `the name meant ${previous.content} before, and no user has chosen the new data`;
  }

  #changed(): void {
    const known = new Set(this.saved.map(({ key }) => key));
    for (const snapshot of this.complete.filter((one) => !known.has(keyOf(one))))
      for (const [volume, files] of snapshot.volumes) {
        const { fleet, hostname: host } = snapshot;
        this.saved.push({ key: keyOf(snapshot), fleet, host, volume, content: contentOf(files) });
      }
    const kept = new Set(this.complete.map(keyOf));
    // A clone has the files of its source, but is other data.
    const groups = Map.groupBy(
      this.saved.filter(({ content }) => content !== "empty"),
      ({ fleet, host, content }) =>
        `${dataOf(content)} of ${fleet}${host.includes("side") ? ", cloned" : ""}`,
    );
    for (const [name, all] of groups) {
      const last = all.at(-1);
      // The backups of an emptied volume count for its data, but never displace the last one with files.
      const isEmptied = ({ fleet, volume, content }: Saved): boolean =>
        content === "empty" && all.some((one) => one.fleet === fleet && one.volume === volume);
      const newest = this.saved
        .filter((one) => all.includes(one) || isEmptied(one))
        .slice(-this.#keepOf(last?.fleet ?? ""));
      for (const { key, content } of all.filter((one) => one === last || newest.includes(one)))
        if (!kept.has(key) && !this.#deletedByUser.has(key)) {
          this.faults.push(`retention deleted ${content}, one of the last backups of ${name}: ${key}`);
          this.#deletedByUser.add(key);
        }
    }
  }
}
