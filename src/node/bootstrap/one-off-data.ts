/** Finds the node for a one-off run that uses the volumes of another deployment. */
import { dataNodesAmong } from "../../core/cohort/scheduling/data-nodes.ts";
import type { NodeId } from "../../model/ids.ts";
import { deploymentIdOf } from "../../wire/encoding/digest.ts";
import type { DataLocations } from "../fleet/directory/data-locations.ts";

/**
 * Returns the node with the replica's data, or undefined if there is none. This also works while the
 * deployment is stopped.
 */
export async function sourceDataNode(
  dataPlaces: Pick<DataLocations, "of">,
  {
    namespace,
    from,
    replica,
  }: { readonly namespace: string; readonly from: string; readonly replica: number },
): Promise<NodeId | undefined> {
  return dataNodesAmong(await dataPlaces.of(deploymentIdOf(namespace, from)), replica + 1).get(replica);
}
