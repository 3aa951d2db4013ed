/** Errors and fallback views for a cohort whose leader does not respond. */
import { advise, briefly } from "../../../model/problems/advice-text.ts";
import type { Charter } from "../../../model/cohort/charter.ts";
import { shortId, type NodeId } from "../../../model/ids.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import type { DeploymentView } from "../../../model/views.ts";
import type { UnknownDeployment } from "../../../model/deployment/listed-deployment.ts";
import type { RouteFailure } from "./leader-route.ts";
import { nodeNameOf, type FleetView } from "../views/deployment-views.ts";

/**
 * Returns a view built from the directory record alone, for a deployment whose cohort members do not respond.
 */
export function unknownDeployment(charter: Charter, self: NodeId, view: FleetView): UnknownDeployment {
  const { deployment: id, namespace, name, epoch, voters } = charter;
  return {
    id,
    namespace,
    name,
    status: charter.deleted ? "deleting" : "active",
    voters,
    epoch,
    freshness: {
      source: "charter",
      node: self,
      index: 0,
      note: `no member responds (voters: ${formatVoters(charter, view)}); only its directory record is known`,
    },
  };
}

/** Returns the error that explains why no leader was reached. */
export function noLeaderProblem(
  charter: Charter,
  view: FleetView,
  tried: ReadonlyMap<NodeId, string>,
  failure?: RouteFailure,
): Problem {
  if (failure?.isStale === true) {
    return {
      code: "conflict",
      message: `${charter.namespace}/${charter.name} was deleted, or its state moved to other nodes, during the request`,
      next: "run the command again",
    };
  }
  const up = charter.voters.filter((id) => view.member(id)?.status === "alive").length;
  const needed = Math.floor(charter.voters.length / 2) + 1;
  const code = up < needed ? "no-quorum" : "no-steward";
  const reasons = [...tried].map(([id, reason]) => `${nodeNameOf(view, id)}: ${reason}`).join("; ");
  const mayBeDone = failure?.mayBeDone === true;
  const list = briefly({ kind: "list-deployments", namespace: charter.namespace });
  const later = advise`this change may still take effect once the voters reconnect: check with ${list}`;
  const deployment = deploymentName(charter);
  const recover =
    charter.declaration?.spec.guarantee === "exclusive"
      ? advise`power off the lost machines and run ${{ kind: "recover-exclusive", deployment }}`
      : advise`recover from the remaining members: ${{ kind: "recover", deployment }}`;
  return {
    code,
    message:
      code === "no-quorum"
        ? `${charter.namespace}/${charter.name} cannot be changed: ${up} of its ${charter.voters.length} voters ${up === 1 ? "is" : "are"} up, and a quorum needs ${needed} (${formatVoters(charter, view)})`
        : `no leader of ${charter.namespace}/${charter.name} responded in time${reasons === "" ? "" : ` (${reasons})`}`,
    ...(code === "no-quorum"
      ? advise`bring a voter back, or ${recover}; ${mayBeDone ? later : "existing replicas keep running"}`
      : advise`try again in a moment${mayBeDone ? advise`; ${later}` : ""}`),
  };
}

function formatVoters(charter: Charter, view: FleetView): string {
  return charter.voters
    .map((id) => `${nodeNameOf(view, id)} is ${view.member(id)?.status ?? `unknown (${shortId(id)})`}`)
    .join(", ");
}

export function memberFreshness(node: NodeId, index: number): DeploymentView["freshness"] {
  return {
    source: "member",
    node,
    index,
    note: "no leader responds; this is the last state known to this member",
  };
}
