import { expect, test } from "bun:test";
import type { Refusal } from "../../../model/placement.ts";
import type { DeploymentSpec } from "../../../model/spec.ts";
import type { PreparationAnswer } from "../messages.ts";
import type { UserChange } from "../commands.ts";
import { defaultCohortOptions as options } from "../options.ts";
import { running, specOf, type Bench } from "../testing/bench.ts";

/**
 * Sets up two replicas on b and c and an update to another image. The replicas write to the host, so each old
 * one stops before its replacement starts.
 */
function updated(): Bench {
  const spec = writing(specOf(2, "web:2"));
  const bench = running(writing(specOf(2)));
  const change = { kind: "declare", spec, templateHash: "web:2", createOnly: false } as const;
  return bench.feed({ kind: "request", requestId: "update", change });
}

function answers(bench: Bench, answer: PreparationAnswer): readonly string[] {
  const asked = bench.took("prepare");
  for (const { to, replaces } of asked) bench.feed({ kind: "prepare-answer", node: to, replaces, answer });
  return asked.map(({ to }) => to);
}

function writing(spec: DeploymentSpec): DeploymentSpec {
  const mounts = [{ kind: "bind", source: "/srv", target: "/srv", readOnly: false }] as const;
  const containers = spec.template.containers.map((container) => ({ ...container, mounts }));
  return { ...spec, template: { ...spec.template, containers } };
}

const full: Refusal = { node: "c", reason: "memory", detail: "not enough memory" };
const reasons = (bench: Bench): readonly string[] => bench.machine.state?.unplaced.reasons ?? [];
const whole = ["g/1 0@b promised", "g/2 1@c promised"];

test("no replica stops until a node is prepared, and the replacement starts there without a request for offers", () => {
  const bench = updated();
  expect(answers(bench, { kind: "pulling" })).toEqual(["c"]);
  expect(bench.places()).toEqual(whole);
  bench.pass(options.resendMs);
  expect(answers(bench, { kind: "ready" })).toEqual(["c"]);
  expect(bench.places()).toEqual(["g/1 0@b promised", "g/2 1@c releasing"]);
  bench.report("c", "g/2", 2, "stopped");
  expect(bench.places()).toEqual(["g/1 0@b promised", "g/3 1@c awarded"]);
  expect(bench.took("call")).toEqual([]);
});

test("an image that cannot be pulled is reported and stops no replica", () => {
  const bench = updated();
  answers(bench, { kind: "fault", detail: "web:2 does not exist" });
  expect(bench.places()).toEqual(whole);
  expect(reasons(bench)).toEqual(["the update waits, and what runs goes on; node-c: web:2 does not exist"]);
  expect(answers(bench.pass(options.resendMs), { kind: "ready" })).toEqual([]);
  expect(answers(bench.pass(options.backoffMaxMs), { kind: "ready" })).toContain("c");
  expect(bench.places()).toEqual(["g/1 0@b promised", "g/2 1@c releasing"]);
  expect(reasons(bench)).toEqual([]);
});

test("a replica that is lost while the new image cannot be pulled restarts in the old version and stays", () => {
  const bench = updated();
  const fault = { kind: "fault", detail: "web:2 does not exist" } as const;
  answers(bench, fault);
  bench
    .members({ dead: ["b"] })
    .offers({ a: 1, c: 0 })
    .promiseAll();
  answers(bench, fault);
  const again = bench.machine.state?.promises.get("g/3");
  expect(again).toMatchObject({ replica: 0, stage: "promised", templateHash: "web:1" });
});

test("another node is asked if the preparing node dies", () => {
  const bench = updated();
  answers(bench, { kind: "refusal", refusal: full });
  bench.feed({ kind: "timeout" }).pass(options.resendMs);
  const [asked = ""] = bench.took("prepare").map(({ to }) => to);
  expect(asked).not.toBe("c");
  bench.members({ dead: [asked] }).pass(options.resendMs);
  expect(bench.took("prepare").map(({ to }) => to)).not.toContain(asked);
});

test("if a node lacks capacity, another node is asked and gets the replica", () => {
  const bench = updated();
  answers(bench, { kind: "refusal", refusal: full });
  const [next] = answers(bench, { kind: "ready" });
  expect(next).not.toBe("c");
  bench.report("c", "g/2", 2, "stopped");
  expect(bench.places()).toContain(`g/3 1@${next} awarded`);
});

test("no preparation is due while a release waits to be committed", () => {
  const bench = updated();
  answers(bench, { kind: "pulling" });
  bench.holdsLog = true;
  const change: UserChange = { kind: "scale", replicas: 1 };
  bench.feed({ kind: "request", requestId: "scale", change }).commit(1);
  bench.pass(3 * options.resendMs);
  expect(bench.places()).toEqual(whole);
});
