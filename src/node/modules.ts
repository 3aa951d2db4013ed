/**
 * Constructs a node's modules and wires them together, without starting them.
 * A constructor gets only modules that exist already. A later module registers with an earlier one.
 */
import { machineHosts } from "../model/fleet/websocket-address.ts";
import type { FleetApi } from "../api/fleet.ts";
import type { Members } from "../core/cohort/messages.ts";
import { supervisorOptionsFor } from "../core/supervisor/options.ts";
import { createSpreadPolicy } from "../core/placement/policy.ts";
import { withRecentAwards } from "./cohorts/recent-awards.ts";
import { freeOf, smallBlockPromisesMax } from "../core/placement/promise-table.ts";
import { createRng } from "../core/rng.ts";
import type { CohortRecord } from "../model/cohort/cohort-record.ts";
import { deploymentName } from "../model/deployment/spec.ts";
import { ingressName } from "../model/ingress/status.ts";
import type { Address } from "../ports/transport.ts";
import { wantedLeaseMs } from "./promises/leases/lease-duration.ts";
import { leaseRequests } from "./promises/leases/lease-requests.ts";
import { PromiseTableDriver } from "./promises/promise-table-driver.ts";
import type { PromiseTableDriverPorts } from "./promises/promise-table-ports.ts";
import { Access } from "./fleet/trust/access.ts";
import type { Reachability } from "./fleet/reachability/reachability.ts";
import type { RelayTransport } from "./peers/relay-transport.ts";
import { indexRefOf } from "./fleet/directory/cohort-records.ts";
import { Directory } from "./fleet/directory/directory.ts";
import { runPendingCall } from "./cohorts/peer-calls.ts";
import { currentSnapshot } from "./fleet/membership/current-snapshot.ts";
import { pushPullMethod, type Membership } from "./fleet/membership/membership.ts";
import type { Discovery } from "./fleet/discovery/discovery.ts";
import { openFleet } from "./fleet/open-fleet.ts";
import type { Routing } from "./fleet/discovery/routing.ts";
import { CohortSubscriptions } from "./cohorts/subscriptions.ts";
import { CohortMembers, type CohortMembersPorts } from "./cohorts/cohort-members.ts";
import type { DiscardedList } from "./fleet/discarded-list.ts";
import { openRequests, type Requests } from "./requests/requests.ts";
import { OwnCondition } from "./fleet/node-settings/own-condition.ts";
import { CloneDetector, cloneCheckMethod } from "./fleet/membership/clone-detector.ts";
import { withEffectiveStatus } from "./fleet/membership/fleet-state.ts";
import { Ancestors } from "./bootstrap/ancestors.ts";
import { Reservations } from "./bootstrap/reservations.ts";
import { Recovery } from "./bootstrap/recovery.ts";
import { EndpointsDriver } from "./endpoints/endpoints-driver.ts";
import type { AgentOptions } from "./options.ts";
import type { AgentPorts } from "./agent-ports.ts";
import { Network } from "./network/network.ts";
import { NodeImages } from "./containers/node-images.ts";
import { openData, type RegisteredVolumes } from "./containers/registered-volumes.ts";
import { MissingData } from "./containers/missing-data.ts";
import { PeerImages } from "./images/peer-images.ts";
import { StandbyCopies } from "./promises/admission/standby-copies.ts";
import { callNeedsOf } from "../model/deployment/template.ts";
import { BlobSharing } from "./images/blob-sharing.ts";
import { MetaGossip } from "./fleet/membership/meta-gossip.ts";
import { Namespaces } from "./fleet/namespaces.ts";
import { namespaceFleetRecord } from "./fleet/directory/namespace-record.ts";
import { Quotas } from "./fleet/quotas.ts";
import { Meters } from "./metrics/meters.ts";
import type { Peers } from "./peers/peers.ts";
import { Reporter } from "./promises/reporter.ts";
import { Turn } from "./turn/turn.ts";
import { WatchService } from "./watch/watch-service.ts";
import type { FleetView } from "./cohorts/views/deployment-views.ts";
import { VolumeMoves } from "./moving/volume-moves.ts";
import { openReplication, type ReplicationParts } from "./replication/open-replication.ts";
import type { Replication } from "./replication/replication.ts";
import { Stores } from "./stores/stores.ts";
import { ConfigRepository } from "./configs/config-repository.ts";
import { ConfigValues } from "./configs/config-values.ts";
import { Configs } from "./configs/configs.ts";
import { withInitialConfigs } from "./configs/initial-configs.ts";
import { OwnRuntimes } from "./fleet/node-settings/own-runtimes.ts";
import { runtimeBitsOf } from "../model/runtimes/advertised.ts";
import { RemoteMounter } from "./promises/mounts/remote-mounter.ts";
import { CsiVolumes } from "./csi/csi-volumes.ts";
import { Documents } from "./documents/documents.ts";
import { LoadedImages } from "./images/loaded/loaded-images.ts";
import { PendingWrites } from "./cohorts/routing/write-deadline.ts";
import { DeploymentReads } from "./requests/deployments/deployment-reads.ts";
import { refuseMinority } from "./requests/deployments/complete-list.ts";
import { listDeployments } from "./requests/deployments/list-records.ts";
import { Snapshots } from "./snapshots/snapshots.ts";
import { RestoreRecovery } from "./snapshots/restore/recovery.ts";
import { ResourceMonitor } from "./containers/resource-monitor.ts";
import { warningMetric } from "./metrics/usage-metrics.ts";
import type { MetricFamily } from "../model/usage/metric.ts";
import { imagesOfPrunedDeployments } from "./documents/release-images.ts";
import { reserveForLeader } from "./cohorts/reserve-stop.ts";
import type { WitnessList } from "./fleet/witnesses/witness-list.ts";
import type { OffNodes } from "./fleet/lost-nodes/off-nodes.ts";
import type { Reach } from "./fleet/lost-nodes/reach.ts";
import { SecretKeys } from "./fleet/trust/secret-keys.ts";
import { AuditRecords } from "./audit/audit-records.ts";

