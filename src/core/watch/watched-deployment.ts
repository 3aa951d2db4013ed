/**
 * One deployment as seen by the node that serves watch streams: which cohort members send status updates,
 * which state is current, and whether the deployment is deleted.
 */
import { bootstrapIndex } from "../../model/cohort/cohort-record.ts";
import type { GroupId, NodeId } from "../../model/ids.ts";
import type { StatusUpdate } from "../../model/watch/status-update.ts";
import type { Instant } from "../machine.ts";
import {
  comparePositions,
  isCoveredByTombstone,
  lineageIn,
  type Position,
  type Tombstone,
} from "./position.ts";
import { watchTimes, type MemberUpdate, type DirectoryLookup } from "./protocol.ts";

export function positionOf({ firstEpoch, epoch, group, index }: StatusUpdate): Position {
  return { firstEpoch, epoch, lineage: lineageIn(group), index };
}

/**
 * The position of a deployment state that this node or a watch client has. `since` is the time when the
 * holder first had a state of that lineage, and `reachedAt` the time when it first had this position.
 */
export interface HeldPosition {
  readonly position: Position;
  readonly since: Instant;
  readonly reachedAt: Instant;
}

/** Returns the position that follows `had`, with its times. */
export function heldAfter(had: HeldPosition | undefined, position: Position, now: Instant): HeldPosition {
  if (had?.position.lineage !== position.lineage) return { position, since: now, reachedAt: now };
  return {
    position,
    since: had.since,
    reachedAt: had.position.index === position.index ? had.reachedAt : now,
  };
}

export class WatchedDeployment {
  #streamed: readonly MemberUpdate[] = [];
  #shown: (HeldPosition & { readonly statusUpdate: StatusUpdate }) | undefined;
  #tombstone: Tombstone | undefined;
  /** The current lineage according to a majority of the directory nodes. */
  #named:
    | { readonly lineage: string; readonly requestedAt: Instant; readonly mayBePartitioned: boolean }
    | undefined;
  /** The lineage in the last cohort record that any directory node has returned. */
  #recordedLineage: string | undefined;
  #confirmed: (Pick<Position, "lineage" | "index"> & { readonly requestedAt: Instant }) | undefined;
  #isListed = false;
  #listedVoters: readonly NodeId[] = [];
  /** The status update that the current state comes from, if that update was sent by a leader. */
  #lead: MemberUpdate | undefined;
  /** True if a leader reports a lineage other than the current one, or denies the tombstone. */
  #isDisputed = false;
  #leaderlessSince: Instant;
  #silentSince: Instant;
  #requestAt: Instant = -Infinity;
  #retryDelayMs: number = watchTimes.firstRetryDelayMs;
  /** The start time of the directory lookup in flight. */
  #requestedAt: Instant | undefined;
  #wasRequested = false;
  #wasSighted = false;

  constructor(now: Instant) {
    this.#leaderlessSince = now;
    this.#silentSince = now;
  }

  /** The newest state. Undefined before the first update and after the deployment is gone. */
  get shown(): StatusUpdate | undefined {
    return this.#shown?.statusUpdate;
  }

  get tombstone(): Tombstone | undefined {
    return this.#tombstone;
  }

