/**
 * Measures scheduling speed and quality in one process, with the placement functions that leaders and nodes
 * use.
 *
 * - `bun bench/placement.ts [--machines 5000] [--replicas 100000] [--each 10]` prints placements per second,
 *   and the duration of one request for offers.
 * - `bun bench/placement.ts --nodes openb_node_list_all_node.csv --pods openb_pod_list_default.csv [--load
 *   0.95]` replays a trace. It submits the trace's tasks in random order, repeatedly, until they request that
 *   fraction of all CPU or memory. It compares scheduling by offers with a central best-fit scheduler.
 *
 * The trace is Alibaba's openb, from hkust-adsl/kubernetes-scheduler-simulator, data/csv.
 */
import { readFileSync } from "node:fs";
import { parseArgs } from "node:util";
import { freeOf, type PromiseRow, type PromiseTableSummary } from "../src/core/placement/promise-table.ts";
import { createSpreadPolicy } from "../src/core/placement/policy.ts";
import { quote } from "../src/core/placement/quote.ts";
import { createRng, shuffled } from "../src/core/rng.ts";
import { defined } from "../src/model/assert.ts";
import type { Offer, PlacementRequest } from "../src/model/scheduling/offers.ts";
import type { Resources } from "../src/model/deployment/spec.ts";

const mebibyte = 1024 * 1024;
const seed = 1;
const rng = createRng(seed);
const policy = createSpreadPolicy(rng);

const { values } = parseArgs({
  options: {
    machines: { type: "string", default: "5000" },
    replicas: { type: "string", default: "100000" },
    each: { type: "string", default: "10" },
    nodes: { type: "string" },
    pods: { type: "string" },
    load: { type: "string", default: "0.95" },
  },
});

class Fleet {
  readonly #tables = new Map<string, PromiseTableSummary & { readonly lines: PromiseRow[] }>();
  readonly #hints = new Map<string, { id: string; name: string; free: Resources }>();

