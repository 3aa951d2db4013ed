/**
 * The simulator's command line. Each seed runs one storm: random user requests and injected faults on a
 * simulated fleet.
 *
 *   bun sim/main.ts --seeds 100 [--from 1]          many seeds; prints a line for each that fails
 *   bun sim/main.ts --seeds 100 --from 3 --step 2   every second seed, to share a range among processes
 *   bun sim/main.ts --seeds 20 --with drain,NAT     only storms that have these faults and features
 *   bun sim/main.ts --seeds 20 --self-check         adds the check of determinism
 *   bun sim/main.ts --seeds 20 --coverage FILE      appends a line of JSON with each storm's faults and features
 *   bun sim/main.ts --seed 7 [--trace]              one seed, twice; both runs must be the same
 *   bun sim/main.ts --replication --seeds 2000      storms on replicated volumes; also with --seed
 *   bun sim/main.ts --view-size 10 [--nodes 40]     fleets with partial views; also with --seed or --replication
 *   bun sim/main.ts --years 30 --seeds 5            fleets that live for years, with skipped time; also with --seed
 *   bun sim/main.ts --days 8 --seeds 1              a fleet that lives for days, without a skip
 */
import { appendFileSync } from "node:fs";
import { parseArgs } from "node:util";
import { takeUsedExemptions, type ExemptionName } from "./checkers/exemptions.ts";
import { profileWith, replicationStorm } from "./replication/storm.ts";
import { seedsWith } from "./workloads/features.ts";
import { storm as generalStorm, type StormOptions, type StormSummary } from "./workloads/storm.ts";
import { liveForDays } from "./years/days.ts";
import { liveForYears } from "./years/run.ts";

const { values } = parseArgs({
  options: {
    seed: { type: "string" },
    seeds: { type: "string", default: "100" },
    from: { type: "string", default: "1" },
    step: { type: "string", default: "1" },
    "self-check": { type: "boolean", default: false },
    with: { type: "string" },
    coverage: { type: "string" },
    replication: { type: "boolean", default: false },
    "view-size": { type: "string" },
    nodes: { type: "string", default: "40" },
    days: { type: "string" },
    years: { type: "string" },
    trace: { type: "boolean", default: false },
  },
});

const viewSize = values["view-size"];
const large =
  viewSize === undefined ? undefined : { nodes: Number(values.nodes), viewSize: Number(viewSize) };
const wanted = values.with?.split(",").map((name) => name.trim());
const profile = values.replication && wanted !== undefined ? profileWith(wanted) : undefined;
const replayFlags = [
  ...(values.replication ? ["--replication"] : []),
  ...(profile === undefined ? [] : [`--with "${values.with}"`]),
  ...(large === undefined ? [] : [`--view-size ${large.viewSize} --nodes ${large.nodes}`]),
  ...(values.years === undefined ? [] : [`--years ${values.years}`]),
  ...(values.days === undefined ? [] : [`--days ${values.days}`]),
];

async function storm(options: Pick<StormOptions, "seed" | "trace">): Promise<StormSummary> {
  if (values.years !== undefined) return liveForYears(Number(values.years), options);
  if (values.days !== undefined) return liveForDays(Number(values.days), options);
  if (values.replication) return replicationStorm({ ...options, ...large, ...(profile && { profile }) });
  return generalStorm({ ...options, large });
}

/** `--self-check` runs this many seeds twice. */
const repeatedSeeds = 5;

let failures = 0;
let currentSeed = 0;
/** The seeds that have used each exemption. */
const exemptSeeds = new Map<ExemptionName, number[]>();

function fail(seed: number, message: string): void {
  failures += 1;
  console.log(`seed ${seed} ${message}`);
  console.log(`  replay: bun sim/main.ts ${[...replayFlags, "--seed", seed].join(" ")} --trace`);
}

process.on("unhandledRejection", (reason) => {
  const text = reason instanceof Error ? (reason.stack ?? reason.message) : String(reason);
  fail(currentSeed, `has an unhandled rejection: ${text}`);
});

async function runTwice(seed: number): Promise<void> {
  currentSeed = seed;
  const first = await storm({
    seed,
    ...(values.trace ? { trace: (line: string) => console.log(line) } : {}),
  });
  const exemptions = takeUsedExemptions();
  const isReproducible = Bun.deepEquals(first, await storm({ seed }));
  console.log(JSON.stringify({ ...first, exemptions, isReproducible }, null, 2));
  if (first.problems.length > 0 || !isReproducible) failures += 1;
}

/** Runs the simulation for one seed and reports its problems. Returns undefined if the simulation threw. */
async function run(seed: number): Promise<StormSummary | undefined> {
  currentSeed = seed;
  try {
    const result = await storm({ seed });
    const found = [...new Set(result.problems)].slice(0, 3).join("; ");
    if (result.problems.length > 0)
      fail(seed, `failed: ${found}\n  ${result.nodes} nodes, ${result.occurred.join(", ")}`);
    if (values.coverage !== undefined)
      appendFileSync(values.coverage, `${JSON.stringify(result.occurred)}\n`);
    return result;
  } catch (error) {
    fail(seed, `threw: ${String(error)}`);
    return undefined;
  }
}

/** Equal seeds must give equal results, and different seeds different traces. */
async function checkDeterminism(results: readonly StormSummary[]): Promise<void> {
  const seedsByHash = new Map<string, number>();
  for (const result of results) {
    const { seed, traceHash } = result;
    const other = seedsByHash.get(traceHash);
    if (other !== undefined) fail(seed, `has the same trace as seed ${other}`);
    seedsByHash.set(traceHash, seed);
    if (seedsByHash.size > repeatedSeeds) continue;
    currentSeed = seed;
    if (!Bun.deepEquals(result, await storm({ seed })))
      fail(seed, "gives a different result in its second run");
  }
}

async function runMany(seeds: readonly number[]): Promise<void> {
  const startedAt = performance.now();
  const results: StormSummary[] = [];
  for (const seed of seeds) {
    const result = await run(seed);
    if (result !== undefined) results.push(result);
    for (const name of takeUsedExemptions()) exemptSeeds.getOrInsert(name, []).push(seed);
  }
  if (values["self-check"]) await checkDeterminism(results);
  const acknowledged = results.reduce((sum, result) => sum + result.acknowledged, 0);
  const faults = results.reduce((sum, result) => sum + result.faults, 0);
  const converged = results.map(({ convergedMs }) => Math.round(convergedMs)).toSorted((a, b) => a - b);
  const seconds = (performance.now() - startedAt) / 1_000;
  for (const [name, users] of [...exemptSeeds].toSorted(([, a], [, b]) => b.length - a.length))
    console.log(`exemption "${name}": used in ${users.length}, such as ${users.slice(0, 5).join(", ")}`);
  console.log(
    `${seeds.length} fleets, ${failures} failed; ${acknowledged} writes acknowledged, ${faults} faults; ` +
      `converged after ${converged[Math.floor(converged.length / 2)] ?? 0} ms (median), ${converged.at(-1) ?? 0} ms (worst) of virtual time; ${seconds.toFixed(1)} s`,
  );
}

if (values.seed === undefined) {
  const [from, step] = [Number(values.from), Number(values.step)];
  await runMany([
    ...seedsWith(values.replication ? [] : (wanted ?? []), from, step).take(Number(values.seeds)),
  ]);
} else await runTwice(Number(values.seed));
process.exit(failures === 0 ? 0 : 1);
