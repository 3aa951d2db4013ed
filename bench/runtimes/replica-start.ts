/** The time from a request for one more replica to that replica's first response, in a lab of one. */
import { cpus } from "node:os";
import { join } from "node:path";
import { readPid } from "../../src/lab/lab-file.ts";
import { readIfExists } from "../../src/linux/files.ts";
import { defined } from "../../src/model/assert.ts";
import type { Fleet } from "../../test/e2e/fleet.ts";
import { cpuMsOf, memoryUsageOf, run } from "../node/measure.ts";

export interface Sample {
  readonly wallMs: number;
  /** The whole machine's CPU time, which includes the agent, any daemon, and the client. */
  readonly cpuMs: number;
}

/** A sample with the usage of the replica's own processes. */
export interface ReplicaSample extends Sample {
  readonly ownCpuMs: number;
  readonly rssMiB: number;
  readonly anonymousMiB: number;
}

/** Adds a replica, and removes it after the measurement. */
export type TimedStart = () => Promise<ReplicaSample>;

/** Pause before a measurement, so that the work of the previous step has ended. */
const quietMs = 1_000;
const timeoutMs = 300_000;

export async function timed(work: () => Promise<unknown>): Promise<Sample> {
  await Bun.sleep(quietMs);
  const [cpuMs, wallMs] = [busyMs(), performance.now()];
  await work();
  return { wallMs: performance.now() - wallMs, cpuMs: busyMs() - cpuMs };
}

/** Returns the machine's CPU time, without that of this script. */
function busyMs(): number {
  const { user, system } = process.cpuUsage();
  const all = cpus().reduce((sum, { times }) => sum + times.user + times.nice + times.sys + times.irq, 0);
  return all - (user + system) / 1_000;
}

/** Polls at a twentieth of the elapsed time, which keeps both the error and the CPU cost small. */
async function poll<T>(
  condition: string,
  startedAt: number,
  check: () => Promise<T | undefined>,
): Promise<T> {
  while (performance.now() - startedAt < timeoutMs) {
    const result = await check();
    if (result !== undefined) return result;
    await Bun.sleep(Math.max(5, (performance.now() - startedAt) / 20));
  }
  throw new Error(`timed out waiting until ${condition}`);
}

/** Runs the manifest once, so that its image is prepared, and leaves `kept` replicas running. */
export async function deploy<Manifest extends { readonly name: string }>(
  fleet: Fleet,
  manifest: Manifest,
  kept: number,
): Promise<TimedStart> {
  const { name } = manifest;
  const [client, key] = [fleet.client("n1"), { namespace: "default", name }];
  const inMachine = ["nsenter", "--net", `--target=${readPid(join(fleet.directory, "lab"), "n1")}`];
  const path = join(fleet.directory, `${name}.json`);
  await Bun.write(path, JSON.stringify({ ...manifest, stopTimeout: "0s" }));
  await fleet.text("n1", "apply", "-f", path, "--wait", "--timeout", "5m");

  async function scaleDown(): Promise<void> {
    await client.scale(key, kept);
    await fleet.untilExactly("n1", name, kept);
  }

  async function start(): Promise<unknown> {
    const startedAt = performance.now();
    await client.scale(key, kept + 1);
    const { ipv4 } = await poll(`${name} is ready`, startedAt, async () =>
      (await client.inspect(key)).replicas.find(({ replica, ready }) => replica === kept && ready),
    );
    // An HTTP probe has received the first response. Without one, a replica is ready before its program listens.
    if ("probes" in manifest) return undefined;
    return poll(`${name} responds`, startedAt, async () =>
      "ports" in manifest
        ? run([...inMachine, "busybox", "wget", "-Y", "off", "-qO-", `http://${ipv4}/`]).catch(
            () => undefined,
          )
        : (
            await Array.fromAsync(client.logs(key, { follow: false, signal: AbortSignal.timeout(timeoutMs) }))
          )[0],
    );
  }

  await scaleDown();
  return async () => {
    const sample = await timed(start);
    const { pids } = defined(
      fleet.containers(name).find(({ replica }) => replica === kept),
      "the new replica",
    );
    const usage = { ownCpuMs: cpuMsOf(pids), ...memoryUsageOf(pids), anonymousMiB: anonymousMiB(pids) };
    await scaleDown();
    return { ...sample, ...usage };
  };
}

/** Returns the memory that the processes share neither with a snapshot nor with another file. */
function anonymousMiB(pids: readonly number[]): number {
  const sizes = pids.map(
    (pid) => /^RssAnon:\s+(\d+)/m.exec(readIfExists(`/proc/${pid}/status`) ?? "")?.[1] ?? "0",
  );
  return sizes.reduce((sum, kibibytes) => sum + Number(kibibytes) / 1024, 0);
}
