/**
 * The agent of one node. Starts and stops the modules, and passes events between them.
 * All I/O goes through ports, so the simulator runs this same class.
 */
import { causeText } from "../model/causes/cause.ts";
import { shortList } from "../model/short-list.ts";
import type { MembershipEvent } from "../core/membership/protocol.ts";
import type { PromiseTableSummary } from "../core/placement/promise-table.ts";
import type { NodeId } from "../model/ids.ts";
import type { DownView } from "../model/views.ts";
import { pause } from "../ports/clock.ts";
import type { Address, PeerAddress, TransportHandlers } from "../ports/transport.ts";
import { cachedMemberSchema } from "./fleet/membership/member-cache.ts";
import { directoryChannel } from "./fleet/directory/directory.ts";
import { datagramChannel, pushPullMethod } from "./fleet/membership/membership.ts";
import type { CohortMember } from "./cohorts/cohort-member.ts";
import { prepareRestart } from "./requests/shutdown/prepare-restart.ts";
import { prepareShutdown, type ShutdownOptions } from "./requests/shutdown/prepare-shutdown.ts";
import type { Requests } from "./requests/requests.ts";
import { endpointsChannel } from "./endpoints/endpoints-driver.ts";
import type { NodeApi } from "./node-api.ts";
import type { Discovery } from "./fleet/discovery/discovery.ts";
import { routingTag } from "../wire/membership/routing.ts";
import { Modules } from "./modules.ts";
import type { AgentOptions } from "./options.ts";
import type { AgentPorts } from "./agent-ports.ts";
import { readableRecords } from "./turn/stored-records.ts";
import type { InstanceReport } from "../model/cohort/promise.ts";
import { renewOwnImages } from "./promises/renew-own-images.ts";

/**
 * Maximum number of seed members sent to a joining node: enough that some are still alive when it contacts
 * them.
 */
const seedsMax = 16;
const responseFlushMs = 100;

/** Membership events that can wait are batched for this long, because each delivery reads the whole view. */
const fleetBatchMs = 100;

export class Agent implements NodeApi {
  readonly deployments: Requests["deployments"];
  readonly fleet: Requests["fleet"];
  readonly containers: Requests["containers"];
  readonly network: Requests["network"];
  readonly volumes: Requests["volumes"];
  readonly snapshots: Modules["snapshots"]["requests"];
  readonly moves: Modules["volumeMoves"]["requests"];
  readonly quotas: Requests["quotas"];
  readonly configs: Modules["configs"]["requests"];
  readonly images: Modules["images"];
  readonly namespaces: Modules["namespaces"];
  readonly access: Modules["access"];
  readonly audit: Modules["audit"];
  readonly stores: Modules["stores"];
  readonly documents: Modules["documents"];
  readonly programs: NodeApi["programs"];
  readonly problems: NodeApi["problems"];
  readonly gauges: NodeApi["gauges"];
  readonly keyedHash: NodeApi["keyedHash"];
  readonly seal: NodeApi["seal"];
  readonly endpointsDriver: Modules["endpointsDriver"];
  readonly watch: Modules["watchService"];
  /** Whether the node has left with `forget`. The owner of the data directory then removes the keys. */
  shouldForget = false;
  readonly #modules: Modules;
  readonly #ports: AgentPorts;
  readonly #options: AgentOptions;
  #isFleetDirty = false;
  readonly #fleetEvents: MembershipEvent[] = [];
  #isClosed = false;
  readonly #stopped = Promise.withResolvers<void>();

  constructor(ports: AgentPorts, options: AgentOptions) {
    const modules = new Modules(ports, options, {
      conditionChanged: () => this.#conditionChanged(),
      promiseTableChanged: () => this.#promisesChanged(),
      scheduleFleetChanged: () => this.#scheduleFleetChanged(),
      cloneDetected: (original) => void this.#stopAsClone(original),
      down: async (how) => this.#down(how),
    });
    this.#modules = modules;
    this.#ports = modules.ports;
    this.#options = options;
    this.deployments = modules.requests.deployments;
    this.fleet = modules.requests.fleet;
    this.containers = modules.requests.containers;
    this.network = modules.requests.network;
    this.volumes = modules.requests.volumes;
    this.snapshots = modules.snapshots.requests;
    this.moves = modules.volumeMoves.requests;
    this.quotas = modules.requests.quotas;
    this.configs = modules.configs.requests;
    this.images = modules.images;
    this.namespaces = modules.namespaces;
    this.access = modules.access;
    this.audit = modules.audit;
    this.stores = modules.stores;
    this.documents = modules.documents;
    this.programs = modules.promiseTable.sockets;
    this.problems = modules.promiseTable.problems;
    this.gauges = modules.meters.programs;
    this.keyedHash = ports.seal.keyedHash;
    this.seal = ports.seal;
    this.endpointsDriver = modules.endpointsDriver;
    this.watch = modules.watchService;
  }

