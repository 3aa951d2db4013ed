/** The RPC that fetches a deployment or cohort view from a node that may be the leader. */
import type * as v from "valibot";
import type { GroupId, NodeId } from "../../../model/ids.ts";
import { methods } from "../../../wire/rpc/methods.ts";
import { jsonAs } from "../../../wire/encoding/codec.ts";
import { cohortViewSchema, deploymentViewSchema } from "../../../wire/views/deployments.ts";
import type { Peers } from "../../peers/peers.ts";
import type { LeaderResponse } from "./leader-route.ts";

const schemas = { deployment: deploymentViewSchema, cohort: cohortViewSchema } as const;

/** Rejects with the same errors as `Peers.call`. */
export async function requestView<What extends keyof typeof schemas>(
  peers: Peers,
  node: NodeId,
  request: { readonly group: GroupId; readonly what: What },
  timeoutMs: number,
): Promise<LeaderResponse<v.InferOutput<(typeof schemas)[What]>>> {
  const response = await peers.call(node, methods.view, request, timeoutMs);
  return response.kind === "view"
    ? { kind: "done", value: jsonAs(schemas[request.what], response.json) }
    : response;
}
