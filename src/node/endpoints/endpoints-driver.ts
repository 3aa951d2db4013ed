/**
 * Tracking of the endpoints (ready replicas) of deployments, for the components of this node that route
 * connections: DNS, load balancing and ingress routes.
 *
 * A node follows a deployment by subscribing to the endpoints at the deployment's leader. With a full view,
 * every node follows the deployments that publish ports. Other deployments are followed only on request.
 */
import { endpointsOf } from "../../core/cohort/endpoints.ts";
import { bootstrapTerm } from "../../core/cohort/bootstrap.ts";
import type { Members } from "../../core/cohort/messages.ts";
import type { CohortState } from "../../core/cohort/state.ts";
import { EndpointsMachine, type Followed } from "../../core/endpoints/machine.ts";
import { endpointsDefaults, partialViewDefaults } from "../../core/endpoints/options.ts";
import {
  fullUpdateOf,
  type EndpointsEffect,
  type EndpointsInput,
  type EndpointsMessage,
  type Listing,
} from "../../core/endpoints/protocol.ts";
import { createRng } from "../../core/rng.ts";
import type { DeploymentId, GroupId, NodeId } from "../../model/ids.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import type { Store } from "../../ports/store.ts";
import { decodeAs } from "../../wire/encoding/codec.ts";
import { endpointsMessageSchema } from "../../wire/network/endpoint-updates.ts";
import type { CohortMember } from "../cohorts/cohort-member.ts";
import type { Directory } from "../fleet/directory/directory.ts";
import type { Discovery } from "../fleet/discovery/discovery.ts";
import type { Peers } from "../peers/peers.ts";
import { MachineLane } from "../turn/machine-lane.ts";
import { Turn, type Work } from "../turn/turn.ts";
import { AwaitedDeployments } from "./awaited-deployments.ts";
import { EndpointListeners, type EndpointsListener } from "./endpoint-listeners.ts";
import { IndexWriter } from "./index-writer.ts";
import type { Witnessed } from "../fleet/directory/read-result.ts";
import { WatchedVolumes } from "./watched-volumes.ts";

export type { Followed };

export const endpointsChannel = "following";

export interface EndpointsDriverPorts {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly discovery: Pick<Discovery, "isPartial" | "subscribe">;
  readonly store: Store;
  readonly peers: Peers;
  readonly cohortMembers: {
    get(group: GroupId): CohortMember | undefined;
    of(deployment: DeploymentId): CohortMember | undefined;
  };
  readonly directory: Pick<Directory, "put" | "lookUp">;
  /** `isSettled` is false while this node is still looking for the fleet's other nodes after a start. */
  readonly membership: { readonly isSettled: boolean };
}

export class EndpointsDriver {
  readonly #ports: EndpointsDriverPorts;
  readonly #self: NodeId;
  readonly #machine: EndpointsMachine;
  readonly #lane: MachineLane<EndpointsInput, EndpointsEffect>;
  readonly #listeners: EndpointListeners;
  readonly #awaited: AwaitedDeployments;
  readonly #volumes: WatchedVolumes;
  readonly #indexes: IndexWriter | undefined;
  /** For each deployment, the number of `follow` calls minus the number of `unfollow` calls. */
  readonly #followerCounts = new Map<DeploymentId, number>();
  /** The cohorts that this node leads, each with the state that was last published. */
  readonly #leading = new Map<GroupId, CohortState>();
  /**
   * The cohorts that this node leads and whose latest state is not published yet. Their states are published
   * in one batch, instead of once per log entry.
   */
  readonly #dirty = new Set<GroupId>();
  readonly #waits = new Map<number, () => void>();
  #isDoubted: (deployment: DeploymentId, read: Witnessed) => boolean = () => false;
  #bootIds: ReadonlyMap<NodeId, number | undefined> = new Map();
  #nextWait = 1;
  #isClosed = false;