  /** Loads the stored state, adopts the running containers, and joins the fleet. */
  async start(): Promise<void> {
    const modules = this.#modules;
    modules.membership.listen((event) => this.#fleetEvent(event));
    this.#ports.keyring.listen(() => this.#keysChanged());
    await modules.membership.own.load();
    await modules.directory.start();
    await this.namespaces.start();
    await this.access.start();
    await this.audit.load();
    await modules.quotas.start();
    modules.requests.namespaceSweeper.start();
    await modules.loadedImages.record.start();
    modules.standbyCopies.watch();
    this.images.start();
    // The first record with a block must have `runtimeBits`, which also carry the encryption mode.
    modules.runtimes.refresh();
    await modules.network?.start();
    await modules.registeredVolumes.identities.start();
    await modules.restoreRecovery.start();
    await modules.snapshots.installs.start();
    await modules.volumeMoves.start();
    await modules.promiseTable.start();
    await renewOwnImages(modules.promiseTable, this.#ports.images);
    await modules.ports.discardedList.load();
    await modules.cohortMembers.load();
    await modules.condition.start();
    await modules.promiseTable.outages.start();
    await modules.resourceMonitor.start();
    await modules.ports.witnessList.load();
    await modules.ports.offNodes.load();
    await modules.reservations.load();
    const handlers: TransportHandlers = {
      datagram: (from, payload) => this.#receiveDatagram(from, payload),
      post: (from, channel, payload) => this.#receivePost(from, channel, payload),
      call: async (from, method, payload) => modules.peers.receive(from, method, payload),
      open: (from, method, header, stream) => modules.peers.receiveStream(from, method, header, stream),
    };
    await modules.transport.start(modules.membership.outdated.rejectOutdated(handlers, pushPullMethod));
    modules.membership.start();
    this.#keysChanged();
    const cached = await readableRecords(this.#ports, "members", cachedMemberSchema);
    await modules.reachability.start([...cached.values()]);
    await modules.membership.resume([...cached.values()], this.#options.seeds, this.#options.joinAt);
    modules.ports.witnessList.start();
    if (modules.routing !== undefined) await modules.routing.start();
    modules.network?.open();
    this.#fleetChanged();
    modules.recovery.start();
    modules.registeredVolumes.start();
    modules.volumeMoves.open();
    modules.snapshots.open();
    modules.requests.floatingIps.start();
    this.containers.past.start((reading) => modules.resourceMonitor.sample(reading));
    this.containers.outputSweep.start();
  }

  /** Stops the agent. Containers keep running. */
  async close(): Promise<void> {
    if (this.#isClosed) return;
    const modules = this.#modules;
    this.#isClosed = true;
    modules.watchService.close();
    modules.metaGossip.close();
    this.fleet.close();
    this.containers.past.close();
    modules.resourceMonitor.close();
    modules.requests.floatingIps.close();
    this.containers.outputSweep.close();
    const networkClosed = modules.network?.close();
    modules.condition.close();
    modules.runtimes.close();
    for (const part of [
      modules.recovery,
      modules.reservations,
      modules.registeredVolumes,
      modules.volumeMoves,
      modules.snapshots,
      modules.endpointsDriver,
    ])
      part.close();
    modules.cohortMembers.close();
    modules.requests.raftTransport.close();
    modules.csi.close();
    modules.standbyCopies.close();
    modules.blobSharing.close();
    modules.configs.close();
    this.namespaces.close();
    modules.requests.namespaceSweeper.close();
    this.access.close();
    this.audit.close();
    modules.secretKeys.close();
    modules.quotas.close();
    modules.loadedImages.close();
    modules.directory.close();
    modules.promiseTable.close();
    modules.restoreRecovery.close();
    modules.replication?.close();
    modules.reachability.close();
    modules.routing?.close();
    modules.ports.witnessList.close();
    modules.ports.offNodes.close();
    modules.ports.discardedList.close();
    modules.membership.close();
    await modules.turn.close();
    await modules.transport.close();
    await this.#ports.guard.close();
    await this.#ports.runtime.close();
    await this.#ports.disks?.close();
    await this.#ports.nameServer?.close();
    await networkClosed;
    await this.#ports.fabric.close();
    await this.#ports.store.close();
    this.#stopped.resolve();
  }

  /** Resolves when the agent has stopped, after `close` or `down`. */
  get closed(): Promise<void> {
    return this.#stopped.promise;
  }

  /** Returns other live members that accept connections, as seeds for a joining node. */
  livePeers(): readonly PeerAddress[] {
    return this.discovery
      .sample()
      .filter(
        ({ id, status, meta }) => status === "alive" && meta.relays === undefined && id !== this.#options.id,
      )
      .slice(0, seedsMax)
      .map(({ id, addresses }) => ({ id, addresses }));
  }

  /** Returns the reason why the fleet cannot take another machine, if any. */
  joinRefusal(isWebSocketOnly: boolean): string | undefined {
    const { alive, suspect } = this.fleet.status().members;
    return this.#modules.reachability.joinRefusal(alive + suspect, isWebSocketOnly);
  }

  /** Resolves when a member first accepts or refuses this node, or after `timeoutMs`. */
  async firstExchange(timeoutMs: number): Promise<void> {
    const decided = new AbortController();
    void this.#modules.membership.refusal.decided.then(() => decided.abort());
    await pause(this.#ports.clock, timeoutMs, decided.signal);
  }

  get allowsPlainTraffic(): boolean {
    return this.#modules.network?.encryption !== "on";
  }

  get peers(): Modules["peers"] {
    return this.#modules.peers;
  }

  get writes(): Modules["writes"] {
    return this.#modules.writes;
  }

  get witnessList(): Modules["ports"]["witnessList"] {
    return this.#modules.ports.witnessList;
  }

  get discovery(): Discovery {
    return this.#modules.ports.discovery;
  }

  /** Returns the fleet as this node's cohorts see it. */
  fleetSnapshot(): ReturnType<Modules["fleetSnapshot"]> {
    return this.#modules.fleetSnapshot();
  }

  /** The cohorts that this node is a member of. */
  cohorts(): readonly CohortMember[] {
    return this.#modules.cohortMembers.all();
  }

  /** Returns this node's capacity and the resources that its promises reserve. */
  promiseTableSummary(): PromiseTableSummary {
    return this.#modules.promiseTable.summary();
  }

  /** Returns the latest status report of each of this node's promises. */
  reports(): readonly InstanceReport[] {
    return this.#modules.promiseTable.entries().map(({ report }) => report);
  }

  async #down(how: ShutdownOptions): Promise<DownView> {
    if (how.keep && how.halt !== true) return this.#stopForRestart();
    const { promiseTable, condition, endpointsDriver, cohortMembers, membership, network, peers } =
      this.#modules;
    const all = {
      ...this.#ports,
      discovery: this.discovery,
      promiseTable,
      condition,
      endpointsDriver,
      cohortMembers,
      membership,
      network,
      peers,
      deployments: this.#modules.requests.deployments,
      replication: this.#modules.replication,
      fleetSnapshot: () => this.#modules.fleetSnapshot(),
      imageHolders: this.#modules.loadedImages.holders,
    };
    await prepareShutdown(all, this.#options.name, how);
    this.shouldForget = how.forget === true;
    if (how.halt !== true) await this.#modules.replication?.stopServing();
    await this.close();
    return {};
  }

  async #stopForRestart(): Promise<DownView> {
    const { promiseTable, condition, cohortMembers, metaGossip } = this.#modules;
    const ports = { ...this.#ports, discovery: this.discovery, promiseTable, cohortMembers, metaGossip };
    // Long leases would delay the failover from a machine that is shutting down.
    const mayReturn = !this.#isClosed && condition.maintenance.shutdown === undefined;
    const leases = mayReturn ? await prepareRestart(ports, this.#options.id) : [];
    await this.close();
    return leases.length === 0 ? {} : { leases };
  }

  /**
   * Shuts down this agent after it has found that its machine is a clone of the one at `original`. First
   * stops sending under the shared identity, then stops the duplicate replicas.
   */
  async #stopAsClone(original: Address): Promise<void> {
    const { promiseTable, cohortMembers, membership, network, transport } = this.#modules;
    if (this.#isClosed) return;
    this.#ports.disown(original);
    // Give the transport time to send its response to the original machine's identity check.
    await pause(this.#ports.clock, responseFlushMs);
    this.#modules.reachability.close();
    this.#modules.routing?.close();
    this.#modules.ports.witnessList.close();
    membership.close();
    cohortMembers.close();
    await transport.close();
    await promiseTable.stopAll(causeText("cloned-machine"));
    await network?.leave();
    await this.close();
  }

  #keysChanged(): void {
    const { keyring } = this.#ports;
    if (keyring.forgotten.length === 0) return;
    this.#modules.membership.ban(keyring.forgotten.map(({ id }) => id));
    this.#modules.metaGossip.setKeysMark(keyring.mark);
    this.#fleetChanged();
  }

  #conditionChanged(): void {
    this.#modules.metaGossip.conditionChanged();
    this.#fleetChanged();
  }

  #receiveDatagram(from: Address | undefined, payload: Uint8Array): void {
    const { routing, membership } = this.#modules;
    if (routing !== undefined && payload[0] === routingTag) routing.receive(from ?? "unknown", payload);
    else membership.receiveDatagram(from, payload);
  }

  #receivePost(from: NodeId, channel: string, payload: Uint8Array): void {
    const { directory, endpointsDriver, requests, turn } = this.#modules;
    if (channel === datagramChannel) return this.#receiveDatagram(undefined, payload);
    if (turn.isFull) return;
    try {
      if (requests.raftTransport.receive(from, channel, payload)) return;
      if (channel === directoryChannel) directory.receive(from, payload);
      else if (channel === endpointsChannel) endpointsDriver.receive(from, payload);
    } catch (error) {
      const { outdated, rejections } = this.#modules.membership;
      if (outdated.logNotice(from, channel, payload, error)) return;
      if (rejections.note(from, channel, error) === undefined)
        this.#ports.logger.warn("message rejected", { from, channel, error: String(error) });
    }
  }

  #promisesChanged(): void {
    this.#modules.metaGossip.changed();
    this.#modules.network?.promiseTableChanged();
    this.#modules.volumeMoves.fence.promiseTableChanged();
  }

  #fleetEvent(event: MembershipEvent): void {
    if (event.kind === "self-elsewhere") void this.#modules.cloneDetector.check(event.addresses);
    if (event.kind === "packet-loss-changed") return this.#packetLossChanged();
    if (
      event.kind === "self-elsewhere" ||
      event.kind === "message-rejected" ||
      event.kind === "self-paused" ||
      event.kind === "self-left"
    )
      return;
    const { membership, directory } = this.#modules;
    const { clock } = this.#ports;
    this.#fleetEvents.push(event);
    if (!membership.canWait(event)) return this.#deliverFleetEvents();
    // Lookups already respond from the new leaf set, so the directory must not lag behind.
    if (event.kind !== "member-updated") directory.leafSetChanged(membership.leafSet());
    if (this.#fleetEvents.length === 1)
      clock.at(clock.now() + fleetBatchMs, () => this.#deliverFleetEvents());
  }

  #packetLossChanged(): void {
    if (this.#isClosed) return;
    const { membership, network, resourceMonitor } = this.#modules;
    const { isOwn, avoided } = membership.packetLoss.verdict;
    const names = [...avoided].map((id) => membership.record(id)?.name ?? id);
    this.#ports.logger.info("packet loss has changed", { onMostLinks: isOwn, avoided: shortList(names, 8) });
    network?.packetLossChanged();
    resourceMonitor.networkChanged();
    this.watch.fleetChanged(false);
  }

  #deliverFleetEvents(): void {
    if (this.#isClosed || this.#fleetEvents.length === 0) return;
    for (const event of this.#fleetEvents.splice(0)) this.#modules.network?.fleetEvent(event);
    this.#scheduleFleetChanged();
  }

  #scheduleFleetChanged(): void {
    if (this.#isFleetDirty) return;
    this.#isFleetDirty = true;
    queueMicrotask(() => {
      this.#isFleetDirty = false;
      if (!this.#isClosed) this.#fleetChanged();
    });
  }

  #fleetChanged(): void {
    const { directory, endpointsDriver, cohortMembers, metaGossip, recovery, requests } = this.#modules;
    const snapshot = this.#modules.fleetSnapshot();
    requests.raftTransport.fleetChanged();
    const { isPartial } = this.discovery;
    // A subscribed member may enter or leave the leaf set without changing the snapshot.
    if (isPartial) directory.leafSetChanged(this.#modules.membership.leafSet());
    const isLoadOnly = cohortMembers.news.isLoadOnly(snapshot);
    this.watch.fleetChanged(isLoadOnly);
    if (isLoadOnly) return cohortMembers.news.loadChanged(snapshot);
    metaGossip.changed();
    endpointsDriver.fleetChanged(snapshot);
    if (!isPartial) directory.liveChanged([...snapshot.alive, ...snapshot.suspect].map(({ id }) => id));
    cohortMembers.news.changed(snapshot);
    recovery.fleetChanged(snapshot);
    this.audit.sync();
  }
}
