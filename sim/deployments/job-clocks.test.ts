/** Deadlines, expiry and schedules of jobs under wrong wall clocks. */
import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import type { SimulatedNode } from "../world/world.ts";
import { Jobs } from "./jobs-fleet.ts";

const [minuteMs, hourMs, dayMs, yearMs] = [60_000, 3_600_000, 86_400_000, 365 * 86_400_000];
const hangs = [0, 10 * yearMs];
const succeeds = [0, 1_000];

class Fleet extends Jobs {
  static async start(nodes: number, skewMs = 0): Promise<Fleet> {
    const fleet = new Fleet(1, nodes);
    fleet.setClocks(skewMs);
    await fleet.world.boot();
    return fleet;
  }

  get leader(): SimulatedNode {
    const leads = ({ agent }: SimulatedNode): boolean => agent?.cohorts()[0]?.isLeader === true;
    return defined(this.world.live.find(leads), "a leader");
  }

  setClocks(skewMs: number): void {
    for (const node of this.world.nodes) node.skewMs = skewMs;
  }

  async restartAgents(skewMs = 0): Promise<void> {
    for (const node of this.world.nodes) this.world.killAgent(node);
    this.setClocks(skewMs);
    for (const node of this.world.nodes) await this.world.startAgent(node);
    await this.world.run(35_000);
  }

  async pass(ms: number): Promise<void> {
    this.world.skip(ms - 5_000);
    await this.world.run(5_000);
  }

  async results(): Promise<string> {
    const runs = (await this.runs("job")).toSorted((a, b) => a.number - b.number);
    return runs.map(({ result }) => result).join();
  }

  async exists(): Promise<boolean> {
    return (await this.world.settle(this.api.list(undefined), 5_000))?.length === 1;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.world.close();
    expect(this.world.failures).toEqual([]);
  }
}

test("a run is dated by the corrected clock", async () => {
  await using fleet = await Fleet.start(1, -hourMs);
  await fleet.declare("job", {}, [0, 10_000]);
  await fleet.world.run(5_000);
  fleet.setClocks(0);
  await fleet.world.run(10_000);
  expect(fleet.world.clock.wallMs() - ((await fleet.runs("job"))[0]?.endedMs ?? 0)).toBeLessThan(10_000);
});

test.each([-yearMs, yearMs])("a deadline passes on time after a correction by %d ms", async (skewMs) => {
  await using fleet = await Fleet.start(1, skewMs);
  await fleet.declare("job", { deadlineMs: 10 * minuteMs }, hangs);
  await fleet.world.run(5_000);
  fleet.setClocks(0);
  await fleet.pass(9 * minuteMs);
  expect(await fleet.results()).toBe("working");
  await fleet.pass(minuteMs);
  expect(await fleet.results()).toBe("failed");
});

test("a deadline passes on time under a new leader, though the first one's clock was behind", async () => {
  await using fleet = await Fleet.start(3);
  fleet.world.node(1).skewMs = -hourMs;
  await fleet.declare("job", { deadlineMs: minuteMs }, hangs);
  await fleet.world.run(15_000);
  expect(fleet.leader.skewMs).toBe(-hourMs);
  fleet.world.powerOff(fleet.leader);
  await fleet.world.run(40_000);
  expect(await fleet.results()).toBe("working");
  await fleet.world.run(10_000);
  expect(await fleet.results()).toBe("failed");
});

test("a deadline includes the time before a restart of the agent", async () => {
  await using fleet = await Fleet.start(1);
  await fleet.declare("job", { deadlineMs: 2 * minuteMs }, hangs);
  await fleet.world.run(minuteMs);
  await fleet.restartAgents();
  expect(await fleet.results()).toBe("working");
  await fleet.world.run(27_000);
  expect(await fleet.results()).toBe("failed");
});

test("a time limit keeps its rest when the agent restarts after a correction", async () => {
  await using fleet = await Fleet.start(1, -hourMs);
  await fleet.declare("job", { timeLimitMs: 2 * minuteMs, tries: 1 }, hangs);
  await fleet.world.run(30_000);
  fleet.setClocks(0);
  await fleet.world.run(30_000);
  await fleet.restartAgents();
  expect(await fleet.results()).toBe("working");
  await fleet.world.run(40_000);
  expect(await fleet.results()).toBe("failed");
});

test("a finished job expires after three days with daily restarts and wrong clocks", async () => {
  await using fleet = await Fleet.start(1);
  await fleet.declare("job", { expireAfterMs: 3 * dayMs }, succeeds);
  await fleet.world.run(5_000);
  for (const skewMs of [yearMs, -yearMs, 0]) {
    await fleet.restartAgents(skewMs);
    expect(await fleet.exists()).toBe(true);
    await fleet.pass(dayMs);
  }
  await fleet.world.run(5_000);
  expect(await fleet.exists()).toBe(false);
});

test("a run dated a year ahead takes no later run with it", async () => {
  await using fleet = new Fleet(1, 2);
  fleet.setClocks(yearMs);
  await fleet.world.boot();
  await fleet.declare("job", { schedule: "@yearly", expireAfterMs: minuteMs }, succeeds);
  const begin = async (requestId: string): Promise<void> => {
    const change = fleet.api.change(
      { namespace: "default", name: "job" },
      { requestId },
      { kind: "begin-run" },
    );
    expect(await fleet.world.settle(change, 5_000)).toMatchObject({ ok: true });
    await fleet.world.run(35_000);
  };
  const isExpired = () =>
    fleet.leader.agent?.cohorts()[0]?.state?.job?.runs.map((run) => run.isExpired === true);
  await begin("first");
  fleet.setClocks(0);
  await begin("second");
  expect(isExpired()).toEqual([true, false]);
  await fleet.world.run(35_000);
  expect(isExpired()).toEqual([true, true]);
});

test.each([dayMs, yearMs])("a schedule continues after a clock was %d ms ahead", async (skewMs) => {
  await using fleet = await Fleet.start(1);
  await fleet.declare("job", { schedule: "* * * * *" }, succeeds);
  await fleet.world.run(5_000);
  fleet.setClocks(skewMs);
  await fleet.world.run(70_000);
  fleet.setClocks(0);
  await fleet.world.run(3 * minuteMs);
  expect(await fleet.results()).toBe("missed,ok,ok,ok");
});

test("a boot in 1970 does not repeat the last scheduled run, and the next one is on time", async () => {
  await using fleet = await Fleet.start(1);
  await fleet.declare("job", { schedule: "@daily" }, succeeds);
  await fleet.world.run(5_000);
  await fleet.pass(dayMs);
  await fleet.restartAgents(-fleet.world.clock.wallMs());
  fleet.setClocks(0);
  await fleet.world.run(2 * minuteMs);
  expect(await fleet.results()).toBe("ok");
  await fleet.pass(dayMs);
  expect(await fleet.results()).toBe("ok,ok");
});

test("while one of three voters is down, a clock that is a day behind does not move the schedule", async () => {
  await using fleet = await Fleet.start(3);
  const startMs = fleet.world.clock.wallMs();
  await fleet.declare("job", { schedule: "* * * * *" }, succeeds);
  await fleet.world.run(minuteMs);
  const [down, wrong] = fleet.world.nodes.filter((node) => node !== fleet.leader);
  fleet.world.powerOff(defined(down, "a follower"));
  defined(wrong, "a follower").skewMs = -dayMs;
  await fleet.world.run(2 * minuteMs);
  const minutes = fleet.begun.map(({ dueMs }) => Math.ceil((dueMs - startMs) / minuteMs));
  expect(minutes).toEqual([1, 2, 3]);
});
