/**
 * The simulator's command line. Each seed runs one storm: random user requests and injected faults on a
 * simulated fleet.
 *
 *   bun sim/main.ts --seeds 100 [--from 1]          many seeds; prints a line for each that fails
 *   bun sim/main.ts --seeds 100 --from 3 --step 7   every seventh seed from 3: only high-latency fleets
 *   bun sim/main.ts --seeds 20 --self-check         adds the checks of determinism and coverage
 *   bun sim/main.ts --seeds 40 --regressions        adds those checks and the regression seeds
 *   bun sim/main.ts --seed 7 [--trace]              one seed, twice; both runs must be the same
 *   bun sim/main.ts --replication --seeds 2000      storms on replicated volumes; also with --seed
 *   bun sim/main.ts --view-size 10 [--nodes 40]     fleets with partial views; also with --seed or --replication
 */
import { parseArgs } from "node:util";
import { Coverage } from "./checkers/coverage.ts";
import { replicationStorm } from "./replication/storm.ts";
import { regressions as generalRegressions } from "./seeds/regressions.ts";
import { storm as generalStorm, type StormOptions, type StormSummary } from "./workloads/storm.ts";

const { values } = parseArgs({
  options: {
    seed: { type: "string" },
    seeds: { type: "string", default: "100" },
    from: { type: "string", default: "1" },
    step: { type: "string", default: "1" },
    "self-check": { type: "boolean", default: false },
    regressions: { type: "boolean", default: false },
    replication: { type: "boolean", default: false },
    "view-size": { type: "string" },
    nodes: { type: "string", default: "40" },
    trace: { type: "boolean", default: false },
  },
});

const viewSize = values["view-size"];
const large =
  viewSize === undefined ? undefined : { nodes: Number(values.nodes), viewSize: Number(viewSize) };
const replayFlags = [
  ...(values.replication ? ["--replication"] : []),
  ...(large === undefined ? [] : [`--view-size ${large.viewSize} --nodes ${large.nodes}`]),
];

async function storm(options: Pick<StormOptions, "seed" | "trace">): Promise<StormSummary> {
  if (values.replication) return replicationStorm({ ...options, ...large });
  // Every third large fleet has watch clients. Small fleets have them in a test of their own.
  return generalStorm({ ...options, large, isWatched: large !== undefined && options.seed % 3 === 2 });
}

const regressions = values.replication ? [] : generalRegressions;

const checksItself = values["self-check"] || values.regressions;

/** `--self-check` runs these seeds twice. The last one has a machine behind NAT. */
const repeatedSeeds: readonly number[] = [2, 3, 5, 8, 22_013];

let failures = 0;
let currentSeed = 0;

function fail(seed: number, message: string): void {
  failures += 1;
  console.log(`seed ${seed} ${message}`);
  const regression = regressions.find((one) => one.seed === seed);
  if (regression !== undefined) console.log(`  this seed once found: ${regression.broke}`);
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
  const isReproducible = Bun.deepEquals(first, await storm({ seed }));
  console.log(JSON.stringify({ ...first, isReproducible }, null, 2));
  if (first.problems.length > 0 || !isReproducible) failures += 1;
}

/** Runs the simulation for one seed and reports its problems. Returns undefined if the simulation threw. */
async function run(seed: number, coverage: Coverage): Promise<StormSummary | undefined> {
  currentSeed = seed;
  try {
    const result = await storm({ seed, trace: coverage.trace });
    const found = [...new Set(result.problems)].slice(0, 3).join("; ");
    if (result.problems.length > 0) fail(seed, `(${result.profile}, ${result.nodes} nodes): ${found}`);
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
    if (!repeatedSeeds.includes(seed)) continue;
    currentSeed = seed;
    if (!Bun.deepEquals(result, await storm({ seed })))
      fail(seed, "gives a different result in its second run");
  }
}

async function runMany(range: readonly number[]): Promise<void> {
  const startedAt = performance.now();
  const seeds = new Set([
    ...range,
    ...(checksItself ? repeatedSeeds : []),
    ...(values.regressions ? regressions.map(({ seed }) => seed) : []),
  ]);
  const coverage = new Coverage();
  const results: StormSummary[] = [];
  for (const seed of seeds) {
    const result = await run(seed, coverage);
    if (result !== undefined) results.push(result);
  }
  if (checksItself) await checkDeterminism(results);
  if (checksItself && !values.replication) {
    for (const kind of coverage.missing) console.log(`no storm had ${kind}: add a seed that has it`);
    failures += coverage.missing.length;
  }
  const acknowledged = results.reduce((sum, result) => sum + result.acknowledged, 0);
  const faults = results.reduce((sum, result) => sum + result.faults, 0);
  const converged = results.map(({ convergedMs }) => Math.round(convergedMs)).toSorted((a, b) => a - b);
  const seconds = (performance.now() - startedAt) / 1_000;
  console.log(
    `${seeds.size} fleets, ${failures} failed; ${acknowledged} writes acknowledged, ${faults} faults; ` +
      `converged after ${converged[Math.floor(converged.length / 2)] ?? 0} ms (median), ${converged.at(-1) ?? 0} ms (worst) of virtual time; ${seconds.toFixed(1)} s`,
  );
}

if (values.seed === undefined) {
  const [from, step] = [Number(values.from), Number(values.step)];
  await runMany(Array.from({ length: Number(values.seeds) }, (_, index) => from + index * step));
} else await runTwice(Number(values.seed));
process.exit(failures === 0 ? 0 : 1);
