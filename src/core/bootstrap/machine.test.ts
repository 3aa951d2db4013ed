import { expect, test } from "bun:test";
import type { CohortRecord } from "../../model/cohort/cohort-record.ts";
import { compareCohortRecords } from "../../model/cohort/cohort-record.ts";
import { BootstrapMachine } from "./machine.ts";
import { bootstrapDefaults, type BootstrapEffect, type BootstrapInput } from "./protocol.ts";
import type { WitnessResponse } from "./witnesses.ts";

const [a, b, c, d] = ["a", "b", "c", "d"].map((digit) => digit.repeat(32)) as [
  string,
  string,
  string,
  string,
];
const deployment = "f".repeat(32);
const declared = {
  kind: "declared",
  deployment,
  namespace: "default",
  name: "web",
  epoch: 1,
  random: "01234567",
  isExclusive: false,
} as const;

/** Drives a bootstrap machine and summarizes its effects as short strings. */
class Harness {
  readonly machine: BootstrapMachine;
  now = 1_000;
  record: CohortRecord | undefined;

  constructor(self = a) {
    this.machine = new BootstrapMachine(self);
  }

  feed(...inputs: readonly BootstrapInput[]): readonly string[] {
    return inputs.flatMap((input) =>
      this.machine.step(input, this.now).map((effect) => this.#output(effect)),
    );
  }

  /** Advances time to the machine's deadline. */
  wait(): readonly string[] {
    this.now = this.machine.deadline() ?? Infinity;
    return this.feed({ kind: "timeout" });
  }

  /** Runs the bootstrap node until it contacts the voters and the directory nodes. */
  establish(nodes: readonly string[] = [a, b, c], votersMax = 3): readonly string[] {
    this.feed(declared, { kind: "fleet-met" }, { kind: "volunteers", nodes, votersMax, isPlaceable: true });
    return this.feed({ kind: "admitted" });
  }

  claimed(
    own = true,
    more: { isCertain?: boolean; isPublished?: boolean; alive?: string[]; suspect?: string[] } = {},
  ) {
    const { isCertain = true, isPublished = false, alive = [a, b, c], suspect = [] } = more;
    const record = own ? this.known() : { ...this.known(), group: `${deployment}.1.00000000` };
    return this.feed({ kind: "claimed", claim: { record, isCertain, isPublished }, alive, suspect });
  }

  known(): CohortRecord {
    if (this.record === undefined) throw new Error("nothing was claimed");
    return this.record;
  }

  #output(effect: BootstrapEffect): string {
    if (effect.kind === "claim") this.record = effect.record;
    if (effect.kind === "found") return `found ${effect.nodes.map((node) => node[0]).join("")}`;
    if (effect.kind === "lead") return `lead ${effect.node[0]}`;
    return effect.kind === "refuse" ? `refuse ${effect.obstacle.kind}` : effect.kind;
  }
}

const durable = (node: string): BootstrapInput => ({ kind: "durable", node });
const failed = (node: string): BootstrapInput => ({ kind: "not-durable", node, reason: "its disk is full" });

test("the bootstrap node claims the name, then contacts the other voters, then writes to its own disk", () => {
  const bootstrapNode = new Harness();
  expect(bootstrapNode.feed(declared)).toEqual(["search"]);
  expect(bootstrapNode.feed({ kind: "fleet-met" })).toEqual(["call"]);
  const offerResults = { kind: "volunteers", nodes: [c, a, b], votersMax: 3, isPlaceable: true } as const;
  expect(bootstrapNode.feed(offerResults)).toEqual(["admit"]);
  expect(bootstrapNode.feed({ kind: "admitted" })).toEqual(["claim", "found bc"]);
  expect(bootstrapNode.machine.deadline()).toBe(bootstrapNode.now);
  expect(bootstrapNode.wait()).toEqual(["found a"]);
});

