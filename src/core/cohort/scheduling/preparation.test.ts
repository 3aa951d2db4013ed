import { expect, test } from "bun:test";
import { asCause } from "../../../model/causes/cause.ts";
import type { Refusal } from "../../../model/scheduling/offers.ts";
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import type { PreparationResponse } from "../messages.ts";
import type { UserChange } from "../log/commands.ts";
import type { UpdatePolicy } from "../../../model/deployment/update-policy.ts";
import { isServing } from "../state.ts";
import { defaultCohortOptions as options } from "../options.ts";
import { running, specOf, Harness } from "../testing/harness.ts";

/**
 * Sets up two replicas on b and c and an update to another image. The replicas write to the host, so each old
 * one stops before its replacement starts.
 */
function updated(): Harness {
  const spec = writing(specOf(2, "web:2"));
  const harness = running(writing(specOf(2)));
  const change = { kind: "declare", spec, templateHash: "web:2", createOnly: false } as const;
  return harness.feed({ kind: "request", requestId: "update", change });
}

function responses(harness: Harness, response: PreparationResponse): readonly string[] {
  const asked = harness.takeEffects("prepare");
  for (const { to, replaces, templateHash } of asked)
    harness.feed({ kind: "prepare-answer", node: to, replaces, templateHash, response });
  return asked.map(({ to }) => to);
}

function writing(spec: DeploymentSpec): DeploymentSpec {
  const mounts = [{ kind: "bind", source: "/run/app.sock", target: "/app.sock", readOnly: false }] as const;
  const containers = spec.template.containers.map((container) => ({ ...container, mounts }));
  return { ...spec, template: { ...spec.template, containers } };
}

const full: Refusal = { node: "c", reason: "memory", detail: asCause("not enough memory") };
const reasons = (harness: Harness): readonly string[] => harness.machine.state?.unplaced.reasons ?? [];
const whole = ["g/1 0@b promised", "g/2 1@c promised"];

test("no replica stops until a node is prepared, and the replacement starts there without a request for offers", () => {
  const harness = updated();
  expect(responses(harness, { kind: "pulling" })).toEqual(["c"]);
  expect(harness.places()).toEqual(whole);
  harness.pass(options.resendMs);
  expect(responses(harness, { kind: "ready" })).toEqual(["c"]);
  expect(harness.places()).toEqual(["g/1 0@b promised", "g/2 1@c releasing"]);
  harness.report("c", "g/2", 2, "stopped");
  expect(harness.places()).toEqual(["g/1 0@b promised", "g/3 1@c awarded"]);
  expect(harness.takeEffects("call")).toEqual([]);
});

test("an image that cannot be pulled is reported and stops no replica", () => {
  const harness = updated();
  responses(harness, { kind: "fault", detail: asCause("web:2 does not exist") });
  expect(harness.places()).toEqual(whole);
  expect(reasons(harness)).toEqual(["the update waits, and what runs goes on; node-c: web:2 does not exist"]);
  expect(responses(harness.pass(options.resendMs), { kind: "ready" })).toEqual([]);
  expect(responses(harness.pass(options.backoffMaxMs), { kind: "ready" })).toContain("c");
  expect(harness.places()).toEqual(["g/1 0@b promised", "g/2 1@c releasing"]);
  expect(reasons(harness)).toEqual([]);
});

test("a replica that is lost while the new image cannot be pulled restarts in the old version and stays", () => {
  const harness = updated();
  const fault = { kind: "fault", detail: asCause("web:2 does not exist") } as const;
  responses(harness, fault);
  harness
    .members({ dead: ["b"] })
    .offers({ a: 1, c: 0 })
    .promiseAll();
  responses(harness, fault);
  const again = harness.machine.state?.promises.get("g/3");
  expect(again).toMatchObject({ replica: 0, stage: "promised", templateHash: "web:1" });
});

test("another node is asked if the preparing node dies", () => {
  const harness = updated();
  responses(harness, { kind: "refusal", refusal: full });
  harness.feed({ kind: "timeout" }).pass(options.resendMs);
  const [asked = ""] = harness.takeEffects("prepare").map(({ to }) => to);
  expect(asked).not.toBe("c");
  harness.members({ dead: [asked] }).pass(options.resendMs);
  expect(harness.takeEffects("prepare").map(({ to }) => to)).not.toContain(asked);
});

