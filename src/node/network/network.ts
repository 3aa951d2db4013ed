/**
 * Drives the overlay network on this node. Configures the overlay with this node's address block, the peer
 * nodes, and the ready replicas of each deployment that this node follows (subscribes to for endpoint
 * updates).
 *
 * Changes are batched into reconcile passes, which run one at a time. When a node dies, the next pass removes
 * the dead node's replicas from every service, without waiting for any deployment leader. The next pass also
 * removes a local replica that stops being ready, because readiness is read from the local promise table.
 */
import type { Instant } from "../../core/machine.ts";
import type { MembershipEvent } from "../../core/membership/protocol.ts";
import type { TakenPort } from "../../core/placement/promise-table.ts";
import { machineHosts } from "../../model/fleet/websocket-address.ts";
import { fleetNetwork, machineIpv4, nodeAddress } from "../../model/network/address.ts";
import type { Advised } from "../../model/problems/advice.ts";
import type { DeploymentId, NodeId } from "../../model/ids.ts";
import type { MemberRecord } from "../../model/fleet/member.ts";
import type { EncryptionMode } from "../../model/network/encryption.ts";
import type { PortSpec } from "../../model/deployment/spec.ts";
import type {
  OtherBlocks,
  OverlayPeer,
  OverlayView,
  PacketTraceRequest,
  PacketStep,
} from "../../ports/overlay.ts";
import { withEffectiveStatus } from "../fleet/membership/fleet-state.ts";
import { ClientWaits } from "../endpoints/client-waits.ts";
import type { Followed } from "../endpoints/endpoints-driver.ts";
import { NameService } from "../names/name-service.ts";
import { ResolvedDeployments } from "./dns/resolved-deployments.ts";
import { formatBlock } from "./blocks/address-blocks.ts";
import { FollowedNames } from "./dns/followed-names.ts";
import { AliasIndex } from "./dns/alias-index.ts";
import { holdersOf, Tunnels } from "./peers/tunnels.ts";
import { HostAddresses } from "./peers/host-addresses.ts";
import { KnownBlocks } from "./blocks/known-blocks.ts";
import { AliasTable } from "./services/alias-table.ts";
import { KnownReach } from "./services/known-reach.ts";
import { ListenedFamilies } from "./services/listened-families.ts";
import { OpenNamespaces } from "./services/open-namespaces.ts";
import { OverlayMembership } from "./peers/overlay-membership.ts";
import { OwnReplicas } from "./local-replicas.ts";
import { PathMonitor } from "./peers/path-monitor.ts";
import { MachineAccess } from "./machine-access.ts";
import { ReconcileLoop } from "../turn/reconcile-loop.ts";
import { networkFingerprint, PeerTable } from "./peers/peer-table.ts";
import { PortTable, type PublishedPort } from "./services/port-table.ts";
import { ServiceTable } from "./services/service-table.ts";
import { HostNetworkMonitor } from "./blocks/host-network-monitor.ts";
import { NatTraversal } from "./nat/nat-traversal.ts";
import { StartupCleanup } from "./startup-cleanup.ts";
import type { NetworkOptions, NetworkPorts } from "./network-ports.ts";

const retryMs = 5_000;
/** Poll interval while the node waits for its first contact with the fleet. */
const firstContactPollMs = 250;

