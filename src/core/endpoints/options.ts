/** Timing options of `EndpointsMachine`, in milliseconds. */
export interface EndpointsOptions {
  /** Initial delay before an unacked update is resent. The delay doubles up to `resendMaxMs`. */
  readonly resendMinMs: number;
  readonly resendMaxMs: number;
  /** Delay for batching the announcements of cohorts that this node has started to lead. */
  readonly announceMs: number;
  /**
   * Time that a new leader waits for its predecessor's subscribers to resubscribe. During that time, no
   * change counts as acked by all subscribers.
   */
  readonly succeedMs: number;
  /**
   * Interval between a leader's heartbeats, which carry the log index of each endpoint list that the leader
   * publishes.
   */
  readonly checkMs: number;
  /** Time without a heartbeat after which the endpoint lists from a leader are marked stale. */
  readonly leaseMs: number;
  /** Time after which the endpoint lists from a leader that fails its membership probes are marked stale. */
  readonly suspectMs: number;
  /** Grace period before an endpoint list that is known to be outdated is marked stale. */
  readonly lagMs: number;
  /** Time that a subscriber waits for a new leader's announcement before searching for the leader. */
  readonly patienceMs: number;
  /** Timeout for one node's response during a search. After the timeout, the next node is queried. */
  readonly queryTimeoutMs: number;
  /** Maximum backoff between failed searches. */
  readonly searchMaxMs: number;
  /** Time that a subscriber keeps its routes while a winning lineage has yet to adopt their replicas. */
  readonly adoptionMs: number;
  /** With a partial view, nodes subscribe only on demand, and a node outside `members` may be alive. */
  readonly isPartial?: true;
  /** Maximum number of a deployment's subscribers that have none of its ready replicas. */
  readonly followersMax?: number;
}

export const endpointsDefaults: EndpointsOptions = {
  resendMinMs: 250,
  resendMaxMs: 8_000,
  announceMs: 30,
  succeedMs: 300,
  checkMs: 10_000,
  leaseMs: 25_000,
  suspectMs: 2_000,
  lagMs: 1_000,
  patienceMs: 1_500,
  queryTimeoutMs: 250,
  searchMaxMs: 10_000,
  adoptionMs: 10_000,
};

/** A new leader's announcement reaches only its view. Other subscribers must find it within `succeedMs`. */
export const partialViewDefaults: EndpointsOptions = {
  ...endpointsDefaults,
  isPartial: true,
  followersMax: 1_000,
  succeedMs: 7_000,
  patienceMs: 500,
  searchMaxMs: 2_000,
};
