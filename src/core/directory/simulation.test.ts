import { describe, expect, test } from "bun:test";
import { defined } from "../../model/assert.ts";
import { createRng, type Rng } from "../rng.ts";
import type { EvictionState } from "./evictions.ts";
import { DirectoryMachine } from "./machine.ts";
import {
  directoryDefaults,
  type DirectoryEffect,
  type DirectoryInput,
  type DirectoryOptions,
} from "./protocol.ts";
import { entriesIn, mergeRecords, recordHash, type DirectoryRecord, type RecordRef } from "./record.ts";
import { joinRows, rowsOf, storedCopyOf, storedRowsOf, type StoredRow } from "./rows.ts";
import { isLong, rounds } from "../../../test/rounds.ts";

interface Node {
  readonly id: string;
  machine: DirectoryMachine;
  isUp: boolean;
  life: number;
  /** The node's disk, which survives a restart unless the test discards it. */
  readonly disk: Map<string, StoredRow>;
  evictions?: EvictionState;
  readonly log: DirectoryEffect[];
}

/** Nodes on a lossy network in virtual time. They learn of membership changes after a delay. */
class World {
  readonly rng: Rng;
  readonly nodes: Node[] = [];
  now = 0;
  lossShare = 0;
  messages = 0;
  hash = 0;
  readonly #options: DirectoryOptions;
  #queue: { at: number; order: number; run: () => void }[] = [];
  #order = 0;
  #requests = 0;

  constructor(seed: number, count: number, options: Partial<DirectoryOptions> = {}) {
    this.rng = createRng(seed);
    this.#options = { ...directoryDefaults, ...options };
    for (let index = 0; index < count; index++) this.add();
    this.announce(0);
  }

  add(): Node {
    const id = this.hex();
    const node: Node = { id, machine: this.#machine(id), isUp: true, life: 0, disk: new Map(), log: [] };
    this.nodes.push(node);
    this.feed(node, { kind: "start", copies: [] });
    return node;
  }

  hex(): string {
    return Array.from({ length: 32 }, () => this.rng.int(16).toString(16)).join("");
  }

  up(): Node[] {
    return this.nodes.filter(({ isUp }) => isUp);
  }

  anyUp(): Node {
    const up = this.up();
    return defined(up[this.rng.int(up.length)], "a node that is up");
  }

  stop(node: Node): void {
    node.isUp = false;
    node.life += 1;
  }

  restart(node: Node, keepsDisk: boolean): void {
    if (!keepsDisk) node.disk.clear();
    node.isUp = true;
    node.machine = this.#machine(node.id);
    this.feed(node, {
      kind: "start",
      copies: joinRows([...node.disk.values()].toSorted((a, b) => a.key.localeCompare(b.key))).map((record) =>
        storedCopyOf(record, node.disk),
      ),
      evictions: keepsDisk ? node.evictions : undefined,
    });
  }

  /** Tells each node which nodes are up, after a random delay. */
  announce(spreadMs: number): void {
    const live = this.up().map(({ id }) => id);
    for (const node of this.up()) {
      this.at(this.rng.next() * spreadMs, () => this.feed(node, { kind: "members-changed", live }));
    }
  }

  feed(node: Node, input: DirectoryInput): void {
    if (!node.isUp) return;
    for (const effect of node.machine.step(input, this.now)) this.#carryOut(node, effect);
    const deadline = node.machine.deadline();
    if (deadline === undefined) return;
    const { life } = node;
    this.at(Math.max(0, deadline - this.now), () => {
      const due = node.machine.deadline();
      if (node.life === life && due !== undefined && due <= this.now) this.feed(node, { kind: "timeout" });
    });
  }

  put(node: Node, record: DirectoryRecord): Extract<DirectoryEffect, { kind: "put-done" }> {
    const requestId = ++this.#requests;
    this.feed(node, { kind: "put", requestId, record });
    return this.#await(
      node,
      (effect) => effect.kind === "put-done" && effect.requestId === requestId && effect,
    );
  }

  claim(node: Node, record: DirectoryRecord): number {
    const requestId = ++this.#requests;
    this.feed(node, { kind: "claim", requestId, record });
    return requestId;
  }

