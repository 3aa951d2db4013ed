/** The price of `failover: fast`, and the settings that rule it out. */
import { leaseMs } from "../cohort/lease.ts";
import type { DeploymentSpec, ReplicaTemplate } from "../deployment/spec.ts";
import { allVolumeMountsOf } from "../deployment/template.ts";

export const fastFailoverPrice = `if its machine is only cut off, the old instance runs beside the new one until its lease ends (${leaseMs / 1_000}s by default), and can serve stale reads, grant locks and send mail, but cannot sync a write`;

export const fastBesideExclusive =
  "cannot be fast with guarantee: exclusive, because the old instance may still run when the new one starts; remove one of the two settings";

/** Returns a volume that a replaced instance could still use, because the secondary does not control it. */
export function unfencedVolumeOf(template: ReplicaTemplate): string | undefined {
  return allVolumeMountsOf(template).find(
    ({ csi, remote, readOnly }) => csi !== undefined || (remote !== undefined && !readOnly),
  )?.volume;
}

/** Returns why the spec cannot have its `failover`, as the rest of a sentence about that field. */
export function failoverConflict(
  { failover, template }: Pick<DeploymentSpec, "failover" | "template">,
  copiesKey = "copies",
): string | undefined {
  if (failover === undefined) return undefined;
  if (template.copies === undefined)
    return `requires ${copiesKey}: 2, because only a second copy can take over; add ${copiesKey}: 2, or remove this field`;
  const volume = unfencedVolumeOf(template);
  return volume === undefined
    ? undefined
    : `cannot be fast with the volume ${volume}, because the old instance could still write to a CSI or network volume; remove this field or that mount`;
}
