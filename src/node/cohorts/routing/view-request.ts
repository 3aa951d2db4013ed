/** The RPC that fetches a deployment or cohort view from a node that may be the leader. */
import type * as v from "valibot";
import type { GroupId, NodeId } from "../../../model/ids.ts";
import { methods } from "../../../wire/rpc/methods.ts";
import { jsonAs } from "../../../wire/encoding/codec.ts";
import { cohortViewSchema, deploymentViewSchema } from "../../../wire/views/deployments.ts";
import type { Peers } from "../../peers/peers.ts";
import { confirmationMaxMs } from "../leader/confirmations.ts";
import type { LeaderResponse } from "./leader-route.ts";

const schemas = { deployment: deploymentViewSchema, cohort: cohortViewSchema } as const;

/** Shorter than the timeout of one attempt, so that the caller can tell a slow quorum from a silent leader. */
const firstConfirmationMs = 200;

/**
 * Rejects with the same errors as `Peers.call`. Without `isConfirmed`, the view may come from a leader that
 * has been replaced, so it only shows who claims to lead. With it, a leader whose quorum is slow gets a second
 * call that exceeds `timeoutMs`, because a busy fleet must not look leaderless.
 */
export async function requestView<What extends keyof typeof schemas>(
  peers: Peers,
  node: NodeId,
  { isConfirmed, ...request }: { readonly group: GroupId; readonly what: What; readonly isConfirmed?: true },
  timeoutMs: number,
): Promise<LeaderResponse<v.InferOutput<(typeof schemas)[What]>>> {
  const confirmMs = firstConfirmationMs + Math.round(peers.leewayMs / 2);
  const first = await peers.call(
    node,
    methods.view,
    { ...request, ...(isConfirmed && { confirmMs }) },
    timeoutMs,
  );
  const patient = { ...request, confirmMs: confirmationMaxMs };
  const response =
    first.kind === "unconfirmed"
      ? await peers.call(node, methods.view, patient, confirmationMaxMs + firstConfirmationMs)
      : first;
  if (response.kind === "unconfirmed") return { kind: "failed", reason: "the leader cannot reach a quorum" };
  return response.kind === "view"
    ? {
        kind: "done",
        value: peers.decoded(node, methods.view, () => jsonAs(schemas[request.what], response.json)),
      }
    : response;
}