  claimed(node: Node, record: DirectoryRecord): Extract<DirectoryEffect, { kind: "claim-done" }> {
    const requestId = this.claim(node, record);
    return this.#await(
      node,
      (effect) => effect.kind === "claim-done" && effect.requestId === requestId && effect,
    );
  }

  get(node: Node, ref: RecordRef): DirectoryRecord | undefined {
    const requestId = ++this.#requests;
    this.feed(node, { kind: "get", requestId, ref });
    return this.#await(node, (effect) => effect.kind === "reply" && effect.requestId === requestId && effect)
      .record;
  }

  run(forMs: number): void {
    this.#runUntil(() => false, this.now + forMs);
  }

  holders(ref: RecordRef): Node[] {
    return this.up().filter(({ machine }) => machine.held(ref) !== undefined);
  }

  at(inMs: number, run: () => void): void {
    this.#queue.push({ at: this.now + inMs, order: this.#order++, run });
  }

  #await<T>(node: Node, pick: (effect: DirectoryEffect) => T | false): T {
    let found: T | false = false;
    this.#runUntil(() => {
      for (const effect of node.log) found ||= pick(effect);
      return found !== false;
    }, this.now + 2_000);
    if (found === false) throw new Error("no answer in time");
    return found;
  }

  #runUntil(isDone: () => boolean, end: number): void {
    while (!isDone()) {
      // The queue is small, so sorting it for each event is cheap enough.
      this.#queue.sort((a, b) => b.at - a.at || b.order - a.order);
      const next = this.#queue.at(-1);
      if (next === undefined || next.at > end) break;
      this.#queue.pop();
      this.now = next.at;
      next.run();
    }
    if (!isDone()) this.now = end;
  }

  #machine(id: string): DirectoryMachine {
    return new DirectoryMachine({ id, rng: createRng(this.rng.int(0x7fff_ffff)) }, this.#options);
  }

  #carryOut(node: Node, effect: DirectoryEffect): void {
    const text = `${this.now}${node.id}${JSON.stringify(effect)}`;
    for (let i = 0; i < text.length; i++) this.hash = Math.imul(this.hash ^ text.charCodeAt(i), 0x01000193);
    node.log.push(effect);
    if (effect.kind === "persist") for (const [key, row] of storedRowsOf(effect)) node.disk.set(key, row);
    if (effect.kind === "persist-evictions") node.evictions = effect.evictions;
    if (effect.kind === "unpersist") for (const { key } of rowsOf(effect.record)) node.disk.delete(key);
    if (effect.kind !== "send") return;
    this.messages += 1;
    if (this.rng.next() < this.lossShare) return;
    const to = this.nodes.find(({ id }) => id === effect.to);
    const input = { kind: "message", from: node.id, message: effect.message } as const;
    if (to !== undefined) this.at(0.2 + this.rng.next() * 5, () => this.feed(to, input));
  }
}

function cohortRecord(
  key: string,
  version: number,
  changes: { founder?: string; deleted?: boolean; epoch?: number; name?: string } = {},
): DirectoryRecord {
  const { founder = "f".repeat(32), deleted = false, epoch = 1, name = key.slice(0, 4) } = changes;
  const group = `${key}.${epoch}.${founder.slice(0, 8)}`;
  const names = { deployment: key, namespace: "shop", name, group };
  return {
    kind: "charter",
    key,
    entries: [{ ...names, epoch, version, founder, voters: [founder], deleted }],
  };
}

function founderOf(record: DirectoryRecord): string {
  return entriesIn("charter", record)[0]?.founder ?? "";
}

function index(key: string, name: string, version: number, isPresent = true): DirectoryRecord {
  return { kind: "index", key, entries: [{ name, id: key, epoch: 1, version, lineage: "a", isPresent }] };
}

