/** The requests of a node's page. They use the same queries and checks as `muster volume ls` and `muster node drain`. */
import { drainWarnings } from "../../../client/queries/drain-preview.ts";
import { listStores } from "../../../client/queries/store-quorum.ts";
import { heldOn } from "../../../client/waiting/drained.ts";
import { ProblemError } from "../../../model/problems/problem.ts";
import type { NodeView } from "../../../model/views.ts";
import type { DrainStatus, NodeData } from "../page-messages.ts";
import type { PageAccess } from "./page-access.ts";

export async function findNode({ client }: PageAccess, node: string): Promise<NodeView> {
  const named = (await client.nodes({ node })).filter(
    ({ name, status }) => name === node && status !== "left",
  );
  const found = named.find(({ status }) => status === "alive") ?? named[0];
  if (found !== undefined) return found;
  throw new ProblemError({ code: "not-found", message: `the fleet has no node ${node}` });
}

export async function readNodeData({ client, namespace }: PageAccess, node: string): Promise<NodeData> {
  const found = (await client.allVolumes({ node })).nodes.find(({ nodeName }) => nodeName === node);
  if (found === undefined)
    throw new ProblemError({ code: "unreachable", message: `${node} did not list its volumes` });
  const isShown = (one: { readonly namespace: string }): boolean =>
    (namespace ?? one.namespace) === one.namespace;
  return { volumes: found.volumes.filter(isShown), oldCopies: (found.oldCopies ?? []).filter(isShown) };
}

export async function readDrainStatus(access: PageAccess, node: string): Promise<DrainStatus> {
  const { client, namespace } = access;
  const [found, nodes, deployments, { promises }, stores] = await Promise.all([
    findNode(access, node),
    client.reachableNodes(),
    client.deployments(namespace),
    client.promises("fleet", { node }),
    namespace === undefined ? listStores(client) : [],
  ]);
  const notes = drainWarnings(found, { nodes, deployments, stores });
  const shown = promises.filter((one) => (namespace ?? one.namespace) === one.namespace);
  return { ...heldOn(found.id, deployments, shown, found), notes };
}

export async function drain({ client }: PageAccess, node: string): Promise<readonly string[]> {
  await client.setAvailability(node, "draining");
  return [];
}
