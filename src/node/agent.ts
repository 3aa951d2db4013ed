/**
 * One node, whole: its fleet, its directory, its promise book and its cohorts, joined and offered to
 * the edges. Everything outside comes in through ports; the simulator runs this very class.
 */
import type { Members } from "../core/cohort/messages.ts";
import { keeperDefaults } from "../core/keeper/options.ts";
import type { MembershipEvent } from "../core/membership/protocol.ts";
import { membershipDefaults } from "../core/membership/options.ts";
import { createSpreadPolicy } from "../core/placement/policy.ts";
import { freeOf, type BookSummary } from "../core/placement/book.ts";
import { createRng } from "../core/rng.ts";
import type { Charter } from "../model/charter.ts";
import type { GroupId, NodeId } from "../model/ids.ts";
import { pause } from "../ports/clock.ts";
import type { Address, PeerAddress, TransportHandlers } from "../ports/transport.ts";
import { memberRecordSchema } from "../wire/membership.ts";
import { leaseQuestions } from "./promises/lease-questions.ts";
import { Book, type BookPorts } from "./promises/book.ts";
import { Detours } from "./peers/detours.ts";
import { Directory, directoryChannel, type DirectoryPorts } from "./fleet/directory.ts";
import { runErrand } from "./cohorts/errands.ts";
import { Membership, pushPullMethod } from "./fleet/membership.ts";
import { FleetRequests } from "./requests/fleet-requests.ts";
import type { Group } from "./cohorts/group.ts";
import { Groups, type GroupsPorts } from "./cohorts/groups.ts";
import { goDown, type Descent } from "./requests/leaving.ts";
import { GroupMail } from "./requests/group-mail.ts";
import { installHandlers, type HandlerPorts } from "./requests/handlers.ts";
import { OwnCondition } from "./fleet/own-condition.ts";
import { Twins, twinMethod } from "./fleet/twins.ts";
import { fleetSnapshot, gossipedMeta, judged } from "./fleet/fleet-picture.ts";
import { settleFounding } from "./founding/late-founding.ts";
import { Recovery } from "./founding/recovery.ts";
import { Leftovers } from "./founding/leftovers.ts";
import { Containers } from "./containers/containers.ts";
import { Following, followingChannel } from "./following/following.ts";
import type { DeploymentKey, FleetApi, NodeApi } from "./node-api.ts";
import type { AgentOptions } from "./options.ts";
import type { AgentPorts } from "./agent-ports.ts";
import { Network } from "./network/network.ts";
import { NetworkRequests } from "./requests/network-requests.ts";
import { NodeImages } from "./containers/node-images.ts";
import { openData, type EnteredVolumes } from "./containers/entered-volumes.ts";
import { NodeVolumes } from "./requests/node-volumes.ts";
import { MetaGossip } from "./fleet/meta-gossip.ts";
import { Namespaces } from "./fleet/namespaces.ts";
import { Meters } from "./metrics/meters.ts";
import { Peers } from "./peers/peers.ts";
import { Reporter } from "./promises/reporter.ts";
import { DeploymentRequests } from "./requests/deployment-requests.ts";
import { readableRecords } from "./turn/stored-records.ts";
import { Turn } from "./turn/turn.ts";
import { promiseView, type FleetView } from "./cohorts/views.ts";

/** Members named to one that joins: enough that some are still there when it asks. */
const seedsMax = 16;
const lastWordMs = 100;

export class Agent implements NodeApi {
  readonly deployments: DeploymentRequests;
  readonly fleet: FleetRequests;
  readonly containers: Containers;
  readonly network: NetworkRequests;
  readonly images: NodeImages;
  readonly volumes: NodeVolumes;
  readonly following: Following;
  readonly #ports: AgentPorts;
  readonly #options: AgentOptions;
  readonly #meters: Meters;
  readonly #turn: Turn;
  readonly #membership: Membership;
  readonly #transport: Detours;
  readonly #peers: Peers;
  readonly #directory: Directory;
  readonly #book: Book;
  readonly #groups: Groups;
  readonly #leftovers: Leftovers;
  readonly #recovery: Recovery;
  readonly #network: Network | undefined;
  readonly namespaces: Namespaces;
  readonly #reporter: Reporter;
  readonly #volumes: EnteredVolumes;
  readonly #mail: GroupMail;
  #isFleetDirty = false;
  readonly #metaGossip: MetaGossip;
  readonly #twins: Twins;
  readonly #condition: OwnCondition;
  #isClosed = false;
  readonly #ended = Promise.withResolvers<void>();

