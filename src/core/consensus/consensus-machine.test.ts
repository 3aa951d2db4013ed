import { expect, test } from "bun:test";
import { createRng } from "../rng.ts";
import { bootstrapState, joiningState } from "./bootstrap.ts";
import { ConsensusMachine, defaultConsensusOptions } from "./consensus-machine.ts";
import type { ConsensusEffect, ConsensusInput } from "./effect.ts";
import type { StoredState } from "./entry-log.ts";
import type { MemberId } from "./entry.ts";
import type { Message } from "./message.ts";
import { storedAfter } from "./testing/stored-state.ts";

const { tickMs, electionTicks, heartbeatTicks } = defaultConsensusOptions;
const text = (data: Uint8Array): string => new TextDecoder().decode(data);
const bytes = (data: string): Uint8Array => new TextEncoder().encode(data);

/** A member whose disk writes complete immediately. Messages are queued until the test delivers them. */
class TestMember {
  readonly id: MemberId;
  machine: ConsensusMachine;
  stored: StoredState;
  effects: ConsensusEffect[] = [];
  outgoing: Message[] = [];

  constructor(id: MemberId, stored: StoredState, now = 0) {
    this.id = id;
    this.stored = stored;
    this.machine = new ConsensusMachine(
      { ...defaultConsensusOptions, id },
      stored,
      createRng(id.charCodeAt(0)),
      now,
    );
  }

  step(input: ConsensusInput, now: number): void {
    for (const effect of this.machine.step(input, now)) {
      this.effects.push(effect);
      if (effect.kind === "send") this.outgoing.push(...effect.messages);
      if (effect.kind !== "persist") continue;
      this.stored = storedAfter(this.stored, effect);
      this.step({ kind: "persisted", upTo: effect.sequence }, now);
    }
  }

  kinds(): string[] {
    return this.effects.map((effect) => effect.kind);
  }

  applied(): string[] {
    return this.effects.flatMap((effect) =>
      effect.kind === "apply"
        ? effect.entries.map((one) => (one.kind === "normal" ? text(one.data) : "conf"))
        : [],
    );
  }
}

function group(ids: readonly MemberId[]): TestMember[] {
  return ids.map((id) => new TestMember(id, bootstrapState(ids, bytes("founded"))));
}

/** Delivers messages until none is in flight, except those to and from members that are down. */
function deliver(members: readonly TestMember[], now: number, down: readonly MemberId[] = []): void {
  for (let isBusy = true; isBusy;) {
    isBusy = false;
    for (const member of members) {
      const messages = member.outgoing;
      member.outgoing = [];
      for (const message of messages) {
        const receiver = members.find((one) => one.id === message.to);
        if (receiver === undefined || down.includes(message.to) || down.includes(member.id)) continue;
        isBusy = true;
        receiver.step({ kind: "message", from: member.id, message }, now);
      }
    }
  }
}

function leaderOf(members: readonly TestMember[]): MemberId[] {
  return members.filter((one) => one.machine.status().role === "leader").map((one) => one.id);
}

function electFirst(ids: readonly MemberId[]): [TestMember, TestMember, TestMember, TestMember[]] {
  const members = group(ids);
  const [a, b, c] = members;
  if (a === undefined || b === undefined || c === undefined) throw new Error("three members");
  a.step({ kind: "campaign" }, 0);
  deliver(members, 0);
  expect(leaderOf(members)).toEqual(["a"]);
  for (const member of members) member.effects = [];
  return [a, b, c, members];
}

test("a single voter elects itself, commits without a message, and then needs no timer", () => {
  const [only] = group(["a"]);
  if (only === undefined) throw new Error("one member");
  const due = only.machine.deadline() ?? 0;
  expect(due).toBeGreaterThanOrEqual(electionTicks * tickMs);
  only.step({ kind: "timeout" }, due);
  only.step({ kind: "propose", data: bytes("one") }, due);
  only.step({ kind: "read-index", context: "r" }, due);
  expect(only.applied()).toEqual(["", "one"]);
  expect(only.effects.at(-1)).toEqual({ kind: "read-ready", context: "r", index: 3 });
  expect(only.outgoing).toEqual([]);
  expect(only.machine.deadline()).toBeUndefined();
});

