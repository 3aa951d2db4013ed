/** The faults of long operation: absences, partitions, blackouts, wrong clocks and replaced machines. */
import { shuffled } from "../../src/core/rng.ts";
import { missingVoters } from "../checkers/voters.ts";
import { canSpare } from "../workloads/redundancy.ts";
import type { SimulatedNode } from "../world/world.ts";
import type { Fleet } from "./fleet.ts";
import { day, hour, year } from "./time.ts";
import type { Volumes } from "./volumes.ts";
import { isExempt } from "../checkers/exemptions.ts";

export const faultNames = [
  "absence",
  "partition",
  "blackout",
  "agent restart",
  "wrong clock",
  "replacement",
] as const;
export type FaultName = (typeof faultNames)[number];

/** Long enough to detect a death or a return, to recover and merge cohorts, and for leases to expire. */
const settleMs = 20_000;

export class Faults {
  count = 0;
  readonly #fleet: Fleet;
  readonly #volumes: Volumes;
  /** The faults in effect, each with the number of steps that it still lasts. */
  #open: { steps: number; readonly end: () => Promise<void> }[] = [];
  readonly #size: number;

  constructor(fleet: Fleet, volumes: Volumes) {
    this.#fleet = fleet;
    this.#volumes = volumes;
    this.#size = fleet.members.length;
  }

  /** Begins a fault, unless the fleet's condition rules it out. */
  async begin(name: FaultName): Promise<void> {
    const begin = {
      absence: () => this.#absence(),
      partition: () => this.#partition(),
      blackout: () => this.#blackout(),
      "agent restart": () => this.#restartAgent(),
      "wrong clock": () => this.#wrongClock(),
      replacement: () => this.#replace(),
    }[name];
    if (!(await begin())) return;
    this.count += 1;
    this.#fleet.world.occurred.add(name);
    await this.#fleet.world.run(settleMs);
  }

  /** Ends the faults that have lasted for their number of steps, or all faults. */
  async end(which: "due" | "all"): Promise<void> {
    const due = this.#open.filter((fault) => --fault.steps <= 0 || which === "all");
    this.#open = this.#open.filter((fault) => !due.includes(fault));
    for (const { end } of due) await end();
    if (due.length > 0) await this.#fleet.world.run(settleMs);
  }