/** Callbacks from the modules to the agent. */
export interface ModuleEvents {
  readonly conditionChanged: () => void;
  readonly promiseTableChanged: () => void;
  readonly scheduleFleetChanged: () => void;
  /** Called when another machine has this node's identity and had it first. */
  readonly cloneDetected: (original: Address) => void;
  readonly down: FleetApi["down"];
}

export class Modules {
  /** The ports, wrapped for metrics, and the way to find members, which most modules need. */
  readonly ports: AgentPorts & {
    readonly discovery: Discovery;
    readonly witnessList: WitnessList;
    readonly offNodes: OffNodes;
    readonly discardedList: DiscardedList;
    readonly reach: () => Reach;
  };
  readonly condition: OwnCondition;
  readonly runtimes: OwnRuntimes;
  readonly turn: Turn;
  readonly membership: Membership;
  readonly transport: RelayTransport;
  readonly peers: Peers;
  readonly reachability: Reachability;
  readonly directory: Directory;
  readonly registeredVolumes: RegisteredVolumes;
  readonly promiseTable: PromiseTableDriver;
  readonly metaGossip: MetaGossip;
  readonly resourceMonitor: ResourceMonitor;
  readonly cloneDetector: CloneDetector;
  readonly images: NodeImages;
  readonly loadedImages: LoadedImages;
  readonly blobSharing: BlobSharing;
  readonly standbyCopies: StandbyCopies;
  readonly #imageSources: Pick<PromiseTableDriverPorts, "loads" | "peerImages">;
  readonly reporter: Reporter;
  readonly endpointsDriver: EndpointsDriver;
  readonly namespaces: Namespaces;
  readonly access: Access;
  readonly audit: AuditRecords;
  readonly secretKeys: SecretKeys;
  readonly quotas: Quotas;
  /** Undefined if this machine is not part of the overlay network. */
  readonly network: Network | undefined;
  readonly cohortMembers: CohortMembers;
  readonly recovery: Recovery;
  readonly reservations: Reservations;
  readonly requests: Requests;
  readonly volumeMoves: VolumeMoves;
  readonly restoreRecovery: RestoreRecovery;
  readonly snapshots: Snapshots;
  /** Undefined if this machine cannot keep copies of replicated volumes. */
  readonly replication: Replication | undefined;
  readonly writes: PendingWrites;
  readonly stores: Stores;
  readonly documents: Documents;
  readonly csi: CsiVolumes;
  readonly configs: Configs;
  readonly watchService: WatchService;
  readonly #options: AgentOptions;
  readonly #ancestors: Ancestors;
  readonly #subscriptions: CohortSubscriptions;
  readonly #agent: ModuleEvents;
  readonly meters: Meters;
  readonly #mayBeClone = (): boolean => this.cloneDetector.mayBeClone;
  #snapshot: (() => Members) | undefined;
  readonly routing: Routing | undefined;

