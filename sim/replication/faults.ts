/** The faults of a replication storm. Each fault ends by itself, except for damage to an image. */
import { capacityBytesDefault } from "../../src/adapters/replicated-disks/memory-disk-host.ts";
import type { ReplicatedDisks } from "../../src/ports/replicated-disks.ts";
import { lanLink, type SimulatedNode } from "../world/world.ts";
import type { DamageKind } from "./damage.ts";
import type { Fleet } from "./fleet.ts";

type Fault = (fleet: Fleet, node: SimulatedNode, forMs: number) => void;

export function powerOff(fleet: Fleet, node: SimulatedNode, forMs: number): void {
  if (!node.isPowered) return;
  fleet.world.powerOff(node);
  fleet.restarts.set(node, fleet.world.clock.now() + forMs);
}

function killAgent(fleet: Fleet, node: SimulatedNode, forMs: number): void {
  if (node.agent === undefined) return;
  fleet.world.killAgent(node);
  fleet.restarts.set(node, fleet.world.clock.now() + forMs);
}

function pauseAgent({ world }: Fleet, node: SimulatedNode, forMs: number): void {
  if (node.agent !== undefined && !node.life.isStopped) world.stopAgent(node, forMs);
}

function cut(
  fleet: Fleet,
  from: readonly SimulatedNode[],
  to: readonly SimulatedNode[],
  forMs: number,
): void {
  const { net } = fleet.world;
  for (const a of from)
    for (const b of to.filter((other) => other !== a)) {
      net.cutOneWay(a.id, b.id);
      fleet.after(forMs, () => net.heal(a.id, b.id));
    }
}

function partition(
  fleet: Fleet,
  a: readonly SimulatedNode[],
  b: readonly SimulatedNode[],
  forMs: number,
): void {
  cut(fleet, a, b, forMs);
  cut(fleet, b, a, forMs);
}

function holders({ world }: Fleet): readonly SimulatedNode[] {
  return world.nodes.filter(({ disks }) => disks.copies.size > 0);
}

export const faults = {
  "power cut": powerOff,
  "power cut of both copies": (fleet, _node, forMs) => {
    for (const node of holders(fleet)) powerOff(fleet, node, fleet.pick([500, forMs]));
  },
  "power cut of all nodes": (fleet, _node, forMs) => {
    for (const node of fleet.world.nodes) powerOff(fleet, node, fleet.pick([500, forMs]));
  },
  shutdown: (fleet, node, forMs) => {
    const { agent, life } = node;
    const off = (): void => void (life.isOver || powerOff(fleet, node, forMs / 2));
    agent?.fleet.down({ keep: false, force: false, halt: true }).then(off, off);
    fleet.after(forMs / 2, off);
  },
  "agent kill": killAgent,
  "agent pause": pauseAgent,
  "machine pause": (fleet, node, forMs) => {
    pauseAgent(fleet, node, forMs);
    node.disks.isPaused = true;
    fleet.after(forMs, () => (node.disks.isPaused = false));
  },
  // The replica outlives its lease, as it would with an arbitrarily slow clock.
  "unenforced lease": (fleet, node, forMs) => {
    fleet.pick([killAgent, pauseAgent])(fleet, node, forMs);
    node.guard.losePower();
  },
  "clock jump": ({ rng }, node) => void (node.skewMs = rng.int(7_200_000) - 3_600_000),
  isolation: (fleet, node, forMs) => partition(fleet, [node], fleet.world.nodes, forMs),
  "partition between the copies": (fleet, node, forMs) => partition(fleet, [node], holders(fleet), forMs),
  "partition into halves": (fleet, node, forMs) => {
    const { nodes } = fleet.world;
    const far = nodes.filter((other) => other !== node && fleet.rng.int(3) > 0);
    partition(
      fleet,
      nodes.filter((other) => !far.includes(other)),
      far,
      forMs,
    );
  },
  "one-way cut": (fleet, node, forMs) => {
    const others = fleet.pick([fleet.world.nodes, holders(fleet)]);
    if (fleet.rng.int(2) === 0) cut(fleet, [node], others, forMs);
    else cut(fleet, others, [node], forMs);
  },
  "silent link": (fleet, node, forMs) => {
    const { blocked } = fleet.world.diskLinks;
    blocked.add(node.host);
    fleet.after(forMs, () => blocked.delete(node.host));
  },
  "link reset": (_fleet, node) => node.disks.mounts.forEach(({ link }) => link?.reset()),
  "daemon kill": (_fleet, node) => node.disks.killDaemons(),
  "disk failure": (fleet, { disks }, forMs) => {
    disks.failDisk();
    fleet.after(forMs, () => (disks.isDiskFailing = false));
  },
  "packet loss": (fleet, _node, forMs) => {
    fleet.world.net.link = { ...lanLink, jitterMs: 60, loss: 0.2 };
    fleet.after(forMs, () => (fleet.world.net.link = lanLink));
  },
  "slow log": (fleet, node, forMs) => {
    node.syncMs = [50, 600];
    fleet.after(forMs, () => (node.syncMs = [0.3, 1.3]));
  },
  "container crash": (_fleet, { machine }) => machine.all().forEach(({ spec }) => machine.end(spec.id, 1)),
} satisfies Record<string, Fault>;

