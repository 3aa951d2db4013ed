/**
 * Measures the cost of `copies: 2` to PostgreSQL, and the time of a failover, each against a baseline in the
 * same run. Run as root: `bun bench/replicated-volumes.ts [--rounds 3] [--seconds 8]`.
 * With `--against BINARY`, only compares the transaction rate with that of another build.
 * With `--write-through`, only measures the gain from that field.
 */
import { mkdirSync } from "node:fs";
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { killProcess } from "../src/lab/processes.ts";
import { machineAddress4 } from "../src/lab/switch.ts";
import { until } from "../src/lab/until.ts";
import { DatabaseWriters } from "../test/e2e/database-writers.ts";
import { Fleet } from "../test/e2e/fleet.ts";
import { labOf, untilCurrent, type Roles } from "../test/e2e/replicated-lab.ts";
import { deadlineMs, waitFor } from "../test/wait-for.ts";
import { median } from "./node/measure.ts";
import { compareBuilds } from "./replicated-volumes/compare-builds.ts";
import {
  createTables,
  exec,
  formatSeries,
  replicatedFlags,
  runPgbench,
  startPostgres,
  storageMiB,
  verdict,
} from "./replicated-volumes/postgres.ts";
import { compareWriteThrough } from "./replicated-volumes/write-through.ts";

const { values } = parseArgs({
  options: {
    rounds: { type: "string" },
    seconds: { type: "string" },
    against: { type: "string" },
    "write-through": { type: "boolean" },
  },
});
if (values.against !== undefined) {
  await compareBuilds(resolve(values.against), Number(values.rounds ?? 7), Number(values.seconds ?? 4));
  process.exit();
}
if (values["write-through"] === true) {
  await compareWriteThrough(Number(values.rounds ?? 7), Number(values.seconds ?? 4));
  process.exit();
}
const rounds = Number(values.rounds ?? 3);
const seconds = Number(values.seconds ?? 8);
const kinds = ["plain", "replicated", "manual"] as const;
type Kind = (typeof kinds)[number];

const fleet = await Fleet.up("brep", 3, { productionTimers: true });
const lab = labOf(fleet);
try {
  const writers = await DatabaseWriters.prepare(fleet, ["postgresql"]);
  await startPostgres(fleet, "replicated", ...replicatedFlags);
  const roles = await untilCurrent(fleet, "replicated");
  await measureReads(roles);
  const place = `--constraint=node=${roles.primary}`;
  await startPostgres(fleet, "plain", "--volume=data:/data", place);
  await startPostgres(fleet, "manual", `--volume=${await mountManually(roles)}:/data`, place);
  for (const kind of kinds) await createTables(fleet, kind);
  for (const clients of [8, 1]) await measureThroughput(clients);
  await fleet.text("n1", "delete", "--all", "--yes", "--wait", "-n", "default");
  await measureFailover(writers);
} finally {
  await fleet.down();
}

/** Mounts a volume that Muster does not manage, and returns its directory on the primary. */
async function mountManually(roles: Roles): Promise<string> {
  const directory = join(fleet.directory, "manual");
  const volume = join(directory, "volume");
  mkdirSync(volume, { recursive: true });
  const script = join(import.meta.dir, "replicated-volumes/manual-stack.sh");
  const address = machineAddress4(lab.machine(roles.secondary).index);
  for (const role of ["secondary", "primary"] as const)
    await fleet.lab(
      "exec",
      roles[role],
      "--",
      "bash",
      script,
      role,
      directory,
      address,
      String(storageMiB * 1024 ** 2),
    );
  return volume;
}

async function measureThroughput(clients: number): Promise<void> {
  const rates: Record<Kind, number[]> = { plain: [], replicated: [], manual: [] };
  for (let round = 0; round < rounds; round++)
    for (const kind of round % 2 === 0 ? kinds : kinds.toReversed()) {
      await untilCurrent(fleet, "replicated");
      rates[kind].push(await runPgbench(fleet, kind, clients, seconds));
    }
  console.log(`pgbench --client=${clients}, transactions per second`);
  for (const kind of kinds) console.log(`  ${kind}: ${formatSeries(rates[kind])}`);
  const ratioTo = (kind: Kind): number => median(rates.replicated) / median(rates[kind]);
  console.log(
    `  replicated is ${ratioTo("plain").toFixed(2)} of plain, and ${ratioTo("manual").toFixed(2)} of manual`,
  );
  if (clients === 8)
    console.log(
      `  0.35 of plain or 0.9 of manual: ${verdict(ratioTo("plain") >= 0.35 || ratioTo("manual") >= 0.9)}`,
    );
}

