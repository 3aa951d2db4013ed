/**
 * Measures a backup and a restore of many small files, against restic alone on the same files and S3 server.
 * Run as root: `bun bench/backups.ts [--files 200000]`. Both use the restic on `PATH`.
 */
import { mkdirSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { parseArgs } from "node:util";
import { allPids, argumentsOf } from "../src/lab/processes.ts";
import { defined } from "../src/model/assert.ts";
import { mustRun } from "../test/e2e/binary.ts";
import { pushExampleImages } from "../test/e2e/example-images.ts";
import { Fleet, registryHost } from "../test/e2e/fleet.ts";
import { resticImage, S3Server } from "../test/e2e/s3-server.ts";
import { memoryUsageOf, withDescendants } from "./node/measure.ts";

interface Measurement {
  readonly seconds: number;
  readonly peakMiB: number;
}

const sampleMs = 500;
const filesPerFolder = 1_000;
const image = `${registryHost}/restic/restic:test`;
const { values } = parseArgs({ options: { files: { type: "string", default: "200000" } } });
const count = Number(values.files);

const fleet = await Fleet.up("bback", 1, { productionTimers: true });
const muster = (...words: readonly string[]): Promise<string> => fleet.text("n1", ...words);
try {
  await using s3 = await S3Server.start(fleet);
  // Some builds of restic need the dynamic loader without naming it to ldd.
  await pushExampleImages(fleet, { "restic/restic:test": { ...resticImage, mounted: ["/bin/bash"] } });
  const manifest = join(fleet.directory, "db.yaml");
  const idle = { image, entrypoint: ["sleep", "1000000"], stopSignal: "SIGKILL" };
  await Bun.write(manifest, JSON.stringify({ name: "db", ...idle, mounts: ["data:/data"] }));
  await muster("apply", "-f", manifest, "--wait");
  await muster("add", "backup", `restic-image=${image}`, ...s3.parameters);
  await muster("volume", "backup");
  const volumes = join(fleet.dataDirectory("n1"), "volumes");
  const [found] = new Bun.Glob("*/data").scanSync({ cwd: volumes, onlyFiles: false, absolute: true });
  const volume = defined(found, "the volume");
  const expected = await fill(volume);
  console.log(`${count} files, ${(await s3.restic("version")).trim()}`);
  console.log(`before: ${memoryOfMuster().toFixed(0)} MiB`);

  const snapshot = JSON.parse(await muster("volume", "snapshot", "db", "--name=once", "--json"));
  console.log(`the pause of a snapshot: ${snapshot.pauseMs} ms`);
  await muster("volume", "rm", "db@once", "--yes");

  const backup = await measure(memoryOfMuster, () => muster("volume", "backup"));
  const restore = await measure(memoryOfMuster, () => muster("volume", "restore", "db", "--backup=latest"));
  console.log(`the restored files are equal: ${(await digestOf(volume)) === expected}`);

  // The baseline gets an empty repository, so that it stores every file too.
  const alone = (...words: readonly string[]) => s3.restic(`--repo=${s3.repository}/alone`, ...words);
  await alone("init");
  const target = join(fleet.directory, "restored");
  compare("backup", backup, await measure(memoryOfRestic, () => alone("backup", volume)));
  compare(
    "restore",
    restore,
    await measure(memoryOfRestic, () => alone("restore", "latest", "--target", target)),
  );
} finally {
  await fleet.down();
}

/** Writes different files of 1 KiB, and returns their digest. */
async function fill(directory: string): Promise<string> {
  for (let index = 0; index < count; index++) {
    const folder = join(directory, String(Math.floor(index / filesPerFolder)));
    if (index % filesPerFolder === 0) mkdirSync(folder);
    writeFileSync(join(folder, `${index}.jpg`), crypto.getRandomValues(new Uint8Array(1_024)));
  }
  await mustRun(["sync", "-f", directory]);
  return digestOf(directory);
}

function digestOf(directory: string): Promise<string> {
  return mustRun([
    "sh",
    "-c",
    'cd "$0" && find . -type f -print0 | sort -z | xargs -0 sha256sum | sha256sum',
    directory,
  ]);
}

function pidsOf(isWanted: (args: readonly string[]) => boolean): readonly number[] {
  return allPids().filter((pid) => isWanted(argumentsOf(pid) ?? []));
}

function memoryOfRestic(): number {
  return memoryUsageOf(pidsOf(([program = ""]) => basename(program) === "restic")).pssMiB;
}

/** The agent with its child processes, the add-on, the command and restic. */
function memoryOfMuster(): number {
  const others = [
    ...fleet.containers("backup").flatMap(({ pids }) => pids),
    ...pidsOf(([, word]) => word === "volume"),
  ];
  return memoryUsageOf([...withDescendants(fleet.agentPids("n1")), ...others]).pssMiB + memoryOfRestic();
}

async function measure(memoryMiB: () => number, work: () => Promise<unknown>): Promise<Measurement> {
  let peakMiB = 0;
  const timer = setInterval(() => (peakMiB = Math.max(peakMiB, memoryMiB())), sampleMs);
  const sinceMs = performance.now();
  await work().finally(() => clearInterval(timer));
  return { seconds: (performance.now() - sinceMs) / 1_000, peakMiB };
}

function compare(step: string, ours: Measurement, alone: Measurement): void {
  const format = ({ seconds, peakMiB }: Measurement): string =>
    `${seconds.toFixed(1)} s, ${peakMiB.toFixed(0)} MiB`;
  const ratios = `${(ours.seconds / alone.seconds).toFixed(1)} times the time, ${(ours.peakMiB / alone.peakMiB).toFixed(1)} times the memory`;
  console.log(`${step}: ${format(ours)}; restic alone: ${format(alone)}; ${ratios}`);
}
