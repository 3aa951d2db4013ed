/** What people call nodes, in place of their ids. */
import { shortId, type NodeId } from "../../model/ids.ts";
import { ProblemError } from "../../model/problem.ts";
import { Interrupted } from "../../client/failures.ts";
import type { MusterClient } from "../../client/muster-client.ts";

export type NodeNames = (id: NodeId) => string;

/** As the agent that answers knows them; of a node that it does not know, the start of its id. */
export async function nodeNames(client: MusterClient): Promise<NodeNames> {
  const nodes = await client.nodes().catch((error: unknown) => {
    // Whoever asked is told so by what comes next.
    if (error instanceof Interrupted) return [];
    // A program with `api: self` sees no machines.
    if (error instanceof ProblemError && error.problem.code === "forbidden") return [];
    throw error;
  });
  const names = new Map(nodes.map(({ id, name }) => [id, name]));
  return (id) => names.get(id) ?? shortId(id);
}
