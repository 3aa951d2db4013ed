import { describe, expect, test } from "bun:test";
import { asCause } from "../../../model/causes/cause.ts";
import { defined } from "../../../model/assert.ts";
import { closedRefusalOf, type Refusal } from "../../../model/scheduling/offers.ts";
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import { singleContainer } from "../../../model/deployment/template.ts";
import type { UserChange } from "../log/commands.ts";
import { dataNodesAmong } from "./data-nodes.ts";
import { Harness, specOf } from "../testing/harness.ts";

test("slots start on the nodes that have their data, and data of an unknown slot goes to the next free one", () => {
  const dataNodes = (places: Parameters<typeof dataNodesAmong>[0], replicas: number) => [
    ...dataNodesAmong(places, replicas),
  ];
  const known = [
    { node: "b", replica: 0 },
    { node: "a", replica: 0 },
    { node: "c", replica: 1 },
    { node: "d", replica: 5 },
  ];
  expect(dataNodes(known, 3)).toEqual([
    [0, "b"],
    [1, "c"],
  ]);
  expect(dataNodes([{ node: "x" }, { node: "b" }, ...known], 3)).toEqual([
    [0, "b"],
    [1, "c"],
    [2, "x"],
  ]);
  expect(dataNodes([], 3)).toEqual([]);
});

