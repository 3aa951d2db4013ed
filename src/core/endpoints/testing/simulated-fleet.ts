/**
 * A simulation of one `EndpointsMachine` per node, on a lossy network in virtual time. A cohort runs no Raft:
 * it is one shared object that holds the committed state.
 */
import { assert, defined } from "../../../model/assert.ts";
import type { CohortRecord } from "../../../model/cohort/cohort-record.ts";
import type { ReplicaEndpoint } from "../../../model/network/endpoints.ts";
import { deploymentOf, groupIdOf, type DeploymentId, type GroupId, type NodeId } from "../../../model/ids.ts";
import { createRng, type Rng } from "../../rng.ts";
import { EndpointsMachine } from "../machine.ts";
import { endpointsDefaults } from "../options.ts";
import {
  fullUpdateOf,
  type EndpointsEffect,
  type EndpointsInput,
  type EndpointsMessage,
  type Listing,
} from "../protocol.ts";

export interface Node {
  readonly id: NodeId;
  machine: EndpointsMachine;
  life: number;
  isUp: boolean;
  /** True if the node is partitioned from all others. */
  isCut: boolean;
  readonly wanted: Set<DeploymentId>;
  /** The routes that the node has applied, by deployment. */
  readonly routes: Map<DeploymentId, readonly ReplicaEndpoint[]>;
  timerAt: number;
}

export interface Cohort {
  readonly deployment: DeploymentId;
  epoch: number;
  group: GroupId;
  index: number;
  isPublic: boolean;
  isOver: boolean;
  leader: Node | undefined;
  /** The node that the cohort's voters believe to be the leader. */
  knownLeader: Node | undefined;
  readonly voters: readonly Node[];
  readonly replicas: Map<number, ReplicaEndpoint>;
  /** The removal time of each removed endpoint. */
  readonly gone: Map<string, number>;
}

export const keyOf = ({ replica, node, network }: ReplicaEndpoint): string =>
  `${replica}@${node}:${network?.ipv4}`;

export class SimulatedFleet {
  readonly rng: Rng;
  readonly nodes: readonly Node[];
  readonly cohorts: Cohort[] = [];
  now = 0;
  lossShare = 0;
  /** If true, some messages are delivered out of order. */
  reorders = false;
  /** Probability that a node sees another node as suspect. */
  suspicion = 0;
  /** If true, a cohort that loses its leader elects a new one. */
  elects = true;
  /** If true, changes occasionally publish or unpublish a port. */
  changesPorts = true;
  messages = 0;
  readonly settled = new Map<number, readonly NodeId[]>();
  #queue: { readonly at: number; readonly order: number; readonly run: () => void }[] = [];
  #order = 0;
  #waits = 0;
  #addresses = 0;
  readonly #lastArrival = new Map<string, number>();

