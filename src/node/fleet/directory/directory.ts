/**
 * The driver of the directory state machine. The directory is the fleet's distributed hash table: each record
 * is stored on the directory nodes of its key.
 */
import type { Claim } from "../../../core/bootstrap/protocol.ts";
import { DirectoryMachine } from "../../../core/directory/machine.ts";
import {
  directoryDefaults,
  type Copy,
  type DirectoryEffect,
  type DirectoryInput,
  type ClaimOutcome,
} from "../../../core/directory/protocol.ts";
import type { IndexEntry } from "../../../core/directory/kinds/deployment-index.ts";
import { recordSchema } from "../../../core/directory/kinds/record-schema.ts";
import { recordKinds, type Entries, type RecordKind } from "../../../core/directory/kinds/table.ts";
import {
  entriesIn,
  entriesMax,
  isChangedBy,
  mergeRecords,
  recordOf,
  type DirectoryRecord,
  type RecordRef,
} from "../../../core/directory/record.ts";
import { createRng } from "../../../core/rng.ts";
import type { CohortRecord } from "../../../model/cohort/cohort-record.ts";
import { isUp, type MemberRecord } from "../../../model/fleet/member.ts";
import type { DeploymentId, NodeId } from "../../../model/ids.ts";
import { ProblemError, withUnknownOutcome, type Problem } from "../../../model/problems/problem.ts";
import type { Logger } from "../../../ports/logger.ts";
import type { Store } from "../../../ports/store.ts";
import { directoryMessageSchemaOf } from "../../../wire/cohort/directory.ts";
import { decodeAs } from "../../../wire/encoding/codec.ts";
import {
  documentIndexRefOf,
  idsIn,
  directoryRecordOf,
  indexRefOf,
  recordsOf,
  storeIndexRefOf,
} from "./cohort-records.ts";
import {
  forward,
  forwarded,
  inBatches,
  routeTo,
  serveForwarded,
  type PutDone,
  type Reply,
  type ForwarderPorts,
} from "./forwarder.ts";
import { readIndexes } from "./read-indexes.ts";
import { loadDirectory, writesOf, type WriteEffect } from "./stored-directory.ts";
import { MachineLane } from "../../turn/machine-lane.ts";
import type { Turn, Work } from "../../turn/turn.ts";
import { withTimeout } from "../../turn/with-timeout.ts";
import type { IndexCheck, Witnessed, Found } from "./read-result.ts";

export const directoryChannel = "directory";
export const directoryMessageSchema = directoryMessageSchemaOf(recordKinds, recordSchema);

export interface DirectoryPorts extends ForwarderPorts {
  readonly turn: Turn;
  readonly store: Store;
  readonly logger: Logger;
}

/**
 * The state machine responds within this time even if its peers do not. The exception is a local database
 * that refuses commits.
 */
const responseTimeoutMs = 2_000;
const stuckTimeoutMs = 1_000;
const subscribeDelayMs = 50;

export interface LookedUp extends Witnessed {
  readonly record: CohortRecord | undefined;
  /** Set if the directory has no record, and `record` stands for this node's member of a deleted cohort. */
  readonly isOwnTombstone?: boolean;
}

/**
 * The result of `claimEntry`. `entry` is the entry that may be published: the caller's own, or that of an
 * earlier claim.
 */
export interface Claimed<Entry> {
  readonly entry: Entry;
  /** True if every directory node confirmed the result. */
  readonly isCertain: boolean;
  /** False if the entry is only reserved. */
  readonly isPublished: boolean;
}

export class Directory {
  readonly #ports: DirectoryPorts;
  readonly #machine: DirectoryMachine;
  readonly #lane: MachineLane<DirectoryInput, DirectoryEffect>;
  readonly #gets = new Map<number, (reply: Reply) => void>();
  readonly #puts = new Map<number, (done: PutDone | undefined) => void>();
  readonly #claims = new Map<number, (outcome: ClaimOutcome) => void>();
  readonly #deposedListeners: ((loser: CohortRecord, winner: CohortRecord) => void)[] = [];
  #onHidden: (record: DirectoryRecord) => void = () => {};
  readonly #listeners = new Map<string, () => void>();
  #nextRequest = 1;
  /** The extra timeout for high-latency links that was last passed to the state machine. */
  #leewayMs = 0;
  /** Set while a hand-over of misplaced records is scheduled or running. */
  #cancelHandOver: (() => void) | undefined;
  #cancelSubscribe: (() => void) | undefined;
  #leafSet = "";
  #isClosed = false;

