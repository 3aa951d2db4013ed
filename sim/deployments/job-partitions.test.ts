/** A job starts each piece of work once, and finishes it, although machines fall silent or are cut off. */
import { afterEach, expect, test } from "bun:test";
import { createRng } from "../../src/core/rng.ts";
import { formatRunWait } from "../../src/format/job-status.ts";
import { specOf, workload } from "../../src/kubernetes/translate/testing/objects.ts";
import { defined } from "../../src/model/assert.ts";
import type { JobSpec } from "../../src/model/jobs/job.ts";
import { minorityWaitMs, silenceWaitMs } from "../../src/model/jobs/run-wait.ts";
import { problemsOfWatched } from "../../src/model/problems/diagnosis.ts";
import { seeds } from "../../test/rounds.ts";
import { templateOf } from "../workloads/profile.ts";
import type { SimulatedNode, World } from "../world/world.ts";
import { Jobs } from "./jobs-fleet.ts";

const minuteMs = 60_000;
const key = { namespace: "default", name: "db" };
const everyMinute = { schedule: "* * * * *" };
const fiveInPairs = { completions: 5, parallel: 2 };
let jobs: Jobs;
let world: World;

afterEach(async () => {
  await world.close();
  expect(world.failures).toEqual([]);
});

async function boot(nodes: number, seed = 1): Promise<void> {
  jobs = new Jobs(seed, nodes, 5_000);
  world = jobs.world;
  await world.boot();
  await world.run(12_000);
}

const agentOf = (node: SimulatedNode) => defined(node.agent, "an agent");
const leader = (): SimulatedNode =>
  defined(
    world.live.find((node) =>
      agentOf(node)
        .cohorts()
        .some(({ isLeader }) => isLeader),
    ),
    "a leader",
  );
const others = (...nodes: readonly SimulatedNode[]) => world.nodes.filter((node) => !nodes.includes(node));
const other = (...nodes: readonly SimulatedNode[]) => defined(others(...nodes)[0], "another node");
const voters = () => {
  const ids = agentOf(leader()).cohorts()[0]?.state?.voters ?? [];
  return world.nodes.filter(({ id }) => ids.includes(id));
};
const ownRuns = async () => (await jobs.runs("db")).filter(({ isOfOtherSide }) => isOfOtherSide !== true);
const startsOfDueTimes = () =>
  [...Map.groupBy(jobs.begun, ({ dueMs }) => dueMs).values()].map(({ length }) => length);
const untilSecond = (second: number) =>
  world.run(minuteMs - ((world.clock.wallMs() - 1_000 * second) % minuteMs));

function cutOff(...some: readonly SimulatedNode[]): void {
  for (const a of some) for (const b of others(...some)) world.net.cut(a.id, b.id);
}

async function cutFor(ms: number, ...some: readonly SimulatedNode[]): Promise<void> {
  cutOff(...some);
  await world.run(ms);
  world.net.healAll();
}

/** Starts one run, and returns the machine of its first attempt. */
async function start(ms: number, job: Partial<JobSpec> = {}, more = {}): Promise<SimulatedNode> {
  await jobs.declare("db", job, [0, ms], more);
  await world.run(5_000);
  const [run] = await jobs.runs("db");
  return defined(
    world.nodes.find(({ id }) => id === run?.nodes[0]),
    "the attempt's node",
  );
}

async function waitSeenBy(node: SimulatedNode): Promise<string | undefined> {
  const view = await world.settle(agentOf(node).deployments.inspect(key), 10_000);
  if (view?.ok !== true) throw new Error(JSON.stringify(view));
  return view.value.wait && formatRunWait(view.value.wait, world.clock.wallMs());
}

async function confirmOff(node: SimulatedNode): Promise<void> {
  expect(await world.settle(agentOf(node).fleet.confirmOff(), 20_000)).toMatchObject({ ok: true });
}

