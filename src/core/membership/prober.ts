/**
 * Failure detection (SWIM 3.1, Lifeguard 4.1). Each period, one fleet member gets a direct ping. If the ping
 * times out, indirect pings through other members ("relays") run in parallel with a TCP connection attempt
 * (the "stream probe"). If all attempts fail, the member is suspected and the next probe starts immediately.
 * This file also relays pings for other members.
 */
import type { NodeId } from "../../model/ids.ts";
import type { Instant } from "../machine.ts";
import type { Rng } from "../rng.ts";
import type { Awareness } from "./awareness.ts";
import type { DatagramSender } from "./datagram-sender.ts";
import type { MembershipOptions } from "./options.ts";
import type { PacketLoss } from "./packet-loss.ts";
import type { MessageBody, Outbox, StreamProbeOutcome } from "./protocol.ts";
import type { RoundTrips } from "./round-trips.ts";
import type { MemberTable } from "./member-table.ts";
import { isCutOff, type Member, type View } from "./view.ts";

/**
 * Maximum number of concurrent indirect pings on behalf of other members. Further requests are dropped
 * without a nack.
 */
const RELAYS_MAX = 256;
/**
 * A relay sends its nack after this fraction of the requester's ping timeout, so that the nack arrives before
 * the requester's probe ends.
 */
const NACK_SHARE = 0.8;
/**
 * A stream probe times out after this fraction of the remaining probe time, so that the result arrives before
 * the whole probe ends.
 */
const STREAM_SHARE = 0.8;
/**
 * On a busy node, the stream probe's result may be late. While the result is missing, the whole probe is
 * extended by STREAM_WAIT_MS, at most STREAM_WAITS_MAX times.
 */
const STREAM_WAIT_MS = 10;
const STREAM_WAITS_MAX = 30;
/**
 * An incoming ping starts the next probe early if that probe is due within this fraction of a period (see
 * `alignNextProbe`).
 */
const SMALL_ADVANCE_SHARE = 0.1;
/** After a probe that started early, the next period is longer by this fraction. */
const EXTRA_PERIOD_SHARE = 0.02;
/** A probe may start up to half a period early, but at most once in this many periods. */
const LARGE_ADVANCE_PERIODS = 10;

/** Maximum number of probes that run beside the regular one. Further requests wait. */
const EXTRA_PROBES_MAX = 64;

interface Probe {
  /** The evidence stamp of a reported death, which this probe confirms by failing. */
  reportedDeath: number | undefined;
  readonly id: NodeId;
  readonly incarnation: number;
  readonly sequence: number;
  /**
   * The timeout of the direct ping. Includes the extra time for a distant member, but is not scaled by local
   * health.
   */
  readonly pingTimeoutMs: number;
  readonly pingEndsAt: Instant;
  endsAt: Instant;
  streamWaits: number;
  stage: "direct" | "indirect";
  relays: number;
  /** Number of relays that are near enough for their nack to arrive before the probe ends. */
  nacksDue: number;
  nacks: number;
  stream: Exclude<StreamProbeOutcome, "answered"> | "pending";
}

interface Relay {
  readonly askerAddress: string;
  readonly asker: NodeId;
  readonly askerSequence: number;
  readonly nackAt: Instant;
}

export interface ProberParts {
  readonly view: View;
  readonly memberTable: MemberTable;
  readonly awareness: Awareness;
  readonly roundTrips: RoundTrips;
  readonly packetLoss: PacketLoss;
  readonly datagramSender: DatagramSender;
  readonly outbox: Outbox;
  readonly rng: Rng;
}

function deadlineOf(probe: Probe): Instant {
  return probe.stage === "direct" ? probe.pingEndsAt : probe.endsAt;
}

export class Prober {
  readonly #parts: ProberParts;
  readonly #options: MembershipOptions;
  readonly #relays = new Map<number, Relay>();
  #probe: Probe | undefined;
  /** The probes that `View.probeNow` has requested, which affect neither local health nor the period. */
  readonly #extra = new Map<NodeId, Probe>();
  /** The last probe that ended with an indirect ack. The direct ack may still arrive. */
  #lastIndirect: Pick<Probe, "id" | "sequence"> | undefined;
  #nextAt: Instant = 0;
  #leapAt: Instant = 0;
  /** The member whose ping made the next probe start early. */
  #wokenBy: NodeId | undefined;
  #sequence: number;

  constructor(parts: ProberParts, options: MembershipOptions) {
    this.#parts = parts;
    this.#options = options;
    // Start at a random number, so that acks meant for an earlier agent run do not match.
    this.#sequence = parts.rng.int(0x8000_0000);
  }

