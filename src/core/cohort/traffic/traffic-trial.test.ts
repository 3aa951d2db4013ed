/** Releases under traffic, played against the real leader. */
import { expect, test } from "bun:test";
import { defined } from "../../../model/assert.ts";
import { createRng, type Rng } from "../../rng.ts";
import { endpointsOf } from "../endpoints.ts";
import { ReleaseModel, type Scenario } from "../testing/release-model.ts";

const pick = <T>(rng: Rng, ...choices: T[]): T => defined(choices[rng.int(choices.length)], "a choice");
const never = () => 0;
const broken: Scenario = { rate: () => 20, errors: ({ isNew }) => Number(isNew) };
const failureOf = (model: ReleaseModel) => model.state.rollout?.failure?.cause;

function shapeOf(rng: Rng): Omit<Scenario, "rate" | "errors"> {
  const replicas = pick(rng, 1, 1, 2, 2, 3, 5, 10);
  return {
    seed: rng.int(2 ** 31),
    replicas,
    machines: pick(rng, 1, 3, 5),
    hasProbe: pick(rng, true, false),
    hasData: replicas === 1 && pick(rng, true, false),
  };
}

/** Returns a good release. Its traffic is steady, sparse or bursty, and its errors do not depend on the version. */
function goodRelease(seed: number): Scenario {
  const rng = createRng(seed);
  const shape = shapeOf(rng);
  const usual = pick(rng, 0.05, 0.3, 1, 2, 5, 20, 60);
  const [everyMs, burstMs, factor] = [4_000 + rng.int(20_000), 500 + rng.int(3_000), pick(rng, 1, 1, 5, 20)];
  const noise = pick(rng, 0, 0.001, 0.01, 0.05, 0.2, 0.6);
  // An outage hits both versions. With data, the old replica stops first, so the outage must begin earlier.
  const outageAt = pick(
    rng,
    Infinity,
    Infinity,
    -20_000 + rng.int(10_000),
    shape.hasData ? -10_000 : rng.int(1_000),
  );
  const [outageMs, outageShare] = [pick(rng, 2_000, 10_000, Infinity), pick(rng, 0.3, 1)];
  const roughMs = pick(rng, 0, 0, 1_000);
  return {
    ...shape,
    rate: (atMs) => Math.min(200, (atMs + 60_000) % everyMs < burstMs ? usual * factor : usual),
    errors: ({ atMs, ageMs }) => {
      const isOut = atMs >= outageAt && atMs < outageAt + outageMs;
      return Math.max(noise, isOut ? outageShare : 0, ageMs < roughMs ? 0.3 : 0);
    },
  };
}

const firstSeeds = Array.from({ length: 10 }, (_, index) => 1 + 100 * index);

/** The good releases that failed, in all parts of the test. */
const failed: number[] = [];

test.each(firstSeeds)(
  "at most one of 1,000 good releases fails, and none takes 15 s longer (from seed %d)",
  (first) => {
    for (let seed = first; seed < first + 100; seed++) {
      const scenario = goodRelease(seed);
      const model = new ReleaseModel(scenario).finish();
      if (failureOf(model) !== undefined) failed.push(seed);
      if (seed % 5 !== 0) continue;
      const idle = new ReleaseModel({ ...scenario, rate: never }).finish();
      expect(model.atMs - idle.atMs).toBeLessThanOrEqual(15_000);
    }
    expect(failed.slice(1)).toEqual([]);
  },
);

test.each(firstSeeds)(
  "100 releases from seed %d that fail half of 5 requests a second are caught in time",
  (first) => {
    const missed: number[] = [];
    for (let seed = first; seed < first + 100; seed++) {
      const rng = createRng(seed);
      const noise = pick(rng, 0, 0.01, 0.03);
      const model = new ReleaseModel({
        ...shapeOf(rng),
        rate: () => 5,
        errors: ({ isNew }) => (isNew ? 0.5 : noise),
      });
      model.run(30_000, () => model.works || failureOf(model) !== undefined);
      if (failureOf(model) === undefined) missed.push(seed);
    }
    expect(missed).toEqual([]);
  },
);

test.each([1, 2, 3, 10])(
  "a broken release of %d replicas is rolled back before an old replica stops",
  (replicas) => {
    const model = new ReleaseModel({ ...broken, replicas });
    const old = [...model.state.promises.keys()];
    expect(failureOf(model.finish())).toMatch(
      /^(\d+) of \1 requests failed, against 0 of \d+ in the previous version$/,
    );
    model.run(30_000 - model.atMs);
    expect([...model.state.promises.keys()]).toEqual(old);
    expect(model.errors / model.requests).toBeLessThan(0.15);
  },
);

test("a broken release with data is paused, also under a new leader, until a fix comes", () => {
  let isFixed = false;
  const model = new ReleaseModel({
    ...broken,
    replicas: 1,
    hasData: true,
    errors: ({ isNew }) => Number(isNew && !isFixed),
  });
  expect(model.finish().atMs).toBeLessThan(10_000);
  model.harness.lead();
  expect(model.run(60_000).state.rollout).toMatchObject({ isPaused: true, isUnderWay: true });
  expect(model.serving).toEqual(["web:2"]);
  isFixed = true;
  expect(failureOf(model.release("web:3").finish())).toBeUndefined();
  expect(model.serving).toEqual(["web:3"]);
});

test.each(["pause", "wait"] as const)(
  "with onFailure %s, no old replica stops after the failure",
  (onFailure) => {
    const model = new ReleaseModel({ ...broken, update: { onFailure } }).finish().run(60_000);
    expect(model.serving).toEqual(["web:1", "web:1", "web:2"]);
    expect(model.state.rollout?.isPaused).toBe(true);
  },
);