test("a minority shows no wait for an attempt that it runs itself", async () => {
  await boot(3);
  const node = await start(5 * minuteMs);
  cutOff(node);
  await world.run(40_000);
  expect(agentOf(node).cohorts()).toMatchObject([{ isLeader: true }]);
  expect(await waitSeenBy(node)).toBeUndefined();
});

test.each([
  ["3 s", 3_000, 60_000, {}],
  ["a recovery", 40_000, 90_000, {}],
  ["a recovery, with one try", 40_000, 90_000, { tries: 1 }],
  ["the attempt's end", 40_000, 20_000, {}],
  ["the attempt's end, with one try", 40_000, 20_000, { tries: 1 }],
  ["the end of parallel attempts", 70_000, 20_000, { completions: 7, parallel: 3 }],
  ["a recovery, with one try and unstarted completions", 30_000, 45_000, { tries: 1, ...fiveInPairs }],
  ["the attempt's end, with one try and unstarted completions", 70_000, 30_000, { tries: 1, ...fiveInPairs }],
] as const)(
  "an attempt runs once and to its end if its machine is cut off for %s",
  async (_name, cutMs, ms, job) => {
    await boot(3);
    await cutFor(cutMs, await start(ms, job));
    await world.run(2 * minuteMs);
    const count = "completions" in job ? job.completions : 1;
    expect(await ownRuns()).toMatchObject([{ result: "ok", tries: count, completed: count }]);
    expect(jobs.begun).toHaveLength(count);
  },
);

test.each([{}, { guarantee: "exclusive" }])(
  "an attempt that ends while its agent is down is not repeated: %j",
  async (more) => {
    await boot(3);
    const node = await start(8_000, {}, more);
    await world.run(2_500);
    world.killAgent(node);
    await world.run(minuteMs);
    await world.startAgent(node);
    await world.run(30_000);
    expect([await ownRuns(), jobs.begun.length]).toMatchObject([[{ result: "ok" }], 1]);
  },
);

test.each([3, 1])(
  "an attempt runs once if a machine without the log recovers a job with %d tries",
  async (tries) => {
    await boot(5);
    await start(minuteMs, { completions: 5, parallel: 5, tries });
    const node = other(...voters());
    expect(world.running().some((one) => one.node === node)).toBe(true);
    cutOff(node);
    await world.run(30_000);
    expect(agentOf(node).cohorts()).toMatchObject([{ isLeader: true }]);
    world.net.healAll();
    await world.run(minuteMs);
    expect([await ownRuns(), jobs.begun.length]).toMatchObject([[{ result: "ok", tries: 5 }], 5]);
  },
);

test.each([3, 1])(
  "an attempt of a later completion runs once if a machine without the log recovers a job with %d tries",
  async (tries) => {
    await boot(5);
    await start(30_000, { completions: 12, parallel: 5, tries });
    await world.run(30_000);
    const node = other(...voters());
    expect(world.running().some((one) => one.node === node)).toBe(true);
    await cutFor(minuteMs, node);
    await world.run(2 * minuteMs);
    expect((await ownRuns()).map(({ result }) => result)).toEqual(["ok"]);
    expect(jobs.begun.map(({ completion }) => completion).toSorted((a, b) => a - b)).toEqual([
      ...Array(12).keys(),
    ]);
  },
);

test("a recovered run with one try finishes its attempt, and starts no completion that the lost machines may have run", async () => {
  await boot(3);
  const last = await start(minuteMs, { tries: 1, completions: 3, parallel: 1 });
  for (const node of others(last)) world.powerOff(node);
  await world.run(30_000);
  await confirmOff(last);
  await world.run(minuteMs);
  expect([await ownRuns(), jobs.begun.length]).toMatchObject([[{ result: "lost", completed: 1 }], 1]);
});

