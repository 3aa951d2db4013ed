/**
 * The directory: small records, each stored on the live nodes whose IDs are nearest to the record's key. No
 * quorum is needed, because writes merge and can be applied in any order. This file handles puts and gets;
 * replicator.ts keeps the nodes' copies in sync. docs/internals/protocols/directory.md lists the invariants
 * and limits.
 */
import { assert, unreachable } from "../../model/assert.ts";
import type { NodeId } from "../../model/ids.ts";
import type { Instant, Machine } from "../machine.ts";
import type { Rng } from "../rng.ts";
import { Claims, lateMs } from "./claims.ts";
import { Outbox } from "./outbox.ts";
import type {
  Copy,
  Digest,
  DirectoryEffect,
  DirectoryInput,
  DirectoryMessage,
  DirectoryOptions,
} from "./protocol.ts";
import {
  creationOf,
  isChangedBy,
  mergeRecords,
  validateRecord,
  recordHash,
  refText,
  type DirectoryRecord,
  type RecordRef,
} from "./record.ts";
import { digestOf, Replicator } from "./replicator.ts";
import { hashOf, sizeOf } from "./record-store.ts";
import { boundedPage } from "./page-size.ts";

interface Put {
  readonly requestId: number;
  /** The record that was put, merged with newer copies from the responses. */
  record: DirectoryRecord;
  readonly waitingFor: Set<NodeId>;
  readonly ackedBy: Set<NodeId>;
  readonly endsAt: Instant;
}

/**
 * Records with more entries than this limit are not hashed after each change, because hashing would cost more
 * than applying the change.
 */
const eagerHashEntriesMax = 100;

interface Get {
  readonly requestId: number;
  readonly ref: RecordRef;
  readonly waitingFor: Set<NodeId>;
  /** The local copy whose hash was sent, and the nodes that have the same copy. */
  readonly known: DirectoryRecord | undefined;
  readonly sameOn: NodeId[];
  /** The response of each other directory node. */
  readonly responses: Map<NodeId, Copy | undefined>;
  endsAt: Instant;
}

type MessageOf<Kind extends DirectoryMessage["kind"]> = Extract<DirectoryMessage, { readonly kind: Kind }>;

export class DirectoryMachine implements Machine<DirectoryInput, DirectoryEffect> {
  readonly #id: NodeId;
  readonly #options: DirectoryOptions;
  readonly #outbox = new Outbox();
  readonly #replicator: Replicator;
  readonly #puts = new Map<number, Put>();
  readonly #gets = new Map<number, Get>();
  readonly #claims: Claims;
  #isStarted = false;
  #leewayMs = 0;

  constructor(local: { readonly id: NodeId; readonly rng: Rng }, options: DirectoryOptions) {
    this.#id = local.id;
    this.#options = options;
    this.#replicator = new Replicator({ ...local, outbox: this.#outbox }, options);
    this.#claims = new Claims(options);
  }

  /**
   * Returns the live nodes responsible for `key`, nearest first. With a partial view, returns none unless
   * this node is among them, because nearer nodes may lie outside the leaf set.
   */
  directoryNodesOf(key: string, count?: number): readonly NodeId[] {
    return this.#replicator.directoryNodesOf(key, count);
  }

  /** Returns the local copy of a record, which may be stale. */
  held(ref: RecordRef): DirectoryRecord | undefined {
    return this.#replicator.get(ref)?.record;
  }

