import { expect, test } from "bun:test";
import { defined } from "../../../model/assert.ts";
import type { UpdatePolicy } from "../../../model/update.ts";
import type { Place } from "../../../model/place.ts";
import { canOverlap, singleContainer } from "../../../model/template.ts";
import { defaultCohortOptions as options } from "../options.ts";
import { Bench, running, specOf } from "../testing/bench.ts";

const whole = ["g/1 0@b promised", "g/2 1@c promised"];

/** Responds to all pending `prepare` requests with `ready`. */
function prepare(bench: Bench): Bench {
  for (const { to, replaces } of bench.took("prepare"))
    bench.feed({ kind: "prepare-answer", node: to, replaces, answer: { kind: "ready" } });
  return bench;
}

function declare(bench: Bench, image: string, replicas = 2, update?: UpdatePolicy): Bench {
  const spec = { ...specOf(replicas, image), ...(update === undefined ? {} : { update }) };
  const change = { kind: "declare", spec, templateHash: image, createOnly: false } as const;
  return bench.feed({ kind: "request", requestId: `${image}/${replicas}`, change });
}

test("replicas are replaced one by one, and each serves until its replacement has proved itself", () => {
  const bench = prepare(declare(running(), "web:2"));
  expect(bench.places()).toEqual([...whole, "g/3 2@c awarded"]);
  bench.promiseAll().report("c", "g/3", 1, "running");
  expect(bench.places()).toEqual([...whole, "g/3 2@c promised"]);
  bench.pass(options.trialMs);
  expect(bench.places()).toContain("g/2 1@c releasing");
  bench.report("c", "g/2", 2, "stopped");
  prepare(bench).promiseAll().report("b", "g/4", 1, "running");
  bench.report("b", "g/1", 2, "stopped");
  expect(bench.places()).toEqual(["g/3 2@c promised", "g/4 1@b promised"]);
  expect(bench.pass(options.backoffMaxMs).took("call")).toEqual([]);
});

/** Returns a harness with `count` running replicas, each on its own machine. */
function many(count: number, update: UpdatePolicy = {}): Bench {
  const nodes = Array.from({ length: count }, (_, index) => `n${index}`);
  const spec = { ...specOf(count), update };
  const bench = new Bench(["a", ...nodes], spec, ["a"]).lead();
  bench.offers({ a: 0, ...Object.fromEntries(nodes.map((node) => [node, 1])) }).promiseAll();
  return runAll(bench);
}

/** Accepts all awards and reports their replicas as running. */
function runAll(bench: Bench): Bench {
  bench.promiseAll();
  const promises = [...defined(bench.machine.state, "a state").promises.values()];
  for (const { id, node, phase } of promises) if (phase === "admitted") bench.report(node, id, 1, "running");
  return bench;
}

function fresh({ machine }: Bench): number {
  const { promises, templateHash } = defined(machine.state, "a state");
  return [...promises.values()].filter((one) => one.templateHash === templateHash).length;
}

test("after the first replica has proved itself, a quarter are replaced at a time, or `parallel` if set", () => {
  const seen = (update: UpdatePolicy): readonly number[] => {
    const bench = many(8, update);
    declare(bench, "web:2", 8, update);
    prepare(bench);
    prepare(bench);
    const first = fresh(bench);
    runAll(bench).pass(options.trialMs);
    for (let round = 0; round < 8; round++) prepare(bench);
    return [first, fresh(bench)];
  };
  expect(seen({})).toEqual([1, 3]);
  expect(seen({ parallel: 1 })).toEqual([1, 2]);
  expect(seen({ parallel: 5 })).toEqual([1, 6]);
});

test("with stop-first, the old replica stops first even if there is capacity", () => {
  const bench = prepare(declare(running(), "web:2", 2, { order: "stop-first" }));
  expect(bench.places()).toEqual(["g/1 0@b promised", "g/2 1@c releasing"]);
});

