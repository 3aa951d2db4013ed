/**
 * The VXLAN tunnel between the fabrics of a fleet's machines, configured with the location of each node and
 * replica.
 *
 * The configuration lives in the kernel and outlives the agent. A restarted agent adopts the configuration,
 * and removes nothing until the desired state is known. Stale peers are removed after the first call of
 * `setPeers`, and stale replicas after the call of `settled`.
 */
import { assert } from "../../../../model/assert.ts";
import type { NodeId } from "../../../../model/ids.ts";
import { encryptionOffReason } from "../../../../model/network/encryption.ts";
import type { Clock } from "../../../../ports/clock.ts";
import type { Logger } from "../../../../ports/logger.ts";
import {
  isOutboundOnly,
  type OverlayPeer,
  type OverlayPlace,
  type OverlayReplica,
  type OverlayView,
  type OverlayPath,
  type WireguardEndpoints,
} from "../../../../ports/overlay.ts";
import { netlinkFamily, type NetlinkSocket } from "../../../../linux/network/netlink.ts";
import type { NetfilterAccess } from "../services/managed-table.ts";
import { Encryption, type EncryptionOptions } from "../wireguard/encryption.ts";
import { tunnelLinks, type KernelEntry, type TunnelLink } from "./kernel-entry.ts";
import { KernelTables } from "./kernel-tables.ts";
import { MemberFilter } from "./member-filter.ts";
import { OwnedEntries } from "./owned-entries.ts";
import { NatPaths } from "../nat/nat-paths.ts";
import { PeerTable } from "../peers/peer-table.ts";
import { PeerDiscovery } from "../peers/discovery.ts";
import { PeerNumbers } from "../peers/peer-numbers.ts";
import { defaultMtuBytes, PeerPaths } from "../peers/path-mtu.ts";
import { PeerLiveness } from "../peers/liveness.ts";
import { TableWatch } from "./table-watch.ts";
import { TunnelDevices } from "./tunnel-devices.ts";
import {
  groupEntries,
  groupOf,
  isReplicaRoute,
  macOf,
  vniOf,
  ownEntries,
  peerEntries,
  replicaEntries,
} from "./tunnel-entries.ts";

import { parseAdvertisedKey } from "../wireguard/wireguard-key.ts";
import type { FabricSide } from "../fabric-namespace.ts";

export interface TunnelPorts {
  readonly clock: Clock;
  readonly log: Logger;
  readonly machine: MachineSide;
  readonly fabric: FabricSide;
  /** Called when a peer becomes unresponsive or recovers. */
  readonly pathsChanged?: () => void;
}

export interface MachineSide extends NetfilterAccess {
  /**
   * Calls `start` in the host namespace. Needed only if the agent itself runs in a different network
   * namespace.
   */
  within?<T>(start: () => T): T;
}

export interface TunnelOptions {
  /** Name of the tunnel's table in both namespaces, unique on the machine. */
  readonly table: string;
  /** UDP port, the same on all machines of a fleet. */
  readonly port: number;
  /** The fabric's link to the host. */
  readonly uplink: string;
  /** Without encryption, the tunnel is suitable only for trusted networks. */
  readonly encryption?: EncryptionOptions;
}

/**
 * The default port is next to the agent's API port. The standard VXLAN port (4789) is avoided, because Docker
 * Swarm may use it on the machine. A VM's underlying network may also use 4789, and drop the VM's packets to
 * that port.
 */
export const tunnelDefaults = { port: 7_441, uplink: "up0" } as const;

export interface TunnelState {
  /** MTU for traffic between replicas on different machines. */
  readonly mtuBytes: number;
  readonly encryption: OverlayView["encryption"];
  /** The peers whose traffic is unencrypted, with the reason. */
  readonly plain: NonNullable<OverlayView["plain"]>;
  /** The key to advertise to peers. Undefined if this node cannot encrypt. */
  readonly key: string | undefined;
  /** Human-readable descriptions of unreachable peers and rejected entries. */
  readonly problems: readonly string[];
  readonly paths: readonly OverlayPath[];
}

