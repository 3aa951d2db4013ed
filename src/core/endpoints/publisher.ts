/**
 * The leader side of endpoint distribution. Sends changes to the subscribers of the cohorts that this node
 * leads, and resends each change until it is acked.
 */
import type { GroupId, NodeId } from "../../model/ids.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import type { Instant } from "../machine.ts";
import { EndpointChangeLog } from "./change-log.ts";
import { RetransmitQueue } from "./retransmit-queue.ts";
import type { EndpointsOptions } from "./options.ts";
import {
  isFollowedByAllNodes,
  type EndpointsEffect,
  type EndpointsInput,
  type ListingUpdate,
  type Version,
} from "./protocol.ts";
import { AckWaits } from "./ack-waits.ts";

/** One cohort that this node leads. */
interface PublishedCohort {
  readonly ledger: EndpointChangeLog;
  /** All subscribers, each with the last index that it acked (0 if none). */
  readonly followers: Map<NodeId, number>;
  /**
   * Nodes that subscribed explicitly. They stay subscribed when the deployment is not broadcast to all nodes.
   */
  readonly asked: Set<NodeId>;
  hasRefused?: true;
}

type Input<Kind extends EndpointsInput["kind"]> = Extract<EndpointsInput, { readonly kind: Kind }>;

/** Maximum number of replicas in one message. A single listing is never split. */
const replicasPerMessage = 5_000;

export class Publisher {
  readonly #self: NodeId;
  readonly #options: EndpointsOptions;
  readonly #leads = new Map<GroupId, PublishedCohort>();
  readonly #retransmits: RetransmitQueue;
  readonly #ackWaits: AckWaits;
  #nodes: ReadonlySet<NodeId> = new Set();
  /** Cohorts that this node has started to lead since the last announcement. */
  readonly #unannounced = new Set<GroupId>();
  #announceAt: Instant | undefined;
  #checkAt: Instant | undefined;
  /**
   * Nodes that have just become live. Each is sent the list of its subscriptions once, because a returning
   * node may still rely on subscriptions that this leader has dropped.
   */
  readonly #newNodes = new Set<NodeId>();

  constructor(self: NodeId, options: EndpointsOptions) {
    this.#self = self;
    this.#options = options;
    this.#retransmits = new RetransmitQueue(options);
    this.#ackWaits = new AckWaits((group) => this.#leads.get(group));
  }

  deadline(): Instant {
    return Math.min(
      this.#announceAt ?? Infinity,
      this.#checkAt ?? Infinity,
      this.#ackWaits.deadline(),
      this.#retransmits.deadline(),
    );
  }

