/** Formats the sleep status of replicas and deployments. */
import { isAsleepOrWaking } from "../model/deployment/sleep.ts";
import type { ReplicaView } from "../model/views.ts";
import { formatAge } from "./duration.ts";

type WithSleep = Pick<ReplicaView, "sleep">;

/** Returns `asleep` or `waking` in place of the phase `running`, for a replica or one of its containers. */
export function phaseWithSleep(phase: string, replica: WithSleep): string {
  return phase === "running" && isAsleepOrWaking(replica) ? (replica.sleep ?? phase) : phase;
}

/** Returns the state of a deployment that has replicas, if none of them is awake. */
export function sleepStateOf(replicas: readonly WithSleep[]): "asleep" | "waking" | undefined {
  if (replicas.length === 0 || !replicas.every(isAsleepOrWaking)) return undefined;
  return replicas.some(({ sleep }) => sleep === "waking") ? "waking" : "asleep";
}

/** Formats the status of a healthy deployment: `ok`, `asleep`, `waking`, or a count such as `2 asleep, ok`. */
export function formatHealthy(replicas: readonly Pick<ReplicaView, "sleep" | "keepsVersion">[]): string {
  const asleep = replicas.filter(({ sleep }) => sleep === "asleep").length;
  const old = replicas.filter(({ keepsVersion }) => keepsVersion).length;
  const status = sleepStateOf(replicas) ?? (asleep === 0 ? "ok" : `${asleep} asleep, ok`);
  return old === 0 ? status : `${old} on an old version, ${status}`;
}

/**
 * Formats how long the replica has been in its phase. The text is empty for a sleeping replica, because
 * `sinceMs` is not the time at which the replica fell asleep.
 */
export function formatPhaseAge(replica: Pick<ReplicaView, "sleep" | "sinceMs">, nowMs: number): string {
  return isAsleepOrWaking(replica) ? "" : formatAge(nowMs - replica.sinceMs);
}
