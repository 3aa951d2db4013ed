/** Maps a node ID to the node's name. */
import { shortId, type NodeId } from "../../../model/ids.ts";
import { ProblemError } from "../../../model/problems/problem.ts";
import { Interrupted } from "../../../client/failures.ts";
import type { MusterClient } from "../../../client/muster-client.ts";
import type { DeploymentKey } from "../../../api/deployments.ts";

export type NodeNames = (id: NodeId) => string;

/** Returns the node names that the connected agent knows. An unknown node is shown by a prefix of its ID. */
export async function nodeNames(client: MusterClient, key?: DeploymentKey): Promise<NodeNames> {
  const nodes = await client.nodes(key ?? { scope: "view" }).catch((error: unknown) => {
    // Ignore Ctrl-C here. The command's next request also fails with `Interrupted`, and reports the
    // interruption.
    if (error instanceof Interrupted) return [];
    // A program with `api: self` is not allowed to list nodes, and a lookup may fail.
    if (error instanceof ProblemError) return [];
    throw error;
  });
  const names = new Map(nodes.map(({ id, name }) => [id, name]));
  return (id) => names.get(id) ?? shortId(id);
}