describe("a slot with data", () => {
  const data = { kind: "volume", volume: "data", target: "/data", readOnly: false } as const;
  const withData = (replicas: number): DeploymentSpec => ({
    ...specOf(replicas),
    template: singleContainer({ image: "web:1", mounts: [data] }),
  });
  /** Sets up g/1 running on b, where it has written data. */
  const written = (): Harness => {
    const harness = new Harness(["a", "b", "c"], withData(1), ["a", "b", "c"]).lead();
    harness.offers({ a: 0, b: 1, c: 0 }).promiseAll().report("b", "g/1", 1, "running");
    harness.effects = [];
    return harness;
  };
  const reasons = (harness: Harness): readonly string[] => harness.machine.state?.unplaced.reasons ?? [];

  test("with a partial view, suggests the ID of a node with data that no lookup finds", () => {
    const harness = written().members({ dead: ["b"] });
    harness.feed({ kind: "request", requestId: "stop", change: { kind: "scale", replicas: 0 } });
    const alive = ["a", "c"].map((id) => ({ id, name: id, free: { cpuMillis: 0, memoryBytes: 0 } }));
    harness.feed({ kind: "config", voters: ["a"], learners: [], joint: false });
    harness.feed({ kind: "members", alive, suspect: [], dead: [], partial: { behind: () => [] } });
    harness.feed({ kind: "request", requestId: "start", change: { kind: "scale", replicas: 1 } });
    expect(reasons(harness.pass(60_000)).join()).toEndWith("muster volume forget shop/web b");
  });

  test("waits for its node, reports why, and restarts there without a request for offers", () => {
    const harness = written()
      .members({ dead: ["b"] })
      .pass(60_000);
    expect(harness.takeEffects("call")).toEqual([]);
    expect(harness.places()).toEqual(["g/1 0@b broken"]);
    expect(reasons(harness)).toEqual([
      "replica 0 waits for node-b, which has the data; start node-b again, or give the data up: muster volume forget shop/web node-b",
    ]);
    expect(harness.machine.state?.history.at(-1)?.helps).toEqual([
      { kind: "forget-data", deployment: "shop/web", nodeName: "node-b" },
    ]);
    harness
      .members({ alive: ["b"] })
      .report("b", "g/1", 2, "stopped")
      .promiseAll();
    expect(harness.places()).toEqual(["g/2 0@b promised"]);
    expect(reasons(harness)).toEqual([]);
  });

  test("returns to its data after scaling down and up", () => {
    const harness = written();
    const ask = (change: UserChange): void => {
      harness.feed({ kind: "request", requestId: `r${harness.now}`, change }).pass(10);
    };
    ask({ kind: "scale", replicas: 0 });
    harness.report("b", "g/1", 2, "stopped");
    expect(harness.places()).toEqual([]);
    ask({ kind: "scale", replicas: 1 });
    expect(harness.places()).toEqual(["g/2 0@b awarded"]);
    expect(harness.takeEffects("call")).toEqual([]);
  });

  const taken: Refusal = {
    node: "b",
    reason: "port-taken",
    detail: asCause("port 80/tcp is taken by nginx"),
  };
  const refusedBy = (refusal: Refusal): Harness => {
    const harness = written()
      .members({ dead: ["b"] })
      .members({ alive: ["b"] });
    harness.report("b", "g/1", 2, "stopped");
    const promise = defined(harness.takeEffects("award")[0]?.promises[0]?.id, "a promise");
    return harness.feed({ kind: "award-answer", node: "b", results: [{ promise, refusal }] });
  };
  const refuseCalls = (harness: Harness, refusal: Refusal): void => {
    for (const { callId, to } of harness.takeEffects("call"))
      harness.feed({ kind: "call-answer", callId, node: to, response: { kind: "refusal", refusal } });
  };

  test("logs once why its data node refuses it, and starts when that node makes an offer", () => {
    const harness = refusedBy(taken);
    const reported = harness.machine.state;
    expect(reasons(harness)).toEqual([
      expect.stringMatching(
        /^replica 0 has its data on node-b, which refuses: port 80\/tcp is taken by nginx; /,
      ),
    ]);
    for (let seconds = 0; seconds < 120; seconds++) refuseCalls(harness.pass(1_000), taken);
    expect(harness.machine.state?.index).toBe(defined(reported, "a state").index);
    while (!harness.effects.some(({ kind }) => kind === "call")) harness.pass(1_000);
    harness.offers({ b: 1 }).promiseAll();
    expect(harness.places()).toMatchObject([expect.stringMatching(/^g\/\d+ 0@b promised$/)]);
    expect(reasons(harness)).toEqual([]);
  });

  test("is awarded again if its node is unresponsive, cordoned or able to preempt", () => {
    const full: Refusal = { node: "b", reason: "memory", detail: asCause("not enough memory") };
    const policy: Refusal = { node: "b", reason: "policy", detail: asCause("refuses the image") };
    for (const [first, then] of [
      [full, { ...full, displaces: { count: 1, rank: 0 } }],
      [policy, closedRefusalOf(policy.node)],
    ] as const) {
      const harness = refusedBy(first).pass(1_000);
      refuseCalls(harness, then);
      expect(harness.places()).toEqual(["g/3 0@b awarded"]);
    }
    expect(refusedBy(full).pass(1_000).pass(4_000).places()).toEqual(["g/3 0@b awarded"]);
  });

  test("reports no scheduling failure after a request until its node refuses again", () => {
    const harness = refusedBy(taken);
    const obstacles = (): unknown => harness.machine.state?.unplaced.obstacles;
    const found = [
      { kind: "data-refused", nodeName: "node-b", replicas: [0], detail: taken.detail, isLasting: false },
    ];
    expect(obstacles()).toEqual(found);
    const lines = harness.machine.state?.historyCount;
    harness.feed({ kind: "request", requestId: "same", change: { kind: "scale", replicas: 1 } });
    expect(obstacles()).toBeUndefined();
    refuseCalls(harness, taken);
    expect([obstacles(), harness.machine.state?.historyCount]).toEqual([found, lines]);
  });

  test("moves to another node once its data is abandoned, but not while it runs", () => {
    const harness = written();
    const forget = (): unknown => {
      const change = { kind: "forget-data", node: "b" } as const;
      harness.feed({ kind: "request", requestId: `f${harness.now}`, change });
      return harness.takeEffects("reply")[0]?.outcome;
    };
    expect(forget()).toMatchObject({ ok: true, value: { changed: false } });
    harness.members({ dead: ["b"] }).pass(10);
    expect(forget()).toMatchObject({ ok: true, value: { changed: true } });
    harness.pass(10_000).offers({ a: 1, c: 0 }).promiseAll();
    expect(harness.places()).toContain("g/2 0@a promised");
  });

  test("may move when the volume is a cache", () => {
    const harness = new Harness(["a", "b"], {
      ...specOf(1),
      template: singleContainer({ image: "web:1", mounts: [{ ...data, cache: true }] }),
    }).lead();
    harness.offers({ a: 0, b: 1 }).promiseAll().report("b", "g/1", 1, "running");
    expect(harness.machine.state?.homes.size).toBe(0);
  });

  describe("in a shared volume", () => {
    const sharing = (replicas: number): DeploymentSpec => ({
      ...specOf(replicas),
      template: singleContainer({ image: "web:1", mounts: [{ ...data, shared: true }] }),
    });
    const elsewhere: Refusal = {
      node: "b",
      reason: "policy",
      detail: asCause("shop/data is on node-c"),
      home: "c",
    };

    test("goes to the node named in the refusal, without a request for offers", () => {
      const harness = new Harness(["a", "b", "c"], sharing(1), ["a", "b", "c"]).lead();
      harness.offers({ a: 0, b: 1, c: 0 });
      harness.effects = [];
      harness.feed({ kind: "award-answer", node: "b", results: [{ promise: "g/1", refusal: elsewhere }] });
      expect(harness.takeEffects("call")).toEqual([]);
      expect(harness.places()).toEqual(["g/2 0@c awarded"]);
    });

    test("brings additional replicas to the same node", () => {
      const harness = new Harness(["a", "b", "c"], sharing(1), ["a", "b", "c"]).lead();
      harness.offers({ a: 0, b: 1, c: 0 }).promiseAll().report("b", "g/1", 1, "running");
      harness.feed({ kind: "request", requestId: "r", change: { kind: "scale", replicas: 2 } }).promiseAll();
      expect(harness.places()).toEqual(["g/1 0@b promised", "g/2 1@b promised"]);
    });
  });
});
