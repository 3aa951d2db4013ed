import { expect, test } from "bun:test";
import { samples } from "../model/causes/testing/samples.ts";
import { cpuMsOf } from "../../test/cpu-time.ts";
import { readFileSync } from "node:fs";
import { World } from "../core/cohort/testing/simulated-fleet.ts";
import { badVersion, specOf } from "../core/cohort/testing/simulated-node.ts";
import { historyKinds, type HistoryEvent, type HistoryKind } from "../model/cohort/event.ts";
import { formatCause, formatKind, formatReason, formatSchedulingReasons } from "./event-cause.ts";

/** Words that must not reach users. If a test finds one, reword the new cause; if it is already released, add a shown text. */
const retired =
  /\b(steward|guardians?|charter|founded|anew|nobody|taken back|comes back|for good|goes on|given? (the data )?up|(a|no|its) place|room|at work|well|wanted|asked|votes|leads|holds|heard|yielded|beg[aiu]ns?|nothing of it|less to do|declared|declaration)\b/;

function filesIn(directory: string, pattern: string): string[] {
  return [...new Bun.Glob(pattern).scanSync({ cwd: directory, absolute: true })];
}

function inRetiredWords(events: readonly HistoryEvent[]): string[] {
  return [...new Set(events.map(formatCause))].filter((text) => retired.test(text));
}

test("recorded histories are displayed without retired words", () => {
  const events = filesIn(import.meta.dir, "*/testdata/*.jsonl")
    .flatMap((file) => readFileSync(file, "utf8").trim().split("\n"))
    .map((line) => JSON.parse(line) as HistoryEvent);
  expect(events.length).toBeGreaterThan(100);
  expect(inRetiredWords(events)).toEqual([]);
});

test("a simulated cohort's history is displayed without retired words", () => {
  const world = new World(1, 4, specOf(3, 1, true));
  world.hasFaults = false;
  const declare = (version: number) =>
    ({
      kind: "declare",
      spec: specOf(3, version, true),
      templateHash: `web:${version}`,
      createOnly: false,
    }) as const;
  const [first, second] = world.nodes;
  if (first === undefined || second === undefined) throw new Error("the fleet has too few nodes");
  const steps = [
    () => world.request("update", declare(2)),
    () => world.request("bad", declare(badVersion)),
    () => world.request("pause", { kind: "pause" }),
    () => world.request("resume", { kind: "resume" }),
    () => world.request("undo", { kind: "undo", to: 1 }),
    () => world.drain(first, true),
    () => world.drain(first, false),
    () => world.powerOff(second),
    () => world.request("more", { kind: "scale", replicas: 9 }),
    () => world.powerOn(second),
    () => world.request("fewer", { kind: "scale", replicas: 1 }),
    () => world.request("delete", { kind: "delete" }),
  ];
  for (const step of steps) {
    world.run(world.now + 60_000);
    step();
  }
  world.run(world.now + 5_000);
  const history = world.leader?.machine?.state?.history ?? [];
  expect(new Set(history.map(({ kind }) => kind)).size).toBeGreaterThan(15);
  expect(inRetiredWords(history)).toEqual([]);
});

test("every row of the table of causes is displayed without retired words", () => {
  expect(samples.map(({ text }) => formatReason(text)).filter((text) => retired.test(text))).toEqual([]);
});