  #lasts(end: () => Promise<void>): void {
    this.#open.push({ steps: this.#fleet.pick([1, 1, 2, 2, 3, 6]), end });
  }

  /** Returns machines that may leave the main side. One of each record's five directory nodes always stays. */
  #someOfMainSide(most: number): readonly SimulatedNode[] {
    const { mainSide, members, rng } = this.#fleet;
    const [wanted, room] = [Math.min(most, mainSide.length - 1), 4 - (members.length - mainSide.length)];
    const limit = isExempt("no absence of all directory nodes", wanted > room) ? room : wanted;
    return limit < 1 ? [] : shuffled(mainSide, rng).slice(0, 1 + rng.int(limit));
  }

  async #absence(): Promise<boolean> {
    const fleet = this.#fleet;
    const nodes = this.#someOfMainSide(fleet.pick([1, 1, 4]));
    for (const node of nodes) {
      fleet.world.powerOff(node);
      this.#lasts(() => this.#boot([node], fleet.oneIn(4)));
    }
    return nodes.length > 0;
  }

  async #partition(): Promise<boolean> {
    const fleet = this.#fleet;
    if (!fleet.isWhole) return false;
    fleet.cutOff = this.#someOfMainSide(Math.floor(fleet.members.length / 2));
    if (fleet.cutOff.length === 0) return false;
    fleet.world.trace(`cut off ${fleet.cutOff.map(({ name }) => name).join()}`);
    for (const one of fleet.cutOff) for (const other of fleet.mainSide) fleet.world.net.cut(one.id, other.id);
    this.#lasts(async () => {
      fleet.world.trace("heal");
      fleet.world.net.healAll();
      fleet.cutOff = [];
    });
    return true;
  }

  async #blackout(): Promise<boolean> {
    const { world, rng } = this.#fleet;
    const nodes = shuffled(world.live, rng);
    for (const node of nodes) world.powerOff(node);
    world.skip(this.#fleet.pick([2 * hour, 2 * day, 40 * day]));
    await this.#boot(nodes, this.#fleet.oneIn(2));
    return true;
  }

  async #restartAgent(): Promise<boolean> {
    const { world } = this.#fleet;
    const node = this.#fleet.pick(world.live);
    if (this.#fleet.oneIn(2)) await world.settle(world.stopForRestart(node), 10_000);
    if (node.agent !== undefined) world.killAgent(node);
    await world.startAgent(node);
    return true;
  }

  async #wrongClock(): Promise<boolean> {
    const node = this.#fleet.pick(this.#fleet.world.live);
    this.#fleet.world.powerOff(node);
    await this.#boot([node], true);
    return true;
  }

  /** Starts machines. Wrong clocks are corrected later, while the agent runs or during a reboot. */
  async #boot(nodes: readonly SimulatedNode[], hasWrongClock: boolean): Promise<void> {
    const fleet = this.#fleet;
    const { world } = fleet;
    const skewMs = fleet.pick([-world.clock.wallMs(), year, -2 * hour, 3 * hour]);
    for (const node of nodes) {
      if (hasWrongClock) this.#setClock(node, skewMs);
      await world.startAgent(node);
    }
    if (!hasWrongClock) return;
    world.occurred.add("wrong clock");
    const correct = async (): Promise<void> => {
      for (const node of nodes) {
        const reboots = node.agent !== undefined && fleet.oneIn(3);
        if (reboots) world.powerOff(node);
        this.#setClock(node, 0);
        if (reboots) await world.startAgent(node);
      }
    };
    if (fleet.oneIn(2)) return this.#lasts(correct);
    await world.run(settleMs);
    await correct();
  }

  #setClock(node: SimulatedNode, skewMs: number): void {
    if (node.skewMs > 0 && node.skewMs <= 3 * hour)
      this.#fleet.schedulesWaitUntil = this.#fleet.now + node.skewMs;
    node.skewMs = skewMs;
    this.#fleet.world.trace(`the clock of ${node.name} is off by ${skewMs}`);
  }

  /** Adds a machine and removes the oldest one that is up, unless the fleet still needs that one. */
  async #replace(): Promise<boolean> {
    const fleet = this.#fleet;
    const { world } = fleet;
    if (
      fleet.cutOff.length > 0 ||
      2 * fleet.mainSide.length <= fleet.members.length + (fleet.isWhole ? 0 : 2)
    )
      return false;
    if (fleet.members.length === this.#size) {
      const { keys } = fleet.pick(fleet.mainSide);
      await world.startAgent(Object.assign(world.addNode(), { keys }));
    }
    await world.run(settleMs);
    const [old, newest] = [fleet.mainSide[0], fleet.mainSide.at(-1)];
    if (old === undefined || newest === undefined || !(await this.#volumes.evacuate(old, newest)))
      return false;
    const how = this.#size === 1 ? "leave" : fleet.pick(["leave", "forget", "destroy", "destroy"]);
    const lacksVoters = (): string | undefined => {
      const problem = missingVoters(world);
      return problem && `Y4: ${problem}`;
    };
    if (fleet.isWhole && !(await fleet.eventually(lacksVoters))) return false;
    const isNeeded = this.#size > 1 && !(await world.until(() => canSpare(world, old), settleMs, 1_000));
    if (isExempt("no loss without a spare voter", isNeeded)) return false;
    if (how === "leave") {
      world.leave(old);
      if (!(await world.until(() => old.isGone, 4 * settleMs, 1_000))) return false;
    }
    world.destroy(old);
    world.occurred.add(`replacement by ${how}`);
    await world.run(settleMs);
    if (how === "forget")
      await fleet.eventually(async () => {
        const done = await fleet.ask(newest, (agent, options) =>
          agent.fleet.forget(old.name, { ...options, force: false }),
        );
        return done.ok ? undefined : `Y4: ${old.name} cannot be forgotten: ${done.error.message}`;
      });
    // A lost copy is replaced after five minutes.
    world.skip(hour);
    await this.#volumes.awaitRedundancy();
    return true;
  }
}
