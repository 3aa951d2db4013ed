import { expect, test } from "bun:test";
import { asCause } from "../../../model/causes/cause.ts";
import { defined } from "../../../model/assert.ts";
import type { ContainerReport } from "../../../model/cohort/promise.ts";
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import { singleContainer } from "../../../model/deployment/template.ts";
import type { UserChange } from "../log/commands.ts";
import { defaultCohortOptions as options } from "../options.ts";
import { decodeState, encodeState } from "../state-codec.ts";
import { running, specOf, type Harness } from "../testing/harness.ts";
import { boundedVersions, versionLengthMax, versionsMax, type FormerVersion } from "./versions.ts";

const whole = ["g/1 0@b promised", "g/2 1@c promised"];
const stateOf = ({ machine }: Harness) => defined(machine.state, "a state");
const rolloutOf = (harness: Harness) => defined(stateOf(harness).rollout, "a rollout");

let requests = 0;
function ask(harness: Harness, change: UserChange) {
  harness.feed({ kind: "request", requestId: `r${++requests}`, change });
  return stateOf(harness).requests.get(`r${requests}`);
}

function declare(harness: Harness, image: string, more: Partial<DeploymentSpec> = {}): Harness {
  ask(harness, {
    ...{ kind: "declare", templateHash: image, createOnly: false },
    spec: { ...specOf(2, image), ...more },
  });
  return prepare(harness);
}

function prepare(harness: Harness): Harness {
  for (const { to, replaces, templateHash } of harness.takeEffects("prepare"))
    harness.feed({ kind: "prepare-answer", node: to, replaces, templateHash, response: { kind: "ready" } });
  return harness.promiseAll();
}

const container: ContainerReport = {
  ...{ name: "main", isInit: false, phase: "backoff", ready: false, restarts: 3 },
  ...{ lastEnd: asCause("exited with 1"), imageDigest: "sha256:1" },
};

/** Reports that the successor on c is crash-looping. */
function crash(harness: Harness, promise = "g/3", restarts = 3): Harness {
  return harness.report("c", promise, 5, "backoff", { restarts, containers: [container] });
}

const failure = {
  ...{ version: 2, templateHash: "web:2" },
  cause: "shop/web/2 exited 4 times, most recently: exited with 1",
};

test("a crash-looping version is rolled back while the old replicas keep serving", () => {
  const harness = declare(running(), "web:2");
  expect(crash(harness, "g/3", 2).places()).toEqual([...whole, "g/3 2@c promised"]);
  harness.report("c", "g/3", 6, "backoff", { restarts: 3, containers: [container] });
  expect(harness.places()).toEqual([...whole, "g/3 2@c releasing"]);
  expect(stateOf(harness)).toMatchObject({ templateHash: "web:1", spec: specOf(2) });
  expect(rolloutOf(harness)).toMatchObject({
    version: 3,
    failure,
    former: [{ version: 2, outcome: "failed" }],
  });
  expect(stateOf(harness).history.findLast(({ kind }) => kind === "failed")?.cause).toBe(
    `version 2 (web:2) has failed, version 1 (web:1) comes back: ${failure.cause}`,
  );
  harness.report("c", "g/3", 7, "stopped").pass(options.trialMs);
  expect([harness.places(), rolloutOf(harness).isUnderWay]).toEqual([whole, false]);
  expect(decodeState(encodeState(stateOf(harness)))).toEqual(stateOf(harness));
  harness.effects = [];
  expect(harness.pass(600_000).effects).toEqual([]);
});

test("applying the rolled-back version acknowledges the failure and causes no rollback loop", () => {
  const harness = crash(declare(running(), "web:2")).report("c", "g/3", 7, "stopped");
  ask(harness, { kind: "scale", replicas: 2 });
  expect<unknown>(rolloutOf(harness).failure).toEqual(failure);
  expect<unknown>(rolloutOf(declare(harness, "web:1")).failure).toEqual({ ...failure, isOver: true });
  expect(harness.places()).toEqual(whole);
});