/** Faults of a machine that keeps its power. Each returns the function that ends it. */
const diskFaults = {
  "hung disk": ({ rng, world }, node) => {
    const { disks, agent, life, name } = node;
    disks.isDiskHung = true;
    // The agent's database is usually on the same disk, and a commit blocks the whole agent.
    if (rng.int(2) === 0 && agent !== undefined) {
      world.trace(`the agent of ${name} hangs with its disk`);
      life.stop();
    }
    return () => {
      disks.isDiskHung = false;
      // An overlapping fault may have paused the agent.
      node.life.resume();
    };
  },
  "hung daemon": (_fleet, { disks }) => {
    const mounts = [...disks.mounts.values()];
    for (const mount of mounts) mount.isHung = true;
    return () => mounts.forEach((mount) => (mount.isHung = false));
  },
  "slow disk": (fleet, { disks }) => {
    disks.flushMs = fleet.pick([200, 2_000, 5_000]);
    return () => (disks.flushMs = 0);
  },
  "full disk": (_fleet, { disks }) => {
    disks.capacityBytes = 0;
    return () => (disks.capacityBytes = capacityBytesDefault);
  },
  "failed mounts": ({ rng }, { disks }) => {
    disks.failsMounts = true;
    if (rng.int(2) === 0) disks.killDaemons();
    return () => (disks.failsMounts = false);
  },
} satisfies Record<string, (fleet: Fleet, node: SimulatedNode) => () => void>;

function isKeyOf<Table extends object>(table: Table, name: PropertyKey): name is keyof Table {
  return name in table;
}

export type FaultName = keyof typeof faults | keyof typeof diskFaults | DamageKind;
export const diskFaultNames = Object.keys(diskFaults) as readonly FaultName[];
export const faultNames = Object.keys(faults) as readonly FaultName[];

/** The calls with which the phases of a promotion, a resync, a close, a comparison and a conversion begin. */
const phases: readonly (keyof ReplicatedDisks)[] = [
  "create",
  "stopServing",
  "mount",
  "digests",
  "serve",
  "link",
  "resync",
  "unlink",
  "unmount",
  "addCheckpoint",
  "extract",
  "probe",
  "patch",
  "undoResync",
  "acceptImage",
  "setAside",
  "mismatches",
  "drain",
  "abort",
];

export class FaultInjector {
  count = 0;
  /** The time by which all faults so far have ended. */
  endsAt = 0;
  readonly #fleet: Fleet;
  readonly #names: readonly FaultName[];

