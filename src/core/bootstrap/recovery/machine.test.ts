/**
 * Step-by-step tests of the rules that need rolled-back disks or a rare order of events. simulation.test.ts
 * covers the other rules.
 */
import { expect, test } from "bun:test";
import { defined } from "../../../model/assert.ts";
import {
  changed,
  cohortRecordOf,
  declared,
  firstLog,
  recoveredLog,
  cohortRefOf,
  stateOf,
  type OutlineLog,
} from "../testing/outline-log.ts";
import { RecoveryMachine } from "./machine.ts";
import type {
  RecoveryResponse,
  LocalCohortState,
  Member,
  NodeRemains,
  RecoveryEffect,
  RecoveryInput,
  RecoveryRequest,
  VoterResponse,
} from "./protocol.ts";

const [a, b, c] = ["a".repeat(32), "b".repeat(32), "c".repeat(32)] as const;
const own = firstLog([a, b, c]);
const { group } = own;
/** A cohort that a user created on the other side of a partition, with more participating nodes. */
const rival = { ...own, group: group.replace(/a0000000$/, "10000000"), founder: b };

function memberOf(log: OutlineLog, role: "leader" | "elected" | "leaderless"): Member {
  const state = stateOf(log);
  return {
    ...{
      serial: 1,
      record: state.record,
      voters: log.voters,
      votersOutgoing: [],
      applied: state,
      newest: state,
    },
    ...{
      isLeader: role !== "leaderless",
      isCurrentLeader: role === "leader",
      isLeaderless: role === "leaderless",
    },
    ...{ isUntouched: false, isYielding: false, hasHadLeader: true },
  };
}

/** Drives the recovery machine of node a and summarizes its effects as short strings. */
class Harness {
  readonly machine = new RecoveryMachine({ self: a, recoverAfterMs: 5_000 }, 0);
  readonly #tickets = new Map<string, number>();
  now = 0;
  member: Member | undefined;
  cohortRefs: LocalCohortState["cohortRefs"] = [];
  lastRequest: RecoveryRequest | undefined;

  constructor(member?: Member) {
    this.member = member;
  }

