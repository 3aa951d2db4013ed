import { describe, expect, test } from "bun:test";
import { asCause } from "../../../model/causes/cause.ts";
import { defined } from "../../../model/assert.ts";
import type { InstancePhase } from "../../../model/cohort/promise.ts";
import { initialCohortState } from "../bootstrap.ts";
import { reconcile } from "./reconcile.ts";
import type { CohortState, PromiseRecord, PromiseStage } from "../state.ts";
import { singleContainer } from "../../../model/deployment/template.ts";

type Shape = [replica: number, version: "old" | "new", how: InstancePhase | PromiseStage, node?: string];

/** Builds a state that wants `replicas` slots with the template "new". Promise IDs are `p<slot><version>`. */
function stateOf(
  replicas: number,
  shapes: readonly Shape[],
  status: CohortState["status"] = "active",
): CohortState {
  const base = initialCohortState({
    group: "g",
    deployment: "d".repeat(32),
    epoch: 1,
    founder: "a",
    spec: {
      namespace: "shop",
      name: "web",
      replicas,
      template: singleContainer({ image: "web" }, { stopTimeoutMs: 0 }),
    },
    templateHash: "new",
    voters: ["a"],
    requestId: "founding",
    atMs: 0,
  });
  const promises = shapes.map(([replica, templateHash, how, node]): PromiseRecord => {
    const isStage = how === "awarded" || how === "releasing" || how === "broken" || how === "promised";
    return {
      id: `p${replica}${templateHash}`,
      replica,
      node: node ?? "n",
      templateHash,
      stage: isStage ? how : "promised",
      phase: isStage ? "admitted" : how,
      ready: how === "running",
      containers: [],
      seq: 0,
      restarts: 0,
      sinceMs: 0,
    };
  });
  return { ...base, status, promises: new Map(promises.map((promise) => [promise.id, promise])) };
}

function wantedOf(state: CohortState, lost: readonly string[] = [], isTried = true, parallel = 1) {
  const { breaks, releases, outdated, missing } = reconcile(state, (node) => lost.includes(node), {
    isTried,
    parallel,
    isWatched: () => true,
  });
  const released = [...releases.flatMap((release) => release.promises), ...(outdated ? [outdated.id] : [])];
  return { breaks: [...breaks], released, missing };
}

const nothing = { breaks: [], released: [], missing: [] };

describe("slots", () => {
  test("a deployment with all its promises needs nothing, whatever their phases", () => {
    expect(
      wantedOf(
        stateOf(4, [
          [0, "new", "running"],
          [1, "new", "awarded"],
          [2, "new", "backoff"],
          [3, "new", "completed"],
        ]),
      ),
    ).toEqual(nothing);
  });

  test("an empty or broken slot is missing, but a releasing slot is not", () => {
    const state = stateOf(4, [
      [1, "new", "running"],
      [2, "new", "releasing"],
      [3, "new", "broken"],
    ]);
    expect(wantedOf(state)).toEqual({ ...nothing, missing: [0, 3] });
  });

  test("one pass breaks a lost node's promises, including releasing ones, and reports their slots as missing", () => {
    const state = stateOf(2, [
      [0, "new", "running", "x"],
      [1, "new", "running"],
      [2, "new", "releasing", "x"],
    ]);
    expect(wantedOf(state, ["x"])).toEqual({
      breaks: [["x", ["p0new", "p2new"]]],
      released: [],
      missing: [0],
    });
  });

  test("scaling down releases the highest slots and leaves the others alone", () => {
    const state = stateOf(1, [
      [0, "new", "running"],
      [1, "new", "running"],
      [2, "new", "releasing"],
      [3, "new", "awarded"],
    ]);
    expect(wantedOf(state)).toEqual({ ...nothing, released: ["p1new", "p3new"] });
  });

  test("a deleted deployment releases all replicas and has no missing slots", () => {
    const state = stateOf(2, [[0, "old", "running"]], "deleting");
    expect(wantedOf(state)).toEqual({ ...nothing, released: ["p0old"] });
  });
});

