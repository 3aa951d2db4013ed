/** Settings of the supervisor, which runs a node's containers. All times are milliseconds. */
export interface SupervisorOptions {
  /** Maximum number of concurrent operations of each class: image pulls, starts of VMs, and stops. */
  readonly stepsMax: number;
  /** The same for other starts. A more urgent replica cannot overtake these, so the number is small. */
  readonly startsMax: number;
  /** Time after which a pull or start no longer makes other deployments wait. */
  readonly slowStepMs: number;
  /** Maximum number of concurrent probes on the node. */
  readonly probesMax: number;
  /** Delay before the second restart in a row; it doubles from there. The first restart is immediate. */
  readonly backoffMinMs: number;
  readonly backoffMaxMs: number;
  /** A run of at least this duration resets the backoff, so the next restart is immediate. */
  readonly backoffResetMs: number;
  /** Minimum delay after a permanent failure. */
  readonly permanentBackoffMs: number;
  /**
   * Number of consecutive failures caused by this host, not by the spec, after which the node gives the
   * promise back, so that the replica is scheduled elsewhere.
   */
  readonly ownFailuresMax: number;
  /** Minimum time between the stop signal and SIGKILL, even if a hook has used up the stop timeout. */
  readonly stopGraceMs: number;
  /** Time to wait for an exit after SIGKILL, before the container is removed anyway. */
  readonly killGraceMs: number;
  /**
   * Time that a killed container may wait for a mounted volume before its I/O is aborted. A replicated volume
   * holds writes for a shorter time when it loses its secondary.
   */
  readonly abortIoAfterMs: number;
  /** The same limit for `unmount`, which may have much cached data to write. Does not apply to a halt. */
  readonly abortUnmountAfterMs: number;
  /** Maximum delay before a failed `mount` or `unmount` is retried. */
  readonly mountRetryMaxMs: number;
  /** Time that a `mount` runs before the replica's status message mentions it. */
  readonly mountMessageDelayMs: number;
  /** A container start that takes no longer than this delay is not reported to the leader as `starting`. */
  readonly startingReportDelayMs: number;
  /**
   * Interval between lease renewals of an exclusive instance. `leaseRetryMs` is the retry delay if the leader
   * does not respond.
   */
  readonly leaseRenewMs: number;
  readonly leaseRetryMs: number;
  /** Time that an instance waits for its lease before its status message mentions the wait. */
  readonly leaseMessageDelayMs: number;
  /**
   * Initial delay before a replica's status report is resent if the leader does not ack it. The delay doubles
   * after each attempt.
   */
  readonly reportRetryMinMs: number;
  readonly reportRetryMaxMs: number;
  /** Interval at which the supervisor's state is compared with the runtime's container list. */
  readonly observeIntervalMs: number;
  /**
   * Time after which a stopped promise is removed even if the leader has not acked the promise's final status
   * report. The tombstone that replaces the promise is kept for the same duration.
   */
  readonly forgetAfterMs: number;
  /** Maximum number of tombstones. The oldest are removed first. */
  readonly tombstonesMax: number;
}

export const supervisorDefaults: SupervisorOptions = {
  stepsMax: 8,
  startsMax: 4,
  slowStepMs: 2_000,
  probesMax: 16,
  backoffMinMs: 1_000,
  backoffMaxMs: 60_000,
  backoffResetMs: 60_000,
  permanentBackoffMs: 30_000,
  ownFailuresMax: 3,
  stopGraceMs: 2_000,
  killGraceMs: 2_000,
  abortIoAfterMs: 15_000,
  abortUnmountAfterMs: 60_000,
  mountRetryMaxMs: 5_000,
  mountMessageDelayMs: 3_000,
  startingReportDelayMs: 250,
  leaseRenewMs: 2_500,
  leaseRetryMs: 1_000,
  leaseMessageDelayMs: 3_000,
  reportRetryMinMs: 1_000,
  reportRetryMaxMs: 30_000,
  observeIntervalMs: 30_000,
  forgetAfterMs: 3_600_000,
  tombstonesMax: 4_096,
};

/** Returns the settings for a node's CPU capacity. A larger node runs one start per core, up to `stepsMax`. */
export function supervisorOptionsFor({ cpuMillis }: { readonly cpuMillis: number }): SupervisorOptions {
  const { startsMax, stepsMax } = supervisorDefaults;
  const cores = Math.floor(cpuMillis / 1_000);
  return { ...supervisorDefaults, startsMax: Math.min(stepsMax, Math.max(startsMax, cores)) };
}