  /** Returns all locally stored records. */
  records(): DirectoryRecord[] {
    return Array.from(this.#replicator.all(), ({ record }) => record);
  }

  /** Returns the local records whose directory nodes are unknown. */
  misplaced(): Copy[] {
    const held = [...this.#replicator.all()].filter(({ directoryNodes }) => directoryNodes.length === 0);
    return held.map((one) => this.#replicator.copyOf(one));
  }

  step(input: DirectoryInput, now: Instant): readonly DirectoryEffect[] {
    this.#handleInput(input, now);
    if (this.#isStarted) this.#tick(now);
    const evictions = this.#replicator.evictions.state;
    return this.#outbox
      .take()
      .map((effect) =>
        effect.kind === "send" && evictions !== undefined
          ? { ...effect, message: { ...effect.message, evictions } }
          : effect,
      );
  }

  deadline(): Instant | undefined {
    if (!this.#isStarted) return undefined;
    let earliest = Math.min(this.#replicator.deadline() ?? Infinity, this.#claims.deadline());
    for (const { endsAt } of this.#puts.values()) earliest = Math.min(earliest, endsAt);
    for (const { endsAt } of this.#gets.values()) earliest = Math.min(earliest, endsAt);
    return earliest === Infinity ? undefined : earliest;
  }

  #handleInput(input: DirectoryInput, now: Instant): void {
    switch (input.kind) {
      case "timeout":
        return;
      case "start":
        assert(!this.#isStarted, "a directory starts once");
        this.#isStarted = true;
        return this.#replicator.start(input.copies, input.evictions, now);
      case "members-changed": {
        this.#replicator.setLive(input.live, now);
        const present = new Set(input.live);
        for (const { waitingFor } of [...this.#puts.values(), ...this.#gets.values()]) {
          for (const id of waitingFor) if (!present.has(id)) waitingFor.delete(id);
        }
        this.#claims.dropAbsentNodes((id) => present.has(id));
        return;
      }
      case "leeway":
        this.#leewayMs = this.#claims.leewayMs = input.leewayMs;
        return;
      case "put":
        return this.#put(input.requestId, { record: input.record, gone: input.gone ?? [] }, now);
      case "forwarded":
        return this.#replicator.forwarded(input.record, input.isSettled);
      case "claim":
        return this.#claim(input.requestId, input.record, now);
      case "unclaim": {
        const { record } = input;
        this.#claims.release(record);
        for (const to of this.#otherDirectoryNodes(record.key))
          this.#outbox.send(to, { kind: "unclaim", record });
        return;
      }
      case "get":
        return this.#get(input.requestId, input.ref, now);
      case "message":
        return this.#handleMessage(input.from, input.message, now);
      default:
        return unreachable(input);
    }
  }

  #put(requestId: number, { record, gone }: Copy, now: Instant): void {
    const fault = validateRecord(record);
    if (fault !== undefined) {
      this.#outbox.push({ kind: "put-refused", requestId, reason: fault });
      return;
    }
    const held = this.#replicator.merge({ record, gone });
    // A forwarded copy may have only evicted tombstones.
    if (held === undefined) return this.#outbox.push({ kind: "put-done", requestId, acks: 0, record });
    const sequence = this.#replicator.nextSequence();
    const waitingFor = this.#otherDirectoryNodes(record.key);
    const endsAt = now + this.#options.putTimeoutMs + this.#leewayMs;
    this.#puts.set(sequence, { requestId, record: held.record, waitingFor, ackedBy: new Set(), endsAt });
    // Send only the entries that were put. Anti-entropy supplies any other entries that a directory node
    // lacks.
    const copies = [this.#replicator.copyOf(held, record)];
    for (const to of waitingFor) this.#outbox.send(to, { kind: "store", sequence, copies });
    this.#replicator.postponeRetryUntil(endsAt);
  }

  #claim(requestId: number, record: DirectoryRecord, now: Instant): void {
    assert(creationOf(record) !== undefined, "the record's kind supports claims");
    const sequence = this.#replicator.nextSequence();
    const waitingFor = this.#otherDirectoryNodes(record.key);
    const isDirectoryNode = this.directoryNodesOf(record.key).includes(this.#id);
    const own = isDirectoryNode ? this.#claims.admit(record, this.held(record), now) : undefined;
    this.#claims.start(sequence, { requestId, record, waitingFor }, own, now);
    for (const to of waitingFor) this.#outbox.send(to, { kind: "claim", sequence, record });
  }

  #get(requestId: number, ref: RecordRef, now: Instant): void {
    const sequence = this.#replicator.nextSequence();
    const waitingFor = this.#otherDirectoryNodes(ref.key);
    const endsAt = now + this.#options.getTimeoutMs + this.#leewayMs;
    // An index may have thousands of tombstones, so the other nodes send a large record only if it differs.
    const held = this.#replicator.get(ref);
    const large = held !== undefined && sizeOf(held.record) > eagerHashEntriesMax ? held : undefined;
    const known = large?.record;
    this.#gets.set(sequence, { requestId, ref, waitingFor, known, sameOn: [], responses: new Map(), endsAt });
    for (const to of waitingFor)
      this.#outbox.send(to, { kind: "fetch", sequence, ref, ...(large && { knownHash: hashOf(large) }) });
  }

  #handleMessage(from: NodeId, message: DirectoryMessage, now: Instant): void {
    if (message.evictions !== undefined) this.#replicator.adopt(message.evictions);
    switch (message.kind) {
      case "store":
        return this.#store(from, message);
      case "stored":
        return this.#stored(from, message);
      case "claim": {
        const { sequence, record } = message;
        const response = this.#claims.admit(record, this.held(record), now);
        return this.#outbox.send(from, { kind: "claimed", sequence, ...response });
      }
      case "claimed":
        return this.#claims.recordResponse(message.sequence, from, message);
      case "unclaim":
        return this.#claims.release(message.record);
      case "fetch": {
        const held = this.#replicator.get(message.ref);
        if (held !== undefined && message.knownHash !== undefined && hashOf(held) === message.knownHash)
          return this.#outbox.send(from, { kind: "found", sequence: message.sequence, isSameCopy: true });
        const copy = held === undefined ? undefined : this.#replicator.copyOf(held);
        return this.#outbox.send(from, { kind: "found", sequence: message.sequence, copy });
      }
      case "found":
        return this.#found(from, message);
      case "compare":
        return this.#replicator.onCompare(from, message, now);
      case "compared":
        return this.#replicator.onCompared(from, message, now);
      default:
        return unreachable(message);
    }
  }

  #store(from: NodeId, message: MessageOf<"store">): void {
    const digests: Digest[] = [];
    const newer: Copy[] = [];
    for (const copy of message.copies) {
      const held = this.#replicator.mergeFrom(from, copy);
      if (held === undefined) continue;
      // The response has no digest for a large record, to avoid hashing after each change. The sender
      // compares such a record once, after a series of changes has ended.
      if (sizeOf(held.record) <= eagerHashEntriesMax) digests.push(digestOf(held));
      const here = this.#replicator.copyOf(held, copy.record);
      if (isChangedBy(copy.record, here.record)) newer.push(here);
    }
    this.#outbox.send(from, {
      kind: "stored",
      sequence: message.sequence,
      digests,
      newer: boundedPage(newer),
    });
  }

  #stored(from: NodeId, message: MessageOf<"stored">): void {
    const put = this.#puts.get(message.sequence);
    for (const copy of message.newer) {
      const held = this.#replicator.mergeFrom(from, copy);
      if (put !== undefined && held !== undefined && refText(held.record) === refText(put.record)) {
        put.record = held.record;
      }
    }
    for (const digest of message.digests) this.#replicator.confirm(from, digest);
    if (put?.waitingFor.delete(from) === true) put.ackedBy.add(from);
  }

  #found(from: NodeId, message: MessageOf<"found">): void {
    const get = this.#gets.get(message.sequence);
    if (get === undefined || !get.waitingFor.delete(from)) return;
    if (message.isSameCopy === true) return void get.sameOn.push(from);
    const { copy } = message;
    const isOther = copy !== undefined && refText(copy.record) !== refText(get.ref);
    const fault =
      copy === undefined
        ? undefined
        : isOther
          ? "the response has a different record than requested"
          : validateRecord(copy.record);
    if (fault === undefined) get.responses.set(from, copy);
    else this.#outbox.event({ kind: "message-rejected", from, reason: fault });
  }

  #tick(now: Instant): void {
    for (const [sequence, put] of this.#puts) {
      if (put.waitingFor.size > 0 && now < put.endsAt) continue;
      this.#puts.delete(sequence);
      const { requestId, ackedBy } = put;
      // Include changes that arrived while the put was pending, because they may have won over the put.
      const record = this.#replicator.get(put.record)?.record ?? put.record;
      this.#outbox.push({ kind: "put-done", requestId, acks: ackedBy.size + 1, record });
    }
    for (const claim of this.#claims.takeFinished(now, (ref) => this.held(ref)))
      this.#outbox.push({ kind: "claim-done", ...claim });
    for (const [sequence, get] of this.#gets) {
      if (get.waitingFor.size > 0 && now > get.endsAt + lateMs)
        get.endsAt = now + this.#options.getTimeoutMs + this.#leewayMs;
      if (get.waitingFor.size > 0 && now < get.endsAt) continue;
      this.#gets.delete(sequence);
      this.#finishGet(get);
    }
    this.#replicator.tick(now);
  }

  #finishGet(get: Get): void {
    const copies = [...get.responses.values()].filter((copy) => copy !== undefined);
    const held = this.#replicator.get(get.ref);
    const own = held?.record ?? get.known;
    let newest: DirectoryRecord | undefined;
    for (const { record } of copies) newest = newest === undefined ? record : mergeRecords(newest, record);
    if (own !== undefined) newest = newest === undefined ? own : mergeRecords(newest, own);
    if (newest !== undefined && get.responses.size > 0) {
      if (held !== undefined) copies.push(this.#replicator.copyOf(held));
      // Merge each copy separately instead of merging `newest`, because only the copies carry the serial numbers of
      // their tombstones.
      if (this.directoryNodesOf(get.ref.key).includes(this.#id)) {
        for (const copy of copies) this.#replicator.merge(copy);
      }
      this.#repair(get, newest, copies);
    }
    const isComplete = get.waitingFor.size === 0;
    const respondents = [this.#id, ...get.sameOn, ...get.responses.keys()];
    const evictedEpoch = this.#replicator.evictions.epochOf(get.ref.kind);
    const reply = { requestId: get.requestId, record: newest, isComplete, respondents };
    this.#outbox.push({ kind: "reply", ...reply, ...(evictedEpoch > 0 && { evictedEpoch }) });
  }

  /** Read repair: sends all copies found to the directory nodes that returned a stale copy or none. */
  #repair(get: Get, newest: DirectoryRecord, copies: readonly Copy[]): void {
    const hash = recordHash(newest);
    for (const id of [...get.sameOn, ...get.responses.keys()]) {
      const record = get.sameOn.includes(id) ? get.known : get.responses.get(id)?.record;
      if (record !== undefined && recordHash(record) === hash) continue;
      this.#outbox.send(id, { kind: "store", sequence: this.#replicator.nextSequence(), copies });
    }
  }

  #otherDirectoryNodes(key: string): Set<NodeId> {
    return new Set(this.directoryNodesOf(key).filter((id) => id !== this.#id));
  }
}
