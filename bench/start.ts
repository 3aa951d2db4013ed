/**
 * Compares an idle node with Docker: `bun bench/start.ts [--binary dist/muster] [--before OTHER] [--reps 11]
 * [--idle 60] [--no-docker]`.
 *
 * Prints the time from `muster up` until the API responds and the idle agent's memory, both compared with
 * dockerd and its containerd. Also prints the duration of a command, and the CPU usage of an idle agent in a
 * fleet of three. `--before` names another build of muster to measure in the same run. Daemons and builds
 * alternate, in private network and mount namespaces. Needs root and, without --no-docker, dockerd.
 */
import { copyFile, mkdir, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { removeCgroups } from "../src/lab/cgroups.ts";
import { DockerSubject } from "./node/docker-subject.ts";
import { cpuShare, median, run, until, memoryUsageOf } from "./node/measure.ts";
import { MusterSubject } from "./node/muster-subject.ts";
import { printRatio } from "./node/report.ts";

const { values } = parseArgs({
  options: {
    binary: { type: "string", default: join(import.meta.dir, "..", "dist", "muster") },
    before: { type: "string" },
    reps: { type: "string", default: "11" },
    idle: { type: "string", default: "60" },
    "no-docker": { type: "boolean", default: false },
    inside: { type: "boolean", default: false },
  },
});

if (!values.inside) {
  const again = ["unshare", "--net", "--mount", process.execPath, import.meta.path, "--inside"];
  const child = Bun.spawn([...again, ...process.argv.slice(2)], { stdio: ["inherit", "inherit", "inherit"] });
  process.exit(await child.exited);
}

const reps = Number(values.reps);
const idleSeconds = Number(values.idle);
/** dockerd takes seconds to stop, and this many samples are enough. */
const dockerRepsMax = 5;
/** Time for all startup activity to finish. */
const settleMs = 20_000;

interface Build {
  readonly name: string;
  readonly from: string;
  /** A copy of `from`. */
  readonly binary: string;
  readonly again: number[];
  readonly fresh: number[];
  readonly command: number[];
}

const root = await mkdtemp(join(tmpdir(), "muster-bench-"));
const builds = [
  { name: "muster", from: resolve(values.binary) },
  ...(values.before === undefined ? [] : [{ name: "before", from: resolve(values.before) }]),
].map(({ name, from }): Build => ({
  name,
  binary: join(root, name),
  from,
  again: [],
  fresh: [],
  command: [],
}));

await run(["ip", "link", "set", "lo", "up"]);
// Copy each binary to match an installed one. The linker's fresh output is cached in smaller pieces, which
// raises the idle figure by half.
for (const { from, binary } of builds) await copyFile(from, binary);
const running: MusterSubject[] = [];
const docker = values["no-docker"] ? undefined : new DockerSubject(join(root, "docker"));
try {
  const dockerStarts: number[] = [];
  // The first start creates dockerd's data directory, and is not measured.
  await docker?.start();
  await docker?.close();
  for (let rep = 0; rep < reps; rep++) {
    for (const build of builds) await startTwice(build, join(root, `${build.name}-${rep}`));
    if (docker === undefined || rep >= dockerRepsMax) continue;
    dockerStarts.push(await docker.start());
    await docker.close();
  }
  for (const { name, again, fresh, command } of builds) {
    print(`${name} up, exec to the first API response`, again, "ms");
    print(`${name} up that creates a fleet`, fresh, "ms");
    print(`${name} ps`, command, "ms");
  }
  if (docker !== undefined) print("dockerd, exec to the first API response", dockerStarts, "ms");

  await docker?.start();
  const alone = [];
  for (const { name, binary } of builds) alone.push(await started(binary, `${name}-alone`));
  await Bun.sleep(settleMs);
  const [rss = NaN, rssBefore] = alone.map((agent) => memoryUsageOf(agent.daemons()).rssMiB);
  print("muster, idle agent, RSS", [rss], "MiB");
  if (rssBefore !== undefined) {
    print("before, idle agent, RSS", [rssBefore], "MiB");
    printRatio("RSS, muster to before", rss / rssBefore, "at most", 1.05);
  }
  if (docker !== undefined)
    print("dockerd and containerd, idle, RSS", [memoryUsageOf(docker.daemons()).rssMiB], "MiB");
  await docker?.close();
  await stopAll();

  const fleets = [];
  for (const build of builds) fleets.push({ build, agents: await fleetOfThree(build) });
  await Bun.sleep(settleMs);
  const shares = fleets.map(async ({ build, agents }) => ({
    build,
    cpu: await Promise.all(agents.map((agent) => cpuShare(agent.daemons(), idleSeconds))),
  }));
  for (const { build, cpu } of await Promise.all(shares))
    print(`${build.name}, idle agent in a fleet of three, CPU`, cpu, "% of a core");
} finally {
  await docker?.close();
  await stopAll();
  await rm(root, { recursive: true, force: true });
  await removeCgroups("muster-bench-node");
}

/** Shuts the agents down cleanly, because a killed agent would leave its resources behind. */
async function stopAll(): Promise<void> {
  for (const agent of running.splice(0)) await agent.close();
}

async function started(binary: string, name: string, ...flags: readonly string[]): Promise<MusterSubject> {
  const listen = `127.0.0.1:${7441 + running.length}`;
  const agent = new MusterSubject(binary, join(root, name), ["--listen", listen, ...flags]);
  running.push(agent);
  await agent.start();
  return agent;
}

/** Measures a start on a fresh data directory, and then a restart on the same directory. */
async function startTwice({ binary, fresh, again, command }: Build, directory: string): Promise<void> {
  await mkdir(directory);
  const agent = new MusterSubject(binary, directory);
  running.push(agent);
  fresh.push(await agent.start());
  await agent.killAgent();
  again.push(await agent.start());
  const startedAt = performance.now();
  await agent.cli("ps");
  command.push(performance.now() - startedAt);
  await stopAll();
}

async function fleetOfThree({ name, binary }: Build): Promise<readonly MusterSubject[]> {
  const first = await started(binary, `${name}-node-1`);
  const agents = [first];
  for (const number of [2, 3]) {
    const invite: { readonly token: string } = JSON.parse(await first.cli("invite", "--json"));
    agents.push(await started(binary, `${name}-node-${number}`, "--invite", invite.token));
  }
  for (const agent of agents)
    await until("all three know each other", 30_000, async () => (await agent.status())?.members.alive === 3);
  return agents;
}

function print(what: string, figures: readonly number[], unit: string): void {
  const text = (value: number): string => value.toFixed(value < 10 ? 2 : 0);
  const range =
    figures.length === 1
      ? ""
      : `, ${text(Math.min(...figures))} to ${text(Math.max(...figures))} of ${figures.length}`;
  console.log(`${what.padEnd(52)} ${text(median(figures)).padStart(6)} ${unit}${range}`);
}
