/** Tables that have an entry for each node stop growing, however many machines come and go. */
import { expect, test } from "bun:test";
import { DashboardState } from "../../src/addons/ui/state/dashboard-state.ts";
import { formerNamesMax, NodeEventTracker } from "../../src/client/streams/node-events.ts";
import { majorityDefaults, MajorityWatch } from "../../src/core/bootstrap/recovery/majority-watch.ts";
import { fleetOf, unknownNodesMax } from "../../src/core/cohort/fleet.ts";
import type { LeaderStep } from "../../src/core/cohort/leader/leader-step.ts";
import { PendingCalls } from "../../src/core/cohort/leader/pending-calls.ts";
import { ReturningNodes } from "../../src/core/cohort/leader/returning-nodes.ts";
import { defaultCohortOptions } from "../../src/core/cohort/options.ts";
import { Balance } from "../../src/core/cohort/scheduling/balance.ts";
import { createSpreadPolicy } from "../../src/core/placement/policy.ts";
import { Scheduler } from "../../src/core/cohort/scheduling/scheduler.ts";
import { running } from "../../src/core/cohort/testing/harness.ts";
import { EndpointsMachine } from "../../src/core/endpoints/machine.ts";
import { endpointsDefaults } from "../../src/core/endpoints/options.ts";
import { createRng } from "../../src/core/rng.ts";
import { defined } from "../../src/model/assert.ts";
import { asCause } from "../../src/model/causes/cause.ts";
import type { NodeId } from "../../src/model/ids.ts";
import type { NodeView } from "../../src/model/views.ts";
import { collectionGrowth } from "../checkers/collection-growth.ts";

const hourMs = 3_600_000;
const free = { cpuMillis: 1_000, memoryBytes: 1_000 };
const state = defined(running().machine.state, "a state");

/** Passes `count` new nodes to `visit` twice, one an hour. Returns the files whose tables still grow. */
async function growingFiles(count: number, visit: (node: NodeId, now: number) => void): Promise<string[]> {
  let nodes = 0;
  const growth = await collectionGrowth(async () => {
    for (let round = 0; round < count; round++) visit(`n${++nodes}`, nodes * hourMs);
  });
  return [...growth].flatMap(([file, added]) => (added > count / 2 ? file : []));
}

/** Returns a step in a fleet of three busy nodes and the idle `node`. */
function stepWith(node: NodeId, now: number): LeaderStep {
  const alive = ["a", "b", "c", node].map((id) => ({
    ...{ id, name: id, free, isLeaving: false, isClosed: false },
    ...{ life: 1, promises: id === node ? 0 : 9 },
  }));
  return {
    ...{ now, wallMs: now, state, options: defaultCohortOptions, config: undefined, volumes: new Map() },
    fleet: fleetOf({ alive, suspect: [], dead: [] }),
    cohort: { group: state.group, deployment: state.deployment, epoch: 1, term: 1, voters: state.voters },
    search: { isPending: false, coverage: 1, widen: () => false },
    ...{ isLost: () => false, isLeased: () => false, isInFlight: () => false },
    ...{ emit: () => {}, propose: () => {} },
  };
}

test("a leader forgets the oldest machines that refused a replica, restarted or never responded", async () => {
  const scheduler = new Scheduler(createSpreadPolicy(createRng(1)), defaultCohortOptions);
  const [calls, returns, balance] = [new PendingCalls(), new ReturningNodes(), new Balance()];
  const files = await growingFiles(unknownNodesMax + 1, (node, now) => {
    const step = stepWith(node, now);
    scheduler.awardRefused(node, { node, reason: "policy", detail: asCause("refuses the image") }, now);
    scheduler.advance(step, [2]);
    calls.inquire(node);
    calls.advance(step, { isSettling: () => false, makesRoom: () => false });
    const promises = new Map(state.promises.entries().map(([id, promise]) => [id, { ...promise, node }]));
    returns.check({ ...state, promises }, undefined, step.fleet);
    balance.check(step);
    const later = { ...step, now: now + hourMs / 2 };
    balance.check(later);
    expect(balance.check(later)?.to).toBe(node);
    // The move fails: the successor's slot is filled on another node.
    balance.check({ ...later, state: { ...state, replacements: new Map().set(0, 1).set(1, 0) } });
  });
  expect(files).toEqual([]);
});

test("the quorum watch forgets the oldest machines that joined and died", async () => {
  const watch = new MajorityWatch("a", { ...majorityDefaults, waitMs: 5_000 }, 0);
  const files = await growingFiles(300, (node, now) => {
    watch.step({ kind: "fleet", alive: ["a", node], dead: [], cohorts: [] }, now);
    watch.step({ kind: "fleet", alive: ["a"], dead: [node], cohorts: [] }, now);
  });
  expect(files).toEqual([]);
});

test("a subscriber greets a returning node again only after thousands of others have gone", () => {
  const machine = new EndpointsMachine({ self: "a", rng: createRng(1) }, endpointsDefaults);
  const greets = (...ids: readonly NodeId[]): readonly NodeId[] =>
    machine
      .step({ kind: "members", nodes: ids.map((id) => ({ id, isSuspect: false })) }, 0)
      .flatMap((effect) => (effect.kind === "send" && effect.message.kind === "hello" ? effect.to : []));
  expect(greets("stays", "leaves")).toEqual(["stays", "leaves"]);
  for (let batch = 0; batch < 5; batch++)
    greets("stays", ...Array.from({ length: 1_000 }, (_, at) => `n${batch}-${at}`));
  greets();
  expect(greets("stays", "leaves")).toEqual(["leaves"]);
});

test("long-running clients keep the names of all listed nodes, and of the newest former ones", () => {
  const [tracker, dashboard] = [new NodeEventTracker(), new DashboardState()];
  for (let at = 0; at < formerNamesMax + 3; at++) {
    const is: NodeView = {
      ...{ id: `${at}`, name: `n${at}`, status: "alive", addresses: [], version: "", architecture: "amd64" },
      ...{ capacity: free, free, labels: {}, self: false },
    };
    const gone = { node: is.name, gone: true } as const;
    for (const line of [{ node: is.name, version: "", is }, ...(at === 0 ? [] : [gone])]) {
      tracker.observe(line, { nowMs: 0, isFirst: false });
      dashboard.apply(line);
    }
  }
  expect(["0", "1", "2"].map((id) => tracker.nameOf(id))).toEqual(["n0", undefined, "n2"]);
  expect(["0", "1", "2"].map(dashboard.nodeName)).toEqual(["n0", "1", "n2"]);
});
