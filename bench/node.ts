/**
 * Compares one node with Docker and with the bare runtime, in the same run: `bun bench/node.ts [--binary
 * dist/muster] [--parts weight,run,many,pods,restart] [--count 100] [--rounds 15] [--no-docker]
 * [--own-disk]`.
 *
 * Needs root, docker-registry, umoci, skopeo, runc, conmon and, without --no-docker, dockerd. Everything runs
 * in private network and mount namespaces. The daemons use temporary directories, and are stopped by process
 * ID.
 */
import { mkdir, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { removeCgroups } from "../src/lab/cgroups.ts";
import { pushBusyboxImage, startRegistry } from "../test/integration/registry.ts";
import { BareSubject } from "./node/bare-subject.ts";
import { DockerSubject } from "./node/docker-subject.ts";
import {
  availableMiB,
  StartTimer,
  cpuShare,
  median,
  untilProgramsRun,
  run,
  until,
  memoryUsageOf,
} from "./node/measure.ts";
import { MusterSubject } from "./node/muster-subject.ts";

const { values } = parseArgs({
  options: {
    binary: { type: "string", default: join(import.meta.dir, "..", "dist", "muster") },
    parts: { type: "string", default: "weight,run,many,pods,restart" },
    count: { type: "string", default: "100" },
    rounds: { type: "string", default: "15" },
    settle: { type: "string", default: "35" },
    idle: { type: "string", default: "30" },
    "no-docker": { type: "boolean", default: false },
    "own-disk": { type: "boolean", default: false },
    inside: { type: "boolean", default: false },
  },
});

if (!values.inside) {
  const again = ["unshare", "--net", "--mount", process.execPath, import.meta.path, "--inside"];
  const child = Bun.spawn([...again, ...process.argv.slice(2)], { stdio: ["inherit", "inherit", "inherit"] });
  process.exit(await child.exited);
}

const parts = new Set(values.parts.split(","));
const count = Number(values.count);
const rounds = Number(values.rounds);
const restartCount = 300;
const webPort = 8080;
/** The same concurrency as the agent uses to create containers. */
const parallel = 2;

await run(["ip", "link", "set", "lo", "up"]);
const root = await mkdtemp(join(tmpdir(), "muster-bench-node-"));
// All subjects use a fresh file system, because file creation is slow after many recent deletions. However,
// an fsync then passes through two file systems and takes several times as long, so measure fsync-bound parts
// with --own-disk.
const disk = values["own-disk"] ? undefined : `${root}.disk`;
if (disk !== undefined) {
  await run(["truncate", "-s", "8G", disk]);
  await run(["mkfs.ext4", "-q", disk]);
  await run(["mount", "-o", "loop", disk, root]);
}
const registry = await startRegistry();
const muster = new MusterSubject(resolve(values.binary), join(root, "m"));
const docker = values["no-docker"] ? undefined : new DockerSubject(join(root, "d"));
const startTimer = new StartTimer(join(root, "begun"));
/** The argument of `run -v`, for both Muster and Docker. */
const shared = `${startTimer.directory}:${startTimer.target}`;
let bareSubject: BareSubject | undefined;
let marks = 1_000_000 + Math.floor(Math.random() * 1_000_000);

try {
  const image = await pushBusyboxImage(registry, "bench", "1", { command: ["/bin/sleep", "1000000000"] });
  await muster.start();
  await docker?.start();
  await docker?.cli("pull", "-q", image);
  // The first container pulls and unpacks the image. It keeps running, because the bare runtime uses its root
  // file system.
  const first = nextMark();
  await mkdir(startTimer.directory);
  await muster.cli("run", image, "--name", "first", "-v", shared, "--wait", "--", ...program(first));
  if (parts.has("weight")) await measureIdleUsage(image);
  const bare = (bareSubject = new BareSubject(join(root, "bare"), muster.bundle()));
  if (parts.has("run")) await runOne(image, bare);
  if (parts.has("many")) await many(image, bare);
  if (parts.has("pods")) await pods(image, bare);
  if (parts.has("restart")) await restart(image);
} finally {
  await bareSubject?.close();
  await muster.close();
  await docker?.close();
  await registry.stop();
  if (disk !== undefined) {
    await run(["umount", root]);
    await rm(disk, { force: true });
  }
  await rm(root, { recursive: true, force: true });
  for (const group of ["muster-bench-node", "muster-bench-bare"]) await removeCgroups(group);
}

function nextMark(): string {
  marks += 1;
  return String(marks);
}

function print(what: string, value: number, unit: string): void {
  console.log(`${what.padEnd(66)} ${value.toFixed(value < 10 ? 2 : 1).padStart(8)} ${unit}`);
}

/**
 * Returns a command that exits immediately on SIGTERM. `mark` is the last argument of its `sleep` process.
 */
function program(mark: string): readonly string[] {
  return ["/bin/sh", "-c", `trap 'exit 0' TERM; sleep ${mark} & wait`];
}

/** Measures idle memory and CPU, without containers and with many. */
async function measureIdleUsage(image: string): Promise<void> {
  const mark = nextMark();
  await muster.cli("delete", "first", "--yes", "--wait");
  await Bun.sleep(Number(values.settle) * 1_000);
  const empty = memoryUsageOf(muster.daemons());
  const emptyMachine = availableMiB();
  print("muster: agent alone, RSS", empty.rssMiB, "MiB");
  print("muster: agent alone, CPU", await cpuShare(muster.daemons(), Number(values.idle)), "% of a core");
  await muster.cli("run", image, "--name", "weight", "-r", String(count), "--wait", "--", ...program(mark));
  await untilProgramsRun(mark, count);
  await Bun.sleep(Number(values.settle) * 1_000);
  const fullMachine = availableMiB();
  const agent = memoryUsageOf(muster.daemons());
  const monitors = memoryUsageOf(muster.monitors());
  print(`muster: agent with ${count} containers, RSS`, agent.rssMiB, "MiB");
  print(`muster: ${count} monitors, RSS`, monitors.rssMiB, "MiB");
  print(`muster: ${count} monitors, PSS`, monitors.pssMiB, "MiB");
  print("muster: each container adds, RSS", (agent.rssMiB + monitors.rssMiB - empty.rssMiB) / count, "MiB");
  print("muster: each container adds, PSS", (agent.pssMiB + monitors.pssMiB - empty.pssMiB) / count, "MiB");
  const machine = "each container adds, with its process and kernel memory";
  print(`muster: ${machine}`, (emptyMachine - fullMachine) / count, "MiB");
  const all = [...muster.daemons(), ...muster.monitors()];
  print(
    `muster: agent with ${count} containers, CPU`,
    await cpuShare(muster.daemons(), Number(values.idle)),
    "% of a core",
  );
  print(`muster: agent and ${count} monitors, CPU`, await cpuShare(all, Number(values.idle)), "% of a core");
  await muster.removeOne("weight");
  await muster.cli("run", image, "--name", "first", "-v", shared, "--wait", "--", ...program(nextMark()));
  if (docker === undefined) return;
  const before = memoryUsageOf(docker.daemons());
  const machineBefore = availableMiB();
  const dockerMark = nextMark();
  for (let i = 0; i < count; i++) await docker.runOne(image, `weight-${i}`, program(dockerMark));
  await Bun.sleep(Number(values.settle) * 1_000);
  const machineAfter = availableMiB();
  const daemons = memoryUsageOf(docker.daemons());
  const shims = memoryUsageOf(docker.monitors());
  print("docker: daemons alone, RSS", before.rssMiB, "MiB");
  print(`docker: daemons with ${count} containers, RSS`, daemons.rssMiB, "MiB");
  print("docker: each container adds, RSS", (daemons.rssMiB + shims.rssMiB - before.rssMiB) / count, "MiB");
  print("docker: each container adds, PSS", (daemons.pssMiB + shims.pssMiB - before.pssMiB) / count, "MiB");
  print(`docker: ${machine}`, (machineBefore - machineAfter) / count, "MiB");
  const both = [...docker.daemons(), ...docker.monitors()];
  print(`docker: daemons and ${count} shims, CPU`, await cpuShare(both, Number(values.idle)), "% of a core");
  for (let i = 0; i < count; i++) await docker.removeOne(`weight-${i}`);
}

/**
 * Measures the time from the run command to the container's first instruction, one container at a time,
 * alternating between subjects.
 */
async function runOne(image: string, bare: BareSubject): Promise<void> {
  const samples = {
    bare: [] as number[],
    muster: [] as number[],
    request: [] as number[],
    docker: [] as number[],
  };
  // The first two rounds warm the caches.
  for (let round = -2; round < rounds; round++) {
    const name = `one-${round + 2}`;
    const mark = nextMark();
    const alone = await startTimer.timed(mark, bare.prepared(name, startTimer.program(mark)));
    const own = nextMark();
    const ours = await startTimer.timed(own, () =>
      muster.runOne(image, name, startTimer.program(own), shared),
    );
    const requested = nextMark();
    const place = { source: startTimer.directory, target: startTimer.target };
    const byRequest = await startTimer.timed(requested, () =>
      muster.requestOne(image, `${name}-request`, startTimer.program(requested), place),
    );
    const other = nextMark();
    const theirs =
      docker &&
      (await startTimer.timed(other, () => docker.runOne(image, name, startTimer.program(other), shared)));
    if (round >= 0) {
      samples.bare.push(alone);
      samples.muster.push(ours);
      samples.request.push(byRequest);
      if (theirs !== undefined) samples.docker.push(theirs);
    }
    await bare.remove(name);
    await muster.removeOne(name);
    await muster.removeOne(`${name}-request`);
    await docker?.removeOne(name);
  }
  print("runc run --detach: command to process start, median", median(samples.bare), "ms");
  print("muster run: command to process start, median", median(samples.muster), "ms");
  print("muster run, over runc run", median(samples.muster) - median(samples.bare), "ms");
  print("request to the agent: to process start, median", median(samples.request), "ms");
  print("request to the agent, over runc run", median(samples.request) - median(samples.bare), "ms");
  if (docker !== undefined)
    print("docker run -d: command to process start, median", median(samples.docker), "ms");
}

function podManifest(image: string, mark: string): string {
  return JSON.stringify({
    name: "pods",
    replicas: count,
    containers: [
      {
        name: "web",
        image,
        entrypoint: ["/bin/httpd"],
        command: ["-f", "-p", String(webPort), "-h", "/tmp"],
      },
      { name: "left", image, command: [...program(mark)] },
      { name: "right", image, command: [...program(mark)] },
    ],
  });
}

/**
 * Measures the time until many three-container replicas all respond, compared with the same number of bare
 * containers.
 */
async function pods(image: string, bare: BareSubject): Promise<void> {
  const mark = nextMark();
  const ids = Array.from({ length: 3 * count }, (_, index) => `pod-${index}`);
  const steps = ids.map((id) => bare.preparedMonitored(id, program(mark)));
  const bareUp = await timeOf(() => eachInParallel(steps));
  const bareDown = await timeOf(() => eachInParallel(ids.map((id) => () => bare.remove(id))));
  const ourMark = nextMark();
  const manifest = join(root, "pods.json");
  await Bun.write(manifest, podManifest(image, ourMark));
  const up = await timeOf(async () => {
    await muster.cli("apply", "-f", manifest);
    await untilProgramsRun(ourMark, 2 * count, 300_000);
    for (const { address } of (await muster.view("pods")).replicas) await untilResponds(address);
  });
  const down = await timeOf(() => muster.removeOne("pods"));
  print(`conmon and runc alone, ${3 * count} containers up`, bareUp / 1_000, "s");
  print(`muster, ${count} replicas of 3 containers up and answering`, up / 1_000, "s");
  print("  ratio", up / bareUp, "");
  print(`runc alone, ${3 * count} containers down`, bareDown / 1_000, "s");
  print(`muster, ${count} replicas of 3 containers down`, down / 1_000, "s");
  print("  ratio", down / bareDown, "");
}

/** Waits for any HTTP response from the replica. */
async function untilResponds(address: string): Promise<void> {
  await until(`${address} answers`, 30_000, async () =>
    fetch(`http://[${address}]:${webPort}/`).then(
      () => true,
      () => false,
    ),
  );
}

/**
 * Measures starting and removing many containers, compared with bare conmon and runc at the same concurrency.
 */
async function many(image: string, bare: BareSubject): Promise<void> {
  const mark = nextMark();
  const ids = Array.from({ length: count }, (_, index) => `many-${index}`);
  const steps = ids.map((id) => bare.preparedMonitored(id, program(mark)));
  const bareUp = await timeOf(() => eachInParallel(steps));
  const bareDown = await timeOf(() => eachInParallel(ids.map((id) => () => bare.remove(id))));
  const ourMark = nextMark();
  const up = await timeOf(async () => {
    await muster.cli("run", image, "--name", "many", "-r", String(count), "--", ...program(ourMark));
    await untilProgramsRun(ourMark, count, 300_000);
  });
  const down = await timeOf(() => muster.removeOne("many"));
  print(`conmon and runc alone, ${count} containers up`, bareUp / 1_000, "s");
  print(`muster, ${count} replicas up`, up / 1_000, "s");
  print("  ratio", up / bareUp, "");
  print(`runc alone, ${count} containers down`, bareDown / 1_000, "s");
  print(`muster, ${count} replicas down`, down / 1_000, "s");
  print("  ratio", down / bareDown, "");
}

async function timeOf(work: () => Promise<unknown>): Promise<number> {
  const startedAt = performance.now();
  await work();
  return performance.now() - startedAt;
}

async function eachInParallel(steps: readonly (() => Promise<void>)[]): Promise<void> {
  const waiting = [...steps];
  const work = async (): Promise<void> => {
    for (let step = waiting.shift(); step !== undefined; step = waiting.shift()) await step();
  };
  await Promise.all(Array.from({ length: parallel }, work));
}

/** Measures an agent restart after SIGKILL, while its containers keep running. */
async function restart(image: string): Promise<void> {
  const mark = nextMark();
  await muster.cli(
    "run",
    image,
    "--name",
    "rest",
    "-r",
    String(restartCount),
    "--wait",
    "--timeout",
    "5m",
    "--",
    ...program(mark),
  );
  await untilProgramsRun(mark, restartCount);
  const samples: { ready: number; adopted: number }[] = [];
  for (let round = 0; round < 5; round++) {
    await muster.killAgent();
    const startedAt = performance.now();
    const ready = await muster.start();
    for (;;) {
      if (((await muster.view("rest").catch(() => undefined))?.running ?? 0) === restartCount) break;
      await Bun.sleep(2);
    }
    samples.push({ ready, adopted: performance.now() - startedAt });
  }
  const restarts = (await muster.view("rest")).replicas.reduce((sum, one) => sum + one.restarts, 0);
  await untilProgramsRun(mark, restartCount);
  print(
    `muster: exec to API ready with ${restartCount} containers, median`,
    median(samples.map(({ ready }) => ready)),
    "ms",
  );
  print(
    "  and until all are reported as running, median",
    median(samples.map(({ adopted }) => adopted)),
    "ms",
  );
  print("  containers restarted", restarts, "");
  await muster.removeOne("rest");
}