test("if a node lacks capacity, another node is asked and gets the replica", () => {
  const harness = updated();
  responses(harness, { kind: "refusal", refusal: full });
  const [next] = responses(harness, { kind: "ready" });
  expect(next).not.toBe("c");
  harness.report("c", "g/2", 2, "stopped");
  expect(harness.places()).toContain(`g/3 1@${next} awarded`);
});

test("no preparation is due while a release waits to be committed", () => {
  const harness = updated();
  responses(harness, { kind: "pulling" });
  harness.holdsLog = true;
  const change: UserChange = { kind: "scale", replicas: 1 };
  harness.feed({ kind: "request", requestId: "scale", change }).commit(1);
  harness.pass(3 * options.resendMs);
  expect(harness.places()).toEqual(whole);
});

test("a late response about the previous version stops no replica", () => {
  const harness = updated();
  const spec = writing(specOf(2, "web:3"));
  const change = { kind: "declare", spec, templateHash: "web:3", createOnly: false } as const;
  harness.feed({ kind: "request", requestId: "again", change });
  const response = { kind: "ready" } as const;
  harness.feed({ kind: "prepare-answer", node: "c", replaces: "g/2", templateHash: "web:2", response });
  expect(harness.places()).toEqual(whole);
});

function update(harness: Harness, spec: DeploymentSpec): Harness {
  const change = {
    kind: "declare",
    spec,
    templateHash: "web:2",
    createOnly: false,
    keepsVersion: true,
  } as const;
  return harness.feed({ kind: "request", requestId: "update", change });
}

const noImage = { kind: "fault", detail: asCause("web:2 does not exist") } as const;
const versions = (harness: Harness): readonly string[] =>
  [...(harness.machine.state?.promises.values() ?? [])].filter(isServing).map((one) => one.templateHash);

/** Sets up one replica, an update that lacks its image, and the loss of the replica while no node has capacity. */
function stranded(policy: UpdatePolicy): Harness {
  const harness = new Harness(["a", "b", "c"], specOf(1)).lead().offers({ a: 0, b: 1, c: 0 }).promiseAll();
  update(harness.report("b", "g/1", 1, "running"), { ...specOf(1, "web:2"), update: policy });
  responses(harness, noImage);
  return harness.members({ dead: ["b"] }).offers({ a: 0, c: 0 });
}

test.each<UpdatePolicy>([{}, { strategy: "recreate" }])(
  "with %j, a delayed failover does not start a version whose image is missing",
  (policy) => {
    const harness = stranded(policy);
    harness.pass(options.backoffMinMs).offers({ a: 1, c: 1 });
    expect(versions(harness)).toEqual(["web:1"]);
  },
);

test.each<UpdatePolicy>([{}, { strategy: "recreate" }])(
  "with %j, a replica whose old version fits nowhere gets the new version on a prepared node",
  (policy) => {
    const harness = stranded(policy);
    responses(harness, { kind: "ready" });
    expect(versions(harness)).toEqual(["web:2"]);
  },
);

/** Sets up a start-first update of two replicas, whose first successor fits on no node. */
function withoutCapacity(): Harness {
  const harness = update(running(), { ...specOf(2, "web:2"), update: { order: "start-first" } });
  responses(harness, { kind: "ready" });
  harness.feed({ kind: "award-answer", node: "c", results: [{ promise: "g/3", refusal: full }] });
  return harness.offers({ a: 0, b: 0, c: 0 });
}

test.each([
  ["b", "g/1"],
  ["c", "g/2"],
])("an update that waits for spare capacity still replaces the crashing replica on %s", (node, promise) => {
  const harness = withoutCapacity().report(node, promise, 2, "backoff", { restarts: 3 });
  responses(harness, { kind: "ready" });
  expect(harness.machine.state?.promises.get(promise)?.stage).toBe("releasing");
  expect(versions(harness)).toEqual(["web:1"]);
});

test("while an update waits for spare capacity, a lost replica restarts at once in the old version", () => {
  const harness = withoutCapacity().members({ dead: ["b"] });
  expect(versions(harness.offers({ a: 1, c: 0 }))).toEqual(["web:1", "web:1"]);
});

test("a crashing replica of the working version is not given up for a version that cannot start", () => {
  const harness = update(running(), specOf(2, "web:2")).report("c", "g/2", 2, "backoff", { restarts: 1 });
  responses(harness, noImage);
  expect(harness.places()).toEqual(whole);
});
