/**
 * The `fleets` check: it compiles the simulator to machine code, as the product is compiled, and runs storms in it.
 *
 * sim/README.md lists the storms of the normal run and of the long run.
 */
import { rm } from "node:fs/promises";
import { availableParallelism } from "node:os";
import { join } from "node:path";
import { missingPairs, pairsOf, type Pair } from "../sim/checkers/coverage.ts";
import { replicationFaults } from "../sim/replication/storm.ts";
import { featureNames } from "../sim/workloads/features.ts";
import { storm } from "../sim/workloads/storm.ts";
import { isLong, rounds, runSeed } from "../test/rounds.ts";

const root = join(import.meta.dir, "..");
const compiled = join(root, "dist", "fleets");
const fixedSeeds = isLong ? 20 : 4;
/** A rare pair of faults gets up to this many storms of its own. Some pairs occur in about 4% of them. */
const attemptsPerPair = 300;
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
function shards(seeds: number): readonly (readonly string[])[] {
  const count = Math.min(availableParallelism(), seeds);
  return Array.from({ length: count }, (_, index) => [
    `--from=${fixedSeeds + runSeed + index}`,
    `--step=${count}`,
    `--seeds=${Math.ceil((seeds - index) / count)}`,
  ]);
}

interface StormKind {
  readonly name: string;
  readonly flags: readonly string[];
  readonly pairs: readonly Pair[];
  readonly runs: readonly (readonly string[])[];
}

/** Runs the storms. In the long run, also checks that every pair has occurred. */
async function runStorms({ name, flags, pairs, runs }: StormKind): Promise<boolean> {
  const coverage = `${compiled}-${name}.jsonl`;
  const run = (more: readonly string[]): Promise<boolean> =>
    succeeds(compiled, `--coverage=${coverage}`, ...flags, ...more);
  const missing = async (some: readonly Pair[]): Promise<readonly Pair[]> =>
    missingPairs(some, Bun.JSONL.parse(await Bun.file(coverage).text()) as string[][]);
  await rm(coverage, { force: true });
  const outcomes = await Promise.all(runs.map(run));
  if (!isLong) return outcomes.every(Boolean);

  for (const pair of await missing(pairs))
    for (let attempt = 1; attempt <= attemptsPerPair && (await missing([pair])).length > 0; attempt++)
      outcomes.push(
        await run([`--with=${pair.join()}`, `--from=${runSeed + moreSeeds + 1_000 * attempt}`, "--seeds=1"]),
      );
  const left = await missing(pairs);
  for (const [one, other] of left) console.log(`no ${name} storm had both "${one}" and "${other}"`);
  console.log(`${name} storms: ${pairs.length - left.length} of ${pairs.length} pairs have occurred`);
  return left.length === 0 && outcomes.every(Boolean);
}

const build = [process.execPath, "build", "--compile", "--aot", "sim/main.ts", "--outfile", compiled];
if (!(await succeeds(...build)) || !(await agreesWithSources(1))) process.exit(1);
const fixed = [`--seeds=${fixedSeeds}`, "--self-check"];
const outcomes = await Promise.all([
  runStorms({
    name: "general",
    flags: [],
    pairs: pairsOf(featureNames),
    runs: [
      fixed,
      ...(isLong
        ? [["--view-size=10", "--nodes=16", "--with=quorum loss,watch clients", `--seeds=${rounds(0, 3)}`]]
        : []),
      ...shards(moreSeeds),
      ...shards(rounds(0, 30)).map((flags) => ["--view-size=10", ...flags]),
    ],
  }),
  runStorms({
    name: "replication",
    flags: ["--replication"],
    pairs: pairsOf(replicationFaults),
    runs: [fixed, ...shards(Math.floor(moreSeeds / 2))],
  }),
]);
process.exit(outcomes.every(Boolean) ? 0 : 1);