test("a voter that holds the bootstrap votes leads the first term without an election", () => {
  const ids = ["a", "b", "c"];
  const members = ids.map((id) => new TestMember(id, bootstrapState(ids, bytes("founded"), "a")));
  const [a, b] = members;
  if (a === undefined || b === undefined) throw new Error("three members");
  a.step({ kind: "founded" }, 0);
  expect(a.machine.status()).toMatchObject({ role: "leader", term: 1 });
  a.step({ kind: "propose", data: bytes("x") }, 0);
  deliver(members, 0);
  expect(members.map((one) => one.applied())).toEqual([
    ["", "x"],
    ["", "x"],
    ["", "x"],
  ]);

  // The bootstrap votes are for another member, so this one has to campaign.
  const late = new TestMember("b", bootstrapState(ids, bytes("founded"), "a"));
  late.step({ kind: "founded" }, 0);
  expect(late.machine.status()).toMatchObject({ role: "pre-candidate", term: 1 });
});

test("the bootstrap votes are void once another leader has been elected", () => {
  const ids = ["a", "b", "c"];
  const members = ids.map((id) => new TestMember(id, bootstrapState(ids, bytes("founded"), "a")));
  const [a, b] = members;
  if (a === undefined || b === undefined) throw new Error("three members");
  b.step({ kind: "campaign" }, 0);
  deliver(members, 0);
  expect(leaderOf(members)).toEqual(["b"]);
  a.step({ kind: "founded" }, 0);
  deliver(members, 0);
  expect(leaderOf(members)).toEqual(["b"]);
});

test("a leader sends appends before it persists; a follower responds after it persists", () => {
  const [a, b] = electFirst(["a", "b", "c"]);
  a.step({ kind: "propose", data: bytes("x") }, 1);
  expect(a.kinds()).toEqual(["send", "persist"]);
  const message = a.outgoing.find((one) => one.to === "b");
  if (message === undefined) throw new Error("an append");
  b.step({ kind: "message", from: "a", message }, 1);
  expect(b.kinds()).toEqual(["persist", "send"]);
});

test("a follower drops proposals and names the leader", () => {
  const [, b] = electFirst(["a", "b", "c"]);
  b.step({ kind: "propose", data: bytes("x") }, 1);
  expect(b.effects).toMatchObject([{ kind: "proposal-dropped", reason: "not-leader", leader: "a" }]);
});

test("the deadline is the next heartbeat for a leader, the election timeout for a follower, and unset for a non-voter", () => {
  const [a, b] = electFirst(["a", "b", "c"]);
  expect(a.machine.deadline()).toBe(heartbeatTicks * tickMs);
  expect(b.machine.deadline()).toBeGreaterThanOrEqual(electionTicks * tickMs);
  expect(new TestMember("d", joiningState()).machine.deadline()).toBeUndefined();
});

test("after a pause, a queued heartbeat is processed before the election timeout fires", () => {
  const [a, b, , members] = electFirst(["a", "b", "c"]);
  const pause = 60_000;
  a.step({ kind: "timeout" }, heartbeatTicks * tickMs);
  const heartbeat = a.outgoing.find((message) => message.to === "b");
  if (heartbeat === undefined) throw new Error("a heartbeat");
  a.outgoing = [];
  b.step({ kind: "message", from: "a", message: heartbeat }, pause);
  expect(b.machine.deadline()).toBeGreaterThan(pause - tickMs);
  b.step({ kind: "timeout" }, pause);
  deliver(members, pause);
  expect(b.machine.status()).toMatchObject({ role: "follower", leader: "a" });
});

test("a long pause triggers only one election", () => {
  const [, b] = electFirst(["a", "b", "c"]);
  b.step({ kind: "timeout" }, 3_600_000);
  const campaigns = b.effects.filter(
    (effect) => effect.kind === "event" && effect.event.kind === "campaign-started",
  );
  expect(campaigns.length).toBe(1);
  expect(b.machine.deadline()).toBeGreaterThan(3_600_000);
});

