/** Fault injection for nodes, networks and disks. */
import type { Rng } from "../../src/core/rng.ts";
import { availabilities } from "../../src/model/fleet/member.ts";
import type { WriteLedger } from "../checkers/writes.ts";
import type { SimulatedNode, World } from "../world/world.ts";
import type { Profile, Weights } from "./profile.ts";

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
const harmless: ReadonlySet<keyof Weights> = new Set(["crashContainer", "skewClock", "join"]);
const repairActions: ReadonlySet<keyof Weights> = new Set(["bringBack", "heal"]);
/** Minimum time that a node stays off when its disk is rolled back. */
const offMs = 2_000;
const hourMs = 3_600_000;

/** Picks the victim of a fault. Most nodes of a large fleet are idle, so two of three faults hit a cohort. */
export function pickVictim(
  world: World,
  rng: Rng,
  nodes: readonly SimulatedNode[],
): SimulatedNode | undefined {
  const hitsCohort = world.options.viewSize !== undefined && rng.int(3) > 0;
  const members = hitsCohort ? nodes.filter(({ agent }) => (agent?.cohorts().length ?? 0) > 0) : [];
  const candidates = members.length > 0 ? members : nodes;
  return candidates[rng.int(Math.max(1, candidates.length))];
}

export class Faults {
  readonly #world: World;
  readonly #rng: Rng;
  readonly #profile: Profile;
  readonly #ledger: WriteLedger;
  #hasCuts = false;
  #isOver = false;
  #lastLossAt = 0;
  #setBackAt = -offMs;
  /** The disk images from the time of the last injected quorum loss. */
  #images = new Map<SimulatedNode, ReturnType<SimulatedNode["disk"]["image"]>>();
  /** Whether a node got an old disk during a quorum loss, in which case acknowledged writes may be gone. */
  hasForgotten = false;
  count = 0;

  constructor(
    parts: { readonly world: World; readonly rng: Rng; readonly ledger: WriteLedger },
    profile: Profile,
  ) {
    this.#world = parts.world;
    this.#rng = parts.rng;
    this.#ledger = parts.ledger;
    this.#profile = profile;
  }