/** Starts a run on each side of a partition, and heals the partition while both are running. */
async function startOnBothSides(isNewVersion: boolean, side: () => SimulatedNode): Promise<void> {
  await boot(3);
  await start(500);
  await jobs.declare("db", { schedule: "0 0 1 1 *" }, [0, 90_000]);
  await world.run(5_000);
  const alone = side();
  cutOff(alone);
  await world.run(30_000);
  for (const node of [other(alone), alone]) {
    jobs.node = node;
    if (isNewVersion && node === alone) await jobs.declare("db", {}, [0, 80_000]);
    else await world.settle(jobs.api.steerRun(key, { kind: "begin-run" }, { requestId: node.name }), 5_000);
    await world.run(3_000);
  }
  world.net.healAll();
  await world.run(40_000);
  expect(world.running()).toHaveLength(2);
}

test.each([
  ["a run, the leader", false, leader],
  ["a run, a follower", false, () => other(leader())],
  ["a new version, the leader", true, leader],
  ["a new version, a follower", true, () => other(leader())],
])("a merge lets the different runs of both sides finish: %s", async (_name, isNewVersion, side) => {
  await startOnBothSides(isNewVersion, side);
  await world.run(2 * minuteMs);
  expect((await jobs.runs("db")).map(({ result }) => result)).toEqual(["ok", "ok", "ok"]);
  expect([jobs.begun.length, world.running().length]).toEqual([3, 0]);
});

test("ending a run after a merge stops the attempts of both sides", async () => {
  await startOnBothSides(false, leader);
  await world.settle(jobs.api.steerRun(key, { kind: "end-run" }, { requestId: "end" }), 5_000);
  expect(await world.until(() => world.running().length === 0, 15_000)).toBe(true);
});

test("a Kubernetes Job's pod runs once if its machine is cut off for 3 s", async () => {
  await boot(3);
  await cutFor(3_000, await start(minuteMs, defined(specOf(workload({ kind: "Job" })).job, "a job")));
  await world.run(90_000);
  expect([await ownRuns(), jobs.begun.length]).toMatchObject([[{ result: "ok", tries: 1 }], 1]);
});

test("a watch shows the start and the end of a job's wait", async () => {
  await boot(3);
  const node = await start(10 * minuteMs);
  const stop = new AbortController();
  let problems: readonly string[] = [];
  const opened = agentOf(other(node)).watch.open({ kinds: ["deployment"], signal: stop.signal });
  if (!opened.ok) throw new Error(JSON.stringify(opened));
  const watching = (async () => {
    for await (const lines of opened.value)
      for (const line of lines)
        if ("deployment" in line && "is" in line)
          problems = problemsOfWatched(line.is, "steward", { nowMs: world.clock.wallMs() }).map(
            ({ kind }) => kind,
          );
  })();
  cutOff(node);
  expect(await world.until(() => problems.includes("run-waits"), 20_000)).toBe(true);
  world.net.healAll();
  expect(await world.until(() => problems.length === 0, 30_000)).toBe(true);
  stop.abort();
  await world.settle(watching, 1_000);
});

test("a machine that hangs after an award uses up no attempt", async () => {
  await boot(3);
  await jobs.declare("db", { ...everyMinute, tries: 1 }, [0, 500], { place: { on: ["node=n3"] } });
  await untilSecond(59.9);
  jobs.begun.length = 0;
  await world.until(() => (agentOf(leader()).cohorts()[0]?.state?.promises.size ?? 0) > 0, 2_000, 0.1);
  world.stopAgent(world.node(3), 25_000);
  expect(jobs.begun).toEqual([]);
  await world.run(55_000);
  expect([(await ownRuns())[0], jobs.begun.length]).toMatchObject([{ result: "ok", tries: 1 }, 1]);
});

test("a silent attempt is repeated after five minutes, and an election does not restart that wait", async () => {
  await boot(5);
  world.powerOff(await start(minuteMs));
  await world.run(3 * minuteMs);
  expect(await waitSeenBy(leader())).toMatch(
    /^waits up to 2m for \S+, which may still run it; .*--lost-are-off$/,
  );
  await cutFor(4_000, leader());
  await world.run(silenceWaitMs - 3 * minuteMs - 10_000);
  expect(jobs.begun).toHaveLength(1);
  await world.run(20_000);
  expect(jobs.begun).toHaveLength(2);
});

