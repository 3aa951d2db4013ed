/**
 * Measures the packet loss on this node's links from its own pings, and decides which members its traffic avoids.
 *
 * A *gap* is a run of unanswered pings before an answered one. With random loss, the share of acks that follow a
 * gap equals the share of lost round trips. An outage is at most one gap, and a late ack is none. A slow, frozen
 * or restarting member therefore does not look lossy. See docs/internals/protocols/membership.md.
 */
import type { MemberRecord } from "../../model/fleet/member.ts";
import type { NodeId } from "../../model/ids.ts";
import { isMachinePacketLoss } from "../../model/usage/warnings.ts";
import type { Instant } from "../machine.ts";
import { isPresent, type LinkSamples, type Member, type View } from "./view.ts";

/** A link becomes lossy with LOSSY_GAPS gaps in its last WINDOW_ACKS acks. */
const WINDOW_ACKS = 100;
const LOSSY_GAPS = 8;
/** Links are compared by their gaps in this many acks. In a shorter window, chance makes equal links differ. */
const COMPARED_ACKS = 300;
/** A member is avoided only after this many gaps in HEAVY_ACKS acks, which light loss rarely reaches. */
const HEAVY_GAPS = 10;
const HEAVY_ACKS = 80;
/** With this many gaps in SEVERE_ACKS acks on most links, equally lossy nodes would have their own warnings. */
const SEVERE_GAPS = 20;
const SEVERE_ACKS = 150;
/** With fewer neighbours, a node's own measurement is as quick as a member's warning. */
const TRUSTING_NEIGHBOURS_MIN = 5;
/** A lossy link recovers after this many acks without a gap. All links recover after twice as many in total. */
const RECOVERY_ACKS = 150;
/** A link gets extra pings for this many acks after a gap. */
const WATCH_ACKS = 30;
/** This many unanswered pings in a row are an outage, and no gap. */
const OUTAGE_PINGS = 12;
/** A ping is lost only this long after the ack of a later ping, because datagrams overtake each other. */
const REORDERING_MS = 500;
/** Maximum number of uncounted pings for each link. */
const PINGS_MAX = 32;
/** The time that the other nodes need to reach their own verdicts, which may change the meaning of this node's. */
const SETTLE_MS = 5_000;
/** Maximum number of links that a node names in its gossip. */
const NAMED_LINKS_MAX = 2;

export interface PacketLossVerdict {
  /** Most of this node's links are lossy, and it has at least two. */
  readonly isOwn: boolean;
  /** The members whose replicas get no new connections from this node while others are ready. */
  readonly avoided: ReadonlySet<NodeId>;
  /** The members at the other end of a lossy link that no machine's warning explains. */
  readonly links: readonly NodeId[];
}

export class PacketLoss {
  verdict: PacketLossVerdict = { isOwn: false, avoided: new Set(), links: [] };
  readonly #view: View;
  /** The members whose link is much worse than the others, and since when. */
  #outliers = new Map<NodeId, Instant>();
  #isOnlyOne = false;
  /** When `isOwn` was last true. */
  #ownAt: Instant = -Infinity;
  /** The number of acks from all members since the last gap. */
  #cleanAcks = Infinity;
  /** The version of the view for which `update` has found no sign of loss. */
  #calmVersion: number | undefined;
  #watched: readonly Member[] = [];
  #turn = 0;

  constructor(view: View) {
    this.#view = view;
  }

  onPing(id: NodeId, sequence: number): void {
    const member = this.#view.get(id);
    if (member === undefined) return;
    const link = (member.link ??= { pings: [], lost: 0, acks: 0, gaps: [], isLossy: false });
    if (link.pings.push({ sequence, answeredAt: Infinity }) <= PINGS_MAX) return;
    link.pings.shift();
    link.lost = OUTAGE_PINGS;
  }

  onAck(id: NodeId, sequence: number, now: Instant): void {
    const { link, record } = this.#view.get(id) ?? {};
    const ping = link?.pings.find((one) => one.sequence === sequence);
    if (link === undefined || ping === undefined) return;
    ping.answeredAt = now;
    // A restart explains the missing acks before it.
    if (link.life !== record?.meta.life) [link.life, link.pings, link.lost] = [record?.meta.life, [ping], 0];
    const due = link.pings.findLastIndex(({ answeredAt }) => answeredAt <= now - REORDERING_MS);
    for (const { answeredAt } of link.pings.splice(0, due + 1)) {
      if (answeredAt < Infinity) this.#countAck(link);
      else link.lost += 1;
    }
  }