test("with start-first, the update waits for capacity instead of stopping the old replica", () => {
  const bench = prepare(declare(running(), "web:2", 2, { order: "start-first" }));
  const refusal = { node: "c", reason: "memory", detail: "not enough memory" } as const;
  bench.feed({ kind: "award-answer", node: "c", results: [{ promise: "g/3", refusal }] });
  bench.offers({ a: 0, b: 0, c: 0 });
  prepare(bench);
  expect(bench.places()).toEqual(whole);
  expect(bench.machine.state?.unplaced.reasons).not.toEqual([]);
});

test("with a shared volume and start-first, the new replica starts first on the data node", () => {
  const mounts = [{ kind: "volume", volume: "up", target: "/up", readOnly: false, shared: true }] as const;
  const updated = (update: UpdatePolicy): readonly string[] => {
    const sharing = (image: string) => ({
      ...specOf(1),
      template: singleContainer({ image, mounts }),
      update,
    });
    const bench = runAll(
      new Bench(["a", "b", "c"], sharing("web:1"), ["a"]).lead().offers({ a: 0, b: 1, c: 0 }),
    );
    const change = { kind: "declare", spec: sharing("web:2"), templateHash: "2", createOnly: false } as const;
    return prepare(bench.feed({ kind: "request", requestId: "2", change })).places();
  };
  expect(updated({})).toEqual(["g/1 0@b releasing"]);
  expect(updated({ order: "start-first" })).toEqual(["g/1 0@b promised", "g/2 1@b awarded"]);
});

test("a failing version removes no old replica, and the next spec continues from there", () => {
  const bench = prepare(declare(running(), "web:2")).promiseAll().report("c", "g/3", 1, "backoff");
  expect(bench.pass(options.trialMs).places()).toEqual([...whole, "g/3 2@c promised"]);
  declare(bench, "web:1");
  expect(bench.places()).toEqual([...whole, "g/3 2@c releasing"]);
  expect(bench.report("c", "g/3", 2, "stopped").places()).toEqual(whole);
});

test("without capacity for an extra replica, the old replica stops first", () => {
  const bench = prepare(declare(running(), "web:2"));
  const refusal = { node: "c", reason: "memory", detail: "not enough memory" } as const;
  bench.feed({ kind: "award-answer", node: "c", results: [{ promise: "g/3", refusal }] });
  bench.offers({ a: 0, b: 0, c: 0 });
  expect(bench.places()).toEqual(whole);
  prepare(bench);
  expect(bench.places()).toEqual(["g/1 0@b promised", "g/2 1@c releasing"]);
});

test("a replica on a leaving node serves until its replacement does", () => {
  const bench = running().members({ leaving: ["c"] });
  expect(bench.places()).toEqual(whole);
  bench.offers({ a: 1, b: 1 });
  expect(bench.places()).toEqual([...whole, "g/3 2@a awarded"]);
  bench.promiseAll();
  expect(bench.places()).toContain("g/2 1@c promised");
  bench.report("a", "g/3", 1, "running");
  expect(bench.places()).toEqual(["g/1 0@b promised", "g/3 2@a promised", "g/2 1@c releasing"].toSorted());
});

test("cancelling a drain keeps the replica and releases its replacement", () => {
  const bench = running()
    .members({ leaving: ["c"] })
    .offers({ a: 1, b: 1 })
    .promiseAll();
  bench.members();
  expect(bench.places()).toEqual([...whole, "g/3 2@a releasing"]);
});

test("a replica on a leaving node keeps running if it fits nowhere else, and the reason is reported", () => {
  const bench = running()
    .members({ leaving: ["c"] })
    .offers({ a: 0, b: 0 });
  expect(bench.places()).toEqual(whole);
  expect(bench.machine.state?.unplaced.reasons).toEqual([
    "2 nodes: port 80/tcp is taken by nginx",
    "1 node: is leaving the fleet",
  ]);
});

test("an update does not make a blocked drain start replacements repeatedly", () => {
  const bench = running()
    .members({ leaving: ["c"] })
    .offers({ a: 0, b: 0 });
  declare(bench, "web:2");
  const told = (): number => {
    for (let calls = 0; calls < 5; calls += 1) bench.offers({ a: 0, b: 0 });
    return bench.machine.state?.historyCount ?? 0;
  };
  const before = told();
  expect(told()).toBe(before);
  expect(bench.places()).toEqual(whole);
});

