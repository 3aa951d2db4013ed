/** Simulations of leaf sets (L1) and subscriptions (L6). No routing table helps the nodes here. */
import { describe, expect, test } from "bun:test";
import { seeds } from "../../../test/rounds.ts";
import { defined } from "../../model/assert.ts";
import { subscribersMax } from "../../model/fleet/member.ts";
import { shuffled } from "../rng.ts";
import { digestOf } from "./records.ts";
import { lan, SimulatedFleet, type SimulatedNode } from "./testing/simulated-fleet.ts";

class Ring extends SimulatedFleet {
  readonly #viewSize: number;

  constructor(seed: number, count = 40, viewSize = 10) {
    super(seed, { count, options: { viewSize } });
    this.#viewSize = viewSize;
  }

  get running(): SimulatedNode[] {
    return this.nodes.filter(({ state }) => state === "running").sort((a, b) => (a.id < b.id ? -1 : 1));
  }

  preloaded(): this {
    for (const node of this.running) {
      this.feed(node, {
        kind: "preload",
        members: this.neighboursOf(node).map(({ machine }) => machine.self),
      });
      this.feed(node, { kind: "start" });
    }
    return this;
  }

  neighboursOf(node: SimulatedNode, ring = this.running): SimulatedNode[] {
    const own = ring.indexOf(node);
    const steps = (index: number): number =>
      Math.min(Math.abs(index - own), ring.length - Math.abs(index - own));
    return ring.filter((_, index) => index !== own && steps(index) <= this.#viewSize / 2);
  }

  /** Returns the indexes of the nodes whose live leaf set is not their true neighbours. */
  wrong(ring = this.running): number[] {
    return ring.flatMap((node) => {
      const held = node.machine.leafSet().filter(({ id, status }) => id !== node.id && status !== "dead");
      const truth = this.neighboursOf(node, ring).map(({ id }) => `${id} alive`);
      return held.map(({ id, status }) => `${id} ${status}`).join() === truth.join() ? [] : node.index;
    });
  }

  expectCorrectWithin(ms: number): void {
    for (const end = this.now + ms; this.now < end && this.wrong().length > 0;) this.run(250);
    expect(this.wrong()).toEqual([]);
  }

  /** Returns a subscriber and a member on opposite sides of the ring. */
  subscribedPair(): readonly [SimulatedNode, SimulatedNode] {
    const ring = this.running;
    const at = this.rng.int(ring.length);
    const [subscriber, member] = [
      defined(ring[at], "a node"),
      defined(ring.at(at - (ring.length >> 1)), "a node"),
    ];
    expect(this.statusAt(subscriber, member)).toBeUndefined();
    this.feed(subscriber, { kind: "subscribe", ids: [member.id] });
    this.run(500 + this.rng.int(500));
    expect([this.statusAt(subscriber, member), this.statusAt(member, subscriber)]).toEqual([
      "alive",
      "alive",
    ]);
    return [subscriber, member];
  }

  msUntil(observer: SimulatedNode, subject: SimulatedNode, status: string | undefined): number {
    return this.runUntil(() => this.statusAt(observer, subject) === status, 70_000) ?? Infinity;
  }

  setLife(node: SimulatedNode, life: number): void {
    this.feed(node, { kind: "update-meta", meta: { ...node.machine.self.meta, life } });
  }
}

describe.each(seeds(1, 20))("leaf sets, seed %d", (seed) => {
  test("preloaded nodes send only probes, and share their records", () => {
    const ring = new Ring(seed).preloaded();
    ring.run(3_000);
    expect(ring.datagrams).toBeLessThanOrEqual(2 * ring.pings.length);
    expect(ring.nodes.flatMap(({ events }) => events)).toEqual([]);
    for (const { id, machine } of ring.neighboursOf(ring.node(0)))
      expect(ring.node(0).machine.member(id)).toBe(machine.self);
  });

  test.each([2, 7, 11, 12, 60])("%d nodes that join through one node find their neighbours", (count) => {
    const ring = new Ring(seed, count);
    ring.startAll();
    ring.expectCorrectWithin(3_000);
    expect(ring.deaths()).toEqual([]);
  });

  test("a node that joins through a far member has its true leaf set when it reports convergence", () => {
    const ring = new Ring(seed, 80);
    const [node, far] = [defined(ring.running[0], "a node"), defined(ring.running[30], "a node")];
    ring.powerOff(node);
    ring.preloaded().restart(node, [far.address]);
    expect(ring.runUntil(() => node.machine.hasConverged, 2_000)).toBeDefined();
    expect(ring.wrong()).toEqual([]);
  });

  test("leaf sets refill after 30 % of the nodes die, and no dead member returns", () => {
    const ring = new Ring(seed, 60, 16).preloaded();
    ring.run(1_000);
    const dead = shuffled(ring.nodes, ring.rng).slice(0, 18);
    for (const node of dead) ring.powerOff(node);
    ring.expectCorrectWithin(20_000);
    expect(new Set(ring.deaths().map(({ id }) => id))).toEqual(new Set(dead.map(({ id }) => id)));
    ring.run(3_000);
    expect(ring.wrong()).toEqual([]);
  });

  test.each(["random", "contiguous"])("two %s halves merge within seconds of the heal", (kind) => {
    const ring = new Ring(seed).preloaded();
    const order = kind === "random" ? shuffled(ring.nodes, ring.rng) : ring.running;
    ring.partition(order.slice(0, 20), order.slice(20));
    ring.run(20_000);
    expect(ring.deaths().length).toBeGreaterThan(20);
    ring.heal();
    ring.expectCorrectWithin(5_000);
  });

  test("frozen nodes and lost datagrams cause no death", () => {
    const ring = new Ring(seed).preloaded();
    ring.faults = { ...lan, lossShare: 0.02 };
    const frozen = [...ring.subscribedPair(), ring.node(0), ring.node(1)];
    for (const node of frozen) ring.freeze(node, 1_000 + ring.rng.int(7_000));
    ring.run(9_000);
    ring.expectCorrectWithin(3_000);
    expect(ring.deaths()).toEqual([]);
  });

  test("a node keeps its nearest departed neighbours, and three times the view size in all", () => {
    const ring = new Ring(seed, 50).preloaded();
    const [last, ...others] = ring.running;
    for (const node of others.slice(0, 40)) {
      ring.feed(node, { kind: "leave" });
      ring.run(300);
      ring.stopAgent(node);
    }
    const left = last?.machine.members().flatMap(({ id, status }) => (status === "left" ? id : []));
    expect(left).toHaveLength(30);
    expect(left?.slice(0, 10)).toEqual(others.slice(0, 10).map(({ id }) => id));
  });
});

test.each([10, 48])(
  "with a leaf set of %d, a subscriber learns of a death within 2 s at the median",
  (size) => {
    const times = seeds(1, 10).flatMap((seed) => {
      const ring = new Ring(seed, size + 20, size).preloaded();
      return Array.from({ length: 5 }, () => {
        const [subscriber, member] = ring.subscribedPair();
        ring.powerOff(member);
        return ring.msUntil(subscriber, member, "dead");
      });
    });
    times.sort((a, b) => a - b);
    expect(times[times.length >> 1]).toBeLessThan(2_000);
  },
);

test("a subscriber past the limit stays outside the view, and learns of changes by polling", () => {
  const ring = new Ring(1, 26).preloaded();
  const [member, late] = [defined(ring.running[0], "a node"), defined(ring.running[13], "a node")];
  const request = {
    kind: "subscription",
    isReply: false,
    isWanted: true,
    intervalMs: 3_000,
    updates: [],
  } as const;
  const digest = digestOf(member.machine.self);
  for (let index = 0; index < subscribersMax; index++) {
    const from = { id: `${index}`.padStart(32, "a"), address: "nowhere:1" };
    member.machine.step(
      { kind: "datagram", from: from.address, message: { ...request, digest, from } },
      ring.now,
    );
  }
  ring.feed(late, { kind: "subscribe", ids: [member.id] });
  ring.run(1_000);
  expect([ring.statusAt(late, member), ring.statusAt(member, late)]).toEqual(["alive", undefined]);
  ring.setLife(member, 7);
  expect(ring.runUntil(() => late.machine.member(member.id)?.meta.life === 7, 3_500)).toBeDefined();
  ring.powerOff(member);
  expect(ring.msUntil(late, member, "dead")).toBeLessThan(6_000);
});

test("a change of load reaches all neighbours at once, and only its origin gossips it", () => {
  const ring = new Ring(1, 60, 48).preloaded();
  const node = ring.node(0);
  ring.feed(node, { kind: "update-meta", meta: { ...node.machine.self.meta, promises: 9 } });
  ring.run(5);
  for (const { machine } of ring.neighboursOf(node)) expect(machine.member(node.id)?.meta.promises).toBe(9);
  ring.run(1_000);
  expect(ring.datagrams - 2 * ring.pings.length).toBeLessThanOrEqual(48 + 12);
});

describe.each(seeds(1, 20))("subscriptions, seed %d", (seed) => {
  function subscribed(): readonly [Ring, SimulatedNode, SimulatedNode] {
    const ring = new Ring(seed, 26).preloaded();
    return [ring, ...ring.subscribedPair()];
  }

  test("both sides push their records and measure the round trip, until the subscription ends", () => {
    const [ring, subscriber, member] = subscribed();
    for (const [from, to] of [
      [subscriber, member],
      [member, subscriber],
    ] as const) {
      ring.setLife(from, 7);
      ring.run(2);
      expect(to.machine.member(from.id)).toBe(from.machine.self);
      expect(to.machine.minRoundTripMs(from.id)).toBeLessThan(2);
    }
    expect(ring.wrong()).toEqual([]);
    ring.feed(subscriber, { kind: "subscribe", ids: [] });
    ring.run(5);
    for (const { events } of [subscriber, member])
      expect(events.at(-1)?.event.kind).toBe("member-out-of-view");
  });

  test("an unknown ID is pending until its lookup completes", () => {
    const [ring, subscriber] = subscribed();
    const id = "a".repeat(32);
    ring.feed(subscriber, { kind: "subscribe", ids: [id] });
    expect(subscriber.machine.isPending(id)).toBe(true);
    ring.run(5);
    expect(subscriber.machine.isPending(id)).toBe(false);
  });

  test("a false death report changes nothing", () => {
    const [ring, subscriber, member] = subscribed();
    const { id, address } = defined(ring.neighboursOf(member)[0], "a neighbour");
    const updates = [{ kind: "dead", id: member.id, incarnation: 0, accuser: id, evidence: 0 } as const];
    subscriber.events = [];
    ring.feed(subscriber, {
      kind: "datagram",
      from: address,
      message: { kind: "gossip", from: { id, address }, updates },
    });
    ring.run(2_000);
    expect(subscriber.events).toEqual([]);
  });

  test("an agent that restarts within the grace period is never dead, and gets its subscriber back", () => {
    const [ring, subscriber, member] = subscribed();
    const seeds = ring.neighboursOf(member).map(({ address }) => address);
    ring.stopAgent(member);
    ring.run(8_000);
    expect(ring.statusAt(subscriber, member)).toBe("suspect");
    ring.restart(member, seeds);
    expect(ring.msUntil(subscriber, member, "alive")).toBeLessThan(1_000);
    expect(ring.msUntil(member, subscriber, "alive")).toBeLessThan(4_000);
    expect(ring.deaths()).toEqual([]);
    ring.stopAgent(member);
    expect(ring.msUntil(subscriber, member, "dead")).toBeWithin(10_000, 14_000);
  });

  test("a member that restarts without any neighbour overrides the record of its earlier run", () => {
    const [ring, subscriber, member] = subscribed();
    ring.partition(
      [member],
      ring.nodes.filter((node) => node !== subscriber),
    );
    for (const life of [1, 2, 3]) ring.setLife(member, life);
    ring.run(5);
    ring.restart(member, []);
    ring.setLife(member, 4);
    ring.run(4_000);
    expect(subscriber.machine.member(member.id)?.meta.life).toBe(4);
  });

  test("a subscriber learns at once that a member has left", () => {
    const [ring, subscriber, member] = subscribed();
    ring.feed(member, { kind: "leave" });
    expect(ring.msUntil(subscriber, member, "left")).toBeLessThan(300);
  });

  test("a member that is cut off with all its neighbours is dead within seconds, and returns", () => {
    const [ring, subscriber, member] = subscribed();
    const away = [member, ...ring.neighboursOf(member)];
    ring.partition(
      away,
      ring.nodes.filter((node) => !away.includes(node)),
    );
    expect(ring.msUntil(subscriber, member, "dead")).toBeLessThan(6_000);
    ring.run(5_000);
    ring.heal();
    expect(ring.msUntil(subscriber, member, "alive")).toBeLessThan(3_500);
  });

  test("a failed call finds a broken link and a relay, and the member stays alive", () => {
    const [ring, subscriber, member] = subscribed();
    ring.partition([subscriber], [member]);
    ring.feed(subscriber, { kind: "call-failed", id: member.id });
    ring.run(300);
    expect(subscriber.machine.relayFor(member.id)).toBeDefined();
    ring.run(6_000);
    ring.heal();
    ring.run(4_000);
    expect([subscriber.machine.isCutOff(member.id), member.machine.isCutOff(subscriber.id)]).toEqual([
      false,
      false,
    ]);
    expect(ring.deaths()).toEqual([]);
  });

  test("a member drops a dead subscriber after a minute", () => {
    const [ring, subscriber, member] = subscribed();
    ring.powerOff(subscriber);
    expect(ring.msUntil(member, subscriber, "dead")).toBeLessThan(4_000);
    expect(ring.msUntil(member, subscriber, undefined)).toBeWithin(50_000, 65_000);
  });
});
