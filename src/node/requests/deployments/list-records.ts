/** Listing of the deployments that exist. */
import type { CohortRecord } from "../../../model/cohort/cohort-record.ts";
import type { CohortMembers } from "../../cohorts/cohort-members.ts";
import type { Directory } from "../../fleet/directory/directory.ts";
import type { ListedDeployment } from "../../../model/deployment/listed-deployment.ts";
import { asDeclared } from "./as-declared.ts";
import { lookUp } from "./look-up.ts";
import { isDeployment } from "../../../model/deployment/workload.ts";
import type { ListOptions } from "../../../api/deployments.ts";
import { indexCheck, listedRecord } from "./complete-list.ts";
import { inBatches } from "../../fleet/directory/forwarder.ts";

type Ports = Parameters<typeof lookUp>[0] & {
  readonly directory: Pick<Directory, "deploymentsOf">;
  readonly cohortMembers: Pick<CohortMembers, "allCreated">;
};

/** Returns the cohort records of a namespace's deployments, without deleted ones. */
export async function liveRecords(
  ports: Ports,
  namespace: string | undefined,
  { complete = false }: ListOptions = {},
): Promise<readonly CohortRecord[]> {
  const ids = new Set(
    await ports.directory.deploymentsOf(namespace, complete ? indexCheck(ports) : undefined),
  );
  for (const { record } of await ports.cohortMembers.allCreated())
    if (namespace === undefined || record.namespace === namespace) ids.add(record.deployment);
  const records = await inBatches(ports.discovery, [...ids], async (id) =>
    complete ? listedRecord(ports, id) : (await lookUp(ports, id)).record,
  );
  return records
    .filter(
      (record): record is CohortRecord => record !== undefined && !record.deleted && isDeployment(record),
    )
    .sort((a, b) => (`${a.namespace}/${a.name}` < `${b.namespace}/${b.name}` ? -1 : 1));
}

export async function listDeployments(
  ports: Ports,
  namespace: string | undefined,
  read: (record: CohortRecord) => Promise<ListedDeployment>,
  options?: ListOptions,
): Promise<readonly ListedDeployment[]> {
  const views = await inBatches(ports.discovery, await liveRecords(ports, namespace, options), read);
  return views.filter(({ status }) => status !== "deleted").map(asDeclared);
}
