/**
 * The record of the images that were loaded for the fleet. Every node holds the record, so a replica starts
 * without a lookup. No node synchronizes the record until the fleet's first load.
 */
import * as v from "valibot";
import type { LoadEntry } from "../../../core/directory/kinds/loaded-images.ts";
import type { Instant } from "../../../core/machine.ts";
import type { NodeId } from "../../../model/ids.ts";
import { canonicalReference } from "../../../model/images/image-name.ts";
import { advise } from "../../../model/problems/advice-text.ts";
import { ProblemError } from "../../../model/problems/problem.ts";
import { sha256Hex } from "../../../wire/encoding/digest.ts";
import { FleetRecord, type FleetRecordPorts } from "../../fleet/directory/fleet-record.ts";
import type { Membership } from "../../fleet/membership/membership.ts";
import { PersistedRecord } from "../../turn/persisted-record.ts";
import { covers, digestReference, isDeleted, LoadIndex, loadsMax } from "./load-index.ts";
import { neededLoads } from "./load-use.ts";

export interface LoadRecordPorts extends FleetRecordPorts {
  readonly membership: Membership;
  readonly recordChanged: () => void;
}

type Load = Pick<LoadEntry, "reference" | "digest" | "architecture" | "sizeBytes" | "namespaces">;

const writeAttemptsMax = 3;

const idOf = ({ slot, version, loadedAtMs }: LoadEntry): string => `${slot} ${version} ${loadedAtMs}`;

export class LoadRecord {
  readonly #ports: LoadRecordPorts;
  readonly #record: FleetRecord<"loaded-images">;
  readonly #storedOverrides: PersistedRecord<Record<string, number>>;
  /** For each tag that was also loaded for this node alone, the tag's newest version at that time. */
  #overrides: Record<string, number> = {};
  #index = new LoadIndex([]);
  readonly #overwritten: LoadEntry[] = [];
  /** When this run of the agent first saw each load, by `idOf`. */
  #knownSince: ReadonlyMap<string, Instant> = new Map();
  #isGossiped = false;