  #countAck(link: LinkSamples): void {
    if (link.lost > 0 && link.lost < OUTAGE_PINGS) {
      link.gaps = [...gapsWithin(link, COMPARED_ACKS), link.acks];
      link.isLossy ||= gapsWithin(link, WINDOW_ACKS).length >= LOSSY_GAPS;
      this.#cleanAcks = 0;
      this.#calmVersion = undefined;
    }
    link.lost = 0;
    link.acks += 1;
    this.#cleanAcks += 1;
  }

  /** Returns the share of pings that a lossy link has recently lost, or undefined if the link is not lossy. */
  percent(id: NodeId): number | undefined {
    const member = this.#view.get(id);
    const link = member !== undefined && isPresent(member) ? member.link : undefined;
    if (link?.isLossy !== true) return undefined;
    const recent = gapsWithin(link, WINDOW_ACKS);
    // The window may reach back to before the loss began.
    return Math.round((100 * recent.length) / Math.max(WATCH_ACKS, link.acks - (recent[0] ?? 0)));
  }

  /**
   * Returns the members that get an extra ping in this period: one with a recent gap, and another for comparison.
   * Without them, a verdict would take longer the more members there are.
   */
  extraTargets(): readonly Member[] {
    const watched = this.#watched[this.#turn++ % this.#watched.length];
    if (watched === undefined) return [];
    return [watched, ...this.#view.sample(1, (member) => member !== watched && isPresent(member))];
  }

  /** Renews the verdict, and returns whether it has changed. */
  update(now: Instant): boolean {
    if (this.#calmVersion === this.#view.version) return false;
    for (const { link } of this.#view.all()) if (link !== undefined) this.#recover(link);
    const members = [...this.#view.all()].filter(isPresent);
    const neighbours = members.filter(({ isRemote }) => !isRemote);
    this.#watched = neighbours.filter(isWatched);
    this.#findOutliers(members, neighbours, now);
    const lossy = neighbours.filter(({ link }) => link?.isLossy === true).length;
    // Heavy loss makes members look dead for a moment, which must not end the verdict.
    const isOwn =
      (lossy >= 2 || this.verdict.isOwn) &&
      lossy >= Math.min(neighbours.length, (neighbours.length >> 1) + 1);
    if (isOwn) this.#ownAt = now;
    // If only this node is lossy, its own replicas are the ones that its clients reach without a lossy link.
    const severe = neighbours.filter((one) => gapCount(one, SEVERE_ACKS) >= SEVERE_GAPS);
    const isSevere = severe.length > neighbours.length / 2;
    const warned = neighbours.filter(({ record }) => hasWarning(record)).length;
    this.#isOnlyOne = isOwn && (isSevere || this.#isOnlyOne) && 2 * warned < Math.max(1, neighbours.length);
    const before = this.verdict;
    this.verdict = {
      isOwn,
      avoided: new Set(this.#isOnlyOne ? members.map(({ record }) => record.id) : this.#outliers.keys()),
      links: members
        .filter(({ link, record }) => !isOwn && link?.isLossy === true && !hasWarning(record))
        .map(({ record }) => record.id)
        .filter((id) => now >= (this.#outliers.get(id) ?? Infinity) + SETTLE_MS)
        .slice(0, NAMED_LINKS_MAX),
    };
    const isCalm = members.every(({ link, record }) => !link?.gaps.length && !hasWarning(record));
    this.#calmVersion = isCalm ? this.#view.version : undefined;
    return keyOf(before) !== keyOf(this.verdict);
  }

  #recover(link: LinkSamples): void {
    const hasRecovered = link.isLossy && acksSinceGap(link) >= RECOVERY_ACKS;
    if (!hasRecovered && this.#cleanAcks < 2 * RECOVERY_ACKS) return;
    link.gaps = [];
    link.isLossy = false;
  }

  /** Compares each lossy link with the median of the others. The margins keep equally poor links equal. */
  #findOutliers(members: readonly Member[], neighbours: readonly Member[], now: Instant): void {
    const before = this.#outliers;
    this.#outliers = new Map();
    const counts = neighbours.map((one) => gapCount(one)).sort((a, b) => a - b);
    for (const member of members.filter(({ link, record }) => link?.isLossy === true || hasWarning(record))) {
      const others = member.isRemote ? counts : counts.toSpliced(counts.indexOf(gapCount(member)), 1);
      const median = others[(others.length - 1) >> 1] ?? 0;
      const since = before.get(member.record.id);
      const isWorse =
        since === undefined
          ? gapCount(member) >= 4 * median + HEAVY_GAPS && gapCount(member, HEAVY_ACKS) >= HEAVY_GAPS
          : Math.max(gapCount(member), LOSSY_GAPS) >= 3 * median;
      // A member's own warning stands in for the measurement, which is slow in a large fleet. After loss on all
      // links, however, a warning may merely be the last to end.
      const isTrusted =
        neighbours.length >= TRUSTING_NEIGHBOURS_MIN &&
        hasWarning(member.record) &&
        median === 0 &&
        now >= this.#ownAt + 4 * SETTLE_MS;
      if (isWorse || isTrusted) this.#outliers.set(member.record.id, since ?? now);
    }
  }
}

function gapsWithin({ gaps, acks }: LinkSamples, windowAcks: number): readonly number[] {
  return gaps.filter((ack) => ack >= acks - windowAcks);
}

function gapCount({ link }: Member, windowAcks = COMPARED_ACKS): number {
  return link === undefined ? 0 : gapsWithin(link, windowAcks).length;
}

function acksSinceGap(link: LinkSamples | undefined): number {
  return (link?.acks ?? 0) - (link?.gaps.at(-1) ?? -Infinity);
}

/** A link that is down gets no extra pings, because no ack would ever end them. */
function isWatched({ link }: Member): boolean {
  if (link === undefined || !link.pings.some(({ answeredAt }) => answeredAt < Infinity)) return false;
  return link.isLossy || acksSinceGap(link) < WATCH_ACKS;
}

function hasWarning({ meta }: MemberRecord): boolean {
  return meta.warnings?.some(isMachinePacketLoss) === true;
}

function keyOf({ isOwn, avoided, links }: PacketLossVerdict): string {
  return JSON.stringify([isOwn, [...avoided], links]);
}