describe("puts and gets", () => {
  test.each([1, 2, 3, 5])("every node in a fleet of %d stores every record", (count) => {
    const world = new World(1, count);
    world.run(10);
    const key = world.hex();
    expect(world.put(world.anyUp(), cohortRecord(key, 1)).acks).toBe(count);
    for (const node of world.nodes) {
      expect(node.machine.held({ kind: "charter", key })).toEqual(cohortRecord(key, 1));
      expect(world.get(node, { kind: "charter", key })).toEqual(cohortRecord(key, 1));
    }
  });

  test("in a fleet of twenty, a record ends up on the five nearest nodes, even if another node put it", () => {
    for (let seed = 1; seed <= 20; seed++) {
      const world = new World(seed, 20);
      world.run(10);
      const key = world.hex();
      const writer = defined(
        world.nodes.find(({ id, machine }) => !machine.directoryNodesOf(key).includes(id)),
        "a node that is no guardian",
      );
      expect(world.put(writer, cohortRecord(key, 1)).acks).toBe(6);
      world.run(3_000);
      const directoryNodes = writer.machine.directoryNodesOf(key).toSorted();
      expect(
        world
          .holders({ kind: "charter", key })
          .map(({ id }) => id)
          .toSorted(),
      ).toEqual(directoryNodes);
      expect(writer.disk.size).toBe(0);
      expect(world.get(world.anyUp(), { kind: "charter", key })).toEqual(cohortRecord(key, 1));
    }
  });

  test("a losing put returns the winning record, and the deposed lineage is reported", () => {
    const world = new World(3, 3);
    world.run(10);
    const key = world.hex();
    const [low, high] = [
      cohortRecord(key, 1, { founder: "1".repeat(32) }),
      cohortRecord(key, 1, { founder: "2".repeat(32) }),
    ];
    const [first, second] = [defined(world.nodes[0], "first"), defined(world.nodes[1], "second")];
    world.put(first, low);
    expect(world.put(second, high).record).toEqual(low);
    expect(
      second.log.some((effect) => effect.kind === "event" && effect.event.kind === "lineage-deposed"),
    ).toBe(true);
  });

  test("only one of several concurrent claims may publish, and its record stays", () => {
    let overtaken = 0;
    for (let seed = 1; seed <= 300; seed++) {
      const world = new World(seed, 2 + (seed % 7));
      world.run(10);
      const key = world.hex();
      const published: DirectoryRecord[] = [];
      for (const node of world.nodes)
        world.at(world.rng.next() * 12, () => {
          const record = cohortRecord(key, 1, { founder: node.id });
          const requestId = world.claim(node, record);
          const response = (): void => {
            const reply = node.log.find(
              (effect) => effect.kind === "claim-done" && effect.requestId === requestId,
            );
            if (reply === undefined) return world.at(0.1, response);
            if (reply.kind !== "claim-done" || founderOf(reply.record) !== node.id)
              return world.feed(node, { kind: "unclaim", record });
            published.push(record);
            world.feed(node, { kind: "put", requestId: 1_000_000, record });
          };
          response();
        });
      world.run(3_000);
      expect(published.length).toBe(1);
      const winner = defined(published[0], "a winner");
      expect(world.get(world.anyUp(), { kind: "charter", key })).toEqual(winner);
      const founder = founderOf(winner);
      if (world.nodes.some(({ id }) => id < founder)) overtaken += 1;
    }
    // A later claim loses even if its node has the lower ID.
    expect(overtaken).toBeGreaterThan(30);
  });

  test("a claim is certain when every directory node agrees, and withdrawing it lets the next claim win", () => {
    const world = new World(6, 3);
    world.run(10);
    const [first, second] = [defined(world.nodes[0], "first"), defined(world.nodes[1], "second")];
    const key = world.hex();
    const ofFirst = cohortRecord(key, 1, { founder: first.id });
    const ofSecond = cohortRecord(key, 1, { founder: second.id });
    expect(world.claimed(first, ofFirst)).toMatchObject({
      record: { entries: [{ founder: first.id }] },
      isCertain: true,
    });
    world.feed(first, { kind: "unclaim", record: ofFirst });
    world.run(20);
    expect(world.claimed(second, ofSecond)).toMatchObject({
      record: { entries: [{ founder: second.id }] },
      isCertain: true,
    });

    world.stop(second);
    const another = cohortRecord(world.hex(), 1, { founder: first.id });
    expect(world.claimed(first, another)).toMatchObject({
      record: { entries: [{ founder: first.id }] },
      isCertain: false,
    });
  });

  test("concurrent puts into an index are all kept", () => {
    const world = new World(4, 8);
    world.run(10);
    const key = world.hex();
    world.nodes.forEach((node, i) => {
      world.feed(node, { kind: "put", requestId: 1_000 + i, record: index(key, `app-${i}`, 1) });
    });
    world.run(3_000);
    const found = world.get(world.anyUp(), { kind: "index", key });
    expect(found?.kind === "index" ? found.entries.map(({ name }) => name) : []).toEqual(
      world.nodes.map((_, i) => `app-${i}`),
    );
  });

  test("a get completes on time when a directory node is down, and returns undefined for an unknown key", () => {
    const world = new World(5, 5);
    world.run(10);
    const key = world.hex();
    world.put(world.anyUp(), cohortRecord(key, 1));
    world.stop(defined(world.nodes[4], "the last"));
    const reader = defined(world.nodes[0], "the first");
    const startedAt = world.now;
    expect(world.get(reader, { kind: "charter", key })).toEqual(cohortRecord(key, 1));
    expect(world.now - startedAt).toBeLessThanOrEqual(301);
    expect(world.get(reader, { kind: "charter", key: world.hex() })).toBeUndefined();
  });

  test("a get repairs stale directory nodes", () => {
    const world = new World(6, 4, { compareIntervalMs: 1e9, retryMs: 1e9 });
    world.run(10);
    const key = world.hex();
    const [writer, stale] = [defined(world.nodes[0], "writer"), defined(world.nodes[1], "stale")];
    world.put(writer, cohortRecord(key, 1));
    world.stop(stale);
    world.put(writer, cohortRecord(key, 2));
    world.restart(stale, true);
    world.feed(stale, { kind: "members-changed", live: world.nodes.map(({ id }) => id) });
    expect(world.get(defined(world.nodes[2], "reader"), { kind: "charter", key })).toEqual(
      cohortRecord(key, 2),
    );
    world.run(100);
    expect(stale.machine.held({ kind: "charter", key })).toEqual(cohortRecord(key, 2));
  });
});

