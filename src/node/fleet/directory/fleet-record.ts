/**
 * A directory record that is replicated to every node and stored on its disk, so that reads are local.
 *
 * A change is broadcast to all nodes immediately. For anti-entropy, each node periodically compares its copy
 * of the record with a directory node's. Broadcasts and comparisons use direct RPCs.
 *
 * With a partial view, the record has no directory nodes. A broadcast is a query, and a node compares its copy
 * with those of random members.
 */
import { errorMessage } from "../../../model/error-message.ts";
import { ProblemError } from "../../../model/problems/problem.ts";
import * as v from "valibot";
import { nearestIds } from "../../../core/directory/nearest-nodes.ts";
import { kinds, type Entries, type RecordKind } from "../../../core/directory/kinds/table.ts";
import { directoryDefaults } from "../../../core/directory/protocol.ts";
import { entriesMax, recordHash, recordOf, type RecordRef } from "../../../core/directory/record.ts";
import type { NodeId } from "../../../model/ids.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import { sha256Hex } from "../../../wire/encoding/digest.ts";
import { copyMethodOf } from "../../../wire/cohort/directory.ts";
import { queryMembers, queryTimeoutMs } from "../../peers/query-members.ts";
import type { Peers } from "../../peers/peers.ts";
import { PersistedRecord, type PersistedRecordPorts } from "../../turn/persisted-record.ts";
import type { Directory } from "./directory.ts";
import { KnownEntries, type RemovalRules } from "./known-entries.ts";
import { StoredHorizon } from "./stored-horizon.ts";
import { DroppedMembers, type DroppedMembersSource } from "../membership/dropped-members.ts";
import type { Membership } from "../membership/membership.ts";
import type { Discovery } from "../discovery/discovery.ts";
import type { Entropy } from "../../../ports/entropy.ts";
import { isUp, type MemberRecord } from "../../../model/fleet/member.ts";

export interface FleetRecordPorts extends PersistedRecordPorts {
  readonly peers: Pick<Peers, "self" | "handle" | "call">;
  readonly directory: Pick<Directory, "putAll" | "heldEntries" | "listen">;
  readonly membership: DroppedMembersSource & Pick<Membership, "isSettled">;
  readonly discovery: Discovery;
  readonly entropy: Entropy;
}

export interface Confirmations {
  /** The names of the nodes that did not confirm a durable write. A partial view names only some. */
  readonly unreachable: readonly string[];
  /** With a partial view, the share of the fleet that confirmed, from 0 to 1. */
  readonly confirmedShare?: number;
}

export interface FleetRecordOptions<K extends RecordKind> {
  /** The record kind. Only one record of this kind exists. */
  readonly kind: K;
  /** A description of the record for log messages. */
  readonly subject: string;
  /** Set for a record whose entries say what to drop. It stays out of the directory, which would drop nothing. */
  readonly prune?: (all: readonly Entries[K][]) => readonly Entries[K][];
  /**
   * Set for a record that most fleets never write. The record is polled only while this returns true. It also
   * stays out of the directory's own messages, which a node that lacks the kind would reject as a whole.
   */
  readonly isUsed?: () => boolean;
  /**
   * Set for a record whose old tombstones are evicted. Such a record also stays out of the directory, whose copy
   * has no horizon.
   */
  readonly removal?: RemovalRules<Entries[K]>;
}

/**
 * Maximum time for a reconnected node to receive a missed change. In the worst case two polls are needed: one
 * carries the change to a directory node, and the other fetches it from there.
 */
export const caughtUpWithinMs = 20_000;
export const pollIntervalMs = 8_000;
/** Poll interval until the first response, and while all other nodes are unreachable. */
const fastPollIntervalMs = 500;
/**
 * After this many polls without a response from a directory node, a starting node uses the copy on its disk.
 */
