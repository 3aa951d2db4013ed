/**
 * Discovery of leaderless deployments that have a route for a program such as the ingress. Leaders announce
 * such deployments to every node. Without a leader there is no announcement, but the replicas keep running,
 * so a node that started later must search for them. Only a fleet with full views needs this search.
 */
import type { DeploymentName } from "../../model/ids.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import { idOfName } from "../../wire/encoding/digest.ts";
import type { CohortMembers } from "../cohorts/cohort-members.ts";
import type { Directory } from "../fleet/directory/directory.ts";
import type { Discovery } from "../fleet/discovery/discovery.ts";
import type { EndpointsDriver } from "../endpoints/endpoints-driver.ts";
import { listDeploymentNames } from "./queries.ts";

export interface LeaderlessPorts {
  readonly cohortMembers: Pick<CohortMembers, "all">;
  readonly directory: Pick<Directory, "get" | "lookUp">;
  readonly discovery: Pick<Discovery, "sample">;
  readonly endpointsDriver: Pick<EndpointsDriver, "current">;
}

const lookupConcurrency = 32;

/**
 * Yields the deployments that may have a route for the program and whose endpoints this node does not have.
 * Never rejects.
 */
export async function* unannouncedDeployments(
  ports: LeaderlessPorts,
  program: DeploymentName,
): AsyncGenerator<DeploymentName> {
  const { cohortMembers, directory, discovery, endpointsDriver } = ports;
  const isUnannounced = (name: DeploymentName): boolean =>
    endpointsDriver.current(idOfName(name))?.endpoints === undefined;
  const isNamed = ({ programs }: DeploymentSpec): boolean => programs?.[program] !== undefined;
  for (const { state } of cohortMembers.all())
    if (state?.status === "active" && isNamed(state.spec) && isUnannounced(deploymentName(state.spec)))
      yield deploymentName(state.spec);
  // Skip the expensive lookup of each deployment if all machines are up, because in that case every cohort
  // has a leader.
  if (!discovery.sample().some(({ status }) => status === "dead" || status === "suspect")) return;
  const names = (await listDeploymentNames(directory).catch(() => [])).filter(isUnannounced);
  for (let at = 0; at < names.length; at += lookupConcurrency) {
    const found = names.slice(at, at + lookupConcurrency).map(async (name) => {
      const { record } = await directory.lookUp(idOfName(name)).catch(() => ({ record: undefined }));
      // A cohort record omits the spec if it is too large, so a deployment whose record has no spec may
      // also have a route.
      const spec = record?.declaration?.spec;
      return record?.deleted === false && (spec === undefined || isNamed(spec)) ? [name] : [];
    });
    yield* (await Promise.all(found)).flat();
  }
}