  constructor(seed: number, nodes: number, cohorts: number) {
    this.rng = createRng(seed);
    this.nodes = Array.from({ length: nodes }, () => this.#makeNode());
    this.announce();
    for (let index = 0; index < cohorts; index++) this.cohorts.push(this.#makeCohort(index));
  }

  any<T>(items: readonly T[]): T {
    return defined(items[this.rng.int(items.length)], "a random item");
  }

  feed(node: Node, input: EndpointsInput): void {
    if (!node.isUp) return;
    this.#execute(node, node.machine.step(input, this.now));
    this.#arm(node);
  }

  run(milliseconds: number): void {
    const end = this.now + milliseconds;
    for (;;) {
      this.#queue.sort((a, b) => a.at - b.at || a.order - b.order);
      const next = this.#queue[0];
      if (next === undefined || next.at > end) break;
      this.#queue.shift();
      this.now = Math.max(this.now, next.at);
      next.run();
    }
    this.now = end;
  }

  after(milliseconds: number, run: () => void): void {
    this.#order += 1;
    this.#queue.push({ at: this.now + milliseconds, order: this.#order, run });
  }

  /** Delivers the list of live nodes to every node, each after a random delay. */
  announce(): void {
    for (const node of this.nodes) {
      const { life } = node;
      this.after(this.rng.int(900), () => {
        if (life !== node.life) return;
        const seen = this.nodes.filter(
          (other) => other === node || (other.isUp && !other.isCut && !node.isCut),
        );
        const nodes = seen.map(({ id }) => ({
          id,
          isSuspect: this.rng.next() < this.suspicion && id !== node.id,
        }));
        this.feed(node, { kind: "members", nodes });
      });
    }
  }

  restart(node: Node): void {
    if (node.isUp) return;
    node.life += 1;
    node.isUp = true;
    node.machine = this.#machine(node.id);
    node.routes.clear();
    this.announce();
    for (const deployment of node.wanted) this.feed(node, { kind: "follow", deployment });
  }

  stop(node: Node): void {
    node.isUp = false;
    node.life += 1;
    for (const cohort of this.cohorts) if (cohort.leader === node) this.elect(cohort);
  }

  /** Runs an election, which the previous leader may win again. */
  elect(cohort: Cohort): void {
    cohort.leader = undefined;
    this.after(200 + this.rng.int(800), () => {
      if (cohort.leader !== undefined || !this.elects) return;
      const able = cohort.voters.filter(({ isUp, isCut }) => isUp && !isCut);
      if (able.length === 0) return this.elect(cohort);
      const leader = this.any(able);
      cohort.leader = cohort.knownLeader = leader;
      cohort.index += 1;
      for (const voter of cohort.voters) if (voter !== leader) this.#depose(voter, cohort);
      this.publish(cohort);
    });
  }

  /** Notifies a voter that it does not lead. A partitioned voter notices after a delay. */
  #depose(voter: Node, cohort: Cohort): void {
    const { group, leader } = cohort;
    this.after(voter.isCut ? this.rng.int(1_000) : 0, () => {
      if (cohort.leader === voter && cohort.group === group) return;
      const known = voter.isCut || leader === undefined ? {} : { steward: leader.id };
      this.feed(voter, { kind: "led", group, ...known });
    });
  }

  publish(cohort: Cohort): void {
    const listing = { ...listingOf(cohort), isNewlyCreated: cohort.index === 1 };
    if (cohort.leader !== undefined) this.feed(cohort.leader, { kind: "leading", listings: [listing] });
  }

  /**
   * Adds or removes a random replica. Like a real commit, this needs a leader that reaches the other voters.
   */
  change(cohort: Cohort): void {
    const { leader, replicas } = cohort;
    if (leader === undefined || leader.isCut || cohort.isOver) return;
    cohort.index += 1 + this.rng.int(3);
    const replica = this.rng.int(6);
    const before = replicas.get(replica);
    if (before === undefined) replicas.set(replica, this.#endpoint(replica));
    else {
      cohort.gone.set(keyOf(before), this.now);
      replicas.delete(replica);
    }
    if (this.changesPorts && this.rng.int(12) === 0) cohort.isPublic = !cohort.isPublic;
    this.publish(cohort);
  }

  /** Deletes the deployment and creates it again after a delay. */
  renew(cohort: Cohort): void {
    if (cohort.leader === undefined || cohort.leader.isCut || cohort.isOver) return;
    cohort.index += 1;
    cohort.isOver = true;
    for (const endpoint of cohort.replicas.values()) cohort.gone.set(keyOf(endpoint), this.now);
    cohort.replicas.clear();
    this.publish(cohort);
    this.after(3_000 + this.rng.int(5_000), () => {
      for (const voter of cohort.voters) this.feed(voter, { kind: "led", group: cohort.group });
      cohort.epoch += 1;
      cohort.group = groupIdOf(cohort.deployment, cohort.epoch, "00000000");
      cohort.index = 1;
      cohort.isOver = false;
      this.publish(cohort);
    });
  }

  /**
   * Makes the leader wait until the nodes ack the cohort's current endpoints. Returns the key under which
   * `settled` will list the nodes that did not ack in time.
   */
  settle(cohort: Cohort, timeoutMs: number): number {
    const wait = ++this.#waits;
    const { leader, group } = cohort;
    if (leader !== undefined) this.feed(leader, { kind: "settle", wait, group, until: this.now + timeoutMs });
    return wait;
  }

  #makeNode(): Node {
    const id = Array.from({ length: 32 }, () => this.rng.int(16).toString(16)).join("");
    const state = { life: 0, isUp: true, isCut: false, timerAt: Infinity };
    return { id, machine: this.#machine(id), ...state, wanted: new Set(), routes: new Map() };
  }

  #machine(self: NodeId): EndpointsMachine {
    return new EndpointsMachine({ self, rng: createRng(this.rng.int(2 ** 31)) }, endpointsDefaults);
  }

  #makeCohort(number: number): Cohort {
    const deployment = number.toString(16).padStart(32, "0");
    const voters = this.nodes.filter((_, index) => (index + number) % this.nodes.length < 3);
    const cohort: Cohort = {
      ...{ deployment, epoch: 1, group: groupIdOf(deployment, 1, "00000000"), index: 1 },
      ...{
        isPublic: this.rng.int(2) === 0,
        isOver: false,
        leader: voters[0],
        knownLeader: voters[0],
        voters,
      },
      ...{ replicas: new Map(), gone: new Map() },
    };
    this.publish(cohort);
    return cohort;
  }

