/** Chooses the epoch and series of a new cohort (rule F11 in docs/internals/protocols/bootstrap.md). */
import { successionAfter, type Succession } from "../../core/bootstrap/succession.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { witnessCount } from "../../model/fleet/witness.ts";
import type { DeploymentId } from "../../model/ids.ts";
import { deploymentIdOf } from "../../wire/encoding/digest.ts";
import type { LookedUp } from "../fleet/directory/directory.ts";
import { checkQuorum, type WitnessQueryPorts } from "../fleet/witnesses/queries.ts";

/** `lookedUp` has a tombstone or no record. */
export async function successionOf(
  ports: WitnessQueryPorts,
  { namespace, name, guarantee }: DeploymentSpec,
  { record, isOwnTombstone, evictedEpoch = 0 }: LookedUp,
): Promise<Succession> {
  const next = successionAfter(record, 0);
  // The name may have been used again since this node's own member was deleted.
  if ((record !== undefined && isOwnTombstone !== true) || next.epoch > evictedEpoch) return next;
  // The lookup may have missed a live record, which a higher epoch would replace. F10 refuses an exclusive one then.
  const isUnused =
    guarantee === "exclusive" || (await isUnknownToQuorum(ports, deploymentIdOf(namespace, name)));
  if (!isUnused) return next;
  return record === undefined
    ? successionAfter(undefined, evictedEpoch)
    : { ...next, epoch: evictedEpoch + 1 };
}

async function isUnknownToQuorum(ports: WitnessQueryPorts, deployment: DeploymentId): Promise<boolean> {
  const nearest = await ports.discovery.nearest(deployment, 2 * witnessCount);
  if (nearest === undefined) return false;
  const { missing, responses } = await checkQuorum(ports, deployment, nearest);
  return missing === undefined && responses.values().every((response) => response?.group === undefined);
}
