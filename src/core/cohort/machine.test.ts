import { describe, expect, test } from "bun:test";
import { asCause } from "../../model/causes/cause.ts";
import { defined } from "../../model/assert.ts";
import type { NodeId } from "../../model/ids.ts";
import type { Refusal } from "../../model/scheduling/offers.ts";
import { createSpreadPolicy } from "../placement/policy.ts";
import { createRng } from "../rng.ts";
import { CohortMachine } from "./machine.ts";
import { defaultCohortOptions as options } from "./options.ts";

import { Harness, running, specOf } from "./testing/harness.ts";
import { nextVersion, simulateNewHostnameField } from "./testing/next-version.ts";

describe("a new leader", () => {
  test("H4: acts only after its own entry is committed", () => {
    const harness = new Harness(["a", "b"], specOf(1));
    harness.holdsLog = true;
    harness.lead().pass(5_000);
    expect(harness.effects.map((effect) => effect.kind)).toEqual(["propose"]);
    harness.commit();
    expect(
      harness
        .takeEffects("call")
        .map((call) => call.to)
        .toSorted(),
    ).toEqual(["a", "b"]);
  });

  test("H4: ignores reports until then, because an unknown promise may be in an unapplied entry", () => {
    const harness = running();
    harness.holdsLog = true;
    harness.lead().report("b", "g/99", 1, "running");
    expect(harness.takeEffects("ack-report")).toEqual([]);
    harness.commit().report("b", "g/99", 1, "running");
    expect(harness.takeEffects("ack-report")).toMatchObject([{ to: "b", unknown: ["g/99"] }]);
  });

  test("queries every replica's node, resends unacknowledged awards and publishes the cohort record", () => {
    const harness = new Harness(["a", "b", "c"], specOf(2), ["a", "b", "c"])
      .lead()
      .offers({ a: 0, b: 1, c: 1 });
    harness.effects = [];
    harness.lead();
    const kinds = harness.effects.filter((effect) => effect.kind !== "event").map((effect) => effect.kind);
    expect(kinds).toEqual(["propose", "inquire", "inquire", "award", "award", "publish-record"]);
  });

  test("H17: demotes a voter that lost its log before this member took over", () => {
    const harness = new Harness(["a", "b", "c"], specOf(1), ["a", "b", "c"]);
    harness.feed({ kind: "peer-forgot", node: "c" }).lead();
    expect(harness.takeEffects("propose-conf-change").map(({ change }) => change.addLearners)).toEqual([
      ["c"],
    ]);
    // The node has caught up since, and another leader may have promoted it again.
    const later = new Harness(["a", "b", "c"], specOf(1), ["a", "b", "c"]);
    later.feed({ kind: "peer-forgot", node: "c" }).feed({ kind: "role", role: "follower", term: 2 }).lead();
    expect(later.takeEffects("propose-conf-change")).toEqual([]);
  });

  test("sends a raised epoch to every replica's node, so that the losing lineage cannot inherit their promises", () => {
    const harness = running();
    harness.effects = [];
    harness.feed({ kind: "request", requestId: "h", change: { kind: "hold", epoch: 3 } });
    expect(harness.takeEffects("inquire")).toMatchObject([
      { to: "b", cohort: { epoch: 3 } },
      { to: "c", cohort: { epoch: 3 } },
    ]);
  });

  test("breaks a promise that a complete response lacks, or releases it if it was releasing", () => {
    const harness = running();
    harness.feed({ kind: "request", requestId: "s", change: { kind: "scale", replicas: 1 } });
    harness.lead();
    for (const { to, inquiry } of harness.takeEffects("inquire"))
      harness.feed({ kind: "report", node: to, reports: [], inquiry });
    expect(harness.places()).toEqual(["g/1 0@b broken"]);
  });

  test("emits nothing and sets no timer for a steady deployment", () => {
    const harness = running();
    harness.pass(3_600_000).members();
    expect(harness.effects).toEqual([]);
    expect(harness.machine.deadline()).toBeUndefined();
  });
});

