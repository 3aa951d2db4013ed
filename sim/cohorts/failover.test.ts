import { expect, test } from "bun:test";
import { seeds } from "../../test/rounds.ts";
import { failover, failoverStats, type Failover } from "../workloads/failover.ts";

const all = seeds(15, 200);

for (const victim of ["any", "steward"] as const) {
  test(`the deployment recovers in time when ${victim === "any" ? "a random" : "the leader's"} node of three loses power, in ${all.length} runs`, async () => {
    const rounds: Failover[] = [];
    for (const seed of all) rounds.push(await failover(seed, victim));
    const { medianMs, worstMs } = failoverStats(rounds);
    console.log(`${victim}: ${Math.round(medianMs)} ms at the median, ${Math.round(worstMs)} ms at worst`);
    expect(rounds.filter(({ recoveredAfterMs }) => recoveredAfterMs === undefined)).toEqual([]);
    expect(medianMs).toBeLessThan(2_000);
    expect(worstMs).toBeLessThan(4_000);
  });
}