  constructor(capacities: readonly Resources[]) {
    for (const [index, capacity] of capacities.entries()) {
      const node = `n${index}`;
      this.#tables.set(node, {
        ...{ node, capacity, attributes: { name: node }, lines: [], takenPorts: [], hasDisk: true },
        ...{ sharesPorts: true, unable: new Map(), isStopping: false, released: new Set() },
      });
      this.#hints.set(node, { id: node, name: node, free: capacity });
    }
  }

  /**
   * Schedules replicas as a leader does, with up-to-date capacity hints. Returns the number of replicas
   * scheduled.
   */
  place(deployment: string, count: number, resources: Resources): number {
    const request: PlacementRequest = { deployment, count, resources, ports: [], images: [] };
    const { first, rest } = policy.sample([...this.#hints.values()], request);
    let offers = this.#offers(first, request);
    if (offers.reduce((sum, { slots }) => sum + slots, 0) < count)
      offers = [...offers, ...this.#offers(rest, request)];
    const nodes = policy.assign(offers, request);
    for (const node of nodes) this.#promise(node, deployment, resources);
    return nodes.length;
  }

  #offers(nodes: readonly string[], request: PlacementRequest): readonly Offer[] {
    return nodes.flatMap((node) => {
      const answer = quote(defined(this.#tables.get(node), "a promise table"), request, true);
      return answer.kind === "offer" ? [answer.offer] : [];
    });
  }

  #promise(node: string, deployment: string, resources: Resources): void {
    const promiseTable = defined(this.#tables.get(node), "a promise table");
    const promise = `${deployment}/${promiseTable.lines.length}`;
    promiseTable.lines.push({
      promise,
      deployment,
      holder: `shop/${deployment}`,
      epoch: 1,
      resources,
      ports: [],
    });
    defined(this.#hints.get(node), "a hint").free = freeOf(promiseTable);
  }
}

/**
 * A central scheduler with full knowledge, which picks the machine with the least capacity left afterwards.
 * Returns the number of tasks scheduled.
 */
function bestFit(capacities: readonly Resources[], tasks: readonly Resources[]): number {
  const free = capacities.map((capacity) => ({ ...capacity }));
  let placed = 0;
  for (const { cpuMillis, memoryBytes } of tasks) {
    let best: { room: number; index: number } | undefined;
    for (const [index, has] of free.entries()) {
      if (has.cpuMillis < cpuMillis || has.memoryBytes < memoryBytes) continue;
      const capacity = defined(capacities[index], "a machine");
      const freeShare =
        (has.cpuMillis - cpuMillis) / capacity.cpuMillis +
        (has.memoryBytes - memoryBytes) / capacity.memoryBytes;
      if (best === undefined || freeShare < best.room) best = { room: freeShare, index };
    }
    if (best === undefined) continue;
    const taken = defined(free[best.index], "a machine");
    taken.cpuMillis -= cpuMillis;
    taken.memoryBytes -= memoryBytes;
    placed += 1;
  }
  return placed;
}

function rowsOf(file: string): readonly Resources[] {
  const [head = "", ...rows] = readFileSync(file, "utf8").trim().split(/\r?\n/);
  const names = head.split(",");
  const [cpu, memory] = [names.indexOf("cpu_milli"), names.indexOf("memory_mib")];
  return rows.map((row) => {
    const cells = row.split(",");
    return { cpuMillis: Number(cells[cpu]), memoryBytes: Number(cells[memory]) * mebibyte };
  });
}

function total(of: readonly Resources[], what: "cpuMillis" | "memoryBytes"): number {
  return of.reduce((sum, one) => sum + one[what], 0);
}

if (values.nodes !== undefined && values.pods !== undefined) {
  const machines = rowsOf(values.nodes);
  const all = rowsOf(values.pods);
  const limit = { cpuMillis: total(machines, "cpuMillis"), memoryBytes: total(machines, "memoryBytes") };
  const requested = { cpuMillis: 0, memoryBytes: 0 };
  const tasks: Resources[] = [];
  const load = Number(values.load);
  const isFull = (): boolean =>
    requested.cpuMillis >= load * limit.cpuMillis || requested.memoryBytes >= load * limit.memoryBytes;
  while (!isFull())
    for (const task of shuffled(all, rng)) {
      if (isFull()) break;
      tasks.push(task);
      requested.cpuMillis += task.cpuMillis;
      requested.memoryBytes += task.memoryBytes;
    }
  const fleet = new Fleet(machines);
  let placed = 0;
  for (const [index, task] of tasks.entries()) placed += fleet.place(`d${index}`, 1, task);
  const central = bestFit(machines, tasks);
  console.log(`${tasks.length} tasks on ${machines.length} machines, ${load * 100} % load`);
  console.log(`central best fit: ${tasks.length - central} not scheduled`);
  console.log(`offers: ${tasks.length - placed} not scheduled`);
  console.log(
    `offers schedule ${((100 * (central - placed)) / central).toFixed(2)} % fewer tasks than best fit`,
  );
} else {
  const [machines, replicas, each] = [values.machines, values.replicas, values.each].map(Number);
  const capacity = { cpuMillis: 32_000, memoryBytes: 64 * 1024 * mebibyte };
  const fleet = new Fleet(Array.from({ length: machines ?? 0 }, () => capacity));
  const times: number[] = [];
  const begunAt = performance.now();
  let placed = 0;
  while (placed < (replicas ?? 0)) {
    const at = performance.now();
    placed += fleet.place(`d${times.length}`, each ?? 1, { cpuMillis: 500, memoryBytes: 1024 * mebibyte });
    times.push(performance.now() - at);
  }
  const seconds = (performance.now() - begunAt) / 1_000;
  times.sort((a, b) => a - b);
  const at = (share: number): string => `${(times[Math.floor(times.length * share)] ?? 0).toFixed(2)} ms`;
  console.log(`${placed} replicas on ${machines} machines in ${seconds.toFixed(1)} s`);
  console.log(
    `${Math.round(placed / seconds)} placements a second; a request for offers for ${each} replicas: ${at(0.5)} at the median, ${at(0.99)} at the 99th percentile`,
  );
}