describe("offers and awards", () => {
  test("a round closes once there are enough slots and two more responses than needed", () => {
    const harness = new Harness(["a", "b", "c", "e"], specOf(1)).lead();
    harness.offers({ a: 1 });
    expect(harness.places()).toEqual([]);
    harness.now += 1;
    const again = new Harness(["a", "b", "c", "e"], specOf(1)).lead().offers({ a: 1, b: 1, c: 0 });
    expect(again.places()).toEqual(["g/1 0@a awarded"]);
  });

  test("with enough slots, a round waits for unresponsive nodes only until the timeout", () => {
    const harness = new Harness(["a", "b", "c", "e"], specOf(1)).lead().offers({ b: 1 });
    harness.pass(options.callTimeoutMs - 1);
    expect(harness.places()).toEqual([]);
    expect(harness.pass(1).places()).toEqual(["g/1 0@b awarded"]);
  });

  test("the rest of the fleet is queried if the first sample is not enough", () => {
    const nodes = ["a", "b", "c", "d", "e", "f", "h"];
    const harness = new Harness(nodes, specOf(1)).lead();
    const first = harness.effects.filter((effect) => effect.kind === "call").length;
    expect(first).toBe(5);
    harness.offers(Object.fromEntries(nodes.map((id) => [id, 0])));
    expect(harness.effects.filter((effect) => effect.kind === "call").length).toBe(2);
  });

  test("an award is logged before it is sent, and carries everything the node needs", () => {
    const harness = new Harness(["a", "b"], specOf(1)).lead();
    harness.holdsLog = true;
    harness.offers({ a: 0, b: 1 });
    expect(harness.effects.some((effect) => effect.kind === "award")).toBe(false);
    const [award] = harness.commit().takeEffects("award");
    expect(award).toMatchObject({
      to: "b",
      promises: [
        {
          id: "g/1",
          group: "g",
          epoch: 1,
          replica: 0,
          templateHash: "web:1",
          template: { containers: [{ image: "web:1" }] },
        },
      ],
      cohort: { group: "g", voters: ["a"] },
    });
  });

  test("an unacknowledged award is resent, and broken after the timeout", () => {
    const harness = new Harness(["a", "b"], specOf(1)).lead().offers({ a: 0, b: 1 });
    expect(harness.takeEffects("award").length).toBe(1);
    harness.pass(options.resendMs);
    expect(harness.takeEffects("award").length).toBe(1);
    harness.pass(options.awardTimeoutMs);
    expect(harness.places()).toContain("g/1 0@b broken");
  });

  test("a refused award goes to the next best offer of the same round", () => {
    const harness = new Harness(["a", "b", "c"], specOf(1)).lead().offers({ a: 0, b: 1, c: 1 });
    const refusal: Refusal = { node: "b", reason: "memory", detail: asCause("full") };
    harness.effects = [];
    harness.feed({ kind: "award-answer", node: "b", results: [{ promise: "g/1", refusal }] });
    expect(harness.places()).toEqual(["g/2 0@c awarded"]);
    expect(harness.takeEffects("call")).toEqual([]);
  });

  test("a node that refused is not queried during its backoff", () => {
    const harness = new Harness(["a", "b"], specOf(1)).lead().offers({ a: 0, b: 1 });
    const refusal: Refusal = { node: "b", reason: "memory", detail: asCause("full") };
    harness.effects = [];
    harness.feed({ kind: "award-answer", node: "b", results: [{ promise: "g/1", refusal }] });
    expect(harness.takeEffects("call").map((call) => call.to)).toEqual(["a"]);
    harness.pass(options.backoffMinMs);
    expect(harness.takeEffects("call").map((call) => call.to)).not.toEqual([]);
  });

  test("a scheduling failure is logged once, retried with backoff and cleared on success", () => {
    const harness = new Harness(["a", "b"], specOf(1)).lead().offers({ a: 0, b: 0 });
    const state = () => defined(harness.machine.state, "a state");
    expect<unknown>(state().unplaced.reasons).toEqual(["2 nodes: port 80/tcp is taken by nginx"]);
    let calls = 0;
    for (let second = 0; second < 100; second++) {
      harness.pass(1_000);
      calls += harness.effects.filter((effect) => effect.kind === "call").length / 2;
      harness.offers({ a: 0, b: 0 });
    }
    expect(calls).toBe(7);
    expect(state().history.filter((event) => event.kind === "unplaceable").length).toBe(1);
    harness.members({ alive: ["c"] }).offers({ a: 0, b: 0, c: 1 });
    expect(harness.places()).toEqual(["g/1 0@c awarded"]);
    expect(state().unplaced.reasons).toEqual([]);
  });

  test("cordoned and leaving nodes are not queried, and are listed as the reason", () => {
    const harness = new Harness(["a", "b", "c"], specOf(1)).members({
      closed: ["a", "b"],
      leaving: ["b", "c"],
    });
    harness.lead().pass(options.callTimeoutMs);
    expect(harness.takeEffects("call")).toEqual([]);
    expect<unknown>(defined(harness.machine.state, "a state").unplaced.reasons).toEqual([
      "3 nodes: is leaving the fleet; takes nothing new until muster node uncordon",
    ]);
  });

  test("a node that is shutting down is not listed as cordoned", () => {
    const harness = new Harness(["a"], specOf(1)).members({ closed: ["a"], shuttingDown: ["a"] });
    harness.lead().pass(options.callTimeoutMs);
    const { unplaced } = defined(harness.machine.state, "a state");
    expect<unknown>(unplaced.reasons).toEqual(["1 node: is shutting down"]);
    expect(JSON.stringify(unplaced)).not.toContain("uncordon");
  });

  test("two of three replicas are awarded when only two fit", () => {
    const harness = new Harness(["a", "b"], specOf(3)).lead().offers({ a: 1, b: 1 });
    expect(harness.places()).toEqual(["g/1 0@a awarded", "g/2 1@b awarded"]);
    expect(defined(harness.machine.state, "a state").unplaced.reasons.length).toBe(1);
  });

  test("after a dropped proposal, the leader pauses and starts a new round", () => {
    const harness = new Harness(["a", "b"], specOf(1)).lead();
    harness.holdsLog = true;
    harness.offers({ a: 0, b: 1 }).drop();
    harness.effects = [];
    harness.holdsLog = false;
    harness.pass(options.proposePauseMs);
    expect(harness.places()).toEqual([]);
    expect(harness.offers({ a: 0, b: 1 }).places()).toEqual(["g/1 0@b awarded"]);
  });
});

