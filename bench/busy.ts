/**
 * Measures a fleet in use, in alternation with another build and with a fleet of a tenth of the services.
 * Run as root on an idle machine: `bun bench/busy.ts --baseline EXECUTABLE [--services 100] [--rounds 3]`.
 */
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { binaryPath } from "../test/e2e/binary.ts";
import { BusyFleet, type Starts } from "./busy/busy-fleet.ts";
import { runcAlone } from "./busy/runc-alone.ts";
import { unlessInterrupted } from "./node/lab.ts";
import { median } from "./node/measure.ts";

interface Sample {
  readonly apply: Starts;
  readonly steadyPercent: number;
  readonly failover: Starts;
  readonly runcSeconds: number;
}

const { values } = parseArgs({
  options: {
    baseline: { type: "string" },
    services: { type: "string", default: "100" },
    "liveness-path": { type: "string", default: "/" },
    rounds: { type: "string", default: "3" },
  },
});
if (values.baseline === undefined) throw new Error("name the build to compare with: --baseline EXECUTABLE");
const [services, rounds] = [Number(values.services), Number(values.rounds)];
if (!(services >= 10 && services % 10 === 0)) throw new Error("--services must be a positive multiple of 10");
if (!(rounds >= 1)) throw new Error("--rounds must be at least 1");

/** The time in which all replicas become ready and the polls of their sockets back off. */
const settleMs = 30_000;
/** A multiple of the periods of the probes and of usage sampling. */
const steadySeconds = 30;

async function measure(binary: string, count: number): Promise<Sample> {
  await using fleet = await BusyFleet.up(binary, count);
  const apply = await fleet.apply(values["liveness-path"]);
  await unlessInterrupted(Bun.sleep(settleMs));
  const steadyPercent = await unlessInterrupted(fleet.steadyCpu(steadySeconds));
  const failover = await fleet.failOver();
  const runcSeconds = count === services ? (await runcAlone(fleet.bundle(), failover.replicas)).seconds : NaN;
  const sample = { apply, steadyPercent, failover, runcSeconds };
  const rounded = (_: string, value: unknown): unknown =>
    typeof value === "number" ? Number(value.toFixed(2)) : value;
  console.error(`${binary}, ${count} services: ${JSON.stringify(sample, rounded)}`);
  return sample;
}

const samples: Record<"baseline" | "full" | "small", Sample[]> = { baseline: [], full: [], small: [] };
for (let round = 0; round < rounds; round++) {
  samples.baseline.push(await measure(resolve(values.baseline), services));
  samples.full.push(await measure(binaryPath, services));
  samples.small.push(await measure(binaryPath, services / 10));
}

function printRow(label: string, own: number, other: number, target?: number): void {
  const isMissed = target !== undefined && !(own / other <= target);
  if (isMissed) process.exitCode = 1;
  const cells = [label, own.toPrecision(3), other.toPrecision(3), (own / other).toFixed(2), target ?? ""];
  console.log(`| ${cells.join(" | ")}${isMissed ? ", missed" : ""} |`);
}

function compare(
  other: keyof typeof samples,
  label: string,
  of: (sample: Sample) => number,
  target?: number,
): void {
  printRow(label, median(samples.full.map(of)), median(samples[other].map(of)), target);
}

console.log(`| ${services} services | This build | Baseline | Ratio | Target |\n|---|---|---|---|---|`);
compare("baseline", "Agent CPU for each start in a failover, ms", (one) => one.failover.cpuMs, 0.5);
compare("baseline", "Agent CPU for each start of a new service, ms", (one) => one.apply.cpuMs, 0.5);
compare("baseline", "Steady CPU of an agent, %", (one) => one.steadyPercent, 0.5);
compare("baseline", "Failover until all replicas run, s", (one) => one.failover.seconds, 0.65);
compare("baseline", "runc alone for the same containers, s", (one) => one.runcSeconds);
compare("baseline", "Apply until all replicas run, s", (one) => one.apply.seconds);

console.log(
  `\n| Agent CPU for each replica | ${services} services | ${services / 10} | Ratio | Target |\n|---|---|---|---|---|`,
);
compare("small", "Start in a failover, ms", (one) => one.failover.cpuMs, 1.15);
compare("small", "Start of a new service, ms", (one) => one.apply.cpuMs, 1.15);
compare("small", "Steady, %", (one) => (3 * one.steadyPercent) / one.apply.replicas, 1.15);
