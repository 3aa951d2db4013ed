import { expect, test } from "bun:test";
import type * as v from "valibot";
import { singleContainer } from "../../model/deployment/template.ts";
import type { CohortView, DeploymentView } from "../../model/views.ts";
import { checkedAs, jsonAs } from "../encoding/codec.ts";
import { historyEventSchema } from "../cohort/log-entries.ts";
import { problemSchema, refusalSchema } from "../schemas/domain.ts";
import { cohortViewSchema, deploymentViewSchema, promiseViewsSchema } from "./deployments.ts";
import { nodeUsageViewSchema } from "./usage.ts";

const id = "0".repeat(32);
const freshness = { source: "steward", node: id, index: 7 } as const;
const container = { name: "main", isInit: false, phase: "running", ready: true, restarts: 0 } as const;
const replica = {
  replica: 0,
  promise: `${id}.1.00000000/1`,
  node: id,
  nodeName: "one",
  phase: "running",
  ready: true,
  restarts: 1,
  exitCode: -1,
  sinceMs: 1.5,
  templateHash: "a",
  address: "fd00::1",
  containers: [container],
} as const;
const deployment: DeploymentView = {
  id,
  namespace: "default",
  name: "web",
  spec: { namespace: "default", name: "web", replicas: 1, template: singleContainer({ image: "busybox" }) },
  templateHash: "a",
  status: "active",
  running: 1,
  desired: 1,
  steward: id,
  epoch: 1,
  replicas: [replica],
  unplaced: [],
  freshness,
};
const cohort: CohortView = {
  deployment: id,
  namespace: "default",
  name: "web",
  group: `${id}.1.00000000`,
  epoch: 1,
  term: 2,
  members: [{ node: id, name: "one", roles: ["steward", "voter"], status: "alive", match: 7 }],
  commitIndex: 7,
  tolerates: 0,
  note: "one node",
  freshness,
};

/** Parses a value the way a peer's view arrives, as JSON text. */
function read<Schema extends v.GenericSchema>(schema: Schema, value: unknown): v.InferOutput<Schema> {
  return jsonAs(schema, JSON.stringify(value));
}

test("a view round-trips unchanged", () => {
  expect(read(deploymentViewSchema, deployment)).toEqual(deployment);
  expect(read(cohortViewSchema, cohort)).toEqual(cohort);
});

test("a view from a newer release loses its unknown fields and keeps its unknown enum values", () => {
  const replicas = [{ ...replica, phase: "frozen", zone: "a", containers: [{ ...container, phase: "new" }] }];
  const newer = { ...deployment, status: "paused", kind: "job", replicas };
  expect(read(deploymentViewSchema, newer)).toEqual({
    ...deployment,
    status: "paused",
    replicas: [{ ...replica, phase: "frozen", containers: [{ ...container, phase: "new" }] }],
  });
  const members = [{ node: id, name: "one", roles: ["voter", "archivist"], status: "asleep", since: 1 }];
  expect(read(cohortViewSchema, { ...cohort, members })).toEqual({
    ...cohort,
    members: [{ node: id, name: "one", roles: ["voter", "archivist"], status: "asleep" }],
  });
});

test.each([
  ["is not JSON", deploymentViewSchema, "{"],
  ["has the wrong type", cohortViewSchema, "[]"],
  ["lacks the members field", cohortViewSchema, JSON.stringify({ ...cohort, members: undefined })],
  ["has a number instead of a string", promiseViewsSchema, '[{"promise":1}]'],
  ["lacks the machine field", nodeUsageViewSchema, '{"node":"a","nodeName":"a","atMs":1,"containers":[]}'],
] as const)("a response that %s is rejected", (_what, schema, json) => {
  expect(() => jsonAs<v.GenericSchema>(schema, json)).toThrow();
});

test("an event keeps an unknown kind from a newer release", () => {
  const event = {
    deployment: "default/web",
    index: 1,
    epoch: 1,
    atMs: 1,
    kind: "drained",
    actor: "user",
    cause: "the machine is needed",
  };
  expect<unknown>(checkedAs(historyEventSchema, { ...event, machine: "one" })).toEqual(event);
});

test("an unknown problem code or refusal reason falls back to a neutral one", () => {
  const problem = { code: "frozen", message: "default/web is frozen", next: "thaw it" };
  expect(checkedAs(problemSchema, problem)).toEqual({ ...problem, code: "unsupported" });
  expect(checkedAs(problemSchema, { ...problem, code: "conflict" }).code).toBe("conflict");
  const refusal = { node: id, reason: "label", detail: "disk=ssd is asked for" };
  expect<unknown>(checkedAs(refusalSchema, refusal)).toEqual({ ...refusal, reason: "policy" });
  expect(() => checkedAs(problemSchema, { ...problem, code: 5 })).toThrow("code");
});