test("the leader lease blocks a campaign when only one voter suspects the leader", () => {
  const [a, b, c, members] = electFirst(["a", "b", "c"]);
  b.step({ kind: "campaign", leaderDead: true }, 1);
  deliver(members, 1, ["a"]);
  expect(b.machine.status().role).toBe("pre-candidate");
  expect(c.machine.status()).toMatchObject({ leader: "a", term: a.machine.status().term });
});

test("members that learn of the leader's death simultaneously elect a new leader without a timeout", () => {
  for (const order of [
    ["b", "c"],
    ["c", "b"],
  ]) {
    const [, b, c, members] = electFirst(["a", "b", "c"]);
    for (const id of order) (id === "b" ? b : c).step({ kind: "campaign", leaderDead: true }, 1);
    deliver(members, 1, ["a"]);
    expect(leaderOf([b, c])).toEqual(["b"]);
  }
});

test("members that learn of the leader's death one by one elect without a timeout, in groups of three and five", () => {
  for (const ids of [
    ["a", "b", "c"],
    ["a", "b", "c", "d", "e"],
  ]) {
    const [, , , members] = electFirst(ids);
    const survivors = members.slice(1);
    for (const member of survivors) {
      member.step({ kind: "campaign", leaderDead: true }, 1);
      deliver(members, 1, ["a"]);
    }
    expect(leaderOf(survivors).length).toBe(1);
  }
});

test.each([400, 700, 1_200])("a dead leader is replaced although a round trip takes %d ms", (roundTripMs) => {
  const [, b, c] = electFirst(["a", "b", "c"]);
  for (const member of [b, c]) member.step({ kind: "campaign", leaderDead: true }, 1);
  const inFlight: { readonly at: number; readonly message: Message }[] = [];
  for (let now = 1; now < 20_000 && leaderOf([b, c]).length === 0; now += 10)
    for (const member of [b, c]) {
      for (const { at, message } of inFlight)
        if (at === now && message.to === member.id)
          member.step({ kind: "message", from: message.from, message }, now);
      if (now >= (member.machine.deadline() ?? Infinity)) member.step({ kind: "timeout" }, now);
      for (const message of member.outgoing.splice(0)) inFlight.push({ at: now + roundTripMs / 2, message });
    }
  expect(leaderOf([b, c])).toHaveLength(1);
});

test("leadership is transferred to the requested member", () => {
  const [a, , c, members] = electFirst(["a", "b", "c"]);
  a.step({ kind: "transfer-leadership", to: "c" }, 1);
  deliver(members, 1);
  expect(leaderOf(members)).toEqual(["c"]);
  expect(c.effects).toContainEqual({ kind: "soft-state", role: "leader", leader: "c", term: 3 });
});

test("a member joins through a snapshot taken on request, becomes a voter, and another leaves", () => {
  const [a, , , members] = electFirst(["a", "b", "c"]);
  const d = new TestMember("d", joiningState(), 1);
  members.push(d);
  a.step({ kind: "propose", data: bytes("x") }, 1);
  deliver(members, 1);
  const swap = [
    { kind: "add-voter", member: "d" },
    { kind: "remove", member: "c" },
  ] as const;
  a.step(
    { kind: "propose-conf-change", change: { transition: "auto", changes: swap, context: bytes("") } },
    1,
  );
  deliver(members, 1);
  expect(a.kinds()).toContain("snapshot-wanted");
  a.step({ kind: "snapshot-taken", index: a.machine.status().applied, data: bytes("image") }, 2);
  deliver(members, 2);
  a.step({ kind: "timeout" }, heartbeatTicks * tickMs);
  deliver(members, heartbeatTicks * tickMs);
  expect(
    d.effects.some((effect) => effect.kind === "restore" && text(effect.snapshot.data) === "image"),
  ).toBe(true);
  expect(d.machine.status().conf).toMatchObject({
    voters: ["a", "b", "d"],
    votersOutgoing: [],
    autoLeave: false,
  });
});