  feed(input: RecoveryInput): readonly string[] {
    return this.machine.step(input, this.now).map((effect) => this.#output(effect));
  }

  /** Responds to the latest request of the same kind. */
  respond(response: RecoveryResponse): readonly string[] {
    const here: LocalCohortState = { member: this.member, cohortRefs: this.cohortRefs, isRunning: false };
    return this.feed({
      kind: "answer",
      ticket: defined(this.#tickets.get(response.kind), response.kind),
      response,
      here,
    });
  }

  lookedUp(log: OutlineLog): readonly string[] {
    return this.respond({ kind: "look-up", record: cohortRecordOf(log) });
  }

  polled(...args: readonly VoterResponse[]): readonly string[] {
    return this.respond({ kind: "poll", responses: args });
  }

  wait(): readonly string[] {
    this.now = defined(this.machine.deadline(), "a deadline");
    return this.feed({ kind: "timeout" });
  }

  /** Starts a node that has no former voter. */
  start(): void {
    this.feed({ kind: "start" });
    this.wait();
    this.feed({ kind: "surveyed", members: [], promised: [] });
  }

  /** Runs until the first request of the first scan for stale state. */
  look(): readonly string[] {
    this.start();
    this.wait();
    return this.feed({ kind: "surveyed", members: [defined(this.member, "a member")], promised: [] });
  }

  #output(effect: RecoveryEffect): string {
    if (effect.kind === "event") return `event ${effect.event.kind}`;
    if (effect.kind === "may-lead") return `may-lead ${effect.mayLead}`;
    if (effect.kind === "refuse") return `refuse ${effect.refusal.kind}`;
    if (effect.kind === "stand") {
      const isYielding = effect.news === "yields";
      if (this.member !== undefined)
        this.member = { ...this.member, isYielding, isCurrentLeader: !isYielding };
      return effect.news;
    }
    if (effect.kind !== "ask") return effect.kind;
    const { request, ticket } = effect;
    this.#tickets.set(request.kind, ticket);
    this.lastRequest = request;
    if (request.kind === "read") return `read ${request.newest.node[0]}`;
    return "change" in request ? [request.kind, ...Object.values(request.change)].join(" ") : request.kind;
  }
}

function elected(member: Member): Harness {
  const node = new Harness(member);
  node.feed({ kind: "elected", request: 1, group, serial: 1 });
  node.respond({ kind: "meet-fleet" });
  return node;
}

test("R3: an elected leader does not lead a cohort that was recovered elsewhere, unless its log has a winning epoch or a voter kept the quorum", () => {
  const recovered = recoveredLog(own, [b], "e0000000");
  const [returned, restarted] = [elected(memberOf(own, "elected")), elected(memberOf(own, "elected"))];
  for (const node of [returned, restarted]) expect(node.lookedUp(recovered)).toEqual(["poll"]);
  expect(returned.polled("not-steward", "not-steward", "unknown-group")).toEqual(["look"]);
  expect(restarted.polled("not-steward", "kept-quorum", "unknown-group")).toEqual(["may-lead true"]);
  const newest = stateOf(changed(own, { kind: "hold", epoch: 3 }));
  expect(elected({ ...memberOf(own, "elected"), newest }).lookedUp(recovered)).toEqual(["may-lead true"]);
});

test("R4, R5: a leader wins over a cohort recovered from its own, unless a deletion is the only change on either side", () => {
  const recovered = recoveredLog(own, [b], "e0000000");
  const meeting = (log: OutlineLog, other: OutlineLog): readonly string[] => {
    const node = new Harness(memberOf(log, "leader"));
    node.feed({ kind: "deposed", group, holding: cohortRecordOf(other) });
    return node.respond({ kind: "look" });
  };
  const deleted = changed(recovered, { kind: "delete" });
  expect(meeting(own, recovered)).toEqual(["event holds", "propose hold 3"]);
  expect(meeting(own, deleted)).toEqual(["event deleted-elsewhere", "propose delete"]);
  expect(meeting(declared(own, 2), deleted)).toEqual(["event holds", "propose hold 4"]);
});

test("R6: a leader retries applying the directory's newer spec for as long as it leads", () => {
  const node = elected(memberOf(own, "elected"));
  expect(node.lookedUp(declared(own, 2))).toEqual(["event reminded", "remind", "may-lead true"]);
  expect(node.respond({ kind: "remind", reply: "not-taken" })).toEqual([]);
  node.wait();
  expect(node.respond({ kind: "look" })).toEqual(["remind"]);
  node.respond({ kind: "remind", reply: "not-taken" });
  node.member = memberOf(own, "leaderless");
  node.wait();
  expect(node.respond({ kind: "look" })).toEqual([]);
  expect(node.machine.deadline()).toBeUndefined();
});

/** Runs until the leader hands its cohort over to the rival. */
function yielding(): Harness {
  const node = new Harness(memberOf(own, "leader"));
  node.feed({ kind: "deposed", group, holding: cohortRecordOf(rival) });
  expect(node.respond({ kind: "look" })).toEqual(["poll"]);
  expect(node.polled("leads")).toEqual(["yields", "poll"]);
  expect(node.polled("not-steward", "not-steward", "silent")).toEqual(["hand-over"]);
  return node;
}

test("R1: a member is dropped once its spec is handed over, but stays if the spec changed in the meantime", () => {
  const taken = { kind: "hand-over", reply: "taken" } as const;
  const node = yielding();
  expect(node.respond(taken)).toEqual(["event yielded", "drop"]);
  expect(node.respond(taken)).toEqual([]);
  const busy = yielding();
  busy.member = { ...defined(busy.member, "a member"), newest: stateOf(declared(own, 2)) };
  expect(busy.respond(taken)).not.toContain("drop");
  const other = yielding();
  other.member = { ...memberOf(own, "leaderless"), serial: 2 };
  expect([other.respond(taken), other.wait()]).toEqual([[], ["look"]]);
});

test("L1: a member stays if its cohort won while the other leader's response was in flight", () => {
  const node = yielding();
  node.member = memberOf(changed(own, { kind: "hold", epoch: 2 }), "leaderless");
  expect([node.respond({ kind: "hand-over", reply: "taken" }), node.wait()]).toEqual([[], ["look"]]);
  expect(node.respond({ kind: "look" })).toEqual(["holds"]);
});

test("R7: a leader wins over a cohort whose voters lost it, unless that cohort yielded to a third one", () => {
  const doubting = (): Harness => {
    const node = yielding();
    expect(node.respond({ kind: "hand-over", reply: "not-taken" })).toEqual(["poll"]);
    return node;
  };
  expect(doubting().polled("unknown-group", "silent", "silent")).toEqual([]);
  const [alone, overtaken] = [doubting(), doubting()];
  for (const node of [alone, overtaken])
    expect(node.polled("unknown-group", "unknown-group", "silent")).toEqual(["look-up"]);
  expect(alone.lookedUp(rival)).toEqual(["holds", "event holds", "propose hold 2"]);
  const third = recoveredLog(rival, [c], "e0000000");
  expect(overtaken.lookedUp(third)).toEqual([]);
  overtaken.wait();
  overtaken.respond({ kind: "look" });
  overtaken.polled("silent");
  expect(overtaken.lastRequest).toMatchObject({ kind: "hand-over", to: { group: third.group } });
});

test("R7: a leader wins over a later epoch of another series, if that cohort's voters have lost it", () => {
  const stale = { ...rival, epoch: 3, group: rival.group.replace(".1.", ".3.") };
  const node = new Harness(memberOf(own, "leader"));
  node.feed({ kind: "deposed", group, holding: cohortRecordOf(stale) });
  expect(node.respond({ kind: "look" })).toEqual(["poll"]);
  expect(node.polled("unknown-group", "unknown-group", "not-steward")).toEqual(["look-up"]);
  expect(node.lookedUp(stale)).toEqual(["holds", "event holds", "propose hold 4"]);
});

test("R8: a member with newer state requests a new epoch five times, and a node with only a promise requests it once", () => {
  const node = new Harness();
  expect(node.feed({ kind: "overruled", cohort: cohortRecordOf(own), epoch: 4 })).toEqual([
    "ask-leader hold 5",
  ]);
  const requestedAt: number[] = [];
  for (;;) {
    requestedAt.push(node.now);
    node.respond({ kind: "ask-leader", reply: "not-taken" });
    if (node.machine.deadline() === undefined) break;
    node.wait();
  }
  expect(requestedAt).toEqual([0, 500, 1_500, 3_500, 7_500]);
  expect(node.feed({ kind: "outranked", leader: b, cohort: cohortRefOf(own) })).toEqual(["tell-leader"]);
});

/** Runs two scans on a node with a promise but no member, and returns the effects at the end of each. */
function scanPromiseTwice(current: OutlineLog): readonly (readonly string[])[] {
  const node = new Harness();
  const promised = [{ cohortRef: cohortRefOf(own), stored: cohortRecordOf(current) }];
  node.start();
  return [1, 2].map(() => {
    node.wait();
    node.feed({ kind: "surveyed", members: [], promised });
    node.respond({ kind: "report-again" });
    return node.feed({ kind: "surveyed", members: [], promised });
  });
}

test("L2: a node without a member releases the promises of a deleted cohort in its second scan", () => {
  expect(scanPromiseTwice(changed(own, { kind: "delete" }))).toEqual([[], ["release"]]);
});

test("L2: a node without a member starts the merge of a deposed cohort in its second scan", () => {
  expect(scanPromiseTwice(rival)).toEqual([[], ["look"]]);
});

test("R5: a node without a member keeps its promises while their cohort leads beside another's tombstone", () => {
  const tombstone = changed(rival, { kind: "delete" });
  expect(scanPromiseTwice(tombstone)).toEqual([[], ["look"]]);
  const node = new Harness();
  const cohortRef = { ...cohortRecordOf(own), term: 1 };
  node.cohortRefs = [cohortRef];
  node.feed({ kind: "deposed", group, holding: cohortRecordOf(tombstone) });
  expect([node.respond({ kind: "look" }), node.polled("leads")]).toEqual([["poll"], []]);
  node.cohortRefs = [{ ...cohortRef, epoch: 3 }];
  node.wait();
  expect(node.respond({ kind: "look" })).toEqual(["holds"]);
});

test("R2: a member that yields to a deleted cohort releases its promises", () => {
  const node = new Harness(memberOf(own, "leaderless"));
  const deleted = changed(recoveredLog(own, [b], "e0000000"), { kind: "delete" });
  node.feed({ kind: "deposed", group, holding: cohortRecordOf(deleted) });
  node.respond({ kind: "look" });
  expect(node.polled("not-steward")).toEqual(["release", "event yielded", "drop"]);
});

test("L4: a leader that the other half has removed hands over, and keeps leading if the handover fails", () => {
  const otherHalf = (): Harness => {
    const node = new Harness(memberOf(own, "leader"));
    node.look();
    expect(node.lookedUp({ ...own, index: 2, voters: [b, c] })).toEqual(["poll"]);
    expect(node.polled("not-steward")).toEqual(["poll"]);
    return node;
  };
  expect(otherHalf().polled("leads")).toEqual(["survey"]);
  const [received, unheard] = [otherHalf(), otherHalf()];
  for (const node of [received, unheard])
    expect(node.polled("leads-without-asker")).toEqual(["yields", "hand-over"]);
  expect(received.respond({ kind: "hand-over", reply: "taken" })).toEqual(["drop"]);
  expect(unheard.respond({ kind: "hand-over", reply: "not-taken" })).toEqual(["holds", "survey"]);
});

test("A9: voters that lost the cohort's state trigger recovery, but dead voters alone do not", () => {
  const log = { group, term: 1, index: 1, decided: 1, state: new Uint8Array() };
  const gathered = (...others: readonly NodeRemains[]): [Harness, readonly string[]] => {
    const node = new Harness(memberOf(own, "leaderless"));
    node.look();
    node.lookedUp(own);
    expect(node.lookedUp(own)).toEqual(["check-link", "survey"]);
    node.respond({ kind: "check-link", isLinked: true });
    node.lookedUp(own);
    node.respond({
      kind: "gather",
      remains: [{ node: a, log, held: [] }, ...others],
      silent: [],
      suspect: [],
    });
    return [node, node.respond({ kind: "read", known: cohortRecordOf(own), isExclusive: false })];
  };
  expect(gathered()[1]).toEqual([]);
  const forgetful = { node: b, log: undefined, held: [] };
  expect(gathered(forgetful)[0].polled("not-steward", "unknown-group", "silent")).toEqual(["found-anew"]);
  expect(gathered(forgetful)[0].polled("not-steward", "unknown-group", "leads")).toEqual([]);
});

test("A10: the old voters of a joint configuration count, on the member with the newest log while no node leads", () => {
  const d = "d".repeat(32);
  const joint = { voters: [a, b, d], votersOutgoing: [a, b, c] };
  // The cohort's state names the new voters, of which a majority lives.
  const known = cohortRecordOf({ ...own, voters: joint.voters });
  const gathered = (indexOfD: number): [Harness, readonly string[]] => {
    const node = new Harness({ ...memberOf(own, "leaderless"), ...joint });
    const members = [{ ...known, ...joint, learners: [] }];
    node.feed({ kind: "fleet", alive: [a, b, c, d], dead: [], members: [], stored: [] });
    node.feed({ kind: "fleet", alive: [a, d], dead: [b, c], members, stored: [] });
    expect(node.wait()).toEqual(["check-link"]);
    node.respond({ kind: "check-link", isLinked: true });
    node.respond({ kind: "look-up", record: known });
    const log = { group, term: 1, index: 5, decided: 5, state: new Uint8Array() };
    const remains = [
      { node: a, log, held: [] },
      { node: d, log: { ...log, index: indexOfD }, held: [] },
    ];
    node.respond({ kind: "gather", remains, silent: [], suspect: [] });
    return [node, node.respond({ kind: "read", known, isExclusive: false })];
  };
  expect(gathered(5)[0].polled("not-steward", "silent", "not-steward", "silent")).toEqual(["found-anew"]);
  expect(gathered(5)[0].polled("not-steward", "silent", "leads", "silent")).toEqual(["probe-gateways"]);
  expect(gathered(6)[1]).toEqual(["probe-gateways"]);
});

test("A10: new voters that only lag behind a joint configuration start no recovery", () => {
  const joint = { voters: [b], votersOutgoing: [a] };
  const known = cohortRecordOf({ ...own, voters: [a] });
  const node = new Harness({ ...memberOf(own, "leaderless"), ...joint });
  node.feed({ kind: "fleet", alive: [a, b], dead: [], members: [], stored: [] });
  node.feed({
    kind: "fleet",
    alive: [a],
    dead: [b],
    members: [{ ...known, ...joint, learners: [] }],
    stored: [],
  });
  node.wait();
  node.respond({ kind: "check-link", isLinked: true });
  node.respond({ kind: "look-up", record: known });
  const log = { group, term: 1, index: 5, decided: 5, state: new Uint8Array() };
  const remains = [
    { node: a, log, held: [] },
    { node: b, log: { ...log, index: 4, decided: 4 }, held: [] },
  ];
  node.respond({ kind: "gather", remains, silent: [], suspect: [] });
  expect(node.respond({ kind: "read", known, isExclusive: false })).toEqual(["probe-gateways"]);
});

test("a manual recovery is refused if the cohort has a leader or a live node has not responded", () => {
  const asked = (): Harness => {
    const node = new Harness();
    node.feed({ kind: "recover", request: 1, record: cohortRecordOf(own), mayRunTwice: true });
    return node;
  };
  expect(asked().polled("leads")).toEqual(["refuse led"]);
  const node = asked();
  node.polled("silent");
  expect(node.respond({ kind: "gather", remains: [], silent: [b], suspect: [] })).toEqual([
    "refuse unanswered",
  ]);
});

test("the newest log is the longest one of the latest term", () => {
  const node = new Harness();
  node.feed({ kind: "recover", request: 1, record: cohortRecordOf(own), mayRunTwice: false });
  node.polled("silent");
  const has = (id: string, term: number, index: number): NodeRemains => ({
    ...{ node: id, held: [] },
    log: { group, term, index, decided: 1, state: new Uint8Array() },
  });
  const remains = [has(a, 1, 9), has(b, 2, 3), has(c, 2, 4)];
  expect(node.respond({ kind: "gather", remains, silent: [], suspect: [] })).toEqual(["read c"]);
});

test.each([
  ["its own cohort", own, 16],
  ["a rival", rival, 40],
] as const)(
  "a scan checks all leaders instead of a batch only if it finds a rival: %s",
  (_, first, count) => {
    const node = new Harness(memberOf(own, "leader"));
    node.start();
    node.wait();
    const members = Array.from({ length: 40 }, () => memberOf(own, "leader"));
    let effects = node.feed({ kind: "surveyed", members, promised: [] });
    let lookUps = 0;
    while (effects.includes("look-up")) effects = node.lookedUp(lookUps++ === 0 ? first : own);
    expect(lookUps).toBe(count);
  },
);
