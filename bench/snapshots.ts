/**
 * Measures snapshots and restores of an SQLite database under constant writes, on a plain and then on a replicated
 * volume. Run as root: `bun bench/snapshots.ts [--megabytes 2000]`. A tenth of that size is the baseline for memory.
 */
import { parseArgs } from "node:util";
import { defined } from "../src/model/assert.ts";
import { Fleet } from "../test/e2e/fleet.ts";
import { untilCurrent } from "../test/e2e/replicated-lab.ts";
import { WrittenDatabase } from "../test/e2e/written-database.ts";
import { memoryUsageOf, withDescendants } from "./node/measure.ts";
import { verdict } from "./replicated-volumes/postgres.ts";

interface Measurement {
  readonly tookMs: number;
  /** The longest gap between two commits. */
  readonly pauseMs: number;
  readonly peakMiB: number;
}

const sampleMs = 100;
const pauseShareMax = 0.05;
/** Allows for the timing of garbage collections. */
const memoryGrowthMax = 1.25;
const seconds = (ms: number): string => `${(ms / 1_000).toFixed(2)} s`;

const { values } = parseArgs({ options: { megabytes: { type: "string", default: "2000" } } });
const small = await measureSize(Number(values.megabytes) / 10);
const large = await measureSize(Number(values.megabytes));

const share = large["replicated snapshot"].pauseMs / large["replicated snapshot"].tookMs;
console.log(
  `replicated: the pause is ${share.toFixed(3)} of the snapshot's time; under ${pauseShareMax}: ${verdict(share < pauseShareMax)}`,
);
const ratio = large["plain snapshot"].pauseMs / large["plain move"].pauseMs;
console.log(`plain: the pause is ${ratio.toFixed(2)} of a move's downtime; under 1: ${verdict(ratio < 1)}`);
for (const step of [
  "plain snapshot",
  "plain restore",
  "replicated snapshot",
  "replicated restore",
] as const) {
  const growth = large[step].peakMiB / small[step].peakMiB;
  console.log(
    `${step}: ten times the data takes ${growth.toFixed(2)} times the memory; under ${memoryGrowthMax}: ${verdict(growth < memoryGrowthMax)}`,
  );
}

/** Each size gets new agents. */
async function measureSize(megabytes: number) {
  const fleet = await Fleet.up("bsnap", 3, { productionTimers: true });
  try {
    const database = await WrittenDatabase.up(fleet, { megabytes, pauseMs: 5 });
    const run = (...args: readonly string[]) => measure(fleet, database, ["volume", ...args]);
    console.log(`${megabytes} MB`);
    const plain = {
      "plain snapshot": await run("snapshot", "default/db/data", "--name=plain", "--within=1m"),
      "plain move": await run("move", "db", "--to=n2"),
      "plain restore": await run("restore", "default/db/data@plain"),
    };
    // A restore needs room for both versions of the data.
    await database.apply({ copies: 2, storage: `${Math.ceil(2.5 * megabytes) + 64}Mi` });
    await untilCurrent(fleet);
    const replicated = {
      "replicated snapshot": await run("snapshot", "default/db/data", "--name=replicated"),
      "replicated restore": await run("restore", "default/db/data@replicated"),
    };
    console.log(
      `  the restored database is intact: ${verdict((await database.check("n3")).integrity === "ok")}`,
    );
    return { ...plain, ...replicated };
  } finally {
    await fleet.down();
  }
}

async function measure(
  fleet: Fleet,
  database: WrittenDatabase,
  args: readonly string[],
): Promise<Measurement> {
  await database.untilWritten();
  const agents = fleet.agentPids(defined(database.machines[0], "the database's machine"));
  const sample = (): number => memoryUsageOf(withDescendants(agents)).pssMiB;
  const samples = [sample()];
  const timer = setInterval(() => samples.push(sample()), sampleMs);
  const sinceMs = Date.now();
  await fleet.text("n3", ...args).finally(() => clearInterval(timer));
  const tookMs = Date.now() - sinceMs;
  await database.untilWritten();
  const [pauseMs, peakMiB] = [database.longestOutageMs(sinceMs), Math.max(...samples)];
  console.log(
    `  ${args.join(" ")}: ${seconds(tookMs)}, longest pause ${seconds(pauseMs)}, memory from ${samples[0]?.toFixed(0)} to ${peakMiB.toFixed(0)} MiB`,
  );
  return { tookMs, pauseMs, peakMiB };
}
