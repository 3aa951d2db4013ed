/** All that the answering node knows of one deployment: who speaks for it, which state counts, and whether it is gone. */
import type { GroupId, NodeId } from "../../model/ids.ts";
import type { Bulletin } from "../../model/bulletin.ts";
import type { Instant } from "../machine.ts";
import { comparePositions, isBuried, lineageIn, type Position, type Tombstone } from "./position.ts";
import { watchTimes, type Sighting, type Finding } from "./protocol.ts";

export function positionOf({ firstEpoch, epoch, group, index }: Bulletin): Position {
  return { firstEpoch, epoch, lineage: lineageIn(group), index };
}

/** A position that somebody has, and since when it has that lineage. */
export interface Standpoint {
  readonly position: Position;
  readonly since: Instant;
}

export class Subject {
  #streamed: readonly Sighting[] = [];
  #shown: (Standpoint & { readonly bulletin: Bulletin }) | undefined;
  #tombstone: Tombstone | undefined;
  /** The living lineage by the word of most guardians. */
  #named: { readonly lineage: string; readonly askedAt: Instant } | undefined;
  #isListed = false;
  /** The sighting from which the shown state is, while that is a steward's. */
  #lead: Sighting | undefined;
  /** A steward speaks for another lineage than the one that counts. */
  #isDisputed = false;
  #unledSince: Instant;
  #silentSince: Instant;
  #askAt: Instant = -Infinity;
  #askPauseMs: number = watchTimes.firstAskPauseMs;
  /** Of the question that is under way. */
  #askedAt: Instant | undefined;
  #wasAsked = false;
  #wasSighted = false;

  constructor(now: Instant) {
    this.#unledSince = now;
    this.#silentSince = now;
  }

  /** The newest state; undefined before the first, and when the deployment is gone. */
  get shown(): Bulletin | undefined {
    return this.#shown?.bulletin;
  }

  get tombstone(): Tombstone | undefined {
    return this.#tombstone;
  }

  /** The oldest first. */
  get sightings(): readonly Sighting[] {
    return this.#streamed.toSorted((a, b) => this.#compare(a.bulletin, b.bulletin));
  }

