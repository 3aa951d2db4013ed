/** The baseline of a mass failover: runc starts copies of a replica's container, without an agent or conmon. */
import { mkdirSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { availableParallelism, cpus } from "node:os";
import { join } from "node:path";
import { readCgroupTree, removeCgroup } from "../../src/adapters/runtimes/monitored/cgroups/cgroups.ts";
import { processesWithArgument } from "../../src/linux/processes.ts";
import { Semaphore } from "../../src/linux/semaphore.ts";
import { bareCgroup, BareSubject } from "../node/bare-subject.ts";
import { run } from "../node/measure.ts";

export interface RuncAlone {
  /** The time until the last container's program has started. */
  readonly seconds: number;
  /** The CPU time of the whole machine in that period, so the machine should be otherwise idle. */
  readonly cpuSeconds: number;
  readonly concurrency: number;
}

/**
 * Starts `count` containers with one, two and four calls of runc for each core, and returns the fastest round.
 * `bundle` is the directory of a running container. Each copy has an empty network namespace, and its own root
 * file system, which is mounted before the timing begins.
 */
export async function runcAlone(bundle: string, count: number): Promise<RuncAlone> {
  const rounds: RuncAlone[] = [];
  for (const factor of [1, 2, 4]) rounds.push(await round(bundle, count, factor * availableParallelism()));
  return rounds.reduce((best, one) => (one.seconds < best.seconds ? one : best));
}

async function round(bundle: string, count: number, concurrency: number): Promise<RuncAlone> {
  const layers = layersOf(bundle);
  const config: unknown = JSON.parse(readFileSync(join(bundle, "config.json"), "utf8"));
  await using cleanup = new AsyncDisposableStack();
  // /tmp is often a tmpfs, and the agent's bundles are on a disk.
  const directory = mkdtempSync("/var/tmp/muster-runc-alone-");
  cleanup.defer(() => rmSync(directory, { recursive: true }));
  cleanup.defer(() => void removeCgroup(readCgroupTree(), bareCgroup));
  const subject = new BareSubject(directory, { config, directory: bundle });
  const starts: (() => Promise<void>)[] = [];
  for (let index = 0; index < count; index += 1) {
    const own = join(directory, `root-${index}`);
    for (const name of ["upper", "work", "merged"]) mkdirSync(join(own, name), { recursive: true });
    const options = `lowerdir=${layers},upperdir=${own}/upper,workdir=${own}/work,volatile`;
    await run(["mount", "-t", "overlay", "-o", options, "overlay", `${own}/merged`]);
    cleanup.defer(async () => void (await run(["umount", `${own}/merged`])));
    starts.push(subject.prepared(`copy-${index}`, undefined, `${own}/merged`));
  }
  cleanup.defer(() => subject.close());

  const permits = new Semaphore(concurrency);
  const [startMs, cpuMs] = [performance.now(), busyMs()];
  const running = starts.map((start) => permits.run(start));
  // After a failure, the cleanup must wait for the other starts.
  await Promise.allSettled(running);
  await Promise.all(running);
  return {
    seconds: (performance.now() - startMs) / 1000,
    cpuSeconds: (busyMs() - cpuMs) / 1000,
    concurrency,
  };
}

/** Returns the container's `lowerdir` option. A lab node has its own mounts, so they are read from conmon. */
function layersOf(bundle: string): string {
  const [conmon = "self"] = processesWithArgument(join(bundle, "conmon.pid"));
  const mounts = readFileSync(`/proc/${conmon}/mounts`, "utf8").split("\n");
  const root = mounts.find((line) => line.includes(` ${join(bundle, "merged")} `));
  const layers = /\blowerdir=([^,]+)/.exec(root ?? "")?.[1];
  if (layers === undefined) throw new Error(`${bundle} is not the bundle of a running container`);
  return layers;
}

function busyMs(): number {
  return cpus().reduce((sum, { times }) => sum + times.user + times.nice + times.sys + times.irq, 0);
}
