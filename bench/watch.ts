/**
 * Measures the cost of watch streams to the node that serves them. Run as root: `bun bench/watch.ts [--binary
 * dist/muster] [--deployments 500] [--readers 10] [--kinds …] [--settle 60] [--seconds 20] [--rounds 3]`.
 *
 * A lab of three machines alternates between three loads: no clients, the watch readers, and one client that
 * polls `GET /v1/deployments` each second. Prints each agent's median CPU usage.
 */
import { rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { Lab } from "../src/lab/lab.ts";
import { agentOf, declareAll, poll } from "./node/idle-fleet.ts";
import { cpuShare, median } from "./node/measure.ts";

const { values } = parseArgs({
  options: {
    binary: { type: "string", default: join(import.meta.dir, "..", "dist", "muster") },
    deployments: { type: "string", default: "500" },
    readers: { type: "string", default: "10" },
    kinds: { type: "string", default: "deployment,node,namespace,event" },
    settle: { type: "string", default: "60" },
    seconds: { type: "string", default: "20" },
    rounds: { type: "string", default: "3" },
  },
});
const deployments = Number(values.deployments);

/** Starts a load, which runs until the signal aborts. Resolves once the load is running. */
type Load = (unix: string, signal: AbortSignal) => Promise<unknown>;

const loads: readonly (readonly [string, Load])[] = [
  ["no clients", async () => {}],
  [`${values.readers} readers`, watchAll],
  ["one program that polls", async (unix, signal) => void poll(unix, signal)],
];

const place = { name: "watchmany", directory: join(tmpdir(), "muster-watchmany") };
try {
  const lab = await Lab.up(place, { machines: 3, binary: [resolve(values.binary)], plainHttpRegistries: [] });
  await declareAll(lab, deployments, 0);
  await Bun.sleep(Number(values.settle) * 1_000);
  const agents = lab.machines.map(({ name }) => agentOf(lab, name));
  const shares = loads.map((): number[][] => []);
  for (let round = 0; round < Number(values.rounds); round++)
    for (const [at, [, load]] of loads.entries()) {
      const abort = new AbortController();
      await load(lab.socketOf("n1"), abort.signal);
      // Pause so that garbage collection from starting this load, or from the previous load, is not measured.
      await Bun.sleep(3_000);
      shares[at]?.push(await Promise.all(agents.map((pid) => cpuShare([pid], Number(values.seconds)))));
      abort.abort();
    }
  const medians = shares.map((rounds) => agents.map((_, at) => median(rounds.map((one) => one[at] ?? 0))));
  for (const [at, [what]] of loads.entries()) {
    const [answering, ...others] = (medians[at] ?? []).map((share) => share.toFixed(2));
    console.log(`${what.padEnd(24)} ${answering} % of a core; the others ${others.join(" and ")}`);
  }
  const [none = 0, watched = 0, polled = 0] = medians.map(([answering]) => answering);
  const ratio = (watched - none) / (polled - none);
  console.log(`added CPU, readers relative to polling: ${ratio.toFixed(2)}`);
  if (ratio > 0.5) process.exitCode = 1;
} finally {
  await Lab.down(place);
  await rm(place.directory, { recursive: true, force: true });
}

async function watchAll(unix: string, signal: AbortSignal): Promise<void> {
  const beganAt = performance.now();
  const bytes = await watch(unix, signal);
  console.log(
    `a first reader is synced after ${Math.round(performance.now() - beganAt)} ms and ${bytes >> 10} KiB`,
  );
  await Promise.all(Array.from({ length: Number(values.readers) - 1 }, () => watch(unix, signal)));
}

/** Opens a watch, and resolves with the number of bytes received up to `synced`. Keeps reading afterwards. */
async function watch(unix: string, signal: AbortSignal): Promise<number> {
  const { body } = await fetch(`http://muster/v1/watch?kinds=${values.kinds}`, { unix, signal });
  const synced = Promise.withResolvers<number>();
  const read = async (): Promise<void> => {
    let text = "";
    for await (const piece of body ?? []) {
      text += Buffer.from(piece).toString();
      if (!text.includes('{"synced":true,"unsure":[]}')) continue;
      const states = text.match(/^\{"deployment":/gm)?.length;
      if (states !== deployments) throw new Error(`a reader received ${states} deployments`);
      synced.resolve(text.length);
      text = "";
    }
    throw new Error("a watch stream ended unexpectedly");
  };
  read().catch((error: unknown) => {
    if (signal.aborted) return;
    console.error(error);
    process.exitCode = 1;
    synced.reject(error);
  });
  return synced.promise;
}
