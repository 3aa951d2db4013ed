/**
 * Tracks the deployment leaders from which this node receives endpoint updates. Each leader has a set of
 * deployments and a lease, which its heartbeats renew.
 */
import type { DeploymentId, NodeId } from "../../model/ids.ts";
import type { Instant } from "../machine.ts";
import type { EndpointsOptions } from "./options.ts";
import type { LiveNode } from "./protocol.ts";

interface Leader {
  readonly deployments: Set<DeploymentId>;
  receivedAt: Instant;
  /** Time since which the leader's node is suspect. Undefined while that node responds to probes. */
  suspectAt: Instant | undefined;
}

export class LeaderLeases {
  readonly #self: NodeId;
  readonly #options: EndpointsOptions;
  readonly #all = new Map<NodeId, Leader>();
  #live: ReadonlyMap<NodeId, LiveNode> = new Map();

  constructor(self: NodeId, options: EndpointsOptions) {
    this.#self = self;
    this.#options = options;
  }

  deadline(): Instant {
    let earliest = Infinity;
    for (const [node, leader] of this.#all) earliest = Math.min(earliest, this.#expiryOf(node, leader));
    return earliest;
  }

  /** Renews a leader's lease on its heartbeat. */
  renew(node: NodeId, now: Instant): void {
    const leader = this.#all.get(node);
    if (leader !== undefined) leader.receivedAt = now;
  }

  nodes(): Iterable<NodeId> {
    return this.#all.keys();
  }

  deploymentsOf(node: NodeId): readonly DeploymentId[] {
    return [...(this.#all.get(node)?.deployments ?? [])];
  }

  add(node: NodeId, deployment: DeploymentId, now: Instant): void {
    let leader = this.#all.get(node);
    if (leader === undefined) {
      const suspectAt = this.#live.get(node)?.isSuspect === true ? now : undefined;
      this.#all.set(node, (leader = { deployments: new Set(), receivedAt: now, suspectAt }));
    }
    leader.deployments.add(deployment);
  }

  remove(node: NodeId, deployment: DeploymentId): void {
    const leader = this.#all.get(node);
    leader?.deployments.delete(deployment);
    if (leader?.deployments.size === 0) this.#all.delete(node);
  }

  /**
   * Returns the leaders that this change of the fleet's membership removed. A leader that was never listed as
   * live is kept, because its node may have just joined.
   */
  membersChanged(nodes: readonly LiveNode[], now: Instant): readonly NodeId[] {
    const before = this.#live;
    const live = (this.#live = new Map(nodes.map((node) => [node.id, node])));
    for (const [node, leader] of this.#all)
      leader.suspectAt = live.get(node)?.isSuspect === true ? (leader.suspectAt ?? now) : undefined;
    return [...this.#all.keys()].filter((node) => before.has(node) && !live.has(node));
  }

  /** Returns the leaders whose lease has expired. */
  expired(now: Instant): readonly NodeId[] {
    return [...this.#all]
      .filter(([node, leader]) => this.#expiryOf(node, leader) <= now)
      .map(([node]) => node);
  }

  #expiryOf(node: NodeId, { receivedAt, suspectAt }: Leader): Instant {
    if (node === this.#self) return Infinity;
    const { leaseMs, suspectMs } = this.#options;
    return Math.min(receivedAt + leaseMs, suspectAt === undefined ? Infinity : suspectAt + suspectMs);
  }
}
