import { expect, test } from "bun:test";
import { defined } from "../../../model/assert.ts";
import { singleContainer } from "../../../model/deployment/template.ts";
import { Harness, specOf } from "../testing/harness.ts";

const plain = { labels: {}, taints: [] };
const marks = { a: plain, b: plain, c: plain };

/** Runs the deployment on a and b. The labels of c are not known yet. */
function onTwo(change: object = {}): Harness {
  const spec = { ...specOf(1), place: { everywhere: true as const }, ...change };
  const harness = new Harness(["a", "b", "c"], spec)
    .lead()
    .members({ labelsAndTaints: { a: plain, b: plain } });
  harness.offers({ a: 1, b: 1, c: 0 }).promiseAll();
  expect(harness.places()).toEqual(["g/1 0@a promised", "g/2 1@b promised"]);
  return harness.report("a", "g/1", 1, "running").report("b", "g/2", 1, "running");
}

test("a node gets a replica once it is known to match, and its slot is removed when it dies", () => {
  const harness = onTwo().members({ labelsAndTaints: marks });
  harness.offers({ a: 0, b: 0, c: 1 }).promiseAll();
  expect(harness.places()).toContain("g/3 2@c promised");
  harness.members({ labelsAndTaints: marks, dead: ["b"] });
  expect(harness.places()).toEqual(["g/1 0@a promised", "g/3 2@c promised", "g/2 1@b broken"]);
  expect(harness.takeEffects("call")).toEqual([]);
  expect(harness.machine.state?.spec.replicas).toBe(2);
});

test("a returning node gets the slot whose data it has", () => {
  const mounts = [{ kind: "volume", volume: "logs", target: "/logs", readOnly: false }] as const;
  const harness = onTwo({ template: singleContainer({ image: "web:1", mounts }) });
  harness
    .members({ labelsAndTaints: { a: plain, b: plain }, dead: ["b"] })
    .members({ labelsAndTaints: marks, dead: ["b"] });
  harness.offers({ a: 0, c: 1 }).promiseAll();
  expect(harness.places()).toContain("g/3 2@c promised");
  harness.report("b", "g/2", 2, "stopped").members({ labelsAndTaints: marks, alive: ["b"] });
  expect(harness.places()).toContain("g/4 1@b awarded");
});

test("scaling to 0 stops the deployment, and other counts are refused", () => {
  const harness = onTwo();
  const scale = (requestId: string, replicas: number): Harness =>
    harness.feed({ kind: "request", requestId, change: { kind: "scale", replicas } });
  expect(scale("r1", 5).takeEffects("reply")[0]?.outcome).toMatchObject({
    ok: false,
    error: { code: "invalid-request" },
  });
  expect(scale("r2", 0).places()).toEqual(["g/1 0@a releasing", "g/2 1@b releasing"]);
  expect(harness.members({ labelsAndTaints: marks }).places()).toHaveLength(2);
});

const reportOf = (promise: string) =>
  ({ promise, seq: 2, phase: "running", ready: true, restarts: 0, sinceMs: 1, containers: [] }) as const;

test("a returning node keeps its replica although a lower slot is free", () => {
  const harness = onTwo().members({ labelsAndTaints: marks });
  harness.offers({ a: 0, b: 0, c: 1 }).promiseAll().report("c", "g/3", 1, "running");
  harness
    .members({ labelsAndTaints: marks, dead: ["b", "c"] })
    .report("b", "g/2", 2, "stopped")
    .members({ labelsAndTaints: marks, alive: ["c"] });
  const { inquiry } = defined(harness.takeEffects("inquire").at(-1), "an inquiry");
  harness.feed({ kind: "report", node: "c", reports: [reportOf("g/3")], inquiry });
  expect(harness.places()).toContain("g/3 2@c promised");
});

/** Proposes a merge in which node c hands over a replica in slot 5, and leaves it uncommitted. */
function merging(): Harness {
  const harness = onTwo();
  harness.holdsLog = true;
  const from = { group: "h", specVersion: 0, line: [] };
  const held = [{ replica: 5, templateHash: "web:1", report: reportOf("h/1") }];
  return harness.feed({ kind: "request", requestId: "r", change: { kind: "met", node: "c", from, held } });
}

test("the leader does not change the slots while a merge is uncommitted", () => {
  const harness = merging();
  harness.effects = [];
  harness.members({ labelsAndTaints: marks }).commit();
  expect(harness.takeEffects("propose").map(({ command }) => command.kind)).not.toContain("fitted");
  expect(harness.places()).toContain("h/1 5@c promised");
});

test("an adopted replica gets its slot back if the slot was removed right after the merge", () => {
  const harness = merging().members({ labelsAndTaints: marks }).commit();
  const { index } = defined(harness.machine.state, "a state");
  const command = { kind: "fitted", slots: [0, 1, 2], atMs: 0, actor: "b", proposal: 0 } as const;
  harness.effects = [];
  harness.feed({ kind: "committed", index: index + 1, term: 1, command });
  expect(harness.takeEffects("propose")).toMatchObject([{ command: { kind: "fitted", slots: [0, 1, 5] } }]);
});

test.each([
  ["suspect", { suspect: ["b"] }],
  ["cordoned", { closed: ["b"] }],
  ["rebooting", { shuttingDown: ["b"] }],
])("a %s node gets its slot back if an earlier leader removed the slot but not the replica", (_, change) => {
  const harness = onTwo().members({ labelsAndTaints: { a: plain, b: plain }, ...change });
  const { index } = defined(harness.machine.state, "a state");
  const command = { kind: "fitted", slots: [0], atMs: 0, actor: "b", proposal: 0 } as const;
  harness.holdsLog = true;
  harness.effects = [];
  harness.feed({ kind: "committed", index: index + 1, term: 1, command });
  expect(harness.takeEffects("propose")).toMatchObject([{ command: { kind: "fitted", slots: [0, 1] } }]);
});

test("a new node takes no slot of a lost replica, even if all eligible nodes were lost", () => {
  const spec = { ...specOf(1), place: { everywhere: true as const } };
  const harness = new Harness(["a", "b", "c"], spec).lead().members({ labelsAndTaints: { b: plain } });
  harness.offers({ a: 0, b: 1, c: 0 }).promiseAll().report("b", "g/1", 1, "running");
  harness.members({ labelsAndTaints: { b: plain }, dead: ["b"] });
  // The offer of c arrives before its labels.
  harness.offers({ a: 0, c: 1 }).promiseAll();
  expect(harness.places().toSorted()).toEqual(["g/1 0@b broken", "g/2 1@c promised"]);
});
