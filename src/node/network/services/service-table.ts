/**
 * Computes the load-balanced services of this node's overlay. Starts from the endpoints that each
 * deployment's cohort reports, and drops the replicas that this node already knows to be dead, unreachable or
 * not ready.
 */
import type { Instant } from "../../../core/machine.ts";
import { replicaAddress, serviceAddress } from "../../../model/network/address.ts";
import type { DeploymentEndpoints, ReplicaEndpoint } from "../../../model/network/endpoints.ts";
import { withoutLossy } from "../../../model/network/lossy-replicas.ts";
import type { DeploymentId, NodeId } from "../../../model/ids.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { Overlay, OverlayReplica, OverlayService, ServicePlace } from "../../../ports/overlay.ts";
import type { ClientWaits } from "../../endpoints/client-waits.ts";
import { isInBlock } from "../blocks/address-blocks.ts";
import type { OwnReplicas } from "../local-replicas.ts";
import type { PortTable } from "./port-table.ts";
import type { AliasTable } from "./alias-table.ts";
import { LostBackends, type LostBackendsPorts } from "./lost-backends.ts";
import { isDocument } from "../../../model/storage/document.ts";

export interface ServiceTablePorts extends LostBackendsPorts {
  readonly overlay: Pick<Overlay, "setService" | "removeService" | "closeConnections">;
  readonly aliases: Pick<AliasTable, "set" | "sync">;
  readonly clientWaits: Pick<ClientWaits, "update" | "remove">;
  readonly published: Pick<PortTable, "portsOf">;
  /** Returns whether a node is alive but unreachable from this node. */
  readonly isCutOff: (node: NodeId) => boolean;
  /** Returns whether this node avoids a node because of packet loss. */
  readonly isLossy: (node: NodeId) => boolean;
  /** Returns a node's block, or undefined if it has none. */
  readonly blockOf: (node: NodeId) => number | undefined;
  /** Returns a local replica if it is ready. Its cohort's report may be older, even from before a reboot. */
  readonly readyHere: OwnReplicas["findReady"];
  /** Returns whether the deployment has a ready local replica and runs one replica on every node. */
  readonly isEverywhere: (deployment: DeploymentId) => boolean;
}

export interface SyncedService extends OverlayService, ServicePlace {}

export class ServiceTable {
  readonly #ports: ServiceTablePorts;
  readonly #self: NodeId;
  readonly #fleetPrefix: string;
  readonly #lost: LostBackends;
  readonly #known = new Map<DeploymentId, DeploymentEndpoints>();
  readonly #synced = new Map<DeploymentId, SyncedService>();
  /**
   * Deployments with a replica whose IPv4 address is outside the block of the replica's node. The block's
   * owner may assign the same address to another replica.
   */
  readonly #outsideBlock = new Set<DeploymentId>();
  /** The deployments whose service may need an update. */
  #marked = new Set<DeploymentId>();

  constructor(
    ports: ServiceTablePorts,
    { self, fleetPrefix }: { readonly self: NodeId; readonly fleetPrefix: string },
  ) {
    this.#ports = ports;
    this.#self = self;
    this.#fleetPrefix = fleetPrefix;
    this.#lost = new LostBackends(ports, fleetPrefix);
  }

  /** When to call `sync` again, even if nothing changes. */
  get deadline(): Instant | undefined {
    return this.#lost.deadline;
  }

  /**
   * Sets a deployment's endpoints. Undefined means that the deployment was deleted, or that this node no
   * longer subscribes to its endpoints.
   */
  set(deployment: DeploymentId, endpoints: DeploymentEndpoints | undefined): void {
    this.#lost.endpointsChanged(this.#known.get(deployment), endpoints);
    if (endpoints === undefined) this.#known.delete(deployment);
    else this.#known.set(deployment, endpoints);
    this.#marked.add(deployment);
  }

  mark(deployments: Iterable<DeploymentId>): void {
    for (const deployment of deployments) this.#marked.add(deployment);
  }

