/**
 * The driver of the directory state machine. The directory is the fleet's distributed hash table: each record
 * is stored on the directory nodes of its key.
 */
import type { ClaimOutcome } from "../../../core/directory/claims.ts";
import { DirectoryMachine } from "../../../core/directory/machine.ts";
import {
  directoryDefaults,
  type DirectoryEffect,
  type DirectoryInput,
} from "../../../core/directory/protocol.ts";
import type { IndexEntry } from "../../../core/directory/kinds/deployment-index.ts";
import type { Entries, RecordKind } from "../../../core/directory/kinds/table.ts";
import {
  entriesIn,
  entriesMax,
  isNews,
  recordOf,
  type DirectoryRecord,
  type RecordRef,
} from "../../../core/directory/record.ts";
import { rowsOf } from "../../../core/directory/rows.ts";
import { createRng } from "../../../core/rng.ts";
import type { Charter } from "../../../model/cohort/charter.ts";
import type { DeploymentId, NodeId } from "../../../model/ids.ts";
import { ProblemError } from "../../../model/problems/problem.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { Logger } from "../../../ports/logger.ts";
import type { Store, StoreWrite } from "../../../ports/store.ts";
import { decodeAs, encode } from "../../../wire/encoding/codec.ts";
import {
  documentIndexRefOf,
  charterRecordOf,
  indexRefOf,
  namespacesRef,
  recordsOf,
  storeIndexRefOf,
} from "./charter-records.ts";
import { eitherMessageSchema, withNewRefs } from "./legacy/messages.ts";
import { eitherRecordSchema } from "./legacy/records.ts";
import { migrateRows } from "./legacy/rows.ts";
import { MachineLane } from "../../turn/machine-lane.ts";
import type { Peers } from "../../peers/peers.ts";
import { readableRecords } from "../../turn/stored-records.ts";
import type { Turn, Work } from "../../turn/turn.ts";
import { withTimeout } from "../../turn/with-timeout.ts";

/** Throws if too few nodes have responded to the read of an index. */
export type IndexCheck = (key: string, respondents: readonly NodeId[]) => void;

export const directoryChannel = "directory";

export interface DirectoryPorts {
  readonly turn: Turn;
  readonly clock: Clock;
  readonly store: Store;
  readonly logger: Logger;
  readonly peers: Peers;
  /** Called when a deployment's record on this node is superseded by the record of another lineage. */
  readonly deposed: (loser: Charter, winner: Charter) => void;
}

/**
 * The state machine responds within this time even if its peers do not. The exception is a local database
 * that refuses commits.
 */
const responseTimeoutMs = 2_000;
const stuckTimeoutMs = 1_000;

/** The result of reading a record from its directory nodes. */
export interface Found<Entry> {
  /** Includes tombstones. Empty if no responding directory node has the record. */
  readonly entries: readonly Entry[];
  /** True if all directory nodes responded. */
  readonly isComplete: boolean;
  readonly respondents: readonly NodeId[];
}

export interface LookedUp {
  readonly charter: Charter | undefined;
  /** The nodes that responded. */
  readonly respondents: readonly NodeId[];
}

/**
 * The result of `claimEntry`. `entry` is the entry that may be published: the caller's own, or that of an
 * earlier claim.
 */
export interface Claimed<Entry> {
  readonly entry: Entry;
  /** True if every directory node confirmed the result. */
  readonly isCertain: boolean;
}

type Reply = Extract<DirectoryEffect, { readonly kind: "reply" }>;

export class Directory {
  readonly #ports: DirectoryPorts;
  readonly #machine: DirectoryMachine;
  readonly #lane: MachineLane<DirectoryInput, DirectoryEffect>;
  readonly #gets = new Map<number, (reply: Reply) => void>();
  readonly #puts = new Map<number, (record: DirectoryRecord | undefined) => void>();
  readonly #claims = new Map<number, (outcome: ClaimOutcome) => void>();
  readonly #listeners = new Map<string, () => void>();
  #nextRequest = 1;
  /** The extra timeout for high-latency links that was last passed to the state machine. */
  #leewayMs = 0;

