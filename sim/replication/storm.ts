/** A replication storm: a database on 2 to 5 nodes, under random faults and user requests. */
import type { MemoryCopy } from "../../src/adapters/replicated-disks/memory-disk-host.ts";
import { defined } from "../../src/model/assert.ts";
import { isSameGeneration } from "../../src/model/storage/replication.ts";
import { isolate } from "../workloads/exclusive.ts";
import type { StormSummary } from "../workloads/storm.ts";
import { pick, randomStream } from "../world/random-stream.ts";
import type { SimulatedNode } from "../world/world.ts";
import { checkEqualCopies, converge, unconverged } from "./convergence.ts";
import { damageKinds } from "./damage.ts";
import { diskFaultNames, FaultInjector, faultNames, faults, powerOff, type FaultName } from "./faults.ts";
import { Fleet, type FleetOptions } from "./fleet.ts";
import { key, User, type ActionName } from "./user.ts";
import { HistoryChecker } from "../checkers/history.ts";

export interface Profile {
  readonly name: string;
  readonly faults: readonly FaultName[];
  readonly actions: readonly ActionName[];
  /** Overrides the random `Fleet.lateCalls`. */
  readonly lateCalls?: number;
  /** Whether the user sets `failover: fast`, and sometimes removes it. By default, half of the storms do. */
  readonly isFast?: boolean;
  /** Every request follows a fault, instead of one in three. */
  readonly isDense?: true;
  /** A permanent loss, which occurs once, in a fleet that has converged. */
  readonly loss?: (fleet: Fleet, user: User, injector: FaultInjector) => Promise<void>;
}

const temporary: readonly FaultName[] = [
  ...faultNames,
  ...diskFaultNames,
  "power cut",
  "power cut",
  "power cut",
  "agent kill",
];
const anyFault: readonly FaultName[] = [...temporary, ...damageKinds];
const planned: readonly ActionName[] = ["move", "drain", "restart", "update", "stop and start"];
const anyAction: readonly ActionName[] = [...planned, "move", "add or remove copies", "delete and create"];

const profiles: readonly Profile[] = [
  { name: "faults", faults: anyFault, actions: [] },
  { name: "updates", faults: anyFault, actions: ["update", "restart", "stop and start", "scale", "grow"] },
  { name: "moves", faults: anyFault, actions: ["drain", "move", "move", "scale"] },
  { name: "deletions", faults: anyFault, actions: ["delete and create", "delete and create", "move"] },
  {
    name: "conversions",
    faults: anyFault,
    actions: ["add or remove copies", "add or remove copies", "move", "scale"],
  },
  // A failure of the other disk would be the loss of both copies.
  {
    name: "lost copy",
    faults: temporary.filter((name) => name !== "disk failure"),
    actions: [],
    loss: loseCopy,
  },
  { name: "forced", faults: temporary, actions: [], loss: giveUpPrimary },
  {
    name: "failovers",
    faults: ["power cut", "power cut of both copies", "isolation", "unenforced lease", "agent kill"],
    actions: [],
  },
  {
    name: "everything",
    faults: anyFault,
    actions: [
      "add or remove copies",
      "add or remove copies",
      "delete and create",
      "delete and create",
      "move",
      "drain",
      "scale",
    ],
  },
  { name: "sick disks", faults: diskFaultNames, actions: anyAction, isDense: true },
  {
    name: "damaged images",
    faults: [...damageKinds, "restored machine", "power cut", "link reset"],
    actions: anyAction,
    isDense: true,
  },
  { name: "planned work", faults: [], actions: planned, lateCalls: 0 },
  { name: "interrupted resync", faults: temporary, actions: [], loss: interruptResync },
  {
    name: "restored log",
    faults: ["power cut", "agent kill", "link reset", "daemon kill"],
    actions: ["restart", "update", "stop and start", "move", "delete and create"],
    loss: restoreBesideAbsentPrimary,
  },
];

export const replicationFaults: readonly FaultName[] = [...new Set(anyFault)];

/** Returns a profile with only the named faults. */
export function profileWith(names: readonly string[]): Profile {
  const find = (name: string): FaultName => {
    const fault = replicationFaults.find((one) => one === name);
    if (fault === undefined)
      throw new Error(`no fault is called "${name}"; there are: ${replicationFaults.join(", ")}`);
    return fault;
  };
  return { name: "chosen faults", faults: names.map(find), actions: [] };
}

