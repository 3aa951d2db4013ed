import { expect, test } from "bun:test";
import type { MemberRecord } from "../../../model/fleet/member.ts";
import type { NodeId } from "../../../model/ids.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { GroupPeers } from "./group-peers.ts";
import { PeerMonitor } from "./peer-monitor.ts";

const hex = (digit: string): string => digit.repeat(32);
const [self, a, b] = [hex("0"), hex("a"), hex("b")];

function rig() {
  let now = 0;
  let timers: { readonly when: number; readonly callback: () => void }[] = [];
  const clock: Clock = {
    now: () => now,
    wallMs: () => now,
    at: (when, callback) => {
      const timer = { when, callback };
      timers.push(timer);
      return () => {
        timers = timers.filter((other) => other !== timer);
      };
    },
  };
  const records = new Map<NodeId, MemberRecord>();
  const is = (id: NodeId, change: Partial<MemberRecord>, life: number | "unknown" = 7): void => {
    const meta = { freeCpuMillis: 0, freeMemoryBytes: 0, protocolVersions: [1, 2] as const };
    const known = { id, name: id, addresses: [id], incarnation: 1, status: "alive" as const };
    records.set(id, { ...known, meta: life === "unknown" ? meta : { ...meta, life }, ...change });
  };
  is(a, {});
  is(b, {});
  const probed = new Map<NodeId, number>();
  const greeted: NodeId[] = [];
  const told: string[][] = [];
  let last: ReadonlySet<NodeId> | undefined;
  const peers: Pick<GroupPeers, "ids" | "watched"> = {
    ids: [self, a, b],
    watched: ({ healthy: well }) => {
      if (well !== last) told.push([...well]);
      last = well;
    },
  };
  const watch = new PeerMonitor(
    {
      clock,
      cohortMembers: { all: () => [{ peers }] },
      membership: { record: (id) => records.get(id), lastDatagramAt: (id) => probed.get(id) },
      sendKeepalive: (id) => void greeted.push(id),
    },
    { self },
  );
  /** Advances time in steps of 50 ms. Each node in `received` is probed at every step. */
  const pass = (ms: number, ...received: readonly NodeId[]): void => {
    for (const until = now + ms; now < until;) {
      now += 50;
      for (const id of received) probed.set(id, now);
      const due = timers.filter(({ when }) => when <= now);
      timers = timers.filter((timer) => !due.includes(timer));
      for (const { callback } of due) callback();
    }
  };
  return { watch, records, is, pass, greeted, told, timers: () => timers };
}

test("peers that probe each other need no keepalives, and are healthy until they stop responding", () => {
  const { watch, pass, greeted, told } = rig();
  watch.received(a);
  pass(12_000, a, b);
  expect(told.at(-1)).toEqual([a, b]);
  expect(told.length).toBeLessThanOrEqual(2);
  const before = greeted.length;
  pass(10_000, a, b);
  expect(greeted.length).toBe(before);
  pass(900, b);
  expect(told.at(-1)).toEqual([a, b]);
  pass(400, b);
  expect(told.at(-1)).toEqual([b]);
});

test("a rarely probed peer gets two keepalives per health timeout", () => {
  const { watch, pass, greeted, told } = rig();
  for (let n = 0; n < 20; n++) {
    watch.received(a);
    pass(500, b);
  }
  expect(told.at(-1)).toEqual([a, b]);
  const greetings = greeted.filter((id) => id === a).length;
  expect(greetings).toBeGreaterThanOrEqual(19);
  expect(greetings).toBeLessThanOrEqual(21);
});

test("a peer gets keepalives only after heartbeats to it stop", () => {
  const { watch, pass, greeted, told } = rig();
  const greetings = (): number => greeted.filter((id) => id === a).length;
  for (let n = 0; n < 50; n++) {
    watch.sent(a);
    watch.received(a);
    pass(200, b);
  }
  expect(told.at(-1)).toEqual([a, b]);
  expect(greetings()).toBe(0);
  // The group is quiescent. The peer must never conclude that this node is gone.
  pass(600, b);
  expect(greetings()).toBe(1);
});

test("a peer that is suspect, stalled or restarted is unhealthy at the next check", () => {
  const { watch, is, pass, told } = rig();
  watch.received(a);
  pass(1_000, a, b);
  is(a, { status: "suspect" });
  watch.check();
  expect(told.at(-1)).toEqual([b]);
  is(a, {});
  watch.check();
  expect(told.at(-1)).toEqual([a, b]);

  is(b, {}, 8);
  watch.check();
  expect(told.at(-1)).toEqual([a]);
  watch.check();
  expect(told.at(-1)).toEqual([a, b]);

  // The peer's record has no boot ID.
  is(b, {}, "unknown");
  watch.check();
  watch.check();
  expect(told.at(-1)).toEqual([a]);
});

test("close leaves no timers running", () => {
  const { watch, pass, timers } = rig();
  watch.received(a);
  pass(1_000, a, b);
  expect(timers().length).toBe(1);
  watch.close();
  watch.received(a);
  expect(timers()).toEqual([]);
});

test("a peer is dead from its death until its return, even if membership has forgotten it", () => {
  const { watch, records, is } = rig();
  const dead = (["suspect", "dead", "left", undefined, "alive"] as const).map((status) => {
    if (status === undefined) records.delete(a);
    else is(a, { status });
    watch.check();
    return [...watch.health.dead];
  });
  expect(dead).toEqual([[], [a], [a], [a], []]);
});