export class Network {
  readonly names: FollowedNames;
  readonly nat: NatTraversal;
  readonly paths: PathMonitor;
  /** Both are undefined with a full view. */
  readonly tunnels: Tunnels | undefined;
  readonly #aliasIndex: AliasIndex | undefined;
  readonly #ports: NetworkPorts;
  readonly #options: NetworkOptions;
  readonly #nameService: NameService;
  readonly #own: OverlayMembership;
  readonly #replicas: OwnReplicas;
  readonly #listened: ListenedFamilies;
  readonly #peers: PeerTable;
  readonly #blocks: KnownBlocks;
  readonly #published = new PortTable();
  readonly #clientWaits: ClientWaits;
  readonly #services: ServiceTable;
  readonly #resolved: ResolvedDeployments;
  readonly #reach: KnownReach;
  readonly #access: MachineAccess;
  readonly #opened = Promise.withResolvers<void>();
  readonly #hosts: HostAddresses;
  readonly #surroundings: HostNetworkMonitor;
  readonly #openNamespaces: OpenNamespaces;
  /** A fingerprint of each node's network-related fields, as of the last membership event about that node. */
  readonly #seen = new Map<NodeId, string>();
  /** Dirty flags for the next pass. */
  #isFleetDirty = true;
  #isTableDirty = true;
  /**
   * Nodes that do not respond through the overlay. Their agents may still respond directly, but packets to
   * their replicas do not arrive.
   */
  #unresponsive: ReadonlySet<NodeId> = new Set();
  #arePeersSynced = false;
  #otherBlocks: OtherBlocks = { absent: [], overlapping: [] };
  #syncedPeers: readonly OverlayPeer[] = [];
  /**
   * True once the overlay's peers have been configured in this agent run. Services are not configured until
   * this is true.
   */
  #hasBegun = false;
  readonly #beginning = Promise.withResolvers<void>();
  /** Resolves once the network configuration from before the restart has been restored. */
  readonly #resumed = Promise.withResolvers<void>();
  readonly #passes: ReconcileLoop;
  readonly #cleanup: StartupCleanup;
  #stopListening = (): void => {};
  /**
   * The time at which to re-evaluate the fleet even without an event. This is either the next poll for first
   * contact with the fleet, or the time when nodes known only from the on-disk cache start to count as dead.
   */
  #recheckAt: Instant = Infinity;
  #failure = "";
  #problem = "it has not contacted its fleet yet";

