import { trialMsDefault } from "../../model/deployment/trial.ts";

/** Timeouts and delays of a cohort's state machine, in milliseconds. */
export interface CohortOptions {
  /**
   * Timeout for a round of requests for offers. It doubles after each failed round, up to `callTimeoutMaxMs`.
   */
  readonly callTimeoutMs: number;
  readonly callTimeoutMaxMs: number;
  /**
   * Delay before the retry if a node did not respond in the first failed round. No scheduling failure is
   * logged yet.
   */
  readonly silenceRetryMs: number;
  /** Time for which unused offers remain valid as fallbacks. */
  readonly offerFreshMs: number;
  /** Interval for resending an unacknowledged award or release. */
  readonly resendMs: number;
  /** Interval for checking an accepted release until its replica has stopped. */
  readonly releaseCheckMs: number;
  readonly inquiryResendMs: number;
  /**
   * Longest time that a status read waits while a new leader collects the current replica status from the
   * nodes.
   */
  readonly briefingMs: number;
  /**
   * If a live node does not respond to an award within this time, the promise is broken and its slot is
   * rescheduled.
   */
  readonly awardTimeoutMs: number;
  /** Initial backoff after a refused award or a failed round. It doubles up to `backoffMaxMs`. */
  readonly backoffMinMs: number;
  readonly backoffMaxMs: number;
  /** Minimum time between rounds of offers that are triggered only by changes in gossiped capacity. */
  readonly hintPauseMs: number;
  /** A replica's node that is unknown to the membership protocol counts as dead after at most this time. */
  readonly unknownGraceMs: number;
  /**
   * Grace period before a replica is moved off a node whose gossiped labels no longer match its placement
   * constraints.
   */
  readonly unfitGraceMs: number;
  /** Time that a new version's replica without probes must run. */
  readonly trialMs: number;
  /** Set by tests to shorten the trial for waits. Rolling updates and rollbacks still use `trialMs`. */
  readonly testTrialMs?: number | undefined;
  /**
   * Minimum time that nodes must be unbalanced before a replica moves. Staggering extends the wait to at most
   * five times this value.
   */
  readonly balanceMs: number;
  /** Time for which a secondary may be dead or failing before another node gets the second copy. */
  readonly secondaryGraceMs: number;
  /** Time for which a primary may report packet loss to its secondary before another node gets the second copy. */
  readonly packetLossGraceMs: number;
  /** Interval for checking that a secondary has the images, and could run the replica. */
  readonly secondaryCheckMs: number;
  /** A configuration change that has no effect within this time is proposed again. */
  readonly confChangeTimeoutMs: number;
  /** Timeout for a leadership transfer, after which a leaving leader tries the next voter. */
  readonly transferTimeoutMs: number;
  /** Delay after Raft drops a proposal. */
  readonly proposePauseMs: number;
  /**
   * Time for which the Raft group of a deleted deployment is kept, so that all the group's members learn of
   * the deletion.
   */
  readonly lingerMs: number;
  readonly holdersMax: number;
}

/** With partial views, a deployment runs on at most this many nodes, because its members subscribe to each. */
export const holdersMax = 1_000;

export const defaultCohortOptions: CohortOptions = {
  callTimeoutMs: 400,
  callTimeoutMaxMs: 3_200,
  silenceRetryMs: 100,
  offerFreshMs: 1_000,
  resendMs: 500,
  releaseCheckMs: 5_000,
  inquiryResendMs: 1_000,
  briefingMs: 250,
  awardTimeoutMs: 15_000,
  backoffMinMs: 1_000,
  backoffMaxMs: 30_000,
  hintPauseMs: 1_000,
  unknownGraceMs: 30_000,
  unfitGraceMs: 3_000,
  trialMs: trialMsDefault,
  balanceMs: 30_000,
  secondaryGraceMs: 5 * 60_000,
  packetLossGraceMs: 15_000,
  secondaryCheckMs: 60_000,
  confChangeTimeoutMs: 5_000,
  transferTimeoutMs: 500,
  proposePauseMs: 100,
  lingerMs: 60_000,
  holdersMax,
};