describe("node loss", () => {
  test("H5: a suspect node keeps its promises, and a dead node's are broken and rescheduled immediately", () => {
    const harness = running();
    expect(harness.members({ suspect: ["c"] }).effects).toEqual([]);
    harness.holdsLog = true;
    harness.members({ dead: ["c"] });
    expect(harness.effects.map((effect) => effect.kind)).toEqual(["propose", "call", "call"]);
    harness.holdsLog = false;
    harness.commit().offers({ a: 1, b: 0 });
    expect(harness.places()).toEqual(["g/1 0@b promised", "g/2 1@c broken", "g/3 1@a awarded"]);
    const causes = defined(harness.machine.state, "a state").history.map((event) => event.cause);
    expect(causes).toContain("node node-c is dead");
  });

  test("H6: a returning node is told to release its broken promises until they are removed", () => {
    const harness = running()
      .members({ dead: ["c"] })
      .offers({ a: 1, b: 0 })
      .promiseAll();
    harness.report("a", "g/3", 1, "running");
    harness.effects = [];
    harness.members({ alive: ["c"] });
    expect(harness.effects.filter((effect) => effect.kind !== "propose-conf-change")).toMatchObject([
      { kind: "inquire", to: "c" },
      { kind: "release", to: "c", promises: ["g/2"] },
    ]);
    harness.feed({ kind: "release-answer", node: "c", accepted: ["g/2"], unknown: [] });
    harness.report("c", "g/2", 2, "stopped");
    expect(harness.places()).toEqual(["g/1 0@b promised", "g/3 1@a promised"]);
  });

  test("H6: a node that still has to stop a broken promise is not asked for offers", () => {
    const harness = running()
      .members({ dead: ["c"] })
      .offers({ a: 0, b: 0 });
    harness.members({ alive: ["c"] });
    harness.effects = [];
    harness.pass(options.backoffMaxMs);
    expect(new Set(harness.takeEffects("call").map((call) => call.to))).toEqual(new Set(["a", "b"]));
    harness.feed({ kind: "release-answer", node: "c", accepted: [], unknown: ["g/2"] });
    expect(harness.takeEffects("call").map((call) => call.to)).toContain("c");
  });

  test("a node unknown to the membership protocol counts as dead after the grace period", () => {
    const harness = running();
    // From this start, the elapsed time at the deadline rounds to less than the grace period.
    harness.pass(5_000.2 - harness.now);
    expect(harness.now + options.unknownGraceMs - harness.now).toBeLessThan(options.unknownGraceMs);
    harness.feed({
      kind: "members",
      alive: ["a", "b"].map((id) => ({ id, name: id, free: { cpuMillis: 0, memoryBytes: 0 } })),
      suspect: [],
      dead: [],
    });
    expect(harness.pass(options.unknownGraceMs - 1).places()).toContain("g/2 1@c promised");
    expect(harness.pass(1).places()).toContain("g/2 1@c broken");
  });
});

