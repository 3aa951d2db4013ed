/**
 * Detects published ports that another deployment already uses. A fixed port is opened on every node, so only
 * one deployment in the fleet can publish it.
 */
import { ProblemError } from "../../model/problems/problem.ts";
import { claimedPlaces, isCovered, takenPortsProblem } from "../../model/network/port-claims.ts";
import { portsConflict, formatHostPort, type HostPort } from "../../model/network/host-port.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import type { NodeNetworkView } from "../../model/network/network-views.ts";
import type { DeploymentView } from "../../model/views.ts";
import { isKnown, type ListedDeployment } from "../../model/deployment/listed-deployment.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { allPortsOf, sharePort } from "../../model/network/published-aliases.ts";

/**
 * Returns the network status of the node that the client is connected to. Returns undefined if that node has
 * no overlay network yet, or refuses the request.
 */
export async function ownNetwork(client: MusterClient): Promise<NodeNetworkView | undefined> {
  try {
    const { nodes } = await client.network("node");
    return nodes.find(({ block }) => block !== undefined);
  } catch (error) {
    if (error instanceof ProblemError) return undefined;
    throw error;
  }
}

/** Returns the published ports that `spec` adds and that another deployment already uses. */
export function conflictingPorts(
  spec: DeploymentSpec,
  before: DeploymentView | undefined,
  all: readonly DeploymentView[],
): readonly { readonly port: string; readonly holder: string }[] {
  const own = before === undefined ? [] : publishedBy(before.spec);
  return publishedBy(spec)
    .filter((port) => !isCovered(own, port))
    .flatMap((port) => {
      const holder = all.find(
        (other) =>
          deploymentName(other) !== deploymentName(spec) &&
          other.status === "active" &&
          !sharePort(spec, other.spec, port) &&
          publishedBy(other.spec).some((one) => portsConflict(one, port)),
      );
      return holder === undefined ? [] : [{ port: formatHostPort(port), holder: deploymentName(holder) }];
    });
}

export function publishedBy(spec: DeploymentSpec): readonly HostPort[] {
  return claimedPlaces(allPortsOf(spec));
}

/** Sorts the specs so that those releasing a port come before those that need it. */
export async function portsFreedFirst(
  client: MusterClient,
  specs: readonly DeploymentSpec[],
): Promise<readonly DeploymentSpec[]> {
  if (specs.length < 2 || specs.every((spec) => publishedBy(spec).length === 0)) return specs;
  const listed: readonly ListedDeployment[] = await client.deployments(undefined).catch((error: unknown) => {
    // Ignore the error here: the writes that follow will report it.
    if (error instanceof ProblemError) return [];
    throw error;
  });
  const views = listed.filter(isKnown);
  const viewOf = (spec: DeploymentSpec): DeploymentView | undefined =>
    views.find((view) => deploymentName(view) === deploymentName(spec));
  const holders = new Set(
    specs.flatMap((spec) => conflictingPorts(spec, viewOf(spec), views).map(({ holder }) => holder)),
  );
  return specs.toSorted(
    (a, b) => Number(holders.has(deploymentName(b))) - Number(holders.has(deploymentName(a))),
  );
}

/**
 * Returns the error that the agent would return for the `taken` ports. Ports of the orphaned deployments in
 * `left` are ignored, because pruning releases those ports.
 */
export function portRefusals(
  spec: DeploymentSpec,
  taken: ReturnType<typeof conflictingPorts>,
  left: readonly DeploymentView[],
): readonly ProblemError[] {
  const lasting = taken.filter(({ holder }) => !left.some((view) => deploymentName(view) === holder));
  const problem = takenPortsProblem(spec, lasting);
  return problem === undefined ? [] : [new ProblemError(problem)];
}