test("a member keeps no unused snapshot in memory, and takes a new one as the leader of a lagging follower", () => {
  const [a, b, c, members] = electFirst(["a", "b", "c"]);
  a.step({ kind: "propose", data: bytes("x") }, 1);
  deliver(members, 1, ["c"]);
  const data = bytes("image");
  const take = (now: number) =>
    b.step({ kind: "snapshot-taken", index: b.machine.status().applied, data, tailEntries: 0 }, now);
  take(1);
  expect(b.stored.snapshot?.data).toEqual(data);
  a.step({ kind: "transfer-leadership", to: "b" }, 1);
  deliver(members, 1, ["c"]);
  const now = heartbeatTicks * tickMs;
  b.step({ kind: "timeout" }, now);
  deliver(members, now);
  expect(b.kinds()).toContain("snapshot-wanted");
  expect(c.kinds()).not.toContain("restore");
  take(now);
  deliver(members, now);
  expect(c.stored.snapshot?.data).toEqual(data);
});

test("a leader takes a snapshot again at the same index for a learner that has lost its log", () => {
  const [a, , , members] = electFirst(["a", "b", "c"]);
  const changes = [{ kind: "add-learner", member: "c" }] as const;
  a.step({ kind: "propose-conf-change", change: { transition: "auto", changes, context: bytes("") } }, 1);
  deliver(members, 1);
  const taken = { kind: "snapshot-taken", index: a.machine.status().applied, data: bytes("image") } as const;
  a.step(taken, 1);
  const c = (members[2] = new TestMember("c", joiningState(), 1));
  for (const now of [1, 2].map((beats) => beats * heartbeatTicks * tickMs)) {
    a.step({ kind: "timeout" }, now);
    deliver(members, now);
  }
  expect(a.kinds()).toContain("snapshot-wanted");
  a.step(taken, 2 * heartbeatTicks * tickMs);
  deliver(members, 2 * heartbeatTicks * tickMs);
  expect(c.stored.snapshot).toMatchObject({ index: taken.index, data: taken.data });
});

test("a leader that removes itself steps down and needs no timer", () => {
  const [a, , , members] = electFirst(["a", "b", "c"]);
  const change = {
    transition: "auto",
    changes: [{ kind: "remove", member: "a" }],
    context: bytes(""),
  } as const;
  a.step({ kind: "propose-conf-change", change }, 1);
  deliver(members, 1);
  expect(a.machine.status().role).toBe("follower");
  expect(a.machine.deadline()).toBeUndefined();
});

test("a restart resumes from the stored state and does not apply entries twice", () => {
  const [a, , , members] = electFirst(["a", "b", "c"]);
  const add = {
    transition: "auto",
    changes: [{ kind: "add-learner", member: "z" }],
    context: bytes(""),
  } as const;
  a.step({ kind: "propose-conf-change", change: add }, 1);
  a.step({ kind: "propose", data: bytes("x") }, 1);
  deliver(members, 1);
  const { applied, conf, term } = a.machine.status();
  expect(conf.learners).toEqual(["z"]);
  const again = new TestMember("a", { ...a.stored, applied });
  again.step({ kind: "timeout" }, 0);
  expect(again.applied()).toEqual([]);
  expect(again.machine.status()).toMatchObject({ applied, conf, term, role: "follower" });
});

test("C10: a voter that lost acknowledged entries refuses to vote, and the leader detects the loss", () => {
  const [a, b, c, members] = electFirst(["a", "b", "c"]);
  const old = b.stored;
  a.step({ kind: "propose", data: bytes("x") }, 1);
  deliver(members, 1);
  const again = new TestMember("b", old, 1);
  const everybody = [a, again, c];
  for (let now = heartbeatTicks * tickMs; now < 3_000; now += heartbeatTicks * tickMs) {
    a.step({ kind: "timeout" }, now);
    deliver(everybody, now);
  }
  const eventsOf = (member: TestMember, kind: string) =>
    member.effects.flatMap((effect) =>
      effect.kind === "event" && effect.event.kind === kind ? [effect.event] : [],
    );
  expect(eventsOf(again, "self-forgot")).toEqual([{ kind: "self-forgot", acknowledged: 3, lastIndex: 2 }]);
  expect(eventsOf(a, "voter-forgot")).toEqual([{ kind: "voter-forgot", member: "b", acknowledged: 3 }]);
  const { term, lastIndex } = again.machine.status();
  const request = { from: "c", to: "b", lastIndex: 9, lastTerm: term, reason: "transfer" } as const;
  again.step({ kind: "message", from: "c", message: { kind: "vote", term: term + 1, ...request } }, 3_000);
  expect(again.outgoing).toMatchObject([{ kind: "vote-response", to: "c", rejected: true }]);
  // Replication to the member resumes once it is a learner.
  const change = {
    transition: "auto",
    changes: [{ kind: "add-learner", member: "b" }],
    context: bytes(""),
  } as const;
  const blank = new TestMember("b", joiningState(), 3_000);
  a.step({ kind: "propose-conf-change", change }, 3_000);
  for (let now = 3_000; now < 5_000; now += heartbeatTicks * tickMs) {
    a.step({ kind: "timeout" }, now);
    if (a.kinds().includes("snapshot-wanted"))
      a.step({ kind: "snapshot-taken", index: a.machine.status().applied, data: bytes("image") }, now);
    deliver([a, blank, c], now);
  }
  expect(lastIndex).toBe(2);
  expect(blank.machine.status()).toMatchObject({ commit: 4, conf: { voters: ["a", "c"], learners: ["b"] } });
});