test("the bootstrap node needs no second step if it is the only voter or not a voter", () => {
  expect(new Harness().establish([a], 1)).toEqual(["claim", "found a"]);
  const outside = new Harness(d);
  expect(outside.establish()).toEqual(["claim", "found abc"]);
  expect(outside.machine.deadline()).toBeUndefined();
});

test("F1: a create request is not accepted until a majority of the voters has persisted it", () => {
  const bootstrapNode = new Harness();
  bootstrapNode.establish();
  bootstrapNode.wait();
  expect(bootstrapNode.claimed()).toEqual([]);
  expect(bootstrapNode.feed(durable(b))).toEqual([]);
  expect(bootstrapNode.feed(durable(b))).toEqual([]);
  expect(bootstrapNode.feed(durable(a))).toEqual(["accept"]);
});

test("F2: a bootstrap node that lacks the snapshot publishes the record before it responds", () => {
  const bootstrapNode = new Harness();
  bootstrapNode.establish();
  bootstrapNode.wait();
  bootstrapNode.claimed();
  expect(bootstrapNode.feed(failed(a), durable(b), durable(c))).toEqual(["publish"]);
});

test("F1: a create request is not accepted until the directory responds, and is refused if another record wins", () => {
  const bootstrapNode = new Harness();
  bootstrapNode.establish();
  bootstrapNode.wait();
  expect(bootstrapNode.feed(durable(a), durable(b), durable(c))).toEqual([]);
  expect(bootstrapNode.claimed(false)).toEqual(["abandon", "refuse rival"]);

  const beaten = new Harness();
  beaten.establish();
  beaten.wait();
  beaten.feed(durable(a), durable(b));
  expect(beaten.claimed(true, { isCertain: false })).toEqual(["publish"]);
  const winner = { ...beaten.known(), group: `${deployment}.1.00000000` };
  expect(beaten.feed({ kind: "record-seen", record: winner })).toEqual(["abandon", "refuse rival"]);
});

test.each([
  [1, false],
  [2, true],
])("a winner in epoch %d may be a successor of the refused cohort: %p", (epoch, isLater) => {
  const beaten = new Harness();
  beaten.establish();
  beaten.wait();
  beaten.feed(durable(a), durable(b));
  beaten.claimed(true, { isCertain: false });
  const record = { ...beaten.known(), epoch, group: `${deployment}.${epoch}.00000000` };
  expect(beaten.machine.step({ kind: "record-seen", record }, beaten.now)).toContainEqual({
    kind: "refuse",
    obstacle: { kind: "rival", isLater },
  });
});

test("F2: the response precedes publishing only if every node is a voter and all directory nodes agree", () => {
  const outcomeOf = (more: Parameters<Harness["claimed"]>[1]) => {
    const bootstrapNode = new Harness();
    bootstrapNode.establish();
    bootstrapNode.wait();
    bootstrapNode.feed(durable(a), durable(b));
    return { sponsor: bootstrapNode, effects: bootstrapNode.claimed(true, more) };
  };
  const { sponsor: bootstrapNode, effects } = outcomeOf({});
  expect(effects).toEqual(["accept"]);
  expect(bootstrapNode.machine.deadline()).toBe(bootstrapNode.now);
  expect(bootstrapNode.wait()).toEqual(["award", "lead a"]);
  expect(bootstrapNode.machine.deadline()).toBeUndefined();
  for (const more of [{ isCertain: false }, { alive: [a, b, c, d] }, { suspect: [c] }]) {
    const careful = outcomeOf(more);
    expect(careful.effects).toEqual(["publish"]);
    const seen = { kind: "record-seen", record: careful.sponsor.known() } as const;
    expect(careful.sponsor.feed(seen)).toEqual(["award", "lead a", "accept"]);
  }
});

