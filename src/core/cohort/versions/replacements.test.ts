import { expect, test } from "bun:test";
import { asCause } from "../../../model/causes/cause.ts";
import { defined } from "../../../model/assert.ts";
import type { UpdatePolicy } from "../../../model/deployment/update-policy.ts";
import { canOverlap, singleContainer } from "../../../model/deployment/template.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { defaultCohortOptions as options } from "../options.ts";
import { Harness, running, specOf } from "../testing/harness.ts";
import type { Place } from "../../../model/scheduling/place.ts";

const whole = ["g/1 0@b promised", "g/2 1@c promised"];

/** Responds to all pending `prepare` requests with `ready`. */
function prepare(harness: Harness): Harness {
  for (const { to, replaces, templateHash } of harness.takeEffects("prepare"))
    harness.feed({ kind: "prepare-answer", node: to, replaces, templateHash, response: { kind: "ready" } });
  return harness;
}

function declare(harness: Harness, image: string, replicas = 2, update?: UpdatePolicy): Harness {
  const spec = { ...specOf(replicas, image), ...omitUndefined({ update }) };
  const change = { kind: "declare", spec, templateHash: image, createOnly: false } as const;
  return harness.feed({ kind: "request", requestId: `${image}/${replicas}`, change });
}

test("replicas are replaced one by one, and each serves until its replacement has proved itself", () => {
  const harness = prepare(declare(running(), "web:2"));
  expect(harness.places()).toEqual([...whole, "g/3 2@c awarded"]);
  harness.promiseAll().report("c", "g/3", 1, "running");
  expect(harness.places()).toEqual([...whole, "g/3 2@c promised"]);
  harness.pass(options.trialMs);
  expect(harness.places()).toContain("g/2 1@c releasing");
  harness.report("c", "g/2", 2, "stopped");
  prepare(harness).promiseAll().report("b", "g/4", 1, "running");
  harness.report("b", "g/1", 2, "stopped");
  expect(harness.places()).toEqual(["g/3 2@c promised", "g/4 1@b promised"]);
  expect(harness.pass(options.backoffMaxMs).takeEffects("call")).toEqual([]);
});

/** Returns a harness with `count` running replicas, each on its own machine. */
function many(count: number, update: UpdatePolicy = {}): Harness {
  const nodes = Array.from({ length: count }, (_, index) => `n${index}`);
  const spec = { ...specOf(count), update };
  const harness = new Harness(["a", ...nodes], spec, ["a"]).lead();
  harness.offers({ a: 0, ...Object.fromEntries(nodes.map((node) => [node, 1])) }).promiseAll();
  return runAll(harness);
}

/** Accepts all awards and reports their replicas as running. */
function runAll(harness: Harness): Harness {
  harness.promiseAll();
  const promises = [...defined(harness.machine.state, "a state").promises.values()];
  for (const { id, node, phase } of promises)
    if (phase === "admitted") harness.report(node, id, 1, "running");
  return harness;
}

function fresh({ machine }: Harness): number {
  const { promises, templateHash } = defined(machine.state, "a state");
  return [...promises.values()].filter((one) => one.templateHash === templateHash).length;
}

test("after the first replica has proved itself, a quarter are replaced at a time, or `parallel` if set", () => {
  const seen = (update: UpdatePolicy): readonly number[] => {
    const harness = many(8, update);
    declare(harness, "web:2", 8, update);
    prepare(harness);
    prepare(harness);
    const first = fresh(harness);
    runAll(harness).pass(options.trialMs);
    for (let round = 0; round < 8; round++) prepare(harness);
    return [first, fresh(harness)];
  };
  expect(seen({})).toEqual([1, 3]);
  expect(seen({ parallel: 1 })).toEqual([1, 2]);
  expect(seen({ parallel: 5 })).toEqual([1, 6]);
});

test("with stop-first, the old replica stops first even if there is capacity", () => {
  const harness = prepare(declare(running(), "web:2", 2, { order: "stop-first" }));
  expect(harness.places()).toEqual(["g/1 0@b promised", "g/2 1@c releasing"]);
});

test("with start-first, the update waits for capacity instead of stopping the old replica", () => {
  const harness = prepare(declare(running(), "web:2", 2, { order: "start-first" }));
  const refusal = { node: "c", reason: "memory", detail: asCause("not enough memory") } as const;
  harness.feed({ kind: "award-answer", node: "c", results: [{ promise: "g/3", refusal }] });
  harness.offers({ a: 0, b: 0, c: 0 });
  prepare(harness);
  expect(harness.places()).toEqual(whole);
  expect(harness.machine.state?.unplaced.reasons).not.toEqual([]);
});

test("with a shared volume and start-first, the new replica starts first on the data node", () => {
  const mounts = [{ kind: "volume", volume: "up", target: "/up", readOnly: false, shared: true }] as const;
  const updated = (update: UpdatePolicy): readonly string[] => {
    const sharing = (image: string) => ({
      ...specOf(1),
      template: singleContainer({ image, mounts }),
      update,
    });
    const harness = runAll(
      new Harness(["a", "b", "c"], sharing("web:1"), ["a"]).lead().offers({ a: 0, b: 1, c: 0 }),
    );
    const change = { kind: "declare", spec: sharing("web:2"), templateHash: "2", createOnly: false } as const;
    return prepare(harness.feed({ kind: "request", requestId: "2", change })).places();
  };
  expect(updated({})).toEqual(["g/1 0@b releasing"]);
  expect(updated({ order: "start-first" })).toEqual(["g/1 0@b promised", "g/2 1@b awarded"]);
});