  async act(kind: Exclude<keyof Weights, "request">): Promise<void> {
    // After a disk rollback, inject no serious fault for a while. The rolled-back node cannot count toward a
    // quorum until it has caught up, so another fault could cause a quorum loss.
    const isCatchingUp = this.#world.clock.now() < this.#setBackAt + restoreMs;
    if (isCatchingUp && !harmless.has(kind) && !repairActions.has(kind)) return;
    if (!(await this.#carryOut(kind))) return;
    this.count += 1;
    if (!harmless.has(kind)) this.#ledger.canTie = true;
  }

  /**
   * With the profile's `killOnAckRate`, kills agents right after a write is acknowledged: either the leader's
   * agent or those of all cohort members. The write must survive.
   */
  afterAcknowledgement(name: string): void {
    const world = this.#world;
    const { killOnAckRate } = this.#profile;
    if (this.#isOver || killOnAckRate === 0 || this.#rng.next() >= killOnAckRate) return;
    const killsAllMembers = this.#rng.int(2) === 0;
    const members = world.live.filter(({ agent }) =>
      agent
        ?.cohorts()
        .some(({ state, isSteward }) => state?.spec.name === name && (killsAllMembers || isSteward)),
    );
    if (members.length > 0) world.trace(`kill at acknowledgement of ${name}`);
    for (const node of members) world.killAgent(node);
    this.count += members.length;
    this.#ledger.canTie = true;
  }

  /** Ends all faults. Every node that is not permanently gone is powered on, connected and healthy again. */
  async end(): Promise<void> {
    const world = this.#world;
    world.trace("calm");
    this.#isOver = true;
    // Keep a rolled-back node off long enough for its absence to be detected.
    if (world.clock.now() < this.#setBackAt + offMs) await world.run(offMs);
    this.#healAll();
    world.net.link = world.options.link;
    for (const node of world.nodes) {
      node.disk.isFull = false;
      node.syncMs = [0.3, 1.3];
      if (node.agent === undefined && !node.isGone) await world.startAgent(node);
    }
    if (this.#profile.weights.drain > 0) await this.#openAll();
  }

  async #openAll(): Promise<void> {
    const world = this.#world;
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

  /** Performs an action. Returns true if the action is a fault and the fault was injected. */
  async #carryOut(kind: Exclude<keyof Weights, "request">): Promise<boolean> {
    const world = this.#world;
    const live = this.#pickNode(world.live);
    switch (kind) {
      case "powerOff": {
        const node = this.#pickNode(world.nodes.filter(({ isPowered }) => isPowered));
        if (node !== undefined) world.powerOff(node);
        return node !== undefined;
      }
      case "killAgent":
        if (live !== undefined) world.killAgent(live);
        return live !== undefined;
      case "bringBack":
        await this.#bringBack();
        return false;
      case "cut":
        return this.#cut();
      case "heal":
        world.trace("heal");
        this.#healAll();
        return false;
      case "crashContainer":
        return this.#crashContainer();
      case "weather":
        this.#toggleLossyLink();
        return true;
      case "stopAgent":
        if (live !== undefined && !live.life.isStopped) world.stopAgent(live, 1_000 + this.#rng.int(7_000));
        return live !== undefined;
      case "fillDisk":
        return this.#fillDisk();
      case "slowDisk":
        return this.#slowDisk();
      case "skewClock":
        return this.#skewClock();
      case "join":
        if (world.nodes.filter(({ isGone }) => !isGone).length >= this.#profile.nodesMax) return false;
        world.trace("join");
        await world.startAgent(world.addNode());
        return false;
      case "setBack":
        return this.#rollBackDisk();
      case "drain":
        if (live !== undefined) this.#setAvailability(live);
        return false;
      case "majority":
        return this.#loseMajority();
      case "leave":
      case "destroy":
        return this.#losePermanently(kind);
    }
  }

  /**
   * Drains, cordons or reopens `node`, by a request to a random node. The request is refused while some nodes
   * run a release without cordon and drain, or if `node` does not respond.
   */
  #setAvailability(node: SimulatedNode, availability = this.#pick(availabilities) ?? "open"): void {
    const agent = this.#pick(this.#world.live)?.agent;
    if (agent === undefined) return;
    this.#world.trace(`${node.name} is to be ${availability}`);
    agent.fleet.availabilities.set(node.name, availability).catch((error: unknown) => {
      this.#world.failures.push(`availability of ${node.name}: ${String(error)}`);
    });
  }

  async #bringBack(): Promise<void> {
    const node = this.#pick(this.#world.nodes.filter(({ agent, isGone }) => agent === undefined && !isGone));
    if (node !== undefined) await this.#world.startAgent(node);
  }

  #cut(): boolean {
    const { nodes, net } = this.#world;
    const one = this.#pickNode(nodes);
    const other = this.#pickNode(nodes);
    const kind = this.#rng.int(4);
    if (one === undefined || other === undefined || one === other) return false;
    this.#hasCuts = true;
    this.#world.trace(`cut ${["one way", "both ways", "isolate", "halves"][kind]} ${one.name} ${other.name}`);
    if (kind === 0) net.cutOneWay(one.id, other.id);
    else if (kind === 1) net.cut(one.id, other.id);
    else if (kind === 2) for (const node of nodes) if (node !== one) net.cut(one.id, node.id);
    if (kind !== 3) return true;
    const firstHalf = new Set(nodes.filter(() => this.#rng.int(2) === 0));
    for (const a of firstHalf) for (const b of nodes) if (!firstHalf.has(b)) net.cut(a.id, b.id);
    return true;
  }

  #healAll(): void {
    this.#hasCuts = false;
    this.#world.net.healAll();
  }

  #crashContainer(): boolean {
    const running = this.#pick(this.#world.running());
    const container = running?.node.machine
      .all()
      .find(
        ({ spec, status }) => status.phase === "running" && spec.labels["muster.promise"] === running.promise,
      );
    if (running === undefined || container === undefined) return false;
    this.#world.trace(`crash ${container.spec.id}`);
    running.node.machine.end(container.spec.id, 1);
    return true;
  }

  #toggleLossyLink(): void {
    const isBad = this.#rng.int(2) === 0;
    this.#world.trace(`weather ${isBad ? "bad" : "good"}`);
    const { link } = this.#world.options;
    const latencyMs = Math.max(lossyLink.latencyMs, link.latencyMs);
    this.#world.net.link = isBad ? { ...lossyLink, latencyMs } : link;
  }

  #fillDisk(): boolean {
    const node = this.#pickNode(this.#world.live);
    if (node === undefined) return false;
    const forMs = 1_000 + this.#rng.int(4_000);
    this.#world.trace(`disk of ${node.name} full for ${forMs}`);
    node.disk.isFull = true;
    const { clock } = this.#world;
    clock.at(clock.now() + forMs, () => (node.disk.isFull = false));
    return true;
  }

  #slowDisk(): boolean {
    const node = this.#pickNode(this.#world.live);
    if (node === undefined) return false;
    node.syncMs = this.#rng.int(2) === 0 ? [20, 200] : [0.3, 1.3];
    this.#world.trace(`disk of ${node.name} takes ${node.syncMs.join(" to ")} ms`);
    return true;
  }