test("C10: a leader steps down if most voters have lost entries, although they respond to heartbeats", () => {
  const [a, , , members] = electFirst(["a", "b", "c"]);
  a.step({ kind: "propose", data: bytes("x") }, 1);
  deliver(members, 1);
  const everybody = [a, ...["b", "c"].map((id) => new TestMember(id, joiningState(), 1))];
  for (let now = tickMs; now < 5 * electionTicks * tickMs; now += tickMs) {
    a.step({ kind: "timeout" }, now);
    deliver(everybody, now);
    // On a slow link, a heartbeat's response can always be the last message before the check of the quorum.
    const { term } = a.machine.status();
    for (const from of ["b", "c"]) {
      const message = { kind: "heartbeat-response", from, to: "a", term, readSequence: 0 } as const;
      a.step({ kind: "message", from, message }, now);
    }
  }
  expect(a.effects).toContainEqual({ kind: "event", event: { kind: "quorum-lost", term: 2 } });
});

test("C17: a voter that has a leader rejects a candidate that lacks committed entries, and ignores others", () => {
  const [a, b, , members] = electFirst(["a", "b", "c"]);
  a.step({ kind: "propose", data: bytes("x") }, 1);
  deliver(members, 1, ["c"]);
  const { term, commit } = b.machine.status();
  const responsesTo = (lastIndex: number) => {
    const request = { from: "c", to: "b", lastIndex, lastTerm: term, reason: "timeout" } as const;
    b.step({ kind: "message", from: "c", message: { kind: "pre-vote", term: term + 1, ...request } }, 1);
    return b.outgoing.splice(0);
  };
  expect(responsesTo(commit)).toEqual([]);
  expect(responsesTo(commit - 1)).toMatchObject([{ kind: "pre-vote-response", rejected: true, commit }]);
});

test("C11: a restarted voter does not vote during its first election timeout", () => {
  const [, b] = electFirst(["a", "b", "c"]);
  const machine = new ConsensusMachine(
    { ...defaultConsensusOptions, id: "b", isResumed: true },
    b.stored,
    createRng(1),
    0,
  );
  const request = { from: "c", to: "b", lastIndex: 9, lastTerm: 9, reason: "timeout" } as const;
  const answersAt = (now: number) =>
    machine
      .step({ kind: "message", from: "c", message: { kind: "pre-vote", term: 10, ...request } }, now)
      .flatMap((effect) => (effect.kind === "send" ? effect.messages : []));
  expect(answersAt(electionTicks * tickMs - tickMs)).toEqual([]);
  expect(answersAt(electionTicks * tickMs)).toMatchObject([{ kind: "pre-vote-response", rejected: false }]);
});

test("C11: a restarted voter that suspects the leader and keeps campaigning still votes after that timeout", () => {
  const [, b] = electFirst(["a", "b", "c"]);
  const options = { ...defaultConsensusOptions, id: "b", isResumed: true };
  const machine = new ConsensusMachine(options, b.stored, createRng(1), 0);
  machine.step({ kind: "leader-suspected" }, 0);
  const startedMs = electionTicks * tickMs;
  for (let now = tickMs; now <= startedMs; now += tickMs) machine.step({ kind: "timeout" }, now);
  const request = { from: "c", to: "b", lastIndex: 9, lastTerm: 9, reason: "timeout" } as const;
  const message = { kind: "pre-vote", term: 10, ...request } as const;
  const effects = machine.step({ kind: "message", from: "c", message }, startedMs);
  const responses = effects.flatMap((effect) => (effect.kind === "send" ? effect.messages : []));
  expect(responses).toMatchObject([{ kind: "pre-vote-response", rejected: false }]);
});