test.each<[HistoryKind, string, string]>([
  [
    "declared",
    "founded with 1 of web, after shop/db=ready",
    "created with 1 replica of web, after shop/db=ready",
  ],
  ["declared", "1 replicas of web:2", "1 replica of web:2"],
  ["scaled", "1 -> 11 replicas", "1 -> 11 replicas"],
  ["deleted", "deletion asked for, 1 replicas to release", "deletion requested, 1 replica to stop"],
  [
    "unplaceable",
    "3 nodes: not enough CPU (needs 64, at most 2 free); made room for a/b",
    "not enough CPU on 3 nodes (needs 64, at most 2 free); preempted by a/b",
  ],
  ["running", "restart 2: side a restart was asked for", "restart 2: side a restart was requested"],
  [
    "failed",
    "version 2 (web:2) has failed, version 1 (web:1) comes back: shop/web/2 has ended 4 times, the last time: ended with 1",
    "version 2 (web:2) failed, rolling back to version 1 (web:1): shop/web/2 exited 4 times, most recently with code 1",
  ],
  [
    "founded",
    "founded anew: n1 is lost and n2 has forgotten it, 2 of its 3 voters; n3 knew it up to entry 7",
    "recovered after quorum loss: n1 is lost and n2 has no copy of the state (2 of its 3 voters); restored from n3 at log index 7",
  ],
  [
    "conflict",
    "it was declared as 3 replicas of web:2 where this cohort was not heard, and changed here as well: what was declared here holds. To have the other: muster scale web 3",
    "the deployment was changed to 3 replicas of web:2 on the other side of a network partition, but it was changed here too, so this side's spec stays. To use the other: muster scale web 3",
  ],
  [
    "deleted",
    "it was deleted last, as its guardians know",
    "the deployment was deleted according to the cohort record",
  ],
  [
    "held",
    "the update to web:2 waits for a/b to end well; waits for a/c to be ready: its steward runs an earlier release",
    "the update to web:2 waits for a/b to complete; waits for a/c to be ready: its leader runs an older release",
  ],
  [
    "run",
    "run 4 lost: may have run halfway: its cohort was founded anew",
    "run 4 lost: may have partly run: the deployment was recovered after quorum loss",
  ],
  [
    "unplaceable",
    "2 nodes: leaves the fleet; made room for a deployment of another namespace",
    "2 nodes: is leaving the fleet; preempted by a deployment of another namespace",
  ],
])("a nested %s cause is reworded at every level", (kind, cause, shown) => {
  expect(formatCause({ kind, cause })).toBe(shown);
});

test("text from users and programs stays unchanged", () => {
  const output = "readiness probe failed: no steward could begin it in time; it may stay $& {cause}";
  expect(formatCause({ kind: "unready", cause: output })).toBe(output);
  expect(formatReason(`a/b/0 has ended for good: ${output}`)).toBe(
    `a/b/0 exited and will not restart: ${output}`,
  );
  expect(formatCause({ kind: "declared", cause: "founded with 2 of steward/founded:anew" })).toBe(
    "created with 2 replicas of steward/founded:anew",
  );
  expect(formatSchedulingReasons(["1 node: without steward=well"])).toBe("1 node: without steward=well");
});

test.each(["a kind of a newer release", "constructor"])("unknown text of %s stays unchanged", (kind) => {
  const event = { kind, cause: "something new" } as HistoryEvent;
  expect([formatKind(event), formatCause(event)]).toEqual([kind, "something new"]);
});

test("no kind's label is a retired word, except the verb of a user's change", () => {
  expect(
    historyKinds.map((kind) => formatKind({ kind, cause: "" })).filter((label) => retired.test(label)),
  ).toEqual(["declared"]);
});

test.each(["a: ", "a ", "restart 1: ", "may have run halfway: ", "version 1 has failed, "])(
  "a megabyte of %p is formatted in linear time",
  (piece) => {
    const cause = piece.repeat(1_000_000 / piece.length);
    const cpuMs = cpuMsOf(() => {
      for (const kind of ["running", "failed", "unplaceable"] as const) formatCause({ kind, cause });
    });
    expect(cpuMs).toBeLessThan(5_000);
  },
);

test.each([
  [
    "app: cannot create the container: its deployment has no copy of db: declare it anew",
    "app: cannot create the container: its deployment has no copy of db: apply the deployment again",
  ],
  ["a/b has failed: run 2 failed: ended with 9", "run 2 of the job a/b failed: exited with 9"],
  ['cannot get the image: there is no image a:1: "unknown"', 'image a:1 not found: "unknown"'],
  ["liveness probe failed: no answer in 500 ms", "liveness probe failed: no response within 500 ms"],
  ["this machine cannot run it: no space left", "the node cannot run the replica: no space left"],
])("the replica status %p is reworded", (stored, shown) => {
  expect(formatReason(stored)).toBe(shown);
});

test("a node's refusal of host access is reworded", () => {
  expect(formatSchedulingReasons(["2 nodes: takes no program of the machine"])).toBe(
    "2 nodes: does not accept a host process",
  );
});

test("an unschedulable event does not list a met dependency as an obstacle", () => {
  const met = "shop/redis has been started";
  const waiting = "waits for shop/db to be ready";
  expect(formatCause({ kind: "unplaceable", cause: `${met}; ${waiting}` })).toBe(waiting);
  expect(formatCause({ kind: "placeable", cause: met })).toBe(met);
});
