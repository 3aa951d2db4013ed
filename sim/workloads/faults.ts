/** Fault injection for nodes, networks and disks. */
import { shuffled, type Rng } from "../../src/core/rng.ts";
import { availabilities } from "../../src/model/fleet/member.ts";
import { ProblemError } from "../../src/model/problems/problem.ts";
import type { WriteLedger } from "../checkers/writes.ts";
import { pick, randomStream } from "../world/random-stream.ts";
import type { SimulatedNode, World } from "../world/world.ts";
import type { Feature } from "./features.ts";
import { Partitions, split } from "./partitions.ts";
import { canSpare, isFullyReplicated } from "./redundancy.ts";
import { RestoredDisk, takeSnapshot, type Snapshot } from "./restored-disk.ts";
import type { Profile } from "./profile.ts";
import { isExempt } from "../checkers/exemptions.ts";

const lossyLink = {
  latencyMs: 1,
  jitterMs: 30,
  loss: 0.1,
  duplication: 0.05,
  reordering: 0.2,
  reorderingMs: 60,
};
/**
 * Minimum time between two permanent node losses, so that cohorts can replace the first lost node before the
 * second is lost.
 */
const restoreMs = 6_000;
/** Faults that cannot delay a directory node's response. */
const harmless: ReadonlySet<Feature> = new Set([
  "container crash",
  "clock skew",
  "join",
  "label change",
  "drain",
]);
/** Minimum time that a node stays off when its disk is rolled back. */
const offMs = 2_000;
const hourMs = 3_600_000;
/** Probability in each step that one stopped agent starts again. */
const restartRate = 0.2;
const killOnAckRate = 0.3;
/** Exceeds the longest agent pause plus the timeouts of all calls in a request to a node. */
const requestMaxMs = 30_000;

/** A fault's probability in each step, and a function that returns whether it has injected the fault. */
type Injector = readonly [fault: Feature, rate: number, inject: (rng: Rng) => boolean | Promise<boolean>];

/** Picks the victim of a fault. Most nodes of a large fleet are idle, so two of three faults hit a cohort. */
export function pickVictim(
  world: World,
  rng: Rng,
  nodes: readonly SimulatedNode[],
): SimulatedNode | undefined {
  const hitsCohort = world.options.viewSize !== undefined && rng.int(3) > 0;
  const members = hitsCohort ? nodes.filter(({ agent }) => (agent?.cohorts().length ?? 0) > 0) : [];
  return pick(rng, members.length > 0 ? members : nodes);
}

export class Faults {
  readonly #world: World;
  readonly #profile: Profile;
  readonly #ledger: WriteLedger;
  readonly #partitions: Partitions;
  readonly #streams = new Map<string, Rng>();
  readonly #shuttingDown = new Set<SimulatedNode["life"]>();
  /** The pending requests to change a node's availability. A request never settles if its sender dies. */
  readonly #availabilityRequests = new Set<{ readonly sender: SimulatedNode["life"] }>();
  #isOver = false;
  #hasSplit = false;
  #lastLossAt = 0;
  #rolledBackAt = -Infinity;
  #snapshots: readonly Snapshot[] = [];
  /** Set once a machine was restored at a moment when the fleet could not spare its disk. */
  restored: RestoredDisk | undefined;
  count = 0;
  /** The nodes on which a fault or an operator may have stopped any replica. */
  readonly disturbed = new Set<SimulatedNode>();