test("F3: the cohort that was created with more participating nodes wins", () => {
  const cohortRecordOf = (nodes: readonly string[], random: string): CohortRecord => {
    const bootstrapNode = new Harness();
    bootstrapNode.feed({ ...declared, random }, { kind: "fleet-met" });
    bootstrapNode.feed({ kind: "volunteers", nodes, votersMax: 1, isPlaceable: true }, { kind: "admitted" });
    return bootstrapNode.known();
  };
  const many = cohortRecordOf([a, b, c], "ffffffff");
  expect(many.group).toBe(`${deployment}.1.cfffffff`);
  expect(compareCohortRecords(many, cohortRecordOf([a, b], "00000000"))).toBeGreaterThan(0);
  const crowd = Array.from({ length: 40 }, (_, index) => index.toString(16).padStart(32, "0"));
  expect(cohortRecordOf(crowd, "01234567").group).toBe(`${deployment}.1.01234567`);
});

test("F4: the bootstrap node repeats the request for offers once if no node responds", () => {
  const silence = { kind: "volunteers", nodes: [], votersMax: 1, isPlaceable: false } as const;
  const [received, unheard] = [new Harness(), new Harness()];
  for (const bootstrapNode of [received, unheard]) {
    bootstrapNode.feed(declared, { kind: "fleet-met" });
    expect(bootstrapNode.machine.step(silence, bootstrapNode.now)).toEqual([{ kind: "call", isAgain: true }]);
  }
  expect(received.feed({ ...silence, nodes: [a], isPlaceable: true })).toEqual(["admit"]);
  expect(unheard.feed(silence)).toEqual(["refuse nobody"]);
});

test("F4: an unschedulable deployment claims nothing, and a bootstrap without a majority is rolled back", () => {
  const withoutDataNode = new Harness();
  withoutDataNode.feed(declared, { kind: "fleet-met" });
  const offerResults = { kind: "volunteers", nodes: [a], votersMax: 1, isPlaceable: false } as const;
  expect(withoutDataNode.feed(offerResults)).toEqual(["refuse unplaceable"]);
  expect(withoutDataNode.feed({ kind: "admitted" })).toEqual([]);

  const bootstrapNode = new Harness();
  bootstrapNode.establish();
  bootstrapNode.wait();
  bootstrapNode.claimed();
  expect(bootstrapNode.feed(durable(a), failed(b))).toEqual([]);
  expect(bootstrapNode.feed(failed(c))).toEqual(["abandon", "refuse no-quorum"]);
  expect(bootstrapNode.feed(durable(b), durable(c))).toEqual([]);
});

test("F4: an unanswered claim is rolled back, and an unconfirmed publish is left to the voters", () => {
  const unheard = new Harness();
  unheard.establish();
  unheard.wait();
  unheard.feed(durable(a), durable(b));
  const silence = { kind: "claimed", claim: undefined, alive: [a, b, c], suspect: [] } as const;
  expect(unheard.feed(silence)).toEqual(["abandon", "refuse unanswered"]);

  const unsure = new Harness();
  unsure.establish();
  unsure.wait();
  unsure.feed(durable(a), durable(b));
  unsure.claimed(true, { isCertain: false });
  expect(unsure.feed({ kind: "record-seen", record: undefined })).toEqual(["refuse unanswered"]);
});

test("F6: an elected leader claims and publishes before it leads, and retries until the directory responds", () => {
  const bootstrapNode = new Harness(b);
  bootstrapNode.establish();
  const record = bootstrapNode.known();
  const leader = new Harness();
  expect(leader.feed({ kind: "elected", record, isExclusive: false }, { kind: "fleet-met" })).toEqual([
    "search",
    "claim",
  ]);
  const silence = { kind: "claimed", claim: undefined, alive: [a], suspect: [] } as const;
  expect(leader.feed(silence)).toEqual([]);
  const requestedAt = leader.now;
  expect(leader.wait()).toEqual(["claim"]);
  expect(leader.now - requestedAt).toBe(bootstrapDefaults.retryDelayMs);
  expect(leader.claimed()).toEqual(["publish"]);
  expect(leader.feed({ kind: "record-seen", record: undefined })).toEqual([]);
  expect(leader.wait()).toEqual(["claim"]);
  leader.claimed();
  expect(leader.feed({ kind: "record-seen", record })).toEqual(["lead a", "accept"]);
});

