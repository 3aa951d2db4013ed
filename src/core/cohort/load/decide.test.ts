import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { rounds } from "../../../../test/rounds.ts";
import { stabilizationWindowMs, decide, type LoadSample, type Recommendations } from "./decide.ts";

const scale = { min: 2, max: 10, cpuPercent: 60 };

/** Returns the replica count after each poll. Polls are 10 s apart. */
function numbers(first: number, polls: number, see: (replicas: number, at: number) => Partial<LoadSample>) {
  let [replicas, recommendations]: [number, Recommendations] = [first, []];
  return Array.from({ length: polls }, (_, at) => {
    const look = { scale, replicas, percents: [], unmeasured: 0, isUpdating: false, ...see(replicas, at) };
    ({ replicas, recommendations } = decide(look, recommendations, at * 10_000));
    return replicas;
  });
}

const spread = (load: number, replicas: number) => ({
  percents: Array.from({ length: replicas }, () => load / replicas),
});

test.each<[string, number, Partial<LoadSample>, number, number]>([
  ["busy", 2, { percents: [93, 93] }, 4, 4],
  ["load within the tolerance", 2, { percents: [66, 66] }, 2, 2],
  ["load above the maximum", 2, { percents: [900, 900] }, 10, 10],
  ["within a minute of a scaling step", 4, { percents: [93, 93], unmeasured: 2 }, 4, 4],
  ["high load with unscheduled replicas", 4, { percents: [100, 100] }, 4, 4],
  ["low load with unscheduled replicas", 9, { percents: [1, 1] }, 9, 2],
  ["low load with an unresponsive machine", 6, { percents: [1, 1, 1], unmeasured: 3 }, 6, 4],
  ["no samples", 6, { unmeasured: 6 }, 6, 6],
  ["low load during an update", 4, { percents: [1, 1, 1, 1], isUpdating: true }, 4, 4],
  ["high load during an update", 2, { percents: [93, 93], isUpdating: true }, 4, 4],
])("%s", (_name, replicas, look, atOnce, later) => {
  const all = numbers(replicas, 32, () => look);
  expect([all[0], all[29], all[31]]).toEqual([atOnce, atOnce, later]);
});

test("scales down to the highest recommendation of the last five minutes", () => {
  const all = numbers(10, 50, (replicas, at) => spread(at === 10 ? 300 : 10, replicas));
  expect([all[29], all[30], all[39], all[40]]).toEqual([10, 5, 5, 2]);
});

test("a leader that has not polled for a long time restarts the stabilization window", () => {
  const look = { scale, replicas: 6, ...spread(6, 6), unmeasured: 0, isUpdating: false };
  expect(decide(look, [{ at: 0, replicas: 2 }], stabilizationWindowMs).replicas).toBe(6);
});

test("a constant load causes at most one step, to a count that can handle it", async () => {
  const whole = (max: number) => fc.integer({ min: 1, max });
  await fc.assert(
    fc.property(whole(40), whole(200), whole(9_000), (first, cpuPercent, load) => {
      const range = { min: 1, max: 40, cpuPercent };
      const all = numbers(first, 80, (replicas) => ({ scale: range, ...spread(load + 0.5, replicas) }));
      expect(all.filter((one, at) => one !== (all[at - 1] ?? first)).length).toBeLessThanOrEqual(1);
      const last = all.at(-1) ?? 0;
      if (last < range.max) expect(load / last).toBeLessThanOrEqual(1.1 * cpuPercent);
      expect((last - 1) * 0.9 * cpuPercent).toBeLessThanOrEqual(load + 0.5);
    }),
    { numRuns: rounds(100, 2_000) },
  );
});
