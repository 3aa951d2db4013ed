/**
 * Measures the cost of idle deployments to a node. Run as root: `bun bench/idle.ts [--binary dist/muster]
 * [--deployments 500] [--replicas 0] [--documents 0] [--seconds 60] [--settle 100]`.
 *
 * Two labs of three machines run side by side, one with the deployments and one without, so that both are
 * measured under the same host load. Prints each agent's CPU usage, each machine's network traffic, and the
 * CPU ratio between the labs. Replicas are host processes that sleep.
 */
import { readFileSync } from "node:fs";
import { rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { Lab } from "../src/lab/lab.ts";
import { agentOf, declareAll } from "./node/idle-fleet.ts";
import { cpuShare, median } from "./node/measure.ts";
import { MusterClient } from "../src/client/muster-client.ts";

const { values } = parseArgs({
  options: {
    binary: { type: "string", default: join(import.meta.dir, "..", "dist", "muster") },
    deployments: { type: "string", default: "500" },
    documents: { type: "string", default: "0" },
    replicas: { type: "string", default: "0" },
    seconds: { type: "string", default: "60" },
    settle: { type: "string", default: "100" },
  },
});
const binary = resolve(values.binary);
const deployments = Number(values.deployments);
const replicas = Number(values.replicas);
const seconds = Number(values.seconds);

interface Usage {
  /** Percent of one core. */
  readonly cpu: number;
  readonly residentMiB: number;
  readonly sentKB: number;
  readonly receivedKB: number;
}

const places = ["idle0", "idlemany"].map((name) => ({ name, directory: join(tmpdir(), `muster-${name}`) }));
try {
  const labs: Lab[] = [];
  for (const place of places)
    labs.push(await Lab.up(place, { machines: 3, binary: [binary], plainHttpRegistries: [] }));
  const [none, many] = labs;
  if (none === undefined || many === undefined) throw new Error("both labs are running");
  await declareAll(many, deployments, replicas);
  const { documents } = new MusterClient(many.socketOf("n1"));
  for (let number = 0; number < Number(values.documents); number++)
    await documents.put({ namespace: "default", name: `idle-${number}`, content: "x".repeat(4_096) });
  await Bun.sleep(Number(values.settle) * 1_000);
  const [without, withAll] = await Promise.all([measureUsage(none), measureUsage(many)]);
  print("without deployments", without);
  print(`with ${deployments} idle ones of ${replicas} replicas, and ${values.documents} documents`, withAll);
  const ratio = mean(withAll.map(({ cpu }) => cpu)) / mean(without.map(({ cpu }) => cpu));
  console.log(`CPU of an agent, with to without: ${ratio.toFixed(2)}`);
} finally {
  for (const place of places) {
    await Lab.down(place);
    await rm(place.directory, { recursive: true, force: true });
  }
}

/** Measures the CPU usage and traffic of each machine. */
async function measureUsage(lab: Lab): Promise<readonly Usage[]> {
  return Promise.all(
    lab.machines.map(async ({ name }): Promise<Usage> => {
      const agent = agentOf(lab, name);
      const before = trafficOf(agent);
      const cpu = await cpuShare([agent], seconds);
      const after = trafficOf(agent);
      const perSecond = (bytes: number): number => bytes / seconds / 1_000;
      return {
        cpu,
        residentMiB: (await new MusterClient(lab.socketOf(name)).status()).rssBytes / 2 ** 20,
        sentKB: perSecond(after.sent - before.sent),
        receivedKB: perSecond(after.received - before.received),
      };
    }),
  );
}

/** Returns the byte counters of the machine's `eth0` (proc_pid_net(5)). */
function trafficOf(pid: number): { readonly sent: number; readonly received: number } {
  const line = /^\s*eth0:\s*(.*)$/m.exec(readFileSync(`/proc/${pid}/net/dev`, "utf8"))?.[1];
  if (line === undefined) throw new Error("the machine has no eth0");
  const figures = line.split(/\s+/).map(Number);
  return { received: figures[0] ?? 0, sent: figures[8] ?? 0 };
}

function mean(figures: readonly number[]): number {
  return figures.reduce((sum, figure) => sum + figure, 0) / figures.length;
}

function print(what: string, uses: readonly Usage[]): void {
  const cpu = uses.map((use) => use.cpu);
  const range = `${Math.min(...cpu).toFixed(2)} to ${Math.max(...cpu).toFixed(2)}`;
  const [sent, received] = [median(uses.map((use) => use.sentKB)), median(uses.map((use) => use.receivedKB))];
  console.log(
    `${what.padEnd(44)} ${mean(cpu).toFixed(2)} % of a core (${range}), ${sent.toFixed(1)} kB/s sent, ${received.toFixed(1)} kB/s received, ${median(uses.map((use) => use.residentMiB)).toFixed(0)} MiB resident`,
  );
}