test("a failing version removes no old replica, and the next spec continues from there", () => {
  const harness = prepare(declare(running(), "web:2")).promiseAll().report("c", "g/3", 1, "backoff");
  expect(harness.pass(options.trialMs).places()).toEqual([...whole, "g/3 2@c promised"]);
  declare(harness, "web:1");
  expect(harness.places()).toEqual([...whole, "g/3 2@c releasing"]);
  expect(harness.report("c", "g/3", 2, "stopped").places()).toEqual(whole);
});

test("without capacity for an extra replica, the old replica stops first", () => {
  const harness = prepare(declare(running(), "web:2"));
  const refusal = { node: "c", reason: "memory", detail: asCause("not enough memory") } as const;
  harness.feed({ kind: "award-answer", node: "c", results: [{ promise: "g/3", refusal }] });
  harness.offers({ a: 0, b: 0, c: 0 });
  expect(harness.places()).toEqual(whole);
  prepare(harness);
  expect(harness.places()).toEqual(["g/1 0@b promised", "g/2 1@c releasing"]);
});

test("a replica on a leaving node serves until its replacement does", () => {
  const harness = running().members({ leaving: ["c"] });
  expect(harness.places()).toEqual(whole);
  harness.offers({ a: 1, b: 1 });
  expect(harness.places()).toEqual([...whole, "g/3 2@a awarded"]);
  harness.promiseAll();
  expect(harness.places()).toContain("g/2 1@c promised");
  harness.report("a", "g/3", 1, "running");
  expect(harness.places()).toEqual(["g/1 0@b promised", "g/3 2@a promised", "g/2 1@c releasing"].toSorted());
});

test("cancelling a drain keeps the replica and releases its replacement", () => {
  const harness = running()
    .members({ leaving: ["c"] })
    .offers({ a: 1, b: 1 })
    .promiseAll();
  harness.members();
  expect(harness.places()).toEqual([...whole, "g/3 2@a releasing"]);
});

test("a replica on a leaving node keeps running if it fits nowhere else, and the reason is reported", () => {
  const harness = running()
    .members({ leaving: ["c"] })
    .offers({ a: 0, b: 0 });
  expect(harness.places()).toEqual(whole);
  expect<unknown>(harness.machine.state?.unplaced.reasons).toEqual([
    "2 nodes: port 80/tcp is taken by nginx",
    "1 node: is leaving the fleet",
  ]);
});

test("an update does not make a blocked drain start replacements repeatedly", () => {
  const harness = running()
    .members({ leaving: ["c"] })
    .offers({ a: 0, b: 0 });
  declare(harness, "web:2");
  const reported = (): number => {
    for (let calls = 0; calls < 5; calls += 1) harness.offers({ a: 0, b: 0 });
    return harness.machine.state?.historyCount ?? 0;
  };
  const before = reported();
  expect(reported()).toBe(before);
  expect(harness.places()).toEqual(whole);
});

test("no second replacement is scheduled if the old replica's node dies during a drain", () => {
  const harness = running()
    .members({ leaving: ["c"] })
    .offers({ a: 1, b: 1 })
    .promiseAll();
  harness.members({ dead: ["c"] });
  expect(harness.places()).toEqual(["g/1 0@b promised", "g/3 2@a promised", "g/2 1@c broken"]);
  expect(harness.takeEffects("call")).toEqual([]);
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

function placed(harness: Harness, place: Place): Harness {
  const spec = { ...specOf(2, "web:1"), place };
  const change = { kind: "declare", spec, templateHash: "web:1", createOnly: false } as const;
  return harness.feed({ kind: "request", requestId: JSON.stringify(place), change });
}

test("new placement rules move only the replicas that violate them, and are sent to the nodes", () => {
  const harness = placed(running().members({ labelsAndTaints: { b: ssd, c: { labels: {}, taints: [] } } }), {
    on: ["disk=ssd"],
  });
  const reported = harness.effects.flatMap((effect) =>
    effect.kind === "inquire" ? [effect.cohort.place] : [],
  );
  expect(reported).toEqual([{ on: ["disk=ssd"] }, { on: ["disk=ssd"] }]);
  expect(harness.pass(options.unfitGraceMs).places()).toEqual(whole);
  harness.offers({ a: 1, b: 0, c: 0 });
  expect(harness.places()).toEqual([...whole, "g/3 2@a awarded"]);
  harness.promiseAll().report("a", "g/3", 1, "running");
  expect(harness.places()).toEqual(["g/1 0@b promised", "g/3 2@a promised", "g/2 1@c releasing"].toSorted());
  expect(harness.machine.state?.history.map(({ cause }) => cause)).toContain("node-c is without disk=ssd");
});

test("a tainted node loses its replicas, unless the taint is removed first", () => {
  const harness = running()
    .members({ labelsAndTaints: { c: { labels: {}, taints: ["gpu"] } } })
    .pass(options.unfitGraceMs);
  expect(harness.offers({ a: 1, b: 1, c: 0 }).places()).toEqual([...whole, "g/3 2@a awarded"]);
  expect(harness.members().places()).toEqual([...whole, "g/3 2@a releasing"]);
});

test("if a node has too many replicas, the lowest slot stays", () => {
  const harness = new Harness(["a", "b", "c"], specOf(2), ["a", "b", "c"])
    .lead()
    .offers({ a: 0, b: 2, c: 0 });
  harness.promiseAll().report("b", "g/1", 1, "running").report("b", "g/2", 1, "running");
  placed(harness, { perNode: 1 }).pass(options.unfitGraceMs);
  expect(harness.offers({ a: 1, b: 0, c: 0 }).places()).toEqual([
    "g/1 0@b promised",
    "g/2 1@b promised",
    "g/3 2@a awarded",
  ]);
});
