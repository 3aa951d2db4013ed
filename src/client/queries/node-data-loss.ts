/** Determines what each deployment would lose if a dead node were forgotten. */
import { formatPlainLoss } from "../../format/volume-loss.ts";
import { isKnown, type ListedDeployment } from "../../model/deployment/listed-deployment.ts";
import type { NodeId } from "../../model/ids.ts";
import { ignoreRefusal, ProblemError } from "../../model/problems/problem.ts";
import { usesCopies } from "../../model/storage/replication.ts";
import type { MusterClient } from "../muster-client.ts";
import { formatSubject, wordedFor } from "../../format/volume-names.ts";

/** Returns one sentence for each consequence. A deployment that cannot be checked is named too. */
export async function nodeDataLoss(client: MusterClient, node: NodeId): Promise<readonly string[]> {
  const deployments = await client.deployments(undefined).catch(ignoreRefusal);
  if (deployments === undefined) return ["the deployments cannot be listed, so any of them may lose data"];
  const losses = deployments.map(async (view) =>
    (await lossOf(client, view, node)).map((note) => `${formatSubject(view)}: ${wordedFor(view.name, note)}`),
  );
  return (await Promise.all(losses)).flat().toSorted();
}

async function lossOf(
  client: MusterClient,
  view: ListedDeployment,
  node: NodeId,
): Promise<readonly string[]> {
  if (!isKnown(view)) return ["may lose data, because none of its voters responds"];
  if (!usesCopies(view)) return [formatPlainLoss(view, node) ?? []].flat();
  try {
    return (await client.previewForgetData(view, node)).notes ?? [];
  } catch (error) {
    if (!(error instanceof ProblemError)) throw error;
    // With `conflict`, the deployment has no copy on the node.
    return error.problem.code === "conflict"
      ? []
      : [`may lose writes; its copies cannot be checked (${error.message})`];
  }
}
