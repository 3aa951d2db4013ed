/** Listing of the deployments that exist. */
import type { Charter } from "../../../model/cohort/charter.ts";
import type { Groups } from "../../cohorts/groups.ts";
import type { Directory } from "../../fleet/directory/directory.ts";
import type { ListedDeployment } from "../../../model/deployment/listed-deployment.ts";
import { asDeclared } from "./as-declared.ts";
import { lookUp } from "./look-up.ts";
import { isDeployment } from "../../../model/deployment/workload.ts";
import type { ListOptions } from "../../../api/deployments.ts";
import { indexCheck, listedCharter } from "./complete-list.ts";
import { inBatches } from "../../fleet/directory/forwarder.ts";

type Ports = Parameters<typeof lookUp>[0] & {
  readonly directory: Pick<Directory, "deploymentsOf">;
  readonly groups: Pick<Groups, "allCreated">;
};

/** Returns the directory records of a namespace's deployments, without deleted ones. */
export async function livingCharters(
  ports: Ports,
  namespace: string | undefined,
  { complete = false }: ListOptions = {},
): Promise<readonly Charter[]> {
  const ids = new Set(
    await ports.directory.deploymentsOf(namespace, complete ? indexCheck(ports) : undefined),
  );
  for (const { charter } of await ports.groups.allCreated())
    if (namespace === undefined || charter.namespace === namespace) ids.add(charter.deployment);
  const charters = await inBatches(ports.discovery, [...ids], async (id) =>
    complete ? listedCharter(ports, id) : (await lookUp(ports, id)).charter,
  );
  return charters
    .filter(
      (charter): charter is Charter => charter !== undefined && !charter.deleted && isDeployment(charter),
    )
    .sort((a, b) => (`${a.namespace}/${a.name}` < `${b.namespace}/${b.name}` ? -1 : 1));
}

export async function listDeployments(
  ports: Ports,
  namespace: string | undefined,
  read: (charter: Charter) => Promise<ListedDeployment>,
  options?: ListOptions,
): Promise<readonly ListedDeployment[]> {
  const views = await inBatches(ports.discovery, await livingCharters(ports, namespace, options), read);
  return views.filter(({ status }) => status !== "deleted").map(asDeclared);
}
