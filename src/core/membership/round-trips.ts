/**
 * Round-trip time (RTT) estimates from membership pings. Every timeout for a fleet member is extended by that
 * member's *leeway*: the amount by which 2.5 RTTs exceed the LAN ping timeout. A nearby member has no leeway.
 *
 * A member that pauses and then acks all queued pings must not appear distant. Two rules prevent that. Only
 * one ping per member is timed at once, even if its probe has already ended. Also, only the shorter of two
 * consecutive samples counts.
 */
import type { NodeId } from "../../model/ids.ts";
import type { MemberRecord } from "../../model/fleet/member.ts";
import type { Instant } from "../machine.ts";
import { isPresent, type Member, type View } from "./view.ts";

const ROUND_TRIPS_PER_TIMEOUT = 2.5;
/** Longer samples are discarded, because they indicate a paused member or a lost datagram. */
const ROUND_TRIP_MAX_MS = 1_000;
/** The assumed RTT until any member has responded. */
const FIRST_GUESS_MS = 200;
/**
 * Decay factor of the estimate. A long RTT is remembered for a while, because on a jittery link the next RTT
 * may be long too.
 */
const DECAY_FACTOR = 0.9;
/** Extra leeway where datagrams travel over TCP, because one lost segment delays all that follow it. */
const TCP_LEEWAY_MS = 300;

export class RoundTrips {
  readonly #view: View;
  readonly #pingTimeoutMs: number;
  readonly #self: () => MemberRecord;

  constructor(view: View, pingTimeoutMs: number, self: () => MemberRecord) {
    this.#self = self;
    this.#view = view;
    this.#pingTimeoutMs = pingTimeoutMs;
  }

  onPing(id: NodeId, sequence: number, now: Instant): void {
    const member = this.#view.get(id);
    if (member === undefined) return;
    if (member.timed === undefined || now - member.timed.sentAt > ROUND_TRIP_MAX_MS)
      member.timed = { sequence, sentAt: now };
  }

  onAck(id: NodeId, sequence: number, now: Instant): void {
    const member = this.#view.get(id);
    if (member?.timed?.sequence !== sequence) return;
    const lastMs = now - member.timed.sentAt;
    member.timed = undefined;
    if (lastMs > ROUND_TRIP_MAX_MS) return;
    member.minRoundTripMs = Math.min(lastMs, member.minRoundTripMs ?? lastMs);
    const before = member.roundTrip;
    const decayedMs = (before?.provenMs ?? 0) * DECAY_FACTOR;
    member.roundTrip =
      before === undefined
        ? { lastMs }
        : { lastMs, provenMs: Math.max(Math.min(lastMs, before.lastMs), decayedMs) };
  }

  /** Discards the running measurements after a local pause, because acks may have been waiting unread. */
  interrupt(): void {
    for (const member of this.#view.all()) member.timed = undefined;
  }

  /** Returns a member's estimated RTT. A member without a sample gets the RTT of the farthest member. */
  roundTripMs(id: NodeId): number {
    return estimateOf(this.#view.get(id)) ?? this.#farthestMs();
  }

  /** Returns a member's leeway. Without `id`, returns the greatest leeway of all present members. */
  leewayMs(id?: NodeId): number {
    const roundTripMs = id === undefined ? this.#farthestMs() : this.roundTripMs(id);
    const distanceMs = Math.max(0, Math.ceil(ROUND_TRIPS_PER_TIMEOUT * roundTripMs - this.#pingTimeoutMs));
    const others = id === undefined ? [...this.#view.all()].filter(isPresent) : [this.#view.get(id)];
    const isOverTcp =
      lacksUdp(this.#self()) || others.some((one) => one !== undefined && lacksUdp(one.record));
    return distanceMs + (isOverTcp ? TCP_LEEWAY_MS : 0);
  }

  #farthestMs(): number {
    if (this.#view.presentCount === 0) return 0;
    let farthestMs = -1;
    for (const member of this.#view.all()) {
      const estimateMs = estimateOf(member) ?? -1;
      if (estimateMs > farthestMs && isPresent(member)) farthestMs = estimateMs;
    }
    return farthestMs < 0 ? FIRST_GUESS_MS : farthestMs;
  }
}

/** Returns true for an outbound-only member, and for one that has only WebSocket addresses. */
function lacksUdp({ meta, addresses }: MemberRecord): boolean {
  return meta.relays !== undefined || addresses[0]?.includes("://") === true;
}

function estimateOf(member: Member | undefined): number | undefined {
  return member?.roundTrip?.provenMs ?? member?.roundTrip?.lastMs;
}