  constructor(ports: NetworkPorts, options: NetworkOptions) {
    const { clock, overlay, machineNetwork } = ports;
    const { id, fleetPrefix } = options;
    this.#ports = ports;
    this.#options = options;
    this.#cleanup = new StartupCleanup(ports);
    this.#passes = new ReconcileLoop({ clock, pass: () => this.#pass(), due: () => this.fleetChanged() });
    this.#openNamespaces = new OpenNamespaces(ports);
    const changed = (): void => this.fleetChanged();
    this.#own = new OverlayMembership(
      { ...ports, syncRules: () => this.#syncRules(), checked: changed },
      options,
    );
    this.#replicas = new OwnReplicas(ports.promiseTable, fleetPrefix);
    this.#listened = new ListenedFamilies(ports);
    this.#surroundings = new HostNetworkMonitor(
      { ...ports, networks: machineNetwork.networks, changed },
      options.replicaRange,
    );
    this.#blocks = new KnownBlocks(ports);
    this.#hosts = new HostAddresses({ clock, lookUp: machineNetwork.lookUp, changed });
    this.#peers = new PeerTable({ hosts: this.#hosts, learned: (blocks) => this.#blocks.write(blocks) }, id);
    const peersChanged = (): void => {
      this.#arePeersSynced = false;
      this.fleetChanged();
    };
    this.nat = new NatTraversal(ports, peersChanged);
    const parts = { own: this.#own, table: this.#peers, nat: this.nat, peersChanged };
    this.paths = new PathMonitor({ ...ports, ...parts, isUsed: (node) => this.tunnels?.has(node) ?? true });
    this.#clientWaits = new ClientWaits({
      clock,
      expired: (deployment) => {
        this.#services.mark([deployment]);
        void this.#passes.changed();
      },
    });
    this.#reach = new KnownReach(ports);
    const blockOf = (node: NodeId): number | undefined =>
      node === id ? this.#own.block : this.#peers.blockOf(node);
    this.#access = new MachineAccess({ ...ports, reach: this.#reach, blockOf, changed }, options);
    const aliases = new AliasTable({ self: id, overlay, reach: this.#reach });
    this.#services = new ServiceTable(
      {
        clock,
        aliases,
        overlay,
        clientWaits: this.#clientWaits,
        published: this.#published,
        isReached: (node) => node === id || this.#peers.has(node),
        isCutOff: (node) => this.isCutOff(node),
        isLossy: (node) => ports.membership.packetLoss.verdict.avoided.has(node),
        blockOf,
        readyHere: (deployment, replica) => this.#replicas.findReady(deployment, replica),
        isEverywhere: (deployment) => this.#replicas.isEverywhere(deployment),
      },
      { self: id, fleetPrefix },
    );
    const hasReplicas = (): boolean => this.#replicas.deployments.size > 0;
    this.#resolved = new ResolvedDeployments({ ...ports, hasReplicas, swept: () => this.#sweep() });
    if (ports.discovery.isPartial) {
      this.#aliasIndex = new AliasIndex({ ...ports, hasReplicas, resolved: this.#resolved });
      this.tunnels = new Tunnels({
        ...ports,
        isConfigured: (node) => this.#syncedPeers.some((peer) => peer.node === node),
        opened: (node) => {
          this.#cutOffChanged(new Set([node]));
          return this.#passes.changed();
        },
      });
    }
    this.names = new FollowedNames({
      ...ports,
      reach: this.#reach,
      aliases,
      aliasIndex: this.#aliasIndex,
      tunnels: this.tunnels,
      resolved: this.#resolved,
      services: this.#services,
      // A replica may be running before this node has learned of its namespace.
      namespaces: {
        has: async (namespace) => this.#replicas.hasNamespace(namespace) || ports.namespaces.has(namespace),
        isInUse: async (namespace) =>
          this.#replicas.hasNamespace(namespace) || ports.namespaces.isInUse(namespace),
      },
      networks: () => this.#networks(),
      namespaceAt: (address) => this.#replicas.namespaceAt(address),
      resolversAt: (address) => this.#replicas.resolversAt(address),
      openNamespaces: () => ports.namespaces.open ?? [],
      beginning: () => (this.#hasBegun ? undefined : this.#beginning.promise),
      untilApplied: () => this.#passes.changed(),
    });
    this.#nameService = new NameService({ ...ports, directory: this.names });
  }

  /**
   * Loads the persisted state. Must be called before the node starts gossiping. The overlay is set up later,
   * by the first reconcile pass. The API does not wait for that pass, but replicas that start at boot do
   * (`dnsServerAddress`).
   */
  async start(): Promise<void> {
    const { endpointsDriver, namespaces, overlay } = this.#ports;
    // Restore the taint before the block is gossiped, so that no record lacks it.
    await this.nat.start();
    await this.#own.start();
    if (this.#own.block === undefined) this.#resumed.resolve();
    const blocks = await this.#blocks.read();
    this.#peers.remember(blocks);
    this.#cleanup.start([...blocks.keys()]);
    overlay.watchPaths(() => void this.#pathsChanged());
    namespaces.listenForIds(() => void this.#passes.changed());
    this.#stopListening = endpointsDriver.listen((followed) => this.#followedChanged(followed));
    await this.#resolved.start();
    await this.#reach.start();
    await this.#access.start();
    for (const followed of endpointsDriver.all()) void this.#followedChanged(followed);
  }

  /**
   * Starts the reconcile passes. Must be called after the fleet's member list from the previous agent run is
   * loaded.
   */
  open(): void {
    this.#surroundings.start();
    this.#passes.open();
    this.#opened.resolve();
    this.#aliasIndex?.poll();
  }

  /** Resolves once no more calls to the overlay are in flight. */
  async close(): Promise<void> {
    this.#stopListening();
    this.#own.close();
    this.nat.close();
    this.#surroundings.close();
    this.#listened.close();
    this.#blocks.close();
    this.#reach.close();
    this.#access.close();
    this.#resolved.close();
    this.#aliasIndex?.close();
    this.#clientWaits.close();
    await this.#passes.close();
  }

  /** Removes all network configuration from the host. Called when the node leaves the fleet. */
  async leave(): Promise<void> {
    await this.close();
    await this.#ports.overlay.leave();
  }

  fleetEvent(event: MembershipEvent): void {
    if (event.kind === "member-given-up") this.#seen.delete(event.id);
    if (event.kind === "member-out-of-view" || event.kind === "member-forgotten")
      this.#seen.delete(event.member.id);
    else if ("member" in event) {
      const { id } = event.member;
      const facts = networkFingerprint(event.member);
      // Ignore updates that change only other fields, such as free capacity, which changes constantly.
      if (event.kind === "member-updated" && this.#seen.get(id) === facts) return;
      this.#seen.set(id, facts);
    }
    if (event.kind === "member-cut-off" || event.kind === "member-reached")
      this.#cutOffChanged(new Set([event.member.id]));
    this.fleetChanged();
  }

  /** Returns whether this node's replicas cannot reach those of a live node. */
  isCutOff(node: NodeId): boolean {
    const isOpening = this.tunnels?.opening.has(node) === true;
    return isOpening || this.#unresponsive.has(node) || this.#ports.membership.isCutOff(node);
  }

  packetLossChanged(): void {
    this.#services.mark(this.#services.known());
    void this.#passes.changed();
  }

  fleetChanged(): void {
    this.nat.readReachability();
    this.#isFleetDirty = true;
    void this.#passes.changed();
  }

  get encryption(): EncryptionMode {
    return this.#own.encryption;
  }

  promiseTableChanged(): void {
    this.#isTableDirty = true;
    void this.#passes.changed();
  }

  /** Resolves once the previous agent's network configuration has been restored, or restoring it has failed. */
  get resumed(): Promise<void> {
    return this.#resumed.promise;
  }

  /** The address range of this node's replicas, once other nodes can reach them. */
  get block(): string | undefined {
    const { joined } = this.#own;
    return joined === undefined ? undefined : formatBlock(joined);
  }

  /** A user-facing reason why `block` is undefined. */
  get problem(): string | undefined {
    if (this.#own.joined !== undefined) return undefined;
    return this.#own.block === undefined ? this.#problem : this.#failure || "it is being set up";
  }

  /** Returns user-facing warnings about fleet addresses that overlap the host's networks. */
  overlaps(): readonly Advised[] {
    const { block } = this.#own;
    const own = block === undefined ? [] : [{ id: this.#options.id, block }];
    return this.#surroundings.problems(this.#ports.discovery.sample(), [...own, ...this.#peers.claims]);
  }

  /**
   * Returns the DNS server address for replicas, or undefined if they should not use this node's server.
   * First waits until the previous network configuration has been restored, or restoring it has failed.
   */
  async dnsServerAddress(): Promise<string | undefined> {
    await this.#resumed.promise;
    // A replica whose namespace has no network ID on this node would start without its neighbours.
    const { namespaces, promiseTable } = this.#ports;
    const running = promiseTable.entries().filter(({ report }) => report.phase !== "stopped");
    await namespaces.ensureKnown([...running].map(({ terms }) => terms.namespace));
    await this.#openNamespaces.sync();
    await this.#opened.promise.then(() => this.#access.sync());
    // The `private` of a new promise must be in force before the replica starts.
    if (this.#ports.discovery.isPartial) await this.#passes.changed().then(() => this.#syncRules());
    return this.#nameService.address();
  }

  overlayView(): Promise<OverlayView> {
    return this.#ports.overlay.view();
  }

  measure(): Promise<void> {
    return this.#ports.overlay.measure();
  }

  trace(request: PacketTraceRequest): Promise<readonly PacketStep[]> {
    return this.#ports.overlay.trace(request);
  }

  machineAddresses(): readonly string[] {
    return this.#ports.machineNetwork.addresses();
  }

  /** Returns the addresses at which replicas may reach this machine, although no interface of its own has them. */
  indirectAddresses(): readonly string[] {
    const { id, fleetPrefix } = this.#options;
    const self = this.#ports.discovery.sample().find((member) => member.id === id);
    return [
      // An outbound-only node gossips the addresses of its relays.
      ...(self === undefined || self.meta.relays ? [] : machineHosts(self.addresses)),
      ...(this.block === undefined ? [] : [machineIpv4(this.block)]),
      nodeAddress(fleetPrefix, id, "machine"),
    ];
  }

  publishedPorts(): readonly PublishedPort[] {
    return this.#published.all();
  }

  /**
   * Returns the ports among `ports` that other deployments own on this node. A replica that needs such a port
   * cannot be scheduled here.
   */
  portsOfOthers(deployment: DeploymentId, ports: readonly PortSpec[]): readonly TakenPort[] {
    return this.#own.joined === undefined ? [] : this.#published.takenFrom(deployment, ports);
  }

  /**
   * Returns the fleet's address ranges. Unclaimed blocks are excluded, because a company network may use
   * those addresses.
   */
  #networks(): readonly string[] {
    const blocks = [this.#own, ...this.#peers.claims].flatMap(({ block }) => block ?? []);
    const services = this.#ports.overlay.serviceNetwork() ?? [];
    return [fleetNetwork(this.#options.fleetPrefix), ...blocks.map((block) => formatBlock(block))].concat(
      services,
    );
  }

  async #pathsChanged(): Promise<void> {
    const { paths = [] } = await this.#ports.overlay.view();
    const unresponsive = new Set(
      paths.flatMap((path) => (path.roundTripMs === undefined ? [path.node] : [])),
    );
    const changed = unresponsive.symmetricDifference(this.#unresponsive);
    this.#unresponsive = unresponsive;
    this.paths.changed();
    this.#cutOffChanged(changed);
    await this.#passes.changed();
  }

  #cutOffChanged(nodes: ReadonlySet<NodeId>): void {
    this.#services.markNodes(nodes);
    if (nodes.size > 0) this.#ports.cutOffChanged();
  }

  #followedChanged(followed: Followed): Promise<void> {
    const { deployment, endpoints, isFresh } = followed;
    // No endpoints have arrived for this deployment in this agent run, so the previous run's configuration
    // stays in effect.
    if (endpoints === undefined && !isFresh) return Promise.resolve();
    this.#reach.update(followed);
    this.#services.set(deployment, endpoints);
    this.#publish(deployment);
    const applied = this.#passes.changed();
    return this.tunnels?.open(holdersOf(endpoints)).then(() => applied) ?? applied;
  }

  /** Updates a deployment's published ports. With a partial view, only nodes with a replica open them. */
  #publish(deployment: DeploymentId): void {
    const isOpen = !this.#ports.discovery.isPartial || this.#replicas.deployments.has(deployment);
    const endpoints = isOpen ? this.#services.endpoints(deployment) : undefined;
    this.#services.mark([deployment, ...this.#published.set(deployment, endpoints)]);
  }

  /**
   * Cleans up after two changes that produce no event: a deployment was unfollowed, or a deployment has had
   * no local replica for a while.
   */
  #sweep(): void {
    this.tunnels?.sweep(this.#services.known().flatMap((id) => holdersOf(this.#services.endpoints(id))));
    this.names.sweep();
    this.#access.rereadInterfaces();
    this.promiseTableChanged();
    for (const deployment of this.#services.known())
      if (this.#ports.endpointsDriver.current(deployment) === undefined)
        void this.#followedChanged({ deployment, endpoints: undefined, isFresh: true });
  }

  /**
   * Runs one reconcile pass, and returns the time at which the next pass is due. Failed steps are retried in
   * that pass.
   */
  async #pass(): Promise<Instant> {
    const { logger, clock } = this.#ports;
    let failure = "";
    const attempt = async (act: () => Promise<void>): Promise<void> =>
      act().catch((error: unknown) => void (failure ||= String(error)));
    if (this.#isTableDirty) this.#readTable();
    if (this.#isFleetDirty || clock.now() >= this.#recheckAt) await attempt(() => this.#syncFleet());
    await attempt(() => this.#access.sync());
    // Start DNS even if joining the overlay failed, because replicas that start now keep their resolver
    // setting for as long as they run.
    if (this.#own.block !== undefined) await attempt(() => this.#nameService.begin());
    this.#resumed.resolve();
    if (this.#own.joined !== undefined) {
      // WireGuard may start only with the first peers, so the stored key stays in the gossip until then.
      if (this.#hasBegun) await attempt(() => this.#own.gossipKey());
      await attempt(() => this.#syncRules());
      if (this.#hasBegun) await attempt(() => this.#services.sync());
      if (this.#hasBegun) await attempt(() => this.nat.observe().then(() => this.paths.observe()));
      if (failure === "") await attempt(() => this.#cleanup.runIfDue());
    }
    if (failure !== "" && failure !== this.#failure)
      logger.warn("failed to configure the overlay network; retrying", { error: failure });
    this.#failure = failure;
    return failure === "" ? this.#deadline() : clock.now() + retryMs;
  }

  async #syncRules(): Promise<void> {
    await this.#openNamespaces.sync();
    const { isPartial } = this.#ports.discovery;
    await this.#reach.sync(
      isPartial ? this.#replicas.privateDeployments((id) => this.#services.endpoints(id)) : [],
    );
  }

  #readTable(): void {
    this.#isTableDirty = false;
    const { clock, discovery, endpointsDriver } = this.#ports;
    const before = discovery.isPartial ? this.#replicas.deployments : undefined;
    // The follower of a deleted deployment polls the directory.
    const isDeleted = (id: DeploymentId) => discovery.isPartial && this.#services.endpoints(id) === undefined;
    const { changed, ports } = this.#replicas.refresh(clock.now(), isDeleted);
    this.#services.mark(changed);
    for (const deployment of before?.symmetricDifference(this.#replicas.deployments) ?? []) {
      endpointsDriver[before?.has(deployment) === true ? "unfollow" : "follow"](deployment);
      this.#publish(deployment);
    }
    this.#listened.promiseTableChanged();
    this.#services.mark(this.#published.runHere(ports));
  }

  async #syncFleet(): Promise<void> {
    const { clock, membership, namespaces, gossip, discovery } = this.#ports;
    const { id } = this.#options;
    this.#isFleetDirty = false;
    this.paths.changed();
    const members = discovery.sample().map((member): MemberRecord => withEffectiveStatus(member, id));
    // `isSettled` is false until this node has contacted its fleet or has stopped waiting for contact. While
    // it is false, the list of the fleet's members is incomplete.
    const isMembershipSettled = membership.isSettled;
    this.#recheckAt = isMembershipSettled ? membership.cachedMembersDeadAt : clock.now() + firstContactPollMs;
    const update = (): void => {
      const changed = this.#peers.update(members, this.#own.block, !isMembershipSettled);
      if (changed.length === 0) return;
      this.#arePeersSynced = false;
      this.#services.markNodes(new Set(changed));
    };
    update();
    const { block } = this.#own;
    if (isMembershipSettled)
      this.#own.evaluate({
        others: this.#peers.claims,
        // A partial view changes all the time, and must not move the block.
        constraints: this.#surroundings.blockConstraints(discovery.isPartial ? [] : members),
      });
    if (this.#own.block !== block) update();
    this.#access.fleetChanged();
    this.#surroundings.gossipOverlaps(this.#peers.claims);
    const otherBlocks = this.#surroundings.otherBlocks(this.#peers.claims);
    if (!Bun.deepEquals(otherBlocks, this.#otherBlocks)) this.#arePeersSynced = false;
    this.#otherBlocks = otherBlocks;
    if (isMembershipSettled) {
      gossip.setBlock(this.#own.block);
      if (!this.#own.isPending) this.#problem = "the fleet has no free address block left";
    }
    if (this.#own.block === undefined) {
      if (isMembershipSettled && !this.#own.isPending) this.#nameService.refrain();
      return;
    }
    try {
      if (isMembershipSettled) await namespaces.ensureLoaded();
      await this.#own.join();
      await this.#cleanup.avoidDead(members, this.#peers, this.#own.block);
      // While the list of the fleet's members is incomplete, do not reconfigure the overlay's peers: the
      // kernel state from the previous agent run is more accurate than the persisted peer list.
      if (this.#arePeersSynced || !isMembershipSettled) return;
      this.#arePeersSynced = true;
      this.#hasBegun = true;
      this.#beginning.resolve();
      // A peer's machine is closed to replicas before they get a route to it.
      await this.#access.sync();
      await this.#syncPeers();
    } catch (error) {
      this.#isFleetDirty = true;
      this.#arePeersSynced = false;
      throw error;
    }
  }

  /**
   * Configures the peers. New peers are added before services use them, and departed peers are removed only
   * after services have stopped using them.
   */
  async #syncPeers(): Promise<void> {
    const { overlay } = this.#ports;
    const peers = this.nat.setPeers(
      this.#peers.peers.map((peer) => this.#own.withEncryption(peer, this.#peers.modes.get(peer.node))),
    );
    const gone = this.#syncedPeers.filter(({ node }) => !this.#peers.has(node));
    if (gone.length > 0) {
      await overlay.setPeers([...gone, ...peers], this.#otherBlocks);
      // A failed service update is retried later. It must not prevent the removal of the departed peers
      // below.
      await this.#services.sync().catch(() => undefined);
    }
    await overlay.setPeers(peers, this.#otherBlocks);
    this.#syncedPeers = peers;
  }

  #deadline(): Instant {
    const parts = [this.#own, this.#hosts, this.#access, this.#cleanup, this.#services, this.nat, this.paths];
    return Math.min(this.#recheckAt, ...parts.map(({ deadline }) => deadline ?? Infinity));
  }
}