  /**
   * Schedules the first probe after a random part of a period, so that nodes that start together do not probe
   * simultaneously.
   */
  start(now: Instant): void {
    this.#probe = undefined;
    this.#nextAt = now + this.#parts.rng.int(this.#options.probeIntervalMs);
  }

  /**
   * Discards the running probe and the relayed pings after this process was paused. Their timeouts were
   * caused by the pause, not by a member's failure.
   */
  restart(now: Instant): void {
    if (this.#probe !== undefined) this.#parts.view.probeSoon(this.#probe.id);
    this.#probe = undefined;
    for (const { id, reportedDeath } of this.#extra.values()) this.#parts.view.probeNow(id, reportedDeath);
    this.#extra.clear();
    this.#relays.clear();
    this.#parts.roundTrips.interrupt();
    this.#nextAt = now;
  }

  deadline(): Instant | undefined {
    let earliest = Infinity;
    if (this.#probe !== undefined) earliest = deadlineOf(this.#probe);
    else if (this.#parts.view.presentCount > 0) earliest = this.#nextAt;
    for (const probe of this.#extra.values()) earliest = Math.min(earliest, deadlineOf(probe));
    for (const relay of this.#relays.values()) earliest = Math.min(earliest, relay.nackAt);
    return earliest === Infinity ? undefined : earliest;
  }

  /** Handles all due timers. */
  tick(now: Instant): void {
    this.#nackOverdue(now);
    if (this.#probe !== undefined) this.#advance(this.#probe, now);
    for (const probe of this.#extra.values()) this.#advance(probe, now);
    if (this.#probe === undefined && now >= this.#nextAt) this.#begin(now);
  }

  /** Starts the requested probes. Each introduces this node to a neighbour, which may not know it yet. */
  beginRequested(now: Instant): void {
    const { view } = this.#parts;
    for (const [id, reportedDeath] of view.requested) {
      if (this.#extra.size >= EXTRA_PROBES_MAX) return;
      view.requested.delete(id);
      const member = view.get(id);
      if (member === undefined) continue;
      const probe = this.#extra.get(id) ?? this.#create(member, now, !member.isRemote);
      probe.reportedDeath ??= reportedDeath;
      this.#extra.set(id, probe);
    }
  }

  #advance(probe: Probe, now: Instant): void {
    if (probe.stage === "direct" && now >= probe.pingEndsAt) this.#probeIndirectly(probe);
    if (now >= probe.endsAt) this.#conclude(probe, now);
  }

  #withSequence(sequence: number): Probe | undefined {
    if (this.#probe?.sequence === sequence) return this.#probe;
    return this.#extra.values().find((probe) => probe.sequence === sequence);
  }

  /**
   * Starts the next probe early if that probe is due soon, because another member's ping has already woken
   * this node.
   *
   * SWIM has no such rule. Wake-ups are most of an idle node's cost. With early starts, members converge on
   * probing at the same instants, so each node wakes once per period instead of once per peer. A probe
   * normally starts only slightly early, and a larger shift is rate-limited. Without these limits, members on
   * a slow network would keep triggering each other's probes and probe too often.
   */
  alignNextProbe(wokenBy: NodeId, now: Instant): void {
    const { probeIntervalMs } = this.#options;
    const earlyMs = this.#nextAt - now;
    if (this.#probe !== undefined || earlyMs <= 0) return;
    const isSmallAdvance = earlyMs <= probeIntervalMs * SMALL_ADVANCE_SHARE;
    const isLargeAdvance = earlyMs <= probeIntervalMs / 2 && now >= this.#leapAt;
    if (!isSmallAdvance && !isLargeAdvance) return;
    if (!isSmallAdvance) this.#leapAt = now + probeIntervalMs * LARGE_ADVANCE_PERIODS;
    this.#nextAt = now;
    this.#wokenBy = wokenBy;
  }

  /** Sends a ping outside a probe, so that a member considered dead can refute and rejoin. */
  pingWithoutProbe(address: string, id: NodeId, now: Instant): void {
    this.#ping(address, id, now);
  }

  /** Handles an ack. `from` is the probed member, or the relay that forwarded the probed member's ack. */
  onAck(sequence: number, from: NodeId, now: Instant): void {
    this.#parts.roundTrips.onAck(from, sequence, now);
    this.#parts.packetLoss.onAck(from, sequence, now);
    const relay = this.#relays.get(sequence);
    const probe = this.#withSequence(sequence);
    if (relay !== undefined) {
      this.#relays.delete(sequence);
      this.#parts.datagramSender.send(relay.askerAddress, relay.asker, {
        kind: "ack",
        sequence: relay.askerSequence,
      });
    } else if (probe !== undefined) this.#succeed(probe, from, now);
    else if (this.#lastIndirect?.sequence === sequence && this.#lastIndirect.id === from) this.#reached(from);
  }

  onNack(sequence: number): void {
    const probe = this.#withSequence(sequence);
    if (probe !== undefined) probe.nacks += 1;
  }

  onPingRequest(
    request: Extract<MessageBody, { readonly kind: "ping-req" }>,
    asker: { readonly id: NodeId; readonly address: string },
    now: Instant,
  ): void {
    if (this.#relays.size >= RELAYS_MAX) return;
    const sequence = this.#nextSequence();
    this.#relays.set(sequence, {
      asker: asker.id,
      askerAddress: asker.address,
      askerSequence: request.sequence,
      nackAt: now + request.pingTimeoutMs * NACK_SHARE,
    });
    this.#parts.datagramSender.send(request.targetAddress, request.target, {
      kind: "ping",
      target: request.target,
      sequence,
    });
  }

  onStreamProbeResult(member: NodeId, outcome: StreamProbeOutcome, now: Instant): void {
    if (outcome === "answered") this.#reached(member);
    for (const probe of [this.#probe, this.#extra.get(member)]) {
      if (probe?.id !== member) continue;
      if (outcome === "answered") this.#succeed(probe, member, now);
      // An accepted or refused connection proves that the machine is up, whatever happens afterwards.
      else if (outcome !== "timeout") probe.stream = outcome;
      // A timeout that arrives before the indirect stage belongs to an earlier probe.
      else if (probe.stream === "pending" && probe.stage === "indirect") probe.stream = outcome;
    }
  }

  #begin(now: Instant): void {
    const { view, awareness, packetLoss, outbox } = this.#parts;
    const periodMs = awareness.scaled(this.#options.probeIntervalMs);
    // If another member's ping started this probe early, lengthen the period slightly, so that the same
    // member's ping arrives before the local timer in the next period too.
    this.#nextAt =
      now + periodMs + (this.#wokenBy === undefined ? 0 : this.#options.probeIntervalMs * EXTRA_PERIOD_SHARE);
    const member = view.nextProbed(this.#wokenBy);
    this.#wokenBy = undefined;
    if (member !== undefined) this.#probe = this.#create(member, now, false);
    if (packetLoss.update(now)) outbox.event({ kind: "packet-loss-changed" });
    // Heavy loss worsens local health. The longer period must not slow the measurement of that loss.
    for (let round = 0; round <= awareness.score; round++)
      for (const { record } of packetLoss.extraTargets())
        this.#ping(record.addresses[0] ?? "", record.id, now);
  }

  #create(member: Member, now: Instant, withSelf: boolean): Probe {
    const { awareness, roundTrips } = this.#parts;
    const { id, incarnation, addresses } = member.record;
    const { pingTimeoutMs, probeTimeoutMs } = this.#options;
    const leewayMs = roundTrips.leewayMs(id);
    return {
      reportedDeath: undefined,
      id,
      incarnation,
      sequence: this.#ping(addresses[0] ?? "", id, now, withSelf),
      pingTimeoutMs: pingTimeoutMs + leewayMs,
      // Local health scales only the base timeout, not `leewayMs`, because local health does not affect the
      // network delay.
      pingEndsAt: now + awareness.scaled(pingTimeoutMs) + leewayMs,
      endsAt: now + awareness.scaled(probeTimeoutMs) + (leewayMs * probeTimeoutMs) / pingTimeoutMs,
      streamWaits: 0,
      stage: "direct",
      relays: 0,
      nacksDue: 0,
      nacks: 0,
      stream: "pending",
    };
  }

  /** Returns the ping's sequence number. */
  #ping(address: string, id: NodeId, now: Instant, withSelf = false): number {
    const sequence = this.#nextSequence();
    this.#parts.roundTrips.onPing(id, sequence, now);
    this.#parts.packetLoss.onPing(id, sequence);
    this.#parts.datagramSender[withSelf ? "sendWithSelf" : "send"](address, id, {
      kind: "ping",
      target: id,
      sequence,
    });
    return sequence;
  }

  #probeIndirectly(probe: Probe): void {
    const { view, outbox, datagramSender, roundTrips, memberTable } = this.#parts;
    probe.stage = "indirect";
    const target = view.get(probe.id)?.record;
    if (target === undefined) return;
    const canRelay = ({ record }: Member): boolean => record.status === "alive" && record.id !== probe.id;
    // An outbound-only node always asks its own relays, because a firewall may block all other members.
    const own = (memberTable.self.meta.relays ?? []).flatMap((id) => view.get(id) ?? []).filter(canRelay);
    const wanted = Math.max(0, this.#options.indirectProbes - own.length);
    const relays = [...own, ...view.sample(wanted, (member) => canRelay(member) && !own.includes(member))];
    probe.relays = relays.length;
    const spareMs = probe.endsAt - probe.pingEndsAt - probe.pingTimeoutMs * NACK_SHARE;
    probe.nacksDue = relays.filter(({ record }) => roundTrips.roundTripMs(record.id) < spareMs).length;
    const request = {
      kind: "ping-req",
      target: probe.id,
      targetAddress: target.addresses[0] ?? "",
      sequence: probe.sequence,
      pingTimeoutMs: probe.pingTimeoutMs,
    } as const;
    for (const { record } of relays) datagramSender.send(record.addresses[0] ?? "", record.id, request);
    const timeoutMs = Math.max(1, Math.floor((probe.endsAt - probe.pingEndsAt) * STREAM_SHARE));
    outbox.push({ kind: "stream-probe", member: probe.id, addresses: target.addresses, timeoutMs });
  }

  #conclude(probe: Probe, now: Instant): void {
    // Wait briefly for the stream probe's result, because only the stream probe distinguishes a dead machine
    // from a slow agent (invariant M12 in docs/internals/protocols/membership.md).
    if (probe.stream === "pending" && probe.streamWaits < STREAM_WAITS_MAX) {
      probe.streamWaits += 1;
      probe.endsAt = now + STREAM_WAIT_MS;
      return;
    }
    // After a failed probe, start the next one immediately.
    if (probe === this.#probe) this.#nextAt = now;
    const { view, memberTable } = this.#parts;
    // A relay that gets no ack sends a nack, so missing nacks suggest a problem on the local node. Without
    // relays, every failed probe counts against local health (Lifeguard 4.1).
    this.#end(probe, probe.relays === 0 ? 1 : Math.max(0, probe.nacksDue - probe.nacks));
    const isMachineUp = probe.stream === "refused" || probe.stream === "accepted";
    // If an outbound-only node gets no nack, its own link is probably congested or down. The member then gets
    // the grace period too.
    const isInconclusive = memberTable.self.meta.relays !== undefined && probe.nacks === 0;
    // Behind NAT, a machine without its agent cannot be probed.
    const { relays, isRestarting = false } = view.get(probe.id)?.record.meta ?? {};
    memberTable.accuse(
      { id: probe.id, incarnation: probe.incarnation },
      isMachineUp || isInconclusive || (isRestarting && relays !== undefined) ? "refused" : "timeout",
      now,
      probe.reportedDeath,
    );
    const member = view.get(probe.id);
    if (member?.isRemote === true && member.suspicion?.reason === "timeout") view.probeNow(probe.id);
  }

  #end(probe: Probe, healthChange: number): void {
    if (probe !== this.#probe) return void this.#extra.delete(probe.id);
    this.#probe = undefined;
    this.#parts.awareness.adjust(healthChange);
  }

  #succeed(probe: Probe, from: NodeId, now: Instant): void {
    const { view, memberTable, outbox } = this.#parts;
    const { id } = probe;
    if (from === id) this.#reached(id);
    else this.#lastIndirect = probe;
    this.#end(probe, -1);
    const member = view.get(id);
    // This node never gossips its verdict on a remote member, so it may withdraw the verdict by itself.
    if (member?.isRemote === true && ["suspect", "dead"].includes(member.record.status))
      memberTable.markAlive(member, member.record, now);
    if (member === undefined || from === id) return;
    const wasCutOff = isCutOff(member);
    const probes = (member.detour?.probes ?? 0) + 1;
    member.detour = { through: from, probes };
    if (!wasCutOff && isCutOff(member))
      outbox.event({ kind: "member-cut-off", member: member.record, through: from });
    // The direct ping may have failed because of one lost datagram or because the link is down. Probe again
    // soon to tell the two cases apart.
    if (probes === 1) view.probeSoon(id);
  }

  #reached(id: NodeId): void {
    const { view, outbox } = this.#parts;
    const member = view.get(id);
    if (member === undefined) return;
    const wasCutOff = isCutOff(member);
    member.detour = undefined;
    if (wasCutOff) outbox.event({ kind: "member-reached", member: member.record });
  }

  #nackOverdue(now: Instant): void {
    for (const [sequence, relay] of this.#relays) {
      if (now < relay.nackAt) continue;
      this.#relays.delete(sequence);
      this.#parts.datagramSender.send(relay.askerAddress, relay.asker, {
        kind: "nack",
        sequence: relay.askerSequence,
      });
    }
  }

  #nextSequence(): number {
    this.#sequence = (this.#sequence + 1) % 0x1_0000_0000;
    return this.#sequence;
  }
}