  constructor(given: AgentPorts, options: AgentOptions) {
    this.#meters = new Meters(given);
    const ports = (this.#ports = { ...given, ...this.#meters.ports });
    this.#options = options;
    const { clock, logger, entropy } = ports;
    this.#condition = new OwnCondition({ ...ports, changed: () => this.#conditionChanged() }, options);
    const { availability, marks } = this.#condition;
    this.#turn = new Turn({ ...ports, storeChanged: (isFailing) => this.#condition.storeChanged(isFailing) });
    const seed = (): number => new DataView(entropy.bytes(4).slice().buffer).getUint32(0);
    this.#membership = new Membership(ports, {
      ...options,
      meta: gossipedMeta(options, options.capacity),
      seed: seed(),
      membership: membershipDefaults,
    });
    const transport = (this.#transport = new Detours({
      ...ports,
      through: (id) => this.#membership.through(id),
    }));
    const ways = { transport, clock, fleet: this.#membership };
    const peers = (this.#peers = new Peers(ways, { self: options.id }));
    const view: FleetView = {
      fleetPrefix: options.fleetPrefix,
      member: (id) => judged(this.#membership.remembered(id), options.id),
    };
    const policy = createSpreadPolicy(createRng(seed()));
    const fleet = (): Members => this.#fleetSnapshot();
    const directory = (this.#directory = this.#createDirectory(seed()));
    const data = openData({ ...ports, directory, peers, membership: this.#membership }, options.id);
    this.#volumes = data.volumes;
    const portsOfOthers: BookPorts["portsOfOthers"] = (deployment, wanted) =>
      this.#network?.portsOfOthers(deployment, wanted) ?? [];
    const groups = { get: (id: GroupId) => this.#groups.get(id), allMade: () => this.#groups.allMade() };
    const mayBeCopy = (): boolean => this.#twins.mayBeCopy || !this.#membership.isSettled;
    const charterOf = async (id: string): Promise<Charter | undefined> => directory.charterOf(id);
    this.#book = new Book(
      {
        ...ports,
        ...data,
        ...{ portsOfOthers, charterOf },
        sharesPorts: () => this.#network?.block !== undefined,
        ...{ isClosed: () => availability.current !== "open", marks: () => marks.current },
        namesAt: async () => this.#network?.namesAt(),
        turn: this.#turn,
        report: (report, cohort) => this.#reporter.submit(this.#meters.restarts.seen(report), cohort),
        changed: () => this.#bookChanged(),
        askLeases: leaseQuestions({ ...ports, peers, groups, mayBeCopy }),
      },
      { ...options, node: options.id, keeper: keeperDefaults },
    );
    this.#metaGossip = this.#createMetaGossip();
    this.#twins = this.#createTwins();
    this.images = new NodeImages({ ...ports, book: this.#book, cohorts: () => this.cohorts() });
    const meets = (group: GroupId, holding: Charter): boolean => this.#recovery.meets(group, holding);
    this.#reporter = new Reporter({
      peers,
      logger,
      charterOf,
      cohortChanged: (cohort) => this.#book.cohortChanged(cohort),
      releaseGroup: (group, reason) => this.#book.releaseGroup(group, reason),
      meets,
    });
    const known = { groups, charterOf, membership: this.#membership };
    this.following = new Following({ ...ports, ...known, peers }, { self: options.id, seed: seed() });
    this.namespaces = new Namespaces({ ...ports, ...known, peers, directory });
    this.#network = this.#createNetwork();
    this.#groups = this.#createGroups({ policy, fleet });
    const parts = {
      ...ports,
      inspect: (key: DeploymentKey) => this.deployments.inspect(key),
      turn: this.#turn,
      peers,
      directory,
      ...data,
      namespaces: this.namespaces,
      view,
      membership: this.#membership,
      book: this.#book,
      groups: this.#groups,
      ...{ availability, marks },
    };
    this.#leftovers = new Leftovers({ ...parts, recovery: () => this.#recovery }, { self: options.id });
    const isSearching = (): boolean => this.#membership.isSearching;
    const founding = { ...parts, policy, fleet, isSearching, nodeImages: this.images };
    this.deployments = new DeploymentRequests({
      ...founding,
      recover: (...of) => this.#recovery.byWord(...of),
    });
    this.#recovery = new Recovery(founding, { recoverAfterMs: options.recoverAfterMs });
    this.volumes = new NodeVolumes({ ...parts, givingUp: this.deployments.givingUp });
    this.containers = new Containers(parts, options);
    const ownPromises = () => this.#book.entries().map((entry) => promiseView(entry, options));
    const otherMetrics = () => [...this.#meters.families(), ...ports.processMetrics()];
    const down: FleetApi["down"] = (how) => this.#down(how);
    const { deployments, following } = this;
    const all = { ...parts, deployments, following, network: this.#network };
    this.network = new NetworkRequests(all, options);
    this.fleet = new FleetRequests({ ...all, otherMetrics, ownPromises, down }, options);
    this.#mail = this.#answerPeers({
      ...parts,
      ...{ reporter: this.#reporter, recovery: this.#recovery, ownPromises, charterOf, portsOfOthers },
    });
  }

  #createDirectory(seed: number): Directory {
    const deposed: DirectoryPorts["deposed"] = ({ group }, winner) =>
      void this.#leftovers.standDown(group, winner);
    const ports = { ...this.#ports, turn: this.#turn, peers: this.#peers, deposed };
    return new Directory({ ...ports, membership: this.#membership }, { self: this.#options.id, seed });
  }

  #answerPeers(handlers: HandlerPorts): GroupMail {
    const peers = this.#peers;
    installHandlers(handlers);
    peers.handleRaw(twinMethod, async (from, payload) => this.#twins.answer(from, payload));
    peers.handleRaw(pushPullMethod, async (_from, payload) => this.#membership.receivePushPull(payload));
    return new GroupMail({ ...handlers, membership: this.#membership });
  }

  #createGroups(given: Pick<GroupsPorts, "policy" | "fleet">): Groups {
    const { logger } = this.#ports;
    const peers = this.#peers;
    const directory = this.#directory;
    const ports = { ...this.#ports, ...given, turn: this.#turn };
    const settled = async (group: Group, timeoutMs: number) => this.following.settled(group, timeoutMs);
    return new Groups(
      {
        ...ports,
        send: (group, messages) => this.#mail.send(group, messages),
        errand: (group, errand) => void runErrand({ peers, logger, settled }, group, errand),
        publishCharter: (charter) => directory.announce(charter),
        retire: (group) => void this.#groups.drop(group.id),
        overruled: (known) => this.#recovery.overruled(known),
        stepped: (group) => this.following.stepped(group),
        settle: async (group) =>
          group.isUntouched
            ? settleFounding({ ...ports, peers, directory, membership: this.#membership }, group)
            : this.#recovery.mayLead(group),
      },
      { self: this.#options.id, log: this.#options.log },
    );
  }

  #createMetaGossip(): MetaGossip {
    return new MetaGossip(
      {
        ...this.#ports,
        free: () => freeOf(this.#book.summary()),
        promises: () => this.#book.summary().lines.length,
        marks: () => this.#condition.marks.current,
        // Membership tells nothing of this node itself, and its own cohorts go by what it has to do, too.
        tell: (meta) => this.#membership.updateMeta(meta, () => this.#fleetMoved()),
        membership: this.#membership,
      },
      this.#options,
    );
  }

  #createNetwork(): Network | undefined {
    const { overlay } = this.#ports;
    if (overlay === undefined) return undefined;
    const parts = {
      membership: this.#membership,
      following: this.following,
      book: this.#book,
      namespaces: this.namespaces,
      gossip: this.#metaGossip,
    };
    return new Network({ ...this.#ports, ...parts, overlay }, this.#options);
  }

  #createTwins(): Twins {
    return new Twins(
      {
        ...this.#ports,
        transport: this.#transport,
        isCopy: (original) => void this.#endAsCopy(original),
        isOriginal: () => this.#book.reportAnew(),
      },
      this.#options,
    );
  }

  /** Reads what is on disk, takes up what runs, and joins the fleet. */
  async start(): Promise<void> {
    this.#membership.listen((event) => this.#fleetEvent(event));
    this.#ports.keyring.listen(() => this.#keysChanged());
    await this.#directory.start();
    await this.namespaces.start();
    this.images.start();
    await this.#network?.start();
    await this.#book.start();
    await this.#groups.load();
    await this.#condition.start();
    const handlers: TransportHandlers = {
      datagram: (from, payload) => this.#membership.receiveDatagram(from, payload),
      post: (from, channel, payload) => this.#receivePost(from, channel, payload),
      call: async (from, method, payload) => this.#peers.receive(from, method, payload),
      open: (from, method, header, stream) => this.#peers.receiveStream(from, method, header, stream),
    };
    await this.#transport.start(this.#membership.outdated.turnAway(handlers, pushPullMethod));
    this.#membership.start();
    this.#keysChanged();
    const cached = await readableRecords(this.#ports, "members", memberRecordSchema);
    await this.#membership.resume([...cached.values()], this.#options.seeds, this.#options.joinAt);
    this.#network?.open();
    this.#fleetChanged();
    this.#leftovers.start();
    this.#volumes.start();
  }

  /** The agent ends; containers go on. */
  async close(): Promise<void> {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#metaGossip.close();
    this.fleet.close();
    const networkClosed = this.#network?.close();
    this.#condition.close();
    for (const part of [this.#leftovers, this.#recovery, this.#volumes, this.following]) part.close();
    this.#groups.close();
    this.#mail.close();
    this.namespaces.close();
    this.#directory.close();
    this.#book.close();
    this.#membership.close();
    await this.#turn.close();
    await this.#transport.close();
    await this.#ports.guard.close();
    await this.#ports.runtime.close();
    await this.#ports.nameServer?.close();
    await networkClosed;
    await this.#ports.fabric.close();
    await this.#ports.store.close();
    this.#ended.resolve();
  }

  /** Resolves when the agent has ended, by `close` or `down`. */
  get closed(): Promise<void> {
    return this.#ended.promise;
  }

  /** Other members that are alive, for those who join. */
  livePeers(): readonly PeerAddress[] {
    return this.#membership
      .members()
      .filter(({ id, status }) => status === "alive" && id !== this.#options.id)
      .slice(0, seedsMax)
      .map(({ id, addresses }) => ({ id, addresses }));
  }

  /** The cohorts that this node is a member of. */
  cohorts(): readonly Group[] {
    return this.#groups.all();
  }

  /** What this node has promised and what it has. */
  bookSummary(): BookSummary {
    return this.#book.summary();
  }

  async #down(how: Descent): Promise<void> {
    const parts = { condition: this.#condition, groups: this.#groups, following: this.following };
    const fleet = { membership: this.#membership, peers: this.#peers, book: this.#book };
    const all = { ...this.#ports, ...parts, ...fleet, network: this.#network };
    await goDown(all, this.#options.name, how);
    await this.close();
  }

  /** Says nothing more in the original's name, then stops what it has started as its double. */
  async #endAsCopy(original: Address): Promise<void> {
    if (this.#isClosed) return;
    this.#ports.disown(original);
    // The answer to the one that asked goes first.
    await pause(this.#ports.clock, lastWordMs);
    this.#membership.close();
    this.#groups.close();
    await this.#transport.close();
    await this.#book.stopAll("this machine is a copy of another one");
    await this.#network?.leave();
    await this.close();
  }

  #keysChanged(): void {
    const { keyring } = this.#ports;
    if (keyring.forgotten.length === 0) return;
    this.#membership.shutOut(keyring.forgotten.map(({ id }) => id));
    this.#metaGossip.keysAre(keyring.mark);
    this.#fleetChanged();
  }

  #conditionChanged(): void {
    this.#metaGossip.conditionIs(this.#condition.told);
    this.#fleetChanged();
  }

  #receivePost(from: NodeId, channel: string, payload: Uint8Array): void {
    if (this.#turn.isFull) return;
    try {
      if (this.#mail.receive(from, channel, payload)) return;
      if (channel === directoryChannel) this.#directory.receive(from, payload);
      else if (channel === followingChannel) this.following.receive(from, payload);
    } catch (error) {
      this.#ports.logger.warn("message rejected", { from, channel, error: String(error) });
    }
  }

  #bookChanged(): void {
    this.#metaGossip.changed();
    this.#network?.bookChanged();
  }

  #fleetEvent(event: MembershipEvent): void {
    if (event.kind === "self-elsewhere") void this.#twins.ask(event.addresses);
    if (
      event.kind === "self-elsewhere" ||
      event.kind === "message-rejected" ||
      event.kind === "self-paused" ||
      event.kind === "self-left"
    )
      return;
    this.#network?.fleetEvent(event);
    this.#fleetMoved();
  }

  #fleetMoved(): void {
    if (this.#isFleetDirty) return;
    this.#isFleetDirty = true;
    queueMicrotask(() => {
      this.#isFleetDirty = false;
      if (!this.#isClosed) this.#fleetChanged();
    });
  }

  #fleetSnapshot(): Members {
    const { willed: condition, marks } = this.#condition;
    const { forgotten } = this.#ports.keyring;
    const picture = { self: this.#options.id, condition, marks: marks.current, forgotten };
    return fleetSnapshot(this.#membership.members(), picture);
  }

  #fleetChanged(): void {
    const snapshot = this.#fleetSnapshot();
    this.#mail.fleetChanged();
    if (this.#groups.news.isOfWork(snapshot)) return this.#groups.news.workChanged(snapshot);
    this.#metaGossip.changed();
    this.following.fleetChanged(snapshot);
    this.#directory.liveChanged([...snapshot.alive, ...snapshot.suspect].map(({ id }) => id));
    this.#groups.news.changed(snapshot);
    this.#recovery.fleetChanged(snapshot);
  }
}
