import { expect, test } from "bun:test";
import { asCause } from "../../../model/causes/cause.ts";
import { initialCohortState } from "../../../core/cohort/bootstrap.ts";
import { recordWithDeclaration } from "../../../core/cohort/cohort-record.ts";
import type { CohortState, PromiseRecord } from "../../../core/cohort/state.ts";
import type { MemberRecord } from "../../../model/fleet/member.ts";
import type { GroupStatus } from "../raft/group-status.ts";
import { noLeaderProblem } from "../routing/no-leader.ts";
import { cohortView, deploymentView, nodeNameOf, type FleetView } from "./deployment-views.ts";
import { singleContainer } from "../../../model/deployment/template.ts";

const hex = (digit: string): string => digit.repeat(32);
const [a, b, c] = [hex("a"), hex("b"), hex("c")];
const deployment = hex("d");
const group = `${deployment}.1.0000000a`;

function member(id: string, status: MemberRecord["status"]): MemberRecord {
  const meta = { freeCpuMillis: 0, freeMemoryBytes: 0, protocolVersions: [1, 1] } as const;
  return { id, name: `node-${id[0]}`, addresses: [], incarnation: 1, status, meta };
}

function fleetOf(...members: readonly MemberRecord[]): FleetView {
  return { fleetPrefix: "fd000001", member: (id) => members.find((one) => one.id === id) };
}

function promise(ordinal: number, changes: Partial<PromiseRecord> = {}): PromiseRecord {
  return {
    id: `${group}/${ordinal}`,
    replica: 0,
    node: a,
    templateHash: "t",
    stage: "promised",
    phase: "running",
    seq: 1,
    ready: true,
    restarts: 0,
    sinceMs: 0,
    containers: [],
    ...changes,
  };
}

function stateWith(replicas: number, promises: readonly PromiseRecord[]): CohortState {
  const template = singleContainer({ image: "web" }, { stopTimeoutMs: 0 });
  const created = initialCohortState({
    group,
    deployment,
    epoch: 1,
    founder: a,
    spec: { namespace: "default", name: "web", replicas, template },
    templateHash: "t",
    voters: [a, b, c],
    requestId: "r1",
    atMs: 0,
  });
  return { ...created, promises: new Map(promises.map((one) => [one.id, one])) };
}

const freshness = { source: "steward", node: a, index: 1 } as const;
const everybody = fleetOf(member(a, "alive"), member(b, "alive"), member(c, "alive"));
const statusOf = (voters: readonly string[], learners: readonly string[] = []): GroupStatus => ({
  term: 2,
  leader: a,
  commitIndex: 7,
  votersOutgoing: [],
  voters,
  learners,
  match: new Map([[a, 7]]),
});

test("the hint for a run-once replica on a dead node names the deployment with its namespace", () => {
  const { spec, templates, ...state } = stateWith(1, [promise(1, { node: b })]);
  const once = new Map(
    [...templates].map(([hash, template]) => [hash, { ...template, restart: "never" as const }]),
  );
  const lost = { ...state, spec: { ...spec, namespace: "shop" }, templates: once };
  const fleet = fleetOf(member(a, "alive"), member(b, "dead"), member(c, "alive"));
  expect(deploymentView(lost, fleet, a, freshness).replicas[0]?.message).toBe(
    "node-b is dead, and this run-once replica may have run there; use muster restart shop/web to run it again",
  );
});

test("only running replicas count as running", () => {
  const state = stateWith(3, [
    promise(1),
    promise(2, { replica: 1, phase: "backoff" }),
    promise(3, { replica: 2, stage: "awarded" }),
  ]);
  const view = deploymentView(state, everybody, a, freshness);
  expect([view.running, view.desired]).toEqual([1, 3]);
  expect(view.replicas.map(({ phase }) => phase)).toEqual(["running", "backoff", "awarded"]);
});

test("replicas on a dead node do not count as running, even before the log records the death", () => {
  const state = stateWith(3, [
    promise(1),
    promise(2, { replica: 1, node: b }),
    promise(3, { replica: 2, node: c }),
  ]);
  const fleet = fleetOf(member(a, "alive"), member(b, "dead"), member(c, "suspect"));
  const view = deploymentView(state, fleet, undefined, { ...freshness, source: "member" });
  const leaving = fleetOf(member(a, "alive"), member(b, "left"), member(c, "alive"));
  expect(deploymentView(state, leaving, a, freshness).replicas[1]?.message).toBe("node-b has left the fleet");
  expect(view.running).toBe(2);
  expect(view.replicas.map(({ phase, ready, message }) => [phase, ready, message])).toEqual([
    ["running", true, undefined],
    ["broken", false, "node-b is dead"],
    ["running", true, undefined],
  ]);
});