const rounds = 6;
/** After an export, the next sweep of a node checks the other copies. Sweeps are 5 minutes apart. */
const reportMsMax = 400_000;

export interface ReplicationStormOptions extends Omit<FleetOptions, "nodes"> {
  readonly nodes?: number;
  readonly profile?: Profile;
}

export async function replicationStorm(options: ReplicationStormOptions): Promise<StormSummary> {
  const {
    seed,
    nodes = 2 + randomStream(seed, "nodes").int(4),
    profile = defined(pick(randomStream(seed, "profile"), profiles), "a profile"),
  } = options;
  await using fleet = new Fleet({ ...options, nodes });
  const { world, rng, checker } = fleet;
  const writeThrough = randomStream(seed, "write-through");
  for (const { disks } of world.nodes) disks.canWriteThrough = writeThrough.int(5) > 0;
  const user = new User(
    fleet,
    profile.actions.includes("scale") && rng.int(2) === 0,
    writeThrough.int(4) === 0,
  );
  const injector = new FaultInjector(fleet, profile.faults);
  const failover = randomStream(seed, "failover");
  const usesFast = profile.isFast ?? failover.int(2) === 0;
  user.isFast = usesFast;
  await world.boot();
  user.hasCopies = !profile.actions.includes("add or remove copies") || rng.int(2) === 0;
  if (rng.int(3) === 0) injector.injectInNextPhase();
  await user.finish();
  // A revert needs snapshots.
  await fleet.run(profile.faults.includes("restored machine") ? 10_000 : 3_000);
  if (profile.faults.length === 0) fleet.availability.expectsTwoCopies = await converge(fleet);

  for (let round = 0; round < rounds && !checker.isOver; round++) {
    const loss = round === 2 ? profile.loss : undefined;
    if (loss !== undefined) {
      await injector.finish();
      if (user.mayBeAbsent) await user.finish();
      if (!(await converge(fleet))) break;
      await loss(fleet, user, injector);
    }
    fleet.lateCalls = profile.lateCalls ?? fleet.pick([0, 0, 0.5]);
    if (rng.int(3) > 0) injector.injectInNextPhase();
    if (rng.int(3) === 0) await user.actions.verify();
    if (profile.actions.length > 0 && rng.int(3) > 0) {
      if (profile.isDense ?? rng.int(3) === 0) injector.inject();
      const action = fleet.pick(profile.actions);
      world.trace(`user: ${action}`);
      await user.actions[action]();
    } else if (loss === undefined) injector.inject();
    await fleet.run(rng.int(4_000));
    if (usesFast && failover.int(user.isFast ? 6 : 2) === 0) {
      user.isFast = !user.isFast;
      world.trace(`user: failover ${user.isFast ? "fast" : "lease"}`);
      await user.declare();
    }
    if (rng.int(3) > 0 && (await fleet.run(20_000, () => unconverged(fleet) === undefined)))
      checkEqualCopies(fleet);
    if (rng.int(2) === 0) await user.repair();
  }

  await injector.finish();
  const faultsEndedAt = world.clock.now();
  world.trace("faults have ended");
  await user.finish();
  const hasConverged = await converge(fleet, user);
  const convergedMs = world.clock.now() - faultsEndedAt;
  if (hasConverged) {
    if (!(await fleet.run(reportMsMax, () => checker.unreportedNodes.length === 0)))
      checker.report(`R14: nothing reports the lost writes on ${checker.unreportedNodes[0]?.name}`);
    checker.checkAbandonedCopies();
  }
  return {
    seed,
    nodes,
    occurred: [profile.name, ...world.occurred],
    problems: [...checker.violations, ...new HistoryChecker(world).finish(), ...world.failures],
    acknowledged: checker.acknowledged,
    faults: injector.count,
    convergedMs,
    traceHash: world.traceHash,
  };
}

/** Destroys a machine with a current copy, or deletes the copy, or restores it from an earlier generation. */
async function loseCopy(fleet: Fleet): Promise<void> {
  const { world, rng } = fleet;
  const node = fleet.pick([...fleet.primaries, ...fleet.secondaries]);
  if (world.nodes.length > 3 && rng.int(8) === 0) return world.destroy(node);
  const { copies } = node.disks;
  const snapshots: MemoryCopy[] = [];
  if (rng.int(2) === 0) {
    for (const copy of copies.values()) snapshots.push({ ...copy, image: copy.image.snapshot() });
    for (const primary of fleet.primaries) faults["link reset"](fleet, primary);
    if (!(await converge(fleet))) return;
  }
  const older = snapshots.filter(
    ({ id, metadata }) => !isSameGeneration(metadata.generation, copies.get(id)?.metadata.generation),
  );
  world.trace(`loss: ${older.length === 0 ? "wiped" : "rolled back"} copy on ${node.name}`);
  powerOff(fleet, node, rng.int(5_000));
  copies.clear();
  for (const copy of older) copies.set(copy.id, copy);
}

