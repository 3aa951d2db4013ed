/**
 * A plain volume is a directory on each machine, so several replicas on it would see different files. A deployment
 * that is split already keeps working, so the rule applies to a change and not to a spec.
 */
import { deploymentName, type DeploymentSpec } from "../deployment/spec.ts";
import { localVolumeMountsOf } from "../deployment/template.ts";
import { replicasAtOnce } from "../jobs/job.ts";
import { manualCommand } from "../problems/advice-text.ts";
import type { Problem } from "../problems/problem.ts";
import { localBindsOf, failsOverWithData } from "./replica-data.ts";

/** A cohort's state or a deployment's view. */
interface Deployed {
  readonly spec: DeploymentSpec;
  readonly homes?: { readonly size: number } | readonly unknown[];
}

/**
 * Refuses a spec that puts more replicas on a writable plain volume than `before` has or had on it, or whose failover
 * would newly split a host folder.
 */
export function splitProblem(spec: DeploymentSpec, before: Deployed | undefined): Problem | undefined {
  const [path] = bindsLeftBehind(spec).filter((one) => !bindsLeftBehind(before?.spec).includes(one));
  if (path !== undefined)
    return {
      code: "conflict",
      message: `${deploymentName(spec)} cannot write to ${path} beside a replicated volume, because a failover would leave those files behind`,
      next: `make the mount read-only, declare it shared if all machines mount that storage, or first move the files into a volume; ${manualCommand("reference/volumes")} has the steps`,
    };
  const { homes = [] } = before ?? {};
  const allowedOn = (volume: string): number =>
    before !== undefined && plainVolumesOf(before.spec).includes(volume)
      ? Math.max(mostReplicasOf(before.spec), "size" in homes ? homes.size : homes.length)
      : 1;
  const volume = splitVolumesOf(spec).find((one) => mostReplicasOf(spec) > allowedOn(one));
  if (volume === undefined) return undefined;
  const files = allowedOn(volume) > 1 ? "the files of only one machine" : "its files";
  return {
    code: "conflict",
    message: `${deploymentName(spec)} cannot run ${mostReplicasOf(spec)} replicas on the volume ${volume}, because each machine would have different files`,
    next: `add one of these to the mount in a manifest: shared: true (one volume on one machine, which keeps ${files}), perReplica: true (a new, empty volume for each replica; existing files stay behind in ${volume}) or cache: true (existing files may be lost)`,
  };
}

/** Returns the volumes of which the replicas would have one for each machine. `copies` has its own rule. */
export function splitVolumesOf(spec: DeploymentSpec): readonly string[] {
  const isExempt = spec.place?.everywhere === true || spec.template.copies !== undefined;
  return isExempt || mostReplicasOf(spec) <= 1 ? [] : plainVolumesOf(spec);
}

/** Returns the host paths with data of a service that follows replicated volumes. A job only leaves its output there. */
function bindsLeftBehind(spec: DeploymentSpec | undefined): readonly string[] {
  if (spec === undefined || (spec.job ?? spec.template.oneOff) !== undefined) return [];
  const isSplit = failsOverWithData(spec.template) && spec.update?.order !== "start-first";
  return isSplit ? localBindsOf(spec.template).map(({ source }) => source) : [];
}

function plainVolumesOf({ template }: DeploymentSpec): readonly string[] {
  return localVolumeMountsOf(template)
    .filter(({ readOnly, shared, perReplica, cache }) => !(readOnly || shared || perReplica || cache))
    .map(({ volume }) => volume);
}

/** Counts the `parallel` of a job and the `max` of autoscaling, also while the deployment is stopped. */
export function mostReplicasOf(spec: DeploymentSpec): number {
  return Math.max(replicasAtOnce({ ...spec, replicas: Math.max(1, spec.replicas) }), spec.scale?.max ?? 0);
}
