/**
 * Measures the traffic, CPU time and memory of an idle fleet of three with five deployments, beside the same
 * fleet of another build. Run as root: `bun bench/traffic.ts --baseline EXECUTABLE [--seconds 120]`.
 */
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { binaryPath } from "../test/e2e/binary.ts";
import { Fleet } from "../test/e2e/fleet.ts";
import { cpuMsOf, memoryUsageOf } from "./node/measure.ts";

interface Counters {
  readonly bytes: number;
  readonly packets: number;
}

const { values } = parseArgs({
  options: { baseline: { type: "string" }, seconds: { type: "string", default: "120" } },
});
if (values.baseline === undefined) throw new Error("name the build to compare with: --baseline EXECUTABLE");
const settleMs = 60_000;

/** Returns the totals that the switch has received from all machines. */
async function sent(fleet: Fleet): Promise<Counters> {
  const ports: readonly { readonly stats64: { readonly rx: Counters } }[] = JSON.parse(
    await fleet.inSwitch("ip", "-json", "-stats", "link", "show", "master", "br0"),
  );
  const sum = (key: keyof Counters): number => ports.reduce((all, port) => all + port.stats64.rx[key], 0);
  return { bytes: sum("bytes"), packets: sum("packets") };
}

/** Memory is the mean of one sample a second, because it rises and falls with garbage collection. */
async function measure(
  fleet: Fleet,
): Promise<Counters & { readonly cpuMs: number; readonly rssMiB: number }> {
  const agents = fleet.machines.flatMap((machine) => fleet.agentPids(machine));
  const seconds = Number(values.seconds);
  const [before, cpuBefore] = [await sent(fleet), cpuMsOf(agents)];
  let rssSum = 0;
  for (let second = 0; second < seconds; second++) {
    await Bun.sleep(1_000);
    rssSum += memoryUsageOf(agents).rssMiB;
  }
  const after = await sent(fleet);
  return {
    bytes: after.bytes - before.bytes,
    packets: after.packets - before.packets,
    cpuMs: cpuMsOf(agents) - cpuBefore,
    rssMiB: Math.round(rssSum / seconds),
  };
}

const fleets: Fleet[] = [];
async function start(program: string): Promise<Fleet> {
  const programs = { n1: program, n2: program, n3: program };
  const fleet = await Fleet.up(`btr${fleets.length}`, 3, { programs, productionTimers: true });
  fleets.push(fleet);
  for (const name of ["a", "b", "c", "d", "e"])
    await fleet.text("n1", "run", fleet.image, `--name=${name}`, "--replicas=3", "--wait");
  return fleet;
}

try {
  const [other, own] = [await start(resolve(values.baseline)), await start(binaryPath)];
  await Bun.sleep(settleMs);
  const [baseline, current] = await Promise.all([measure(other), measure(own)]);
  for (const key of ["packets", "bytes", "cpuMs", "rssMiB"] as const)
    console.log(
      `${key}: ${current[key]}, baseline ${baseline[key]}, ratio ${(current[key] / baseline[key]).toFixed(3)}`,
    );
} finally {
  for (const fleet of fleets) await fleet.down();
}