  constructor(ports: LoadRecordPorts) {
    this.#ports = ports;
    const isUsed = (): boolean => this.#isUsed();
    this.#record = new FleetRecord(ports, { kind: "loaded-images", subject: "the loaded images", isUsed });
    this.#record.listen(() => {
      this.#overwritten.push(
        ...this.#index.entries.filter(({ slot, digest }) => this.#record.get(slot)?.digest !== digest),
      );
      this.#index = new LoadIndex(this.#record.entries);
      this.#knownSince = new Map(
        this.#index.entries.map(idOf).map((id) => [id, this.#knownSince.get(id) ?? ports.clock.now()]),
      );
      ports.recordChanged();
    });
    this.#storedOverrides = new PersistedRecord(ports, {
      key: "local-loads",
      schema: v.record(v.string(), v.number()),
      subject: "the images loaded for this node alone",
    });
    ports.membership.listen((event) => {
      if ("member" in event && event.member.meta.hasLoadedImages === true) this.#isGossiped = true;
    });
  }

  async start(): Promise<void> {
    this.#overrides = (await this.#storedOverrides.read()) ?? {};
    await this.#record.start();
  }

  close(): void {
    this.#record.close();
  }

  get index(): LoadIndex {
    return this.#index;
  }

  get hasCaughtUp(): boolean {
    return this.#record.hasCaughtUp;
  }

  /** Returns a lower bound of the load's age that depends on no wall clock. */
  knownForMs(load: LoadEntry): number {
    const now = this.#ports.clock.now();
    return now - (this.#knownSince.get(idOf(load)) ?? now);
  }

  /** Returns the loads that were overwritten since the last call, unless another load has the same image. */
  takeForgotten(): readonly LoadEntry[] {
    return this.#overwritten
      .splice(0)
      .filter((entry) => this.#index.loadsOf(digestReference(entry)).length === 0);
  }

  /** Synchronizes with the directory nodes, if the fleet has ever loaded an image. */
  async read(): Promise<void> {
    if (this.#isUsed()) await this.#record.read();
  }

  /** Like `read`, but only on a node that has not synchronized since its start. */
  async catchUp(): Promise<void> {
    if (!this.hasCaughtUp) await this.read();
  }

  /**
   * Points the tag to an image that this node has. `pinned` returns the images that deployments need,
   * and rejects if they are unknown.
   */
  async add(load: Load, isBuild: boolean, pinned: () => Promise<readonly string[]>): Promise<LoadEntry> {
    await this.#record.read();
    // A pin still finds a deleted load, and would get the new copies for that load's namespaces.
    const deleted = this.#index
      .loadsOf(digestReference(load))
      .filter((one) => isDeleted(one) && !covers(load, one));
    if (deleted.length > 0) await this.setNamespaces(deleted, () => []);
    // The responses to a broadcast may reveal a load with a higher version.
    for (let attempt = 0; attempt < writeAttemptsMax; attempt += 1) {
      const same = this.#currentLike(load);
      const written = same ?? (await this.#newEntry(load, pinned));
      const loadedAtMs = isBuild ? (same?.loadedAtMs ?? 0) : Math.floor(this.#ports.clock.wallMs());
      // A removal that this node has not received yet must not remove a repeated load.
      const isRepeated = !isBuild && same !== undefined && same === this.#index.loadsOf(load.reference)[0];
      const version = isRepeated ? this.#nextVersion() : written.version;
      await this.#write([{ ...written, version, loadedAtMs, revision: written.revision + 1 }]);
      const entry = this.#currentLike(load);
      if (entry !== undefined) return entry;
    }
    throw new ProblemError({
      code: "conflict",
      message: `another image was loaded as ${load.reference} at the same time, and took precedence`,
      next: "run the command again to replace that image",
    });
  }

  /** Ends the use of the loads for their tag. Their holders keep the images. */
  async withdraw(loads: readonly LoadEntry[]): Promise<void> {
    await this.#write(loads.map((entry) => ({ ...entry, isRemoved: true })));
  }

  async remove(loads: readonly LoadEntry[]): Promise<void> {
    await this.withdraw(loads.map((entry) => ({ ...entry, holders: [], revision: entry.revision + 1 })));
  }

  async setHolders({ slot, version }: LoadEntry, holders: readonly NodeId[]): Promise<void> {
    const entry = this.#record.get(slot);
    if (entry?.version !== version || entry.holders.toSorted().join() === holders.toSorted().join()) return;
    await this.#write([{ ...entry, holders, revision: entry.revision + 1 }]);
  }

  async setNamespaces(
    loads: readonly LoadEntry[],
    of: (load: LoadEntry) => readonly string[],
  ): Promise<void> {
    await this.#write(loads.map((load) => ({ ...load, namespaces: of(load), revision: load.revision + 1 })));
  }

  /** Returns whether this node's own image of that name was loaded after the fleet's. */
  isOverridden(tag: string): boolean {
    const version = this.#overrides[canonicalReference(tag)];
    return version !== undefined && version === this.#index.loadsOf(tag)[0]?.version;
  }

  async setOverridden(tag: string, isOverridden: boolean): Promise<void> {
    const [newest] = this.#index.loadsOf(tag);
    if (newest === undefined || this.isOverridden(tag) === isOverridden) return;
    const key = canonicalReference(tag);
    const others = Object.entries(this.#overrides).filter(([one]) => one !== key && this.isOverridden(one));
    this.#overrides = { ...Object.fromEntries(others), ...(isOverridden ? { [key]: newest.version } : {}) };
    await this.#storedOverrides.save(this.#overrides);
  }

  #isUsed(): boolean {
    return this.#isGossiped || this.#index.entries.length > 0;
  }

  async #write(entries: readonly LoadEntry[]): Promise<void> {
    await this.#record.broadcast(entries);
    await this.#record.save();
  }

  /** Returns the entry of the same image and namespaces, unless a later load has replaced it in any of them. */
  #currentLike(load: Load): LoadEntry | undefined {
    const last = this.#index
      .currentOf(load.reference)
      .find((one) => one.architecture === load.architecture && (covers(one, load) || covers(load, one)));
    return last?.digest === load.digest && covers(last, load) && covers(load, last) ? last : undefined;
  }

  #nextVersion(): number {
    const times = this.#index.entries.map(({ version, loadedAtMs }) => Math.max(version, loadedAtMs) + 1);
    return Math.max(Math.floor(this.#ports.clock.wallMs()), ...times);
  }

  async #obsoleteSlot(load: Load, pinned: () => Promise<readonly string[]>): Promise<string | undefined> {
    if (this.#index.obsolete(load).length === 0) return undefined;
    try {
      const references = await pinned();
      const needed = neededLoads(this.#index, references);
      return this.#index.obsolete(load).find((entry) => !needed.has(entry))?.slot;
    } catch (error) {
      if (error instanceof ProblemError && this.#index.entries.length < loadsMax) return undefined;
      throw error;
    }
  }

  async #newEntry(
    load: Load,
    pinned: () => Promise<readonly string[]>,
  ): Promise<Omit<LoadEntry, "loadedAtMs">> {
    const { peers } = this.#ports;
    const obsolete = await this.#obsoleteSlot(load, pinned);
    const { entries } = this.#index;
    const version = this.#nextVersion();
    const slot =
      obsolete ??
      (entries.length < loadsMax ? sha256Hex(`${peers.self} ${version}`).slice(0, 32) : undefined);
    if (slot === undefined)
      throw new ProblemError({
        code: "conflict",
        message: `${load.reference} was loaded on this node only: the fleet has ${loadsMax} loaded images, which is the limit`,
        ...advise`remove the ones that you no longer need, and load it again; ${{ kind: "list-images" }} lists them`,
      });
    return { ...load, slot, version, isRemoved: false, holders: [peers.self], revision: 0 };
  }
}