test("a resumed version is judged anew", () => {
  const errors: Scenario["errors"] = ({ isNew, atMs }) => Number(isNew && atMs < 20_000);
  const model = new ReleaseModel({ ...broken, errors, update: { onFailure: "pause" } }).run(25_000);
  expect(failureOf(model)).toBeDefined();
  model.harness.feed({ kind: "request", requestId: "resume", change: { kind: "resume" } });
  expect(failureOf(model.finish())).toBeUndefined();
  expect(model.serving).toEqual(["web:2", "web:2"]);
});

test.each(["web:2", "web:3"])("a failed version does not excuse %s after it", (image) => {
  const model = new ReleaseModel({ ...broken, replicas: 1, update: { order: "stop-first" } }).finish();
  expect(failureOf(model.run(10_000).release(image).finish())).toContain("against 0 of");
});

test.each<[string, Scenario]>([
  ["watchTraffic is false", { ...broken, update: { watchTraffic: false } }],
  ["the traffic has ended", { ...broken, rate: (atMs) => (atMs < -12_000 ? 100 : 0) }],
])("a release is neither judged nor delayed if %s", (_, scenario) => {
  const model = new ReleaseModel(scenario).finish();
  expect(model.serving).toEqual(["web:2", "web:2"]);
  const off = new ReleaseModel({ rate: never, errors: never, update: { watchTraffic: false } });
  expect(model.atMs).toBe(off.finish().atMs);
});

test("a release is not judged while a node of protocol 6 is in the fleet", () => {
  const model = new ReleaseModel(broken);
  model.harness.feed({
    kind: "members",
    alive: [
      {
        id: "a",
        name: "a",
        free: { cpuMillis: 1_000, memoryBytes: 1_000 },
        isLeaving: false,
        isClosed: false,
      },
    ],
    suspect: [],
    dead: [{ id: "b", name: "b", protocol: 6 }],
  });
  expect(failureOf(model.finish())).toBeUndefined();
});

test("an outage after the last old replica has stopped fails no version that has passed", () => {
  const model = new ReleaseModel({
    rate: () => 50,
    errors: ({ atMs }) => Number(atMs > 8_000),
    update: { watchMs: 1 },
  });
  expect(model.run(8_000).serving).toEqual(["web:2", "web:2"]);
  expect(failureOf(model.finish())).toBeUndefined();
});

test("a resumed version with data fails again", () => {
  const model = new ReleaseModel({ ...broken, replicas: 1, hasData: true }).run(60_000);
  model.harness.feed({ kind: "request", requestId: "resume", change: { kind: "resume" } });
  expect(failureOf(model)).toBeUndefined();
  expect(failureOf(model.finish())).toContain("against 0 of");
});

test.each([
  ["a gap of 10 s", 11_000, {}],
  ["a gap that outlasts the wait of a watched version", 30_000, { watchMs: 60_000 }],
])("a broken version does not pass by %s in the reports", (_, toMs, update) => {
  const isSilent = (atMs: number) => atMs > 750 && atMs < toMs;
  const model = new ReleaseModel({ ...broken, replicas: 1, hasData: true, machines: 5, isSilent, update });
  expect(failureOf(model.finish())).toBeDefined();
});

test("a new leader judges the replicas that still run side by side", () => {
  const model = new ReleaseModel({ ...broken, rate: () => 6, replicas: 5 }).run(1_500);
  model.harness.lead();
  expect(failureOf(model.finish())).toBeDefined();
});

test("a version that was replaced before its verdict does not excuse the next one", () => {
  const model = new ReleaseModel({ ...broken, replicas: 1, hasData: true }).run(4_000);
  expect(failureOf(model)).toBeUndefined();
  expect(failureOf(model.release("web:3").finish())).toContain("against 0 of");
});

test("a broken fix is caught after a long pause", () => {
  const model = new ReleaseModel({ ...broken, rate: () => 5, replicas: 1, hasData: true }).run(900_000);
  expect(failureOf(model.release("web:3").finish())).toContain("against 0 of");
});

test("the errors of a replica whose node does not respond are not its version's", () => {
  const model = new ReleaseModel({ ...broken, replicas: 1, hasData: true }).run(1_500);
  expect(model.serving).toEqual(["web:2"]);
  model.harness.feed({ kind: "members", alive: [], suspect: [{ id: "a", name: "a" }], dead: [] });
  expect(failureOf(model.run(20_000))).toBeUndefined();
});

test("a paused version gets no connections beside old replicas, until it is resumed", () => {
  const listed = ({ state }: ReleaseModel) => endpointsOf(state).replicas.map(({ replica }) => replica);
  const model = new ReleaseModel({ ...broken, update: { onFailure: "wait" } }).finish();
  expect(listed(model)).toEqual([0, 1]);
  model.harness.feed({ kind: "request", requestId: "resume", change: { kind: "resume" } });
  expect(listed(model)).toEqual([0, 1, 2]);
  expect(listed(new ReleaseModel({ ...broken, replicas: 1, hasData: true }).finish())).toEqual([0]);
});

test("the problem of failing requests ends with the update that repairs them, and only then", () => {
  const percentAfter = (errors: Scenario["errors"]) => {
    const model = new ReleaseModel({ ...broken, replicas: 1, hasData: true, errors }).run(60_000);
    expect(model.harness.machine.watchedFacts.failingPercent).toBe(100);
    return model.release("web:3").run(10_000).harness.machine.watchedFacts.failingPercent;
  };
  expect(percentAfter(({ isNew, atMs }) => Number(isNew && atMs < 60_000))).toBeUndefined();
  expect(percentAfter(broken.errors)).toBe(100);
});
