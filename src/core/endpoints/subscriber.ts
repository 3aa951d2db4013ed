/**
 * The subscriber side of endpoint distribution. Caches the latest endpoint list (the listing) of each
 * deployment that this node needs. Also tracks whether each listing is fresh, that is, confirmed by the
 * deployment's leader.
 */
import { isDeposedBy, type CohortRecord } from "../../model/cohort/cohort-record.ts";
import { deploymentOf, type DeploymentId, type GroupId, type NodeId } from "../../model/ids.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { singleContainer } from "../../model/deployment/template.ts";
import { openedPlaces } from "../../model/ingress/restrictions.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { keepNewest } from "../../model/keep-newest.ts";
import type { Instant } from "../machine.ts";
import type { Rng } from "../rng.ts";
import type { EndpointsOptions } from "./options.ts";
import {
  isFollowedByAllNodes,
  type PendingAck,
  type EndpointsEffect,
  type EndpointsMessage,
  type Listing,
  type LiveNode,
  type ListingUpdate,
  type Version,
} from "./protocol.ts";
import { LeaderSearches } from "./leader-search.ts";
import { LeaderLeases } from "./leader-leases.ts";
import { indexOf, isNeeded, rankOfListing, mergeUpdate, type Watch } from "./watch.ts";

type Message<Kind extends EndpointsMessage["kind"]> = Extract<EndpointsMessage, { readonly kind: Kind }>;

/** The replies collected while handling one message. */
interface Replies {
  readonly took: Version[];
  readonly ask: Version[];
  readonly leave: GroupId[];
}

/** The number of absent nodes that are not sent another `hello` when they return. */
const absentGreetedMax = 4_096;

export class Subscriber {
  readonly #self: NodeId;
  readonly #options: EndpointsOptions;
  readonly #rng: Rng;
  readonly #watches = new Map<DeploymentId, Watch>();
  readonly #searches: LeaderSearches;
  readonly #leaders: LeaderLeases;
  /** Acks that are deferred until this node routes connections by the listing. */
  readonly #pendingAcks = new Map<GroupId, PendingAck>();
  #nodes: ReadonlySet<NodeId> = new Set();
  /** Nodes that have been sent `hello`, and so know that this agent run started with an empty cache. */
  readonly #greeted = new Set<NodeId>();
  #effects: EndpointsEffect[] = [];

  constructor(self: NodeId, rng: Rng, options: EndpointsOptions) {
    this.#self = self;
    this.#rng = rng;
    this.#options = options;
    this.#searches = new LeaderSearches(rng, options);
    this.#leaders = new LeaderLeases(self, options);
  }

  get watches(): ReadonlyMap<DeploymentId, Readonly<Watch>> {
    return this.#watches;
  }

  leaders(): Iterable<NodeId> {
    return this.#leaders.nodes();
  }

