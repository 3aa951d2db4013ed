/**
 * The overlay network between machines: a tunnel to the replicas of other nodes, and a load balancer for
 * services.
 *
 * The overlay's kernel objects are in the fabric namespace, except one link and a few routes and nftables
 * tables. The host firewall therefore sees only external traffic. The fabric's periodic repair loop
 * (`Upkeep`) also repairs the overlay.
 */
import { join } from "node:path";
import { errorMessage } from "../../../model/error-message.ts";
import { machineIpv4, nodeAddress } from "../../../model/network/address.ts";
import { defined } from "../../../model/assert.ts";
import type { DeploymentId, DeploymentName } from "../../../model/ids.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { Logger } from "../../../ports/logger.ts";
import type {
  OtherBlocks,
  Overlay,
  OverlayAlias,
  OverlayPeer,
  OverlayPlace,
  OverlayReplica,
  OverlayService,
  OverlayView,
  ServicePlace,
  WireguardEndpoints,
} from "../../../ports/overlay.ts";
import type { PacketTraceRequest, PacketStep } from "../../../ports/overlay.ts";
import { OffloadWorkaround } from "./offload-workaround.ts";
import { uplink } from "./fabric-table.ts";
import type { ManagedFabric } from "./managed-fabric.ts";
import { LingeringReplicas } from "./endpoints/lingering-replicas.ts";
import { heldAddresses } from "../../../linux/network/routing.ts";
import { repairEach } from "./repair-steps.ts";
import { dropTable } from "./nft-table.ts";
import { interfacePrefix, tableName, wireguardLink } from "./kernel-names.ts";
import { Gate, removeGate } from "./rules/gate.ts";
import { NamespaceRules } from "./rules/namespace-rules.ts";
import { Balancer, serviceRanges } from "./services/balancer.ts";
import { LostConnections } from "./services/close-connections.ts";
import { PacketTrace } from "./trace/packet-trace.ts";
import { Tunnel, tunnelDefaults } from "./tunnel/tunnel.ts";

export interface HostOverlayPorts {
  readonly clock: Clock;
  readonly log: Logger;
  readonly fabric: ManagedFabric;
}

export interface HostOverlayOptions {
  /** Identifies the agent on this machine. Must equal `HostFabricOptions.key`. */
  readonly key: string;
  /** State directory, used by this overlay only. */
  readonly statePath: string;
  /** UDP port, the same on all machines of a fleet. */
  readonly port: number;
  /** See `WireguardOptions.use`. The peers determine which paths may be plain. */
  readonly encryption: "auto" | "on" | "off";
  /** IPv4 range for service addresses. If undefined, the node chooses one. */
  readonly serviceRange?: string | undefined;
}

export const hostOverlayDefaults = { port: tunnelDefaults.port, encryption: "auto" } as const;

const noOtherBlocks: OtherBlocks = { absent: [], overlapping: [] };

interface Parts {
  readonly tunnel: Tunnel;
  readonly balancer: Balancer;
  readonly rules: NamespaceRules;
  readonly gate: Gate;
  readonly offload: OffloadWorkaround;
  /** Generation of the fabric namespace in which these parts opened their sockets. */
  readonly space: number;
}

export class HostOverlay implements Overlay {
  readonly #ports: HostOverlayPorts;
  readonly #options: HostOverlayOptions;
  readonly #services = new Map<DeploymentId, OverlayService>();
  readonly #aliases = new Map<string, OverlayAlias>();
  readonly #lingering: LingeringReplicas;
  readonly #lost = new LostConnections();
  #parts: Parts | undefined;
  #place: OverlayPlace | undefined;
  #peers: readonly OverlayPeer[] = [];
  #otherBlocks = noOtherBlocks;
  #networkIds: ReadonlyMap<string, number> | undefined;
  #openNamespaces: readonly string[] | undefined;
  #privateDeployments: readonly DeploymentName[] = [];
  /** Until `setPeers` is called, the host keeps the routes that the previous agent run installed. */
  #arePeersSet = false;
  /** Suppresses repairs during `join`, when missing parts are expected. */
  #isJoining = false;
  /** True if the fabric was recreated and its configuration is not fully reapplied yet. */
  #needsReapply = false;
  #isSettled = false;
  #problem: string | undefined;
  #pathsChanged = (): void => {};

