import type { NodeId } from "../../model/ids.ts";
import type { OldCopyView } from "../../model/storage/volume-move.ts";
import type { VolumeView } from "../../model/views.ts";
import { methods } from "../../wire/rpc/methods.ts";
import { jsonAs } from "../../wire/encoding/codec.ts";
import { volumeViewsSchema } from "../../wire/views/deployments.ts";
import type { Peers } from "../peers/peers.ts";

/**
 * Timeout of a volume query to another node. It is long because the node measures its volumes before it
 * responds.
 */
const listTimeoutMs = 12_000;

/** Queries a node for its volumes. Rejects if the node does not respond. */
export async function volumesOn(peers: Peers, node: NodeId): Promise<readonly VolumeView[]> {
  return jsonAs(volumeViewsSchema, (await peers.call(node, methods.volumes, {}, listTimeoutMs)).json);
}

/**
 * Queries a node for the copies that moved volumes left behind on it. The node's release must support moving
 * volumes.
 */
export async function oldCopiesOn(peers: Peers, node: NodeId): Promise<readonly OldCopyView[]> {
  return (await peers.call(node, methods.oldCopies, {}, listTimeoutMs)).copies;
}