  /** The cohort members' status updates, ordered from the oldest position to the newest. */
  get updates(): readonly MemberUpdate[] {
    return this.#streamed
      .filter(({ statusUpdate }) => this.#isCreated(statusUpdate))
      .toSorted((a, b) => this.#compare(a.statusUpdate, b.statusUpdate));
  }

  /**
   * True if the deployment exists according to a cohort member or the directory. A watch client's mention of
   * the name does not count.
   */
  get exists(): boolean {
    if (this.#tombstone !== undefined) return false;
    return this.#shown === undefined ? this.#isListed : this.#shown.statusUpdate.is.status !== "deleted";
  }

  /** True if no leader's stream confirms the deployment's state. */
  get isUnconfirmed(): boolean {
    if (this.#isDisputed) return true;
    return this.#tombstone === undefined ? this.#lead === undefined : this.#isListed;
  }

  /** The nodes to stream from with a partial view: the leader, or all voters until a leader is found. */
  get sources(): readonly NodeId[] {
    const senders = this.#streamed.map(({ node }) => node);
    if (this.#lead !== undefined && !this.#isDisputed) return senders;
    return [...senders, ...this.#listedVoters, ...(this.shown?.is.voters ?? [])];
  }

  /** True if only a watch client has named the deployment, and no cohort member or cohort record has. */
  get isClaim(): boolean {
    return !this.#wasSighted && !this.#isListed && this.#tombstone === undefined;
  }

  get wasRequested(): boolean {
    return this.#wasRequested;
  }

  /** True if this node has ever received a cohort member's status update for the deployment. */
  get wasSighted(): boolean {
    return this.#wasSighted;
  }

  /**
   * The time since which no leader has sent status updates for the deployment. Undefined while a leader does,
   * and after deletion.
   */
  get leaderlessSince(): Instant | undefined {
    return this.#tombstone === undefined && this.#lead === undefined ? this.#leaderlessSince : undefined;
  }

  /**
   * Returns true if the deployment does not exist and can be forgotten. A tombstone is kept for `forgetMs`
   * after the last update.
   */
  isOver(now: Instant): boolean {
    const isSilent = this.#streamed.length === 0;
    if (!isSilent || this.#shown !== undefined || this.#isListed || this.#requestedAt !== undefined)
      return false;
    return this.#tombstone === undefined || now >= this.#silentSince + watchTimes.forgetMs;
  }

  /**
   * Returns true if `next` may replace `had`. `next` must not be older than `had`, unless a majority of the
   * directory nodes has confirmed the lineage of `next` since `had.since`, or the lineage has lost `had` (invariant W2 in
   * docs/internals/protocols/watch.md).
   */
  mayFollow(next: Position, had: HeldPosition): boolean {
    const order = comparePositions(next, had.position);
    if (next.lineage === had.position.lineage) return order >= 0 || this.#isLost(had);
    if (order > 0) return true;
    if (this.#named?.lineage !== next.lineage || this.#named.requestedAt < had.since) return false;
    // A deployment that was created again beyond a partition will win, even against a majority on this side.
    return next.firstEpoch === had.position.firstEpoch || !this.#named.mayBePartitioned;
  }

  /** Returns true if a leader has since confirmed a lower index, which only a disk rollback can cause. */
  #isLost({ position, reachedAt }: HeldPosition): boolean {
    const confirmed = this.#confirmed;
    if (confirmed?.lineage !== position.lineage) return false;
    return confirmed.requestedAt > reachedAt && confirmed.index < position.index;
  }

  receiveUpdate(memberUpdate: MemberUpdate, now: Instant): void {
    const others = this.#without(memberUpdate.node, memberUpdate.statusUpdate.group);
    this.#streamed = [...others, memberUpdate];
    this.#decide(now);
  }

  /**
   * Removes a node's status update for `group`, or all its updates if `group` is undefined. Returns true if
   * any was removed.
   */
  withdrawn(node: NodeId, group: GroupId | undefined, now: Instant): boolean {
    const others = this.#without(node, group);
    if (others.length === this.#streamed.length) return false;
    this.#streamed = others;
    this.#silentSince = now;
    this.#decide(now);
    return true;
  }

  listed(now: Instant): void {
    if (!this.#isListed && this.#shown === undefined) {
      this.#leaderlessSince = now;
      this.resetLookupBackoff();
    }
    this.#isListed = true;
  }

  /**
   * Resets the backoff of directory lookups. Called when there is a new reason to doubt the current state.
   */
  resetLookupBackoff(): void {
    this.#requestAt = -Infinity;
    this.#retryDelayMs = watchTimes.firstRetryDelayMs;
  }

  /** Returns true if a directory lookup is due, and marks it as in flight. */
  startLookup(now: Instant): boolean {
    if (this.#requestedAt !== undefined || now < this.#requestAt) return false;
    this.#requestedAt = now;
    return true;
  }

  found(
    { record, isMajority, mayBePartitioned = false, voters, confirmed }: DirectoryLookup,
    now: Instant,
  ): void {
    this.#listedVoters = voters ?? this.#listedVoters;
    this.#recordedLineage = record?.lineage ?? this.#recordedLineage;
    const requestedAt = this.#requestedAt ?? -Infinity;
    this.#requestedAt = undefined;
    this.#confirmed = confirmed && { ...confirmed, requestedAt };
    this.#wasRequested = true;
    this.#requestAt = now + this.#retryDelayMs;
    this.#retryDelayMs = Math.min(2 * this.#retryDelayMs, watchTimes.maxRetryDelayMs);
    if (record !== undefined || isMajority) this.#isListed = record?.isDeleted === false;
    const isLiving = record?.isDeleted === false;
    this.#named =
      isLiving && isMajority ? { lineage: record.lineage, requestedAt, mayBePartitioned } : undefined;
    const old = this.#tombstone;
    if (isLiving && old !== undefined && record.lineage !== old.lineage)
      if (isMajority || !isCoveredByTombstone(record, old)) this.#tombstone = undefined;
    // After a disk rollback, the lineage's log can fork, and the side without the deletion can win.
    if (isLiving && confirmed?.lineage === old?.lineage && this.#isActiveSince(confirmed))
      this.#tombstone = undefined;
    this.#decide(now);
    if (record?.isDeleted === true) this.#applyTombstone({ ...record, isMajority }, now);
    if (record !== undefined || !isMajority || this.updates.length > 0) return;
    // No cohort member and no directory node knows the deployment. Clients that already have the deployment
    // keep it, marked as possibly stale (`unsure`). The deployment is not sent to other clients.
    this.#shown = undefined;
    this.#requestAt = now + watchTimes.unknownRetryDelayMs;
  }

  /** Returns true if a leader reports the deployment as active at this index of the lineage, or a later one. */
  #isActiveSince(since: Pick<Position, "lineage" | "index"> | undefined): boolean {
    return this.#streamed.some(
      ({ statusUpdate: { isSteward, group, index, is } }) =>
        isSteward && lineageIn(group) === since?.lineage && index >= since.index && is.status === "active",
    );
  }

  /**
   * Applies a tombstone from the directory, unless a leader still sends status updates. The tombstone is
   * written before the containers stop, and the leader reports the deletion's progress until the containers
   * have stopped.
   */
  #applyTombstone(tombstone: Tombstone, now: Instant): void {
    if (this.#lead !== undefined) return;
    const old = this.#tombstone;
    if (this.#shown !== undefined && !isCoveredByTombstone(this.#shown.position, tombstone)) return;
    if (old !== undefined && (tombstone.firstEpoch < old.firstEpoch || !tombstone.isMajority)) return;
    if (old === undefined) this.#silentSince = now;
    this.#tombstone = tombstone;
    this.#shown = undefined;
    this.#decide(now);
  }

  #decide(now: Instant): void {
    const [hadLeader, wasDisputed] = [this.#lead !== undefined, this.#isDisputed];
    const wasDeleted = this.shown?.is.status === "deleted";
    const { updates } = this;
    this.#wasSighted ||= updates.length > 0;
    const leads = ({ statusUpdate }: MemberUpdate): boolean => statusUpdate.isSteward;
    const newer = updates.filter(({ statusUpdate }) => this.#mayShow(positionOf(statusUpdate)));
    // Prefer a lineage that has a leader. Within that lineage, take the newest update from any cohort member,
    // because a member may be ahead of a deposed leader.
    const group = (newer.findLast(leads) ?? newer.at(-1))?.statusUpdate.group;
    const best = newer.findLast(({ statusUpdate }) => statusUpdate.group === group);
    if (best !== undefined) this.#show(best.statusUpdate, now);
    this.#lead = best !== undefined && leads(best) ? best : undefined;
    const counts = this.#shown?.position.lineage ?? this.#tombstone?.lineage;
    this.#isDisputed =
      updates.some((one) => leads(one) && lineageIn(one.statusUpdate.group) !== counts) ||
      this.#isActiveSince(this.#tombstone && { lineage: this.#tombstone.lineage, index: 0 });
    if (hadLeader && this.#lead === undefined) {
      this.#leaderlessSince = now;
      this.resetLookupBackoff();
      // Delay the directory lookup, because an election usually produces a new leader first.
      this.#requestAt = now + watchTimes.electionMs;
    }
    const isDeleted = this.shown?.is.status === "deleted";
    if ((isDeleted && !wasDeleted) || (this.#isDisputed && !wasDisputed)) this.resetLookupBackoff();
  }

  /**
   * Returns false for the first snapshot of a creation that may still be rolled back. A rollback leaves no
   * tombstone, so a client that had received the snapshot would keep the deployment forever.
   */
  #isCreated({ isSteward, index, epoch, firstEpoch, group }: StatusUpdate): boolean {
    if (isSteward || index > bootstrapIndex || epoch > firstEpoch) return true;
    return [this.#recordedLineage, this.#shown?.position.lineage].includes(lineageIn(group));
  }

  #mayShow(position: Position): boolean {
    if (this.#tombstone !== undefined) return !isCoveredByTombstone(position, this.#tombstone);
    return this.#shown === undefined || this.mayFollow(position, this.#shown);
  }

  #show(statusUpdate: StatusUpdate, now: Instant): void {
    this.#shown = { statusUpdate, ...heldAfter(this.#shown, positionOf(statusUpdate), now) };
    this.#tombstone = undefined;
  }

  /** Orders status updates by position. Ties go to the lineage that the directory names, then to a leader. */
  #compare(a: StatusUpdate, b: StatusUpdate): number {
    const isNamed = ({ group }: StatusUpdate): number => Number(lineageIn(group) === this.#named?.lineage);
    const order = comparePositions(positionOf(a), positionOf(b));
    return order || isNamed(a) - isNamed(b) || Number(a.isSteward) - Number(b.isSteward);
  }

  #without(node: NodeId, group: GroupId | undefined): readonly MemberUpdate[] {
    return this.#streamed.filter(
      (one) => one.node !== node || (group !== undefined && one.statusUpdate.group !== group),
    );
  }
}
