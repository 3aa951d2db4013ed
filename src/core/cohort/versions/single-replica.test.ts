/** Updates of a deployment with one replica that stops first: new secrets, early rollbacks, unknown exit codes and old entries. */
import { expect, test } from "bun:test";
import { defined } from "../../../model/assert.ts";
import type { InstancePhase, InstanceReport } from "../../../model/cohort/promise.ts";
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import { singleContainer } from "../../../model/deployment/template.ts";
import { readyWithinMsDefault, type UpdatePolicy } from "../../../model/deployment/update-policy.ts";
import { applyCommand } from "../log/apply.ts";
import type { UserChange } from "../log/commands.ts";
import { defaultCohortOptions as options } from "../options.ts";
import { Harness, specOf } from "../testing/harness.ts";
import type { EmbeddedConfig } from "../../../model/storage/sources.ts";

const secret = (version: number): EmbeddedConfig => ({
  name: "pw",
  version,
  setMs: version,
  content: `${version}`,
});

function specWith(image: string, update: UpdatePolicy = {}): DeploymentSpec {
  const replica = { configs: [secret(1)], restart: "on-failure" } as const;
  const template = singleContainer({ image, env: { PW: { from: "pw" } } }, replica);
  return { ...specOf(1), template, update: { order: "stop-first", ...update } };
}

const stateOf = ({ machine }: Harness) => defined(machine.state, "a state");
const failureOf = (harness: Harness) => stateOf(harness).rollout?.failure?.cause;
const newestOf = (harness: Harness) => defined([...stateOf(harness).promises.values()].at(-1), "a promise");

function report(harness: Harness, phase: InstancePhase, more: Partial<InstanceReport> = {}): Harness {
  const { id, seq } = newestOf(harness);
  return harness.report("a", id, seq + 1, phase, more);
}

function ask(harness: Harness, change: UserChange): Harness {
  return harness.feed({ kind: "request", requestId: `r${stateOf(harness).index}`, change });
}

/** Returns a deployment whose replica became ready `startMs` after its start. */
function started(startMs = 2_000, update: UpdatePolicy = {}): Harness {
  const harness = new Harness(["a"], specWith("db:1", update)).lead().offers({ a: 1 }).promiseAll();
  report(harness, "running", { ready: false }).pass(startMs);
  return report(harness, "running").pass(options.trialMs);
}

/** Applies the change and simulates the node until the new replica is running but not ready. */
function updated(harness: Harness, change: UserChange): Harness {
  for (const { to, replaces, templateHash } of ask(harness, change).takeEffects("prepare"))
    harness.feed({ kind: "prepare-answer", node: to, replaces, templateHash, response: { kind: "ready" } });
  report(harness, "stopped");
  if (stateOf(harness).promises.size === 0) harness.offers({ a: 1 });
  return report(harness.promiseAll(), "running", { ready: false });
}

/** Returns the state after a stored entry of an earlier release, which has no flags. */
function replayed(harness: Harness, change: UserChange) {
  const stamp = { requestId: "stored", atMs: 5, actor: "user", proposal: 1 } as const;
  return applyCommand(stateOf(harness), { ...change, ...stamp }, stateOf(harness).index + 1).state;
}

const newSecret: UserChange = { kind: "configs", copies: [secret(2)] };
const newImage: UserChange = {
  kind: "declare",
  spec: specWith("db:2"),
  templateHash: "db:2",
  createOnly: false,
};
const unknownEnd: Partial<InstanceReport> = {
  containers: [{ name: "main", isInit: false, phase: "completed", ready: false, restarts: 0 }],
};

test.each([
  ["a new secret", 30_000, () => updated(started(), newSecret)],
  ["a new secret and a slow start", 120_000, () => updated(started(40_000), newSecret)],
  ["a new secret and readyWithin", 200_000, () => updated(started(0, { readyWithinMs: 200_000 }), newSecret)],
  ["a new image", readyWithinMsDefault, () => updated(started(), newImage)],
  [
    "a new image that runs after one crash",
    readyWithinMsDefault,
    () => report(updated(started(), newImage), "running", { ready: false, restarts: 1 }),
  ],
  [
    "a new image that keeps crashing",
    30_000,
    () => report(updated(started(), newImage), "backoff", { restarts: 1 }),
  ],
])("while nothing serves, an unready replica with %s is rolled back after %d ms", (_name, waitMs, begin) => {
  const harness = begin();
  expect(failureOf(harness.pass(waitMs - 1))).toBeUndefined();
  expect(failureOf(harness.pass(1))).toContain(`is not ready after ${waitMs / 1_000} s`);
});

test("a new version fails if its replica completes with an unknown exit code", () => {
  const harness = report(updated(started(), newImage), "completed", unknownEnd);
  expect<unknown>(failureOf(harness)).toBe(
    "shop/web/0 exited and will not restart: its exit code is unknown",
  );
});

test("a new secret replaces a replica that ended with an unknown exit code, unless the entry has no flag", () => {
  const harness = report(started(), "completed", unknownEnd);
  expect(replayed(harness, newSecret).templateHash).toBe("db:1");
  expect(stateOf(ask(harness, newSecret)).templateHash).toBe("db:1+2");
});

test("undo keeps the current secret, unless the entry has no flag", () => {
  const harness = ask(ask(started(), newImage), newSecret);
  const undo: UserChange = { kind: "undo", to: 1 };
  const states = [replayed(harness, undo), stateOf(ask(harness, undo))];
  expect(states.map(({ templateHash, spec }) => [templateHash, spec.template.configs])).toEqual([
    ["db:1", [secret(1)]],
    ["db:1+4", [secret(2)]],
  ]);
});
