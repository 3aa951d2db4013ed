import { expect, test } from "bun:test";
import type { Message } from "../../../core/consensus/message.ts";
import type { GroupId, NodeId } from "../../../model/ids.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { Transport } from "../../../ports/transport.ts";
import { HeartbeatBatcher } from "./heartbeat-batcher.ts";
import { Peers } from "../../peers/peers.ts";

const hex = (digit: string): string => digit.repeat(32);
const [self, peer] = [hex("0"), hex("a")];
const groupOf = (n: number): GroupId => `${n.toString(16).padStart(32, "0")}.1.0000000a`;
const rest = { rests: true } as const;
const beat = (term: number, more: Partial<typeof rest> = {}): Message => ({
  kind: "heartbeat",
  from: self,
  to: peer,
  term,
  commit: 7,
  readSequence: 0,
  ...more,
});
const response = (term: number, more: Partial<typeof rest> = {}): Message => ({
  kind: "heartbeat-response",
  from: self,
  to: peer,
  term,
  readSequence: 0,
  ...more,
});

/** Connects a sender and a receiver with instant delivery and a manual clock. */
function rig() {
  const timers = new Set<{ readonly when: number; readonly callback: () => void }>();
  let now = 1_234;
  const clock: Clock = {
    now: () => now,
    wallMs: () => now,
    at: (when, callback) => {
      const timer = { when, callback };
      timers.add(timer);
      return () => void timers.delete(timer);
    },
  };
  const posts: number[] = [];
  const delivered: { readonly from: NodeId; readonly group: GroupId; readonly message: Message }[] = [];
  const transport: Transport = {
    start: async () => {},
    addresses: () => [],
    datagram: () => {},
    post: (_to, _channel, payload) => {
      posts.push(now);
      receiver.receive(self, payload);
    },
    call: async () => Promise.reject(new Error("no calls")),
    open: async () => Promise.reject(new Error("no streams")),
    probe: async () => "answered",
    listenThrough: () => Promise.reject(new Error("not used")),
    whoIsAt: async () => undefined,
    close: async () => {},
  };
  const locate = (id: NodeId): { id: NodeId; addresses: string[] } => ({ id, addresses: [id] });
  const deliver = (from: NodeId, group: GroupId, message: Message): void =>
    void delivered.push({ from, group, message });
  const alone = {
    cohortMembers: { all: () => [] },
    membership: { record: () => undefined, lastDatagramAt: () => undefined },
  };
  const endOf = (id: NodeId): HeartbeatBatcher =>
    new HeartbeatBatcher({
      ...alone,
      peers: new Peers({ transport, clock, fleet: { peer: locate, leewayMs: () => 0 } }, { self: id }),
      clock,
      deliver,
    });
  const receiver = endOf(peer);
  return {
    sender: endOf(self),
    posts,
    delivered,
    timers,
    advanceTo: (when: number) => {
      now = when;
      for (const timer of [...timers])
        if (timer.when <= now) {
          timers.delete(timer);
          timer.callback();
        }
    },
  };
}

test("heartbeats of many groups are batched into one message soon after the shared tick", () => {
  const { sender, posts, delivered, advanceTo } = rig();
  advanceTo(1_300.5);
  for (let n = 0; n < 40; n++) expect(sender.tryQueue(groupOf(n), beat(n))).toBe(true);
  advanceTo(1_304);
  expect(posts).toEqual([]);
  advanceTo(1_305);
  expect(posts).toEqual([1_305]);
  expect(delivered.length).toBe(40);
  expect(delivered[3]).toEqual({ from: self, group: groupOf(3), message: beat(3) });
});

test("a leader's shutdown message cancels its queued offer to quiesce", () => {
  const { sender, delivered, advanceTo } = rig();
  sender.tryQueue(groupOf(1), beat(4, rest));
  sender.tryQueue(groupOf(2), beat(4, rest));
  sender.tryQueue(groupOf(1), response(4));
  advanceTo(1_234);
  advanceTo(1_305);
  expect(delivered).toEqual([
    { from: self, group: groupOf(1), message: response(4) },
    { from: self, group: groupOf(2), message: beat(4, rest) },
  ]);
});

test("heartbeat responses are sent immediately, and only the newest one per group", () => {
  const { sender, posts, delivered, advanceTo } = rig();
  sender.tryQueue(groupOf(1), response(4));
  sender.tryQueue(groupOf(1), response(5));
  sender.tryQueue(groupOf(2), response(5));
  advanceTo(1_234);
  expect(posts.length).toBe(1);
  expect(delivered.map(({ group, message }) => [group, message.term])).toEqual([
    [groupOf(1), 5],
    [groupOf(2), 5],
  ]);
});

test("large batches are split, and messages other than heartbeats are not batched", () => {
  const { sender, posts, delivered, advanceTo } = rig();
  for (let n = 0; n < 1_100; n++) sender.tryQueue(groupOf(n), beat(1));
  advanceTo(1_305);
  expect(posts.length).toBe(3);
  expect(new Set(delivered.map(({ group }) => group)).size).toBe(1_100);
  expect(sender.tryQueue(groupOf(1), { kind: "timeout-now", from: self, to: peer, term: 1 })).toBe(false);
});

test("close flushes pending responses and sends nothing afterwards", () => {
  const { sender, posts, delivered, timers, advanceTo } = rig();
  sender.tryQueue(groupOf(1), beat(1));
  sender.tryQueue(groupOf(1), response(1));
  sender.close();
  expect(delivered.map(({ message }) => message.kind)).toEqual(["heartbeat-response"]);
  advanceTo(2_000);
  expect(timers.size).toBe(0);
  expect(posts).toEqual([1_234]);
});

test("the quiescence flag survives batching", () => {
  const { sender, delivered, advanceTo } = rig();
  sender.tryQueue(groupOf(1), beat(1, rest));
  sender.tryQueue(groupOf(2), beat(1));
  sender.tryQueue(groupOf(3), response(1, rest));
  sender.tryQueue(groupOf(4), response(1));
  advanceTo(1_305);
  const reported = delivered.map(({ group, message }) => [message.kind, group, "rests" in message]);
  expect(reported.toSorted()).toEqual([
    ["heartbeat", groupOf(1), true],
    ["heartbeat", groupOf(2), false],
    ["heartbeat-response", groupOf(3), true],
    ["heartbeat-response", groupOf(4), false],
  ]);
});