test("invalid messages emit events and change no state", () => {
  const [, b] = electFirst(["a", "b", "c"]);
  const before = b.machine.status();
  const broken: Message[] = [
    { kind: "heartbeat", from: "c", to: "b", term: 2, commit: 1, readSequence: 0 },
    { kind: "timeout-now", from: "a", to: "c", term: 2 },
    {
      kind: "append",
      from: "a",
      to: "b",
      term: 2,
      prevIndex: 2,
      prevTerm: 2,
      commit: 2,
      entries: [{ kind: "normal", term: 2, index: 9, data: bytes("") }],
    },
  ];
  for (const message of broken) b.step({ kind: "message", from: message.from, message }, 1);
  const lie: Message = { kind: "heartbeat", from: "a", to: "b", term: 2, commit: 1, readSequence: 0 };
  b.step({ kind: "message", from: "c", message: lie }, 1);
  expect(b.kinds()).toEqual(["event", "event", "event", "event"]);
  expect(b.machine.status()).toEqual(before);
});

test("C13: a leader that receives an acknowledgement beyond its log campaigns in the next term", () => {
  const [a] = electFirst(["a", "b", "c"]);
  const { term } = a.machine.status();
  const message: Message = {
    ...{ kind: "append-response", from: "b", to: "a", term, index: 99 },
    ...{ rejected: false, hintIndex: 0, hintTerm: 0 },
  };
  a.step({ kind: "message", from: "b", message }, 1);
  expect(a.machine.status()).toMatchObject({ role: "candidate", term: term + 1 });
});

test("C14: with two leaders in one term, a member follows the second once the first is unresponsive", () => {
  const heartbeat = { kind: "heartbeat", from: "c", to: "b", commit: 0, readSequence: 0 } as const;
  const hears = (member: TestMember, now: number): readonly string[] => {
    const { term } = member.machine.status();
    member.step({ kind: "timeout" }, now);
    member.step({ kind: "message", from: "c", message: { ...heartbeat, term } }, now);
    return member.effects.flatMap((effect) => (effect.kind === "event" ? [effect.event.kind] : []));
  };
  const silenceMs = 2 * electionTicks * tickMs;
  const joining = new TestMember("b", joiningState(), 0);
  const first = { ...heartbeat, from: "a", term: 4 } as const;
  joining.step({ kind: "message", from: "a", message: first }, 0);
  expect(hears(joining, tickMs)).toEqual(["bad-message"]);
  expect(hears(joining, silenceMs)).toEqual(["bad-message"]);
  expect(joining.machine.status()).toMatchObject({ leader: "c", term: 4 });
  // This member has entries of this term that the second leader does not have.
  const [, b] = electFirst(["a", "b", "c"]);
  expect(hears(b, electionTicks * tickMs)).toEqual(["bad-message", "self-overruled"]);
});

test.each([
  ["c", ["bad-message"]],
  ["outsider", ["bad-message", "self-overruled"]],
])("C14: a leader that hears %s lead the same term reports %j", (from, events) => {
  const [a] = electFirst(["a", "b", "c"]);
  const { term } = a.machine.status();
  const before = a.effects.length;
  const message: Message = { kind: "heartbeat", from, to: "a", term, commit: 0, readSequence: 0 };
  a.step({ kind: "message", from, message }, 1);
  expect(
    a.effects.slice(before).flatMap((one) => (one.kind === "event" ? String(one.event.kind) : [])),
  ).toEqual(events);
});

test("C14: a sole voter keeps its log when it hears another leader of its term", () => {
  const [only] = group(["a"]);
  if (only === undefined) throw new Error("one member");
  only.step({ kind: "campaign" }, 0);
  deliver([only], 0);
  const { term, role } = only.machine.status();
  only.effects = [];
  const message: Message = { kind: "heartbeat", from: "b", to: "a", term, commit: 0, readSequence: 0 };
  only.step({ kind: "message", from: "b", message }, 1);
  expect([role, only.effects]).toMatchObject(["leader", [{ event: { kind: "bad-message" } }]]);
});

