/**
 * The cost of work as the number of deployments grows, in CPU time. The test asserts ratios, so any machine may run it.
 * A small and a large fleet take turns in short slices, so a change of the machine's load affects both alike.
 */
import { expect, test } from "bun:test";
import { assert, defined } from "../../src/model/assert.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { threadCpuMs } from "../../test/cpu-time.ts";
import { isLong } from "../../test/rounds.ts";
import { lanLink, World } from "../world/world.ts";

const slices = 50;
const template = singleContainer({ image: "web" });
const specOf = (index: number) => ({ namespace: "default", name: `d${index}`, replicas: 0, template });

class Fleet {
  readonly world = new World({ seed: 1, nodes: 4, link: lanLink, runtimeFailures: 0, log: logDefaults });
  readonly #count: number;

  constructor(count: number) {
    this.#count = count;
  }

  get #api() {
    return defined(this.world.live[0]?.agent, "an agent").deployments;
  }

  async found(): Promise<void> {
    await this.world.boot();
    for (let index = 0; index < this.#count; index++) {
      const options = { requestId: `found ${index}`, createOnly: true };
      const response = await this.world.settle(this.#api.declare(specOf(index), options), 20_000);
      assert(response?.ok === true, JSON.stringify(response));
    }
    await this.world.run(5_000);
  }

  /** Powers off the node that leads all deployments. */
  loseLeader(): void {
    this.world.powerOff(defined(this.world.live[0], "a node"));
  }

  async deleteSlice(slice: number): Promise<void> {
    const size = this.#count / slices;
    for (let index = slice * size; index < (slice + 1) * size; index++) {
      const options = { requestId: `delete ${index}` };
      const response = await this.world.settle(this.#api.delete(specOf(index), options), 20_000);
      assert(response?.ok === true, JSON.stringify(response));
    }
  }
}

interface Cost {
  cpuMs: number;
  virtualMs: number;
}

/** Runs all slices of some work in each fleet, by turns, and returns the cost for each fleet. */
async function measure(
  fleets: readonly Fleet[],
  work: (fleet: Fleet, slice: number) => Promise<void>,
): Promise<(fleet: Fleet) => Cost> {
  const costs = new Map<Fleet, Cost>(fleets.map((fleet) => [fleet, { cpuMs: 0, virtualMs: 0 }]));
  for (let slice = 0; slice < slices; slice++)
    for (const [fleet, cost] of costs) {
      const [before, from] = [threadCpuMs(), fleet.world.clock.now()];
      await work(fleet, slice);
      cost.cpuMs += threadCpuMs() - before;
      cost.virtualMs += fleet.world.clock.now() - from;
    }
  return (fleet) => defined(costs.get(fleet), "a measured fleet");
}

// Linear cost would be ten times as much, and quadratic cost a hundred times.
test.skipIf(!isLong)(
  "ten times the deployments cost far less than a hundred times the CPU, for leader failover and for deletion",
  async () => {
    const [few, many] = [new Fleet(50), new Fleet(500)];
    const fleets = [few, many];
    const runTenSeconds = ({ world }: Fleet): Promise<void> => world.run(10_000 / slices);
    try {
      for (const fleet of fleets) await fleet.found();
      for (const fleet of fleets) fleet.loseLeader();
      const loss = await measure(fleets, runTenSeconds);
      const idle = await measure(fleets, runTenSeconds);
      const deletion = await measure(fleets, (fleet, slice) => fleet.deleteSlice(slice));
      // The cost of an idle fleet is subtracted. During the deletion, half of the deployments exist on average.
      const lossMs = (fleet: Fleet): number => loss(fleet).cpuMs - idle(fleet).cpuMs;
      const deletionMs = (fleet: Fleet): number =>
        deletion(fleet).cpuMs - (idle(fleet).cpuMs * deletion(fleet).virtualMs) / idle(fleet).virtualMs / 2;
      const ratios = { loss: lossMs(many) / lossMs(few), deletion: deletionMs(many) / deletionMs(few) };
      console.log(`ratios of CPU time: ${JSON.stringify(ratios)}`);
      expect(ratios.loss).toBeWithin(0, 20);
      expect(ratios.deletion).toBeWithin(0, 20);
    } finally {
      for (const { world } of fleets) await world.close();
    }
  },
);
