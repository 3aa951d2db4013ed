/**
 * Ring buffers with one hour of usage samples, for this node and for each container of each replica on this
 * node. A step is the sequence number of a sampling interval. The caller supplies the step, so this module
 * needs no clock.
 */
import {
  pastSteps,
  type ContainerPast,
  type OwnPast,
  type PastFigures,
  type PastUsageRequest,
} from "../../model/usage/past-usage.ts";
import { knownMemoryBytes, type ContainerUsageView, type NodeUsageView } from "../../model/usage/usage.ts";
import { anySelects } from "../../model/permissions/namespace-pattern.ts";

/** Maximum number of ring buffers. Each takes up to 2.8 KiB. */
export const ringsMax = 4_000;
/** A ring starts with this many steps, because it stays for an hour even if its container ran for seconds. */
const initialSteps = 8;

type ContainerKey = Omit<ContainerPast, keyof PastFigures>;
export type Reading = Pick<NodeUsageView, "atMs" | "machine" | "containers">;

class Ring {
  /**
   * CPU and memory of each step, interleaved. NaN means unknown. A 32-bit float is precise enough: it
   * represents any multiple of 4 KiB up to 64 GiB exactly.
   */
  #samples = new Float32Array(2 * initialSteps).fill(NaN);
  readonly #first: number;
  last: number;

  constructor(step: number) {
    this.#first = this.last = step;
  }

  put(step: number, cpuMillis: number, memoryBytes: number): void {
    if (step - this.#first >= initialSteps && this.#samples.length < 2 * pastSteps) {
      const initial = this.#samples;
      this.#samples = new Float32Array(2 * pastSteps).fill(NaN);
      this.#samples.set(initial);
    }
    for (let missed = Math.max(this.last + 1, step - pastSteps); missed < step; missed++)
      this.#samples.set([NaN, NaN], this.#indexOf(missed));
    this.#samples.set([cpuMillis, memoryBytes], this.#indexOf(step));
    this.last = step;
  }

  /**
   * Returns the samples from `from` to `until`, inclusive. The range must span at most an hour, and `until`
   * must not precede the last sample.
   */
  read(from: number, until: number): PastFigures {
    const first = Math.max(from, this.#first);
    const column = (offset: number) =>
      Array.from({ length: until - first + 1 }, (_, index) => {
        const step = first + index;
        const figure = step > this.last ? NaN : (this.#samples[this.#indexOf(step) + offset] ?? NaN);
        return Number.isNaN(figure) ? null : Math.round(figure);
      });
    return { cpuMillis: column(0), memoryBytes: column(1) };
  }

  #indexOf(step: number): number {
    return 2 * ((step - this.#first) % pastSteps);
  }
}

export class UsageRings {
  readonly #machine = new Ring(0);
  /**
   * Keyed by replica and container name instead of by container ID, so a crash loop uses one ring. Ordered by
   * the time at which each container last ran, oldest first.
   */
  readonly #rings = new Map<string, { readonly place: ContainerKey; readonly ring: Ring }>();
  /** Running containers that have no ring buffer, because `ringsMax` was reached. */
  #untracked: readonly ContainerKey[] = [];
  #before: { readonly step: number; readonly reading: Reading } | undefined;

  /** Records a sample. Steps start at 0 and only increase. A skipped step remains a gap. */
  record(step: number, reading: Reading): void {
    const before = this.#before?.step === step - 1 ? this.#before.reading : undefined;
    this.#before = { step, reading };
    const rate = (micros: number, earlier: number | undefined): number =>
      before === undefined || earlier === undefined || micros < earlier
        ? NaN
        : (micros - earlier) / (reading.atMs - before.atMs);
    const { cpuMicros, memoryBytes } = reading.machine;
    this.#machine.put(step, rate(cpuMicros, before?.machine.cpuMicros), memoryBytes);

    const counted = new Map(before?.containers.map((run) => [run.id, run.cpuMicros]));
    // During a start-first update, the old and the new container run under the same key. Their usage is added
    // up.
    const places = Map.groupBy(reading.containers, keyOf);
    this.#untracked = this.#allocateRings(step, places);
    for (const [key, runs] of places) {
      const rates = runs
        .map((run) => rate(run.cpuMicros, counted.get(run.id)))
        .filter((one) => !Number.isNaN(one));
      const memory = knownMemoryBytes(...runs) ?? NaN;
      this.#rings.get(key)?.ring.put(step, rates.length === 0 ? NaN : sum(rates), memory);
    }
  }

  /**
   * Returns the samples up to step `until`, which must not precede the last recorded step. If there are more
   * than `containersMax` containers, the most recently running ones are returned.
   */
  read(until: number, { namespaces, name, steps, containersMax }: PastUsageRequest): Omit<OwnPast, "ageMs"> {
    const from = until - Math.min(steps, pastSteps) + 1;
    const matches = (containerKey: ContainerKey): boolean =>
      (name === undefined || containerKey.name === name) && anySelects(namespaces, containerKey.namespace);
    const matching = [...this.#rings.values()].filter(
      ({ place: containerKey, ring }) => ring.last >= from && matches(containerKey),
    );
    const returned = matching.slice(Math.max(0, matching.length - containersMax));
    return {
      machine: this.#machine.read(from, until),
      containers: returned.map(({ place: containerKey, ring }) => ({
        ...containerKey,
        ...ring.read(from, until),
      })),
      omitted: matching.length - returned.length + this.#untracked.filter(matches).length,
    };
  }

  /**
   * Allocates a ring for each running container, evicting the rings of the containers that stopped earliest.
   * Returns the containers that got no ring.
   */
  #allocateRings(
    step: number,
    running: ReadonlyMap<string, readonly ContainerUsageView[]>,
  ): readonly ContainerKey[] {
    const added = new Map<string, ContainerKey>();
    for (const [key, [run]] of running) {
      const kept = this.#rings.get(key);
      this.#rings.delete(key);
      if (kept !== undefined) this.#rings.set(key, kept);
      else if (run !== undefined) added.set(key, containerKeyOf(run));
    }
    for (const [key, { ring }] of this.#rings) {
      const fits = this.#rings.size + added.size <= ringsMax;
      if (running.has(key) || (fits && ring.last > step - pastSteps)) break;
      this.#rings.delete(key);
    }
    const untracked: ContainerKey[] = [];
    for (const [key, containerKey] of added) {
      if (this.#rings.size < ringsMax) this.#rings.set(key, { place: containerKey, ring: new Ring(step) });
      else untracked.push(containerKey);
    }
    return untracked;
  }
}

function containerKeyOf({ namespace, name, replica, container }: ContainerKey): ContainerKey {
  return { namespace, name, replica, container };
}

function keyOf({ namespace, name, replica, container }: ContainerKey): string {
  return `${namespace}/${name}/${replica}/${container}`;
}

function sum(samples: readonly number[]): number {
  return samples.reduce((all, one) => all + one, 0);
}