test("an attempt is repeated at once if its machine returns without it, or is confirmed to be off", async () => {
  await boot(3);
  const node = await start(10 * minuteMs);
  world.powerOff(node);
  await world.run(20_000);
  await world.startAgent(node);
  expect(await world.until(() => jobs.begun.length === 2, 15_000)).toBe(true);
  await world.run(5_000);
  const [run] = await ownRuns();
  const second = defined(
    world.nodes.find(({ id }) => id === run?.nodes.at(-1)),
    "a node",
  );
  world.powerOff(second);
  await world.run(20_000);
  await confirmOff(other(second));
  expect(await world.until(() => jobs.begun.length === 3, 5_000)).toBe(true);
});

test("a run-once replica is awaited while its machine is silent", async () => {
  await boot(3);
  const { containers, ...replica } = templateOf("job", 1);
  const container = { ...defined(containers[0], "a container"), command: ["0", "30000"] };
  const spec = {
    ...key,
    replicas: 1,
    template: { ...replica, restart: "never", containers: [container] },
  } as const;
  await world.settle(jobs.api.declare(spec, { requestId: "r", createOnly: true }), 10_000);
  await world.until(() => world.running().length > 0, 5_000, 1);
  const node = defined(world.running()[0]?.node, "a node");
  cutOff(node);
  await world.run(20_000);
  expect(await waitSeenBy(other(node))).toContain(`for ${node.name}, which may still run it`);
  world.net.healAll();
  await world.run(minuteMs);
  expect(jobs.begun).toHaveLength(1);
});

test("elections do not restart a backoff", async () => {
  await boot(3);
  await jobs.declare("db", { backoffMs: 40_000 }, [7, 100]);
  for (let round = 0; round < 3; round++) {
    await world.run(8_000);
    await cutFor(3_000, leader());
  }
  expect(jobs.begun).toHaveLength(1);
  await world.run(12_000);
  expect(jobs.begun).toHaveLength(2);
});

const sides: Readonly<Record<string, readonly [number, () => readonly SimulatedNode[]]>> = {
  "a follower": [3, () => [other(leader())]],
  "the leader": [3, () => [leader()]],
  "two voters of five machines": [
    5,
    () => [
      leader(),
      defined(
        voters().find((one) => one !== leader()),
        "a voter",
      ),
    ],
  ],
  "one machine of two": [2, () => [leader()]],
  "two machines of four": [4, () => [leader(), other(leader())]],
};

test.each(Object.entries(sides))(
  "each due time starts once and succeeds if %s is cut off",
  async (_name, [nodes, side]) => {
    await boot(nodes);
    await jobs.declare("db", everyMinute, [0, 45_000]);
    await world.run(minuteMs);
    await untilSecond(59.8);
    const before = jobs.begun.length;
    await cutFor(2 * minuteMs + 10_000, ...side());
    await world.run(minuteMs + 40_000);
    expect(startsOfDueTimes().slice(before)).toEqual([1, 1, 1, 1]);
    const firstMs = jobs.begun[before]?.dueMs ?? 0;
    const runs = (await jobs.runs("db")).filter(({ dueMs, result }) => dueMs >= firstMs && result === "ok");
    expect(new Set(runs.map(({ dueMs }) => dueMs)).size).toBe(4);
  },
);