/** Restores another machine while the primary, which has often continued alone, is off for a minute or more. */
async function restoreBesideAbsentPrimary(fleet: Fleet, user: User, injector: FaultInjector): Promise<void> {
  const { world, rng, checker } = fleet;
  await fleet.run(12_000);
  const [primary, secondary] = [fleet.pick(fleet.primaries), fleet.pick(fleet.secondaries)];
  const offMs = 60_000 + rng.int(30_000);
  checker.disruptedUntil = injector.endsAt = world.clock.now() + 10_000 + offMs;
  if (rng.int(3) > 0) powerOff(fleet, secondary, 11_000);
  await fleet.run(10_000);
  fleet.damage.inject("restored machine", fleet.pick(world.nodes.filter((node) => node !== primary)), 1_000);
  powerOff(fleet, primary, offMs);
  await fleet.run(45_000, () => world.running().length > 0);
  if (rng.int(2) === 0) await user.actions.restart();
}

/** Loses the primary, often after it has continued alone, and continues without it. The node then returns. */
async function giveUpPrimary(fleet: Fleet, user: User, injector: FaultInjector): Promise<void> {
  const { world, rng } = fleet;
  const primary = fleet.pick(fleet.primaries);
  if (world.nodes.length > 2 || rng.int(2) === 0) {
    powerOff(fleet, fleet.pick(fleet.secondaries), 8_500);
    await fleet.run(8_000);
  }
  if (rng.int(2) === 0) isolate(world, primary);
  else powerOff(fleet, primary, Infinity);
  await continueWithout(primary, fleet, user, injector);
}

/** Loses the primary during the secondary's resync, and continues from the secondary's last consistent state. */
async function interruptResync(fleet: Fleet, user: User, injector: FaultInjector): Promise<void> {
  const { rng } = fleet;
  const [primary, secondary] = [fleet.pick(fleet.primaries), fleet.pick(fleet.secondaries)];
  powerOff(fleet, secondary, 8_500);
  await fleet.run(8_000);
  // A new mount has no checkpoint in common with the secondary, so the images are compared.
  if (rng.int(2) === 0) primary.disks.killDaemons();
  fleet.onDiskCall = (method) => {
    if (method !== "patch" && method !== "resync") return;
    fleet.onDiskCall = () => {};
    fleet.after(rng.int(60), () => {
      powerOff(fleet, primary, Infinity);
      if (rng.int(3) === 0) powerOff(fleet, secondary, 500);
    });
  };
  if (await fleet.run(90_000, () => !primary.isPowered))
    await continueWithout(primary, fleet, user, injector);
  else fleet.onDiskCall = () => {};
}

async function continueWithout(
  primary: SimulatedNode,
  fleet: Fleet,
  user: User,
  injector: FaultInjector,
): Promise<void> {
  const { world, rng, checker } = fleet;
  const others = world.nodes.filter((node) => node !== primary);
  world.trace(`loss: the user gives up ${primary.name}`);
  checker.disruptedUntil = Infinity;
  await fleet.run(18_000);
  checker.giveUp(primary);
  if (others.length === 1) await user.request((agent) => agent.deployments.recover(key, true), others);
  const runsElsewhere = (): boolean => world.running().some(({ node }) => node !== primary);
  if (others.length > 1 || !(await fleet.run(20_000, runsElsewhere)))
    await user.request(
      (agent, requestId) => agent.deployments.forgetData(key, primary.name, { requestId }),
      others,
    );
  injector.injectInNextPhase();
  if (rng.int(3) > 0 && !(await fleet.run(180_000, runsElsewhere)))
    checker.report("R6: the replica does not start after the user gave up its primary");
  await fleet.run(rng.int(3_000));
  world.net.healAll();
  checker.disruptedUntil = Math.max(world.clock.now(), injector.endsAt);
  fleet.restarts.delete(primary);
}
