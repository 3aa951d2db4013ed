/**
 * The `fleets` check: it compiles the simulator to machine code, as the product is compiled, and runs storms in it.
 *
 * Every run has the seeds 1 to 20, and the checks of determinism and coverage. `LONG=1` adds the seeds up to 40, the regression
 * seeds, and 1,000 fleets from seed 40 + `RUN_SEED` on, in one process per processor. `FLEETS=n` sets their number.
 * Replicated volumes get 18 fleets of their own, and half as many additional ones.
 * A small fleet has partial views, and `LONG=1` adds two more, and 30 with 40 nodes.
 */
import { availableParallelism } from "node:os";
import { join } from "node:path";
import { storm } from "../sim/workloads/storm.ts";
import { isLong, rounds, runSeed } from "../test/rounds.ts";

const root = join(import.meta.dir, "..");
const compiled = join(root, "dist", "fleets");
const fixedSeeds = 40;
/** Seeds from here on have every kind of fault. */
const firstLargeSeed = 23_000;
const moreSeeds = Number(process.env["FLEETS"] ?? rounds(0, 1_000));
if (!Number.isInteger(moreSeeds) || moreSeeds < 0)
  throw new Error(`FLEETS must be a whole number, not ${JSON.stringify(process.env["FLEETS"])}`);

async function succeeds(...command: readonly string[]): Promise<boolean> {
  const child = Bun.spawn([...command], { cwd: root, stdout: "inherit", stderr: "inherit" });
  return (await child.exited) === 0;
}

/**
 * Checks that the compiled simulator produces the same trace as the sources, because failures are replayed
 * from the sources.
 */
async function agreesWithSources(seed: number): Promise<boolean> {
  const output = await new Response(Bun.spawn([compiled, "--seed", String(seed)]).stdout).text();
  const { traceHash } = await storm({ seed });
  if (output.includes(`"traceHash": "${traceHash}"`)) return true;
  console.log(
    `seed ${seed} has the trace hash ${traceHash} from the sources, but compiled it gives ${output}`,
  );
  return false;
}

/** Divides the additional seeds among the processors. */
function shards(seeds: number, from = fixedSeeds): readonly (readonly string[])[] {
  const count = Math.min(availableParallelism(), seeds);
  return Array.from({ length: count }, (_, index) => [
    `--from=${from + runSeed + index}`,
    `--step=${count}`,
    `--seeds=${Math.ceil((seeds - index) / count)}`,
  ]);
}

const build = [process.execPath, "build", "--compile", "--aot", "sim/main.ts", "--outfile", compiled];
if (!(await succeeds(...build)) || !(await agreesWithSources(1))) process.exit(1);
const replicationRuns = [["--seeds=18", "--regressions"], ...shards(Math.floor(moreSeeds / 2))];
const runs = [
  isLong ? [`--seeds=${fixedSeeds}`, "--regressions"] : ["--seeds=20", "--self-check"],
  // These seeds have machines behind NAT.
  ["--from=22003", "--step=11", `--seeds=${isLong ? 6 : 2}`],
  // Partial views: quorum loss with watch clients, distant links, and an exclusive deployment.
  ["--view-size=10", "--nodes=16", "--from=23009", "--step=10", `--seeds=${isLong ? 3 : 1}`],
  ...shards(moreSeeds),
  ...shards(rounds(0, 30), firstLargeSeed).map((flags) => ["--view-size=10", ...flags]),
  ...replicationRuns.map((flags) => ["--replication", ...flags]),
];
const outcomes = await Promise.all(runs.map((flags) => succeeds(compiled, ...flags)));
process.exit(outcomes.every(Boolean) ? 0 : 1);
