/**
 * A simulator workload for stores: every node competes for one lock and increments one counter. The faults
 * come from `exclusive.ts`: partitions, pauses, killed agents and power losses.
 */
import { createRng, type Rng } from "../../src/core/rng.ts";
import type { Holding } from "../../src/model/storage/lock.ts";
import { cohortKeyOf } from "../../src/model/storage/store.ts";
import { ProblemError } from "../../src/model/problems/problem.ts";
import type { Agent } from "../../src/node/agent.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { pause } from "../../src/ports/clock.ts";
import { awaitVoters } from "../checkers/voters.ts";
import { FailedWriteChecker } from "../checkers/failed-writes.ts";
import { LogReader } from "../checkers/logs.ts";
import { StoreChecker } from "../checkers/stores.ts";
import { lanLink, World, type SimulatedNode } from "../world/world.ts";
import { hasLostQuorum } from "./confirming-operator.ts";
import { injectFault, type FleetShape } from "./exclusive.ts";
import { HistoryChecker } from "../checkers/history.ts";
import { checkDeadline } from "../checkers/deadline.ts";
import { isExempt } from "../checkers/exemptions.ts";

const store = { namespace: "default", name: "tally" };

/** Two clients on every node: one takes the lock, and one increments the counter. */
export class StoreClients {
  /** The name of the store's cohort. */
  static readonly cohort = cohortKeyOf(store).name;
  readonly world: World;
  readonly rng: Rng;
  readonly failedWrites: FailedWriteChecker;
  readonly checker = new StoreChecker();
  readonly stopped = new AbortController();
  /** Returns the machine that was restored from a snapshot, which may not know that the store exists. */
  readonly restored: () => SimulatedNode | undefined;
  readonly #served = new WeakSet<Agent>();

  constructor(
    world: World,
    rng: Rng,
    failedWrites: FailedWriteChecker,
    restored: StoreClients["restored"] = () => undefined,
  ) {
    this.restored = restored;
    this.failedWrites = failedWrites;
    this.world = world;
    this.rng = rng;
  }

  /** Starts the clients of each agent that has none yet. */
  act(): void {
    for (const node of this.world.nodes) {
      const { agent } = node;
      if (agent === undefined || this.#served.has(agent)) continue;
      this.#served.add(agent);
      for (const work of [hold, count]) void this.#repeat(work, node, agent);
    }
  }

  /** New machines create no store while their older ones are silent, so the error advises to forget those. */
  async forgetLostWitnesses(): Promise<void> {
    const { world } = this;
    const agent = world.live[0]?.agent;
    const areAllNew = world.live.every(({ id }) => agent?.discovery.known(id)?.meta.isNew === true);
    if (agent === undefined || !areAllNew) return;
    for (const { name } of world.nodes.filter(({ isGone }) => isGone)) {
      // A disk may still be stalled from the last fault.
      await world.run(5_000);
      await world.settle(agent.fleet.forget(name, { requestId: `forget-${name}`, force: true }), 30_000);
    }
  }

  /** Recovers a store that a restore has left without a copy or a quorum, as the errors advise. Returns whether it did. */
  async recoverIfLost(): Promise<boolean> {
    const { world } = this;
    const hasCopy = ({ agent }: SimulatedNode): boolean =>
      agent?.cohorts().some(({ state }) => state?.spec.name === StoreClients.cohort) === true;
    const agent = world.live[0]?.agent;
    // With automatic recovery, the confirmation alone must bring back a store that has a copy.
    const isWaiting = world.options.recoverAfterMs === undefined && hasLostQuorum(world, StoreClients.cohort);
    if (agent === undefined || (world.live.some(hasCopy) && !isWaiting)) return false;
    await world.settle(agent.stores.recover(store, { lostAreOff: true, evenEmpty: true }), 30_000);
    return true;
  }

  /** Waits for another lock holder and another increment. Returns the problem if they do not come. */
  async awaitProgress(observe = (): void => {}): Promise<readonly string[]> {
    this.act();
    const before = this.checker.counts;
    const makesProgress = (): boolean => {
      observe();
      return this.checker.counts.holdings > before.holdings && this.checker.counts.writes > before.writes;
    };
    return (await this.world.until(makesProgress, 90_000, 200))
      ? []
      : ["the store makes no progress after the faults end"];
  }

  stop(): void {
    this.stopped.abort();
  }

  async #repeat(work: typeof hold, node: SimulatedNode, agent: Agent): Promise<void> {
    while (!this.stopped.signal.aborted && node.agent === agent) {
      await work(this, node, agent).catch((error: unknown) => {
        if (node.agent === agent && !(error instanceof ProblemError)) this.world.failures.push(String(error));
      });
      await pause(this.world.clock, this.rng.int(2_000));
    }
  }
}

/**
 * Runs one fault-injection simulation against a store, which the first request creates. `slowest` is the rate
 * of the slowest clock.
 */
