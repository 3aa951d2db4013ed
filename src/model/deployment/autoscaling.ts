/**
 * Autoscaling settings. In an autoscaled spec, `replicas` is the current count, or 0 while the deployment is
 * stopped.
 */
import { causeText } from "../causes/cause.ts";
import type { DeploymentSpec, ReplicaTemplate, Scale } from "./spec.ts";
import { reservationOf } from "./template.ts";
import { sleepConflicts, type SleepConflictFields } from "./sleep-conflicts.ts";

/** Maximum for `cpuPercent`. It exceeds 100, because a replica may use more CPU than it reserves. */
export const cpuPercentMax = 1_000;

/** The status of an autoscaled deployment. */
export interface ScaleView extends Scale {
  /** The load requires more replicas than `max`. */
  readonly isOverloaded?: true;
  /**
   * The mean CPU usage over the last minute. Present only in a direct response from the leader, and only
   * while the leader has measurements.
   */
  readonly loadPercent?: number;
}

interface Sized {
  readonly replicas: number;
  readonly scale?: Scale | undefined;
}

export function withinRange({ min, max }: Scale, replicas: number): number {
  return Math.min(max, Math.max(min, replicas));
}

/** Returns whether the deployment is autoscaled: it has `scale`, and is not stopped. */
export function isAutoscaled<Spec extends Sized>(spec: Spec): spec is Spec & { readonly scale: Scale } {
  return spec.scale !== undefined && spec.replicas > 0;
}

/**
 * Returns `spec`, for an autoscaled deployment with the current replica count from `before`, clamped to the
 * `scale` range. The count in `spec` applies only if nothing is running.
 */
export function withCurrentReplicaCount<Spec extends Sized>(before: Sized | undefined, spec: Spec): Spec {
  if (!isAutoscaled(spec)) return spec;
  const running = before?.replicas ?? 0;
  return { ...spec, replicas: withinRange(spec.scale, running > 0 ? running : spec.replicas) };
}

/**
 * Returns a replica's reserved CPU. Init containers are ignored, because they have exited by the time the
 * replica is ready.
 */
export function reservedCpuOf({ containers }: ReplicaTemplate): number {
  return containers.reduce((sum, { resources }) => sum + reservationOf(resources).cpuMillis, 0);
}

/** Formats the settings. Equal settings give equal text, which is stored in histories and must not change. */
export function formatScale(scale: Scale | undefined): string {
  if (scale === undefined) return "none";
  return `${scale.min} to ${scale.max} replicas at ${scale.cpuPercent}% of the reserved CPU`;
}

/** Returns the reason why `muster scale` and similar requests are refused. */
export function formatAutoscaled(name: string, scale: Scale): string {
  return causeText("is-autoscaled", { name, scale: formatScale(scale) });
}

/** Returns whether the deployment scales to zero without autoscaling, and so has at most one replica. */
export function scalesFromZeroToOne({ scale, sleep }: Pick<DeploymentSpec, "scale" | "sleep">): boolean {
  return sleep !== undefined && scale === undefined;
}

/** Returns why a deployment that scales from zero to one cannot get more replicas. Cohorts store this text. */
export function formatZeroToOne(name: string): string {
  return `${name} scales to zero, and its scale.max is 1`;
}

/** Returns why the spec's `scale` is invalid, as a phrase whose subject is that field. */
export function scaleConflict(spec: SleepConflictFields & Pick<Sized, "scale">): string | undefined {
  const { scale, place, template } = spec;
  if (scale === undefined) return undefined;
  if (scale.min > scale.max) return `has a min (${scale.min}) above its max (${scale.max})`;
  // `sleepConflicts` covers the next three cases, and reports each at the conflicting field.
  if (sleepConflicts(spec).length > 0) return undefined;
  if (place?.everywhere === true)
    return "cannot be combined with place.everywhere, which runs one replica per machine: remove one of them";
  if (spec.job !== undefined)
    return "cannot be combined with job: use job.parallel to set how many replicas run at a time";
  if (template.restart === "never")
    return "cannot be combined with restart: never: each new replica would repeat the work";
  return reservedCpuOf(template) === 0
    ? "is relative to the reserved CPU, but none is reserved: set resources.cpuReservation (--cpu-reservation, or deploy.resources.reservations.cpus in a Compose file)"
    : undefined;
}
