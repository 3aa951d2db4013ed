import type { NodeId } from "../../model/ids.ts";
import type { VolumeView } from "../../model/views.ts";
import { methods } from "../../wire/rpc/methods.ts";
import { jsonAs } from "../../wire/encoding/codec.ts";
import { volumeViewsSchema } from "../../wire/views/deployments.ts";
import type { Peers } from "../peers/peers.ts";

/**
 * Timeout of a volume query to another node. It is long because the node measures its volumes before it
 * responds.
 */
export const listTimeoutMs = 12_000;

/** Queries a node for its volumes. Rejects if the node does not respond. */
export async function volumesOn(peers: Peers, node: NodeId): Promise<readonly VolumeView[]> {
  const { json } = await peers.call(node, methods.volumes, {}, listTimeoutMs);
  return peers.decoded(node, methods.volumes, () => jsonAs(volumeViewsSchema, json));
}
