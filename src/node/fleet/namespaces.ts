/** The fleet's namespaces: their network IDs, and whether each is open (reachable from other namespaces) or closed. */
import type { NamespacesApi } from "../../api/namespaces.ts";
import type { IndexEntry } from "../../core/directory/kinds/deployment-index.ts";
import {
  firstEntryOf,
  isFreed,
  toggled,
  withoutFreed,
  type NamespaceEntry,
} from "../../core/directory/kinds/namespaces.ts";
import { kinds } from "../../core/directory/kinds/table.ts";
import { advise } from "../../model/problems/advice-text.ts";
import type { CohortRecord } from "../../model/cohort/cohort-record.ts";
import type { NamespaceChange, NamespaceView } from "../../model/network/network-views.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import { withUnknownOutcome, type Problem } from "../../model/problems/problem.ts";
import { indexEntryOf, indexRefOf } from "./directory/cohort-records.ts";
import type { KnownEntries } from "./directory/known-entries.ts";
import { collisionLosers, namesWithIdOf, networkIdOf, withFreeId } from "./network-ids.ts";
import { isDeployment } from "../../model/deployment/workload.ts";
import type { Confirmations, FleetRecord } from "./directory/fleet-record.ts";
import { inBatches } from "./directory/forwarder.ts";
import { isHolderName } from "../../format/volume-names.ts";
import type { WaitingClient } from "../../api/writes.ts";
import { checkClient } from "../peers/deadlines.ts";
import { NamespaceRecord, propagationMs, type NamespaceRecordPorts } from "./directory/namespace-record.ts";

/**
 * How long the result "no such namespace" is cached. The cache is needed because most names that replicas
 * look up in DNS are not namespaces. A new namespace is found after at most this time.
 */
const negativeCacheMs = 2_000;
/**
 * How long a true result of `isInUse` is cached. The time can be long, because a namespace stays in use until it
 * is freed.
 */
const inUseMs = 600_000;
const attemptsMax = 5;
const noIds: ReadonlyMap<string, number> = new Map();
/** Leaves room for tombstones in the record. */
export const namespacesMax = 9_000;

export interface NamespacesPorts extends NamespaceRecordPorts {
  /** The cohorts that this node is a member of. */
  readonly cohortMembers: {
    all(): readonly { readonly record: CohortRecord }[];
    allCreated(): Promise<readonly { readonly record: CohortRecord }[]>;
  };
}

interface Derived {
  readonly existing: readonly NamespaceEntry[];
  readonly open: readonly string[];
  readonly networkIds: ReadonlyMap<string, number>;
  /** The namespaces that need another network ID. */
  readonly losers: readonly NamespaceEntry[];
}

export class Namespaces implements NamespacesApi {
  readonly #ports: NamespacesPorts;
  readonly #fleetRecord: FleetRecord<"namespaces"> | undefined;
  readonly #record: NamespaceRecord;
  readonly #known: KnownEntries<NamespaceEntry>;
  /** Undefined until this or an earlier agent run has received the directory record. */
  #derived: Derived | undefined;
  /** Cached `isInUse` results, for known namespaces only. */
  readonly #uses = new Map<string, { readonly response: Promise<boolean>; until: number }>();
  readonly #listeners: (() => void)[] = [];
  readonly #idListeners: (() => void)[] = [];

