/** Chooses the epoch and series of a new cohort (rule F11 in docs/internals/protocols/bootstrap.md). */
import { successionAfter, type Succession } from "../../core/bootstrap/succession.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { deploymentIdOf } from "../../wire/encoding/digest.ts";
import type { LookedUp } from "../fleet/directory/directory.ts";
import { hasQuorum, type WitnessQueryPorts } from "../fleet/witnesses/queries.ts";

/** `lookedUp` has a tombstone or no record. */
export async function successionOf(
  ports: WitnessQueryPorts,
  { namespace, name, guarantee }: DeploymentSpec,
  { record, evictedEpoch = 0 }: LookedUp,
): Promise<Succession> {
  if (record !== undefined || evictedEpoch === 0) return successionAfter(record, 0);
  // Without a quorum, the name may be in use on the other side of a partition. F10 refuses an exclusive one then.
  const isUnused = guarantee === "exclusive" || (await hasQuorum(ports, deploymentIdOf(namespace, name)));
  return successionAfter(undefined, isUnused ? evictedEpoch : 0);
}
