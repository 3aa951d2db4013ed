/** The time from a request for one more replica to that replica's first response, in a lab of one. */
import { cpus } from "node:os";
import { join } from "node:path";
import { readPid } from "../../src/lab/lab-file.ts";
import { defined } from "../../src/model/assert.ts";
import type { ReplicaView } from "../../src/model/views.ts";
import type { Fleet } from "../../test/e2e/fleet.ts";
import { run } from "../node/measure.ts";

export interface Sample {
  readonly wallMs: number;
  /** The whole machine's CPU time, which includes the agent, any daemon, and the client. */
  readonly cpuMs: number;
}

/** Adds a replica, calls `inspect` with its processes, and removes the replica again. */
export type TimedStart = (inspect?: (pids: readonly number[]) => void) => Promise<Sample>;

/** Pause before a measurement, so that the work of the previous step has ended. */
const quietMs = 1_000;
const timeoutMs = 300_000;

export async function timed(work: () => Promise<unknown>): Promise<Sample> {
  await Bun.sleep(quietMs);
  const [cpuMs, wallMs] = [busyMs(), performance.now()];
  await work();
  return { wallMs: performance.now() - wallMs, cpuMs: busyMs() - cpuMs };
}

function busyMs(): number {
  return cpus().reduce((sum, { times }) => sum + times.user + times.nice + times.sys + times.irq, 0);
}

/** Runs the manifest once, so that its image is prepared, and leaves `kept` replicas running. */
export async function deploy<Manifest extends { readonly name: string }>(
  fleet: Fleet,
  manifest: Manifest,
  kept: number,
): Promise<TimedStart> {
  const { name } = manifest;
  const [client, key] = [fleet.client("n1"), { namespace: "default", name }];
  const path = join(fleet.directory, `${name}.json`);
  await Bun.write(path, JSON.stringify({ ...manifest, stopTimeout: "0s" }));
  await fleet.text("n1", "apply", "-f", path, "--wait", "--timeout", "5m");

  async function scaleDown(): Promise<void> {
    await client.scale(key, kept);
    await fleet.untilExactly("n1", name, kept);
  }

  /** Polls at a twentieth of the elapsed time, which keeps both the error and the CPU cost small. */
  async function addReplica(): Promise<ReplicaView> {
    const startedAt = performance.now();
    await client.scale(key, kept + 1);
    for (let elapsedMs = 0; elapsedMs < timeoutMs; elapsedMs = performance.now() - startedAt) {
      await Bun.sleep(Math.max(5, elapsedMs / 20));
      const replica = (await client.inspect(key)).replicas[kept];
      if (replica?.ready === true) return replica;
    }
    throw new Error(`the new replica of ${name} did not become ready`);
  }

  async function firstResponse({ ipv4 }: ReplicaView): Promise<unknown> {
    const inMachine = ["nsenter", "--net", `--target=${readPid(join(fleet.directory, "lab"), "n1")}`];
    if ("ports" in manifest) return run([...inMachine, "curl", "-fsS", "--noproxy", "*", `http://${ipv4}/`]);
    for await (const line of client.logs(key, { follow: true, signal: AbortSignal.timeout(timeoutMs) }))
      return line;
    throw new Error(`${name} has no log`);
  }

  await scaleDown();
  return async (inspect) => {
    const sample = await timed(async () => firstResponse(await addReplica()));
    inspect?.(
      defined(
        fleet.containers(name).find(({ replica }) => replica === kept),
        "the new replica",
      ).pids,
    );
    await scaleDown();
    return sample;
  };
}