function claimingLeader(): Harness {
  const bootstrapNode = new Harness(b);
  bootstrapNode.establish();
  const leader = new Harness();
  leader.feed({ kind: "elected", record: bootstrapNode.known(), isExclusive: false }, { kind: "fleet-met" });
  return leader;
}

test("F6: an elected leader abandons its cohort if another cohort is published or has every reservation", () => {
  for (const rival of [{ isCertain: false, isPublished: true }, { isCertain: true }])
    expect(claimingLeader().claimed(false, rival)).toEqual(["abandon", "refuse rival"]);
});

test("F6: an elected leader claims again if a rival has only some reservations, because its bootstrap node may be publishing", () => {
  const leader = claimingLeader();
  expect(leader.claimed(false, { isCertain: false })).toEqual([]);
  expect(leader.wait()).toEqual(["claim"]);
  expect(leader.claimed(true, { isCertain: false, isPublished: true })).toEqual(["publish"]);
});

test("F7: before contact with the fleet, the bootstrap node times out and an elected leader keeps waiting", () => {
  const bootstrapNode = new Harness();
  expect(bootstrapNode.feed(declared, { kind: "timeout" })).toEqual(["search"]);
  const begunAt = bootstrapNode.now;
  expect(bootstrapNode.wait()).toEqual(["refuse no-fleet"]);
  expect(bootstrapNode.now - begunAt).toBe(bootstrapDefaults.searchMs);
  expect(bootstrapNode.feed({ kind: "fleet-met" })).toEqual([]);

  const leader = new Harness();
  const other = new Harness(b);
  other.establish();
  expect(leader.feed({ kind: "elected", record: other.known(), isExclusive: false })).toEqual(["search"]);
  expect(leader.machine.deadline()).toBeUndefined();
});

/**
 * Builds a `witnessed` input from one response per node, nearest node first. A group id means that the node
 * knows that cohort.
 */
function witnessed(...args: readonly string[]): BootstrapInput {
  const responses = args.map((word, at): WitnessResponse => {
    const node = String(at);
    return word === "silent" || word === "new" || word === "none"
      ? { node, kind: word }
      : { node, kind: "cohort", group: word };
  });
  return { kind: "witnessed", responses };
}

const offerResults = { kind: "volunteers", nodes: [a, b, c], votersMax: 3, isPlaceable: true } as const;
const rival = `${deployment}.1.0000000a`;

test.each([
  [["none", "none", "none", "silent", "silent"], "admit"],
  [["none", "none", "silent", "silent", "silent", "none"], "refuse unwitnessed"],
  [["none", "silent"], "refuse unwitnessed"],
  [["new", "new", "silent"], "refuse unwitnessed"],
  [["new", "new"], "admit"],
  [["none", "none", "none", "none", "none", rival], "refuse exists"],
])("F10: for an exclusive deployment, witness responses %j lead to %s", (args, next) => {
  const bootstrapNode = new Harness();
  bootstrapNode.feed({ ...declared, isExclusive: true }, { kind: "fleet-met" });
  expect(bootstrapNode.feed(offerResults)).toEqual(["ask-witnesses"]);
  expect(bootstrapNode.feed(witnessed(...args))).toEqual([next]);
});

test("F10: a recovery after quorum loss needs no witnesses", () => {
  const bootstrapNode = new Harness();
  const ancestry = { line: [{ group: rival, specVersion: 1 }] };
  bootstrapNode.feed({ ...declared, isExclusive: true, ancestry }, { kind: "fleet-met" });
  expect(bootstrapNode.feed(offerResults)).toEqual(["admit"]);
});

