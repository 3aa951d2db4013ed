/**
 * Checks that the agents' memory and disk usage level off. Run as root: `bun bench/churn.ts [--count 1000]
 * [--binary FILE] [--real-bounds]`. By default, the agents run a build with the low bounds of
 * churn/low-bounds.ts. With `--real-bounds` they run the normal build, and start with full tables.
 *
 * A round creates and deletes one service, runs one job and opens one exec session. The rounds go through the
 * API of all three machines of a lab.
 */
import { readdirSync, readFileSync } from "node:fs";
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { defined } from "../src/model/assert.ts";
import { createAndDelete, declare, execCat, keyOf, runJob, untilReady } from "./churn/operations.ts";
import { fillToBounds } from "./churn/fill.ts";
import { binaryPath, mustRun } from "../test/e2e/binary.ts";
import { labOfThree, unlessInterrupted } from "./node/lab.ts";
import { cpuMsOf, median, memoryUsageOf, type MemoryUsage } from "./node/measure.ts";
import { printRatio } from "./node/report.ts";

const { values } = parseArgs({
  options: {
    binary: { type: "string" },
    count: { type: "string", default: "1000" },
    "real-bounds": { type: "boolean", default: false },
  },
});
const steps = 10;
const roundsPerStep = Number(values.count) / steps;
if (!Number.isInteger(roundsPerStep) || roundsPerStep < 1)
  throw new Error(`--count must be a positive multiple of ${steps}, not ${values.count}`);
const concurrency = 6;
const machines = ["n1", "n2", "n3"];
const server = "trap 'exit 0' TERM; echo serving | tee /tmp/index.html; httpd -f -h /tmp & wait";

const binary = values.binary ?? (values["real-bounds"] ? binaryPath : await buildWithLowBounds());
const fleet = await labOfThree("churn", resolve(binary));
try {
  const first = fleet.client("n1");
  await declare(first, keyOf("shell"), { image: fleet.image, replicas: machines.length });
  await untilReady(first, keyOf("shell"));
  for (let worker = 0; worker < concurrency; worker++)
    await declare(first, keyOf(`job-${worker}`), { image: fleet.image, command: ["echo", "done"], job: {} });
  if (values["real-bounds"]) await unlessInterrupted(restartWithFullTables());
  const agents = machines.map(agentOf);

  printRow([
    "rounds",
    "CPU ms a round",
    "RSS MiB",
    "anonymous MiB",
    "descriptors",
    "threads",
    "mounts",
    "disk MiB",
    "old logs MiB",
    "files",
  ]);
  const rows = [];
  for (let step = 0; step < steps; step++)
    rows.push(await unlessInterrupted(measureStep(agents, step * roundsPerStep)));
  const [half, end] = [defined(rows[steps / 2 - 1], "the middle row"), defined(rows.at(-1), "the last row")];
  const growth = end.rss.map((rss, at) => `${(100 * (rss / (half.rss[at] ?? NaN) - 1)).toFixed(1)}%`);
  console.log(`Growth of each agent's RSS in the second half: ${growth.join(", ")}`);
  console.log("At the end, compared with half of the rounds, for the agent with the highest ratio:");
  const ratio = (of: keyof typeof end): number =>
    Math.max(...end[of].map((one, at) => one / (half[of][at] ?? NaN)));
  // The kernel may reclaim pages of the executable at any time, which would hide a growing heap.
  const withoutReclaim = half.rss.map(
    (rss, at) => 1 + ((end.anonymous[at] ?? NaN) - (half.anonymous[at] ?? NaN)) / rss,
  );
  printRatio("RSS", Math.max(ratio("rss"), ...withoutReclaim), "at most", 1.05);
  console.log(`  disk: ${ratio("disk").toFixed(3)}, and ${ratio("withoutLogs").toFixed(3)} without old logs`);
} finally {
  await fleet.down();
}

