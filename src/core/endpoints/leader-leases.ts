/**
 * Tracks the deployment leaders from which this node receives endpoint updates. Each leader has a set of
 * deployments and a lease, which its heartbeats renew.
 */
import type { DeploymentId, NodeId } from "../../model/ids.ts";
import type { Instant } from "../machine.ts";
import type { EndpointsOptions } from "./options.ts";
import type { LiveNode } from "./protocol.ts";

interface Steward {
  readonly deployments: Set<DeploymentId>;
  receivedAt: Instant;
  /** Time since which the leader's node is suspect. Undefined while that node responds to probes. */
  suspectAt: Instant | undefined;
}

export class StewardLeases {
  readonly #self: NodeId;
  readonly #options: EndpointsOptions;
  readonly #all = new Map<NodeId, Steward>();
  #live: ReadonlyMap<NodeId, LiveNode> = new Map();

  constructor(self: NodeId, options: EndpointsOptions) {
    this.#self = self;
    this.#options = options;
  }

  deadline(): Instant {
    let earliest = Infinity;
    for (const [node, steward] of this.#all) earliest = Math.min(earliest, this.#expiryOf(node, steward));
    return earliest;
  }

  /** Renews a leader's lease on its heartbeat. */
  renew(node: NodeId, now: Instant): void {
    const steward = this.#all.get(node);
    if (steward !== undefined) steward.receivedAt = now;
  }

  nodes(): Iterable<NodeId> {
    return this.#all.keys();
  }

  deploymentsOf(node: NodeId): readonly DeploymentId[] {
    return [...(this.#all.get(node)?.deployments ?? [])];
  }

  add(node: NodeId, deployment: DeploymentId, now: Instant): void {
    let steward = this.#all.get(node);
    if (steward === undefined) {
      const suspectAt = this.#live.get(node)?.isSuspect === true ? now : undefined;
      this.#all.set(node, (steward = { deployments: new Set(), receivedAt: now, suspectAt }));
    }
    steward.deployments.add(deployment);
  }

  remove(node: NodeId, deployment: DeploymentId): void {
    const steward = this.#all.get(node);
    steward?.deployments.delete(deployment);
    if (steward?.deployments.size === 0) this.#all.delete(node);
  }

  /**
   * Returns the leaders that this change of the fleet's membership removed. A leader that was never listed as
   * live is kept, because its node may have just joined.
   */
  membersChanged(nodes: readonly LiveNode[], now: Instant): readonly NodeId[] {
    const before = this.#live;
    const live = (this.#live = new Map(nodes.map((node) => [node.id, node])));
    for (const [node, steward] of this.#all)
      steward.suspectAt = live.get(node)?.isSuspect === true ? (steward.suspectAt ?? now) : undefined;
    return [...this.#all.keys()].filter((node) => before.has(node) && !live.has(node));
  }

  /** Returns the leaders whose lease has expired. */
  expired(now: Instant): readonly NodeId[] {
    return [...this.#all]
      .filter(([node, steward]) => this.#expiryOf(node, steward) <= now)
      .map(([node]) => node);
  }

  #expiryOf(node: NodeId, { receivedAt, suspectAt }: Steward): Instant {
    if (node === this.#self) return Infinity;
    const { leaseMs, suspectMs } = this.#options;
    return Math.min(receivedAt + leaseMs, suspectAt === undefined ? Infinity : suspectAt + suspectMs);
  }
}
