/**
 * A record of the directory that every node holds, on disk too, and goes by without asking anybody.
 *
 * A change is told to all nodes at once. For those that miss it, each node compares its copy with a guardian's now and then. Nodes tell and
 * ask each other directly.
 */
import * as v from "valibot";
import { nearestIds } from "../../core/directory/guardians.ts";
import { kinds, type Entries, type RecordKind } from "../../core/directory/kinds/table.ts";
import { directoryDefaults } from "../../core/directory/protocol.ts";
import { entriesMax, recordHash, recordOf, type RecordRef } from "../../core/directory/record.ts";
import type { NodeId } from "../../model/ids.ts";
import type { Problem } from "../../model/problem.ts";
import { sha256Hex } from "../../wire/digest.ts";
import { copyMethodOf } from "../../wire/directory.ts";
import { askMembers, askTimeoutMs } from "../peers/ask-members.ts";
import type { Peers } from "../peers/peers.ts";
import { Remembered, type RememberedPorts } from "../turn/remembered.ts";
import type { Directory } from "./directory.ts";
import { KnownEntries } from "./known-entries.ts";
import { LongLost, type LongLostMembership } from "./long-lost.ts";
import type { Membership } from "./membership.ts";

export interface FleetRecordPorts extends RememberedPorts {
  readonly peers: Pick<Peers, "self" | "handle" | "call">;
  readonly directory: Pick<Directory, "putAll" | "heldEntries" | "listen">;
  readonly membership: LongLostMembership & Pick<Membership, "isSettled">;
}

export interface FleetRecordOptions<K extends RecordKind> {
  /** It has this one record. */
  readonly kind: K;
  /** What the record has, in words for the log. */
  readonly subject: string;
}

/** A node that has missed a change has it this long after it can be reached again: a look of the node that has it, and its own. */
export const caughtUpWithinMs = 20_000;
const lookMs = 8_000;
/** Until the first answer, and while all others are out of reach. */
const eagerLookMs = 500;
/** A node that has started goes by its disk after so many looks that living guardians have not answered. */
const firstLooksMax = 5;
/** With a write to the other's disk. */
const tellTimeoutMs = 2_000;

const searching: Problem = {
  code: "unreachable",
  message: "this node has just started, and is still looking for its fleet",
  next: "run the command again in a few seconds",
};

export class FleetRecord<K extends RecordKind> {
  readonly #ports: FleetRecordPorts;
  readonly #options: FleetRecordOptions<K>;
  readonly #ref: RecordRef<K>;
  readonly #method: ReturnType<typeof copyMethodOf<Entries[K]>>;
  readonly #known: KnownEntries<Entries[K]>;
  readonly #disk: Remembered<readonly Entries[K][]>;
  readonly #longLost: LongLost;
  readonly #listeners: (() => void)[] = [];
  #hash: string | undefined;
  #firstLooksLeft = firstLooksMax;
  #cancel = (): void => {};
  #isClosed = false;