  constructor(dependencies: AgentPorts, options: AgentOptions, agent: ModuleEvents) {
    [this.#agent, this.#options] = [agent, options];
    this.meters = new Meters(dependencies);
    const metered = { ...dependencies, ...this.meters.ports };
    this.condition = new OwnCondition({ ...metered, changed: agent.conditionChanged }, options);
    this.runtimes = new OwnRuntimes(metered, options.policy);
    this.turn = new Turn({ ...metered, storeChanged: (isFailing) => this.condition.storeChanged(isFailing) });
    const seed = (): number => new DataView(metered.entropy.bytes(4).slice().buffer).getUint32(0);
    const opened = openFleet(metered, options, seed);
    const { peers, discovery, transport, membership, stored, reach } = opened;
    [this.membership, this.peers, this.transport] = [membership, peers, opened.relayTransport];
    this.routing = opened.routing;
    this.reachability = opened.reachability;
    const ports = (this.ports = { ...metered, discovery, transport, ...stored, reach });
    const view = this.#createView();
    const policy = createSpreadPolicy(createRng(seed()));
    const fleet = (): Members => this.fleetSnapshot();
    const directory = (this.directory = this.#createDirectory(seed()));
    this.#subscriptions = new CohortSubscriptions({ ...ports, fleet });
    const cohortMembers = (this.cohortMembers = this.#createCohortMembers({ policy, fleet }));
    this.#ancestors = new Ancestors({ ...ports, peers, cohortMembers });
    const reads = new DeploymentReads({ ...ports, peers, cohortMembers, view });
    this.loadedImages = this.#createLoadedImages(reads);
    this.#imageSources = this.#createImageSources(fleet);
    const data = openData({ ...ports, directory, peers, membership: this.membership }, options.id);
    this.registeredVolumes = data.volumes;
    const cohortRecordOf = directory.cohortRecordOf.bind(directory);
    const recordPorts = { ...ports, cohortMembers, cohortRecordOf, membership, peers, directory };
    this.access = new Access(recordPorts);
    this.audit = new AuditRecords(recordPorts, options.name);
    this.cloneDetector = this.#createCloneDetector();
    this.promiseTable = this.#createTable({ ...data, cohortRecordOf });
    this.restoreRecovery = new RestoreRecovery(ports);
    for (const one of [this.restoreRecovery, new MissingData(data, options), new RemoteMounter(ports)])
      this.promiseTable.mounts.register(one);
    this.metaGossip = this.#createMetaGossip();
    this.resourceMonitor = this.#createResourceMonitor();
    this.blobSharing = this.#createBlobSharing(dependencies);
    this.images = this.#createImages();
    this.endpointsDriver = new EndpointsDriver(recordPorts, { self: options.id, seed: seed() });
    this.namespaces = new Namespaces(recordPorts, namespaceFleetRecord(recordPorts));
    this.quotas = new Quotas({ ...recordPorts, namespaces: this.namespaces });
    this.network = this.#createNetwork();
    const fetchKeys = (from: string) => this.requests.fleet.fetchKeys(from);
    const parts = {
      ...recordPorts,
      ancestors: this.#ancestors,
      reservations: (this.reservations = new Reservations({ ...recordPorts, ancestors: this.#ancestors })),
      secretKeys: (this.secretKeys = new SecretKeys({ ...recordPorts, fetchKeys })),
      turn: this.turn,
      ...this.#imageSources,
      ...data,
      namespaces: this.namespaces,
      view,
      promiseTable: this.promiseTable,
      restoreRecovery: this.restoreRecovery,
      availability: this.condition.availability,
      labelsAndTaints: this.condition.labelsAndTaints,
      runtimes: this.runtimes,
    };
    const replication = (this.replication = this.#createReplication(parts, reads));
    const isSearching = (): boolean => this.membership.isSearching;
    const writes = (this.writes = new PendingWrites(ports.clock));
    const bootstrapPorts = { ...parts, writes, policy, fleet, isSearching, nodeImages: this.images };
    this.recovery = new Recovery(bootstrapPorts, { recoverAfterMs: options.recoverAfterMs });
    this.reporter = this.#createReporter(cohortRecordOf);
    this.stores = new Stores({ ...bootstrapPorts, recovery: this.recovery });
    this.documents = new Documents({ ...bootstrapPorts, recovery: this.recovery });
    this.csi = new CsiVolumes({ ...parts, stores: this.stores, mayBeClone: this.#mayBeClone }, options);
    const repository = new ConfigRepository(new ConfigValues(this.stores, ports.entropy), parts);
    this.requests = openRequests(
      {
        ...bootstrapPorts,
        replication: this.replication,
        reachability: this.reachability,
        quotas: this.quotas,
        csiVolumes: this.csi,
        standbyCopies: (this.standbyCopies = new StandbyCopies(bootstrapPorts, options)),
        snapshotBytesOf: (selector) => this.snapshots.bytesOf(selector),
        withInitialConfigs: (deployments, spec) => withInitialConfigs({ repository }, deployments, spec),
        endpointsDriver: this.endpointsDriver,
        network: this.network,
        reporter: this.reporter,
        recovery: this.recovery,
        recover: (...of) => this.recovery.recoverManually(...of),
        otherMetrics: () => this.#otherMetrics(),
        down: agent.down,
      },
      options,
    );
    const { deployments } = this.requests;
    const change = deployments.change.bind(deployments);
    const isInstalling = (id: string): boolean => this.snapshots.installs.has(id);
    this.volumeMoves = new VolumeMoves({ ...parts, fleet, deployments, change, isInstalling });
    const [quota, moves] = [deployments.gate, this.volumeMoves];
    this.snapshots = new Snapshots({ ...parts, replication, quota, deployments, change, moves });
    this.configs = new Configs({ ...bootstrapPorts, deployments, repository });
    this.watchService = this.#createWatchService(view);
    this.#register();
  }

  /** Returns the snapshot of the fleet that is passed to cohorts. */
  fleetSnapshot(): Members {
    this.#snapshot ??= currentSnapshot(this.membership, this.ports.discovery, () => {
      const { isMinority, reached, missing } = this.ports.reach();
      return {
        self: this.#options.id,
        condition: this.condition.requested,
        maintenance: this.condition.maintenance,
        labelsAndTaints: this.condition.labelsAndTaints.current,
        forgotten: this.ports.keyring.forgotten,
        off: this.ports.offNodes.all,
        isMinority,
        reach: { reached: reached.length, missing: missing.length },
      };
    });
    return this.#snapshot();
  }

  /** Registers later modules with earlier ones. Listeners and checks are called in the order given here. */
  #register(): void {
    const {
      cohortMembers,
      promiseTable,
      endpointsDriver,
      metaGossip,
      network,
      recovery,
      volumeMoves,
      peers,
    } = this;
    // Image layers are unpacked with empty files in place of device nodes while any user has the editor role.
    // All namespaces share the layers, so an editor of any namespace counts.
    this.ports.images.emptyDevicesWhile(() => this.access.hasEditor());
    this.runtimes.listen(() => metaGossip.changed());
    this.loadedImages.listen(() => metaGossip.changed());
    this.reachability.listen(() => network?.fleetChanged());
    this.reachability.listen(this.#agent.scheduleFleetChanged);
    this.ports.offNodes.listen(this.#agent.scheduleFleetChanged);
    this.ports.witnessList.onUpdate(() => {
      if (this.ports.reach().missing.length !== this.cohortMembers.news.missingCount)
        this.#agent.scheduleFleetChanged();
    });
    this.directory.onDeposed(({ group }, winner) => recovery.deposed(group, winner));
    this.cloneDetector.onOriginal(() => promiseTable.renumberReports());
    this.requests.localVolumes.addRemovalCheck((volume) => volumeMoves.refuseMoving(volume));
    this.requests.localVolumes.addRemovalCheck((volume) => this.snapshots.refuseBusy(volume));
    volumeMoves.requests.addCheck((volume) => this.snapshots.refuseBusy(volume));

    const callPorts = {
      peers,
      logger: this.ports.logger,
      settled: endpointsDriver.settled.bind(endpointsDriver),
    };
    cohortMembers.register({
      send: (...sent) => this.requests.raftTransport.send(...sent),
      sendWake: (group, node) => this.requests.raftTransport.wakeNotices.send(group, node),
      pendingCall: (member, call) => void runPendingCall(callPorts, member, call),
      confirm: async (member) => recovery.confirm(member),
      overruled: (known) => recovery.overruled(known),
      discarded: (state) => recovery.discarded(state),
      forgotten: (record) => recovery.forgotten(record),
    });
    for (const listener of [this.#subscriptions, endpointsDriver, this.configs.poller, this.watchService])
      cohortMembers.onStep((member) => listener.stepped(member));

    promiseTable.onReport((report, cohort) =>
      this.reporter.submit(this.meters.restarts.observe(report), cohort),
    );
    const { awards } = promiseTable;
    awards.addAdmissionCheck({
      refusal: (terms) => volumeMoves.fence.forwarded(terms),
      finalRefusal: (terms) => volumeMoves.fence.postponed(terms),
    });
    awards.addAdmissionCheck({ refusal: (terms) => this.csi.refuseAward(terms) });
    awards.addAdmissionCheck({ refusal: (terms) => this.quotas.refusal(callNeedsOf(terms)) });
    if (network !== undefined) {
      awards.addAdmissionCheck({
        takenPorts: (deployment, ports) => network.portsOfOthers(deployment, ports),
      });
      promiseTable.registerNetwork(network);
    }

    peers.handleRaw(cloneCheckMethod, async (from, payload) => this.cloneDetector.respond(from, payload));
    peers.handleRaw(pushPullMethod, async (from, payload) =>
      this.membership.receivePushPull(payload).catch((error: unknown) => {
        this.membership.rejections.note(from, pushPullMethod, error);
        throw error;
      }),
    );
  }

  #createView(): FleetView {
    return {
      fleetPrefix: this.#options.fleetPrefix,
      member: (id) => withEffectiveStatus(this.membership.remembered(id), this.#options.id),
    };
  }

  #createLoadedImages(reads: DeploymentReads): LoadedImages {
    const { peers, directory, membership, cohortMembers } = this;
    const ports = { ...this.ports, peers, directory, membership, cohortMembers, ancestors: this.#ancestors };
    return new LoadedImages(
      {
        ...ports,
        fleet: () => this.fleetSnapshot(),
        deployments: async () => {
          refuseMinority(ports.witnessList);
          return listDeployments(ports, undefined, (record) => reads.read(record), { complete: true });
        },
        releaseImages: (namespace) => imagesOfPrunedDeployments(this.documents, namespace),
        cohortStates: () =>
          cohortMembers.all().flatMap(({ state }) => (state?.status === "active" ? [state] : [])),
      },
      this.#options,
    );
  }

  #createTable(
    dependencies: Pick<
      PromiseTableDriverPorts,
      "volumes" | "copier" | "volumeLocations" | "dataPlaces" | "cohortRecordOf"
    >,
  ): PromiseTableDriver {
    const { availability, labelsAndTaints } = this.condition;
    const questions = {
      peers: this.peers,
      cohortMembers: this.cohortMembers,
      mayBeClone: () => this.cloneDetector.mayBeClone || !this.membership.isSettled,
    };
    return new PromiseTableDriver(
      {
        ...this.ports,
        ...dependencies,
        turn: this.turn,
        ...this.#imageSources,
        ...(this.ports.discovery.isPartial && { promisesMax: smallBlockPromisesMax }),
        nodeAddress: () => {
          const hosts = machineHosts(this.ports.transport.addresses());
          return hosts.find((host) => !host.includes(":")) ?? hosts[0] ?? "127.0.0.1";
        },
        hasEditor: (namespace) => this.access.hasEditor(namespace),
        quotaRefusal: (terms) => this.quotas.refusal(callNeedsOf(terms)),
        runtimes: this.runtimes,
        isOutageExcused: () => availability.current === "draining",
        isClosed: () => this.condition.isClosed,
        labelsAndTaints: () => labelsAndTaints.current,
        changed: () => {
          this.#subscriptions.promisesChanged(this.promiseTable);
          this.#agent.promiseTableChanged();
        },
        wantedLeaseMs: ({ voters }) => wantedLeaseMs(this.ports.discovery, this.#options, voters),
        requestLeases: leaseRequests({ ...this.ports, ...questions }),
      },
      { ...this.#options, node: this.#options.id, supervisor: supervisorOptionsFor(this.#options.capacity) },
    );
  }

  #createDirectory(seed: number): Directory {
    const ports = { ...this.ports, turn: this.turn, peers: this.peers };
    return new Directory(ports, { self: this.#options.id, seed });
  }

  #createCohortMembers(dependencies: Pick<CohortMembersPorts, "policy" | "fleet">): CohortMembers {
    const policy = withRecentAwards(dependencies.policy, this.ports.clock);
    const ports = { ...this.ports, ...dependencies, policy, turn: this.turn };
    return new CohortMembers(
      {
        ...ports,
        peers: this.peers,
        testTrialMs: this.#options.testTrialMs,
        search: (member, effect) => void this.#subscriptions.search(member, effect),
        reserveStop: (record, promise) => reserveForLeader(ports, this.requests.deployments, record, promise),
        publishRecord: (record) => this.directory.announce(record),
      },
      { self: this.#options.id, log: this.#options.log },
    );
  }

  #createReporter(cohortRecordOf: (id: string) => Promise<CohortRecord | undefined>): Reporter {
    return new Reporter({
      peers: this.peers,
      logger: this.ports.logger,
      cohortRecordOf,
      cohortChanged: (cohort) => this.promiseTable.cohortChanged(cohort),
      releaseGroup: (group, reason) => this.promiseTable.releaseGroup(group, reason),
      deposed: (group, holding) => this.recovery.deposed(group, holding),
      forgotten: (record) => this.recovery.forgotten(record),
    });
  }

  #createMetaGossip(): MetaGossip {
    return new MetaGossip(
      {
        ...this.ports,
        free: () => freeOf(this.promiseTable.summary()),
        condition: () => this.condition.gossiped(),
        promises: () => this.promiseTable.summary().lines.length,
        labelsAndTaints: () => this.condition.labelsAndTaints.current,
        outages: () => this.promiseTable.outages.current,
        hasLoadedImages: () => this.loadedImages.isAdvertised,
        runtimeBits: () => this.runtimes.current && runtimeBitsOf(this.runtimes.current),
        // Membership emits no event for this node's own metadata changes, so notify the agent explicitly: the
        // local cohorts also depend on this node's load.
        gossip: (meta) => this.membership.own.updateMeta(meta, this.#agent.scheduleFleetChanged),
        membership: this.membership,
      },
      this.#options,
    );
  }

  #createResourceMonitor(): ResourceMonitor {
    const { ports, promiseTable, metaGossip } = this;
    return new ResourceMonitor({
      ...ports,
      promiseTable,
      metaGossip,
      peers: this.peers,
      membership: this.membership,
      imageMountOf: (terms) => this.replication?.mountPath(terms),
      pathWarnings: () => this.network?.paths.warnings ?? [],
      hasDivergedCopy: () => this.replication?.hasDivergedCopy === true,
    });
  }

  #otherMetrics(): readonly MetricFamily[] {
    const warnings = warningMetric(this.resourceMonitor.warnings);
    return [...this.meters.families(), this.blobSharing.metric(), warnings, ...this.ports.processMetrics()];
  }

  #createNetwork(): Network | undefined {
    const { overlay } = this.ports;
    if (overlay === undefined) return undefined;
    const { membership, endpointsDriver, promiseTable, namespaces, peers } = this;
    const parts = {
      membership,
      endpointsDriver,
      promiseTable,
      namespaces,
      peers,
      gossip: this.metaGossip,
      directory: this.directory,
      cutOffChanged: () => this.watchService.cutOffChanged(),
      warningsChanged: () => this.resourceMonitor.networkChanged(),
      setNoOverlay: (isTainted: boolean) => this.condition.labelsAndTaints.setNoOverlay(isTainted),
      deploymentsOf: async (namespace: string) =>
        (await this.directory.get(indexRefOf(namespace))).entries.flatMap(({ id, isPresent }) =>
          isPresent ? [id] : [],
        ),
    };
    return new Network({ ...this.ports, ...parts, overlay }, this.#options);
  }

  #createReplication(
    parts: Omit<ReplicationParts, "deploymentsOf" | "access" | "network">,
    reads: DeploymentReads,
  ): Replication | undefined {
    const { access, network, directory, cohortMembers } = this;
    const ports = { ...this.ports, directory, cohortMembers, ancestors: this.#ancestors };
    const deploymentsOf = (namespace: string) =>
      listDeployments(ports, namespace, (record) => reads.readAwaitingLeader(record));
    return openReplication({ ...parts, deploymentsOf, access, network });
  }

  #createWatchService(view: FleetView): WatchService {
    const { peers, cohortMembers, directory, membership, namespaces, requests } = this;
    const watchService = new WatchService({
      ...this.ports,
      peers,
      cohortMembers,
      directory,
      membership,
      view,
      endpointsDriver: this.endpointsDriver,
      fleetPrefix: this.#options.fleetPrefix,
      isCutOff: (node) => this.network?.isCutOff(node) ?? membership.isCutOff(node),
      runsIngress: () =>
        this.promiseTable
          .entries()
          .some(({ terms, report }) => deploymentName(terms) === ingressName && report.phase !== "stopped"),
      stores: this.stores.route,
      nodes: (members) => requests.fleet.nodes(members),
      namespaceViews: async () => namespaces.list(),
      usage: async (members) => requests.containers.usage("fleet", members && { members }),
    });
    namespaces.listen(() => watchService.namespacesChanged());
    return watchService;
  }

  #createImageSources(fleet: () => Members): Pick<PromiseTableDriverPorts, "loads" | "peerImages"> {
    const peerImages = new PeerImages({ ...this.ports, peers: this.peers, fleet }, this.#options);
    return { loads: this.loadedImages.resolver, peerImages };
  }

  #createImages(): NodeImages {
    const { ports, promiseTable, loadedImages: loaded, blobSharing: sharing } = this;
    return new NodeImages({
      ...ports,
      promiseTable,
      loaded,
      sharing,
      peerImages: this.#imageSources.peerImages,
      cohorts: () => this.cohortMembers.all(),
    });
  }

  #createBlobSharing(ports: AgentPorts): BlobSharing {
    const { peers, directory, membership } = this;
    return new BlobSharing(
      { ...ports, discovery: this.ports.discovery, peers, directory, membership },
      this.#options,
    );
  }

  #createCloneDetector(): CloneDetector {
    return new CloneDetector(
      {
        ...this.ports,
        transport: this.transport,
        cloneDetected: this.#agent.cloneDetected,
      },
      this.#options,
    );
  }
}
