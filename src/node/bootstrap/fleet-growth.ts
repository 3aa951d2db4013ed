/** The check whether a new deployment that fits no node may wait for the `machines` add-on. */
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { systemNamespace } from "../../model/permissions/caller.ts";
import type { Directory } from "../fleet/directory/directory.ts";
import type { OfferResults } from "./request-offers.ts";

/** Queries the directory, so call this only for a deployment that would otherwise be refused. */
export async function mayWaitForMachine(
  directory: Pick<Directory, "deploymentsOf" | "cohortRecordOf">,
  { template }: DeploymentSpec,
  { refusals }: OfferResults,
): Promise<boolean> {
  const isCurable = refusals.some(({ reason }) => ["cpu", "memory", "disk", "place"].includes(reason));
  if (!isCurable || (template.oneOff ?? template.floatingIp) !== undefined) return false;
  const ids = await directory.deploymentsOf(systemNamespace).catch(() => []);
  const records = await Promise.all(ids.map((id) => directory.cohortRecordOf(id).catch(() => undefined)));
  return records.some(
    (one) => one?.deleted === false && one.declaration !== undefined && createsMachines(one.declaration.spec),
  );
}

function createsMachines({ replicas, template }: DeploymentSpec): boolean {
  return replicas > 0 && template.api === "fleet" && template.labels["muster.program"] === "machines";
}