  /** Schedules an update for the deployments that have a replica on any of these nodes. */
  markNodes(nodes: ReadonlySet<NodeId>): void {
    if (nodes.size === 0) return;
    this.#lost.nodesChanged(nodes);
    for (const { deployment, replicas, unready = [] } of this.#known.values())
      if ([...replicas, ...unready].some(({ node }) => nodes.has(node))) this.#marked.add(deployment);
  }

  /** Returns the service as it is configured in the overlay, but with its lossy replicas, which keep their names. */
  get(deployment: DeploymentId): SyncedService | undefined {
    return this.#synced.get(deployment);
  }

  all(): readonly SyncedService[] {
    return [...this.#synced.values()];
  }

  known(): readonly DeploymentId[] {
    return [...this.#known.keys()];
  }

  /** Returns the endpoints that the cohort last reported. */
  endpoints(deployment: DeploymentId): DeploymentEndpoints | undefined {
    return this.#known.get(deployment);
  }

  /**
   * Sends pending changes to the overlay. Deployments whose update fails are retried by the next call, and
   * the first error is thrown.
   */
  async sync(): Promise<void> {
    // Connections are closed first, because a replacement has the same IPv6 address.
    for (let lost = this.#lost.takeDue(); lost.length > 0; lost = this.#lost.takeDue())
      await this.#ports.overlay.closeConnections(lost);
    const marked = this.#marked.union(this.#marked.size === 0 ? this.#marked : this.#outsideBlock);
    this.#marked = new Set();
    const failures: unknown[] = [];
    const syncOne = (deployment: DeploymentId): Promise<void> =>
      this.#syncOne(deployment).catch((error: unknown) => {
        this.#marked.add(deployment);
        failures.push(error);
      });
    // A port's new owner goes first, so that the port stays open.
    const { gaining, other = [] } = Object.groupBy(marked, (one) =>
      this.#gainsPort(one) ? "gaining" : "other",
    );
    if (gaining !== undefined) await Promise.all(gaining.map(syncOne));
    await Promise.all(other.map(syncOne));
    const { aliases } = this.#ports;
    for (const deployment of marked)
      aliases.set(deployment, this.#known.get(deployment), this.#synced.get(deployment));
    await aliases.sync();
    if (failures.length > 0) throw failures[0];
  }

  #gainsPort(deployment: DeploymentId): boolean {
    const [endpoints, before] = [this.#known.get(deployment), this.#synced.get(deployment)];
    if (endpoints?.aliasMaps === undefined || before === undefined) return false;
    return this.#ports.published
      .portsOf(endpoints)
      .some(({ published }) => !before.ports.some((one) => one.published === published));
  }

  async #syncOne(deployment: DeploymentId): Promise<void> {
    const { overlay } = this.#ports;
    const endpoints = this.#known.get(deployment);
    if (endpoints === undefined) this.#ports.clientWaits.remove(deployment);
    const before = this.#synced.get(deployment);
    const service = endpoints && !isDocument(endpoints) ? this.#serviceOf(endpoints) : undefined;
    if (service === undefined || lacksAddresses(endpoints, service)) {
      if (before === undefined) return;
      await overlay.removeService(deployment);
      this.#synced.delete(deployment);
      return;
    }
    if (before !== undefined && isSame(before, service)) return;
    this.#synced.set(deployment, { ...service, ...(await overlay.setService(drainingLossy(service))) });
  }

  #serviceOf(endpoints: DeploymentEndpoints): OverlayService {
    const { deployment, namespace, name, replicas, allow, allowPorts, draining = [] } = endpoints;
    this.#outsideBlock.delete(deployment);
    const ports = this.#ports.published.portsOf(endpoints);
    const backends = this.#withinReach(replicas.flatMap((one) => this.#replicaOf(deployment, one) ?? []));
    const clientsWait = this.#ports.clientWaits.update(endpoints, backends.length);
    return {
      deployment,
      name: `${namespace}/${name}`,
      ipv6: serviceAddress(this.#fleetPrefix, deployment),
      replicas: backends,
      ...(clientsWait && { clientsWait }),
      ports,
      ...(this.#ports.isEverywhere(deployment) && areOnAllMachines(ports) ? { prefersOwn: true } : {}),
      ...omitUndefined({ allow, allowPorts, unready: this.#unreadyOf(endpoints) }),
      ...(draining.length === 0
        ? {}
        : { draining: draining.flatMap((one) => this.#drainingOf(deployment, one)) }),
    };
  }

  /** Returns the unready replicas on live nodes, including local ones that the cohort still reports as ready. */
  #unreadyOf({ deployment, replicas, unready }: DeploymentEndpoints): readonly OverlayReplica[] | undefined {
    if (unready === undefined) return undefined;
    const { isReached, readyHere } = this.#ports;
    const local = replicas.filter(
      ({ node, replica }) => node === this.#self && readyHere(deployment, replica) === undefined,
    );
    return [...unready, ...local]
      .filter(({ node }) => isReached(node))
      .flatMap((one) => this.#drainingOf(deployment, one));
  }

  /**
   * Returns a draining or unready replica in the overlay's format. Returns an empty list if the replica's address is
   * outside its node's block, because the address may belong to another replica by now.
   */
  #drainingOf(
    deployment: DeploymentId,
    { replica, node, network }: ReplicaEndpoint,
  ): readonly OverlayReplica[] {
    if (network === undefined || !isInBlock(network.ipv4, this.#ports.blockOf(node))) return [];
    return [
      { replica, node, ipv6: replicaAddress(this.#fleetPrefix, deployment, replica), ipv4: network.ipv4 },
    ];
  }

  /**
   * Omits the replicas on nodes that this node cannot reach. If that would omit every replica, keeps them
   * all, so that clients wait for the link to recover instead of being refused.
   */
  #withinReach(replicas: readonly OverlayReplica[]): readonly OverlayReplica[] {
    const reached = replicas.filter(({ node }) => !this.#ports.isCutOff(node));
    return reached.length === 0 ? replicas : reached;
  }

  #replicaOf(
    deployment: DeploymentId,
    { replica, node, network }: ReplicaEndpoint,
  ): OverlayReplica | undefined {
    const { isReached, readyHere, blockOf: blockOfNode } = this.#ports;
    const latest = node === this.#self ? readyHere(deployment, replica) : network;
    if (network === undefined || latest === undefined || !isReached(node)) return undefined;
    const { ipv4 = network.ipv4 } = latest;
    if (!isInBlock(ipv4, blockOfNode(node))) {
      this.#outsideBlock.add(deployment);
      if (this.#isReassigned(ipv4)) return undefined;
    }
    return {
      replica,
      node,
      ipv6: replicaAddress(this.#fleetPrefix, deployment, replica),
      ipv4,
      ...(this.#ports.isLossy(node) && { isLossy: true }),
    };
  }

  /**
   * Returns whether the node that owns the address's block has assigned the address to a replica. Two
   * replicas can have the same address after a block conflict, because the losing node's replicas keep their
   * addresses. A client must never be routed to the wrong replica.
   */
  #isReassigned(ipv4: string): boolean {
    const { blockOf: blockOfNode } = this.#ports;
    return [...this.#known.values()].some(({ replicas }) =>
      replicas.some((other) => other.network?.ipv4 === ipv4 && isInBlock(ipv4, blockOfNode(other.node))),
    );
  }
}

/**
 * Returns whether the replicas' addresses have not been reported yet. Old stored cohort state
 * lacks the addresses until the nodes report their replicas again. No service is set up during that
 * time, so a published port still goes to each node's local replica.
 */
function lacksAddresses(endpoints: DeploymentEndpoints | undefined, { replicas }: OverlayService): boolean {
  return replicas.length === 0 && endpoints?.replicas.some(({ network }) => network === undefined) === true;
}

/**
 * Returns whether all ports are published on every node. Clients of such ports choose a node themselves, so
 * the node should use its local replica: forwarding would only add a second point of failure. In contrast, a
 * port bound to one address sends all clients to one node, which must spread them over the replicas.
 */
function areOnAllMachines(ports: OverlayService["ports"]): boolean {
  return ports.length > 0 && ports.every(({ address }) => address === undefined);
}

/** Turns the avoided replicas into draining ones, so that open connections and direct clients still reach them. */
function drainingLossy(service: OverlayService): OverlayService {
  const replicas = withoutLossy(service.replicas);
  if (replicas.length === service.replicas.length) return service;
  const lossy = service.replicas.filter(({ isLossy }) => isLossy);
  return { ...service, replicas, draining: [...(service.draining ?? []), ...lossy] };
}

function isSame(synced: SyncedService, service: OverlayService): boolean {
  return JSON.stringify({ ...synced, ipv4: undefined }) === JSON.stringify(service);
}
