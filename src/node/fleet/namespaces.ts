/**
 * The fleet's namespaces, and whether each is open (reachable from other namespaces) or closed.
 *
 * Each namespace is an entry in a single directory record. Publishing a deployment's record also adds an
 * entry for its namespace, unless one exists. A node keeps every entry that it has received, also on disk. An
 * entry that a directory node lacks is not treated as removed, because that directory node may just be
 * partitioned from the others. The namespace record is not a `FleetRecord`, because its RPC and stored format
 * predate that class and must stay compatible.
 */
import type { NamespacesApi } from "../../api/namespaces.ts";
import type { IndexEntry } from "../../core/directory/kinds/deployment-index.ts";
import { firstEntryOf, toggled, type NamespaceEntry } from "../../core/directory/kinds/namespaces.ts";
import { kinds } from "../../core/directory/kinds/table.ts";
import { advise } from "../../model/problems/advice-text.ts";
import type { CohortRecord } from "../../model/cohort/cohort-record.ts";
import type { NodeId } from "../../model/ids.ts";
import type { NamespaceChange, NamespaceView } from "../../model/network/network-views.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import type { Problem } from "../../model/problems/problem.ts";
import { methods } from "../../wire/rpc/methods.ts";
import { namespaceNumberOf, sha256Hex } from "../../wire/encoding/digest.ts";
import { knownNamespacesSchema, type KnownNamespaces } from "../../wire/cohort/directory.ts";
import type { Peers } from "../peers/peers.ts";
import { PersistedRecord, type PersistedRecordPorts } from "../turn/persisted-record.ts";
import type { Directory } from "./directory/directory.ts";
import { indexEntryOf, indexRefOf, namespacesRef } from "./directory/cohort-records.ts";
import { KnownEntries } from "./directory/known-entries.ts";
import type { Membership } from "./membership/membership.ts";
import { namespacesIn } from "./directory/legacy/records.ts";
import { isDeployment } from "../../model/deployment/workload.ts";
import { FleetRecord, type Confirmations, type FleetRecordPorts } from "./directory/fleet-record.ts";
import { inBatches } from "./directory/forwarder.ts";
import { isHolderName } from "../../format/volume-names.ts";

/** Maximum time until all nodes have a change: one poll interval plus the response time. */
export const propagationMs = 10_000;
const pollIntervalMs = 8_000;
/**
 * How long the result "no such namespace" is cached. The cache is needed because most names that replicas
 * look up in DNS are not namespaces. A new namespace is found after at most this time.
 */
const negativeCacheMs = 2_000;
/**
 * How long a true result of `isInUse` is cached. The time can be long, because a namespace stays in use for a
 * day after its last deployment is deleted.
 */
const inUseMs = 600_000;
/** Poll interval until the first response. */
const initialPollIntervalMs = 500;
const requestTimeoutMs = 1_000;
const attemptsMax = 5;

export interface NamespacesPorts extends PersistedRecordPorts {
  readonly peers: Pick<Peers, "self" | "handle" | "call">;
  readonly directory: Pick<Directory, "get" | "put" | "heldEntries" | "listen" | "directoryNodesOf">;
  /** The cohorts that this node is a member of. */
  readonly cohortMembers: { allCreated(): Promise<readonly { readonly record: CohortRecord }[]> };
  readonly membership: Pick<Membership, "isSettled">;
}

type Known = KnownEntries<NamespaceEntry>;

/** With a partial view, a `FleetRecord` spreads and stores the entries, so that no node polls the directory. */
export function namespacesRecord(ports: FleetRecordPorts): FleetRecord<"namespaces"> | undefined {
  const options = { kind: "namespaces", subject: "the fleet's namespaces" } as const;
  return ports.discovery.isPartial ? new FleetRecord(ports, options) : undefined;
}

export class Namespaces implements NamespacesApi {
  readonly #ports: NamespacesPorts;
  readonly #fleetRecord: FleetRecord<"namespaces"> | undefined;
  readonly #record: PersistedRecord<KnownNamespaces>;
  /**
   * The namespace entries. Undefined until this or an earlier agent run has received the directory record.
   */
  #known: Known | undefined;
  #open = "";
  #readAt = -Infinity;
  #reading: Promise<void> | undefined;
  /** Cached `isInUse` results, for known namespaces only. */
  readonly #uses = new Map<string, { readonly response: Promise<boolean>; until: number }>();
  readonly #listeners: (() => void)[] = [];
  #cancel = (): void => {};
  #isClosed = false;

