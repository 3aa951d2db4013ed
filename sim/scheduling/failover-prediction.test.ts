/** Checks the predictions of `ps` and `plan` on random fleets and workloads, with a power loss and no registry. */
import { afterEach, expect, test } from "bun:test";
import { createRng, shuffled } from "../../src/core/rng.ts";
import { defined } from "../../src/model/assert.ts";
import { seeds } from "../../test/rounds.ts";
import {
  predictionsIn,
  workingDeployments,
  wrongPredictions,
  type Predictions,
} from "../checkers/machine-loss.ts";
import { muster } from "../storage/command-line.ts";
import { bootWorld, closeWorld, world } from "../storage/harness.ts";
import { configureRandomly, publishImages, RandomApplications } from "../workloads/random-applications.ts";

afterEach(closeWorld);

async function ps(namespaces: readonly string[]): Promise<Predictions> {
  const all = [];
  for (const namespace of namespaces)
    all.push(...predictionsIn((await muster(`ps -n ${namespace} --json`)).out));
  return new Map(all);
}

/** A prediction counts the reservation of a job's run, although that run will end. */
async function untilNoJobRuns(): Promise<void> {
  const isIdle = (): boolean => world.running().every(({ deployment }) => !deployment.includes("/job"));
  expect(await world.until(isIdle, 60_000, 500)).toBe(true);
}

test.each(seeds(2, 40))(
  "the predictions for a random fleet agree with a power loss: seed %d",
  async (seed) => {
    const rng = createRng(seed);
    await bootWorld({ seed, nodes: [2, 3, 3, 3, 4, 5][rng.int(6)] ?? 3, recoverAfterMs: 5_000 });
    publishImages(world);
    const story: string[] = [];
    for (const node of world.nodes) {
      const commands = configureRandomly(rng, node);
      story.push(JSON.stringify([node.name, node.policy, node.neverRecovers, node.standbyImages, commands]));
      world.killAgent(node);
      await world.startAgent(node);
      await world.run(3_000);
      for (const command of commands) expect((await muster(command)).code).toBe(0);
    }
    const applications = new RandomApplications(rng);
    const namespaces: string[] = [];
    let comparedCount = 0;
    for (const namespace of ["blog", "shop", "wiki"]) {
      const file = applications.file(namespace, world.nodes.length + rng.int(3));
      await untilNoJobRuns();
      const plan = await muster(`plan -n ${namespace} -f - --json`, file);
      // The command refuses a deployment that fits no machine.
      const { errors } = await muster(`apply -n ${namespace} -f -`, file);
      namespaces.push(namespace);
      await world.run(30_000);
      const before = await workingDeployments(world);
      await untilNoJobRuns();
      const predictions = { ps: await ps(namespaces), plan: predictionsIn(plan.out || "[]") };
      const table = await muster("ps -A");

      const lost = defined(shuffled(world.nodes, rng)[0], "a node");
      world.registry.isReachable = false;
      world.powerOff(lost);
      await world.run(45_000);
      const after = await workingDeployments(world);
      story.push(file, errors, table.out, table.errors, (await muster("ps -A")).out);
      for (const [command, all] of Object.entries(predictions)) {
        const checked = new Map([...all].filter(([name]) => before.has(name)));
        comparedCount += checked.size;
        expect(wrongPredictions(checked, lost, after), [...story, command].join("\n\n")).toEqual([]);
      }
      world.registry.isReachable = true;
      await world.startAgent(lost);
      await world.run(30_000);
    }
    expect(comparedCount).toBeGreaterThan(0);
  },
);