describe("a leaving leader", () => {
  test("H14: tries to transfer leadership to each voter in turn, and changes no voters", () => {
    const harness = running().members({ leaving: ["a"] });
    expect(harness.takeEffects("transfer-leadership")).toEqual([{ kind: "transfer-leadership", voter: "b" }]);
    expect(harness.pass(options.transferTimeoutMs - 1).effects).toEqual([]);
    expect(harness.pass(1).takeEffects("transfer-leadership")).toMatchObject([{ voter: "c" }]);
    expect(harness.pass(options.transferTimeoutMs).effects).toMatchObject([
      { kind: "transfer-leadership", voter: "b" },
    ]);
  });

  test("keeps no expired deadline during a voter change", () => {
    const joint = running().members({ leaving: ["a"] });
    joint.feed({ kind: "config", voters: ["a", "b", "c"], learners: [], joint: true });
    const proposed = running().feed({ kind: "peer-forgot", node: "c" });
    expect(proposed.takeEffects("propose-conf-change")).toHaveLength(1);
    proposed.members({ leaving: ["a"] });
    for (const harness of [joint, proposed]) {
      harness.now += options.transferTimeoutMs + options.confChangeTimeoutMs;
      expect(harness.feed({ kind: "timeout" }).machine.deadline() ?? Infinity).toBeGreaterThan(harness.now);
    }
  });

  test("H14: removes itself from the group if no other voter is up", () => {
    const harness = new Harness(["a", "b"], specOf(1)).lead();
    harness.feed({ kind: "config", voters: ["a"], learners: ["b"], joint: false });
    harness.feed({ kind: "peer-progress", node: "b", caughtUp: true });
    harness.effects = [];
    harness.members({ leaving: ["a"] });
    expect(harness.effects.map((effect) => effect.kind)).not.toContain("transfer-leadership");
    expect(harness.takeEffects("propose-conf-change")).toMatchObject([
      { change: { promote: ["b"], remove: ["a"] } },
    ]);
  });
});

