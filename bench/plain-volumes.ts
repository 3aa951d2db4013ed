/**
 * Measures the start and stop of a replica with a plain volume, in alternation with another build.
 * Run as root: `bun bench/plain-volumes.ts --baseline EXECUTABLE [--rounds 40]`.
 */
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { binaryPath } from "../test/e2e/binary.ts";
import { Fleet } from "../test/e2e/fleet.ts";
import { median } from "./node/measure.ts";

interface Series {
  readonly fleet: Fleet;
  readonly start: number[];
  readonly stop: number[];
}

const { values } = parseArgs({
  options: { baseline: { type: "string" }, rounds: { type: "string", default: "40" } },
});
if (values.baseline === undefined) throw new Error("name the build to compare with: --baseline EXECUTABLE");

/** Returns the milliseconds from a scale request until the agent reports that number of replicas. */
async function scale(fleet: Fleet, count: number): Promise<number> {
  const client = fleet.client("n1");
  const key = { namespace: "default", name: "db" };
  const startedAt = performance.now();
  await client.scale(key, count);
  for (;;) {
    const { running } = await client.inspect(key);
    if (running === count && fleet.containers("db").length === count) return performance.now() - startedAt;
    await Bun.sleep(2);
  }
}

const builds: Series[] = [];
try {
  for (const program of [resolve(values.baseline), binaryPath]) {
    const options = { programs: { n1: program }, productionTimers: true };
    const fleet = await Fleet.up(`bpv${builds.length}`, 1, options);
    builds.push({ fleet, start: [], stop: [] });
    await fleet.text("n1", "run", fleet.image, "--name=db", "--volume=data:/data", "--wait");
  }
  for (let round = 0; round < Number(values.rounds); round++)
    for (const { fleet, start, stop } of round % 2 === 0 ? builds : builds.toReversed()) {
      // The pauses keep one step's cleanup out of the next step's time.
      await Bun.sleep(300);
      stop.push(await scale(fleet, 0));
      await Bun.sleep(300);
      start.push(await scale(fleet, 1));
    }
  for (const step of ["start", "stop"] as const) {
    const [baseline = NaN, own = NaN] = builds.map((series) => median(series[step]));
    console.log(
      `${step}: ${own.toFixed(1)} ms, baseline ${baseline.toFixed(1)} ms, ratio ${(own / baseline).toFixed(2)}`,
    );
  }
} finally {
  for (const { fleet } of builds) await fleet.down();
}