  constructor(ports: DirectoryPorts, options: { readonly self: NodeId; readonly seed: number }) {
    this.#ports = ports;
    this.#machine = new DirectoryMachine(
      { id: options.self, rng: createRng(options.seed) },
      directoryDefaults,
    );
    this.#lane = new MachineLane(ports, {
      machine: this.#machine,
      timeout: { kind: "timeout" },
      work: (effect) => this.#work(effect),
    });
  }

  async start(): Promise<void> {
    const { turn } = this.#ports;
    const stored = await readableRecords(this.#ports, "directory", eitherRecordSchema);
    const { records, rewritten, obsoleteKeys } = migrateRows(stored);
    const writes = [...obsoleteKeys.map(deletionOf), ...rewritten.flatMap(writesOf)];
    // Write through the turn, which retries a failed commit and orders it before the state machine's own
    // writes. A legacy row therefore cannot remain on disk after its record is deleted.
    if (writes.length > 0) turn.enqueue(() => turn.runEffects(this.#lane, [{ kind: "write", writes }]));
    this.#lane.feed({ kind: "start", records });
  }

  close(): void {
    this.#lane.close();
  }

  liveChanged(live: readonly NodeId[]): void {
    this.#lane.feed({ kind: "members-changed", live });
  }

  receive(from: NodeId, payload: Uint8Array): void {
    const message = decodeAs(eitherMessageSchema, payload);
    const held = (ref: RecordRef): DirectoryRecord | undefined => this.#machine.held(ref);
    this.#lane.feedWith(() => ({ kind: "message", from, message: withNewRefs(message, held) }));
  }

  /** Reads a record from its directory nodes. */
  async get<K extends RecordKind>({ kind, key }: RecordRef<K>): Promise<Found<Entries[K]>> {
    const { record, isComplete, respondents } = await this.#request(this.#gets, (requestId) =>
      this.#lane.feed({ kind: "get", requestId, ref: { kind, key } }),
    );
    return { entries: entriesIn(kind, record), isComplete, respondents };
  }

  /**
   * Merges one entry into a record on its directory nodes, and resolves with the entries known locally
   * afterwards.
   */
  async put<K extends RecordKind>(ref: RecordRef<K>, entry: Entries[K]): Promise<readonly Entries[K][]> {
    return entriesIn(ref.kind, await this.#put(recordOf<RecordKind>(ref, [entry])));
  }

  /** Like `put`, but merges all entries of a record in a single operation. */
  async putAll(record: DirectoryRecord): Promise<void> {
    await this.#put(record);
  }

  /**
   * Claims the right to publish a record's first entry of an epoch, so that only one of several concurrent
   * creators wins. Resolves to undefined if the directory nodes took too long.
   */
  async claimEntry<K extends RecordKind>(
    ref: RecordRef<K>,
    own: Entries[K],
  ): Promise<Claimed<Entries[K]> | undefined> {
    const { clock } = this.#ports;
    const requestedAt = clock.now();
    const { record, isCertain } = await this.#request(this.#claims, (requestId) =>
      this.#lane.feed({ kind: "claim", requestId, record: recordOf<RecordKind>(ref, [own]) }),
    );
    const [entry] = entriesIn(ref.kind, record);
    // A claim expires after `claimMs`. If the response is late, the directory nodes may already have granted
    // another claim.
    const isLate = clock.now() - requestedAt > directoryDefaults.claimMs / 2;
    return isLate || entry === undefined ? undefined : { entry, isCertain };
  }

  /** Returns the locally stored entries, without any network call. */
  heldEntries<K extends RecordKind>(ref: RecordRef<K>): readonly Entries[K][] {
    return entriesIn(ref.kind, this.#machine.held(ref));
  }

  /**
   * Returns the deployment's directory record from local storage, without any network call. Normally only the
   * deployment's directory nodes store that record.
   */
  held(deployment: DeploymentId): Charter | undefined {
    return this.heldEntries({ kind: "charter", key: deployment })[0];
  }

  /** Returns the deployment records for which this node is a directory node. */
  guarded(): readonly Charter[] {
    const { self } = this.#ports.peers;
    return this.#machine
      .records()
      .flatMap((record) => entriesIn("charter", record))
      .filter(({ deployment }) => this.#machine.directoryNodesOf(deployment).includes(self));
  }

  /** Returns true if the local copy of the namespace's index has no capacity for another deployment. */
  isFull(namespace: string): boolean {
    const entries = this.heldEntries(indexRefOf(namespace));
    return entries.length >= entriesMax * 0.9 && idsIn(entries).length >= entriesMax * 0.9;
  }

  async charterOf(deployment: DeploymentId): Promise<Charter | undefined> {
    return (await this.get({ kind: "charter", key: deployment })).entries[0];
  }

  /** Like `charterOf`, but also returns the nodes that responded. */
  async lookUp(deployment: DeploymentId): Promise<LookedUp> {
    const { entries, respondents } = await this.get({ kind: "charter", key: deployment });
    return { charter: entries[0], respondents };
  }

  /** Calls `claimEntry` for a deployment record. */
  async claim(
    charter: Charter,
  ): Promise<{ readonly charter: Charter; readonly isCertain: boolean } | undefined> {
    const claimed = await this.claimEntry({ kind: "charter", key: charter.deployment }, charter);
    return claimed && { charter: claimed.entry, isCertain: claimed.isCertain };
  }

  /** Releases a claim that will not be published. */
  unclaim(charter: Charter): void {
    this.#lane.feed({ kind: "unclaim", record: charterRecordOf(charter) });
  }

  /** Publishes a deployment record in the background, if it differs from the local copy. */
  announce(charter: Charter): void {
    if (this.#changedRecords(charter).length > 0) this.#warnOnFailure(this.publish(charter), charter);
  }

  /**
   * Publishes a deployment record. Resolves with the record that the directory nodes hold afterwards, which
   * may be a newer one.
   */
  async publish(charter: Charter): Promise<Charter> {
    const others = this.#changedRecords(charter).filter(({ kind }) => kind !== "charter");
    const [record] = await Promise.all([
      this.#put(charterRecordOf(charter)),
      ...others.map((one) => this.#put(one)),
    ]);
    return entriesIn("charter", record)[0] ?? charter;
  }

  /**
   * Resolves once the responding directory nodes have the deployment's record and index entry. Unlike
   * `publish`, always sends both, even if the local copies are up to date.
   */
  async confirm(charter: Charter): Promise<void> {
    await Promise.all(recordsOf(charter).map((record) => this.#put(record)));
  }

  /**
   * Returns those of the deployment's directory records that differ from the local copies. An unchanged
   * record need not be published, because the state machine already replicates the local copy.
   */
  #changedRecords(charter: Charter): readonly DirectoryRecord[] {
    return recordsOf(charter).filter((record) => {
      const held = this.#machine.held(record);
      return held === undefined || isNews(held, record);
    });
  }

  #warnOnFailure(publishing: Promise<unknown>, { group }: Charter): void {
    publishing.catch((error: unknown) => {
      this.#ports.logger.warn("failed to publish a deployment's directory record", {
        group,
        error: String(error),
      });
    });
  }

  /** Returns the IDs of all deployments in a namespace, or in all namespaces. */
  async deploymentsOf(namespace: string | undefined, check?: IndexCheck): Promise<readonly DeploymentId[]> {
    return idsIn(await this.#indexed(namespace, indexRefOf, check));
  }

  /** Like `deploymentsOf`, for stores. */
  async storesOf(
    namespace: string | undefined,
    isWanted: (entry: IndexEntry) => boolean = () => true,
  ): Promise<readonly DeploymentId[]> {
    return idsIn((await this.#indexed(namespace, storeIndexRefOf)).filter(isWanted));
  }

  /** Like `deploymentsOf`, for documents. */
  async documentsOf(namespace: string | undefined, check?: IndexCheck): Promise<readonly DeploymentId[]> {
    return idsIn(await this.#indexed(namespace, documentIndexRefOf, check));
  }

  async #indexed(
    namespace: string | undefined,
    refOf: typeof indexRefOf,
    check?: IndexCheck,
  ): Promise<readonly IndexEntry[]> {
    const read = async <K extends RecordKind>(ref: RecordRef<K>): Promise<readonly Entries[K][]> => {
      const { entries, respondents } = await this.get(ref);
      check?.(ref.key, respondents);
      return entries;
    };
    const namespaces = namespace === undefined ? await read(namespacesRef) : [{ name: namespace }];
    return (await Promise.all(namespaces.map(({ name }) => read(refOf(name))))).flat();
  }

  /** Calls `listener` when the local record under `key` changes. Each key has at most one listener. */
  listen(key: string, listener: () => void): void {
    this.#listeners.set(key, listener);
  }

  /** Returns the directory nodes of a key, nearest first. A larger `count` adds the next live nodes. */
  directoryNodesOf(key: string, count?: number): readonly NodeId[] {
    return this.#machine.directoryNodesOf(key, count);
  }

  async #put(record: DirectoryRecord): Promise<DirectoryRecord | undefined> {
    return this.#request(this.#puts, (requestId) => this.#lane.feed({ kind: "put", requestId, record }));
  }

  async #request<Reply>(
    waiting: Map<number, (reply: Reply) => void>,
    send: (requestId: number) => void,
  ): Promise<Reply> {
    const { leewayMs } = this.#ports.peers;
    if (leewayMs !== this.#leewayMs) this.#lane.feed({ kind: "leeway", leewayMs });
    this.#leewayMs = leewayMs;
    const requestId = this.#nextRequest++;
    const pendingReply = new Promise<Reply>((resolve) => {
      waiting.set(requestId, resolve);
      send(requestId);
    });
    const { clock, turn } = this.#ports;
    // A database that has refused one commit rarely accepts the next, so use a shorter timeout.
    const timeoutMs = turn.failure === undefined ? responseTimeoutMs + leewayMs : stuckTimeoutMs;
    return withTimeout(clock, timeoutMs, pendingReply, () => {
      waiting.delete(requestId);
      return new ProblemError({
        code: "internal",
        message: `this node cannot serve the request: ${turn.failure ?? "its disk is too slow"}`,
        next: "check the disk that holds this node's data directory, and use another node in the meantime",
      });
    });
  }

  #work(effect: DirectoryEffect): Work {
    switch (effect.kind) {
      case "persist":
        return { kind: "write", writes: writesOf(effect.record) };
      case "unpersist":
        return { kind: "write", writes: rowsOf(effect.record).map(({ key }) => deletionOf(key)) };
      case "send":
        return { kind: "do", run: () => this.#ports.peers.post(effect.to, directoryChannel, effect.message) };
      default:
        return { kind: "do", run: () => this.#runEffect(effect) };
    }
  }

  #runEffect(effect: Exclude<DirectoryEffect, { kind: "persist" | "unpersist" | "send" }>): void {
    switch (effect.kind) {
      case "put-done":
        this.#resolve(this.#puts, effect.requestId, effect.record);
        return;
      case "put-refused":
        this.#ports.logger.warn("this node refused to store a directory record", { reason: effect.reason });
        this.#resolve(this.#puts, effect.requestId, undefined);
        return;
      case "reply":
        this.#resolve(this.#gets, effect.requestId, effect);
        return;
      case "claim-done":
        this.#resolve(this.#claims, effect.requestId, effect);
        return;
      case "event":
        if (effect.event.kind === "record-changed") this.#listeners.get(effect.event.record.key)?.();
        if (effect.event.kind === "charter-deposed")
          this.#ports.deposed(effect.event.loser, effect.event.winner);
        return;
    }
  }

  #resolve<Reply>(waiting: Map<number, (reply: Reply) => void>, requestId: number, reply: Reply): void {
    // The state machine also responds to requests that have already timed out.
    waiting.get(requestId)?.(reply);
    waiting.delete(requestId);
  }
}

function writesOf(record: DirectoryRecord): readonly StoreWrite[] {
  return rowsOf(record).map((row) => ({
    kind: "put",
    table: "directory",
    key: row.key,
    value: encode(row.record),
  }));
}

function deletionOf(key: string): StoreWrite {
  return { kind: "delete", table: "directory", key };
}

function idsIn(index: readonly IndexEntry[]): readonly DeploymentId[] {
  return index.filter(({ isPresent }) => isPresent).map(({ id }) => id);
}