const initialPollsMax = 5;
/** Timeout for each call of a broadcast. Long enough for a disk write on the receiving node. */
const broadcastTimeoutMs = 2_000;
/** With a partial view, the number of comparisons after a change, for the nodes that its query missed. */
const gossipRounds = 8;

const searching: Problem = {
  code: "unreachable",
  message: "this node has just started, and is still looking for its fleet",
  next: "run the command again in a few seconds",
};

export class FleetRecord<K extends RecordKind> {
  /** Only for reading. Entries are added with `merge`. */
  readonly known: KnownEntries<Entries[K]>;
  readonly #ports: FleetRecordPorts;
  readonly #options: FleetRecordOptions<K>;
  readonly #ref: RecordRef<K>;
  readonly #method: ReturnType<typeof copyMethodOf<Entries[K]>>;
  readonly #horizon: StoredHorizon<Entries[K]> | undefined;
  readonly #disk: PersistedRecord<readonly Entries[K][]>;
  readonly #longLost: DroppedMembers;
  readonly #listeners: (() => void)[] = [];
  #hash: string | undefined;
  #initialPollsLeft = initialPollsMax;
  #gossipRoundsLeft = 0;
  #cancelGossip: (() => void) | undefined;
  #cancel = (): void => {};
  #isClosed = false;

