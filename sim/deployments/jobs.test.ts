/**
 * Jobs on the real agent. Each due time has a run or is listed as skipped or missed, despite partitions, node
 * failures and wrong clocks.
 */
import { afterAll, expect, test } from "bun:test";
import { createRng } from "../../src/core/rng.ts";
import { defined } from "../../src/model/assert.ts";
import type { JobSpec } from "../../src/model/jobs/job.ts";
import { isLong, seeds } from "../../test/rounds.ts";
import { checkDueTimes, type DueTimeOutcome } from "../checkers/due-times.ts";
import type { SimulatedNode } from "../world/world.ts";
import { Jobs } from "./jobs-fleet.ts";

const minuteMs = 60_000;

test("a job honours tries, completions and its time limit, keeps its output, and holds no promise when idle", async () => {
  const jobs = new Jobs(1, 3);
  const { world } = jobs;
  try {
    await world.boot();
    await jobs.declare("fails", { tries: 2 }, [7, 500]);
    await jobs.declare("many", { completions: 5, parallel: 2 }, [0, 500]);
    await jobs.declare("hangs", { tries: 1, timeLimitMs: 2_000 }, [0, 600_000]);
    await world.run(8_000);
    expect(await jobs.runs("fails")).toMatchObject([{ result: "working", tries: 1 }]);
    await world.run(8_000);
    expect(await jobs.runs("fails")).toMatchObject([
      { result: "failed", tries: 2, exitCode: 7, output: "at work\n" },
    ]);
    expect(await jobs.runs("many")).toMatchObject([{ result: "ok", tries: 5, completed: 5 }]);
    expect(await jobs.runs("hangs")).toMatchObject([
      { result: "failed", reason: "reached its time limit of 2 s" },
    ]);
    const held = await world.settle(defined(world.live[0]?.agent, "an agent").fleet.promises("fleet"), 5_000);
    expect([held?.promises, world.failures]).toEqual([[], []]);
  } finally {
    await world.close();
  }
});

test("a due time without a success needs attention until the next success, whatever the cause", async () => {
  const jobs = new Jobs(1, 1);
  const { world } = jobs;
  const schedule = "* * * * *";
  const elsewhere = { place: { on: ["disk=none"] } };
  const names = ["late", "replaced", "skipped", "waits"];
  const kinds = (): Promise<readonly string[]> => Promise.all(names.map((name) => jobs.problems(name)));
  try {
    await world.boot();
    await jobs.declare("late", { schedule, startWithinMs: 1_000 }, [0, 500], elsewhere);
    await jobs.declare("replaced", { schedule, overlap: "replace" }, [0, 150_000]);
    await jobs.declare("skipped", { schedule }, [0, 150_000]);
    await jobs.declare("waits", { schedule, overlap: "wait" }, [0, 150_000]);
    expect(await kinds()).toEqual(["", "", "", ""]);
    await world.run(2 * minuteMs - (world.clock.wallMs() % minuteMs) + 20_000);
    expect(await kinds()).toEqual(["run-missed", "run-missed", "run-overdue", "run-overdue"]);

    await jobs.declare("late", { schedule, startWithinMs: 1_000 }, [0, 500], { ...elsewhere, replicas: 0 });
    expect(await jobs.problems("late")).toBe("");
    for (const name of names) await jobs.declare(name, { schedule }, [0, 500]);
    expect(await jobs.problems("late")).toBe("run-missed");
    await world.run(3 * minuteMs);
    expect([await kinds(), world.failures]).toEqual([["", "", "", ""], []]);
  } finally {
    await world.close();
  }
});

test("a schedule that waits for another deployment needs attention after 15 minutes", async () => {
  const jobs = new Jobs(1, 1);
  const { world } = jobs;
  try {
    await world.boot();
    await jobs.declare("copy", { schedule: "@daily" }, [0, 500], { after: { "default/db": "ready" } });
    expect(await jobs.problems("copy")).toBe("");
    expect(await jobs.problems("copy", 16 * minuteMs)).toBe("awaits");
  } finally {
    await world.close();
  }
});

interface Kind {
  readonly job: Partial<JobSpec>;
  /** Run time of the job's process. */
  readonly ms: number;
  readonly isExclusive?: true;
  /** The job's due times, in minutes after the daylight saving change. Undefined means every minute. */
  readonly minutes?: { readonly spring: readonly number[]; readonly autumn: readonly number[] };
}

const fewKinds: Readonly<Record<string, Kind>> = {
  plain: { job: {}, ms: 15_000 },
  brief: { job: {}, ms: 500 },
  once: { job: { tries: 1 }, ms: 15_000 },
  sole: { job: {}, ms: 15_000, isExclusive: true },
  strict: { job: { tries: 1 }, ms: 500, isExclusive: true },
  skips: { job: {}, ms: 80_000, isExclusive: true },
  waits: { job: { overlap: "wait", startWithinMs: 30_000 }, ms: 80_000 },
  replaces: { job: { overlap: "replace" }, ms: 80_000, isExclusive: true },
  overlaps: { job: { concurrentRuns: 2, deadlineMs: 100_000, expireAfterMs: 20_000 }, ms: 80_000 },
  // In spring these times do not exist, and in autumn they exist twice.
  night: { job: { schedule: "1,2,59 2 * * *" }, ms: 500, minutes: { spring: [0], autumn: [-1] } },
  dawn: { job: { schedule: "1,3 3 * * *" }, ms: 500, minutes: { spring: [1, 3], autumn: [] } },
};

/**
 * A fleet costs more to simulate than its jobs, and each job has its own voters, so the long run repeats each
 * kind of job.
 */