  followers(): readonly NodeId[] {
    return [...this.#leads.values()].flatMap(({ followers }) => [...followers.keys()]);
  }

  membersChanged(nodes: ReadonlySet<NodeId>): void {
    const before = this.#nodes;
    this.#nodes = nodes;
    for (const node of before) if (!nodes.has(node)) this.#forget(node);
    for (const node of nodes) if (!before.has(node)) this.#newNodes.add(node);
    if (this.#newNodes.size === 0) return;
    for (const [group, lead] of this.#leads)
      if (this.#isPublic(lead)) for (const node of this.#newNodes) this.#subscribe(node, group, lead);
  }

  leading({ listings }: Input<"leading">, now: Instant): void {
    for (const { isNewlyCreated, ...listing } of listings) {
      const { group } = listing.endpoints;
      const lead = this.#leads.get(group);
      if (lead === undefined) this.#begin(new EndpointChangeLog(listing), isNewlyCreated, now);
      else if (lead.ledger.update(listing)) {
        for (const node of lead.followers.keys()) this.#retransmits.add(node, group);
        this.#subscribeAll(group, lead);
      }
    }
  }

  #begin(ledger: EndpointChangeLog, isNewlyCreated: boolean, now: Instant): void {
    const { group } = ledger.listing.endpoints;
    const lead: PublishedCohort = { ledger, followers: new Map(), asked: new Set() };
    this.#leads.set(group, lead);
    // The previous leader's subscribers need time to resubscribe.
    if (!isNewlyCreated) this.#ackWaits.begin(group, now + this.#options.succeedMs);
    if (this.#isPublic(lead)) this.#subscribeAll(group, lead);
    else {
      this.#unannounced.add(group);
      this.#announceAt ??= now + this.#options.announceMs;
    }
  }

  handleLeaderChange({ group, steward: leader }: Input<"led">): readonly EndpointsEffect[] {
    const lead = this.#leads.get(group);
    if (lead === undefined) return [];
    this.#leads.delete(group);
    this.#unannounced.delete(group);
    for (const node of lead.followers.keys()) this.#retransmits.acknowledged(node, group);
    const message = { kind: "hearsay", group, ...omitUndefined({ steward: leader }) } as const;
    return lead.followers.size === 0 ? [] : [{ kind: "send", to: [...lead.followers.keys()], message }];
  }

  /** Handles `hello`: the sender's agent has restarted and lost its cached endpoints. */
  receiveHello(from: NodeId): void {
    for (const [group, { followers, asked }] of this.#leads) {
      asked.delete(from);
      if ((followers.get(from) ?? 0) === 0) continue;
      followers.set(from, 0);
      this.#retransmits.add(from, group);
    }
  }

  asked(from: NodeId, versions: readonly Version[]): readonly EndpointsEffect[] {
    const effects: EndpointsEffect[] = [];
    for (const { group, index } of versions) {
      const lead = this.#leads.get(group);
      // An index newer than any seen here came from a newer leader, so refer the subscriber onward.
      if (lead?.ledger.hasSeen(index) !== true) effects.push({ kind: "refer", to: from, group });
      else if (this.#isFullFor(from, lead)) {
        effects.push({ kind: "refer", to: from, group });
        if (!lead.hasRefused) effects.push({ kind: "full", group });
        lead.hasRefused = true;
      } else if (this.#options.isPartial ?? this.#nodes.has(from)) {
        lead.asked.add(from);
        lead.followers.set(from, index);
        this.#retransmits.add(from, group);
      }
    }
    return effects;
  }

  unsubscribe(from: NodeId, groups: readonly GroupId[]): void {
    for (const group of groups) {
      const lead = this.#leads.get(group);
      if (lead === undefined) continue;
      lead.asked.delete(from);
      if (!this.#isPublic(lead)) this.#drop(from, group, lead);
      // The node subscribes to another lineage and does not route to this cohort's replicas, so its
      // unsubscribe counts as an ack.
      else this.receiveAck(from, [{ group, index: lead.ledger.index }]);
    }
  }

  receiveAck(from: NodeId, versions: readonly Version[]): void {
    for (const { group, index } of versions) {
      const lead = this.#leads.get(group);
      const before = lead?.followers.get(from);
      if (lead === undefined || before === undefined) continue;
      if (index > before) lead.followers.set(from, index);
      if (index < lead.ledger.index) continue;
      this.#ackWaits.caughtUp(group, from);
      const isOver = lead.ledger.listing.isOver;
      if (this.#isPublic(lead) || (lead.asked.has(from) && !isOver))
        this.#retransmits.acknowledged(from, group);
      // The node has acked the last update that it needs.
      else this.#drop(from, group, lead);
    }
  }

  settle({ wait, group, until }: Input<"settle">): void {
    this.#ackWaits.add({ wait, group, until, index: this.#leads.get(group)?.ledger.index ?? 0 });
  }

  /** Returns the effects of due timers and of this step's changes. */
  advance(now: Instant): readonly EndpointsEffect[] {
    const effects: EndpointsEffect[] = [];
    this.#announce(now, effects);
    this.#flush(now, effects);
    this.#sendHeartbeats(now, effects);
    effects.push(...this.#ackWaits.advance(now));
    return effects;
  }

  #announce(now: Instant, effects: EndpointsEffect[]): void {
    if (this.#announceAt === undefined || this.#announceAt > now) return;
    this.#announceAt = undefined;
    const versions = [...this.#unannounced].flatMap((group) => this.#versionOf(group));
    this.#unannounced.clear();
    if (versions.length > 0 && this.#nodes.size > 0)
      effects.push({
        kind: "send",
        to: [...this.#nodes],
        message: { kind: "leads", versions, isAll: false },
      });
  }

  /**
   * Sends a heartbeat to every other node with a subscription here. Nodes with the same subscriptions share
   * one message.
   */
  #sendHeartbeats(now: Instant, effects: EndpointsEffect[]): void {
    this.#checkAt ??= this.#leads.size > 0 ? now + this.#options.checkMs : undefined;
    const isDue = this.#checkAt !== undefined && this.#checkAt <= now;
    if (isDue) this.#checkAt = this.#leads.size > 0 ? now + this.#options.checkMs : undefined;
    if (isDue && this.#options.isPartial)
      for (const node of this.followers()) if (!this.#nodes.has(node)) this.#forget(node);
    const to = isDue ? this.#nodes : this.#newNodes;
    if (this.#leads.size > 0 && to.size > 0) this.#sendVersions(to, effects);
    this.#newNodes.clear();
  }

  #sendVersions(to: ReadonlySet<NodeId>, effects: EndpointsEffect[]): void {
    const common: Version[] = [];
    const own = new Map<NodeId, GroupId[]>([...to].map((node) => [node, []]));
    for (const [group, lead] of this.#leads) {
      if (this.#isPublic(lead)) common.push(...this.#versionOf(group));
      else for (const node of lead.followers.keys()) own.get(node)?.push(group);
    }
    own.delete(this.#self);
    for (const nodes of Map.groupBy(own, ([, groups]) => groups.join()).values()) {
      const groups = nodes[0]?.[1] ?? [];
      const versions = [...common, ...groups.flatMap((group) => this.#versionOf(group))];
      // A node that has just become live may hold outdated subscriptions, so send the list even if it is
      // empty.
      if (versions.length > 0 || nodes.some(([node]) => this.#newNodes.has(node)))
        effects.push({
          kind: "send",
          to: nodes.map(([node]) => node),
          message: { kind: "leads", versions, isAll: true },
        });
    }
  }

  #versionOf(group: GroupId): readonly Version[] {
    const lead = this.#leads.get(group);
    return lead === undefined ? [] : [{ group, index: lead.ledger.index }];
  }

  /** Sends pending updates. Nodes that need the same deltas share one message. */
  #flush(now: Instant, effects: EndpointsEffect[]): void {
    const messages = new Map<string, { readonly to: NodeId[]; readonly lacking: readonly Version[] }>();
    for (const [node, groups] of this.#retransmits.take(now)) {
      const lacking = [...groups].flatMap((group) => {
        const index = this.#leads.get(group)?.followers.get(node);
        return index === undefined ? [] : [{ group, index }];
      });
      const key = lacking.map(({ group, index }) => `${group} ${index}`).join();
      const batch = messages.get(key);
      if (batch === undefined) messages.set(key, { to: [node], lacking });
      else batch.to.push(node);
    }
    for (const { to, lacking } of messages.values())
      for (const pieces of splitIntoMessages(lacking.flatMap((version) => this.#piecesOf(version))))
        effects.push({ kind: "send", to, message: { kind: "tell", pieces } });
  }

  #piecesOf({ group, index }: Version): readonly ListingUpdate[] {
    const lead = this.#leads.get(group);
    return lead === undefined ? [] : [lead.ledger.since(index)];
  }

  #subscribeAll(group: GroupId, lead: PublishedCohort): void {
    if (this.#isPublic(lead)) for (const node of this.#nodes) this.#subscribe(node, group, lead);
  }

  /** Subscribes a node that has not requested a subscription. */
  #subscribe(node: NodeId, group: GroupId, { followers }: PublishedCohort): void {
    if (followers.has(node)) return;
    followers.set(node, 0);
    this.#retransmits.add(node, group);
  }

  #drop(node: NodeId, group: GroupId, { followers }: PublishedCohort): void {
    followers.delete(node);
    this.#retransmits.acknowledged(node, group);
  }

  #forget(node: NodeId): void {
    this.#retransmits.forget(node);
    for (const { followers, asked } of this.#leads.values()) {
      followers.delete(node);
      asked.delete(node);
    }
  }

  /** Returns true if every node must subscribe to the cohort's endpoints. */
  #isPublic({ ledger: { listing } }: PublishedCohort): boolean {
    return !this.#options.isPartial && !listing.isOver && isFollowedByAllNodes(listing.endpoints);
  }

  #isFullFor(node: NodeId, { followers, ledger }: PublishedCohort): boolean {
    const { followersMax = Infinity } = this.#options;
    if (followers.size < followersMax || followers.has(node)) return false;
    const holders = new Set(ledger.listing.endpoints.replicas.map((replica) => replica.node));
    return !holders.has(node) && new Set(followers.keys()).difference(holders).size >= followersMax;
  }
}

function splitIntoMessages(pieces: readonly ListingUpdate[]): readonly (readonly ListingUpdate[])[] {
  const parts: ListingUpdate[][] = [];
  let capacity = 0;
  for (const piece of pieces) {
    const size = 1 + piece.replicas.length;
    if (size > capacity || parts.length === 0) {
      parts.push([]);
      capacity = replicasPerMessage;
    }
    parts.at(-1)?.push(piece);
    capacity -= size;
  }
  return parts;
}