  constructor(ports: FleetRecordPorts, options: FleetRecordOptions<K>) {
    const { kind, subject } = options;
    this.#ports = ports;
    this.#options = options;
    this.#ref = { kind, key: sha256Hex(`fleet-record\0${kind}`).slice(0, 32) };
    this.known = new KnownEntries(kinds[kind], options.removal);
    this.#horizon = options.removal && new StoredHorizon(ports, this.known, options);
    this.#longLost = new DroppedMembers(ports.membership);
    const schema = v.pipe(v.array(kinds[kind].schema), v.maxLength(entriesMax));
    this.#disk = new PersistedRecord<readonly Entries[K][]>(ports, { key: `known-${kind}`, schema, subject });
    this.#method = copyMethodOf(kind, schema);
    ports.peers.handle(this.#method, async (_from, { hash, entries }) => {
      this.merge(entries);
      if (entries.length > 0) await this.save();
      if (hash === this.#ownHash()) return {};
      return { entries: this.entries };
    });
    ports.discovery.serve(this.#method, ({ entries }) => entries !== undefined);
  }

  async start(): Promise<void> {
    const { directory, clock } = this.#ports;
    this.merge((await this.#disk.read()) ?? []);
    await this.#horizon?.load();
    this.merge(directory.heldEntries(this.#ref));
    directory.listen(this.#ref.key, () => this.merge(directory.heldEntries(this.#ref)));
    this.#schedulePoll(clock.now());
  }

  close(): void {
    this.#isClosed = true;
    this.#disk.close();
    this.#cancel();
    this.#cancelGossip?.();
  }

  /** The locally known entries, sorted by name. The same array object is returned until an entry changes. */
  get entries(): readonly Entries[K][] {
    return this.known.all;
  }

  get(name: string): Entries[K] | undefined {
    return this.known.get(name);
  }

  /**
   * False after a start, until a directory node has responded or `initialPollsMax` polls have failed. While
   * it is false, the entries may be arbitrarily old.
   */
  get hasCaughtUp(): boolean {
    return this.#initialPollsLeft <= 0;
  }

  /** Adds a listener that is called when `entries` or `hasCaughtUp` changes. */
  listen(listener: () => void): void {
    this.#listeners.push(listener);
  }

  /**
   * Returns an error while this node is still looking for its fleet. Writes are refused during that search,
   * because a write's response must list the nodes that were not reached, and they are not all known yet.
   */
  unsettled(): Problem | undefined {
    return this.#ports.membership.isSettled ? undefined : searching;
  }

  /**
   * Synchronizes with all directory nodes. Never rejects: without a response the local entries stay
   * unchanged.
   */
  async read(): Promise<void> {
    const { isSettled } = this.#ports.membership;
    const directoryNodes = this.#directoryNodes().filter((id) => id !== this.#ports.peers.self);
    const responses = await Promise.all(directoryNodes.map((directoryNode) => this.#compare(directoryNode)));
    if (this.hasCaughtUp || !isSettled) return;
    this.#initialPollsLeft =
      responses.includes(true) || directoryNodes.length === 0 ? 0 : this.#initialPollsLeft - 1;
    if (this.hasCaughtUp) this.#changed();
  }

  /**
   * Broadcasts `entries` to all nodes and merges their responses. An empty list only fetches their entries.
   */
  async broadcast(entries: readonly Entries[K][]): Promise<Confirmations> {
    const { directory, logger } = this.#ports;
    const { kind } = this.#options;
    this.merge(entries);
    if (this.#ports.discovery.isPartial) return this.#query(entries);
    const names = new Set(entries.map(kinds[kind].name));
    const merged = this.entries.filter((entry) => names.has(kinds[kind].name(entry)));
    const { isUsed, prune, removal } = this.#options;
    if (merged.length > 0 && (isUsed ?? prune ?? removal) === undefined)
      directory.putAll(recordOf<RecordKind>(this.#ref, merged)).catch((error: unknown) => {
        logger.debug("failed to write entries to the directory", { kind, error: String(error) });
      });
    const result = await queryMembers(this.#ports.membership.allKnownMembers(), ({ id }) =>
      this.#exchange(id, entries, broadcastTimeoutMs),
    );
    return { unreachable: [...result.unreachable, ...this.#longLost.names()].toSorted() };
  }

  async #query(entries: readonly Entries[K][]): Promise<Confirmations> {
    const request = { hash: this.#ownHash(), entries };
    // Each row is a whole copy of the record, so a few must be enough.
    const result = await this.#ports.discovery
      .query(this.#method, request, { limit: 2, timeoutMs: broadcastTimeoutMs })
      .catch(() => undefined);
    if (entries.length > 0) await this.save();
    if (result === undefined) return { unreachable: [], confirmedShare: 0 };
    const { rows, unreachable, coverage, responded, silent } = result;
    for (const { response } of rows) this.merge(response.entries ?? []);
    return { unreachable, confirmedShare: (coverage * responded) / Math.max(1, responded + silent) };
  }

  /** Resolves once all known entries are on this node's disk. Rejects if the write fails. */
  async save(): Promise<void> {
    await this.#disk.save(this.entries).catch((error: unknown) => {
      throw new ProblemError({
        code: "internal",
        message: `this node cannot store ${this.#options.subject}: ${errorMessage(error)}; the change may be in effect on other nodes`,
        next: "check the disk that holds this node's data directory, and run the command again on another node",
        isOutcomeUnknown: true,
      });
    });
  }

  /** Returns the live directory nodes, nearest first, or random members with a partial view. */
  #directoryNodes(): readonly NodeId[] {
    const live = this.#ports.membership.allKnownMembers().filter(isUp);
    if (this.#ports.discovery.isPartial) return this.#pick(live, directoryDefaults.directoryNodes);
    return nearestIds(this.#ref.key, live.map(({ id }) => id).toSorted(), directoryDefaults.directoryNodes);
  }

  /**
   * Exchanges entries with one node. Resolves with that node's entries if they differ from the local ones.
   */
  async #exchange(
    node: NodeId,
    entries: readonly Entries[K][],
    timeoutMs: number,
  ): Promise<readonly Entries[K][] | undefined> {
    const request = { hash: this.#ownHash(), entries };
    const response = await this.#ports.peers.call(node, this.#method, request, timeoutMs);
    this.merge(response.entries ?? []);
    return response.entries;
  }

  /**
   * Synchronizes with one directory node, and returns whether it responded. Entries that the directory node
   * lacks are broadcast, because other nodes may have missed them too.
   */
  async #compare(directoryNode: NodeId): Promise<boolean> {
    try {
      const theirs = await this.#exchange(directoryNode, [], queryTimeoutMs);
      const missing = theirs === undefined ? [] : this.known.missingFrom(theirs);
      if (missing.length === 0) return true;
      if (this.#ports.discovery.isPartial) await this.#exchange(directoryNode, missing, broadcastTimeoutMs);
      else void this.broadcast(missing);
      return true;
    } catch {
      return false;
    }
  }

  #schedulePoll(when: number): void {
    const { clock } = this.#ports;
    if (this.#isClosed) return;
    this.#cancel = clock.at(when, () => {
      void this.#poll().then((pauseMs) => this.#schedulePoll(clock.now() + pauseMs));
    });
  }

  /**
   * Polls once, and resolves with the delay until the next poll. Each node queries one directory node, whose
   * response is a few bytes if nothing has changed.
   */
  async #poll(): Promise<number> {
    const { membership, peers } = this.#ports;
    if (this.#options.isUsed?.() === false) return pollIntervalMs;
    if (!membership.isSettled) return fastPollIntervalMs;
    const directoryNodes = this.#directoryNodes();
    // Every directory node polls the other directory node nearest to the key, so that the directory nodes
    // cannot split into two sets that never synchronize.
    const directoryNode = directoryNodes.includes(peers.self)
      ? directoryNodes.find((id) => id !== peers.self)
      : directoryNodes[Number.parseInt(peers.self.slice(0, 8), 16) % directoryNodes.length];
    if (!this.hasCaughtUp || directoryNode === undefined || !(await this.#compare(directoryNode)))
      await this.read();
    if (this.hasCaughtUp && (await this.#horizon?.polled(() => this.save()))) this.#entriesChanged();
    const isCutOff =
      directoryNode === undefined && membership.allKnownMembers().some(({ status }) => status === "dead");
    return this.hasCaughtUp && !isCutOff ? pollIntervalMs : fastPollIntervalMs;
  }

  /** Adds entries without a broadcast. */
  merge(found: readonly Entries[K][]): void {
    if (!this.known.mergeAll(found)) return;
    if (this.#options.prune) this.known.replace(this.#options.prune(this.entries));
    this.#entriesChanged();
  }

  #entriesChanged(): void {
    this.#hash = undefined;
    this.#disk.saveInBackground(() => this.entries);
    this.#changed();
    if (this.#ports.discovery.isPartial) this.#gossip(gossipRounds);
  }

  /** Compares with members anywhere on the ring, because a change would spread slowly among neighbours. */
  #gossip(rounds: number): void {
    const { clock, discovery, entropy } = this.#ports;
    this.#gossipRoundsLeft = rounds;
    if (rounds === 0 || this.#isClosed) return;
    this.#cancelGossip ??= clock.at(clock.now() + fastPollIntervalMs, () => {
      this.#cancelGossip = undefined;
      this.#gossip(this.#gossipRoundsLeft - 1);
      void discovery
        .nearest(entropy.bytes(16).toHex(), directoryDefaults.directoryNodes)
        .then((near = []) => Promise.all(this.#pick(near, 1).map((id) => this.#compare(id))));
    });
  }

  /** Returns up to `count` of the other live members, from a random position in the list. */
  #pick(members: readonly MemberRecord[], count: number): readonly NodeId[] {
    const { entropy, peers } = this.#ports;
    const ids = members.filter((one) => isUp(one) && one.id !== peers.self).map(({ id }) => id);
    const from = Number.parseInt(entropy.bytes(2).toHex(), 16) % Math.max(1, ids.length);
    return [...ids.slice(from), ...ids.slice(0, from)].slice(0, count);
  }

  #changed(): void {
    for (const listener of this.#listeners) listener();
  }

  #ownHash(): string {
    return (this.#hash ??= recordHash(recordOf(this.#ref, this.entries)));
  }
}
