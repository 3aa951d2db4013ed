/**
 * The one definition of a single writer: a replica of which no second instance may start while the first may still
 * run. Unlike an exclusive replica it has no lease, so it keeps running in a partition, and does not fail over.
 */
import type { DeploymentSpec } from "../deployment/spec.ts";
import { allVolumeMountsOf } from "../deployment/template.ts";
import { isEverywhere } from "../scheduling/constraints.ts";
import { dataBindsOf, failsOverWithData, isTiedToData, type DataHolder } from "./replica-data.ts";

/** Returns the network volumes and shared host paths to which the deployment's only replica writes. */
export function singlyWrittenOf({ template, replicas, scale, update }: DeploymentSpec): readonly string[] {
  if (Math.max(replicas, scale?.max ?? 0) > 1 || update?.order === "start-first") return [];
  const volumes = allVolumeMountsOf(template).flatMap(({ remote, readOnly, volume }) =>
    remote === undefined || readOnly ? [] : volume,
  );
  const paths = dataBindsOf(template).flatMap(({ shared, source }) => (shared === true ? source : []));
  return [...new Set([...volumes, ...paths])];
}

/** With `ordinals`, as in a StatefulSet, each replica is the single writer of its number. */
export function hasSingleWriters(spec: DeploymentSpec): boolean {
  const { guarantee, job, template, place, ordinals } = spec;
  if ((guarantee ?? job ?? template.oneOff) !== undefined) return false;
  if (isEverywhere(place) || failsOverWithData(template)) return false;
  return ordinals !== undefined || singlyWrittenOf(spec).length > 0;
}

/** Like `hasSingleWriters`, but false if local data already keeps each replica on its machine. */
export function hasMovableWriters(holder: DataHolder & { readonly spec: DeploymentSpec }): boolean {
  return hasSingleWriters(holder.spec) && !isTiedToData(holder);
}