export class Tunnel {
  readonly #clock: Clock;
  readonly #machine: NetlinkSocket;
  readonly #fabric: NetlinkSocket;
  readonly #options: TunnelOptions;
  readonly #devices: TunnelDevices;
  readonly #tables: KernelTables;
  readonly #entries: OwnedEntries;
  readonly #filter: MemberFilter;
  readonly #watch: TableWatch;
  readonly #paths: PeerPaths;
  readonly #numbers = new PeerNumbers();
  readonly #peers: PeerTable;
  readonly #discovery: PeerDiscovery;
  readonly #liveness: PeerLiveness;
  readonly #nat: NatPaths;
  readonly #pathsChanged: () => void;
  readonly #replicas = new Map<string, readonly OverlayReplica[]>();
  readonly #encryption: Encryption | undefined;
  /** The destinations that the previous agent run used inside WireGuard, by the MAC address of their node. */
  #earlierSecured: ReadonlyMap<string, string> = new Map();
  #advertised: readonly OverlayPeer[] = [];
  #absent: readonly string[] = [];
  #place: OverlayPlace | undefined;
  #links: readonly TunnelLink[] = [];
  #mtuBytes = defaultMtuBytes;
  #shrinks = 0;
  #arePeersSet = false;
  #isSettled = false;
  #isClosed = false;

