/**
 * What work costs as there is more of it, in this process's own CPU time.
 * Ratios, so that any machine may run them; what the same time at rest costs is taken off.
 */
import { expect, test } from "bun:test";
import { assert, defined } from "../src/model/assert.ts";
import { singleContainer } from "../src/model/template.ts";
import { logDefaults } from "../src/node/log-options.ts";
import { lanLink, World } from "./world/world.ts";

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
      const answer = await this.world.settle(this.#api.declare(specOf(index), options), 20_000);
      assert(answer?.ok === true, JSON.stringify(answer));
    }
    await this.world.run(5_000);
  }

  /** The node that leads them all is lost. */
  async loseLeader(): Promise<void> {
    this.world.powerOff(defined(this.world.live[0], "a node"));
    await this.world.run(10_000);
  }

  async deleteAll(): Promise<void> {
    for (let index = 0; index < this.#count; index++) {
      const options = { requestId: `delete ${index}` };
      const answer = await this.world.settle(this.#api.delete(specOf(index), options), 20_000);
      assert(answer?.ok === true, JSON.stringify(answer));
    }
  }

  /** CPU milliseconds of some work, and how long it takes on the world's clock. */
  async cost(work: () => Promise<void>): Promise<{ readonly cpuMs: number; readonly tookMs: number }> {
    const [before, from] = [process.cpuUsage(), this.world.clock.now()];
    await work();
    const { user, system } = process.cpuUsage(before);
    return { cpuMs: (user + system) / 1_000, tookMs: this.world.clock.now() - from };
  }
}

async function costsOf(count: number): Promise<{ readonly loss: number; readonly deletion: number }> {
  const fleet = new Fleet(count);
  try {
    await fleet.found();
    const loss = await fleet.cost(async () => fleet.loseLeader());
    const rest = await fleet.cost(async () => fleet.world.run(10_000));
    const deletion = await fleet.cost(async () => fleet.deleteAll());
    const restPerMs = rest.cpuMs / rest.tookMs;
    return {
      loss: loss.cpuMs - restPerMs * loss.tookMs,
      // On average half of them are still there.
      deletion: deletion.cpuMs - (restPerMs * deletion.tookMs) / 2,
    };
  } finally {
    await fleet.world.close();
  }
}

// In proportion it would be ten times, and by the square a hundred.
test("ten times the deployments cost far from a hundred times the CPU, to lead them again and to delete them", async () => {
  const few = await costsOf(50);
  let [loss, deletion] = [Infinity, Infinity];
  // A busy machine and the collector of garbage only ever add to a run: the cheapest run counts.
  for (let run = 0; run < 3 && Math.max(loss, deletion) >= 20; run++) {
    const many = await costsOf(500);
    loss = Math.min(loss, many.loss / few.loss);
    deletion = Math.min(deletion, many.deletion / few.deletion);
  }
  expect(loss).toBeLessThan(20);
  expect(deletion).toBeLessThan(20);
});