  #skewClock(): boolean {
    const node = this.#pickNode(this.#world.nodes);
    if (node === undefined) return false;
    node.skewMs = this.#rng.int(2 * hourMs) - hourMs;
    this.#world.trace(`clock of ${node.name} is off by ${node.skewMs}`);
    return true;
  }

  #loseMajority(): boolean {
    const world = this.#world;
    const leading = world.live.flatMap(
      ({ agent }) => agent?.cohorts().filter(({ isSteward }) => isSteward) ?? [],
    );
    const voters = this.#pick(leading)?.status().voters ?? [];
    const lost = world.nodes.filter(({ id, isPowered }) => isPowered && voters.includes(id));
    const count = Math.floor(voters.length / 2) + 1;
    if (lost.length > 0) world.trace(`quorum loss among ${voters.length} voters`);
    for (const node of lost.slice(0, count)) {
      world.powerOff(node);
      const image = this.#images.get(node);
      // Roll back at most one disk. If most voters lose a change of the Raft membership, the old and the new
      // voters may each continue as a separate cohort.
      const isSpared = this.hasForgotten || this.#rng.int(2) === 0;
      if (this.#profile.hasOldDisks !== true || image === undefined || isSpared) continue;
      world.trace(`${node.name} will come back with an old disk`);
      node.disk.restore(image);
      this.hasForgotten = true;
    }
    if (this.#profile.hasOldDisks === true)
      this.#images = new Map(world.nodes.map((node) => [node, node.disk.image()]));
    return lost.length > 0;
  }

  /**
   * Removes a node permanently. Nodes are removed one at a time, and only while every cohort can replace the
   * chosen node.
   */
  #losePermanently(kind: "leave" | "destroy"): boolean {
    const world = this.#world;
    const staying = world.nodes.filter(({ isGone }) => !isGone);
    const node = this.#pickNode(staying);
    const now = world.clock.now();
    if (node === undefined || !this.#isCalm() || staying.length < 4 || now - this.#lastLossAt < restoreMs)
      return false;
    if (!this.#canSpare(node)) return false;
    // Machines behind NAT need a reachable machine, and are sure to know only the initial ones.
    const { behindNat, nodes } = world.options;
    const isRelay = ({ index }: SimulatedNode): boolean =>
      index <= nodes && behindNat?.includes(index) === false;
    if (isRelay(node) && staying.filter(isRelay).length === 1) return false;
    this.#lastLossAt = now;
    if (kind === "leave") world.leave(node);
    else world.destroy(node);
    return true;
  }

  /**
   * Rolls a node's disk back by some seconds. The node cannot count toward a quorum until it has caught up,
   * so only one node is rolled back at a time, and only while every cohort can spare that node.
   */
  #rollBackDisk(): boolean {
    const world = this.#world;
    const node = this.#pickNode(world.live);
    const now = world.clock.now();
    if (node === undefined || now - this.#lastLossAt < restoreMs) return false;
    if (!this.#isCalm() || !this.#canSpare(node)) return false;
    this.#lastLossAt = now;
    const image = node.disk.image();
    world.trace(`${node.name} will be set back to now`);
    world.clock.at(now + 1_000 + this.#rng.int(4_000), () => {
      if (this.#isOver || node.isGone || !this.#isCalm() || !this.#canSpare(node)) return;
      world.powerOff(node);
      this.#setBackAt = world.clock.now();
      world.trace(`${node.name} is set back`);
      node.disk.restore(image);
    });
    return true;
  }

  /** Returns whether all remaining nodes are up and connected. */
  #isCalm(): boolean {
    const staying = this.#world.nodes.filter(({ isGone }) => !isGone);
    return !this.#hasCuts && staying.every(({ agent, life }) => agent !== undefined && !life.isStopped);
  }

  #canSpare(node: SimulatedNode): boolean {
    const gone = new Set(this.#world.nodes.filter(({ isGone }) => isGone).map(({ id }) => id));
    const leading = new Set<string>();
    for (const other of this.#world.live)
      for (const group of other.agent?.cohorts() ?? []) {
        const { voters } = group.status();
        if (voters.some((id) => gone.has(id)) || voters.length < 3) return false;
        // A voter that has not received the cohort's state yet cannot make up for the loss of another voter.
        const holders = this.#world.live.filter(
          ({ id, agent }) =>
            voters.includes(id) &&
            agent?.cohorts().some((own) => own.id === group.id && own.state !== undefined),
        );
        if (holders.length < voters.length) return false;
        if (group.isSteward) leading.add(group.id);
      }
    // Without a leader, it is unknown which nodes a cohort needs.
    return (node.agent?.cohorts() ?? []).every(({ id }) => leading.has(id));
  }

  #pickNode(nodes: readonly SimulatedNode[]): SimulatedNode | undefined {
    return pickVictim(this.#world, this.#rng, nodes);
  }

  #pick<T>(items: readonly T[]): T | undefined {
    return items[this.#rng.int(Math.max(1, items.length))];
  }
}
