/**
 * Measures the cost of services to a node: the time and memory to load many, and the time to add or remove
 * one replica among few and among many. Run as root: `bun bench/services.ts`. Takes about 20 s.
 */
import { readFileSync } from "node:fs";
import { serviceAddress } from "../src/model/network/address.ts";
import type { OverlayReplica, OverlayService } from "../src/ports/overlay.ts";
import { BalancerRig, fleetPrefix, otherNode } from "../test/integration/balancer-rig.ts";
import { median } from "./node/measure.ts";

const changes = 400;

function serviceOf(index: number, replicas = 3): OverlayService {
  const deployment = (index + 1).toString(16).padStart(16, "0") + "0".repeat(16);
  return {
    deployment,
    name: `shop/${index}`,
    ipv6: serviceAddress(fleetPrefix, deployment),
    replicas: Array.from({ length: replicas }, (_, replica): OverlayReplica => ({
      replica,
      node: otherNode,
      ipv6: `fd12:3456:0:${(index + 1).toString(16)}::${(replica + 1).toString(16)}`,
      ipv4: `10.208.${4 + (index >> 6)}.${(index & 63) * 4 + replica}`,
    })),
    ports: [],
  };
}

/**
 * Returns the CPU milliseconds that this process spends on `work`. Unlike wall time, this does not depend on
 * other processes.
 */
async function cpuMs(work: () => Promise<unknown>): Promise<number> {
  const before = process.cpuUsage();
  await work();
  const { user, system } = process.cpuUsage(before);
  return (user + system) / 1_000;
}

/** Returns the kernel's own memory usage: slab, vmalloc and per-CPU allocations. */
function kernelKib(): number {
  const text = readFileSync("/proc/meminfo", "utf8");
  const of = (name: string): number => Number(new RegExp(`^${name}:\\s+(\\d+)`, "m").exec(text)?.[1]);
  return of("Slab") + of("VmallocUsed") + of("Percpu");
}

const rig = await BalancerRig.make();
try {
  const balancer = await rig.open();
  /** Returns the median milliseconds to add or remove one replica of an existing service. */
  const oneChange = async (): Promise<number> => {
    const times: number[] = [];
    for (let change = 0; change < changes; change += 1) {
      const next = serviceOf(5, change % 2 === 0 ? 2 : 3);
      const started = performance.now();
      await balancer.setService(next);
      times.push(performance.now() - started);
    }
    return median(times);
  };
  const load = async (from: number, to: number): Promise<void> => {
    for (let index = from; index < to; index += 1) await balancer.setService(serviceOf(index));
  };
  await load(0, 10);
  await oneChange();
  const few = await oneChange();
  const before = kernelKib();
  const loading = await cpuMs(() => load(10, 1_000));
  const memory = kernelKib() - before;
  const many = await oneChange();
  const unchanged = await cpuMs(() => balancer.reconcile());
  const checkTimes: number[] = [];
  for (let check = 0; check < 10; check += 1) {
    await rig.in(rig.fabric, "nft", "add", "table", "inet", `other${check}`);
    checkTimes.push(await cpuMs(() => balancer.reconcile()));
  }
  await rig.in(rig.fabric, "nft", "flush", "ruleset");
  const repaired = await cpuMs(() => balancer.reconcile());
  console.log(
    `990 services of 3 replicas: ${loading.toFixed(0)} ms, ${(memory / 1024).toFixed(1)} MiB of kernel memory`,
  );
  console.log(
    `one replica in or out: ${few.toFixed(3)} ms among 10 services, ${many.toFixed(3)} ms among 1,000`,
  );
  console.log(
    `checking the tables: ${unchanged.toFixed(1)} ms CPU, ${median(checkTimes).toFixed(1)} ms after a change to an unrelated table`,
  );
  console.log(`restoring the tables after a flush: ${repaired.toFixed(0)} ms CPU`);
} finally {
  await rig.dispose();
}