async function buildWithLowBounds(): Promise<string> {
  const [script, variant] = ["../scripts/build.ts", "./churn/low-bounds.ts"].map((path) =>
    Bun.fileURLToPath(new URL(path, import.meta.url)),
  );
  await mustRun([process.execPath, `${script}`, `--variant=${variant}`]);
  return `${binaryPath}-low-bounds`;
}

async function restartWithFullTables(): Promise<void> {
  const nodes = (await fleet.nodes("n1")).map(({ id }) => id);
  // Gives each machine an old log.
  const service = { image: fleet.image, command: ["sh", "-c", server], replicas: machines.length };
  await createAndDelete(fleet.client("n1"), keyOf("first"), 9_999, service);
  for (const machine of machines) await fleet.lab("kill-agent", machine);
  for (const machine of machines) await fillToBounds(fleet.dataDirectory(machine), nodes);
  for (const machine of machines) await fleet.lab("start-agent", machine);
  await fleet.untilAllAlive();
}

function agentOf(machine: string): number {
  const isAgent = (pid: number): boolean => readFileSync(`/proc/${pid}/comm`, "utf8") !== "nsenter\n";
  return defined(fleet.agentPids(machine).find(isAgent), `the agent of ${machine}`);
}

async function runRound(round: number, worker: number): Promise<void> {
  const client = fleet.client(`n${1 + (worker % machines.length)}`);
  const service = { image: fleet.image, command: ["sh", "-c", server] };
  await Promise.all([
    createAndDelete(client, keyOf(`service-${round}`), 10_000 + (round % 20_000), service),
    runJob(client, keyOf(`job-${worker}`)),
    execCat(client, keyOf("shell"), round % machines.length),
  ]);
}

/** Runs the rounds of one step, and prints its row. The RSS is a median, because each garbage collection changes it. */
async function measureStep(agents: readonly number[], firstRound: number) {
  const samples = agents.map((): MemoryUsage[] => []);
  const cpuBefore = agents.map((pid) => cpuMsOf([pid]));
  let next = firstRound;
  await Promise.all(
    Array.from({ length: concurrency }, async (_, worker) => {
      while (next < firstRound + roundsPerStep) {
        await runRound(next++, worker).catch((error: unknown) => {
          console.error(`a round failed: ${String(error)}`);
          process.exitCode = 1;
        });
        if (worker === 0) agents.forEach((pid, at) => samples[at]?.push(memoryUsageOf([pid])));
      }
    }),
  );
  const rss = samples.map((all) => median(all.map(({ rssMiB }) => rssMiB)));
  const anonymous = samples.map((all) => median(all.map(({ anonymousMiB }) => anonymousMiB)));
  const disk = machines.map((machine) => du(machine, "-k") / 1024);
  const withoutLogs = machines.map((machine) => du(machine, "-k", "--exclude=old-logs") / 1024);
  const columns = [
    [next],
    agents.map((pid, at) => (cpuMsOf([pid]) - (cpuBefore[at] ?? 0)) / roundsPerStep),
    rss,
    anonymous,
    agents.map((pid) => readdirSync(`/proc/${pid}/fd`).length),
    agents.map((pid) => readdirSync(`/proc/${pid}/task`).length),
    agents.map((pid) => readFileSync(`/proc/${pid}/mounts`, "utf8").trim().split("\n").length),
    disk,
    disk.map((total, at) => total - (withoutLogs[at] ?? NaN)),
    machines.map((machine) => du(machine, "--inodes")),
  ];
  printRow(columns.map((figures) => figures.map(Math.round).join(" ")));
  return { rss, anonymous, disk, withoutLogs };
}

/** Returns the total of a data directory. Ignores the exit code, which is 1 if a file vanishes meanwhile. */
function du(machine: string, ...flags: readonly string[]): number {
  return Number.parseInt(
    Bun.spawnSync(["du", "-sx", ...flags, fleet.dataDirectory(machine)]).stdout.toString(),
  );
}

function printRow(cells: readonly string[]): void {
  console.log(cells.map((cell, at) => cell.padStart(at === 0 ? 6 : 15)).join(" "));
}