test("a version restored by a rollback is never rolled back automatically", () => {
  const harness = crash(declare(running(), "web:2"));
  harness.report("c", "g/3", 7, "stopped");
  harness.report("c", "g/2", 9, "backoff", { restarts: 9, containers: [container] }).pass(options.trialMs);
  expect(stateOf(harness).templateHash).toBe("web:1");
});

test("a version fails if it is not ready in time, and a startup probe extends that time", () => {
  const action = { kind: "tcp", port: 80 } as const;
  const startup = {
    ...{ action, initialDelayMs: 0, periodMs: 1_000, timeoutMs: 1, successThreshold: 1 },
    failureThreshold: 30,
  };
  const harness = declare(running(), "web:2", {
    template: singleContainer({ image: "web:2", probes: { startup } }),
    update: { readyWithinMs: 60_000 },
  });
  harness.report("c", "g/3", 1, "running", { ready: false, message: asCause("connection refused") });
  expect(stateOf(harness.pass(89_999)).templateHash).toBe("web:2");
  expect(stateOf(harness.pass(1)).templateHash).toBe("web:1");
  expect<unknown>(rolloutOf(harness).failure?.cause).toBe(
    "shop/web/2 is not ready after 90 s: connection refused",
  );
});

test("a missing program fails the version, but an image that cannot be pulled does not", () => {
  const unfit = {
    ...container,
    restarts: 0,
    needsChange: true,
    message: asCause("no such program: wbe"),
  } as const;
  const { imageDigest: _digest, ...absent } = unfit;
  const harness = declare(running(), "web:2").report("c", "g/3", 1, "backoff", { containers: [absent] });
  expect(stateOf(harness.pass(600_000)).templateHash).toBe("web:2");
  harness.report("c", "g/3", 2, "backoff", {
    message: asCause("another"),
    containers: [unfit],
    ready: false,
  });
  harness.report("c", "g/3", 3, "starting").report("c", "g/3", 4, "backoff", { containers: [unfit] });
  expect<unknown>(rolloutOf(harness).failure?.cause).toBe("shop/web/2 cannot start: no such program: wbe");
});

test("there is no rollback without an earlier version that ran", () => {
  const harness = running();
  for (const [node, promise] of [
    ["b", "g/1"],
    ["c", "g/2"],
  ] as const)
    harness.report(node, promise, 3, "backoff", { restarts: 9, containers: [container] });
  declare(harness, "web:2");
  expect(rolloutOf(harness).former).toMatchObject([{ outcome: "replaced" }]);
  harness.report("c", "g/2", 4, "stopped");
  prepare(harness).offers({ a: 1 }).promiseAll();
  crash(harness, "g/3");
  expect(stateOf(harness.pass(600_000)).templateHash).toBe("web:2");
});

test("a crash after the version has settled causes no rollback", () => {
  const harness = declare(running(), "web:2").report("c", "g/3", 1, "running").pass(options.trialMs);
  harness.report("c", "g/2", 9, "stopped");
  prepare(harness).report("b", "g/4", 1, "running").report("b", "g/1", 9, "stopped");
  expect(rolloutOf(harness.pass(options.trialMs - 1)).isUnderWay).toBe(true);
  expect(rolloutOf(harness.pass(1)).isUnderWay).toBe(false);
  expect(stateOf(harness).history.at(-1)).toMatchObject({ kind: "updated", cause: "version 2 (web:2) runs" });
  crash(harness);
  expect(stateOf(harness.pass(600_000)).templateHash).toBe("web:2");
});