  /** As far as anybody but a reader says. */
  get exists(): boolean {
    if (this.#tombstone !== undefined) return false;
    return this.#shown === undefined ? this.#isListed : this.#shown.bulletin.is.status !== "deleted";
  }

  /** No stream of a steward settles what it is. */
  get isOpen(): boolean {
    if (this.#isDisputed) return true;
    return this.#tombstone === undefined ? this.#lead === undefined : this.#isListed;
  }

  /** Neither a member nor the directory has named it: only a reader has. */
  get isClaim(): boolean {
    return !this.#wasSighted && !this.#isListed && this.#tombstone === undefined;
  }

  get wasAsked(): boolean {
    return this.#wasAsked;
  }

  /** Whether a member has ever spoken for it here. */
  get wasSighted(): boolean {
    return this.#wasSighted;
  }

  /** W4: since when no steward speaks for it; undefined while one does, and when it is gone. */
  get unledSince(): Instant | undefined {
    return this.#tombstone === undefined && this.#lead === undefined ? this.#unledSince : undefined;
  }

  /** Nobody has spoken of it for long, and it does not exist. */
  isOver(now: Instant): boolean {
    const isSilent = this.#streamed.length === 0;
    if (!isSilent || this.#shown !== undefined || this.#isListed || this.#askedAt !== undefined) return false;
    return this.#tombstone === undefined || now >= this.#silentSince + watchTimes.forgetMs;
  }

  /** W2: a later position, or another lineage that most guardians have named since. */
  mayFollow(next: Position, had: Standpoint): boolean {
    const order = comparePositions(next, had.position);
    if (next.lineage === had.position.lineage) return order >= 0;
    return order > 0 || (this.#named?.lineage === next.lineage && this.#named.askedAt >= had.since);
  }

  sighted(sighting: Sighting, now: Instant): void {
    const others = this.#without(sighting.node, sighting.bulletin.group);
    this.#streamed = [...others, sighting];
    this.#decide(now);
  }

  /** Without a group: all that the node has said. Whether that was anything. */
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
      this.#unledSince = now;
      this.askSoon();
    }
    this.#isListed = true;
  }

  /** Something new is in doubt. */
  askSoon(): void {
    this.#askAt = -Infinity;
    this.#askPauseMs = watchTimes.firstAskPauseMs;
  }

  /** Whether a question to the directory begins now. */
  beginsAsking(now: Instant): boolean {
    if (this.#askedAt !== undefined || now < this.#askAt) return false;
    this.#askedAt = now;
    return true;
  }

  found({ charter, isMajority }: Finding, now: Instant): void {
    const askedAt = this.#askedAt ?? -Infinity;
    this.#askedAt = undefined;
    this.#wasAsked = true;
    this.#askAt = now + this.#askPauseMs;
    this.#askPauseMs = Math.min(2 * this.#askPauseMs, watchTimes.lastAskPauseMs);
    if (charter !== undefined || isMajority) this.#isListed = charter?.isDeleted === false;
    const isLiving = charter?.isDeleted === false;
    this.#named = isLiving && isMajority ? { lineage: charter.lineage, askedAt } : undefined;
    const old = this.#tombstone;
    if (isLiving && old !== undefined && charter.lineage !== old.lineage)
      if (isMajority || !isBuried(charter, old)) this.#tombstone = undefined;
    this.#decide(now);
    if (charter?.isDeleted === true) this.#bury({ ...charter, isMajority }, now);
    if (charter !== undefined || !isMajority || this.sightings.length > 0) return;
    // Lost without a trace: readers that have it keep it as unsure, and no other reader gets it.
    this.#shown = undefined;
    this.#askAt = now + watchTimes.unknownAskPauseMs;
  }

  /** W3. The tombstone comes first and the containers' end after it: until then the steward tells of the deletion. */
  #bury(tombstone: Tombstone, now: Instant): void {
    if (this.#lead !== undefined) return;
    const old = this.#tombstone;
    if (this.#shown !== undefined && !isBuried(this.#shown.position, tombstone)) return;
    if (old !== undefined && (tombstone.firstEpoch < old.firstEpoch || !tombstone.isMajority)) return;
    if (old === undefined) this.#silentSince = now;
    this.#tombstone = tombstone;
    this.#shown = undefined;
    this.#decide(now);
  }

  #decide(now: Instant): void {
    const [wasLed, wasDisputed] = [this.#lead !== undefined, this.#isDisputed];
    const wasDeleted = this.shown?.is.status === "deleted";
    const { sightings } = this;
    this.#wasSighted ||= sightings.length > 0;
    const leads = ({ bulletin }: Sighting): boolean => bulletin.isSteward;
    const newer = sightings.filter(({ bulletin }) => this.#mayShow(positionOf(bulletin)));
    // A lineage that has a steward goes before what is left of others; within it, any member may be ahead of a deposed steward.
    const group = (newer.findLast(leads) ?? newer.at(-1))?.bulletin.group;
    const best = newer.findLast(({ bulletin }) => bulletin.group === group);
    if (best !== undefined) this.#show(best.bulletin, now);
    this.#lead = best !== undefined && leads(best) ? best : undefined;
    const counts = this.#shown?.position.lineage ?? this.#tombstone?.lineage;
    this.#isDisputed = sightings.some((one) => leads(one) && lineageIn(one.bulletin.group) !== counts);
    if (wasLed && this.#lead === undefined) {
      this.#unledSince = now;
      this.askSoon();
      // An election needs no question.
      this.#askAt = now + watchTimes.electionMs;
    }
    const isDeleted = this.shown?.is.status === "deleted";
    if ((isDeleted && !wasDeleted) || (this.#isDisputed && !wasDisputed)) this.askSoon();
  }

  #mayShow(position: Position): boolean {
    if (this.#tombstone !== undefined) return !isBuried(position, this.#tombstone);
    return this.#shown === undefined || this.mayFollow(position, this.#shown);
  }

  #show(bulletin: Bulletin, now: Instant): void {
    const position = positionOf(bulletin);
    const since = this.#shown?.position.lineage === position.lineage ? this.#shown.since : now;
    this.#shown = { bulletin, position, since };
    this.#tombstone = undefined;
  }

  /** At a draw the lineage that the directory names counts, then a steward. */
  #compare(a: Bulletin, b: Bulletin): number {
    const isNamed = ({ group }: Bulletin): number => Number(lineageIn(group) === this.#named?.lineage);
    const order = comparePositions(positionOf(a), positionOf(b));
    return order || isNamed(a) - isNamed(b) || Number(a.isSteward) - Number(b.isSteward);
  }

  #without(node: NodeId, group: GroupId | undefined): readonly Sighting[] {
    return this.#streamed.filter(
      (one) => one.node !== node || (group !== undefined && one.bulletin.group !== group),
    );
  }
}