  constructor(ports: FleetRecordPorts, options: FleetRecordOptions<K>) {
    const { kind, subject } = options;
    this.#ports = ports;
    this.#options = options;
    this.#ref = { kind, key: sha256Hex(`fleet-record\0${kind}`).slice(0, 32) };
    this.#known = new KnownEntries(kinds[kind]);
    this.#longLost = new LongLost(ports.membership);
    const schema = v.pipe(v.array(kinds[kind].schema), v.maxLength(entriesMax));
    this.#disk = new Remembered<readonly Entries[K][]>(ports, { key: `known-${kind}`, schema, subject });
    this.#method = copyMethodOf(kind, schema);
    ports.peers.handle(this.#method, async (_from, { hash, entries }) => {
      this.#learn(entries);
      if (entries.length > 0) await this.save();
      return hash === this.#ownHash() ? {} : { entries: this.entries };
    });
  }

  async start(): Promise<void> {
    const { directory, clock } = this.#ports;
    this.#learn([...((await this.#disk.read()) ?? []), ...directory.heldEntries(this.#ref)]);
    directory.listen(this.#ref.key, () => this.#learn(directory.heldEntries(this.#ref)));
    this.#lookAt(clock.now());
  }

  close(): void {
    this.#isClosed = true;
    this.#disk.close();
    this.#cancel();
  }

  /** As this node knows them, in the order of their names; the same list as long as nothing changes. */
  get entries(): readonly Entries[K][] {
    return this.#known.all;
  }

  get(name: string): Entries[K] | undefined {
    return this.#known.get(name);
  }

  /** False from the start until the guardians have answered, or nobody was found to ask: the disk may be of any age. */
  get hasCaughtUp(): boolean {
    return this.#firstLooksLeft <= 0;
  }

  /** Called when `entries` or `hasCaughtUp` has changed. */
  listen(listener: () => void): void {
    this.#listeners.push(listener);
  }

  /** Why nothing may be entered yet: this node could not name the machines that it does not reach. */
  unsettled(): Problem | undefined {
    return this.#ports.membership.isSettled ? undefined : searching;
  }

  /** Compares with all guardians. Never rejects: what nobody says stays as it is known here. */
  async read(): Promise<void> {
    const { isSettled } = this.#ports.membership;
    const guardians = this.#guardians().filter((id) => id !== this.#ports.peers.self);
    const answers = await Promise.all(guardians.map((guardian) => this.#compare(guardian)));
    if (this.hasCaughtUp || !isSettled) return;
    this.#firstLooksLeft = answers.includes(true) || guardians.length === 0 ? 0 : this.#firstLooksLeft - 1;
    if (this.hasCaughtUp) this.#changed();
  }

  /**
   * Tells all nodes, and hears what they know beside it. Resolves with the names of those that have not confirmed it from their disk.
   * Without entries it only hears.
   */
  async enter(entries: readonly Entries[K][]): Promise<readonly string[]> {
    const { directory, logger } = this.#ports;
    const { kind } = this.#options;
    this.#learn(entries);
    const names = new Set(entries.map(kinds[kind].name));
    const merged = this.entries.filter((entry) => names.has(kinds[kind].name(entry)));
    if (merged.length > 0)
      directory.putAll(recordOf<RecordKind>(this.#ref, merged)).catch((error: unknown) => {
        logger.debug("entries were not put", { kind, error: String(error) });
      });
    const told = await askMembers(this.#ports.membership.everybody(), ({ id }) =>
      this.#ask(id, entries, tellTimeoutMs),
    );
    return [...told.unreachable, ...this.#longLost.names()].toSorted();
  }

  /** Resolves when all that is known here is on this node's disk, or rejects. */
  async save(): Promise<void> {
    await this.#disk.save(this.entries);
  }

  /** Returns the directory nodes among the live nodes, the nearest first. */
  #guardians(): readonly NodeId[] {
    const live = this.#ports.membership
      .everybody()
      .filter(({ status }) => status === "alive" || status === "suspect");
    return nearestIds(this.#ref.key, live.map(({ id }) => id).toSorted(), directoryDefaults.guardians);
  }

  /** Resolves with the other's entries, where they differ from those here. */
  async #ask(
    node: NodeId,
    entries: readonly Entries[K][],
    timeoutMs: number,
  ): Promise<readonly Entries[K][] | undefined> {
    const question = { hash: this.#ownHash(), entries };
    const answer = await this.#ports.peers.call(node, this.#method, question, timeoutMs);
    this.#learn(answer.entries ?? []);
    return answer.entries;
  }

  /** Whether it has answered. What a guardian has not heard, others may have missed too. */
  async #compare(guardian: NodeId): Promise<boolean> {
    try {
      const theirs = await this.#ask(guardian, [], askTimeoutMs);
      const unheard = theirs === undefined ? [] : this.#known.unheardBy(theirs);
      if (unheard.length > 0) void this.enter(unheard);
      return true;
    } catch {
      return false;
    }
  }

  #lookAt(when: number): void {
    const { clock } = this.#ports;
    if (this.#isClosed) return;
    this.#cancel = clock.at(when, () => {
      void this.#look().then((pauseMs) => this.#lookAt(clock.now() + pauseMs));
    });
  }

  /** Resolves with the time until the next look. Each node asks one guardian, and is answered in a few bytes when there is no news. */
  async #look(): Promise<number> {
    const { membership, peers } = this.#ports;
    if (!membership.isSettled) return eagerLookMs;
    const guardians = this.#guardians();
    // Guardians all ask the first of them, so no two groups of nodes only ever ask each other.
    const guardian = guardians.includes(peers.self)
      ? guardians.find((id) => id !== peers.self)
      : guardians[Number.parseInt(peers.self.slice(0, 8), 16) % guardians.length];
    if (!this.hasCaughtUp || guardian === undefined || !(await this.#compare(guardian))) await this.read();
    const isCutOff = guardian === undefined && membership.everybody().some(({ status }) => status === "dead");
    return this.hasCaughtUp && !isCutOff ? lookMs : eagerLookMs;
  }

  #learn(found: readonly Entries[K][]): void {
    if (!this.#known.take(found)) return;
    this.#hash = undefined;
    this.#disk.note(() => this.entries);
    this.#changed();
  }

  #changed(): void {
    for (const listener of this.#listeners) listener();
  }

  #ownHash(): string {
    return (this.#hash ??= recordHash(recordOf(this.#ref, this.entries)));
  }
}
