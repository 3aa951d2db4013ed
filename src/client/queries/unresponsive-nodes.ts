/** Distinguishes dead nodes from nodes that only failed to respond. */
import type { NodeView } from "../../model/views.ts";
import type { MusterClient } from "../muster-client.ts";

/** Returns the nodes among the names in a response's `unreachable` that do not count as dead. */
export async function unresponsiveNodes(
  client: MusterClient,
  unreachable: readonly string[],
): Promise<readonly NodeView[]> {
  if (unreachable.length === 0) return [];
  const nodes = await client.nodes();
  return nodes.filter(
    ({ name, status }) => unreachable.includes(name) && (status === "alive" || status === "suspect"),
  );
}