test("the last machine starts a user's run at once, and the latest due time after 15 minutes", async () => {
  await boot(3);
  await jobs.declare("db", everyMinute, [0, 500]);
  await jobs.declare("once", { ...everyMinute, tries: 1 }, [0, 500]);
  await untilSecond(20);
  const last = world.node(1);
  for (const node of others(last)) world.powerOff(node);
  await world.run(30_000);
  world.killAgent(last);
  await world.startAgent(last);
  jobs.begun.length = 0;
  await world.run(2 * minuteMs);
  expect(await waitSeenBy(last)).toMatch(/^waits up to 13m for the lost machines, .*--lost-are-off$/);
  expect(await jobs.problems("db")).toBe("run-waits");
  await world.settle(jobs.api.steerRun(key, { kind: "begin-run" }, { requestId: "begin" }), 5_000);
  await world.run(minorityWaitMs - 2 * minuteMs - 5_000);
  expect(jobs.begun).toHaveLength(1);
  await world.run(15_000);
  expect(jobs.begun.map(({ job }) => job)).toEqual(["db", "db"]);
  await confirmOff(last);
  expect(await world.until(() => jobs.begun.some(({ job }) => job === "once"), 70_000)).toBe(true);
});

test("the surviving machine of two runs a user's new version at once", async () => {
  await boot(2);
  await jobs.declare("db", {}, [0, 500]);
  await world.run(15_000);
  world.powerOff(leader());
  await world.run(20_000);
  await jobs.declare("db", {}, [0, 600]);
  expect(await world.until(() => jobs.begun.length === 2, 3_000)).toBe(true);
});

test("a recovered cohort that has merged goes on in a later even split", async () => {
  await boot(2);
  await jobs.declare("db", everyMinute, [0, 500]);
  await world.run(15_000);
  const first = leader();
  world.powerOff(first);
  await world.run(20_000);
  await world.startAgent(first);
  await world.run(minuteMs);
  await untilSecond(20);
  jobs.begun.length = 0;
  await cutFor(3 * minuteMs, first);
  expect(startsOfDueTimes()).toEqual([1, 1, 1]);
});

test.each(seeds(2, 30))("seed %d: random cuts repeat no work and stop no attempt", async (seed) => {
  const rng = createRng(seed);
  const count = 2 + (seed % 5);
  await boot(count, seed);
  await jobs.declare("brief", everyMinute, [0, 500]);
  await jobs.declare("long", everyMinute, [0, 40_000]);
  await jobs.declare("once", { ...everyMinute, tries: 1 }, [0, 40_000]);
  await jobs.declare("migration", {}, [0, 150_000]);
  await jobs.declare("parts", { completions: 8, parallel: 3 }, [0, 45_000]);
  await jobs.declare("parts-once", { completions: 8, parallel: 3, tries: 1 }, [0, 45_000]);
  await world.run(15_000);
  for (let round = 0; round < 3; round++) {
    const ranked = world.nodes
      .map((node) => ({ node, rank: rng.next() }))
      .toSorted((a, b) => a.rank - b.rank);
    const side = ranked.slice(0, 1 + Math.floor(rng.next() * (count >> 1))).map(({ node }) => node);
    await cutFor(2_000 + rng.next() * 90_000, ...side);
    await world.run(30_000 + rng.next() * 20_000);
  }
  await world.run(2 * minuteMs);
  const starts = jobs.begun.map(({ job, dueMs, completion }) => `${job} ${dueMs} ${completion}`);
  expect(starts.filter((one, at) => starts.indexOf(one) !== at)).toEqual([]);
  for (const name of new Set(jobs.begun.map(({ job }) => job))) {
    const runs = await jobs.runs(name);
    const succeeded = new Set(runs.filter(({ result }) => result === "ok").map(({ dueMs }) => dueMs));
    const latestMs = world.clock.wallMs() - minuteMs;
    const begun = jobs.begun.filter(({ job, dueMs }) => job === name && dueMs < latestMs);
    const listed = begun.filter(({ dueMs }) => runs.some((run) => run.dueMs === dueMs));
    expect(
      listed.filter(({ dueMs }) => !succeeded.has(dueMs)),
      JSON.stringify(runs),
    ).toEqual([]);
    expect(succeeded.size, name).toBeGreaterThan(0);
  }
});