describe("churn", () => {
  test("a record is found while one copy survives, and ends up on its directory nodes", () => {
    for (let seed = 1; seed <= rounds(14, 40); seed++) {
      const world = new World(seed, 4 + (seed % 14));
      world.lossShare = 0.1;
      world.run(10);
      const written = new Map<string, DirectoryRecord>();
      for (let round = 0; round < 15; round++) {
        const key =
          round % 3 === 0 ? world.hex() : ([...written.keys()][world.rng.int(written.size)] ?? world.hex());
        const record = cohortRecord(key, round + 1);
        const known = written.get(key);
        world.put(world.anyUp(), record);
        written.set(key, known === undefined ? record : mergeRecords(known, record));
        const rng = world.rng.int(4);
        if (rng === 0) world.add();
        if (rng === 1 && world.up().length > 3) world.stop(world.anyUp());
        if (rng === 2) {
          const down = world.nodes.find(({ isUp }) => !isUp);
          if (down !== undefined) world.restart(down, world.rng.int(2) === 0);
        }
        world.announce(500);
        // Wait long enough for a handover. Replication cannot cover nodes that are lost faster than that.
        world.run(5_000);
      }
      world.lossShare = 0;
      world.run(60_000);
      for (const [key, record] of written) {
        const ref = { kind: "charter", key } as const;
        expect({ seed, found: world.get(world.anyUp(), ref) }).toEqual({ seed, found: record });
        const directoryNodes = world.anyUp().machine.directoryNodesOf(key).toSorted();
        expect({
          seed,
          held: world
            .holders(ref)
            .map(({ id }) => id)
            .toSorted(),
        }).toEqual({ seed, held: directoryNodes });
        for (const { machine } of world.holders(ref)) {
          expect(recordHash(defined(machine.held(ref), "a record"))).toBe(recordHash(record));
        }
      }
    }
  });

  test("when all but one directory node fail together, the survivor restores five copies", () => {
    for (let seed = 1; seed <= 20; seed++) {
      const world = new World(seed, 15);
      world.run(10);
      const key = world.hex();
      const ref = { kind: "charter", key } as const;
      world.put(world.anyUp(), cohortRecord(key, 1));
      world.run(3_000);
      for (const node of world.holders(ref).slice(1)) world.stop(node);
      world.announce(500);
      world.run(3_000);
      expect(world.holders(ref)).toHaveLength(5);
    }
  });

  test("a node that lost its disk gets everything back, page by page", () => {
    const world = new World(8, 4, { batch: 16, compareIntervalMs: 2_000 });
    world.run(10);
    const writer = defined(world.nodes[0], "writer");
    const emptied = defined(world.nodes[3], "emptied");
    for (let i = 0; i < 100; i++) world.put(writer, cohortRecord(world.hex(), 1));
    world.stop(emptied);
    world.restart(emptied, false);
    world.feed(emptied, { kind: "members-changed", live: world.nodes.map(({ id }) => id) });
    world.run(60_000);
    expect(emptied.machine.records()).toHaveLength(100);
    expect(emptied.disk.size).toBe(100);
  });

  test("a fleet in sync sends few messages", () => {
    const world = new World(9, 5);
    world.run(10);
    for (let i = 0; i < 50; i++) world.put(world.anyUp(), cohortRecord(world.hex(), 1));
    world.run(30_000);
    const before = world.messages;
    world.run(100_000);
    // About one comparison and one response per node every ten seconds.
    expect((world.messages - before) / 5 / 10).toBeLessThan(2.7);
    world.run(400_000);
    const calm = world.messages;
    world.run(600_000);
    // After the backoff, about one of each per minute.
    expect((world.messages - calm) / 5 / 10).toBeLessThan(2.7);
    expect(world.messages).toBeGreaterThan(calm);
  });
});

