/** A job with `tries: 1` runs exactly once, although a planned operation meets the start of its try. */
import { expect, test } from "bun:test";
import { jobDefaults } from "../../src/model/jobs/job.ts";
import { isOver } from "../../src/model/storage/volume-move.ts";
import { isLong, seeds } from "../../test/rounds.ts";
import { timeShutdown } from "../fleet/reboot-harness.ts";
import { ask } from "../storage/copy-commands.ts";
import { data, key } from "../storage/one-volume.ts";
import { JobFleet, jobKey, type Layout, type Step } from "./planned-work-fleet.ts";

/** Begins an operation. If it takes the node away, returns a function that ends the absence. */
type Operation = (rig: JobFleet) => Promise<(() => Promise<void>) | void>;

function absence(stop: "shutDown" | "stopForRestart", forMs: number): Operation {
  return async ({ fleet: { world }, node }) => {
    const stopped = world[stop](node).then(() => world.clock.now());
    return async () => {
      const sinceMs = (await world.settle(stopped, 200_000)) ?? Number.NaN;
      await world.run(Math.max(0, sinceMs + forMs - world.clock.now()));
      await world.startAgent(node);
    };
  };
}

const operations = {
  // For a replicated volume, a move is a switch to the other copy.
  move: ({ fleet, layout }) =>
    fleet.request((agent) =>
      agent.moves.begin(layout === "guest" ? key : { namespace: key.namespace, volume: data.volume }, {}),
    ),
  drain: ({ fleet, node }) => fleet.request((agent) => agent.fleet.availabilities.set(node.name, "draining")),
  leave: async ({ fleet, node }) => fleet.world.leave(node),
  reboot: absence("shutDown", 40_000),
  upgrade: absence("stopForRestart", 30_000),
  update: ({ fleet, job }) => fleet.declare({ ...job, template: { ...job.template, stopTimeoutMs: 1_234 } }),
  restore: async ({ fleet, node }) => {
    const id = "1".padStart(16, "0");
    node.volumes.snapshots.set(id, {
      volumes: new Map([[data.volume, new Map([["old", "x"]])]]),
      record: { id, of: key, name: id, atMs: 0, volumes: [data.volume], bytes: 1 },
    });
    const snapshot = { namespace: key.namespace, node: node.id, id };
    await ask(fleet, (agent) => agent.snapshots.restore({ snapshot, into: key, replace: true }, {}));
  },
} satisfies Record<string, Operation>;

const replicated = ["guest", "shared replicated"] as const;
const table: readonly (readonly [keyof typeof operations, readonly Layout[]])[] = [
  ["move", ["plain", ...replicated]],
  ["drain", ["no volume", "plain", ...replicated]],
  ["leave", ["no volume", ...replicated]],
  ["reboot", ["no volume", "plain", ...replicated]],
  ["upgrade", ["no volume", "plain"]],
  ["update", ["plain"]],
  ["restore", ["plain", ...replicated]],
];
const guarantees = isLong ? [undefined, "exclusive" as const] : [undefined];
const rows = table.flatMap(([name, layouts]) =>
  layouts.flatMap((layout) => guarantees.map((guarantee) => ({ name, layout, guarantee }))),
);

for (const { name, ...setup } of rows) {
  const title = [name, setup.layout, setup.guarantee ?? []].flat().join(", ");
  const operation: Operation = operations[name];

  // A node that has left cannot report that it did not get an award.
  const steps: Step[] = name === "leave" ? ["response", "create"] : ["award", "response", "create"];

  test.each(steps)(`${title}: a try that waits at its %s runs once`, async (step) => {
    await using rig = await JobFleet.start(setup);
    const resume = await rig.beginRunUntil(step);
    const finish = await operation(rig);
    await rig.fleet.world.run(8_000);
    resume();
    await finish?.();
    expect(await rig.faults()).toEqual([]);
  });

  test.each(seeds(1, 20))(`${title}: a run that is due meanwhile runs once (seed %i)`, async (seed) => {
    await using rig = await JobFleet.start({ ...setup, seed });
    const { world } = rig.fleet;
    const finish = await operation(rig);
    await world.run(2 ** (world.rng.next() * 13));
    await rig.beginRun();
    await finish?.();
    expect(await rig.faults()).toEqual([]);
  });
}

test("a move that commits before the source has refused the award costs no try", async () => {
  await using rig = await JobFleet.start({ layout: "plain" });
  const { fleet, node: source } = rig;
  const resume = await rig.beginRunUntil("award");
  await operations.move(rig);
  await fleet.until("the end of the move", async () =>
    (await ask(fleet, (agent) => agent.moves.list(source.id))).moves.every(isOver),
  );
  expect(await rig.runs()).toMatchObject([{ result: "working", tries: 0 }, { result: "ok" }]);
  resume();
  expect(await rig.faults()).toEqual([]);
  expect(fleet.primary).not.toBe(source);
  expect((await rig.runs())[0]).toMatchObject({ result: "ok", tries: 1, nodes: [fleet.primary.id] });
  const history = fleet.world
    .node(1)
    .agent?.cohorts()
    .find(({ state }) => state?.job)?.state?.history;
  expect(history?.map(({ kind }) => kind).join()).toContain("awarded,moving,moved,refused,awarded,promised");
});