  constructor(ports: EndpointsDriverPorts, { self, seed }: { readonly self: NodeId; readonly seed: number }) {
    const { clock, discovery } = ports;
    this.#ports = ports;
    this.#self = self;
    if (discovery.isPartial) this.#indexes = new IndexWriter(ports.directory);
    const options = discovery.isPartial ? partialViewDefaults : endpointsDefaults;
    this.#machine = new EndpointsMachine({ self, rng: createRng(seed) }, options);
    // This state machine persists nothing, so it has its own turn and need not wait for disk commits.
    const turn = new Turn(ports);
    this.#lane = new MachineLane<EndpointsInput, EndpointsEffect>(
      { turn, clock },
      { machine: this.#machine, timeout: { kind: "timeout" }, work: (effect) => this.#work(effect) },
    );
    this.#awaited = new AwaitedDeployments(this);
    this.#volumes = new WatchedVolumes(this, discovery);
    this.#listeners = new EndpointListeners({
      ...ports,
      current: (deployment) =>
        this.current(deployment) ?? { deployment, endpoints: undefined, isFresh: true },
      taken: (pendingAck) => this.#lane.feed({ kind: "taken", pendingAck }),
    });
    this.listen((followed) => this.#awaited.changed(followed));
    this.listen((followed) => this.#volumes.changed(followed));
  }

  /** Starts following a deployment. Calls are reference-counted, so pair each with one `unfollow`. */
  follow(deployment: DeploymentId): void {
    const others = this.#followerCounts.get(deployment) ?? 0;
    this.#followerCounts.set(deployment, others + 1);
    if (others === 0) this.#lane.feed({ kind: "follow", deployment });
  }

  unfollow(deployment: DeploymentId): void {
    const others = (this.#followerCounts.get(deployment) ?? 0) - 1;
    if (others > 0) this.#followerCounts.set(deployment, others);
    else if (this.#followerCounts.delete(deployment)) this.#lane.feed({ kind: "unfollow", deployment });
  }

  /** Returns undefined if this node does not follow the deployment. */
  current(deployment: DeploymentId): Followed | undefined {
    return this.#machine.current(deployment);
  }

  all(): readonly Followed[] {
    return this.#machine.all();
  }

  /** Returns true while the tunnels to the deployment's current replicas may still be opening. */
  isConnecting(deployment: DeploymentId): boolean {
    return this.#ports.discovery.isPartial && this.#listeners.isBusy(deployment);
  }

  /** Adds a listener, and returns a function that removes it. */
  listen(listener: EndpointsListener): () => void {
    return this.#listeners.listen(listener);
  }

  /**
   * Adds a listener that runs after the `listen` listeners, so that programs learn of a replica only once
   * this node can route to it.
   */
  listenLast(listener: EndpointsListener): void {
    this.#listeners.listenLast(listener);
  }

  /**
   * Sets a predicate for deployments that may exist even though no cohort record was found. Their lookup
   * is retried.
   */
  doubtAbsenceOf(isDoubted: (deployment: DeploymentId, read: Witnessed) => boolean): void {
    this.#isDoubted = isDoubted;
  }

  /**
   * Resolves once every live node that follows the deployment routes new connections according to the
   * cohort's current state, or after the timeout. Only the leader receives the acks, so on any other node
   * this method resolves without waiting.
   */
  async settled(member: CohortMember, timeoutMs: number): Promise<void> {
    if (this.#isClosed) return;
    this.stepped(member);
    const wait = this.#nextWait++;
    const until = this.#ports.clock.now() + timeoutMs;
    await new Promise<void>((resolve) => {
      this.#waits.set(wait, resolve);
      this.#lane.feed({ kind: "settle", wait, group: member.id, until });
    });
  }

  /**
   * Called after each step of a local cohort member, which may have a new state to publish or may have lost
   * leadership.
   */
  stepped(member: CohortMember): void {
    const { id, state, isCurrentLeader, leader } = member;
    this.#awaited.stepped(member);
    this.#volumes.stepped(member);
    this.#indexes?.stepped(member);
    const published = this.#leading.get(id);
    if (isCurrentLeader && state !== undefined) {
      if (published === state) return;
      this.#leading.set(id, state);
      if (this.#dirty.size === 0) this.#lane.feedWith(() => this.#drainDirty());
      this.#dirty.add(id);
    } else if (published !== undefined) {
      this.#leading.delete(id);
      const known = leader === undefined || leader === this.#self ? {} : { steward: leader };
      this.#lane.feed({ kind: "led", group: id, ...known });
    }
  }

  #drainDirty(): EndpointsInput {
    const states = [...this.#dirty].flatMap((id) => this.#leading.get(id) ?? []);
    this.#dirty.clear();
    const listings = states.map((state) => ({
      ...listingOf(state, this.#ports.cohortMembers.get(state.group)?.watchedFacts),
      isNewlyCreated: state.stewardTerm === bootstrapTerm,
    }));
    return { kind: "leading", listings };
  }

  fleetChanged({ alive, suspect }: Members): void {
    const known = [
      ...alive.map((node) => ({ ...node, isSuspect: false })),
      ...suspect.map((node) => ({ ...node, isSuspect: true, life: undefined })),
    ];
    const isPart = known.some(({ id }) => id === this.#self);
    const nodes = isPart ? known.map(({ id, isSuspect }) => ({ id, isSuspect })) : [];
    this.#lane.feed({ kind: "members", nodes });
    if (!this.#ports.discovery.isPartial) return;
    // A restarted leader has lost its subscribers, and its successor's announcement may not reach this node.
    const before = this.#bootIds;
    this.#bootIds = new Map(known.map((one) => [one.id, one.life ?? before.get(one.id)]));
    for (const [id, life] of this.#bootIds)
      if ((before.get(id) ?? life) !== life) this.#deliver(id, { kind: "leads", versions: [], isAll: true });
  }

  /** Handles a message from a peer. Throws WireError if the payload is malformed. */
  receive(from: NodeId, payload: Uint8Array): void {
    this.#deliver(from, decodeAs(endpointsMessageSchema, payload));
  }

  close(): void {
    this.#isClosed = true;
    this.#lane.close();
    for (const resolve of this.#waits.values()) resolve();
    this.#waits.clear();
  }

  #deliver(from: NodeId, message: EndpointsMessage): void {
    this.#lane.feed({ kind: "message", from, message });
  }

  #work(effect: EndpointsEffect): Work {
    return { kind: "do", run: () => this.#execute(effect) };
  }

  #execute(effect: EndpointsEffect): void {
    switch (effect.kind) {
      case "send":
        return this.#send(effect.to, effect.message);
      case "peers":
        return this.#ports.discovery.subscribe("endpoints", effect.nodes);
      case "full":
        return this.#ports.logger.warn("too many machines follow a deployment; further machines must poll", {
          group: effect.group,
          limit: `${partialViewDefaults.followersMax}`,
        });
      case "find":
        return void this.#find(effect.deployment);
      case "refer":
        return this.#refer(effect.to, effect.group);
      case "changed":
        return this.#listeners.changed(
          effect.deployment,
          effect.pendingAck === undefined ? [] : [effect.pendingAck],
        );
      case "settled":
        if (effect.late.length > 0)
          this.#ports.logger.warn("some nodes may still route connections to replicas that are stopping", {
            nodes: effect.late.join(", "),
          });
        this.#waits.get(effect.wait)?.();
        this.#waits.delete(effect.wait);
    }
  }

  #send(to: readonly NodeId[], message: EndpointsMessage): void {
    if (to.includes(this.#self)) this.#deliver(this.#self, message);
    const others = to.filter((node) => node !== this.#self);
    if (others.length > 0) this.#ports.peers.postEach(others, endpointsChannel, message);
  }

  async #find(deployment: DeploymentId): Promise<void> {
    const { directory, cohortMembers, membership } = this.#ports;
    const failed = { record: "unknown", respondents: [] } as const;
    const { record: published, ...read } = await directory.lookUp(deployment).catch(() => failed);
    // In a fleet of two, the nodes that had the cohort record and the voters may all be dead. If the
    // deployment has routes for programs such as the ingress, fall back to the copy of the record in this
    // node's cohort member.
    const own = cohortMembers.of(deployment);
    const named = own?.state?.status === "active" && own.state.spec.programs !== undefined ? own : undefined;
    const record = typeof published === "object" ? published : (named?.record ?? published);
    const isCertain = record !== undefined || (membership.isSettled && !this.#isDoubted(deployment, read));
    this.#lane.feed({ kind: "found", deployment, record: isCertain ? record : "unknown" });
    if (typeof record !== "object" || record.deleted || record.group !== named?.id) return;
    if (this.current(deployment)?.endpoints === undefined) this.#refer(this.#self, record.group);
  }

  #refer(to: NodeId, id: GroupId): void {
    const member = this.#ports.cohortMembers.get(id);
    const { state, leader } = member ?? {};
    this.#send([to], {
      kind: "hearsay",
      group: id,
      ...(state === undefined ? {} : { piece: fullUpdateOf(listingOf(state, member?.watchedFacts)) }),
      ...omitUndefined({ steward: leader }),
    });
  }
}

function listingOf(state: CohortState, { awaitsTraffic }: CohortMember["watchedFacts"] = {}): Listing {
  const { founder, status, relations } = state;
  const listing = { endpoints: endpointsOf(state, awaitsTraffic), founder, isOver: status !== "active" };
  return relations?.first === undefined ? listing : { ...listing, first: relations.first };
}