describe("H8: a rolling update", () => {
  test("replaces the highest outdated slot when all others run", () => {
    const state = stateOf(3, [
      [0, "old", "running"],
      [1, "old", "running"],
      [2, "new", "running"],
    ]);
    expect(wantedOf(state).released).toEqual(["p1old"]);
  });

  test("replaces at most `parallel` slots at a time", () => {
    const state = stateOf(5, [
      [0, "old", "running"],
      [1, "old", "running"],
      [2, "old", "running"],
      [3, "new", "starting"],
    ]);
    expect(wantedOf(state, [], true, 2).released).toEqual([]);
    expect(wantedOf(state, [], true, 3).released).toEqual(["p2old"]);
  });

  test("first replaces a replica that is not serving", () => {
    const state = stateOf(3, [
      [0, "old", "awarded"],
      [1, "old", "backoff"],
      [2, "old", "running"],
    ]);
    expect(wantedOf(state).released).toEqual(["p1old"]);
  });

  test.each<[string, Shape[]]>([
    ["a slot is empty", []],
    ["the old replica is still stopping", [[1, "old", "releasing"]]],
    ["the new replica is starting", [[1, "new", "starting"]]],
    ["the new replica is in backoff", [[1, "new", "backoff"]]],
  ])("waits while %s", (_why, shapes) => {
    expect(wantedOf(stateOf(2, [[0, "old", "running"], ...shapes])).released).toEqual([]);
  });

  test("does not wait for slots that are unschedulable for another reason", () => {
    const unplaced = { key: "memory:2", reasons: [asCause("2 nodes: not enough memory")] };
    const lacking = {
      ...stateOf(3, [
        [0, "old", "running"],
        [1, "old", "running"],
      ]),
      emptyOtherwise: 1,
    };
    expect(wantedOf(lacking)).toEqual({ ...nothing, missing: [2] });
    expect(wantedOf({ ...lacking, unplaced })).toEqual({ ...nothing, released: ["p1old"], missing: [2] });
    const next = { ...stateOf(3, [[1, "old", "running"]]), emptyOtherwise: 1, unplaced };
    expect(wantedOf(next).released).toEqual([]);
  });

  test("replaces a failing replica before a running one", () => {
    const state = stateOf(2, [
      [0, "old", "running"],
      [1, "old", "backoff"],
    ]);
    expect(wantedOf(state).released).toEqual(["p1old"]);
  });

  test("waits for a replica that is running but not ready", () => {
    const state = stateOf(2, [
      [0, "new", "running"],
      [1, "old", "running"],
    ]);
    const fresh = defined(state.promises.get("p0new"), "the new one");
    const promises = new Map([...state.promises, [fresh.id, { ...fresh, ready: false }]]);
    expect(wantedOf(state).released).toEqual(["p1old"]);
    expect(wantedOf({ ...state, promises }).released).toEqual([]);
  });

  test("keeps running replicas until the new template has proved itself, but replaces others", () => {
    const running: Shape = [1, "old", "running"];
    expect(wantedOf(stateOf(2, [[0, "new", "running"], running]), [], false).released).toEqual([]);
    const idle = stateOf(3, [[0, "new", "running"], running, [2, "old", "backoff"]]);
    expect(wantedOf(idle, [], false).released).toEqual(["p2old"]);
  });

  test("waits for a replica that failed, but not for one that completed", () => {
    const state = stateOf(2, [
      [0, "new", "completed"],
      [1, "old", "running"],
    ]);
    expect(wantedOf(state).released).toEqual(["p1old"]);
    const ended = defined(state.promises.get("p0new"), "the new one");
    const container = { name: "main", isInit: false, phase: "completed", ready: false, restarts: 0 } as const;
    const failed = { ...ended, containers: [{ ...container, exitCode: 4 }] };
    const promises = new Map([...state.promises, [failed.id, failed]]);
    expect(wantedOf({ ...state, promises }).released).toEqual([]);
  });

  test("proceeds together with scaling down", () => {
    const state = stateOf(1, [
      [0, "old", "running"],
      [1, "old", "running"],
    ]);
    expect(wantedOf(state).released.toSorted()).toEqual(["p0old", "p1old"]);
  });
});

test("H19: a run-once replica on a lost node is not rescheduled, unless it never started or is outdated", () => {
  const state = stateOf(4, [
    [0, "new", "completed", "x"],
    [1, "new", "running", "x"],
    [2, "new", "admitted", "x"],
    [3, "old", "running", "x"],
    [4, "new", "completed", "x"],
  ]);
  const once = singleContainer({ image: "web" }, { restart: "never" });
  const templates = new Map(["old", "new"].map((hash) => [hash, once] as const));
  expect(wantedOf({ ...state, templates }, ["x"])).toEqual({
    breaks: [["x", ["p2new", "p3old", "p4new"]]],
    released: [],
    missing: [2, 3],
  });
});

test("H19: on a lost node, an on-failure replica is rescheduled only if it has not succeeded", () => {
  const state = stateOf(2, [
    [0, "new", "completed", "x"],
    [1, "new", "running", "x"],
  ]);
  const untilHealthy = singleContainer({ image: "migrate" }, { restart: "on-failure" });
  expect(wantedOf({ ...state, templates: new Map([["new", untilHealthy]]) }, ["x"])).toEqual({
    breaks: [["x", ["p1new"]]],
    released: [],
    missing: [1],
  });
});