  constructor(fleet: Fleet, names: readonly FaultName[]) {
    this.#fleet = fleet;
    this.#names = names;
  }

  /** Injects a random fault, most often on a node with a copy. */
  inject(preferred: readonly SimulatedNode[] = []): void {
    const fleet = this.#fleet;
    if (this.#names.length === 0) return;
    const { world, rng, checker, primaries, secondaries } = fleet;
    const node = fleet.pick([
      ...preferred,
      ...primaries,
      ...primaries,
      ...secondaries,
      fleet.pick(world.nodes),
    ]);
    const name = fleet.pick(this.#names);
    // Shorter than any timeout, long enough to drop a link, or long enough for a failover.
    const forMs = fleet.pick([rng.int(1_500), 3_000 + rng.int(5_000), 12_000 + rng.int(12_000)]);
    world.trace(`fault: ${name} on ${node.name} for ${forMs}`);
    if (name in faults || name in diskFaults) world.occurred.add(name);
    this.count += 1;
    this.endsAt = Math.max(this.endsAt, world.clock.now() + forMs);
    if (isKeyOf(faults, name)) {
      checker.disruptedUntil = Math.max(checker.disruptedUntil, world.clock.now() + forMs);
      faults[name](fleet, node, forMs);
    } else if (isKeyOf(diskFaults, name)) {
      const end = diskFaults[name](fleet, node);
      if (rng.int(2) === 0) fleet.after(forMs, end);
      else this.#endAfterOutage(rng.int(8) === 0 ? 150_000 : 30_000, end);
    } else {
      fleet.damage.inject(name, node, forMs);
      if (name === "restored machine" && !node.isPowered && rng.int(3) === 0)
        this.#powerOffPeers(node, forMs + 30_000);
    }
  }

  /** Makes a restored node start while no other copy can reveal the restore. */
  #powerOffPeers(node: SimulatedNode, forMs: number): void {
    const fleet = this.#fleet;
    const end = fleet.world.clock.now() + forMs;
    this.endsAt = Math.max(this.endsAt, end);
    fleet.checker.disruptedUntil = Math.max(fleet.checker.disruptedUntil, end);
    for (const other of holders(fleet)) if (other !== node) powerOff(fleet, other, forMs);
  }

  /** Ends a fault after `delayMs`, but not while R10 waits for a replica. */
  #endAfterOutage(delayMs: number, end: () => void): void {
    const fleet = this.#fleet;
    fleet.world.trace(`a disk fault lasts for another ${delayMs}`);
    this.endsAt = Math.max(this.endsAt, fleet.world.clock.now() + delayMs);
    fleet.after(delayMs, () =>
      fleet.availability.outageMs > 4_000 ? this.#endAfterOutage(5_000, end) : end(),
    );
  }

  /** Injects a fault shortly after the next of a few random phases begins on any node. */
  injectInNextPhase(): void {
    const fleet = this.#fleet;
    const awaited = new Set<string>(phases.filter(() => fleet.rng.int(4) === 0));
    // These calls are so frequent that they would otherwise precede most phases.
    if (fleet.rng.int(10) === 0) awaited.add(fleet.pick(["check", "writeMetadata"]));
    fleet.onDiskCall = (method, node) => {
      if (!awaited.has(method)) return;
      awaited.clear();
      const delayMs = fleet.rng.next() * fleet.pick([20, 80, 300]);
      this.endsAt = Math.max(this.endsAt, fleet.world.clock.now() + delayMs);
      fleet.after(delayMs, () => {
        this.inject([node, node]);
        if (fleet.rng.int(3) === 0) this.injectInNextPhase();
      });
    };
  }

  /** Injects nothing more, and waits until all faults have ended. */
  async finish(): Promise<void> {
    const fleet = this.#fleet;
    fleet.lateCalls = 0;
    await fleet.run(Infinity, () => {
      fleet.onDiskCall = () => {};
      return fleet.world.clock.now() > this.endsAt + 500;
    });
  }
}
