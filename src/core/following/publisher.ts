/**
 * The leader side of endpoint distribution. Sends changes to the subscribers of the cohorts that this node
 * leads, and resends them until they are acked.
 */
import type { GroupId, NodeId } from "../../model/ids.ts";
import type { Instant } from "../machine.ts";
import { Ledger } from "./ledger.ts";
import { Mail } from "./mail.ts";
import type { FollowingOptions } from "./options.ts";
import { isForAll, type FollowingEffect, type FollowingInput, type Piece, type Version } from "./protocol.ts";
import { Settling } from "./settling.ts";

/** One cohort that this node leads. */
interface Lead {
  readonly ledger: Ledger;
  /** All subscribers, each with the last index that it acked (0 if none). */
  readonly followers: Map<NodeId, number>;
  /**
   * Nodes that subscribed explicitly. They stay subscribed when the deployment is not broadcast to all nodes.
   */
  readonly asked: Set<NodeId>;
}

type Input<Kind extends FollowingInput["kind"]> = Extract<FollowingInput, { readonly kind: Kind }>;

/** Maximum number of replicas in one message. A single listing is never split. */
const replicasPerMessage = 5_000;

export class Publisher {
  readonly #self: NodeId;
  readonly #options: FollowingOptions;
  readonly #leads = new Map<GroupId, Lead>();
  readonly #mail: Mail;
  readonly #settling: Settling;
  #nodes: ReadonlySet<NodeId> = new Set();
  /** Cohorts that this node has started to lead since the last announcement. */
  readonly #new = new Set<GroupId>();
  #announceAt: Instant | undefined;
  #checkAt: Instant | undefined;
  /**
   * Nodes that have just become live. Each is sent the list of its subscriptions once, because it may hold
   * outdated ones.
   */
  readonly #come = new Set<NodeId>();

  constructor(self: NodeId, options: FollowingOptions) {
    this.#self = self;
    this.#options = options;
    this.#mail = new Mail(options);
    this.#settling = new Settling((group) => this.#leads.get(group));
  }

  deadline(): Instant {
    return Math.min(
      this.#announceAt ?? Infinity,
      this.#checkAt ?? Infinity,
      this.#settling.deadline(),
      this.#mail.deadline(),
    );
  }