test("an idle group quiesces without a timer, and wakes on a proposal", () => {
  const [a, b, c, members] = electFirst(["a", "b", "c"]);
  const watched = new Set(["a", "b", "c"]);
  for (const member of members) member.step({ kind: "watched", members: watched }, 0);
  a.step({ kind: "timeout" }, heartbeatTicks * tickMs);
  deliver(members, heartbeatTicks * tickMs);
  for (const member of members) {
    expect(member.machine.isQuiesced).toBe(true);
    expect(member.machine.deadline()).toBeUndefined();
  }

  const muchLater = 3_600_000;
  a.step({ kind: "propose", data: bytes("x") }, muchLater);
  deliver(members, muchLater);
  expect(b.applied()).toContain("x");
  expect(a.machine.deadline()).toBe(muchLater + tickMs);
  a.step({ kind: "timeout" }, muchLater + tickMs);
  deliver(members, muchLater + tickMs);
  expect(members.map(({ machine }) => machine.isQuiesced)).toEqual([true, true, true]);

  // The leader's node is not watched any more, so the election timer starts.
  c.step({ kind: "watched", members: new Set(["b", "c"]) }, 2 * muchLater);
  const deadline = c.machine.deadline() ?? 0;
  expect(deadline).toBeGreaterThanOrEqual(2 * muchLater + electionTicks * tickMs);
  expect(deadline).toBeLessThan(2 * muchLater + 2 * electionTicks * tickMs);
});

test("a member that shuts down wakes its quiesced peers", () => {
  const [a, b, c, members] = electFirst(["a", "b", "c"]);
  for (const member of members) member.step({ kind: "watched", members: new Set(["a", "b", "c"]) }, 0);
  a.step({ kind: "timeout" }, heartbeatTicks * tickMs);
  deliver(members, heartbeatTicks * tickMs);
  a.outgoing.push(...a.machine.shutdownMessages());
  deliver(members, 1_000, []);
  expect([b, c].map(({ machine }) => machine.isQuiesced)).toEqual([false, false]);
  expect(b.machine.deadline()).toBeDefined();
});

test("a leader that shuts down before it has quiesced wakes a quiesced follower", () => {
  const [a, b, , members] = electFirst(["a", "b", "c"]);
  for (const member of [a, b]) member.step({ kind: "watched", members: new Set(["a", "b", "c"]) }, 0);
  a.step({ kind: "timeout" }, heartbeatTicks * tickMs);
  deliver(members, heartbeatTicks * tickMs);
  expect(members.map(({ machine }) => machine.isQuiesced)).toEqual([false, true, false]);
  a.outgoing.push(...a.machine.shutdownMessages());
  deliver(members, heartbeatTicks * tickMs);
  expect(b.machine.isQuiesced).toBe(false);
});

test("a log dump includes a new entry at once, but counts it as committed only when a majority has it", () => {
  const [a, , , members] = electFirst(["a", "b", "c"]);
  const { index } = a.machine.dumpLog();
  a.step({ kind: "propose", data: bytes("x") }, 0);
  expect(a.machine.dumpLog()).toMatchObject({ index: index + 1, decided: index });
  deliver(members, 0);
  expect(a.machine.dumpLog().decided).toBe(index + 1);
});

test("followers learn from a heartbeat of a commit that skips the broadcast, and of other commits at once", () => {
  const members = group(["a", "b", "c"]);
  const [a, b] = members as [TestMember, TestMember];
  a.step({ kind: "campaign" }, 0);
  deliver(members, 0);
  a.step({ kind: "propose", data: bytes("urgent") }, 0);
  a.step({ kind: "propose", data: bytes("routine"), skipsCommitBroadcast: true }, 0);
  deliver(members, 0);
  expect([a.applied().at(-1), b.applied().at(-1)]).toEqual(["routine", "urgent"]);

  a.step({ kind: "timeout" }, heartbeatTicks * tickMs);
  deliver(members, heartbeatTicks * tickMs);
  expect(b.applied()).toEqual(a.applied());
});