describe("reports", () => {
  test("a report is acknowledged once it is logged, and reports that arrive meanwhile form one batch", () => {
    const harness = running();
    harness.holdsLog = true;
    harness
      .report("b", "g/1", 2, "backoff")
      .report("b", "g/1", 3, "starting")
      .report("c", "g/2", 2, "backoff");
    harness.report("b", "g/1", 4, "running");
    expect(harness.effects.map((effect) => effect.kind)).toEqual(["propose"]);
    harness.commit();
    const acks = harness.takeEffects("ack-report").map(({ to, acked }) => [to, acked]);
    expect(acks).toEqual([
      ["b", [{ promise: "g/1", seq: 2 }]],
      ["b", [{ promise: "g/1", seq: 4 }]],
      ["c", [{ promise: "g/2", seq: 2 }]],
    ]);
    expect(harness.machine.state?.promises.get("g/1")).toMatchObject({ phase: "running", seq: 4 });
  });

  test("a report with nothing to log is acknowledged immediately, and an unknown promise is to be released", () => {
    const harness = running().report("b", "g/1", 9, "running").report("b", "g/77", 1, "running");
    harness.report("b", "g/78", 1, "stopped");
    expect(harness.takeEffects("ack-report")).toMatchObject([
      { acked: [{ promise: "g/1", seq: 9 }], unknown: [] },
      { acked: [], unknown: ["g/77"] },
      { acked: [{ promise: "g/78", seq: 1 }], unknown: [] },
    ]);
  });
});

