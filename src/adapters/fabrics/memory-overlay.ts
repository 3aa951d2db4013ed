/** An in-memory fake of the overlay. The simulator queries it to find where a connection would go. */
import type { DeploymentId, DeploymentName, NodeId } from "../../model/ids.ts";
import { contains, parseIpv4, parseIpv4Range } from "../../model/network/ipv4-range.ts";
import type {
  Overlay,
  OverlayAlias,
  OverlayPeer,
  OverlayPlace,
  OverlayReplica,
  OverlayService,
  OverlayView,
  ServicePlace,
  WireguardEndpoints,
} from "../../ports/overlay.ts";
import type { PacketTraceRequest, PacketStep } from "../../ports/overlay.ts";

/** Simulated kernel state, which survives an agent restart but not a power failure. */
export class MemoryRoutes {
  place: OverlayPlace | undefined;
  peers: readonly OverlayPeer[] = [];
  networkIds: ReadonlyMap<string, number> = new Map();
  openNamespaces: readonly string[] = [];
  privateDeployments: readonly DeploymentName[] = [];
  readonly services = new Map<DeploymentId, OverlayService & ServicePlace>();
  readonly aliases = new Map<string, OverlayAlias & ServicePlace>();
  /** The replica addresses whose connections were closed. */
  readonly closedAddresses = new Set<string>();
  /** Machines that do not reply. */
  readonly silent = new Set<NodeId>();
  /** Machines that reply over WireGuard on a path that may be plain. */
  readonly encrypted = new Set<NodeId>();
  firewall: NonNullable<OverlayView["firewall"]> = [];
  /** Notifies the running agent that a peer became unresponsive or recovered. */
  pathsChanged = (): void => {};
  /** Each service's IPv4 address. The map simulates on-disk state, so `clear` keeps it. */
  readonly addresses = new Map<DeploymentId, string>();

  /** Called on a power failure, or when the node leaves its fleet. */
  clear(): void {
    this.place = undefined;
    this.peers = [];
    this.networkIds = new Map();
    this.openNamespaces = [];
    this.privateDeployments = [];
    this.services.clear();
    this.aliases.clear();
  }
}

export class MemoryOverlay implements Overlay {
  readonly #routes: MemoryRoutes;
  readonly #configured = new Set<DeploymentId>();
  /** The services and aliases as the previous agent run left them. */
  readonly #inherited: Pick<MemoryRoutes, "services" | "aliases">;

  constructor({ routes }: { readonly routes: MemoryRoutes }) {
    this.#routes = routes;
    this.#inherited = { services: new Map(routes.services), aliases: new Map(routes.aliases) };
  }

  async join(place: OverlayPlace): Promise<void> {
    this.#routes.place = place;
  }

  async setPeers(peers: readonly OverlayPeer[]): Promise<void> {
    this.#routes.peers = peers;
  }

  async setService(service: OverlayService): Promise<ServicePlace> {
    const ipv4 = this.#configure(service.deployment);
    this.#routes.services.set(service.deployment, { ...service, ipv4 });
    return { ipv4 };
  }

  async setAlias(alias: OverlayAlias): Promise<ServicePlace> {
    const ipv4 = this.#configure(alias.id);
    this.#routes.aliases.set(alias.id, { ...alias, ipv4 });
    return { ipv4 };
  }

  async removeAlias(id: string): Promise<void> {
    this.#routes.aliases.delete(id);
    this.#configured.delete(id);
  }

  /** Records that this agent run has set the service or alias, and returns its address. */
  #configure(id: string): string {
    const { addresses } = this.#routes;
    const next = addresses.size + 1;
    const ipv4 = addresses.get(id) ?? `10.223.${(next >> 8) & 255}.${next & 255}`;
    addresses.set(id, ipv4);
    this.#configured.add(id);
    return ipv4;
  }

  async removeService(deployment: DeploymentId): Promise<void> {
    this.#routes.services.delete(deployment);
    this.#configured.delete(deployment);
  }

  async closeConnections(addresses: readonly string[]): Promise<void> {
    for (const address of addresses) this.#routes.closedAddresses.add(address);
  }

  serviceNetwork(): string {
    return "10.223.0.0/16";
  }

  async setNetworkIds(ids: ReadonlyMap<string, number>): Promise<void> {
    this.#routes.networkIds = ids;
  }

  async setOpenNamespaces(namespaces: readonly string[]): Promise<void> {
    this.#routes.openNamespaces = namespaces;
  }

  async setPrivateDeployments(deployments: readonly DeploymentName[]): Promise<void> {
    this.#routes.privateDeployments = deployments;
  }

  async setDeadBlocks(blocks: readonly string[]): Promise<void> {
    const ranges = blocks.flatMap((block) => parseIpv4Range(block) ?? []);
    const isLive = ({ ipv4 }: OverlayReplica): boolean =>
      !ranges.some((range) => contains(range, { base: parseIpv4(ipv4) ?? 0, size: 1 }));
    const { services, aliases } = this.#routes;
    for (const [id, service] of this.#inherited.services)
      if (services.has(id) && !this.#configured.has(id))
        services.set(id, { ...service, replicas: service.replicas.filter(isLive) });
    for (const [id, alias] of this.#inherited.aliases) {
      const ports = alias.ports.map((port) => ({ ...port, backends: port.backends.filter(isLive) }));
      if (aliases.has(id) && !this.#configured.has(id))
        aliases.set(id, { ...alias, ports, replicas: alias.replicas.filter(isLive) });
    }
  }

  async settled(): Promise<void> {
    for (const routed of [this.#routes.services, this.#routes.aliases])
      for (const id of routed.keys()) if (!this.#configured.has(id)) routed.delete(id);
  }

  async leave(): Promise<void> {
    this.#routes.clear();
    this.#configured.clear();
  }

  async view(): Promise<OverlayView> {
    const paths = this.#routes.peers.map(({ node, address, nat, needsEncryption }) => ({
      ...(nat === undefined ? {} : { nat }),
      node,
      address,
      port: 7_441,
      roundTripMs: this.#routes.silent.has(node) ? undefined : 0.25,
      isHeard: true,
      isEncrypted: needsEncryption ?? (nat !== undefined || this.#routes.encrypted.has(node)),
    }));
    return { encryption: "none", mtuBytes: 1_430, repairs: [], firewall: this.#routes.firewall, paths };
  }

  async wireguardKey(): Promise<undefined> {}

  async wireguardEndpoints(): Promise<WireguardEndpoints> {
    return { port: undefined, learned: new Map() };
  }

  watchPaths(changed: () => void): void {
    this.#routes.pathsChanged = changed;
  }

  async measure(): Promise<void> {}

  async trace(request: PacketTraceRequest): Promise<readonly PacketStep[]> {
    const detail = "allowed by the rules";
    if (request.part === "tunnel") return [{ at: "tunnel", passes: true, detail }];
    if (request.part === "whole") return [{ at: "way", passes: true, detail }];
    if (request.part === "arriving") return [{ at: "interface", passes: true, detail }];
    const { node } = request.to;
    const isRouted =
      node === this.#routes.place?.node || this.#routes.peers.some((peer) => peer.node === node);
    return [{ at: "fabric", passes: isRouted, detail }];
  }

  within<T>(open: () => T): T {
    return open();
  }
}