  readonly #injectors: readonly Injector[] = [
    [
      "power loss",
      0.04,
      (rng) =>
        this.#hit(
          rng,
          (node) => this.#powerOff(node),
          this.#world.nodes.filter(({ isPowered }) => isPowered),
        ),
    ],
    ["planned reboot", 0.04, (rng) => this.#hit(rng, (node) => this.#stopPlanned(node, "shutDown"))],
    [
      "planned agent restart",
      0.04,
      (rng) => this.#hit(rng, (node) => this.#stopPlanned(node, "stopForRestart")),
    ],
    ["agent kill", 0.04, (rng) => this.#hit(rng, (node) => this.#world.killAgent(node))],
    ["agent pause", 0.05, (rng) => this.#pause(rng)],
    ["quorum loss", 0.05, (rng) => this.#powerOffAll(this.#pickQuorum(rng))],
    ["restored machine", 0.08, (rng) => this.#restoreMachine(rng)],
    ["disk rollback", 0.1, (rng) => this.#scheduleRollback(rng)],
    ["full disk", 0.03, (rng) => this.#hit(rng, (node) => this.#fillDisk(node, 1_000 + rng.int(4_000)))],
    ["slow disk", 0.03, (rng) => this.#hit(rng, (node) => this.#slowDisk(node, durationMs(rng) * 3))],
    ["one-way link failure", 0.03, (rng) => this.#cutLink(rng, "cutOneWay")],
    ["link failure", 0.03, (rng) => this.#cutLink(rng, "cut")],
    ["isolated node", 0.02, (rng) => this.#isolate(rng)],
    ["partition", 0.02, (rng) => this.#partitions.cut(...split(this.#staying, rng), durationMs(rng))],
    ["nested partitions", 0.04, (rng) => this.#splitTwice(rng)],
    ["fault at a heal", 0.06, (rng) => this.#failAtHeal(rng)],
    ["packet loss", 0.03, () => this.#toggleLossyLink()],
    ["clock skew", 0.02, (rng) => this.#hit(rng, (node) => this.#skewClock(node, rng), this.#staying)],
    ["container crash", 0.04, (rng) => this.#crashContainer(rng)],
    ["label change", 0.06, (rng) => this.#hit(rng, (node) => this.#changeLabels(node, rng))],
    ["drain", 0.06, (rng) => this.#setAvailability(rng)],
    ["join", 0.03, () => this.#join()],
    ["leave", 0.05, (rng) => this.#losePermanently(rng, "leave")],
    ["destroyed node", 0.05, (rng) => this.#losePermanently(rng, "destroy")],
  ];

  constructor(world: World, ledger: WriteLedger, profile: Profile) {
    this.#world = world;
    this.#ledger = ledger;
    this.#profile = profile;
    this.#partitions = new Partitions(world);
  }

  /** Runs one step, in which each of the storm's faults may occur. */
  async act(): Promise<void> {
    await this.#restartAgent(this.#stream("restart"));
    for (const [fault, rate, inject] of this.#injectors) {
      if (!this.#profile.features.has(fault) || this.#stream(`time of ${fault}`).next() >= rate) continue;
      if (this.#isAllowed(fault) && (await inject(this.#stream(fault)))) this.#record(fault);
    }
  }

  /**
   * Sometimes kills agents right after a write is acknowledged: either the leader's agent or those of all
   * cohort members. The write must survive.
   */
  afterAcknowledgement(name: string): void {
    const world = this.#world;
    const fault = "kill at acknowledgement";
    const rng = this.#stream(fault);
    if (!this.#profile.features.has(fault) || !this.#isAllowed(fault) || rng.next() >= killOnAckRate) return;
    const killsAllMembers = rng.int(2) === 0;
    const members = world.live.filter(({ agent }) =>
      agent
        ?.cohorts()
        .some(({ state, isLeader }) => state?.spec.name === name && (killsAllMembers || isLeader)),
    );
    for (const node of members) world.killAgent(node);
    if (members.length > 0) this.#record(fault);
  }

  /** Ends all faults. Every node that is not permanently gone is powered on, connected and healthy again. */
  async end(): Promise<void> {
    const world = this.#world;
    world.trace("calm");
    this.#isOver = true;
    // Keep a rolled-back node off long enough for its absence to be detected.
    if (world.clock.now() < this.#rolledBackAt + offMs) await world.run(offMs);
    this.#partitions.healAll();
    world.net.link = world.options.link;
    for (const node of world.nodes) {
      node.disk.isFull = false;
      node.syncMs = [0.3, 1.3];
      // A shutdown that is still under way ends with a power cut, as when a battery runs out.
      if (node.agent !== undefined && this.#shuttingDown.has(node.life)) world.powerOff(node);
      if (node.agent === undefined && !node.isGone) await world.startAgent(node);
    }
    if (this.#profile.features.has("drain")) await this.#openAll();
  }

  async #openAll(): Promise<void> {
    const world = this.#world;
    // A pending drain or cordon could close a node again after it has been reopened.
    await world.until(() => {
      this.#ledger.observe();
      return this.#availabilityRequests.values().every(({ sender }) => sender.isOver);
    }, requestMaxMs);
    for (const { agent, id } of world.live) {
      if (agent === undefined) continue;
      // Send the request to the node that is being reopened, so that the request depends on no other node.
      const isOpen = async (): Promise<boolean> => (await agent.fleet.availabilities.set(id, "open")).ok;
      for (let attempt = 0; attempt < 20 && (await world.settle(isOpen(), 5_000)) !== true; attempt++) {
        await world.run(1_000);
        // Keep observing, because pending user requests may complete during this wait.
        this.#ledger.observe();
      }
    }
  }

  get quorum(): Partitions["checker"] {
    return this.#partitions.checker;
  }

  get #staying(): readonly SimulatedNode[] {
    return this.#world.nodes.filter(({ isGone }) => !isGone);
  }

  #stream(name: string): Rng {
    const stream = this.#streams.get(name) ?? randomStream(this.#world.options.seed, name);
    this.#streams.set(name, stream);
    return stream;
  }

  /** A rolled-back node does not count toward a quorum until it has caught up, so serious faults wait. */
  #isAllowed(fault: Feature): boolean {
    if (this.#isOver) return false;
    const isCatchingUp = this.#world.clock.now() < this.#rolledBackAt + restoreMs;
    return harmless.has(fault) || !isExempt("no fault right after a rollback", isCatchingUp);
  }

  #record(fault: Feature): void {
    this.#world.trace(`fault: ${fault}`);
    this.#world.occurred.add(fault);
    this.count += 1;
    this.restored?.observe();
    if (!harmless.has(fault)) this.#ledger.canTie = true;
    if (!harmless.has(fault)) this.quorum.disturbed();
  }

  #after(delayMs: number, act: () => void): void {
    const { clock } = this.#world;
    clock.at(clock.now() + delayMs, () => {
      if (!this.#isOver) act();
    });
  }

  /** Applies a fault to one of the nodes. Returns false if there is none. */
  #hit(rng: Rng, inject: (node: SimulatedNode) => void, nodes = this.#world.live): boolean {
    const node = pickVictim(this.#world, rng, nodes);
    if (node !== undefined) inject(node);
    return node !== undefined;
  }

  #powerOff(node: SimulatedNode): void {
    this.disturbed.add(node);
    this.#world.powerOff(node);
  }

  #stopPlanned(node: SimulatedNode, how: "shutDown" | "stopForRestart"): void {
    this.disturbed.add(node);
    this.#shuttingDown.add(node.life);
    const stopped = this.#world[how](node);
    stopped.catch((error: unknown) =>
      this.#world.failures.push(`${node.name} did not stop: ${String(error)}`),
    );
  }

  #pause(rng: Rng): boolean {
    const running = this.#world.live.filter(({ life }) => !life.isStopped);
    return this.#hit(rng, (node) => this.#world.stopAgent(node, 1_000 + rng.int(7_000)), running);
  }

  async #restartAgent(rng: Rng): Promise<void> {
    const node = pick(
      rng,
      this.#staying.filter(({ agent }) => agent === undefined),
    );
    if (rng.next() < restartRate && node !== undefined) await this.#world.startAgent(node);
  }

  async #join(): Promise<boolean> {
    if (this.#staying.length >= this.#profile.nodesMax) return false;
    await this.#world.startAgent(this.#world.addNode());
    return true;
  }

  /** Drains, cordons or reopens a node, by a request to a random node. Returns true for a drain. */
  #setAvailability(rng: Rng): boolean {
    const world = this.#world;
    const availability = pick(rng, availabilities) ?? "open";
    const node = pickVictim(world, rng, world.live);
    if (node === undefined) return false;
    world.trace(`${node.name} is to be ${availability}`);
    if (availability === "draining") this.disturbed.add(node);
    const sender = pick(rng, world.live);
    if (sender?.agent !== undefined) {
      const request = { sender: sender.life };
      this.#availabilityRequests.add(request);
      sender.agent.fleet.availabilities
        .set(node.name, availability)
        .finally(() => this.#availabilityRequests.delete(request))
        .catch((error: unknown) => {
          world.failures.push(`availability of ${node.name}: ${String(error)}`);
        });
    }
    return availability === "draining";
  }

  /** Sets or clears a node's `broken` taint and its `disk` label. */
  #changeLabels(node: SimulatedNode, rng: Rng): void {
    const world = this.#world;
    const change = {
      labels: { disk: rng.int(4) === 0 ? "hdd" : null },
      taints: { broken: rng.int(3) === 0 },
    };
    world.trace(`labels and taints of ${node.name}: ${JSON.stringify(change)}`);
    if (change.taints.broken) this.disturbed.add(node);
    pick(rng, world.live)
      ?.agent?.fleet.labelsAndTaints.change(node.name, change)
      .catch((error: unknown) => {
        if (!(error instanceof ProblemError))
          world.failures.push(`changing labels and taints failed: ${String(error)}`);
      });
  }

  #cutLink(rng: Rng, how: "cut" | "cutOneWay"): boolean {
    const one = pickVictim(this.#world, rng, this.#staying);
    const others = this.#staying.filter((node) => node !== one);
    return (
      one !== undefined &&
      this.#hit(rng, (other) => this.#partitions[how]([one], [other], durationMs(rng)), others)
    );
  }

  #isolate(rng: Rng): boolean {
    const one = pickVictim(this.#world, rng, this.#staying);
    const others = this.#staying.filter((node) => node !== one);
    return one !== undefined && this.#partitions.cut([one], others, durationMs(rng));
  }

  /**
   * Splits the fleet until the storm ends, and later splits one side again. Deployments have time to be created
   * and recovered on every side. The fault counts as injected at the second split.
   */
  #splitTwice(rng: Rng): false {
    const [larger, smaller] = split(this.#staying, rng);
    if (this.#hasSplit || larger.length < 2) return false;
    this.#hasSplit = true;
    this.quorum.disturbed();
    this.#partitions.cut(larger, smaller, hourMs);
    this.#ledger.canTie = true;
    this.#after(4_000 + rng.int(5_000), () => {
      this.#partitions.cut(...split(smaller.length > 1 && rng.int(2) === 0 ? smaller : larger, rng), hourMs);
      this.#record("nested partitions");
    });
    return false;
  }

  /** The fault counts as injected at the heal. */
  #failAtHeal(rng: Rng): false {
    if (!this.#isCalm()) return false;
    this.#ledger.canTie = true;
    this.#partitions.cutUntilFault(this.#staying, rng, {
      stall: (node) => this.#world.stopAgent(node, 1_000 + rng.int(7_000)),
      restarts: [
        (node) => this.#world.killAgent(node),
        (node) => this.#powerOff(node),
        (node) => this.#stopPlanned(node, "stopForRestart"),
      ],
      injected: () => this.#record("fault at a heal"),
    });
    return false;
  }

  #crashContainer(rng: Rng): boolean {
    const running = pick(rng, this.#world.running());
    const container = running?.node.machine
      .all()
      .find(
        ({ spec, status }) => status.phase === "running" && spec.labels["muster.promise"] === running.promise,
      );
    if (running === undefined || container === undefined) return false;
    this.#world.trace(`crash ${container.spec.id}`);
    this.disturbed.add(running.node);
    running.node.machine.end(container.spec.id, 1);
    return true;
  }

  #toggleLossyLink(): boolean {
    const { net, options } = this.#world;
    const isLossy = net.link === options.link;
    const latencyMs = Math.max(lossyLink.latencyMs, options.link.latencyMs);
    net.link = isLossy ? { ...lossyLink, latencyMs } : options.link;
    if (!isLossy) this.#world.trace("packet loss ends");
    return isLossy;
  }

  #fillDisk(node: SimulatedNode, forMs: number): void {
    this.#world.trace(`disk of ${node.name} full for ${forMs}`);
    node.disk.isFull = true;
    this.#after(forMs, () => (node.disk.isFull = false));
  }

  #slowDisk(node: SimulatedNode, forMs: number): void {
    this.#world.trace(`disk of ${node.name} slow for ${forMs}`);
    node.syncMs = [20, 200];
    this.#after(forMs, () => (node.syncMs = [0.3, 1.3]));
  }

  #skewClock(node: SimulatedNode, rng: Rng): void {
    node.skewMs = rng.int(2 * hourMs) - hourMs;
    this.#world.trace(`clock of ${node.name} is off by ${node.skewMs}`);
  }

  /** Returns most voters of a cohort, as far as they have power. */
  #pickQuorum(rng: Rng): readonly SimulatedNode[] {
    const world = this.#world;
    const leading = world.live.flatMap(
      ({ agent }) => agent?.cohorts().filter(({ isLeader }) => isLeader) ?? [],
    );
    const voters = pick(rng, leading)?.status().voters ?? [];
    const powered = world.nodes.filter(({ id, isPowered }) => isPowered && voters.includes(id));
    return shuffled(powered, rng).slice(0, Math.floor(voters.length / 2) + 1);
  }

  #powerOffAll(nodes: readonly SimulatedNode[]): boolean {
    for (const node of nodes) this.#powerOff(node);
    return nodes.length > 0;
  }

  /**
   * Restores any machine from the snapshot that the previous call took, in half of the cases during a quorum loss.
   * A storm does so only once. If several voters lost a change of the Raft membership, the old and the new
   * voters could each continue as a separate cohort.
   */
  #restoreMachine(rng: Rng): boolean {
    if (isExempt("no second restore", this.restored !== undefined)) return false;
    const world = this.#world;
    const { logs } = this.#ledger;
    const nodes = rng.int(2) === 0 ? this.#pickQuorum(rng) : shuffled(world.live, rng).slice(0, 1);
    const snapshot = this.#snapshots.find(({ node }) => node === nodes[0] && node.agent !== undefined);
    this.#snapshots = world.live.map((node) => takeSnapshot(world, logs, node));
    this.restored = snapshot && new RestoredDisk(world, logs, snapshot, () => this.#powerOffAll(nodes));
    return this.restored !== undefined;
  }

  /**
   * Removes a node permanently. Nodes are removed one at a time, and only while every cohort can replace the
   * chosen node.
   */
  #losePermanently(rng: Rng, kind: "leave" | "destroy"): boolean {
    const world = this.#world;
    const staying = this.#staying;
    const node = pickVictim(world, rng, staying);
    const now = world.clock.now();
    if (node === undefined || staying.length < 4) return false;
    if (isExempt("no loss without a spare voter", !this.#canSpare(node))) return false;
    // Machines behind NAT need a reachable machine, and are sure to know only the initial ones.
    const { behindNat, nodes } = world.options;
    const isRelay = ({ index }: SimulatedNode): boolean =>
      index <= nodes && behindNat?.includes(index) === false;
    if (isRelay(node) && staying.filter(isRelay).length === 1) return false;
    this.#lastLossAt = now;
    this.disturbed.add(node);
    if (kind === "leave") world.leave(node);
    else world.destroy(node);
    return true;
  }

  /**
   * Rolls a node's disk back by some seconds. The node cannot count toward a quorum until it has caught up,
   * so only one node is rolled back at a time, and only while every cohort can spare that node.
   */
  #scheduleRollback(rng: Rng): false {
    const world = this.#world;
    const node = pickVictim(world, rng, world.live);
    // A sole voter is a majority, so its rollback is the fault "restored machine".
    if (node?.agent?.cohorts().every((member) => member.status().voters.length > 1) !== true) return false;
    const image = node.disk.image();
    const ageMs = 1_000 + rng.int(4_000);
    this.#after(ageMs, () => {
      const now = world.clock.now();
      if (node.isGone) return;
      if (isExempt("no rollback without a spare voter", !this.#canSpare(node) || !isFullyReplicated(world)))
        return;
      this.#powerOff(node);
      this.#rolledBackAt = this.#lastLossAt = now;
      world.trace(`disk of ${node.name} is rolled back by ${ageMs}`);
      node.disk.restore(image);
      this.#record("disk rollback");
    });
    return false;
  }

  #canSpare(node: SimulatedNode): boolean {
    const world = this.#world;
    return world.clock.now() - this.#lastLossAt >= restoreMs && this.#isCalm() && canSpare(world, node);
  }

  /** Returns whether all remaining nodes are up and connected. */
  #isCalm(): boolean {
    return (
      this.#partitions.isConnected &&
      this.#staying.every(
        ({ agent, life }) => agent !== undefined && !life.isStopped && !this.#shuttingDown.has(life),
      )
    );
  }
}

/** Returns an exponentially distributed duration with a mean of about 3 s. */
function durationMs(rng: Rng): number {
  return 250 + Math.round(-2_750 * Math.log(1 - rng.next()));
}
