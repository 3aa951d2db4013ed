/**
 * Settings of the membership protocol. All times are milliseconds. The defaults suit a LAN: on three
 * nodes a machine that loses power is declared dead by the others after about 1 s at the median.
 */
export interface MembershipOptions {
  /**
   * One member is probed per period. A shorter period finds failures sooner and costs proportionally more
   * datagrams.
   */
  readonly probeIntervalMs: number;
  /**
   * Total time allowed for one probe; at most `probeIntervalMs`. After a failed probe, the next probe starts
   * immediately.
   */
  readonly probeTimeoutMs: number;
  /**
   * How long to wait for the ack of a direct ping before indirect pings and a TCP probe are tried. Must be
   * well under probeTimeoutMs.
   */
  readonly pingTimeoutMs: number;
  /** Number of members asked for an indirect ping when the direct ping times out. */
  readonly indirectProbes: number;
  /** Minimum suspicion timeout = suspicionMult * max(1, log10(n)) * probeTimeoutMs. */
  readonly suspicionMult: number;
  /**
   * An unconfirmed suspicion lasts this many times the minimum timeout. Applies only if the fleet has enough
   * members to confirm a suspicion.
   */
  readonly suspicionMaxFactor: number;
  /** Number of independent confirmations that reduce a suspicion to the minimum timeout. */
  readonly suspicionConfirmations: number;
  /** Grace period before a member is declared dead when its machine responds but its agent does not. */
  readonly refusedGraceMs: number;
  /** Timeouts scale by up to this factor as local health worsens (score 0 .. max - 1). */
  readonly awarenessMax: number;
  /**
   * If a step runs more than this long after its deadline, the local process is assumed to have been paused.
   */
  readonly lateWakeMs: number;
  /**
   * Interval of dedicated gossip datagrams while updates are queued. Updates are also piggybacked on probes.
   */
  readonly gossipIntervalMs: number;
  /** Number of members that each gossip round is sent to. */
  readonly gossipFanout: number;
  /** Each update is sent retransmitMult * ceil(log10(n + 1)) times. */
  readonly retransmitMult: number;
  /** Approximate size limit of one datagram, chosen so that a datagram fits a common MTU after encryption. */
  readonly datagramBytes: number;
  /** Interval of full state exchanges with a random member. Grows with the fleet beyond 32 members. */
  readonly pushPullIntervalMs: number;
  /**
   * In fleets of up to 32, the approximate delay between a membership change and an extra full state
   * exchange.
   */
  readonly settleMs: number;
  /** Interval of pings to a random dead member, so that the fleet reconnects after a partition heals. */
  readonly reconnectIntervalMs: number;
  /** Retry interval for the join addresses, until one responds. */
  readonly joinRetryMs: number;
  /**
   * How long dead and left members stay in the member list. Dead members get reconnect pings during this
   * time.
   */
  readonly forgetAfterMs: number;
  /**
   * Interval of round-robin pings to dead members that were dropped from the list, in case a partition
   * outlasted forgetAfterMs.
   */
  readonly lostIntervalMs: number;
  /** Maximum time that a leaving node gossips its leave message. */
  readonly leaveTimeoutMs: number;
  /** The size of the leaf set of a partial view, an even number. Undefined if the node keeps all members. */
  readonly viewSize?: number | undefined;
}

/** Defaults for a LAN. MembershipOptions describes the trade-offs. */
export const membershipDefaults: MembershipOptions = {
  probeIntervalMs: 300,
  probeTimeoutMs: 200,
  pingTimeoutMs: 80,
  indirectProbes: 3,
  suspicionMult: 2.75,
  suspicionMaxFactor: 6,
  suspicionConfirmations: 3,
  refusedGraceMs: 10_000,
  awarenessMax: 8,
  lateWakeMs: 100,
  gossipIntervalMs: 100,
  gossipFanout: 3,
  retransmitMult: 6,
  datagramBytes: 1200,
  pushPullIntervalMs: 15_000,
  settleMs: 600,
  reconnectIntervalMs: 1000,
  joinRetryMs: 1000,
  forgetAfterMs: 3_600_000,
  lostIntervalMs: 10_000,
  leaveTimeoutMs: 1000,
};

/**
 * Returns the defaults with the failure detector's periods and timeouts multiplied by `factor`. The gossip
 * intervals are unchanged.
 */
export function stretchedDefaults(factor: number): MembershipOptions {
  const { probeIntervalMs, probeTimeoutMs, pingTimeoutMs, refusedGraceMs, lateWakeMs } = membershipDefaults;
  return {
    ...membershipDefaults,
    probeIntervalMs: probeIntervalMs * factor,
    probeTimeoutMs: probeTimeoutMs * factor,
    pingTimeoutMs: pingTimeoutMs * factor,
    refusedGraceMs: refusedGraceMs * factor,
    lateWakeMs: lateWakeMs * factor,
  };
}