  constructor(ports: NamespacesPorts, fleetRecord?: FleetRecord<"namespaces">) {
    this.#ports = ports;
    this.#fleetRecord = fleetRecord;
    this.#record = new NamespaceRecord(ports, fleetRecord, {
      changed: (entries) => this.#entriesChanged(entries),
      polled: () => {
        this.#resolveCollision();
        return this.#keepUsed(true);
      },
    });
    this.#known = this.#record.known;
  }

  start(): Promise<void> {
    return this.#record.start();
  }

  close(): void {
    this.#record.close();
  }

  /** Fetches the namespaces if none are known yet. */
  async ensureLoaded(): Promise<void> {
    if (this.#derived === undefined) await this.#record.read().catch(() => {});
  }

  /** Reads the record if one of the namespaces is missing here. Never rejects. */
  async ensureKnown(names: readonly string[]): Promise<void> {
    // The first read may be one that began before the namespace was created.
    for (let reads = 0; reads < 2 && !names.every((name) => this.#knows(name)); reads++)
      await this.#record.read().catch(() => {});
  }

  /** Calls `listener` when `networkIds` or `open` may have changed. */
  listenForIds(listener: () => void): void {
    this.#idListeners.push(listener);
  }

  /** Calls `listener` when the set of open namespaces changes. */
  listen(listener: () => void): void {
    this.#listeners.push(listener);
  }

  /**
   * Returns whether the namespace exists. The result may be two seconds old. Rejects if the record has never
   * been received.
   */
  async has(namespace: string): Promise<boolean> {
    if (this.#knows(namespace)) return true;
    if (this.#fleetRecord?.hasCaughtUp === true) return false;
    if (this.#derived === undefined || this.#ports.clock.now() >= this.#record.readAt + negativeCacheMs)
      await this.#record.read().catch((error: unknown) => {
        if (this.#derived === undefined) throw error;
      });
    return this.#knows(namespace);
  }

  /**
   * Returns whether the namespace has a deployment, or the tombstone of a deleted one. Assumes true if the
   * directory nodes of the namespace's index do not respond. Rejects like `has`.
   */
  async isInUse(namespace: string): Promise<boolean> {
    const { clock, directory } = this.#ports;
    if (!(await this.has(namespace))) return false;
    const kept = this.#uses.get(namespace);
    if (kept !== undefined && clock.now() < kept.until) return kept.response;
    const response = directory.get(indexRefOf(namespace)).then(
      ({ entries, isComplete }) => {
        use.until = clock.now() + (entries.length > 0 ? inUseMs : negativeCacheMs);
        return entries.length > 0 || !isComplete;
      },
      () => true,
    );
    const use = { response, until: clock.now() + negativeCacheMs };
    this.#uses.set(namespace, use);
    return response;
  }

  /** The sorted names of the open namespaces, or undefined if the record has not been received. */
  get open(): readonly string[] | undefined {
    return this.#derived?.open;
  }

  /** The network ID of each namespace that has one. The same object is returned until an entry changes. */
  get networkIds(): ReadonlyMap<string, number> {
    return this.#derived?.networkIds ?? noIds;
  }

  /** The entries of all namespaces that are not freed. */
  get existing(): readonly NamespaceEntry[] {
    return this.#derived?.existing ?? [];
  }

  /** False while this node searches for its fleet, and so may have only its stored entries. */
  get isSettled(): boolean {
    return this.#ports.membership.isSettled;
  }

  /**
   * Registers a new namespace as closed, or renews an unused one, before a cohort or quota is created in it.
   * Returns an error if the name cannot be used. A restore passes `isOpen`, and is never refused.
   */
  async admit(namespace: string, { isOpen = false } = {}): Promise<Problem | undefined> {
    if (!this.#knows(namespace)) await this.#record.read();
    const known = this.#known.get(namespace);
    if (known !== undefined && !isFreed(known)) {
      if (known.stage !== undefined) this.#changeInBackground(this.#renewed(known));
      return undefined;
    }
    const wallMs = Math.floor(this.#ports.clock.wallMs());
    const wanted = isOpen ? firstEntryOf(namespace) : this.#renewed(known ?? firstEntryOf(namespace), wallMs);
    const entry = withFreeId(wanted, this.#known.all);
    const problem = isOpen ? undefined : this.#limitProblem(namespace);
    // The entry is sent to the directory nodes before the deployment's record, and is stored on this node's disk.
    if (problem === undefined) this.#changeInBackground(entry);
    return problem;
  }

  /** Resolves once the directory lists a namespace that this node knows. `admit` does not wait for that. */
  async confirm(namespace: string): Promise<void> {
    const entry = this.#known.get(namespace);
    if (entry !== undefined) await this.#record.publish(entry);
  }

  /** Marks or frees namespaces. Skips each entry that has changed since the caller got it from `existing`. */
  async setStage(entries: readonly NamespaceEntry[], stage: "unused" | "freed"): Promise<void> {
    const unchanged = entries.filter((entry) => this.#known.get(entry.name) === entry);
    // Below the horizon, a tombstone could be evicted before it spreads.
    const lowest = stage === "freed" ? this.#known.horizon + 1 : 0;
    await this.#record.changeAll(
      unchanged.map((entry) => ({ ...entry, stage, reopenings: Math.max(entry.reopenings, lowest) })),
    );
  }

  async list(): Promise<readonly NamespaceView[]> {
    await this.#record.read();
    const { directory, cohortMembers } = this.#ports;
    const own = (await cohortMembers.allCreated()).map(({ record }) => record);
    const views = await inBatches(
      { isPartial: this.#fleetRecord !== undefined },
      this.existing,
      async ({ name, isOpen }) => {
        const { entries } = await directory.get(indexRefOf(name));
        // Merge the directory's index with the records of this node's cohorts, because either may lag: a new
        // deployment reaches the directory late, and a cohort member keeps its record for a while after a
        // deletion.
        const here = own.filter(({ namespace }) => namespace === name).map(indexEntryOf);
        const names = presentIn([...entries, ...here]);
        const volumes = names.filter(isHolderName).length;
        return {
          name,
          isOpen,
          deployments: names.length - volumes,
          ...(volumes > 0 && { replicatedVolumes: volumes }),
        };
      },
    );
    // Hide closed namespaces without deployments, which behave like nonexistent ones.
    return views.filter(
      ({ isOpen, deployments, replicatedVolumes = 0 }) => isOpen || deployments + replicatedVolumes > 0,
    );
  }

  async set(
    namespace: string,
    isOpen: boolean,
    client: WaitingClient = {},
  ): Promise<Outcome<NamespaceChange, Problem>> {
    await this.#record.read();
    await checkClient(client);
    let confirmations: Confirmations | undefined;
    for (let attempt = 0; attempt < attemptsMax; attempt++) {
      const entry = this.#known.get(namespace);
      if (entry === undefined || isFreed(entry)) return refused(await this.#unknown(namespace));
      if (entry.isOpen === isOpen) {
        const colliding = isOpen ? [] : namesWithIdOf(entry, this.existing);
        const response = {
          name: namespace,
          isOpen,
          changed: attempt > 0,
          withinMs: propagationMs,
          ...confirmations,
        };
        return ok(colliding.length === 0 ? response : { ...response, alike: colliding });
      }
      // A concurrent change may win, so the next iteration checks the result.
      confirmations = await this.#record.change(toggled(entry));
    }
    return refused(
      withUnknownOutcome({
        code: "conflict",
        message: `other requests are changing the network isolation of the namespace ${namespace} at the same time`,
        ...advise`check its current state with ${{ kind: "list-namespaces" }}`,
      }),
    );
  }

  #knows(namespace: string): boolean {
    const entry = this.#known.get(namespace);
    return entry !== undefined && !isFreed(entry);
  }

  #limitProblem(namespace: string): Problem | undefined {
    if (this.existing.length < namespacesMax) return undefined;
    return {
      code: "conflict",
      message: `the namespace ${namespace} cannot be created: the fleet has reached its limit of ${namespacesMax} namespaces`,
      next: "close the namespaces that you no longer use, delete their deployments, stores, documents and quotas, and wait 20 minutes",
    };
  }

  /** Returns a closed entry in use that outranks every change that this node has seen. */
  #renewed({ stage: _stage, ...entry }: NamespaceEntry, lowest = 0): NamespaceEntry {
    return { ...entry, isOpen: false, reopenings: Math.max(lowest, this.#known.nextCounter) };
  }

  /**
   * Renews the namespaces of this node's cohorts if they are marked, freed or, with `addsMissing`, unknown. The
   * other side of a partition may have freed a namespace, or its creator may have died before it sent the entry.
   */
  async #keepUsed(addsMissing: boolean): Promise<void> {
    const records = this.#ports.cohortMembers.all().map(({ record }) => record);
    const names = new Set(records.filter(({ deleted }) => !deleted).map(({ namespace }) => namespace));
    if (addsMissing && names.values().some((name) => this.#known.get(name) === undefined))
      await this.#record.read();
    for (const name of names) {
      const known = this.#known.get(name);
      if (known === undefined ? !addsMissing : known.stage === undefined) continue;
      // A missing entry may exist elsewhere, so its replacement has the lowest counter.
      const entry = known === undefined ? toggled(firstEntryOf(name)) : this.#renewed(known);
      this.#changeInBackground(this.networkIds.has(name) ? entry : withFreeId(entry, this.#known.all));
    }
  }

  /** Gives another network ID to a namespace that shares one, after a partition or concurrent creations. */
  #resolveCollision(): void {
    const loser = this.#derived?.losers[0];
    if (loser !== undefined && this.isSettled) this.#changeInBackground(withFreeId(loser, this.#known.all));
  }

  async #unknown(namespace: string): Promise<Problem> {
    const names = (await this.list()).map(({ name }) => name);
    return {
      code: "not-found",
      message: `there is no namespace ${namespace}`,
      ...(names.length === 0
        ? { next: "a namespace is created with its first deployment" }
        : advise`${{ kind: "list-namespaces" }} lists the namespaces: ${names.slice(0, 5).join(", ")}${names.length > 5 ? " and others" : ""}`),
    };
  }

  #changeInBackground(entry: NamespaceEntry): void {
    this.#record.change(entry).catch((error: unknown) => {
      this.#ports.logger.warn("failed to record a namespace in the fleet's directory", {
        namespace: entry.name,
        error: String(error),
      });
    });
  }

  #entriesChanged(entries: readonly NamespaceEntry[]): void {
    const before = this.#derived;
    this.#derived = derive(entries);
    for (const name of this.#uses.keys()) if (!this.#knows(name)) this.#uses.delete(name);
    this.#resolveCollision();
    void this.#keepUsed(false);
    if (this.#derived.open.join() !== before?.open.join()) for (const listener of this.#listeners) listener();
    for (const listener of this.#idListeners) listener();
  }
}

/** Returns the names of the deployments that exist according to the winning entry for each name. */
function presentIn(entries: readonly IndexEntry[]): readonly string[] {
  const byName = Map.groupBy(
    entries.filter((entry) => isDeployment(entry)),
    ({ name }) => name,
  );
  return [...byName].flatMap(([name, same]) => (same.reduce(kinds.index.merge).isPresent ? name : []));
}

function derive(entries: readonly NamespaceEntry[]): Derived {
  const existing = withoutFreed(entries);
  const losers = collisionLosers(entries);
  const networkIds = new Map(entries.map((entry) => [entry.name, networkIdOf(entry)]));
  // Two namespaces in use keep sharing their ID until `#resolveCollision` gives the loser another.
  for (const { name, stage } of losers) if (stage !== undefined) networkIds.delete(name);
  const open = existing.filter(({ isOpen }) => isOpen).map(({ name }) => name);
  return { existing, open, networkIds, losers: withoutFreed(losers) };
}