  /** Returns an endpoint with a unique address, so that removed endpoints can be recognized. */
  #endpoint(replica: number): ReplicaEndpoint {
    this.#addresses += 1;
    return { replica, node: this.any(this.nodes).id, network: { ipv4: `10.0.0.${this.#addresses}` } };
  }

  #arm(node: Node): void {
    const deadline = node.machine.deadline();
    if (deadline === undefined || deadline === node.timerAt) return;
    node.timerAt = deadline;
    const { life } = node;
    this.after(Math.max(0, deadline - this.now), () => {
      if (life !== node.life || node.timerAt !== deadline) return;
      node.timerAt = Infinity;
      this.feed(node, { kind: "timeout" });
    });
  }

  #execute(node: Node, effects: readonly EndpointsEffect[]): void {
    for (const effect of effects) {
      if (effect.kind === "send") for (const to of effect.to) this.#send(node, to, effect.message);
      else if (effect.kind === "find") this.#find(node, effect.deployment);
      else if (effect.kind === "refer") this.#refer(node, effect.to, effect.group);
      else if (effect.kind === "settled") this.settled.set(effect.wait, effect.late);
      else if (effect.kind === "changed") this.#take(node, effect);
    }
  }

  #take(node: Node, { deployment, pendingAck }: Extract<EndpointsEffect, { kind: "changed" }>): void {
    const { life } = node;
    this.after(this.rng.int(5), () => {
      if (life !== node.life) return;
      node.routes.set(deployment, node.machine.current(deployment)?.endpoints?.replicas ?? []);
      if (pendingAck !== undefined) this.feed(node, { kind: "taken", pendingAck });
    });
  }

  #send(from: Node, id: NodeId, message: EndpointsMessage): void {
    const to = defined(
      this.nodes.find((node) => node.id === id),
      "a receiver",
    );
    this.messages += from === to ? 0 : 1;
    const { life } = to;
    if (from !== to && this.rng.next() < this.lossShare) return;
    const link = `${from.id} ${id}`;
    const arrival = this.now + (from === to ? 0 : 0.2 + this.rng.next() * 5);
    const isOvertaking = this.reorders && this.rng.int(10) === 0;
    const at = isOvertaking ? arrival : Math.max(arrival, this.#lastArrival.get(link) ?? 0);
    this.#lastArrival.set(link, at);
    this.after(at - this.now, () => {
      if (life !== to.life || (from !== to && (from.isCut || to.isCut))) return;
      this.feed(to, { kind: "message", from: from.id, message });
    });
  }

  #find(node: Node, deployment: DeploymentId): void {
    const cohort = this.#of(deployment);
    this.after(1 + this.rng.int(20), () => {
      const record = node.isCut ? undefined : cohortRecordOf(cohort);
      this.feed(node, { kind: "found", deployment, record });
    });
  }

  /**
   * Sends a non-leader's reply (`hearsay`). If the sender is a voter, the reply includes the cohort's
   * endpoints and the leader's ID.
   */
  #refer(node: Node, to: NodeId, group: GroupId): void {
    const cohort = this.#of(deploymentOf(group));
    const leader = cohort.knownLeader?.id;
    const isMember = cohort.group === group && cohort.voters.includes(node);
    this.#send(node, to, {
      kind: "hearsay",
      group,
      ...(isMember ? { piece: fullUpdateOf(listingOf(cohort)) } : {}),
      ...(isMember && leader !== undefined ? { steward: leader } : {}),
    });
  }

  #of(deployment: DeploymentId): Cohort {
    return defined(
      this.cohorts.find((cohort) => cohort.deployment === deployment),
      "the deployment's cohort",
    );
  }
}

export function listingOf(cohort: Cohort): Listing {
  const { deployment, epoch, group, index, isPublic, isOver, replicas, voters } = cohort;
  const founder = defined(voters[0], "a founder").id;
  assert(!isOver || replicas.size === 0, "a deleted deployment has no replicas");
  const ports = [{ container: 80, protocol: "tcp" as const, ...(isPublic ? { published: 80 } : {}) }];
  return {
    endpoints: {
      ...{ deployment, namespace: "default", name: deployment.slice(-4), epoch, group, index },
      ...{ declaredMs: 0, ports, replicas: [...replicas.values()].sort((a, b) => a.replica - b.replica) },
    },
    founder,
    isOver,
  };
}

function cohortRecordOf(cohort: Cohort): CohortRecord {
  const { deployment, epoch, group, isOver, voters } = cohort;
  const ids = voters.map(({ id }) => id);
  return {
    ...{ deployment, namespace: "default", name: deployment.slice(-4), group, epoch, version: 1 },
    ...{ founder: defined(ids[0], "a founder"), voters: ids, deleted: isOver },
  };
}