test("with `onFailure: pause`, a failed version stays and is retried on resume", () => {
  const harness = crash(declare(running(), "web:2", { update: { onFailure: "pause" } }));
  expect(rolloutOf(harness)).toMatchObject({ version: 2, isPaused: true, failure });
  expect(harness.pass(600_000).places()).toEqual([...whole, "g/3 2@c promised"]);
  expect(ask(harness, { kind: "resume" })).toMatchObject({ ok: true, value: { changed: true } });
  expect(harness.places()).toEqual([...whole, "g/3 2@c releasing"]);
  harness.report("c", "g/3", 9, "stopped").offers({ a: 0, b: 0, c: 1 }).promiseAll();
  expect(harness.places()).toEqual([...whole, "g/4 2@c promised"]);
  crash(harness, "g/4");
  expect(rolloutOf(harness).isPaused).toBe(true);
  // The pause does not hold back the version that fixes the failure.
  declare(harness, "web:3");
  expect(rolloutOf(harness)).toMatchObject({ version: 3, former: [{ version: 1 }, { outcome: "failed" }] });
  expect(rolloutOf(harness).isPaused).toBeUndefined();
});

test("with `onFailure: wait`, a crash loop fails only after `readyWithin`, and the update can still complete", () => {
  const harness = declare(running(), "web:2", { update: { onFailure: "wait", readyWithinMs: 60_000 } });
  expect(rolloutOf(crash(harness).pass(59_000)).failure).toBeUndefined();
  // A short run between two crashes does not extend the deadline.
  harness.report("c", "g/3", 6, "running", { restarts: 3 });
  harness.report("c", "g/3", 7, "backoff", { restarts: 3, containers: [container] }).pass(1_000);
  expect<unknown>([rolloutOf(harness).failure, rolloutOf(harness).isPaused]).toEqual([failure, undefined]);
  expect(harness.pass(600_000).places()).toEqual([...whole, "g/3 2@c promised"]);
  expect(decodeState(encodeState(stateOf(harness)))).toEqual(stateOf(harness));
  harness.report("c", "g/3", 8, "running", { restarts: 4 }).pass(options.trialMs);
  prepare(harness.report("c", "g/2", 9, "stopped")).report("b", "g/4", 1, "running");
  harness.report("b", "g/1", 9, "stopped").pass(options.trialMs);
  expect(rolloutOf(harness)).toMatchObject({ version: 2, isUnderWay: false });
  expect(rolloutOf(harness).failure).toBeUndefined();
});

test("a replica that is lost before the new version has proved itself restarts in the old version", () => {
  const harness = declare(running(), "web:2").members({ dead: ["b"] });
  harness.offers({ a: 1, c: 0 }).promiseAll();
  const hashOf = (id: string) => stateOf(harness).promises.get(id)?.templateHash;
  expect([hashOf("g/3"), hashOf("g/4")]).toEqual(["web:2", "web:1"]);
});

test("while an update is paused, no replica gets the new version, and a lost one restarts in the old version", () => {
  const harness = declare(running(), "web:2").report("c", "g/3", 1, "running");
  ask(harness, { kind: "pause" });
  expect(ask(harness, { kind: "pause" })).toMatchObject({ value: { changed: false } });
  harness.pass(options.trialMs).report("c", "g/2", 9, "stopped");
  expect(harness.pass(600_000).places()).toEqual(["g/1 0@b promised", "g/3 2@c promised"]);
  harness
    .members({ dead: ["b"] })
    .offers({ a: 1, c: 0 })
    .promiseAll();
  const lost = stateOf(harness).promises.get("g/4");
  expect(lost).toMatchObject({ node: "a", replica: 0, templateHash: "web:1", stage: "promised" });
  expect(stateOf(harness).templates.get("web:1")).toEqual(specOf(2).template);
  harness.report("a", "g/4", 1, "running");
  ask(harness, { kind: "resume" });
  expect(harness.takeEffects("prepare").map(({ replaces }) => replaces)).toEqual(["g/4"]);
});