test("a broken promise is shown until its slot is filled again, and only for desired slots", () => {
  const broken = promise(1, { stage: "broken" });
  const show = (replicas: number, ...promises: PromiseRecord[]): string[] =>
    deploymentView(stateWith(replicas, promises), everybody, a, freshness).replicas.map(({ phase }) => phase);
  expect(show(1, broken)).toEqual(["broken"]);
  expect(show(1, broken, promise(2, { node: b }))).toEqual(["running"]);
  expect(show(0, broken)).toEqual([]);
});

test("a deployment view lists its voters and how many more failures it tolerates", () => {
  const state = stateWith(1, [promise(1)]);
  expect(deploymentView(state, everybody, a, freshness)).toMatchObject({ voters: [a, b, c], tolerates: 1 });
  const fleet = fleetOf(member(a, "alive"), member(b, "dead"), member(c, "alive"));
  expect(deploymentView(state, fleet, a, freshness).tolerates).toBe(0);
});

test("all scheduling problems have the same shape and count the replicas that they block", () => {
  const memory = { reason: "memory", nodes: ["node-a"], needs: 12, most: 9, detail: "too little" } as const;
  const obstacles = [
    { kind: "no-place", reasons: [asCause("words")], isLasting: false, refusals: [memory] },
    { kind: "no-place", reasons: [asCause("no node is available")], isLasting: false },
    { kind: "data-away", nodeName: "node-b", replicas: [4] },
    { kind: "no-image", nodeName: "node-c", detail: "not found" },
  ] as const;
  const state = {
    ...stateWith(3, [promise(1)]),
    unplaced: { key: "k", reasons: [asCause("words")], obstacles },
  };
  expect(deploymentView(state, everybody, a, freshness).why).toMatchObject([
    { replicas: 2, ...memory },
    { replicas: 2, reason: "no-place", nodes: [], detail: "no node is available" },
    { replicas: 1, reason: "data-away", nodes: ["node-b"], next: expect.stringMatching(/^start node-b/) },
    { replicas: 0, reason: "no-image", nodes: ["node-c"], detail: "not found" },
  ]);
});

test("a deployment that is being deleted has no desired replicas", () => {
  const view = deploymentView({ ...stateWith(3, []), status: "deleting" }, everybody, a, freshness);
  expect([view.status, view.desired]).toEqual(["deleting", 0]);
});

test("members are listed with all their roles, and unknown nodes by short ID", () => {
  const state = stateWith(1, [promise(1, { node: b })]);
  const view = cohortView(state, statusOf([a, b], [hex("e")]), everybody, freshness);
  const roles = new Map(view.members.map(({ name, roles: own }) => [name, own.join()]));
  expect(roles.get("node-a")).toBe("steward,voter,witness");
  expect(roles.get("node-b")).toBe("voter,holder");
  expect(roles.get(nodeNameOf(everybody, hex("e")))).toBe("learner");
  expect(view.members.find(({ node }) => node === hex("e"))?.status).toBe("unknown");
});

test("a cohort view has a note when it tolerates no more failures", () => {
  const three = cohortView(stateWith(1, []), statusOf([a, b, c]), everybody, freshness);
  expect([three.tolerates, three.note]).toEqual([1, undefined]);
  const one = cohortView(stateWith(1, []), statusOf([a]), everybody, freshness);
  expect(one.tolerates).toBe(0);
  expect(one.note).toContain("node-a");
  const begun = fleetOf(member(a, "alive"), member(b, "suspect"), member(c, "suspect"));
  const tolerated = (source: "steward" | "member"): number =>
    cohortView(stateWith(1, []), statusOf([a, b, c]), begun, { ...freshness, source }).tolerates;
  expect([tolerated("steward"), tolerated("member")]).toEqual([1, 0]);
  const hurt = fleetOf(member(a, "alive"), member(b, "alive"), member(c, "dead"));
  expect(cohortView(stateWith(1, []), statusOf([a, b, c]), hurt, freshness).tolerates).toBe(0);
});

const minority = fleetOf(member(a, "alive"), member(b, "dead"), member(c, "dead"));

test("the note of an exclusive cohort without quorum says how many voters must come back", () => {
  const state = stateWith(1, []);
  const exclusive = { ...state, spec: { ...state.spec, guarantee: "exclusive" } } as const;
  expect(cohortView(exclusive, statusOf([a, b, c]), minority, freshness).note).toContain(
    "1 of node-b and node-c must come back",
  );
});

test("the no-quorum error suggests --lost-are-off only for an exclusive deployment", () => {
  const state = stateWith(1, []);
  const problemOf = (spec: CohortState["spec"]) =>
    noLeaderProblem(recordWithDeclaration({ ...state, spec }), minority, new Map());
  expect(problemOf(state.spec).message).toContain("1 of its 3 voters is up, and a quorum needs 2");
  expect(problemOf(state.spec).next).not.toContain("--lost-are-off");
  expect(problemOf({ ...state.spec, guarantee: "exclusive" }).next).toMatch(
    /power off the lost machines and run muster recover --lost-are-off/,
  );
});