  constructor(ports: HostOverlayPorts, options: HostOverlayOptions) {
    this.#ports = ports;
    this.#options = options;
    this.#lingering = new LingeringReplicas(ports);
    ports.fabric.register({
      repair: () => this.#repair(),
      mtuBytes: () => this.#parts?.tunnel.state().mtuBytes,
      replicasChanged: async () => this.#parts?.rules.setLocalReplicas(ports.fabric.records),
      applyAccess: async () => this.#parts?.balancer.applyAccess(),
      close: (isLast) => this.#close(isLast),
    });
  }

  async join(place: OverlayPlace): Promise<void> {
    this.#place = place;
    const { balancer, gate, rules, tunnel } = await this.#configureFabric();
    const { node, fleetPrefix, block } = place;
    const { link } = this.#ports.fabric.kernel().veth;
    this.#isJoining = true;
    try {
      if (this.#networkIds !== undefined) await rules.setNetworkIds(this.#networkIds);
      if (this.#openNamespaces !== undefined) await rules.setOpenNamespaces(this.#openNamespaces);
      await rules.setPrivateDeployments(this.#privateDeployments);
      await rules.write(this.#ports.fabric.records);
      await gate.open();
      await balancer.join({ node, fleetPrefix, link, ipv4: machineIpv4(block) });
      await this.#joinTunnel(tunnel, place);
    } finally {
      this.#isJoining = false;
    }
  }

  async setPeers(peers: readonly OverlayPeer[], blocks = noOtherBlocks): Promise<void> {
    const before = new Set(this.#peers.map(({ node }) => node));
    this.#peers = peers;
    this.#lost.invalidate();
    this.#otherBlocks = blocks;
    this.#arePeersSet = true;
    const { tunnel, balancer } = await this.#configureFabric();
    const gone = before.difference(new Set(peers.map(({ node }) => node)));
    await balancer.abandon(this.#lingering.all().filter(({ node }) => gone.has(node)));
    if (this.#problem === undefined) await tunnel.setPeers(peers, blocks.absent);
  }

  async setService(service: OverlayService): Promise<ServicePlace> {
    const { deployment, replicas, unready = [], draining = [] } = service;
    this.#lost.invalidate([...replicas, ...unready, ...draining].flatMap(({ ipv4, ipv6 }) => [ipv4, ipv6]));
    const before = this.#services.get(deployment)?.replicas ?? [];
    this.#services.set(deployment, service);
    // A replica must be routable before the balancer sends it connections, and for a while after the balancer
    // has dropped it.
    this.#linger(deployment, before);
    const { balancer, rules } = this.#joined();
    await rules.setService(service);
    return balancer.setService(service);
  }

  async removeService(deployment: DeploymentId): Promise<void> {
    const before = this.#services.get(deployment)?.replicas ?? [];
    this.#services.delete(deployment);
    const { balancer, rules } = this.#joined();
    await balancer.removeService(deployment);
    await rules.removeService(deployment);
    this.#linger(deployment, before);
  }

  async setAlias(alias: OverlayAlias): Promise<ServicePlace> {
    this.#aliases.set(alias.id, alias);
    return this.#joined().balancer.setAlias(alias);
  }

  async removeAlias(id: string): Promise<void> {
    this.#aliases.delete(id);
    await this.#joined().balancer.removeAlias(id);
  }

  async closeConnections(addresses: readonly string[]): Promise<void> {
    const { clock, log, fabric } = this.#ports;
    const unreachable = (): readonly string[] => {
      const reached = new Set([this.#place, ...this.#peers].map((one) => one?.node));
      return this.#lingering.all().flatMap(({ node, ipv4, ipv6 }) => (reached.has(node) ? [] : [ipv4, ipv6]));
    };
    try {
      const ports = { clock, log, kernel: fabric.kernel(), records: fabric.records, unreachable };
      await this.#lost.close(ports, addresses);
    } catch (error) {
      log.warn("could not close the connections to lost replicas", { detail: errorMessage(error) });
    }
  }

  serviceNetwork(): string | undefined {
    return this.#parts?.balancer.range;
  }

  async setNetworkIds(ids: ReadonlyMap<string, number>): Promise<void> {
    this.#networkIds = ids;
    await this.#parts?.rules.setNetworkIds(ids);
  }

  async setOpenNamespaces(namespaces: readonly string[]): Promise<void> {
    this.#openNamespaces = namespaces;
    await this.#parts?.rules.setOpenNamespaces(namespaces);
  }

  async setPrivateDeployments(deployments: readonly DeploymentName[]): Promise<void> {
    this.#privateDeployments = deployments;
    await this.#parts?.rules.setPrivateDeployments(deployments);
  }

  async setDeadBlocks(blocks: readonly string[]): Promise<void> {
    await this.#joined().balancer.setDeadBlocks(blocks);
  }

  async settled(): Promise<void> {
    this.#isSettled = true;
    const { balancer, rules, tunnel } = this.#joined();
    if (this.#problem === undefined) tunnel.settled();
    await Promise.all([balancer.settled(), rules.settled()]);
  }

  async view(): Promise<OverlayView> {
    const state = this.#parts?.tunnel.state();
    const { repairs } = this.#ports.fabric.upkeep;
    return {
      ...omitUndefined({ problem: this.#problem }),
      problems: state?.problems ?? [],
      paths: state?.paths ?? [],
      encryption: state?.encryption ?? "none",
      plain: state?.plain ?? [],
      ...(state?.key === undefined ? {} : { key: state.key }),
      mtuBytes: state?.mtuBytes ?? 0,
      repairs,
      firewall:
        state === undefined ? [] : this.#ports.fabric.kernel().packetFilter.stoppingChains(interfacePrefix),
    };
  }

  async wireguardKey(): Promise<string | undefined> {
    return this.#parts?.tunnel.key;
  }

  async wireguardEndpoints(): Promise<WireguardEndpoints> {
    return (await this.#parts?.tunnel.wireguardEndpoints()) ?? { port: undefined, learned: new Map() };
  }

  watchPaths(changed: () => void): void {
    this.#pathsChanged = changed;
  }

  async measure(): Promise<void> {
    await this.#parts?.tunnel.measure();
  }

  async trace(request: PacketTraceRequest): Promise<readonly PacketStep[]> {
    const { clock, fabric } = this.#ports;
    const { tunnel, balancer } = this.#joined();
    const place = defined(this.#place, "the node's overlay configuration");
    const ports = { ...place, clock, kernel: fabric.kernel(), tunnel, balancer, problem: this.#problem };
    return new PacketTrace(ports).follow(request);
  }

  within<T>(open: () => T): T {
    return this.#ports.fabric.kernel().space.within(open);
  }

  async leave(): Promise<void> {
    const { fabric } = this.#ports;
    if (!fabric.isInOverlay) return;
    this.#place = undefined;
    // Remove each part explicitly, because the fabric namespace stays while the node has a replica.
    await this.#parts?.tunnel.remove();
    await this.#parts?.balancer.remove();
    await this.#parts?.gate.remove();
    await this.#parts?.rules.remove();
    await this.#release();
    const { routing } = fabric.kernel().space;
    if (routing !== undefined) removeGate(routing);
    // Also drop the host tables of a previous agent run. Tables in the fabric disappear with the namespace.
    const { tunnel, services } = this.#tables;
    await fabric.kernel().machineSide.runNft([tunnel, services].map(dropTable).join("\n"));
    await fabric.settle(undefined);
  }

  /**
   * Called when the agent stops. The overlay's kernel state stays in place, unless the node has no replicas
   * (`isLast`) and no services, and cannot be a relay.
   */
  async #close(isLast: boolean): Promise<void> {
    const mayRelay = this.#peers.filter(({ nat }) => nat === "remote").length > 1;
    if (isLast && this.#services.size === 0 && !mayRelay) await this.leave();
    await this.#release();
  }

  async #release(): Promise<void> {
    const parts = this.#parts;
    this.#parts = undefined;
    parts?.balancer.close();
    parts?.gate.close();
    parts?.rules.close();
    parts?.tunnel.close();
    await parts?.offload.close();
  }

  get #tables(): Readonly<Record<"tunnel" | "services" | "rules" | "gate", string>> {
    const own = tableName(this.#options.key);
    return {
      tunnel: `${own}-tunnel`,
      services: `${own}-services`,
      rules: `${own}-rules`,
      gate: `${own}-gate`,
    };
  }

  #open(): Parts {
    const { clock, log, fabric } = this.#ports;
    const { machine, machineSide, packetFilter, space } = fabric.kernel();
    const { port, statePath, encryption, key } = this.#options;
    return {
      space: space.number,
      offload: new OffloadWorkaround({ clock, log, within: (open) => space.within(open) }),
      tunnel: new Tunnel(
        { clock, log, machine: machineSide, fabric: space, pathsChanged: () => this.#pathsChanged() },
        {
          ...tunnelDefaults,
          table: this.#tables.tunnel,
          port,
          uplink,
          encryption: { link: wireguardLink(key), use: encryption, keyPath: join(statePath, "wireguard") },
        },
      ),
      rules: new NamespaceRules(space, { table: this.#tables.rules }),
      gate: new Gate(space, { table: this.#tables.gate, rules: this.#tables.rules }),
      balancer: new Balancer(
        {
          clock,
          log,
          fabric: space,
          machine: {
            ...machineSide,
            accessSets: fabric.accessSets,
            deleteConntrack: (port, table) =>
              packetFilter.deletePortConntrack(port, heldAddresses(machine), table),
          },
        },
        {
          statePath: join(statePath, "services"),
          table: this.#tables.services,
          ranges: serviceRanges,
          range: this.#options.serviceRange,
        },
      ),
    };
  }

  #joined(): Parts {
    return defined(this.#parts, "the overlay, which must be joined first");
  }

  /**
   * Configures the host's routes into the fabric, and gives replicas addresses that other nodes can reach.
   */
  async #configureFabric(): Promise<Parts> {
    const { node, fleetPrefix, block } = defined(this.#place, "the node's overlay configuration");
    const { fabric } = this.#ports;
    await fabric.prepare();
    const parts = (this.#parts ??= this.#open());
    const { absent, overlapping } = this.#otherBlocks;
    // Without a route, packets for an absent node would leave unencrypted by the host's default route.
    const peerBlocks = [...this.#peers.map((peer) => peer.block), ...absent].filter(
      (other) => !overlapping.includes(other),
    );
    const blocks = (this.#arePeersSet ? peerBlocks : fabric.networks).filter((other) => other !== block);
    const fleetIpv6 = `${fleetPrefix.slice(0, 4)}:${fleetPrefix.slice(4)}::/32`;
    await fabric.settle({
      block,
      machine: { ipv4: machineIpv4(block), ipv6: nodeAddress(fleetPrefix, node, "machine") },
      networks: [...new Set([fleetIpv6, parts.balancer.range, ...blocks])],
    });
    return parts;
  }

  /** Records a failure instead of throwing, because local replicas can be load-balanced without a tunnel. */
  async #joinTunnel(tunnel: Tunnel, place: OverlayPlace): Promise<void> {
    try {
      await tunnel.join(place);
      this.#problem = undefined;
    } catch (error) {
      const problem = errorMessage(error);
      if (problem !== this.#problem)
        this.#ports.log.warn("replicas on other machines are unreachable from this node", { problem });
      this.#problem = problem;
    }
  }

  async #repair(): Promise<readonly string[]> {
    const [parts, place] = [this.#parts, this.#place];
    if (parts === undefined || place === undefined || this.#isJoining) return [];
    if (this.#needsReapply || parts.space !== this.#ports.fabric.kernel().space.number) {
      this.#needsReapply = true;
      await this.#release();
      await this.#reapplyAll(place);
      this.#needsReapply = false;
      return ["the fabric namespace was recreated"];
    }
    return repairEach([
      () => parts.rules.repair(),
      () => this.#repairTunnel(parts, place),
      () => parts.balancer.reconcile(),
      // The gate is a routing rule that drops traffic unless the nftables tables have marked it. Repair the
      // gate last, right after checking the isolation tables again: their earlier repair may have failed, or
      // they may have been flushed since.
      async () => [
        ...(await this.#ports.fabric.kernel().space.repairFilter()),
        // The fabric reports a failure of the holds, which must not keep the gate closed.
        ...(await this.#ports.fabric.holds.reconcile().catch(() => [])),
        ...(await parts.rules.repair()),
        ...(await parts.gate.repair()),
      ],
    ]);
  }

  async #repairTunnel({ tunnel, offload }: Parts, place: OverlayPlace): Promise<readonly string[]> {
    if (this.#problem !== undefined) {
      await this.#joinTunnel(tunnel, place);
      if (this.#problem === undefined) await this.#configureTunnel(tunnel);
    }
    for (const deployment of this.#lingering.expire(this.#services)) this.#route(deployment);
    if (this.#problem !== undefined) return [];
    const repairs = await tunnel.repair();
    offload.poll(this.#peers.map(({ node }) => nodeAddress(place.fleetPrefix, node, "fabric")));
    return repairs;
  }

  async #reapplyAll({ node, fleetPrefix, block }: OverlayPlace): Promise<void> {
    const { balancer, gate, rules, tunnel } = (this.#parts = this.#open());
    const { link } = this.#ports.fabric.kernel().veth;
    if (this.#networkIds !== undefined) await rules.setNetworkIds(this.#networkIds);
    if (this.#openNamespaces !== undefined) await rules.setOpenNamespaces(this.#openNamespaces);
    await rules.setPrivateDeployments(this.#privateDeployments);
    for (const service of this.#services.values()) await rules.setService(service);
    await rules.write(this.#ports.fabric.records);
    await gate.open();
    await balancer.join({ node, fleetPrefix, link, ipv4: machineIpv4(block) });
    await this.#joinTunnel(tunnel, { node, fleetPrefix, block });
    if (this.#problem === undefined) await this.#configureTunnel(tunnel);
    for (const service of this.#services.values()) await balancer.setService(service);
    for (const alias of this.#aliases.values()) await balancer.setAlias(alias);
    if (this.#isSettled) await Promise.all([balancer.settled(), rules.settled()]);
  }

  async #configureTunnel(tunnel: Tunnel): Promise<void> {
    await tunnel.setPeers(this.#peers, this.#otherBlocks.absent);
    for (const deployment of new Set([...this.#services.keys(), ...this.#lingering.deployments]))
      this.#route(deployment);
    if (this.#isSettled) tunnel.settled();
  }

  /**
   * Updates a deployment's routes. Replicas that are in `before` but have left the deployment stay routable
   * for a while, so that their connections can finish.
   */
  #linger(deployment: DeploymentId, before: readonly OverlayReplica[]): void {
    this.#lingering.update(deployment, before, this.#services.get(deployment)?.replicas ?? []);
    this.#route(deployment);
  }

  #route(deployment: DeploymentId): void {
    if (this.#problem !== undefined) return;
    const present = this.#services.get(deployment)?.replicas ?? [];
    this.#joined().tunnel.setReplicas(deployment, [...present, ...this.#lingering.of(deployment)]);
  }
}
