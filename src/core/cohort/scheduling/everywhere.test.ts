import { expect, test } from "bun:test";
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