test("F10: an elected leader waits for its witnesses, and abandons its cohort if they know another one", () => {
  const bootstrapNode = new Harness(b);
  bootstrapNode.establish();
  const record = bootstrapNode.known();
  const elected = (epoch = 1): Harness => {
    const leader = new Harness();
    expect(leader.feed({ kind: "elected", record: { ...record, epoch }, isExclusive: true })).toEqual([
      "ask-witnesses",
    ]);
    return leader;
  };
  const patient = elected();
  expect(patient.feed(witnessed(record.group, "silent", "silent"))).toEqual([]);
  expect(patient.wait()).toEqual(["ask-witnesses"]);
  expect(patient.feed(witnessed("none", "none", "silent"))).toEqual(["search"]);
  expect(elected().feed(witnessed(rival, "silent", "silent"))).toEqual(["abandon", "refuse rival"]);
  // The directory decides between two published cohorts, and rules against a cohort of an earlier epoch.
  expect(elected().feed(witnessed(rival, record.group, "silent"))).toEqual(["search"]);
  expect(elected(2).feed(witnessed(rival, "none", "silent"))).toEqual(["search"]);
});

test("F10: a cohort of an earlier epoch does not excuse an unresponsive witness, and a recovered cohort waits for none", () => {
  const bootstrapNode = new Harness(b);
  bootstrapNode.establish();
  const hears = (record: CohortRecord): readonly string[] => {
    const leader = new Harness();
    leader.feed({ kind: "elected", record, isExclusive: true });
    return leader.feed(witnessed(rival, "silent", "silent"));
  };
  // One node has missed a deletion. On the other side of the partition, the deployment may have been created
  // again and be running.
  const record = { ...bootstrapNode.known(), epoch: 2 };
  expect(hears(record)).toEqual([]);
  expect(hears({ ...record, ancestry: { line: [{ group: rival, specVersion: 1 }] } })).toEqual(["search"]);
});

/** Returns a bootstrap node and an elected leader of an exclusive deployment, which have both won the claim. */
function reserving(): { readonly bootstrapNode: Harness; readonly leader: Harness } {
  const [bootstrapNode, leader] = [new Harness(), new Harness(b)];
  const exclusive = { ...declared, isExclusive: true };
  bootstrapNode.feed(exclusive, { kind: "fleet-met" }, offerResults, witnessed("none"), { kind: "admitted" });
  bootstrapNode.wait();
  bootstrapNode.feed(durable(a), durable(b));
  expect(bootstrapNode.claimed()).toEqual(["reserve"]);
  const elected = { kind: "elected", record: bootstrapNode.known(), isExclusive: true } as const;
  leader.feed(elected, witnessed("none"), { kind: "fleet-met" });
  expect(leader.claimed()).toEqual(["reserve"]);
  return { bootstrapNode, leader };
}

test.each([
  [{}, "publish"],
  [{ rivals: [{ kind: "ended" }] }, "publish"],
  [{ missing: [d] }, "refuse unwitnessed"],
  [{ rivals: [{ kind: "pending", silent: [d] }] }, "refuse unwitnessed"],
  [{ rivals: [{ kind: "pending", silent: [] }] }, "refuse rival"],
  [{ rivals: [{ kind: "published" }] }, "refuse rival"],
] as const)("F12: a reservation with the result %j leads to %s", (result, next) => {
  const { bootstrapNode, leader } = reserving();
  const input = { ...witnessed("none"), ...result };
  expect(bootstrapNode.feed(input)).toEqual(next === "publish" ? [next] : ["abandon", next]);
  // An elected leader never gives up for a reservation, because its own cohort may have been acknowledged.
  expect(leader.feed(input)).toEqual(next === "publish" ? [next] : []);
  if (next !== "publish") expect(leader.wait()).toEqual(["claim"]);
});
