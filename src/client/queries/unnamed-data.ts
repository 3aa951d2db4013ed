/** Finds the files in unnamed volumes that would be deleted with the replicas of some deployments. */
import { workloadOf } from "../../model/deployment/workload.ts";
import type { NodeSelection } from "../../model/fleet/listing.ts";
import { ignoreRefusal } from "../../model/problems/problem.ts";
import type { UnnamedDataHolder, UnnamedDataReport } from "../../model/storage/unnamed-data.ts";
import type { DeploymentView } from "../../model/views.ts";
import type { MusterClient } from "../muster-client.ts";
import { unresponsiveNodes } from "./unresponsive-nodes.ts";

/** With more nodes than this, one query to the fleet replaces the queries to each node. */
const singleQueriesMax = 8;

/** Checks the replicas that the views list. Finds nothing for a caller that may not list promises. */
export async function findUnnamedData(
  client: MusterClient,
  views: readonly DeploymentView[],
): Promise<UnnamedDataReport> {
  const replicas = views
    .flatMap((view) => (workloadOf(view.spec).kind === "job" ? [] : view.replicas))
    .filter(({ phase }) => phase !== "broken");
  const nodes = new Set(replicas.map(({ node }) => node));
  const selections: readonly NodeSelection[] =
    nodes.size > singleQueriesMax
      ? [...new Set(views.map(({ namespace }) => namespace))].map((namespace) => ({ namespace }))
      : [...nodes].map((node) => ({ node }));
  const pending = new Set(replicas.map(({ promise }) => promise));
  const holders: UnnamedDataHolder[] = [];
  const unchecked = new Set<string>();
  const query = async (selection: NodeSelection): Promise<void> => {
    const { promises, unreachable } = await client.promises("fleet", selection);
    for (const { promise, namespace, name, replica, unnamedData } of promises)
      if (unnamedData !== undefined && pending.delete(promise))
        holders.push({ namespace, name, replica, unnamedData });
    for (const { id, name } of await unresponsiveNodes(client, unreachable, selection))
      if (nodes.has(id)) unchecked.add(name);
  };
  await Promise.all(selections.map((selection) => query(selection).catch(ignoreRefusal)));
  return { holders: holders.toSorted((a, b) => a.replica - b.replica), unchecked: [...unchecked].toSorted() };
}