test("undo returns to the last version that ran, or to the given version", () => {
  const harness = declare(running(), "web:2");
  expect(ask(harness, { kind: "undo", to: 7 })).toMatchObject({
    error: { code: "not-found", message: "shop/web has no earlier version 7" },
  });
  expect(ask(harness, { kind: "undo", to: 2 })).toMatchObject({ value: { changed: false } });
  ask(harness, { kind: "pause" });
  expect(ask(harness, { kind: "undo" })).toMatchObject({ value: { changed: true, templateHash: "web:1" } });
  expect(harness.places()).toEqual([...whole, "g/3 2@c releasing"]);
  expect(stateOf(harness).history.findLast(({ kind }) => kind === "declared")?.cause).toBe(
    "back to version 1: 2 replicas of web:1",
  );
  expect(rolloutOf(harness)).toMatchObject({ version: 3, former: [{ version: 2, outcome: "replaced" }] });
  expect(rolloutOf(harness).isPaused).toBeUndefined();
  expect(ask(harness, { kind: "undo" })).toMatchObject({
    error: { message: "shop/web has no earlier version that ran" },
  });
  expect(ask(harness, { kind: "undo", to: 2 })).toMatchObject({ value: { templateHash: "web:2" } });
});

test("undo returns to a version that had passed its probes in all replicas but had not settled", () => {
  const times = { initialDelayMs: 0, periodMs: 1_000, timeoutMs: 1_000 };
  const readiness = {
    ...times,
    action: { kind: "tcp", port: 80 },
    successThreshold: 1,
    failureThreshold: 1,
  } as const;
  const template = singleContainer({ image: "web:2", probes: { readiness } });
  const harness = declare(running(), "web:2", { template })
    .report("c", "g/3", 1, "running")
    .pass(options.trialMs);
  harness.report("c", "g/2", 9, "stopped");
  prepare(harness).report("b", "g/4", 1, "running").report("b", "g/1", 9, "stopped");
  expect(rolloutOf(harness).isUnderWay).toBe(true);
  const outcomes = () => rolloutOf(harness).former.map(({ version, outcome }) => `${version} ${outcome}`);
  declare(harness, "web:3");
  expect(outcomes()).toEqual(["1 ran", "2 ran"]);
  ask(harness, { kind: "undo" });
  expect([stateOf(harness).templateHash, outcomes()]).toEqual(["web:2", ["1 ran", "3 replaced"]]);
  // The version is being rolled out again, and still counts as the last one that ran.
  declare(harness, "web:4");
  expect(outcomes()).toEqual(["1 ran", "3 replaced", "4 ran"]);
});

test("the version history is bounded by count and size, and always keeps the last version that ran", () => {
  const version = (number: number, outcome: FormerVersion["outcome"], size = 1): FormerVersion => ({
    ...{ version: number, declaredMs: 0, templateHash: `${number}`, outcome },
    template: singleContainer({ image: "w".repeat(size) }),
  });
  const numbers = (former: readonly FormerVersion[]): readonly number[] =>
    boundedVersions(former).map((one) => one.version);
  const many = Array.from({ length: 20 }, (_, index) => version(index, index === 2 ? "ran" : "failed"));
  expect(numbers(many)).toEqual([2, ...Array.from({ length: versionsMax - 1 }, (_, index) => index + 11)]);
  const large = [version(1, "ran", versionLengthMax), version(2, "failed"), version(3, "failed")];
  expect(numbers(large)).toEqual([1]);
  expect(numbers([version(1, "failed", versionLengthMax), version(2, "ran"), version(3, "failed")])).toEqual([
    2, 3,
  ]);
});

test("a crash loop is described by the crashing container, not by a completed init container", () => {
  const init: ContainerReport = {
    ...container,
    name: "init",
    isInit: true,
    phase: "completed",
    restarts: 0,
    lastEnd: asCause("exited with 0"),
  };
  const harness = declare(running(), "web:2").report("c", "g/3", 5, "backoff", {
    restarts: 3,
    containers: [init, container],
  });
  expect<unknown>(rolloutOf(harness).failure).toEqual(failure);
});
