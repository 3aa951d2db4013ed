/**
 * Compares `muster logs --since 5m` on two agents, with and without 1 GB of older logs:
 * `bun bench/logs.ts [--binary dist/muster] [--rounds 21] [--containers 100]`. Needs root.
 *
 * Each agent has 1,000 recent lines of a removed container, and 1,000 of a running one. The older logs are
 * generated, belong to the same deployment, and end in the file that has the recent lines.
 */
import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { MusterClient } from "../src/client/muster-client.ts";
import { removeCgroups } from "../src/lab/cgroups.ts";
import { median, memoryUsageOf, run, until } from "./node/measure.ts";
import { MusterSubject } from "./node/muster-subject.ts";

const { values } = parseArgs({
  options: {
    binary: { type: "string", default: join(import.meta.dir, "..", "dist", "muster") },
    rounds: { type: "string", default: "21" },
    containers: { type: "string", default: "100" },
    inside: { type: "boolean", default: false },
  },
});

if (!values.inside) {
  const again = ["unshare", "--net", "--mount", process.execPath, import.meta.path, "--inside"];
  const child = Bun.spawn([...again, ...process.argv.slice(2)], { stdio: ["inherit", "inherit", "inherit"] });
  process.exit(await child.exited);
}

const oldLines = 5_000_000;
const recordBytes = 200;
const root = mkdtempSync(join(tmpdir(), "muster-bench-"));
const manifest = join(root, "web.yaml");

function subjectOf(name: string, port: number) {
  const flags = [
    "--listen",
    `127.0.0.1:${port}`,
    "--cgroup-parent",
    `/muster-bench-logs/${name}`,
    "--people-dir",
    "off",
  ];
  const times: Record<"command" | "request", number[]> = { command: [], request: [] };
  return { name, times, agent: new MusterSubject(resolve(values.binary), join(root, name), flags) };
}

async function countLines(agent: MusterSubject, ageMs: number): Promise<number> {
  const client = new MusterClient(join(agent.directory, "muster.sock"));
  const query = {
    follow: false,
    history: true,
    sinceMs: Date.now() - ageMs,
    signal: new AbortController().signal,
  };
  let count = 0;
  for await (const { text } of client.logs({ namespace: "default", name: "web" }, query))
    if (/^\d+$/.test(text)) count += 1;
  return count;
}

function addOldLogs(agent: MusterSubject): void {
  const onlyEntry = (path: string): string => join(path, readdirSync(path)[0] ?? "");
  const real = onlyEntry(onlyEntry(join(agent.directory, "containers", "old-logs")));
  const meta = readFileSync(join(real, "meta.json"), "utf8");
  const count = Number(values.containers);
  for (let index = 0; index < count; index++) {
    const at = new Date(Date.now() - 3_600_000 - index * 10_000);
    const head = `${at.toISOString().replace("Z", "000000+00:00")} stdout F `;
    const old = Buffer.alloc(
      Math.ceil(oldLines / count) * recordBytes,
      `${head.padEnd(recordBytes - 1, "0")}\n`,
    );
    if (index === 0) {
      writeFileSync(join(real, "log"), Buffer.concat([old, readFileSync(join(real, "log"))]));
      continue;
    }
    const copy = `${real}-${index}`;
    mkdirSync(copy);
    writeFileSync(join(copy, "meta.json"), meta.replace('"muster.promise":"', `$&${index}`));
    writeFileSync(join(copy, "log"), old);
    utimesSync(join(copy, "log"), at, at);
  }
}

async function timed(work: () => Promise<number>): Promise<number> {
  const startedAt = performance.now();
  const lines = await work();
  if (lines < 2_000 || lines > 2_010) throw new Error(`expected 2,000 recent lines, but got ${lines}`);
  return performance.now() - startedAt;
}

const rssOf = (agent: MusterSubject): number => Math.round(memoryUsageOf(agent.daemons()).rssMiB);
const [none, full] = [subjectOf("none", 7440), subjectOf("full", 7450)];
try {
  await run(["ip", "link", "set", "lo", "up"]);
  const command = ["/bin/sh", "-c", "seq 1000; exec sleep 3600"];
  writeFileSync(
    manifest,
    JSON.stringify({ name: "web", runtime: "process", image: "none", network: "host", command }),
  );
  for (const { agent } of [none, full]) {
    await agent.start();
    await agent.cli("apply", "-f", manifest, "--wait");
    await agent.cli("restart", "web", "--wait");
    await until(
      "the first container is removed",
      60_000,
      async () => (await agent.view("web")).replicas.length === 1,
    );
    await agent.killAgent();
    if (agent === full.agent) addOldLogs(agent);
    await agent.start();
    await until(
      "all lines are read",
      60_000,
      async () => (await countLines(agent, 300_000).catch(() => 0)) === 2_000,
    );
  }
  for (let round = 0; round < Number(values.rounds); round++)
    for (const { agent, times } of round % 2 === 0 ? [none, full] : [full, none]) {
      times.command.push(
        await timed(async () => (await agent.cli("logs", "web", "--since", "5m")).split("\n").length),
      );
      times.request.push(await timed(() => countLines(agent, 300_000)));
    }
  for (const kind of ["command", "request"] as const) {
    const [without, withOld] = [median(none.times[kind]), median(full.times[kind])];
    console.log(
      `${kind}: ${withOld.toFixed(0)} ms with 1 GB, ${without.toFixed(0)} ms without, ratio ${(withOld / without).toFixed(2)}`,
    );
    if (withOld > 2 * without) process.exitCode = 1;
  }
  console.log(`agent RSS: ${rssOf(full.agent)} MiB with 1 GB, ${rssOf(none.agent)} MiB without`);

  let peakMiB = 0;
  const sampler = setInterval(() => (peakMiB = Math.max(peakMiB, rssOf(full.agent))), 100);
  const startedAt = performance.now();
  const lines = await countLines(full.agent, 86_400_000).finally(() => clearInterval(sampler));
  console.log(
    `all ${lines} lines: ${((performance.now() - startedAt) / 1_000).toFixed(0)} s, peak agent RSS ${peakMiB} MiB`,
  );
  if (lines < oldLines) process.exitCode = 1;
} finally {
  for (const { agent } of [none, full]) await agent.close();
  await removeCgroups("muster-bench-logs");
  rmSync(root, { recursive: true, force: true });
}
