/**
 * A deployment's rolling update policy. The policy is not part of the template, so changing the policy
 * replaces no replica.
 */

/**
 * `start-first`: the new replica becomes ready before the old one stops. `stop-first`: the old replica stops
 * before the new one starts.
 */
export const updateOrders = ["start-first", "stop-first"] as const;

export const failureActions = ["rollback", "pause", "wait"] as const;

export interface UpdatePolicy {
  /**
   * The number of replicas replaced at a time, once the first new replica has succeeded. See `parallelOf` for
   * the default.
   */
  readonly parallel?: number;
  /**
   * How long a new replica must run before it counts as successful. By default, only the first new replica is
   * watched, and only briefly.
   */
  readonly watchMs?: number;
  /** How long a new replica may stay unready before its version fails. Defaults to `readyWithinMsDefault`. */
  readonly readyWithinMs?: number;
  /** Defaults to `start-first` if there is capacity for both replicas and they may overlap. */
  readonly order?: (typeof updateOrders)[number];
  /**
   * Replaces the rollback of a failed update. `pause` pauses the update. `wait` reports a failure only after
   * `readyWithinMs`, and lets the update continue once its replicas are ready.
   */
  readonly onFailure?: "pause" | "wait";
}

export const readyWithinMsDefault = 300_000;

/**
 * Returns the batch size. Replicas with persistent data default to one at a time, because such replicas
 * usually depend on each other.
 */
export function parallelOf(
  { parallel }: UpdatePolicy,
  { replicas, keepsData }: { readonly replicas: number; readonly keepsData: boolean },
): number {
  return parallel ?? (keepsData ? 1 : Math.max(1, Math.floor(replicas / 4)));
}

export function areSameUpdates(one: UpdatePolicy = {}, other: UpdatePolicy = {}): boolean {
  return formatUpdatePolicy(one) === formatUpdatePolicy(other);
}

/**
 * Formats a policy as `parallel 3, watch 30 s`, or `default` if it is empty. The text is stored in histories,
 * so it must not change.
 */
export function formatUpdatePolicy({
  parallel,
  watchMs,
  readyWithinMs,
  order,
  onFailure,
}: UpdatePolicy): string {
  const parts = [
    ...(parallel === undefined ? [] : [`parallel ${parallel}`]),
    ...(watchMs === undefined ? [] : [`watch ${watchMs / 1_000} s`]),
    ...(readyWithinMs === undefined ? [] : [`readyWithin ${readyWithinMs / 1_000} s`]),
    ...(order === undefined ? [] : [order]),
    ...(onFailure === undefined ? [] : [`${onFailure} on failure`]),
  ];
  return parts.join(", ") || "default";
}
