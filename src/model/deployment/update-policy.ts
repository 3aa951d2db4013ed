/**
 * A deployment's rolling update policy. The policy is not part of the template, so changing the policy
 * replaces no replica.
 */
import { replicasIn, type Share } from "./disruption.ts";

/**
 * `start-first`: the new replica becomes ready before the old one stops. `stop-first`: the old replica stops
 * before the new one starts.
 */
export const updateOrders = ["start-first", "stop-first"] as const;

/** `recreate` stops all old replicas before a new one starts. With `manual`, only new instances get the new version. */
export const updateStrategies = ["recreate", "manual"] as const;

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
  /** Defaults to a rolling update. */
  readonly strategy?: (typeof updateStrategies)[number];
  /** Replicas with a lower number keep the earlier version, also in new instances. */
  readonly partition?: number;
  /** Counts the replicas that are down for any reason. See `unavailableMaxOf`. */
  readonly maxUnavailable?: Share;
  /** By default, a version fails if clearly more of its requests fail than those of the old version. */
  readonly watchTraffic?: false;
}

export const readyWithinMsDefault = 300_000;

/**
 * Returns the batch size. Replicas with persistent data default to one at a time, because such replicas
 * usually depend on each other.
 */
export function parallelOf(
  update: UpdatePolicy,
  { replicas, keepsData }: { readonly replicas: number; readonly keepsData: boolean },
): number {
  const unavailable = update.order === "stop-first" ? unavailableMaxOf({ update, replicas }) : undefined;
  return Math.max(1, update.parallel ?? unavailable ?? (keepsData ? 1 : Math.floor(replicas / 4)));
}

interface Updated {
  readonly update?: UpdatePolicy;
  readonly replicas: number;
}

/** Returns `maxUnavailable`, rounded down. An update of replicas that cannot overlap treats 0 as 1. */
export function unavailableMaxOf({ update, replicas }: Updated): number | undefined {
  return update?.maxUnavailable === undefined
    ? undefined
    : Math.floor(replicasIn(update.maxUnavailable, replicas));
}

/** Returns whether an update waits for spare capacity instead of stopping an old replica first. */
export function waitsForCapacity(spec: Updated): boolean {
  return spec.update?.order === "start-first" || unavailableMaxOf(spec) === 0;
}

/** Returns the lowest replica number that an update replaces. */
export function firstUpdatedSlot(update: UpdatePolicy | undefined): number {
  return update?.strategy === "manual" ? Infinity : (update?.partition ?? 0);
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
  strategy,
  partition,
  maxUnavailable,
  watchTraffic,
}: UpdatePolicy): string {
  const parts = [
    ...(parallel === undefined ? [] : [`parallel ${parallel}`]),
    ...(watchMs === undefined ? [] : [`watch ${watchMs / 1_000} s`]),
    ...(readyWithinMs === undefined ? [] : [`readyWithin ${readyWithinMs / 1_000} s`]),
    ...(order === undefined ? [] : [order]),
    ...(onFailure === undefined ? [] : [`${onFailure} on failure`]),
    ...(strategy === undefined ? [] : [strategy]),
    ...(partition === undefined ? [] : [`partition ${partition}`]),
    ...(maxUnavailable === undefined ? [] : [`maxUnavailable ${maxUnavailable}`]),
    ...(watchTraffic === false ? ["watchTraffic false"] : []),
  ];
  return parts.join(", ") || "default";
}

/** The least time that a new replica gets to become ready without `readyWithin`, even during an outage. */
export const outageMsMin = 30_000;
