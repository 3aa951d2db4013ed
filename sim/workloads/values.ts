/**
 * A short fault-injection workload with frequent writes to one store, cheap enough for thousands of seeds.
 * `stores.ts` has a longer one that also tests locks.
 */
import { createRng, type Rng } from "../../src/core/rng.ts";
import { ignoreRefusal, ProblemError } from "../../src/model/problems/problem.ts";
import type { Agent } from "../../src/node/agent.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { pause } from "../../src/ports/clock.ts";
import { FailedWriteChecker } from "../checkers/failed-writes.ts";
import { LogReader } from "../checkers/logs.ts";
import { ValueChecker } from "../checkers/values.ts";
import { lanLink, World, type SimulatedNode } from "../world/world.ts";
import { injectFault } from "./exclusive.ts";
import { repairAll } from "./stores.ts";
import { HistoryChecker } from "../checkers/history.ts";

export const stormStore = { namespace: "default", name: "tally" };

type Faults = (world: World, rng: Rng, startWriters: () => void) => Promise<void>;

const fiveFaults: Faults = async (world, rng, startWriters) => {
  for (let round = 0; round < 5; round++) {
    await world.run(rng.int(1_200));
    await injectFault(world, rng);
    startWriters();
  }
  // A fleet-wide power loss checks that recently acknowledged writes are on disk.
  if (rng.int(3) === 0) for (const node of world.nodes) world.powerOff(node);
};

/**
 * Runs one fault-injection simulation. Each key is written only once, so a final read reveals every lost
 * write. The first write creates the store.
 */
export async function valueStorm(seed: number, faults = fiveFaults) {
  const rng = createRng(seed * 7_919);
  const nodes = [3, 3, 2, 4][seed % 4] ?? 3;
  const world = new World({
    seed,
    nodes,
    link: lanLink,
    runtimeFailures: 0,
    log: logDefaults,
  });
  const checker = new ValueChecker();
  const failedWrites = new FailedWriteChecker(world, new LogReader(world));
  const busy = new Set<Agent>();
  const stopWriters = new AbortController();
  let keys = 0;
  const write = async (node: SimulatedNode, { stores }: Agent): Promise<void> => {
    const key = `k${++keys}`;
    const value = { key, bytes: Buffer.from(key), secret: false };
    const response = stores.put(stormStore, value, { ifAbsent: true }, { requestId: key });
    failedWrites.follow(node, key, response);
    const written = await response;
    if (written.ok) checker.acknowledged(key, written.value.version);
  };
  const startWriters = (): void => {
    for (const node of world.nodes) {
      const { agent } = node;
      if (agent === undefined || busy.has(agent)) continue;
      busy.add(agent);
      void (async () => {
        while (!stopWriters.signal.aborted && node.agent === agent) {
          await write(node, agent).catch((error: unknown) => {
            if (node.agent === agent && !(error instanceof ProblemError)) world.failures.push(String(error));
          });
          await pause(world.clock, rng.int(1_000));
        }
      })();
    }
  };
  const readAndCheck = async (): Promise<boolean> => {
    const before = checker.keys;
    const pending = world.live[rng.int(nodes)]?.agent?.stores.values(stormStore, {});
    // An agent may still be paused, and time out just after it resumes.
    const read = pending && (await world.settle(pending.catch(ignoreRefusal), 5_000));
    if (read?.ok === true) checker.found(read.value.values, before);
    // Without an acknowledged write there may be no store.
    return read?.ok === true || before.length === 0;
  };
  try {
    await world.boot();
    startWriters();
    await faults(world, rng, startWriters);
    stopWriters.abort();
    await repairAll(world);
    const end = world.clock.now() + 90_000;
    while (!(await readAndCheck()) && world.clock.now() < end) await world.run(200);
    const stuck = world.clock.now() < end ? [] : ["the store cannot be read in the end"];
    return {
      problems: [
        ...stuck,
        ...checker.violations,
        ...failedWrites.violations,
        ...new HistoryChecker(world).finish(),
        ...world.failures,
      ],
      writes: checker.keys.length,
    };
  } finally {
    stopWriters.abort();
    await world.close();
  }
}
