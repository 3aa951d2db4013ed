import { expect, test } from "bun:test";
import { singleContainer } from "../../../model/template.ts";
import { Bench, specOf } from "../testing/bench.ts";

const plain = { labels: {}, taints: [] };
const marks = { a: plain, b: plain, c: plain };

/** Runs the deployment on a and b. The labels of c are not known yet. */
function onTwo(change: object = {}): Bench {
  const spec = { ...specOf(1), place: { everywhere: true as const }, ...change };
  const bench = new Bench(["a", "b", "c"], spec).lead().members({ marks: { a: plain, b: plain } });
  bench.offers({ a: 1, b: 1, c: 0 }).promiseAll();
  expect(bench.places()).toEqual(["g/1 0@a promised", "g/2 1@b promised"]);
  return bench.report("a", "g/1", 1, "running").report("b", "g/2", 1, "running");
}

test("a node gets a replica once it is known to match, and its slot is removed when it dies", () => {
  const bench = onTwo().members({ marks });
  bench.offers({ a: 0, b: 0, c: 1 }).promiseAll();
  expect(bench.places()).toContain("g/3 2@c promised");
  bench.members({ marks, dead: ["b"] });
  expect(bench.places()).toEqual(["g/1 0@a promised", "g/3 2@c promised", "g/2 1@b broken"]);
  expect(bench.took("call")).toEqual([]);
  expect(bench.machine.state?.spec.replicas).toBe(2);
});

test("a returning node gets the slot whose data it has", () => {
  const mounts = [{ kind: "volume", volume: "logs", target: "/logs", readOnly: false }] as const;
  const bench = onTwo({ template: singleContainer({ image: "web:1", mounts }) });
  bench.members({ marks: { a: plain, b: plain }, dead: ["b"] }).members({ marks, dead: ["b"] });
  bench.offers({ a: 0, c: 1 }).promiseAll();
  expect(bench.places()).toContain("g/3 2@c promised");
  bench.report("b", "g/2", 2, "stopped").members({ marks, alive: ["b"] });
  expect(bench.places()).toContain("g/4 1@b awarded");
});

test("scaling to 0 stops the deployment, and other counts are refused", () => {
  const bench = onTwo();
  const scale = (requestId: string, replicas: number): Bench =>
    bench.feed({ kind: "request", requestId, change: { kind: "scale", replicas } });
  expect(scale("r1", 5).took("reply")[0]?.outcome).toMatchObject({
    ok: false,
    error: { code: "invalid-request" },
  });
  expect(scale("r2", 0).places()).toEqual(["g/1 0@a releasing", "g/2 1@b releasing"]);
  expect(bench.members({ marks }).places()).toHaveLength(2);
});