  membersChanged(nodes: ReadonlySet<NodeId>): void {
    const before = this.#nodes;
    this.#nodes = nodes;
    for (const node of before) if (!nodes.has(node)) this.#forget(node);
    for (const node of nodes) if (!before.has(node)) this.#come.add(node);
    if (this.#come.size === 0) return;
    for (const [group, lead] of this.#leads)
      if (isPublic(lead)) for (const node of this.#come) this.#enter(node, group, lead);
  }

  leading({ listings }: Input<"leading">, now: Instant): void {
    for (const { isFounded, ...listing } of listings) {
      const { group } = listing.endpoints;
      const lead = this.#leads.get(group);
      if (lead === undefined) this.#begin(new Ledger(listing), isFounded, now);
      else if (lead.ledger.update(listing)) {
        for (const node of lead.followers.keys()) this.#mail.add(node, group);
        this.#enterAll(group, lead);
      }
    }
  }

  #begin(ledger: Ledger, isFounded: boolean, now: Instant): void {
    const { group } = ledger.listing.endpoints;
    const lead: Lead = { ledger, followers: new Map(), asked: new Set() };
    this.#leads.set(group, lead);
    // The previous leader's subscribers need time to resubscribe.
    if (!isFounded) this.#settling.begin(group, now + this.#options.succeedMs);
    if (isPublic(lead)) this.#enterAll(group, lead);
    else {
      this.#new.add(group);
      this.#announceAt ??= now + this.#options.announceMs;
    }
  }

  led({ group, steward }: Input<"led">): readonly FollowingEffect[] {
    const lead = this.#leads.get(group);
    if (lead === undefined) return [];
    this.#leads.delete(group);
    this.#new.delete(group);
    for (const node of lead.followers.keys()) this.#mail.acknowledged(node, group);
    const message = { kind: "hearsay", group, ...(steward === undefined ? {} : { steward }) } as const;
    return lead.followers.size === 0 ? [] : [{ kind: "send", to: [...lead.followers.keys()], message }];
  }

  /** Handles `hello`: the sender's agent has restarted and lost its listings. */
  greeted(from: NodeId): void {
    for (const [group, { followers, asked }] of this.#leads) {
      asked.delete(from);
      if ((followers.get(from) ?? 0) === 0) continue;
      followers.set(from, 0);
      this.#mail.add(from, group);
    }
  }

  asked(from: NodeId, versions: readonly Version[]): readonly FollowingEffect[] {
    const effects: FollowingEffect[] = [];
    for (const { group, index } of versions) {
      const lead = this.#leads.get(group);
      // A node with a newer index got it from this leader's successor.
      if (lead?.ledger.hasSeen(index) !== true) effects.push({ kind: "refer", to: from, group });
      else if (this.#nodes.has(from)) {
        lead.asked.add(from);
        lead.followers.set(from, index);
        this.#mail.add(from, group);
      }
    }
    return effects;
  }

  left(from: NodeId, groups: readonly GroupId[]): void {
    for (const group of groups) {
      const lead = this.#leads.get(group);
      if (lead === undefined) continue;
      lead.asked.delete(from);
      if (!isPublic(lead)) this.#drop(from, group, lead);
      // The node follows another lineage and does not route to this cohort's replicas, so this counts as an
      // ack.
      else this.took(from, [{ group, index: lead.ledger.index }]);
    }
  }

  took(from: NodeId, versions: readonly Version[]): void {
    for (const { group, index } of versions) {
      const lead = this.#leads.get(group);
      const before = lead?.followers.get(from);
      if (lead === undefined || before === undefined) continue;
      if (index > before) lead.followers.set(from, index);
      if (index < lead.ledger.index) continue;
      this.#settling.caughtUp(group, from);
      const isOver = lead.ledger.listing.isOver;
      if (isPublic(lead) || (lead.asked.has(from) && !isOver)) this.#mail.acknowledged(from, group);
      // The node has acked the last update that it needs.
      else this.#drop(from, group, lead);
    }
  }

  settle({ wait, group, until }: Input<"settle">): void {
    this.#settling.add({ wait, group, until, index: this.#leads.get(group)?.ledger.index ?? 0 });
  }

  /** Returns the effects of due timers and of this step's changes. */
  advance(now: Instant): readonly FollowingEffect[] {
    const effects: FollowingEffect[] = [];
    this.#announce(now, effects);
    this.#flush(now, effects);
    this.#check(now, effects);
    effects.push(...this.#settling.advance(now));
    return effects;
  }

  #announce(now: Instant, effects: FollowingEffect[]): void {
    if (this.#announceAt === undefined || this.#announceAt > now) return;
    this.#announceAt = undefined;
    const versions = [...this.#new].flatMap((group) => this.#versionOf(group));
    this.#new.clear();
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
  #check(now: Instant, effects: FollowingEffect[]): void {
    this.#checkAt ??= this.#leads.size > 0 ? now + this.#options.checkMs : undefined;
    const isDue = this.#checkAt !== undefined && this.#checkAt <= now;
    if (isDue) this.#checkAt = this.#leads.size > 0 ? now + this.#options.checkMs : undefined;
    const to = isDue ? this.#nodes : this.#come;
    if (this.#leads.size > 0 && to.size > 0) this.#sendVersions(to, effects);
    this.#come.clear();
  }

  #sendVersions(to: ReadonlySet<NodeId>, effects: FollowingEffect[]): void {
    const common: Version[] = [];
    const own = new Map<NodeId, GroupId[]>([...to].map((node) => [node, []]));
    for (const [group, lead] of this.#leads) {
      if (isPublic(lead)) common.push(...this.#versionOf(group));
      else for (const node of lead.followers.keys()) own.get(node)?.push(group);
    }
    own.delete(this.#self);
    for (const nodes of Map.groupBy(own, ([, groups]) => groups.join()).values()) {
      const groups = nodes[0]?.[1] ?? [];
      const versions = [...common, ...groups.flatMap((group) => this.#versionOf(group))];
      // A node that has just become live may hold outdated subscriptions, so it gets even an empty list.
      if (versions.length > 0 || nodes.some(([node]) => this.#come.has(node)))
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
  #flush(now: Instant, effects: FollowingEffect[]): void {
    const letters = new Map<string, { readonly to: NodeId[]; readonly lacking: readonly Version[] }>();
    for (const [node, groups] of this.#mail.take(now)) {
      const lacking = [...groups].flatMap((group) => {
        const index = this.#leads.get(group)?.followers.get(node);
        return index === undefined ? [] : [{ group, index }];
      });
      const key = lacking.map(({ group, index }) => `${group} ${index}`).join();
      const letter = letters.get(key);
      if (letter === undefined) letters.set(key, { to: [node], lacking });
      else letter.to.push(node);
    }
    for (const { to, lacking } of letters.values())
      for (const pieces of inParts(lacking.flatMap((version) => this.#piecesOf(version))))
        effects.push({ kind: "send", to, message: { kind: "tell", pieces } });
  }

  #piecesOf({ group, index }: Version): readonly Piece[] {
    const lead = this.#leads.get(group);
    return lead === undefined ? [] : [lead.ledger.since(index)];
  }

  #enterAll(group: GroupId, lead: Lead): void {
    if (isPublic(lead)) for (const node of this.#nodes) this.#enter(node, group, lead);
  }

  /** Subscribes a node implicitly, without a request from it. */
  #enter(node: NodeId, group: GroupId, { followers }: Lead): void {
    if (followers.has(node)) return;
    followers.set(node, 0);
    this.#mail.add(node, group);
  }

  #drop(node: NodeId, group: GroupId, { followers }: Lead): void {
    followers.delete(node);
    this.#mail.acknowledged(node, group);
  }

  #forget(node: NodeId): void {
    this.#mail.forget(node);
    for (const { followers, asked } of this.#leads.values()) {
      followers.delete(node);
      asked.delete(node);
    }
  }
}

/** Returns true if every node follows the cohort. */
function isPublic({ ledger: { listing } }: Lead): boolean {
  return !listing.isOver && isForAll(listing.endpoints);
}

function inParts(pieces: readonly Piece[]): readonly (readonly Piece[])[] {
  const parts: Piece[][] = [];
  let room = 0;
  for (const piece of pieces) {
    const size = 1 + piece.replicas.length;
    if (size > room || parts.length === 0) {
      parts.push([]);
      room = replicasPerMessage;
    }
    parts.at(-1)?.push(piece);
    room -= size;
  }
  return parts;
}