describe("tombstones", () => {
  const day = 86_400_000;
  const keysOf = ({ machine }: Node): string[] =>
    machine
      .records()
      .map(({ key }) => key)
      .toSorted();

  /** Puts new tombstones through random nodes, and returns their keys. */
  function deleteMany(world: World, count: number, changes = {}): string[] {
    const keys = Array.from({ length: count }, () => world.hex());
    for (const key of keys) world.put(world.anyUp(), cohortRecord(key, 2, { deleted: true, ...changes }));
    return keys;
  }

  test("a node that was offline for a year cannot undo a delete", () => {
    const world = new World(10, 4, { compareIntervalMs: 10 * day });
    world.run(10);
    const [key, indexKey] = [world.hex(), world.hex()];
    const [writer, away] = [defined(world.nodes[0], "writer"), defined(world.nodes[3], "away")];
    world.put(writer, cohortRecord(key, 1));
    world.put(writer, index(indexKey, "web", 1));
    world.put(writer, index(indexKey, "db", 1));
    world.stop(away);
    world.announce(0);
    world.put(writer, cohortRecord(key, 2, { deleted: true }));
    world.put(writer, index(indexKey, "web", 2, false));
    world.run(365 * day);
    world.restart(away, true);
    world.announce(0);
    world.run(5_000);
    for (const node of world.nodes) {
      expect(node.machine.held({ kind: "charter", key })).toEqual(cohortRecord(key, 2, { deleted: true }));
    }
  });

  test("a full table evicts its oldest tombstones, also after a restart of all nodes", () => {
    const world = new World(11, 3, { tombstonesMax: 40 });
    world.run(10);
    const first = deleteMany(world, 30);
    for (const node of world.nodes) world.stop(node);
    for (const node of world.nodes) world.restart(node, true);
    world.announce(0);
    world.run(10);
    const all = [...first, ...deleteMany(world, 20)];
    world.run(60_000);
    for (const node of world.nodes) {
      expect(node.disk.size).toBeWithin(38, 41);
      expect(keysOf(node)).toEqual(all.slice(-node.disk.size).toSorted());
    }
  });

  test("a returning node drops the tombstones that the others have evicted, instead of sending them back", () => {
    const world = new World(12, 3, { tombstonesMax: 20 });
    world.run(10);
    const [stays, away] = [defined(world.nodes[0], "stays"), defined(world.nodes[2], "away")];
    const [key = ""] = deleteMany(world, 5, { epoch: 7 });
    world.stop(away);
    world.announce(0);
    world.run(10);
    deleteMany(world, 30);
    // The tombstone in epoch 7 would outrank this record.
    world.put(stays, cohortRecord(key, 1));
    const before = keysOf(stays);
    for (const node of world.up()) world.stop(node);
    for (const node of world.nodes) world.restart(node, true);
    world.feed(away, { kind: "members-changed", live: world.nodes.map(({ id }) => id) });
    expect(world.get(away, { kind: "charter", key })).toEqual(cohortRecord(key, 1));
    expect(away.log.findLast(({ kind }) => kind === "reply")).toMatchObject({ evictedEpoch: 7 });
    world.announce(0);
    world.run(60_000);
    for (const node of world.nodes) expect(keysOf(node)).toEqual(keysOf(stays));
    expect(before).toContainValues(keysOf(stays));
  });

  test("an index keeps its newest 2,000 tombstones and all live entries", () => {
    const world = new World(16, 1);
    const [node, key] = [world.anyUp(), world.hex()];
    for (let first = 10_000; first < 13_000; first += 500) {
      const parts = Array.from({ length: 500 }, (_, at) => index(key, `n${first + at}`, 1, at === 0));
      world.put(node, defined(joinRows(parts)[0], "a record"));
    }
    const entries = entriesIn("index", node.machine.held({ kind: "index", key }));
    const gone = entries.filter(({ isPresent }) => !isPresent);
    expect([entries.length, gone.length, gone.at(-1)?.name]).toEqual([2_006, 2_000, "n12999"]);
  });

  test("one-off runs evict only each other", () => {
    const world = new World(13, 1, { tombstonesMax: 100 });
    const kept = deleteMany(world, 50);
    deleteMany(world, 200, { name: "web-run-0a1b2c" });
    expect(keysOf(world.anyUp())).toContainValues(kept);
    expect(world.anyUp().disk.size).toBeLessThanOrEqual(65);
  });

  test("nodes with different records fall silent after evictions", () => {
    const world = new World(15, 9, { tombstonesMax: 20 });
    world.run(10);
    deleteMany(world, 150);
    world.run(600_000);
    for (const node of world.nodes) node.log.length = 0;
    world.run(600_000);
    const effects = world.nodes.flatMap(({ log }) => log);
    expect(effects.filter(({ kind }) => kind !== "send")).toEqual([]);
    expect(effects.length / 9 / 10).toBeLessThan(2.7);
    for (const node of world.nodes) expect(node.disk.size).toBeLessThanOrEqual(20);
  });
});