/** Returns the bytes that the secondary's NBD connections have sent and received. */
async function linkBytes(secondary: string): Promise<number> {
  const sockets = await fleet.lab(
    "exec",
    secondary,
    "--",
    "ss",
    "--tcp",
    "--numeric",
    "--info",
    "--processes",
    "--oneline",
  );
  const links = sockets.split("\n").filter((line) => line.includes("qemu-storage"));
  if (links.length === 0) throw new Error(`${secondary} has no NBD connection:\n${sockets}`);
  return [...links.join().matchAll(/bytes_(?:sent|received):(\d+)/g)].reduce(
    (sum, [, bytes]) => sum + Number(bytes),
    0,
  );
}

async function measureReads({ secondary }: Roles): Promise<void> {
  await exec(fleet, "replicated", "dd if=/dev/urandom of=/data/file bs=1M count=64");
  const sent: number[] = [];
  for (let round = 0; round < rounds; round++) {
    await exec(fleet, "replicated", "sync -f /data");
    const before = await linkBytes(secondary);
    await exec(fleet, "replicated", "dd if=/data/file of=/dev/null bs=64k iflag=direct");
    sent.push((await linkBytes(secondary)) - before);
  }
  await exec(fleet, "replicated", "rm /data/file");
  console.log(
    `bytes over the link for 64 MiB of uncached reads: ${formatSeries(sent)}; none: ${verdict(median(sent) === 0)}`,
  );
}

/** Injects a fault, and returns the wall-clock time at which a deployment has a new container. */
async function restartedAtMs(name: string, inject: () => Promise<void>): Promise<number> {
  const old = fleet.containers(name)[0]?.container;
  await inject();
  await until(
    `${name} restarts`,
    { timeoutMs: deadlineMs, signal: new AbortController().signal },
    async () => {
      await Bun.sleep(20);
      return fleet.containers(name).some(({ container }) => container !== old)
        ? undefined
        : "no new container";
    },
  );
  return Date.now();
}

async function measureFailover(writers: DatabaseWriters): Promise<void> {
  const times: Record<"recovery" | "stateless" | "replicated", number[]> = {
    recovery: [],
    stateless: [],
    replicated: [],
  };
  await writers.apply("n1", {});
  for (let round = 0; round < rounds; round++) {
    const startedMs = await restartedAtMs("db", async () => {
      for (const pid of fleet.containers("db").flatMap(({ pids }) => pids)) killProcess(pid);
    });
    times.recovery.push((await writers.untilWritten(startedMs)) - startedMs);
  }
  await writers.apply("n1", { copies: 2, storage: `${storageMiB}Mi` });
  for (let round = 0; round < rounds; round++) {
    const { primary } = await untilCurrent(fleet);
    // Both deployments have the same leader, and lose the same machine at the same instant.
    const name = `stateless${round}`;
    await fleet.text(
      await fleet.leader("n1", "db"),
      "run",
      "--name",
      name,
      "--guarantee=exclusive",
      `--prefer=node=${primary}`,
      "--wait",
      fleet.image,
    );
    await waitFor(`${name} has three voters`, async () => {
      const { members } = await fleet.cohort("n1", name);
      return members.filter(({ roles }) => roles.includes("voter")).length === 3;
    });
    const lostMs = Date.now();
    times.stateless.push((await restartedAtMs(name, () => lab.kill(primary))) - lostMs);
    await writers.untilWritten();
    times.replicated.push(writers.longestPauseMs(lostMs));
    await lab.start(primary);
    await fleet.untilAllAlive();
    await fleet.text("n1", "delete", name, "--yes", "--wait");
  }
  const allowedMs = 1.5 * median(times.stateless) + median(times.recovery);
  console.log(`milliseconds after the primary's power loss
  first commit: ${formatSeries(times.replicated)}
  start of an exclusive replica without a volume: ${formatSeries(times.stateless)}
  PostgreSQL's own recovery on a plain volume: ${formatSeries(times.recovery)}
  within 1.5 times that start plus the recovery (${Math.round(allowedMs)}): ${verdict(median(times.replicated) <= allowedMs)}
  no lost row: ${verdict((await writers.problems("n1")).length === 0)}`);
}