const kinds = Object.fromEntries(
  Object.entries(fewKinds).flatMap(([name, kind]) =>
    Array.from({ length: isLong ? 4 : 1 }, (_, copy) => [`${name}-${copy}`, kind] as const),
  ),
);

const fates: DueTimeOutcome[] = [];
afterAll(() => {
  const counts = [...Map.groupBy(fates, (fate) => fate)].map(([fate, all]) => `${all.length} ${fate}`);
  if (isLong) console.log(`${fates.length} due times: ${counts.join(", ")}`);
});

test.each(seeds(1, 10))(
  "seed %d: in a storm across a daylight saving change, each due time is run or listed as skipped or missed",
  async (seed) => {
    const jobs = new Jobs(seed, 5);
    const { world } = jobs;
    const rng = createRng(seed);
    const season = seed % 2 === 0 ? "spring" : "autumn";
    const changeMs = season === "spring" ? Date.UTC(2026, 2, 29, 1) : Date.UTC(2026, 9, 25, 1);
    const skewMs = changeMs - 2 * minuteMs - world.clock.wallMs();
    const repair = async (): Promise<void> => {
      world.net.healAll();
      for (const node of world.nodes) {
        node.skewMs = skewMs;
        if (node.agent === undefined) await world.startAgent(node);
      }
    };
    const cutOff = (some: readonly SimulatedNode[]): void => {
      for (const a of some) for (const b of world.nodes) if (!some.includes(b)) world.net.cut(a.id, b.id);
    };
    const twice = new Set<string>();
    try {
      for (const node of world.nodes) node.skewMs = skewMs;
      await world.boot();
      for (const [name, { job, ms, isExclusive }] of Object.entries(kinds)) {
        const settings = { schedule: "* * * * *", timeZone: "Europe/Berlin", ...job };
        await jobs.declare(name, settings, [0, ms], isExclusive ? { guarantee: "exclusive" } : {});
      }
      await world.run(5_000);
      const names = new Map(
        (await world.settle(jobs.api.list(undefined), 5_000))?.map(({ id, name }) => [id, name]),
      );
      const watch = (): boolean => {
        for (const [id, running] of Map.groupBy(world.running(), (one) => one.deployment)) {
          const name = names.get(id) ?? id.replace("default/", "");
          if (running.length > 1 && kinds[name]?.isExclusive === true) twice.add(name);
        }
        return false;
      };
      // The list keeps only ten runs, and must reach back to the first.
      while (world.clock.now() < (isLong ? 6 : 2) * minuteMs) {
        const nodes = world.nodes.map((node) => ({ node, rank: rng.next() }));
        const [one, other, third] = nodes.toSorted((a, b) => a.rank - b.rank).map(({ node }) => node);
        if (one === undefined || other === undefined || third === undefined) throw new Error("too few nodes");
        const [random, jump] = [rng.next(), rng.next()];
        if (jump < 0.5) third.skewMs += (jump < 0.25 ? -1 : 1) * 24 * 60 * minuteMs;
        if (random < 0.25) for (const node of [one, other]) world.powerOff(node);
        else if (random < 0.4) world.killAgent(one);
        else if (random < 0.9) cutOff(random < 0.5 ? [one] : [one, other]);
        await world.until(watch, 5_000 + rng.next() * 85_000, 250);
        await repair();
        await world.until(watch, 10_000, 250);
      }
      // Run until 30 s after a due time that falls after the faults have ended.
      const last = Math.ceil((world.clock.wallMs() + skewMs + 20_000 - changeMs) / minuteMs);
      await world.until(watch, changeMs + (last + 0.5) * minuteMs - world.clock.wallMs() - skewMs, 250);
      const each = Array.from({ length: last + 2 }, (_, index) => index - 1);
      for (const [job, { isExclusive = false, minutes, ms }] of Object.entries(kinds)) {
        const dueTimes = each
          .filter((minute) => minutes?.[season].includes(minute) ?? true)
          .map((minute) => changeMs + minute * minuteMs);
        const runs = await jobs.runs(job);
        const begun = jobs.begun.filter((one) => one.job === job);
        const judged = checkDueTimes({ isExclusive, dueTimes, runs, begun });
        const faults = [...judged.faults];
        if (minutes === undefined && ms < minuteMs && judged.fates.at(-1) !== "once")
          faults.push("it does not go on after the storm");
        expect(faults, JSON.stringify({ job, begun, runs })).toEqual([]);
        fates.push(...judged.fates);
      }
      expect([[...twice], world.failures]).toEqual([[], []]);
    } finally {
      await world.close();
    }
  },
);

test("restarts in place use the backoff, and end at tries, failureLimit or the time limit", async () => {
  const jobs = new Jobs(1, 1);
  const settings = { retryInPlace: true, backoffMs: 2_000 } as const;
  try {
    await jobs.world.boot();
    await jobs.declare("fails", settings, [7, 100]);
    await jobs.declare(
      "many",
      { ...settings, tries: 9, completions: 2, parallel: 2, failureLimit: 2 },
      [7, 100],
    );
    await jobs.declare("hangs", { ...settings, tries: 2, timeLimitMs: 1_000 }, [0, 600_000]);
    await jobs.world.run(4_000);
    expect(await jobs.runs("fails")).toMatchObject([{ result: "working" }]);
    await jobs.world.run(6_000);
    expect(await jobs.runs("fails")).toMatchObject([
      { result: "failed", tries: 1, restarts: 2, exitCode: 7 },
    ]);
    expect(await jobs.runs("many")).toMatchObject([{ result: "failed", reason: "exited with 7" }]);
    expect(await jobs.runs("hangs")).toMatchObject([{ result: "failed", tries: 2 }]);
  } finally {
    await jobs.world.close();
  }
});