  constructor(ports: TunnelPorts, options: TunnelOptions) {
    const { clock, log, machine, fabric, pathsChanged = () => {} } = ports;
    this.#clock = clock;
    this.#options = options;
    this.#machine = machine.openNetlink(netlinkFamily.route);
    this.#fabric = fabric.openNetlink(netlinkFamily.route);
    this.#devices = new TunnelDevices({
      machine: this.#machine,
      fabric: this.#fabric,
      namespace: fabric.path,
    });
    this.#tables = new KernelTables(this.#fabric);
    this.#entries = new OwnedEntries(this.#tables);
    this.#filter = new MemberFilter(ports, options.table);
    this.#watch = new TableWatch(clock, (open) => fabric.within(open));
    this.#paths = new PeerPaths({ clock, machine: this.#machine, within: (open) => fabric.within(open) });
    this.#peers = new PeerTable(this.#paths, pathsChanged);
    this.#discovery = new PeerDiscovery(
      { clock, log, paths: this.#paths, peers: this.#peers },
      {
        size: () => ({
          fleetPrefix: this.#joined().fleetPrefix,
          mtuBytes: this.#mtuBytes,
          shrinks: this.#shrinks,
        }),
        onMeasured: (resized) => {
          if (resized.length > 0) this.#watch.ignoring(() => this.#routeThrough(resized));
          this.#watch.ignoring(() => this.#resize());
          // An outbound-only node takes no replicas until it has a round-trip time, so measure one now.
          if (this.#peers.due(-Infinity).some(({ nat }) => nat !== undefined))
            void this.#liveness.beat(this.#joined().fleetPrefix);
        },
        secured: (nodes) => this.#watch.ignoring(() => this.#routeThrough(nodes)),
      },
    );
    this.#liveness = new PeerLiveness({
      clock,
      log,
      peers: this.#peers,
      within: (open) => fabric.within(open),
    });
    this.#pathsChanged = pathsChanged;
    this.#nat = new NatPaths({
      clock,
      log,
      peers: this.#peers,
      within: (open) => fabric.within(open),
      moved: (nodes) => {
        this.#watch.ignoring(() => this.#routeThrough(nodes));
        pathsChanged();
      },
    });
    const wireguardPorts = {
      clock,
      log,
      machine: this.#machine,
      fabric: this.#fabric,
      path: fabric.path,
      inMachine: <T>(start: () => T): T => (machine.within === undefined ? start() : machine.within(start)),
      inFabric: <T>(start: () => T): T => fabric.within(start),
    };
    this.#encryption = options.encryption && new Encryption(wireguardPorts, options.encryption);
  }

  /**
   * Sets up the tunnel. Call this first, and again whenever `place` changes. Throws a user-facing error if
   * this machine cannot join the network.
   */
  async join(place: OverlayPlace): Promise<void> {
    // Write the filter first, so that the tunnel never accepts packets from outside the fleet.
    await this.#filter.write({ ...this.#options, securedLink: this.#options.encryption?.link ?? "-", place });
    const isFirst = this.#place === undefined;
    if (isFirst) this.#mtuBytes = this.#devices.mtuBytes() ?? this.#mtuBytes;
    await this.#encryption?.ensure(this.#mtuBytes);
    // Set `#place` only now, because `repair` does nothing without it. An earlier repair would create the
    // devices and wrongly report that they had been deleted.
    this.#place = place;
    // Without WireGuard, remove the encrypted VXLAN device that a previous agent run may have left, so that
    // no route uses it.
    if (isFirst && this.#encryption?.index === undefined) this.#devices.remove([tunnelLinks.secured]);
    this.#watch.ignoring(() => {
      this.#ensureDevices(place);
      if (isFirst) this.#learn();
      this.#entries.set("self", ownEntries(place, this.#links));
    });
  }

  /**
   * Replaces all peers, and blocks traffic from any other machine. Resolves when nftables is updated too.
   * `absent` lists the IPv4 blocks of the fleet's nodes that are not peers (`OtherBlocks.absent`).
   */
  async setPeers(peers: readonly OverlayPeer[], absent: readonly string[] = []): Promise<void> {
    const { node } = this.#joined();
    this.#advertised = peers;
    this.#absent = absent;
    // An outbound-only peer without WireGuard is no reason to slow down the other paths with wireguard-go.
    const isNeeded = peers.some(({ nat, key, needsEncryption }) =>
      nat === "remote" ? key !== undefined : nat !== undefined || needsEncryption,
    );
    if (this.#encryption?.setNeeded(isNeeded) === true) {
      await this.#encryption.ensure(this.#mtuBytes);
      this.#watch.ignoring(() => this.#ensureDevices(this.#joined()));
      if (this.#encryption.index === undefined) this.#devices.remove([tunnelLinks.secured]);
    }
    const canEncrypt = this.#encryption?.key !== undefined;
    const others = this.#advertised.filter((peer) => peer.node !== node);
    const wanted = new Map(others.map((peer) => [peer.node, withUsableKey(peer, canEncrypt)]));
    const fresh = this.#watch.ignoring(() => this.#replacePeers(wanted));
    await this.#admitPeers();
    const discovered = this.#discovery.discover(fresh);
    // `repair` repeats this work, and reports a failure.
    if (fresh.some(({ nat }) => nat === "local"))
      discovered.then(() => this.#retryHandshakes()).catch(() => {});
  }

  /** Replaces the replicas of one deployment. An empty list removes the deployment. */
  setReplicas(deployment: string, replicas: readonly OverlayReplica[]): void {
    if (replicas.length === 0) this.#replicas.delete(deployment);
    else this.#replicas.set(deployment, replicas);
    this.#watch.ignoring(() => this.#entries.set(...this.#entriesOf(deployment)));
  }

  /** Signals that all replicas have been set, so leftover routes to other replicas may be removed. */
  settled(): void {
    this.#isSettled = true;
    this.#sweep();
  }

  /** Reconciles the kernel with the desired state, and returns a description of each external change. */
  async repair(): Promise<readonly string[]> {
    const place = this.#place;
    if (place === undefined || this.#isClosed) return [];
    const hadKey = this.#encryption?.key !== undefined;
    const isRemade = (await this.#encryption?.ensure(this.#mtuBytes)) === true;
    const devices = [
      ...(isRemade && hadKey ? ["the WireGuard link was gone"] : []),
      ...this.#ensureDevices(place),
    ];
    if (hadKey !== (this.#encryption?.key !== undefined)) {
      await this.setPeers(this.#advertised, this.#absent);
      this.#pathsChanged();
    }
    const isDue = this.#watch.isTouched() || devices.length > 0 || this.#entries.failures().length > 0;
    const entries = isDue ? this.#sweep() : [];
    const elements = await this.#filter.repair();
    this.#nat.retryHandshakes();
    if (this.#arePeersSet) await this.#admitPeers();
    this.#recheckPaths(place);
    void this.#discovery.reprobe();
    void this.#liveness.beat(place.fleetPrefix);
    void this.#nat.probe(place.fleetPrefix);
    // Losing a device also loses all its entries, so report only the device.
    return [...(devices.length > 0 ? devices : shortened(entries)), ...elements];
  }

  /** Probes all peers to refresh the state. Takes at most two seconds. */
  async measure(): Promise<void> {
    if (this.#place !== undefined && !this.#isClosed) await this.#liveness.probeAll(this.#place.fleetPrefix);
  }

  /** Probes one peer immediately. Returns undefined if the node is not a peer. */
  async probePath(node: NodeId): Promise<OverlayPath | undefined> {
    const peer = this.#peers.all().find((one) => one.node === node);
    if (peer === undefined) return undefined;
    await this.#liveness.probe(this.#joined().fleetPrefix, peer);
    return this.paths().find((path) => path.node === node);
  }

  /** Returns the paths to all peers that have been probed. */
  paths(): readonly OverlayPath[] {
    return this.#peers.paths(this.#options.port).map((path) => {
      const relay = this.#peers.reached(this.#nat.relayOf(path.node) ?? "");
      return relay === undefined ? path : { ...path, relay: { node: relay.node, name: relay.name } };
    });
  }

  async wireguardEndpoints(): Promise<WireguardEndpoints> {
    const learned = await this.#encryption?.endpoints(this.#peers.all().filter(isOutboundOnly));
    return { port: parseAdvertisedKey(this.#encryption?.key ?? "")?.port, learned: learned ?? new Map() };
  }

  /**
   * Listens briefly, and returns true if an echo request from `node` arrives. The caller must make that node
   * send requests at the same time.
   */
  receivesFrom(node: NodeId): Promise<boolean> {
    return this.#liveness.receivesFrom(this.#joined().fleetPrefix, node);
  }

  get key(): string | undefined {
    return this.#encryption?.key;
  }

  state(): TunnelState {
    const problems = [...this.#peers.problems(), ...this.#entries.failures()];
    const { key } = this;
    const unused = this.#options.encryption?.use === "off" ? encryptionOffReason : "WireGuard is not in use";
    const reason = this.#encryption?.problem ?? unused;
    const peers = this.#peers.all();
    const isClosed = peers.length > 0 && peers.every(({ needsEncryption }) => needsEncryption);
    const plain = key === undefined && !isClosed ? [{ reason }] : this.#peers.plain(unused);
    if (key === undefined && isClosed) problems.unshift(`this machine cannot encrypt: ${reason}`);
    const isNone = key === undefined || (plain.length > 0 && plain.length === peers.length);
    const encryption = isNone ? "none" : plain.length === 0 ? "wireguard" : "partly";
    return { mtuBytes: this.#mtuBytes, encryption, plain, key, problems, paths: this.paths() };
  }

  /** Removes the tunnel and all its entries. Used when the node leaves the fleet. */
  async remove(): Promise<void> {
    this.#entries.removeAll();
    this.#devices.remove();
    this.#encryption?.remove();
    await this.#filter.remove();
  }

  /** Closes the sockets. The kernel configuration stays. */
  close(): void {
    // A second close would close file descriptors that the kernel may have reused.
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#discovery.close();
    this.#liveness.close();
    this.#nat.close();
    this.#paths.close();
    this.#filter.close();
    this.#watch.close();
    this.#machine.close();
    this.#fabric.close();
  }

  /**
   * Returns true if `entry` may be removed when it is not in the desired state. Entries from the previous
   * agent run must stay until the desired peers or replicas are known.
   */
  #isOurs(entry: KernelEntry): boolean {
    return isReplicaRoute(entry) ? this.#isSettled : this.#arePeersSet;
  }

  /** Repairs all entries. Discards no notification, because another program may still be changing entries. */
  #sweep(): readonly string[] {
    const repairs = this.#entries.repair((entry) => this.#isOurs(entry));
    this.#watch.settle();
    return repairs;
  }

  #joined(): OverlayPlace {
    assert(this.#place !== undefined, "the tunnel must be joined before it has peers");
    return this.#place;
  }

  /**
   * Recovers the previous agent run's peer numbers and WireGuard state, on which existing connections depend.
   */
  #learn(): void {
    const found = [...this.#tables.list().values()];
    this.#numbers.learn(found);
    this.#earlierSecured = new Map(
      found.flatMap((entry) =>
        entry.kind === "forwarding" && entry.link === tunnelLinks.secured ? [[entry.mac, entry.address]] : [],
      ),
    );
  }

  /** A new node's first handshake usually arrives before its gossiped key, and WireGuard would wait 5 s. */
  async #retryHandshakes(): Promise<void> {
    if (this.#isClosed) return;
    this.#nat.retryHandshakes();
    await this.#admitPeers();
    await this.#discovery.discover(this.#peers.unresponsive().filter(({ nat }) => nat === "local"));
  }

  /** Allows traffic from the current peers, with or without WireGuard. */
  async #admitPeers(): Promise<void> {
    await this.#encryption?.setPeers(this.#joined(), this.#peers.all(), this.#nat);
    const blocks = [...this.#advertised.map(({ block }) => block), ...this.#absent];
    await this.#filter.setMembers(this.#peers.sources(), this.#numbers.all(), blocks);
  }

  #ensureDevices(place: OverlayPlace): readonly string[] {
    const wireguard = this.#encryption?.index;
    if (wireguard !== undefined) {
      this.#tables.setLink(this.#options.encryption?.link ?? "", wireguard);
      this.#watch.addLink(wireguard);
    }
    const devices = this.#devices.ensure({
      mac: macOf(place.node),
      network: vniOf(place.fleetPrefix),
      port: this.#options.port,
      mtuBytes: this.#mtuBytes,
      isSecured: wireguard !== undefined,
    });
    for (const { link, index } of devices) {
      this.#tables.setLink(link, index);
      this.#watch.addLink(index);
    }
    const before = this.#links;
    this.#links = devices.map(({ link }) => link);
    if (before.length > 0 && before.length !== this.#links.length)
      this.#entries.set("self", ownEntries(place, this.#links));
    return devices.flatMap(({ change }) => (change === undefined ? [] : [change]));
  }

  /** Replaces the peers, and returns the new or changed ones. */
  #replacePeers(wanted: ReadonlyMap<NodeId, OverlayPeer>): readonly OverlayPeer[] {
    const place = this.#joined();
    const { gone, fresh } = this.#peers.set(wanted, place, this.#clock.now(), this.#earlierSecured);
    this.#entries.set("encryption", this.#encryption?.entries(place, this.#peers.all()) ?? []);
    const earlier = this.#arePeersSet ? undefined : this.#earlierSecured;
    const moved = this.#nat.set(place.fleetPrefix, [...wanted.values()], earlier);
    this.#routeThrough([...new Set([...gone, ...fresh.map((peer) => peer.node), ...moved])]);
    this.#numbers.keepOnly(wanted);
    this.#setGroups();
    this.#resize();
    if (!this.#arePeersSet) {
      this.#arePeersSet = true;
      this.#sweep();
    }
    return fresh;
  }

  /**
   * Updates the kernel entries of `nodes`. Routes to replicas come last, because each depends on the entries
   * of the replica's node.
   */
  #routeThrough(nodes: readonly NodeId[]): void {
    const { fleetPrefix } = this.#joined();
    const ofPeers = nodes.map((node) => {
      const peer = this.#peers.reached(node);
      const number = peer && this.#numbers.take(fleetPrefix, node);
      const relay = this.#nat.relayOf(node);
      const entries =
        peer && number !== undefined ? peerEntries(fleetPrefix, { ...peer, relay }, number) : [];
      return [`peer ${node}`, entries] as const;
    });
    const changed = new Set(nodes);
    const ofReplicas = [...this.#replicas]
      .filter(([, replicas]) => replicas.some((replica) => changed.has(replica.node)))
      .map(([deployment]) => this.#entriesOf(deployment));
    this.#entries.setAll([...ofPeers, ...ofReplicas]);
  }

  #entriesOf(deployment: string): readonly [owner: string, entries: readonly KernelEntry[]] {
    const { fleetPrefix } = this.#joined();
    const entries = (this.#replicas.get(deployment) ?? []).flatMap((replica) => {
      const peer = this.#peers.reached(replica.node);
      return peer === undefined ? [] : replicaEntries(fleetPrefix, peer, replica);
    });
    return [`deployment ${deployment}`, entries];
  }

  #setGroups(): void {
    const groups = new Set([...this.#numbers.all().values()].map(groupOf));
    this.#entries.set("groups", [...groups].flatMap(groupEntries));
  }

  #recheckPaths(place: OverlayPlace): void {
    const changed = this.#peers.recheckPaths(place, this.#clock.now());
    this.#routeThrough(changed.map(({ node }) => node));
    this.#resize();
    void this.#discovery.discover(changed);
  }

  /** Sets one MTU for all peers, because a replica has a single link. */
  #resize(): void {
    const before = this.#mtuBytes;
    this.#mtuBytes = this.#peers.mtuBytes() ?? before;
    if (this.#mtuBytes === before) return;
    this.#encryption?.resize(this.#mtuBytes);
    this.#ensureDevices(this.#joined());
    // Probe again, because the larger size has not been tested.
    if (this.#mtuBytes > before) void this.#discovery.discover(this.#peers.all());
    else this.#shrinks += 1;
  }
}

/**
 * Drops a peer's WireGuard key if the key is invalid or this node cannot encrypt. Without a key, traffic to
 * the peer is impossible, unless the path allows plain VXLAN.
 */
function withUsableKey(peer: OverlayPeer, canEncrypt: boolean): OverlayPeer {
  const { key, ...plain } = peer;
  return key !== undefined && canEncrypt && parseAdvertisedKey(key) !== undefined ? peer : plain;
}

/** Summarises a list of repairs. A flushed table causes hundreds at once. */
function shortened(repairs: readonly string[]): readonly string[] {
  const [first, ...others] = repairs;
  return first === undefined || others.length === 0 ? repairs : [`${first}, and ${others.length} more`];
}
