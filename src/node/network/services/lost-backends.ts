/**
 * Decides when to close the connections to a replica on a dead node. A client that awaits a reply sends nothing,
 * and would never get an error. A node can be declared dead by mistake, so the replica's cohort must also have
 * removed the replica, and the node must stay dead for a grace period.
 */
import type { Instant } from "../../../core/machine.ts";
import type { DeploymentId, NodeId } from "../../../model/ids.ts";
import { replicaAddress } from "../../../model/network/address.ts";
import type { DeploymentEndpoints } from "../../../model/network/endpoints.ts";
import type { Clock } from "../../../ports/clock.ts";

/** Ends at about the time when the lease of an exclusive replica expires. */
export const deadGraceMs = 10_000;
/** How long a removed replica on a live node is remembered. Its leader may notice a death before this node does. */
const retentionMs = 60_000;

export interface LostBackendsPorts {
  readonly clock: Pick<Clock, "now">;
  /** Returns whether a node, including this one, is part of the overlay and is not dead. */
  readonly isReached: (node: NodeId) => boolean;
}

interface RemovedAddress {
  readonly deployment: DeploymentId | undefined;
  readonly node: NodeId;
  readonly removedAt: Instant;
  /** Zero once a failover has fenced the replica, which can then commit nothing even if its node returns. */
  graceMs: number;
  /**
   * A replica on another node now has the address, as a replacement has its slot's IPv6 address. The old
   * connections cannot continue, and must be closed before there are new ones.
   */
  isReassigned: boolean;
}

export class LostBackends {
  readonly #ports: LostBackendsPorts;
  readonly #fleetPrefix: string;
  readonly #startedAt: Instant;
  readonly #removed = new Map<string, RemovedAddress>();
  readonly #deadSince = new Map<NodeId, Instant>();
  #deadline: Instant | undefined;

  constructor(ports: LostBackendsPorts, fleetPrefix: string) {
    this.#ports = ports;
    this.#fleetPrefix = fleetPrefix;
    this.#startedAt = ports.clock.now();
  }

  /** When to call `takeDue` again, even if nothing changes. */
  get deadline(): Instant | undefined {
    return this.#deadline;
  }

  endpointsChanged(before: DeploymentEndpoints | undefined, after: DeploymentEndpoints | undefined): void {
    const removedAt = this.#ports.clock.now();
    const graceMs = after?.failover === undefined ? deadGraceMs : 0;
    for (const [address, node] of this.#addressesOf(before))
      if (!this.#removed.has(address))
        this.#removed.set(address, {
          deployment: before?.deployment,
          node,
          removedAt,
          graceMs,
          isReassigned: false,
        });
    for (const [address, node] of this.#addressesOf(after)) {
      const removed = this.#removed.get(address);
      if (removed?.node === node) this.#removed.delete(address);
      else if (removed !== undefined) removed.isReassigned = true;
    }
    if (after?.followsVolume !== true) return;
    for (const removed of this.#removed.values())
      if (removed.deployment === after.deployment && after.replicas.some(({ node }) => node !== removed.node))
        removed.graceMs = 0;
  }

  nodesChanged(nodes: ReadonlySet<NodeId>): void {
    const { clock, isReached } = this.#ports;
    for (const [node, since] of this.#deadSince)
      if (isReached(node) || clock.now() > since + retentionMs) this.#deadSince.delete(node);
    for (const node of nodes)
      if (!isReached(node) && !this.#deadSince.has(node)) this.#deadSince.set(node, clock.now());
  }

  /** Returns the addresses whose connections must be closed now, each only once. */
  takeDue(): readonly string[] {
    const now = this.#ports.clock.now();
    const due: string[] = [];
    this.#deadline = undefined;
    for (const [address, { node, removedAt, graceMs, isReassigned }] of this.#removed) {
      const dueAt = (this.#deadSince.get(node) ?? this.#startedAt) + graceMs;
      if (this.#ports.isReached(node)) {
        if (isReassigned || now > removedAt + retentionMs) this.#removed.delete(address);
      } else if (isReassigned || now >= dueAt) {
        this.#removed.delete(address);
        due.push(address);
      } else this.#deadline = Math.min(dueAt, this.#deadline ?? Infinity);
    }
    return due;
  }

  *#addressesOf(endpoints: DeploymentEndpoints | undefined): Generator<readonly [string, NodeId], void> {
    if (endpoints === undefined) return;
    const { deployment, replicas, unready = [], draining = [] } = endpoints;
    for (const { replica, node, network } of [...replicas, ...unready, ...draining]) {
      if (network === undefined) continue;
      yield [network.ipv4, node];
      yield [replicaAddress(this.#fleetPrefix, deployment, replica), node];
    }
  }
}