test.each(["plain", "no volume"] as const)(
  "a try does not wait for a node that stays off: %s",
  async (layout) => {
    await using rig = await JobFleet.start({ layout });
    const { fleet, node } = rig;
    const resume = await rig.beginRunUntil("create");
    const stopped = fleet.world.shutDown(node);
    await fleet.world.run(500);
    resume();
    await fleet.world.settle(stopped, 60_000);
    await fleet.world.run(10_000);
    expect(rig.starts).toBe(layout === "plain" ? 0 : 1);
    expect((await fleet.view(jobKey))?.replicas).toEqual([]);
    await fleet.world.startAgent(node);
    expect(await rig.faults()).toEqual([]);
  },
);

test("a try is lost if its node shuts down without a response, and does not return", async () => {
  await using rig = await JobFleet.start({ layout: "no volume" });
  const { world } = rig.fleet;
  await rig.beginRunUntil("award");
  await world.settle(world.shutDown(rig.node), 60_000);
  await world.run(30_000);
  expect((await rig.runs())[0]).toMatchObject({ result: "working" });
  world.skip(15 * 60_000);
  await world.run(30_000);
  expect((await rig.runs())[0]).toMatchObject({ result: "lost", tries: 1 });
});

test.each(["move", "reboot", "leave"] as const)(
  "a try that a %s has stopped does not run again",
  async (name) => {
    await using rig = await JobFleet.start({ layout: "shared replicated" });
    rig.workMs = 60_000;
    // The leader resends the award, and gets the first response only after the try has been stopped.
    const resume = await rig.beginRunUntil("response");
    await rig.fleet.until("the start", () => rig.starts === 1);
    const finish = await (operations[name] as Operation)(rig);
    await rig.fleet.world.run(8_000);
    resume("awards first");
    await finish?.();
    expect(await rig.faults()).toEqual([]);
    expect((await rig.runs())[0]?.result).not.toBe("ok");
  },
);

test.each(["award", "response"] as const)(
  "a replica with `restart: never` runs once, although a move overtakes its %s",
  async (step) => {
    await using rig = await JobFleet.start({ layout: "plain" });
    const { job: _job, ...spec } = { ...rig.job, name: `once-${jobKey.name}` };
    const resume = await rig.beginRunUntil(step, () => rig.fleet.declare(spec));
    await operations.move(rig);
    await rig.fleet.world.run(8_000);
    resume();
    await rig.fleet.shows('"phase":"completed"', spec);
    await rig.fleet.world.run(10_000);
    expect(rig.starts).toBe(1);
  },
);

test.each(["award", "create"] as const)(
  "an update of a job without a schedule replaces a run that waits at its %s",
  async (step) => {
    await using rig = await JobFleet.start({ layout: "plain" });
    const declare = (stopTimeoutMs: number): Promise<void> =>
      rig.fleet.declare({
        ...rig.job,
        job: { ...jobDefaults, tries: 1 },
        template: { ...rig.job.template, stopTimeoutMs },
      });
    const resume = await rig.beginRunUntil(step, () => declare(1_000));
    await declare(2_000);
    await rig.fleet.world.run(1_000);
    resume();
    expect(await rig.faults()).toEqual([]);
    expect((await rig.runs())[1]).toMatchObject({ result: "ended", tries: 0 });
  },
);

test.each(["response", "create"] as const)(
  "a try that waits at its %s does not delay a shutdown of all nodes, and runs once",
  async (step) => {
    await using rig = await JobFleet.start({ layout: "plain" });
    const { world } = rig.fleet;
    const resume = await rig.beginRunUntil(step);
    world.clock.at(world.clock.now() + 1_500, resume);
    expect(await timeShutdown(world, ...world.nodes)).toBeLessThan(5_000);
    for (const node of world.nodes) await world.startAgent(node);
    expect(await rig.faults()).toEqual([]);
  },
);

test("an exclusive try that is refused survives a change of the leader", async () => {
  await using rig = await JobFleet.start({ layout: "plain", guarantee: "exclusive" });
  const { world } = rig.fleet;
  const resume = await rig.beginRunUntil("award");
  await operations.move(rig);
  await world.run(3_000);
  await world.settle(world.stopForRestart(world.node(1)), 30_000);
  await world.startAgent(world.node(1));
  resume();
  expect(await rig.faults()).toEqual([]);
});