test("no second replacement is scheduled if the old replica's node dies during a drain", () => {
  const bench = running()
    .members({ leaving: ["c"] })
    .offers({ a: 1, b: 1 })
    .promiseAll();
  bench.members({ dead: ["c"] });
  expect(bench.places()).toEqual(["g/1 0@b promised", "g/3 2@a promised", "g/2 1@c broken"]);
  expect(bench.took("call")).toEqual([]);
});

test("two replicas may overlap unless they write to the same location or run only once", () => {
  const withMount = (mount: object) => singleContainer({ image: "web", mounts: [mount as never] });
  const bind = { kind: "bind", source: "/srv", target: "/srv" };
  const volume = { kind: "volume", volume: "data", target: "/data", readOnly: false };
  expect(canOverlap(singleContainer({ image: "web" }))).toBe(true);
  expect(canOverlap(withMount({ ...bind, readOnly: true }))).toBe(true);
  expect(canOverlap(withMount({ ...bind, readOnly: false }))).toBe(false);
  expect(canOverlap(withMount(volume))).toBe(false);
  expect(canOverlap(withMount({ ...volume, cache: true }))).toBe(true);
  expect(canOverlap(singleContainer({ image: "web" }, { restart: "never" }))).toBe(false);
  // With host networking, a replica may use host ports that the spec does not declare.
  expect(canOverlap(singleContainer({ image: "web" }, { networkMode: "host" }))).toBe(false);
  expect(canOverlap(singleContainer({ image: "web" }, { networkMode: "internal" }))).toBe(true);
});

const ssd = { labels: { disk: "ssd" }, taints: [] };

function placed(bench: Bench, place: Place): Bench {
  const spec = { ...specOf(2, "web:1"), place };
  const change = { kind: "declare", spec, templateHash: "web:1", createOnly: false } as const;
  return bench.feed({ kind: "request", requestId: JSON.stringify(place), change });
}

test("new placement rules move only the replicas that violate them, and are sent to the nodes", () => {
  const bench = placed(running().members({ marks: { b: ssd, c: { labels: {}, taints: [] } } }), {
    on: ["disk=ssd"],
  });
  const told = bench.effects.flatMap((effect) => (effect.kind === "inquire" ? [effect.cohort.place] : []));
  expect(told).toEqual([{ on: ["disk=ssd"] }, { on: ["disk=ssd"] }]);
  expect(bench.pass(options.unfitGraceMs).places()).toEqual(whole);
  bench.offers({ a: 1, b: 0, c: 0 });
  expect(bench.places()).toEqual([...whole, "g/3 2@a awarded"]);
  bench.promiseAll().report("a", "g/3", 1, "running");
  expect(bench.places()).toEqual(["g/1 0@b promised", "g/3 2@a promised", "g/2 1@c releasing"].toSorted());
  expect(bench.machine.state?.history.map(({ cause }) => cause)).toContain("node-c is without disk=ssd");
});

test("a tainted node loses its replicas, unless the taint is removed first", () => {
  const bench = running()
    .members({ marks: { c: { labels: {}, taints: ["gpu"] } } })
    .pass(options.unfitGraceMs);
  expect(bench.offers({ a: 1, b: 1, c: 0 }).places()).toEqual([...whole, "g/3 2@a awarded"]);
  expect(bench.members().places()).toEqual([...whole, "g/3 2@a releasing"]);
});

test("if a node has too many replicas, the lowest slot stays", () => {
  const bench = new Bench(["a", "b", "c"], specOf(2), ["a", "b", "c"]).lead().offers({ a: 0, b: 2, c: 0 });
  bench.promiseAll().report("b", "g/1", 1, "running").report("b", "g/2", 1, "running");
  placed(bench, { perNode: 1 }).pass(options.unfitGraceMs);
  expect(bench.offers({ a: 1, b: 0, c: 0 }).places()).toEqual([
    "g/1 0@b promised",
    "g/2 1@b promised",
    "g/3 2@a awarded",
  ]);
});