describe("requests", () => {
  const scale = (replicas: number) => ({ kind: "scale", replicas }) as const;

  test("the log records which container of a running replica is unready, and its first reason", () => {
    const harness = running();
    const reported = (seq: number, wellness: readonly [boolean, string?][]): readonly boolean[] => {
      const containers = wellness.map(([ready, message], index) => ({
        ...{ name: `c${index}`, isInit: false, phase: "running" as const, ready, restarts: 0 },
        ...(message === undefined ? {} : { message: asCause(message) }),
      }));
      const well = { promise: "g/1", seq, phase: "running" as const, ready: false, restarts: 0, sinceMs: 1 };
      harness.feed({
        kind: "report",
        node: "b",
        reports: [{ ...well, message: asCause("c0: cold"), containers }],
      });
      const promise = defined(harness.machine.state?.promises.get("g/1"), "the promise");
      return promise.containers.map(({ ready }) => ready);
    };
    expect(reported(2, [[false, "cold"], [false]])).toEqual([false, false]);
    expect(reported(3, [[false, "cold"], [true]])).toEqual([false, true]);
    expect(reported(4, [[true], [false, "cold"]])).toEqual([true, false]);
    const index = harness.machine.state?.index;
    reported(5, [[true], [false, "still cold"]]);
    expect(harness.machine.state?.index).toBe(defined(index, "an index"));
  });

  test("only the leader accepts requests, and followers name the leader", () => {
    const harness = new Harness(["a", "b"], specOf(1));
    harness.feed({ kind: "role", role: "follower", leader: "b", term: 1 });
    harness.feed({ kind: "request", requestId: "r", change: scale(2) });
    expect(harness.takeEffects("reply")).toMatchObject([
      {
        outcome: { ok: false, error: { code: "no-steward", message: "the leader of shop/web is node-b" } },
      },
    ]);
  });

  test("a refusal keeps its suggested commands as data", () => {
    const harness = running();
    harness.feed({ kind: "request", requestId: "r", change: { kind: "undo", to: 9 } });
    const helps = [{ kind: "list-versions", deployment: "shop/web" }];
    expect(harness.takeEffects("reply")).toMatchObject([{ outcome: { error: { helps } } }]);
  });

  test("the history names the caller of a request", () => {
    const harness = running();
    harness.feed({ kind: "request", requestId: "r", change: { kind: "scale", replicas: 0 }, by: "ann" });
    const history = harness.takeEffects("event").map(({ event }) => event);
    expect(history.filter(({ actor, by }) => actor !== "user" && by !== undefined)).toEqual([]);
    expect(history.find(({ kind }) => kind === "scaled")).toMatchObject({ actor: "user", by: "ann" });
  });

  test("a change that a machine does not support is refused, and the error names the machine", () => {
    using _field = simulateNewHostnameField();
    const harness = running();
    const { spec: before } = defined(harness.machine.state, "a state");
    const spec = { ...before, template: { ...before.template, hostname: "web" } };
    const change = { kind: "declare", spec, templateHash: "new", createOnly: false } as const;
    const known = { id: "a", name: "node-a", free: { cpuMillis: 0, memoryBytes: 0 } };
    const reported = (protocol: number, hasLeft = false) => {
      harness.feed({
        kind: "members",
        alive: [known],
        suspect: [],
        dead: [{ id: "z", name: "old", protocol, hasLeft }],
      });
      harness.feed({ kind: "request", requestId: `r${protocol}${hasLeft}`, change });
      return harness.takeEffects("reply")[0]?.outcome;
    };
    expect(reported(nextVersion - 1)).toEqual({
      ok: false,
      error: {
        code: "unsupported",
        message: "old runs an earlier release that does not support this",
        next: "upgrade it, then run the command again",
      },
    });
    expect(reported(nextVersion - 1, true)?.ok).toBe(true);
    expect(reported(nextVersion)?.ok).toBe(true);
  });

  test("H3: a repeated request gets the same response and is applied once", () => {
    const harness = running();
    harness.feed({ kind: "request", requestId: "r", change: scale(3) });
    harness.feed({ kind: "request", requestId: "r", change: scale(3) });
    const replies = harness.takeEffects("reply");
    expect(replies.length).toBe(2);
    expect(replies[0]).toEqual(defined(replies[1], "the second reply"));
    expect(harness.machine.state?.specVersion).toBe(2);
  });

  test("a deposed leader fails its pending requests", () => {
    const harness = running();
    harness.holdsLog = true;
    harness.feed({ kind: "request", requestId: "r", change: scale(3) });
    harness.feed({ kind: "role", role: "follower", term: 9 });
    expect(harness.takeEffects("reply")).toMatchObject([
      { requestId: "r", outcome: { ok: false, error: { code: "no-steward" } } },
    ]);
  });

  test("the response notes which node losses are not tolerated", () => {
    const notes = (nodes: NodeId[], voters: NodeId[]): unknown => {
      const harness = new Harness(nodes, specOf(0), voters).lead();
      harness.feed({ kind: "request", requestId: "founding", change: scale(0) });
      const [reply] = harness.takeEffects("reply");
      return reply?.outcome.ok === true ? reply.outcome.value.notes : undefined;
    };
    expect(notes(["a"], ["a"])).toEqual(["one node: no loss is tolerated"]);
    expect(notes(["a", "b"], ["a"])).toEqual(["two nodes: losing node-a stops changes for some seconds"]);
    expect(notes(["a", "b", "c"], ["a", "b", "c"])).toEqual([]);
    expect(notes(["a", "b"], ["a", "b", "c"])).toEqual([
      "2 of 3 voters are up: losing node-a or node-b stops changes for some seconds",
    ]);
  });

  test("H7: delete publishes a tombstone immediately, releases all replicas and retires after `lingerMs`", () => {
    const harness = running();
    harness.feed({ kind: "request", requestId: "del", change: { kind: "delete" } });
    const kinds = harness.effects
      .map((effect) => effect.kind)
      .filter((kind) => kind !== "event" && kind !== "propose");
    expect(kinds).toEqual(["reply", "publish-record", "release", "release"]);
    expect(harness.takeEffects("publish-record")).toMatchObject([{ record: { version: 3, deleted: true } }]);
    harness.report("b", "g/1", 5, "stopped").members({ dead: ["c"] });
    expect(harness.machine.state?.status).toBe("deleted");
    expect(harness.pass(options.lingerMs - 1).takeEffects("retire")).toEqual([]);
    expect(harness.pass(1).takeEffects("retire").length).toBe(1);
    expect(harness.machine.deadline()).toBeUndefined();
  });
});

describe("a new member", () => {
  test("refuses requests until it receives a snapshot", () => {
    const machine = new CohortMachine(
      { self: "z", policy: createSpreadPolicy(createRng(1)), wallOffsetMs: 0 },
      options,
      undefined,
    );
    const effects = machine.step({ kind: "request", requestId: "r", change: { kind: "delete" } }, 0);
    expect(effects).toMatchObject([{ kind: "reply", outcome: { ok: false, error: { code: "no-steward" } } }]);
    const { state } = running().machine;
    machine.step({ kind: "restored", state: defined(state, "a state") }, 0);
    expect(machine.state).toEqual(defined(state, "a state"));
  });
});