  deadline(): Instant {
    return Math.min(this.#searches.deadline(), this.#leaders.deadline());
  }

  follow(deployment: DeploymentId, now: Instant): void {
    const watch = this.#watches.get(deployment) ?? this.#open(deployment);
    watch.isWanted = true;
    if (!watch.isFresh) this.#searches.begin(deployment, now);
  }

  unfollow(deployment: DeploymentId): void {
    const watch = this.#watches.get(deployment);
    if (watch === undefined) return;
    watch.isWanted = false;
    if (isNeeded(watch, this.#options)) return;
    const { publisher, listing } = watch;
    if (publisher !== undefined && listing !== undefined)
      this.#send(publisher, { kind: "leave", groups: [listing.endpoints.group] });
    this.#close(watch);
  }

  membersChanged(nodes: readonly LiveNode[], now: Instant): void {
    this.#nodes = new Set(nodes.map(({ id }) => id));
    // With a partial view, a leader enters the view after the subscription, which `hello` would cancel.
    const newNodes = [...(this.#options.isPartial ? [] : this.#nodes)].filter(
      (node) => node !== this.#self && !this.#greeted.has(node),
    );
    for (const node of newNodes) this.#greeted.add(node);
    // Reinsert the live nodes, so that the node that has been absent the longest is forgotten first.
    for (const node of this.#nodes) if (this.#greeted.delete(node)) this.#greeted.add(node);
    keepNewest(this.#greeted, absentGreetedMax, (node) => this.#nodes.has(node));
    if (newNodes.length > 0) this.#effects.push({ kind: "send", to: newNodes, message: { kind: "hello" } });
    for (const node of this.#leaders.membersChanged(nodes, now)) this.#loseAll(node, now);
  }

  receiveUpdate(from: NodeId, pieces: readonly ListingUpdate[], now: Instant): void {
    const replies: Replies = { took: [], ask: [], leave: [] };
    for (const piece of pieces) this.#applyUpdate(from, piece, replies, now);
    this.#reply(from, replies);
  }

  #applyUpdate(from: NodeId, piece: ListingUpdate, replies: Replies, now: Instant): void {
    const { deployment, group, index } = piece.about;
    const watch = this.#watches.get(deployment) ?? this.#open(deployment);
    const before = watch.listing;
    const reading = mergeUpdate(before, piece);
    // Without an ack, the leader sends the update again.
    if (reading.kind === "newer" && this.#awaitsAdoption(watch, reading.listing, from, now)) return;
    if (reading.kind === "loser") replies.leave.push(group);
    else if (reading.kind === "gap") replies.ask.push(this.#appliedVersion({ group, index: reading.index }));
    else if (reading.kind === "same") {
      watch.listing = reading.listing;
      const pendingAck = this.#pendingAcks.get(group);
      if (pendingAck === undefined) replies.took.push({ group, index });
      else this.#pendingAcks.set(group, { ...pendingAck, to: from });
      if (!piece.isOver) this.#confirm(watch, from, now);
    } else if (reading.kind === "newer") {
      watch.listing = reading.listing;
      this.#setPublisher(watch, from, now);
      if (piece.isOver) this.#end(watch, now);
      if (isNeeded(watch, this.#options) || before !== undefined)
        this.#changed(watch, { to: from, group, index });
      else replies.took.push({ group, index });
      const wasForAll = before !== undefined && isFollowedByAllNodes(before.endpoints);
      // The deployment is not broadcast to all nodes any more, so this node must subscribe explicitly.
      if (watch.isWanted && wasForAll && !isFollowedByAllNodes(piece.about))
        replies.ask.push({ group, index: 0 });
      // Unsubscribe now only if there are no routes to remove. Otherwise the ack ends the subscription, and
      // that ack is sent only after the routes are gone.
      if (!isNeeded(watch, this.#options) && before === undefined) replies.leave.push(group);
    }
    if (!isNeeded(watch, this.#options)) this.#close(watch);
  }

  /**
   * Returns whether a winning lineage's listing must wait, because it would withdraw the only routes. The replicas of
   * the losing lineage keep running until the winner has adopted them (R2 in docs/internals/protocols/bootstrap.md).
   * A listing also waits if it would open a host, because the merge adds the losing lineage's restrictions.
   */
  #awaitsAdoption(watch: Watch, next: Listing, from: NodeId, now: Instant): boolean {
    const known = watch.listing;
    if (known === undefined || known.endpoints.group === next.endpoints.group) return false;
    const hasRoute = ({ endpoints }: Listing): boolean =>
      endpoints.replicas.some(({ node }) => this.#nodes.has(node));
    const opensHost = !known.isOver && openedPlaces(specOf(known), specOf(next)).length > 0;
    // The merge has not begun while the losing lineage still has a leader.
    if (opensHost && (watch.publisher ?? from) !== from) watch.adoptionEndsAt = undefined;
    const endsAt = watch.adoptionEndsAt ?? now + this.#options.adoptionMs;
    const awaits = !next.isOver && ((hasRoute(known) && !hasRoute(next)) || opensHost) && now < endsAt;
    watch.adoptionEndsAt = awaits ? endsAt : undefined;
    return awaits;
  }

  leads(from: NodeId, { versions, isAll }: Message<"leads">, now: Instant): void {
    const replies: Replies = { took: [], ask: [], leave: [] };
    const named = new Set<DeploymentId>();
    for (const { group, index } of versions) {
      const deployment = deploymentOf(group);
      named.add(deployment);
      const watch = this.#watches.get(deployment);
      const has = indexOf(watch, group);
      if (watch === undefined) {
        if (isAll) replies.ask.push({ group, index: 0 });
      } else if (has === index) {
        const isSubscribed = isAll || watch.publisher === from;
        // This message is a broadcast announcement, which does not imply a subscription. This node may have
        // got the same listing from another voter, so it must still subscribe with the new leader.
        if (!isSubscribed) replies.ask.push(this.#versionOf(watch, group));
        else if (watch.listing?.isOver !== true) this.#confirm(watch, from, now);
      } else if (has === 0 && watch.publisher !== undefined) replies.ask.push({ group, index: 0 });
      else if (has < index) {
        this.#searches.hint(deployment, { group, node: from, isItsOwn: true }, now);
        this.#searches.lags(deployment, now);
      }
    }
    if (isAll) {
      this.#leaders.renew(from, now);
      for (const deployment of this.#leaders.deploymentsOf(from))
        if (!named.has(deployment)) this.#lose(deployment, now);
    }
    this.#reply(from, replies);
  }

  hearsay(from: NodeId, { group, piece, steward: leader }: Message<"hearsay">, now: Instant): void {
    const deployment = deploymentOf(group);
    const watch = this.#watches.get(deployment);
    if (watch === undefined) return;
    const reading = piece === undefined ? undefined : mergeUpdate(watch.listing, piece);
    if (reading?.kind === "newer" && !this.#awaitsAdoption(watch, reading.listing, from, now)) {
      watch.listing = reading.listing;
      watch.isFresh = false;
      this.#changed(watch);
    }
    if (watch.publisher === from && watch.listing?.endpoints.group === group) this.#lose(deployment, now);
    if (watch.publisher !== undefined) return;
    if (leader === undefined || leader === from) this.#searches.tryNext(deployment, from, now);
    else this.#searches.hint(deployment, { group, node: leader, isItsOwn: false }, now);
  }

  found(deployment: DeploymentId, record: CohortRecord | undefined | "unknown", now: Instant): void {
    const watch = this.#watches.get(deployment);
    // A leader may have announced itself during the lookup.
    if (watch === undefined || !this.#searches.has(deployment)) return;
    if (record === "unknown") return this.#searches.found(deployment, undefined, now);
    const living = record?.deleted === true ? undefined : record;
    this.#searches.found(deployment, living, now);
    const { listing } = watch;
    const isEnded =
      listing === undefined ||
      listing.isOver ||
      (record?.deleted === true && isDeposedBy(record, rankOfListing(listing)));
    if (living !== undefined && isEnded && watch.isFresh) this.#markStale(watch);
    // Keep the cached listing if no record was found, because the directory nodes may be unreachable.
    if (living !== undefined || !isEnded) return;
    const hasChanged = !watch.isFresh;
    this.#clearPublisher(watch);
    watch.listing = undefined;
    watch.isFresh = true;
    if (hasChanged) this.#changed(watch);
    if (!watch.isWanted) this.#close(watch);
  }

  taken(pendingAck: PendingAck): void {
    const { group, index } = pendingAck;
    const open = this.#pendingAcks.get(group);
    if (open?.index === index) this.#pendingAcks.delete(group);
    this.#send(open?.to ?? pendingAck.to, { kind: "took", versions: [{ group, index }] });
  }

  /** Runs the timers that are due, and returns all pending effects. */
  advance(now: Instant): readonly EndpointsEffect[] {
    for (const node of this.#leaders.expired(now)) this.#loseAll(node, now);
    for (const step of this.#searches.advance(
      now,
      (node) => this.#options.isPartial ?? this.#nodes.has(node),
    )) {
      const watch = this.#watches.get(step.deployment);
      if (watch === undefined) continue;
      if (step.kind === "find") this.#effects.push(step);
      else if (step.kind === "ask")
        this.#send(step.node, { kind: "ask", versions: [this.#versionOf(watch, step.group)] });
      else if (watch.isFresh) this.#markStale(watch);
    }
    const effects = this.#effects;
    this.#effects = [];
    return effects;
  }

  #open(deployment: DeploymentId): Watch {
    const fresh = { isWanted: false, listing: undefined, publisher: undefined, isFresh: false };
    const watch: Watch = { deployment, ...fresh };
    this.#watches.set(deployment, watch);
    return watch;
  }

  #close(watch: Watch): void {
    this.#clearPublisher(watch);
    this.#searches.end(watch.deployment);
    this.#watches.delete(watch.deployment);
  }

  #versionOf(watch: Watch, group: GroupId): Version {
    return this.#appliedVersion({ group, index: indexOf(watch, group) });
  }

  /**
   * Returns the group and index to report to the leader. The index is 0 while an ack is pending, because this
   * node may not route by the listing yet.
   */
  #appliedVersion({ group, index }: Version): Version {
    return { group, index: this.#pendingAcks.has(group) ? 0 : index };
  }

  /** Marks the listing as fresh, because the leader's listing has the same index. */
  #confirm(watch: Watch, leader: NodeId, now: Instant): void {
    const wasFresh = watch.isFresh;
    this.#setPublisher(watch, leader, now);
    if (!wasFresh) this.#changed(watch);
  }

  #setPublisher(watch: Watch, leader: NodeId, now: Instant): void {
    if (watch.publisher !== leader) {
      this.#clearPublisher(watch);
      this.#leaders.add(leader, watch.deployment, now);
    }
    watch.publisher = leader;
    watch.isFresh = true;
    this.#searches.end(watch.deployment);
  }

  #clearPublisher(watch: Watch): void {
    if (watch.publisher !== undefined) this.#leaders.remove(watch.publisher, watch.deployment);
    watch.publisher = undefined;
  }

  #loseAll(leader: NodeId, now: Instant): void {
    for (const deployment of this.#leaders.deploymentsOf(leader)) this.#lose(deployment, now);
  }

  /**
   * Handles a deleted deployment. If the deployment is created again, the new leader sends an announcement.
   * Schedules a delayed search in case that announcement is lost.
   */
  #end(watch: Watch, now: Instant): void {
    this.#clearPublisher(watch);
    this.#searches.begin(watch.deployment, now + this.#options.searchMaxMs);
  }

  /**
   * Marks the listing as stale after this node has lost contact with the deployment's leader. The search is
   * delayed, because the next leader usually announces itself.
   */
  #lose(deployment: DeploymentId, now: Instant): void {
    const watch = this.#watches.get(deployment);
    if (watch === undefined) return;
    this.#clearPublisher(watch);
    this.#searches.begin(deployment, now + this.#options.patienceMs * (1 + this.#rng.next()));
    this.#markStale(watch);
  }

  #markStale(watch: Watch): void {
    watch.isFresh = false;
    this.#changed(watch);
  }

  #changed({ deployment }: Watch, pendingAck?: PendingAck): void {
    if (pendingAck !== undefined) this.#pendingAcks.set(pendingAck.group, pendingAck);
    this.#effects.push({ kind: "changed", deployment, ...omitUndefined({ pendingAck }) });
  }

  #reply(to: NodeId, { took, ask, leave }: Replies): void {
    if (took.length > 0) this.#send(to, { kind: "took", versions: took });
    if (ask.length > 0) this.#send(to, { kind: "ask", versions: ask });
    if (leave.length > 0) this.#send(to, { kind: "leave", groups: leave });
  }

  #send(to: NodeId, message: EndpointsMessage): void {
    this.#effects.push({ kind: "send", to: [to], message });
  }
}

/** Returns as much of the deployment's spec as its hosts need. */
function specOf({ endpoints: { namespace, name, ports, programs = {} } }: Listing): DeploymentSpec {
  return { namespace, name, replicas: 0, programs, template: singleContainer({ image: "", ports }) };
}

/** Returns the listing's endpoints, or undefined if the deployment is deleted. */
export function endpointsIn(listing: Listing | undefined): Listing["endpoints"] | undefined {
  return listing === undefined || listing.isOver ? undefined : listing.endpoints;
}
