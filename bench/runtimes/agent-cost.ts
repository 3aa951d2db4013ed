/** The memory and child processes of agents that run only runc, beside agents of a build without the other runtimes. */
import { readdirSync } from "node:fs";
import { readIfExists } from "../../src/linux/files.ts";
import { Fleet } from "../../test/e2e/fleet.ts";
import { buildRelease } from "../../test/e2e/release-programs.ts";
import { median, memoryUsageOf } from "../node/measure.ts";
import { formatMedian, printRatio } from "../node/report.ts";

const baselineCommit = "8dc172a78bd2a44a2406da8d75887bf1c3f7f569";
const machines = ["n1", "n2", "n3", "n4", "n5"];
const settleMs = 90_000;

export async function measureAgent(baseline: string | undefined): Promise<void> {
  const program = baseline ?? (await buildRelease({ commit: baselineCommit }));
  const builds = { before: Object.fromEntries(machines.map((machine) => [machine, program])), now: {} };
  const fleets = new Map<string, Fleet>();
  try {
    for (const [name, programs] of Object.entries(builds)) {
      const fleet = await Fleet.up(`b${name}`, machines.length, { programs, productionTimers: true });
      fleets.set(name, fleet);
      await fleet.text("n1", "run", fleet.image, "--name", "idle", "--replicas", "10", "--wait");
    }
    await Bun.sleep(settleMs);
    console.log(`${machines.length} agents with two runc replicas each`);
    const [before = NaN, now = NaN] = [...fleets].map(([name, fleet]) => {
      const sizes = machines.map((machine) => memoryUsageOf(fleet.agentPids(machine)).rssMiB);
      console.log(
        `  ${name}: RSS ${formatMedian(sizes, "MiB")}; processes of n1: ${processNames(fleet).join(" ")}`,
      );
      return median(sizes);
    });
    printRatio("RSS, now to before", now / before, "at most", 1.03);
  } finally {
    for (const fleet of fleets.values()) await fleet.down();
  }
}

/** Returns the names of the first machine's processes, from the machine's own /proc. */
function processNames(fleet: Fleet): readonly string[] {
  const proc = `/proc/${fleet.agentPids("n1")[0]}/root/proc`;
  return readdirSync(proc)
    .filter((name) => /^\d+$/.test(name))
    .flatMap((pid) => readIfExists(`${proc}/${pid}/comm`)?.trim() ?? [])
    .toSorted();
}