test.if(isLong)(
  "an index full of tombstones evicts the oldest, and all nodes converge on the same entries",
  () => {
    const world = new World(5, 3);
    world.run(10);
    const [writer, indexKey] = [world.anyUp(), world.hex()];
    const id = "1".repeat(32);
    const entry = (name: string, isPresent: boolean) =>
      ({ name, id, epoch: 1, version: isPresent ? 0 : 1, lineage: "a", isPresent }) as const;
    const names = Array.from({ length: 9_500 }, (_, at) => entry(`n${String(at).padStart(5, "0")}`, false));
    for (let at = 0; at < names.length; at += 500) {
      world.put(writer, { kind: "index", key: indexKey, entries: names.slice(at, at + 500) });
      world.run(3_000);
    }
    world.put(writer, { kind: "index", key: indexKey, entries: [entry("web", true)] });
    world.run(60_000);
    const held = world.nodes.map(({ machine }) => machine.held({ kind: "index", key: indexKey }));
    for (const record of held) expect(record).toEqual(held[0]);
    const entries = held[0]?.kind === "index" ? held[0].entries : [];
    expect(entries.length).toBeLessThan(9_000);
    expect(entries.at(-1)?.name).toBe("web");
    expect(world.nodes.map(({ disk }) => disk.size)).toEqual(world.nodes.map(() => entries.length));
  },
);

test("the trace is the same for the same seed and differs for another", () => {
  const trace = (seed: number): number => {
    const world = new World(seed, 7);
    world.lossShare = 0.2;
    world.run(10);
    for (let i = 0; i < 10; i++) world.put(world.anyUp(), cohortRecord(world.hex(), 1));
    world.stop(world.anyUp());
    world.announce(300);
    world.run(20_000);
    return world.hash;
  };
  expect(trace(42)).toBe(trace(42));
  expect(trace(42)).not.toBe(trace(43));
});