export async function storeStorm(seed: number, slowest = 0.9, shape: FleetShape = {}) {
  const rng = createRng(seed * 7_919);
  const nodes = shape.nodes ?? (seed % 2 === 0 ? 3 : 5);
  const clockRates = Array.from({ length: nodes }, () => [slowest, 1, 1.1][rng.int(3)] ?? 1);
  const log = logDefaults;
  const world = new World({
    seed,
    nodes,
    link: lanLink,
    runtimeFailures: 0,
    log,
    clockRates,
    recoverAfterMs: 5_000,
    ...shape,
  });
  const clients = new StoreClients(world, rng, new FailedWriteChecker(world, new LogReader(world)));
  try {
    await world.boot();
    for (let round = 0; round < 30; round++) {
      clients.act();
      await world.run(rng.int(4_000));
      await injectFault(world, rng);
      // Repair regularly, so that there is a quorum most of the time.
      if (round % 6 === 5) await repairAll(world);
    }
    await repairAll(world);
    return {
      problems: [
        ...(await clients.awaitProgress()),
        ...(await awaitVoters(world)),
        ...clients.checker.violations,
        ...clients.failedWrites.violations,
        ...new HistoryChecker(world).finish(),
        ...world.failures,
      ],
      ...clients.checker.counts,
    };
  } finally {
    clients.stop();
    await world.close();
  }
}

export async function repairAll(world: World): Promise<void> {
  world.net.healAll();
  for (const node of world.nodes) if (node.agent === undefined) await world.startAgent(node);
}

/**
 * Acquires the lock and holds it for a while, as the client library's `withLock` does. The simulated client
 * measures the lease on its node's clock, starting before it sends the request. The client keeps using the
 * lease even if the node's agent dies.
 */
async function hold(clients: StoreClients, node: SimulatedNode, agent: Agent): Promise<void> {
  const { world, rng, checker } = clients;
  const reading = new AbortController();
  const rate = world.options.clockRates?.[node.index - 1] ?? 1;
  const openedAt = world.clock.now();
  const locking = agent.stores.lock(store, {
    lock: "a",
    by: node.name,
    keep: true,
    signal: AbortSignal.any([reading.signal, clients.stopped.signal]),
  });
  void checkDeadline(world, node, "lock", locking);
  const result = await locking;
  if (!result.ok) return;
  let holding: Holding | undefined;
  let beats = rng.int(8);
  for await (const line of result.value) {
    if (holding !== undefined && (!line.held || line.fence !== holding.fence || beats-- === 0)) break;
    if (!line.held) continue;
    holding = { lock: "a", fence: line.fence };
    checker.leased(line.fence, world.clock.now(), openedAt + (line.afterMs + line.forMs) / rate);
    const { fence } = line;
    const value = { key: "fence", bytes: Buffer.from(`${fence}`), secret: false };
    // Write after a delay, like a lock holder that was paused.
    const conditions = { ifHeld: holding };
    world.clock.at(world.clock.now() + rng.int(6_000), () => {
      if (node.agent !== agent || node.life.isStopped) return;
      const requestId = `f${rng.int(2 ** 30)}`;
      const response = agent.stores.put(store, value, conditions, { requestId });
      void checkDeadline(world, node, requestId, response);
      clients.failedWrites.follow(node, requestId, response);
      void response.then((written) => {
        if (written.ok && written.value.changed) checker.fenced(fence, written.value.version);
      }, ignore);
    });
  }
  reading.abort();
  if (holding === undefined) return;
  checker.stopped(holding.fence);
  if (node.agent === agent) await agent.stores.unlock(store, holding);
}

async function count(clients: StoreClients, node: SimulatedNode, agent: Agent): Promise<void> {
  const { world, rng, checker, failedWrites } = clients;
  const least = checker.greatest;
  const wasInMinority = agent.fleet.isInMinority();
  const read = await agent.stores.get(store, "count", {});
  if (!read.ok && read.error.code !== "not-found") return;
  const seen = read.ok ? Number(Buffer.from(read.value.bytes).toString()) : 0;
  // The API marks this answer as stale.
  const isStale = !read.ok && node === clients.restored() && (wasInMinority || agent.fleet.isInMinority());
  if (seen >= least || !isExempt("store unknown to a restored machine", isStale)) checker.read(seen, least);
  const value = { key: "count", bytes: Buffer.from(`${seen + 1}`), secret: false };
  const conditions = read.ok ? { ifVersion: read.value.version } : { ifAbsent: true };
  const requestId = `c${rng.int(2 ** 30)}`;
  const response = agent.stores.put(store, value, conditions, { requestId });
  if (node.agent === agent) void checkDeadline(world, node, requestId, response);
  if (node.agent === agent) failedWrites.follow(node, requestId, response);
  if ((await response).ok) checker.counted(seen + 1);
}

/** Ignores the error of a write whose agent died, because there is no response to check. */
function ignore(): void {}
