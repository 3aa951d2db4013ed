/**
 * Published ports that lead to another deployment than one might think: each is there on all machines, and the deployment that was declared
 * first has it, but for machines where the other one runs already.
 */
import { ProblemError } from "../../../model/problem.ts";
import { areOne, placeOf, placeWords, type PortPlace } from "../../../model/network/port-place.ts";
import { anyPort, deploymentName, type DeploymentSpec } from "../../../model/spec.ts";
import { portsOf } from "../../../model/template.ts";
import type { NodeNetworkView } from "../../../model/network/network-views.ts";
import type { DeploymentView } from "../../../model/views.ts";
import type { MusterClient } from "../../client/muster-client.ts";

/** Returns the network of the responding machine; undefined when it has none, knows none yet, or refuses the request. */
export async function ownNetwork(client: MusterClient): Promise<NodeNetworkView | undefined> {
  try {
    const { nodes } = await client.network("node");
    return nodes.find(({ block }) => block !== undefined);
  } catch (error) {
    if (error instanceof ProblemError) return undefined;
    throw error;
  }
}

/** Ports that a declaration adds, and another deployment has: new replicas would take them from it, and get no place. */
export function portsInTheWay(
  spec: DeploymentSpec,
  before: DeploymentView | undefined,
  all: readonly DeploymentView[],
): readonly { readonly port: string; readonly holder: string }[] {
  const own = before === undefined ? [] : publishedBy(before.spec);
  return publishedBy(spec)
    .filter((port) => !own.some((other) => areOne(other, port)))
    .flatMap((port) => {
      const holder = all.find(
        (other) =>
          deploymentName(other) !== deploymentName(spec) &&
          other.status === "active" &&
          publishedBy(other.spec).some((one) => areOne(one, port)),
      );
      return holder === undefined ? [] : [{ port: placeWords(port), holder: deploymentName(holder) }];
    });
}

export function publishedBy({ template }: DeploymentSpec): readonly PortPlace[] {
  return portsOf(template).flatMap((port) =>
    port.published === undefined || port.published === anyPort ? [] : [placeOf(port)],
  );
}