  constructor(ports: DirectoryPorts, options: { readonly self: NodeId; readonly seed: number }) {
    this.#ports = ports;
    this.#machine = new DirectoryMachine(
      { id: options.self, rng: createRng(options.seed) },
      { ...directoryDefaults, isPartial: ports.discovery.isPartial },
    );
    this.#lane = new MachineLane(ports, {
      machine: this.#machine,
      timeout: { kind: "timeout" },
      work: (effect) => this.#work(effect),
    });
    if (ports.discovery.isPartial)
      serveForwarded(ports.peers, this, {
        get: (ref) => this.#getHere(ref),
        put: (copy) => this.#putHere(copy),
        claim: (record) => this.#claimHere(record),
        unclaim: (record) => this.#lane.feed({ kind: "unclaim", record }),
      });
  }

  async start(): Promise<void> {
    this.#lane.feed(await loadDirectory(this.#ports));
  }

  close(): void {
    this.#isClosed = true;
    this.#cancelHandOver?.();
    this.#cancelSubscribe?.();
    this.#lane.close();
  }

  liveChanged(live: readonly NodeId[]): void {
    this.#lane.feed({ kind: "members-changed", live });
  }

  leafSetChanged(leafSet: readonly MemberRecord[]): void {
    const live = leafSet.filter(isUp).map(({ id }) => id);
    if (live.join() === this.#leafSet) return;
    this.#leafSet = live.join();
    this.#lane.feedWith(() => {
      this.#subscribeToVoters();
      return { kind: "members-changed", live };
    });
  }

  /** A directory node recovers a cohort that has lost all voters, so it must learn of their deaths. */
  #subscribeToVoters(): void {
    const { discovery, clock } = this.#ports;
    if (!discovery.isPartial || this.#isClosed) return;
    this.#cancelSubscribe ??= clock.at(clock.now() + subscribeDelayMs, () => {
      this.#cancelSubscribe = undefined;
      discovery.subscribe("directory", new Set(this.heldRecords().flatMap(({ voters }) => voters)));
    });
  }

  receive(from: NodeId, payload: Uint8Array): void {
    const message = decodeAs(directoryMessageSchema, payload);
    this.#lane.feed({ kind: "message", from, message });
  }

  /** Reads a record from its directory nodes. Rejects if the request cannot be forwarded to any. */
  async get<K extends RecordKind>({ kind, key }: RecordRef<K>): Promise<Found<Entries[K]>> {
    const ref = { kind, key };
    if (!this.#ports.discovery.isPartial) {
      const { record, isComplete, respondents, evictedEpoch } = await this.#getHere(ref);
      return { entries: entriesIn(kind, record), isComplete, respondents, evictedEpoch };
    }
    // The local copy may have writes that are still on their way to the directory nodes.
    const own = this.#machine.held(ref);
    const route = await routeTo(this.#ports, key);
    const { record, ...rest } = await forward(this.#ports, route, forwarded.get, ref);
    const merged = own !== undefined && record?.kind === kind ? mergeRecords(record, own) : (own ?? record);
    return { ...rest, witnesses: route.witnesses, entries: entriesIn(kind, merged) };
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
    const { clock, discovery } = this.#ports;
    const route = discovery.isPartial ? await routeTo(this.#ports, ref.key) : undefined;
    const requestedAt = clock.now();
    const claim = recordOf<RecordKind>(ref, [own]);
    const { record, isCertain, isPublished } = await (route
      ? forward(this.#ports, route, forwarded.claim, claim)
      : this.#claimHere(claim));
    const [entry] = entriesIn(ref.kind, record);
    // A claim expires after `claimMs`. If the response is late, the directory nodes may already have granted
    // another claim.
    const isLate = clock.now() - requestedAt > directoryDefaults.claimMs / 2;
    return isLate || entry === undefined ? undefined : { entry, isCertain, isPublished };
  }

  /** Returns the locally stored entries, without any network call. */
  heldEntries<K extends RecordKind>(ref: RecordRef<K>): readonly Entries[K][] {
    return entriesIn(ref.kind, this.#machine.held(ref));
  }

  /**
   * Returns the deployment's cohort record from local storage, without any network call. Normally only the
   * deployment's directory nodes store that record.
   */
  held(deployment: DeploymentId): CohortRecord | undefined {
    return this.heldEntries({ kind: "charter", key: deployment })[0];
  }

  /** Returns the cohort records for which this node is a directory node, without tombstones. */
  heldRecords(): readonly CohortRecord[] {
    const { self } = this.#ports.peers;
    return this.#machine
      .records()
      .flatMap((record) => entriesIn("charter", record))
      .filter(
        ({ deployment, deleted }) => !deleted && this.#machine.directoryNodesOf(deployment).includes(self),
      );
  }

  /** Returns true if the local copy of the namespace's index has no capacity for another deployment. */
  isFull(namespace: string): boolean {
    const entries = this.heldEntries(indexRefOf(namespace));
    return entries.length >= entriesMax * 0.9 && idsIn(entries).length >= entriesMax * 0.9;
  }

  /** Runs `isFull` on a directory node of the index. Only for partial views. */
  async queryIsFull(namespace: string): Promise<boolean> {
    return forward(
      this.#ports,
      await routeTo(this.#ports, indexRefOf(namespace).key),
      forwarded.isFull,
      namespace,
    );
  }

  async cohortRecordOf(deployment: DeploymentId): Promise<CohortRecord | undefined> {
    return (await this.get({ kind: "charter", key: deployment })).entries[0];
  }

  /** Like `cohortRecordOf`, but also returns the nodes that responded. */
  async lookUp(deployment: DeploymentId): Promise<LookedUp> {
    const { entries, ...read } = await this.get({ kind: "charter", key: deployment });
    return { ...read, record: entries[0] };
  }

  /** Calls `claimEntry` for a deployment record. */
  async claim(cohortRecord: CohortRecord): Promise<Claim | undefined> {
    const claimed = await this.claimEntry({ kind: "charter", key: cohortRecord.deployment }, cohortRecord);
    return (
      claimed && { record: claimed.entry, isCertain: claimed.isCertain, isPublished: claimed.isPublished }
    );
  }

  /** Releases a claim that will not be published. */
  unclaim(cohortRecord: CohortRecord): void {
    const record = directoryRecordOf(cohortRecord);
    if (!this.#ports.discovery.isPartial) return this.#lane.feed({ kind: "unclaim", record });
    // A failure is harmless, because the claim also expires.
    routeTo(this.#ports, record.key)
      .then((route) => forward(this.#ports, route, forwarded.unclaim, record))
      .catch(() => {});
  }

  /** Publishes a deployment record in the background, if it differs from the local copy. */
  announce(cohortRecord: CohortRecord): void {
    if (this.#changedRecords(cohortRecord).length > 0)
      this.#warnOnFailure(this.publish(cohortRecord), cohortRecord);
  }

  /**
   * Publishes a deployment record. Resolves with the record that the directory nodes hold afterwards, which
   * may be a newer one.
   */
  async publish(cohortRecord: CohortRecord): Promise<CohortRecord> {
    const others = this.#changedRecords(cohortRecord).filter(({ kind }) => kind !== "charter");
    const [record] = await Promise.all([
      this.#put(directoryRecordOf(cohortRecord)),
      ...others.map((one) => this.#put(one)),
    ]);
    return entriesIn("charter", record)[0] ?? cohortRecord;
  }

  /**
   * Resolves once the responding directory nodes have the deployment's record and index entry. Unlike
   * `publish`, always sends both, even if the local copies are up to date.
   */
  async confirm(cohortRecord: CohortRecord): Promise<void> {
    await Promise.all(recordsOf(cohortRecord).map((record) => this.#put(record)));
  }

  /**
   * Returns those of the deployment's directory records that differ from the local copies. An unchanged
   * record need not be published, because the state machine already replicates the local copy.
   */
  #changedRecords(cohortRecord: CohortRecord): readonly DirectoryRecord[] {
    return recordsOf(cohortRecord).filter((record) => {
      const held = this.#machine.held(record);
      return held === undefined || isChangedBy(held, record);
    });
  }

  #warnOnFailure(publishing: Promise<unknown>, { group }: CohortRecord): void {
    publishing.catch((error: unknown) => {
      this.#ports.logger.warn("failed to publish a deployment's cohort record", {
        group,
        error: String(error),
      });
    });
  }

  /** Returns the IDs of all deployments in a namespace, or in all namespaces. */
  async deploymentsOf(namespace: string | undefined, check?: IndexCheck): Promise<readonly DeploymentId[]> {
    return idsIn(await readIndexes(this, this.#ports.discovery, namespace, indexRefOf, check));
  }

  /** Like `deploymentsOf`, for stores. */
  async storesOf(
    namespace: string | undefined,
    isWanted: (entry: IndexEntry) => boolean = () => true,
  ): Promise<readonly DeploymentId[]> {
    return idsIn(
      (await readIndexes(this, this.#ports.discovery, namespace, storeIndexRefOf)).filter(isWanted),
    );
  }

  /** Like `deploymentsOf`, for documents. */
  async documentsOf(namespace: string | undefined, check?: IndexCheck): Promise<readonly DeploymentId[]> {
    return idsIn(await readIndexes(this, this.#ports.discovery, namespace, documentIndexRefOf, check));
  }

  /** Calls `listener` when the local record under `key` changes. Each key has at most one listener. */
  listen(key: string, listener: () => void): void {
    this.#listeners.set(key, listener);
  }

  /** Calls `listener` when a cohort record on this node is superseded by the record of another lineage. */
  onDeposed(listener: (loser: CohortRecord, winner: CohortRecord) => void): void {
    this.#deposedListeners.push(listener);
  }

  /** Calls `listener` with the live entries that have lost a merge to the tombstone of another object. */
  onHidden(listener: (record: DirectoryRecord) => void): void {
    this.#onHidden = listener;
  }

  /** See `DirectoryMachine.directoryNodesOf`. A larger `count` adds the next live nodes. */
  directoryNodesOf(key: string, count?: number): readonly NodeId[] {
    return this.#machine.directoryNodesOf(key, count);
  }

  /** Stores the record on this node first, so that a write outlasts a failed forward and a restart. */
  async #put(record: DirectoryRecord): Promise<DirectoryRecord | undefined> {
    const copy = { record, gone: [] };
    const own = (await this.#putHere(copy))?.record;
    if (own === undefined || !this.#ports.discovery.isPartial) return own;
    return mergeRecords(own, (await this.#handOver(copy)) ?? record);
  }

  /** Forwards a copy, and resolves with the merged entries, or to undefined if this node is a directory node. */
  async #handOver(copy: Copy): Promise<DirectoryRecord | undefined> {
    const route = await routeTo(this.#ports, copy.record.key);
    if (route.nodes.includes(this.#ports.peers.self) && this.directoryNodesOf(copy.record.key).length > 0)
      return undefined;
    const result = await forward(this.#ports, route, forwarded.put, copy);
    this.#lane.feed({ kind: "forwarded", ...result });
    return result.record;
  }

  #scheduleHandOver(): void {
    const { clock } = this.#ports;
    if (this.#isClosed) return;
    this.#cancelHandOver ??= clock.at(
      clock.now() + directoryDefaults.retryMs,
      () => void this.#handOverAll(),
    );
  }

  async #handOverAll(): Promise<void> {
    const copies = this.#machine.misplaced();
    await inBatches(this.#ports.discovery, copies, (copy) => this.#handOver(copy).catch(() => undefined));
    this.#cancelHandOver = undefined;
    if (copies.length > 0) this.#scheduleHandOver();
  }

  #getHere(ref: RecordRef): Promise<Reply> {
    return this.#request(this.#gets, (requestId) => this.#lane.feed({ kind: "get", requestId, ref }));
  }

  #putHere(copy: Copy): Promise<PutDone | undefined> {
    const send = (requestId: number): void => this.#lane.feed({ kind: "put", requestId, ...copy });
    return this.#request(this.#puts, send, { isWrite: true });
  }

  #claimHere(record: DirectoryRecord): Promise<ClaimOutcome> {
    return this.#request(this.#claims, (requestId) => this.#lane.feed({ kind: "claim", requestId, record }));
  }

  async #request<Reply>(
    waiting: Map<number, (reply: Reply) => void>,
    send: (requestId: number) => void,
    { isWrite } = { isWrite: false },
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
      const problem: Problem = {
        code: "internal",
        message: `this node cannot serve the request: ${turn.failure ?? "it is overloaded, or its disk is too slow"}`,
        next: "check this node's load and the disk of its data directory, and use another node in the meantime",
      };
      // A record stays in the queue, and is published once the disk responds.
      return new ProblemError(isWrite ? withUnknownOutcome(problem) : problem);
    });
  }

  #work(effect: DirectoryEffect): Work {
    switch (effect.kind) {
      case "persist":
      case "unpersist":
      case "persist-evictions":
        return { kind: "write", writes: writesOf(effect) };
      case "send":
        return { kind: "do", run: () => this.#ports.peers.post(effect.to, directoryChannel, effect.message) };
      default:
        return { kind: "do", run: () => this.#runEffect(effect) };
    }
  }

  #runEffect(effect: Exclude<DirectoryEffect, WriteEffect | { kind: "send" }>): void {
    switch (effect.kind) {
      case "put-done":
        this.#resolve(this.#puts, effect.requestId, effect);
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
        if (effect.event.kind === "record-changed" || effect.event.kind === "record-dropped")
          this.#subscribeToVoters();
        if (effect.event.kind === "record-misplaced") this.#scheduleHandOver();
        if (effect.event.kind === "record-changed") this.#listeners.get(effect.event.record.key)?.();
        if (effect.event.kind === "entries-hidden") this.#onHidden(effect.event.record);
        if (effect.event.kind === "lineage-deposed")
          for (const listener of this.#deposedListeners) listener(effect.event.loser, effect.event.winner);
        return;
    }
  }

  #resolve<Reply>(waiting: Map<number, (reply: Reply) => void>, requestId: number, reply: Reply): void {
    // The state machine also responds to requests that have already timed out.
    waiting.get(requestId)?.(reply);
    waiting.delete(requestId);
  }
}