  constructor(ports: NamespacesPorts, fleetRecord?: FleetRecord<"namespaces">) {
    this.#ports = ports;
    this.#fleetRecord = fleetRecord;
    fleetRecord?.listen(() => this.#merge(fleetRecord.entries));
    this.#record = new PersistedRecord(ports, {
      key: "known-namespaces",
      schema: knownNamespacesSchema,
      subject: "the fleet's namespaces",
    });
    const { peers, directory } = ports;
    peers.handle(methods.namespaces, (from, { digest }) => {
      const versions = [...directory.heldEntries(namespacesRef)];
      return digestOfNamespaces(versions) === digest ? {} : { versions };
    });
  }

  async start(): Promise<void> {
    const { directory } = this.#ports;
    const remembered = await this.#record.read();
    if (remembered !== undefined) this.#merge(namespacesIn(remembered));
    if (this.#fleetRecord !== undefined) await this.#fleetRecord.start();
    directory.listen(namespacesRef.key, () => {
      if (this.#known !== undefined) this.#learn(directory.heldEntries(namespacesRef));
    });
    this.#schedulePoll(this.#ports.clock.now());
  }

  close(): void {
    this.#isClosed = true;
    this.#record.close();
    this.#fleetRecord?.close();
    this.#cancel();
  }

  /** Fetches the namespaces if none are known yet. */
  async ensureLoaded(): Promise<void> {
    if (this.#known === undefined) await this.#read().catch(() => {});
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
    if (this.#known === undefined || this.#ports.clock.now() >= this.#readAt + negativeCacheMs)
      await this.#read().catch((error: unknown) => {
        if (this.#known === undefined) throw error;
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
    return this.#known && openOf(this.#known);
  }

  /**
   * Registers a new namespace as closed, before its first deployment is created. Returns an error if the name
   * cannot be used.
   */
  async admit(namespace: string): Promise<Problem | undefined> {
    if (this.#knows(namespace)) return undefined;
    await this.#read();
    if (this.#knows(namespace)) return undefined;
    const [collision] = this.#colliding(namespace);
    if (collision !== undefined)
      return {
        code: "conflict",
        message: `the namespace ${namespace} cannot be created: its name hashes to the same network ID as ${collision}, so their traffic could not be isolated (there are 65,535 IDs)`,
        next: "choose another name for the namespace",
      };
    // Do not await the publication: the entry is sent to the directory nodes before the deployment's record
    // anyway, and is stored on this node's disk.
    this.#change(toggled(firstEntryOf(namespace))).catch((error: unknown) => {
      this.#ports.logger.warn("failed to record a namespace in the fleet's directory", {
        namespace,
        error: String(error),
      });
    });
    return undefined;
  }

  async list(): Promise<readonly NamespaceView[]> {
    await this.#read();
    const { directory, cohortMembers } = this.#ports;
    const own = (await cohortMembers.allCreated()).map(({ record }) => record);
    const views = await inBatches(
      { isPartial: this.#fleetRecord !== undefined },
      this.#known?.all ?? [],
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

  async set(namespace: string, isOpen: boolean): Promise<Outcome<NamespaceChange, Problem>> {
    await this.#read();
    let confirmations: Confirmations | undefined;
    for (let attempt = 0; attempt < attemptsMax; attempt++) {
      const entry = this.#known?.get(namespace);
      if (entry === undefined) return refused(await this.#unknown(namespace));
      if (entry.isOpen === isOpen) {
        const colliding = isOpen ? [] : this.#colliding(namespace);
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
      confirmations = await this.#change(toggled(entry));
    }
    return refused({
      code: "conflict",
      message: `other requests are changing the network isolation of the namespace ${namespace} at the same time`,
      ...advise`check its current state with ${{ kind: "list-namespaces" }}`,
    });
  }

  #knows(namespace: string): boolean {
    return this.#known?.get(namespace) !== undefined;
  }

  /**
   * Returns the other namespaces whose names hash to the same 16-bit network ID (`namespaceNumberOf`).
   * `admit` prevents new collisions, but namespaces that an older release created may collide.
   */
  #colliding(namespace: string): readonly string[] {
    const number = namespaceNumberOf(namespace);
    const others = (this.#known?.all ?? []).map(({ name }) => name).filter((other) => other !== namespace);
    return others.filter((other) => namespaceNumberOf(other) === number);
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

  async #change(entry: NamespaceEntry): Promise<Confirmations | undefined> {
    return (await Promise.all([this.#publish(entry), this.#fleetRecord?.broadcast([entry])]))[1];
  }

  async #publish(entry: NamespaceEntry): Promise<void> {
    const entered = this.#ports.directory.put(namespacesRef, entry);
    this.#learn([entry]);
    this.#learn(await entered);
  }

  /** Reads the record from all directory nodes. */
  #read(): Promise<void> {
    this.#reading ??= this.#ports.directory
      .get(namespacesRef)
      .then(({ entries, isComplete }) => {
        if (entries.length > 0 || isComplete) this.#learn(entries);
      })
      .finally(() => {
        this.#readAt = this.#ports.clock.now();
        this.#reading = undefined;
      });
    return this.#reading;
  }

  #learn(found: readonly NamespaceEntry[]): void {
    this.#merge(found);
    if (this.#fleetRecord !== undefined) return this.#fleetRecord.merge(found);
    this.#record.saveInBackground(() => this.#known && [...this.#known.all]);
  }

  #merge(found: readonly NamespaceEntry[]): void {
    const isFirst = this.#known === undefined;
    const known = (this.#known ??= new KnownEntries(kinds.namespaces));
    known.mergeAll(found);
    const open = openOf(known).join();
    if (open === this.#open && !isFirst) return;
    this.#open = open;
    for (const listener of this.#listeners) listener();
  }

  #schedulePoll(when: number): void {
    const { clock, logger } = this.#ports;
    if (this.#isClosed) return;
    this.#cancel = clock.at(when, () => {
      void this.#poll()
        .catch((error: unknown) => {
          logger.debug("failed to poll namespaces", { error: String(error) });
          return pollIntervalMs;
        })
        .then((pauseMs) => this.#schedulePoll(clock.now() + pauseMs));
    });
  }

  /**
   * Polls once, and resolves with the delay until the next poll. To scale to a thousand nodes, each node
   * queries a single directory node, and keeps to that one while it is alive. The response is a few bytes if
   * nothing has changed.
   */
  async #poll(): Promise<number> {
    const { directory, membership, peers } = this.#ports;
    if (!membership.isSettled) return initialPollIntervalMs;
    if (this.#known === undefined) {
      await this.#read();
      return initialPollIntervalMs;
    }
    const held = directory.heldEntries(namespacesRef);
    const directoryNodes = directory.directoryNodesOf(namespacesRef.key);
    if ((held.length > 0 || this.#fleetRecord !== undefined) && directoryNodes.includes(peers.self)) {
      await this.#compare(held);
      return pollIntervalMs;
    }
    if (this.#fleetRecord !== undefined) return pollIntervalMs;
    const directoryNode = directoryNodes[Number.parseInt(peers.self.slice(0, 8), 16) % directoryNodes.length];
    const news = await this.#fetchChanges(directoryNode, this.#known);
    if (news === undefined) await this.#read();
    else if (news !== "none") await this.#compare(news);
    return pollIntervalMs;
  }

  /**
   * Merges a directory node's entries (`held`), and publishes the local entries that `held` lacks. The node
   * that first wrote such an entry may have reached no directory node, or may have died before it could.
   */
  async #compare(held: readonly NamespaceEntry[]): Promise<void> {
    const missing = this.#known?.missingFrom(held) ?? [];
    this.#learn(held);
    for (const entry of missing) await this.#publish(entry);
  }

  /**
   * Fetches a directory node's entries if they differ from `known`. Returns undefined if it does not respond.
   */
  async #fetchChanges(
    directoryNode: NodeId | undefined,
    known: Known,
  ): Promise<readonly NamespaceEntry[] | "none" | undefined> {
    if (directoryNode === undefined) return undefined;
    const { peers } = this.#ports;
    const request = { digest: digestOfNamespaces(known.all) };
    return peers.call(directoryNode, methods.namespaces, request, requestTimeoutMs).then(
      ({ versions }) => (versions === undefined ? "none" : namespacesIn(versions)),
      () => undefined,
    );
  }
}

/** Returns a digest that is equal on two nodes with the same entries. */
function digestOfNamespaces(entries: readonly NamespaceEntry[]): string {
  return sha256Hex(entries.map(kinds.namespaces.text).toSorted().join("\n")).slice(0, 32);
}

/** Returns the names of the deployments that exist according to the winning entry for each name. */
function presentIn(entries: readonly IndexEntry[]): readonly string[] {
  const byName = Map.groupBy(
    entries.filter((entry) => isDeployment(entry)),
    ({ name }) => name,
  );
  return [...byName].flatMap(([name, same]) => (same.reduce(kinds.index.merge).isPresent ? name : []));
}

function openOf(known: Known): readonly string[] {
  return known.all.filter(({ isOpen }) => isOpen).map(({ name }) => name);
}
