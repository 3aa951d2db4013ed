/** Errors and fallback views for a cohort whose leader does not respond. */
import { advise, briefly } from "../../../model/problems/advice-text.ts";
import type { Advice, Advised } from "../../../model/problems/advice.ts";
import type { CohortRecord } from "../../../model/cohort/cohort-record.ts";
import { shortId, type NodeId } from "../../../model/ids.ts";
import { withUnknownOutcome, type Problem } from "../../../model/problems/problem.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import type { DeploymentView } from "../../../model/views.ts";
import type { UnknownDeployment } from "../../../model/deployment/listed-deployment.ts";
import type { RouteFailure } from "./leader-route.ts";
import { areLostVotersOff, mayRespond, nodeNameOf, type FleetView } from "../views/deployment-views.ts";

/**
 * Returns a view built from the cohort record alone, for a deployment whose cohort members do not respond.
 */
export function unknownDeployment(record: CohortRecord, self: NodeId, view: FleetView): UnknownDeployment {
  const { deployment: id, namespace, name, epoch, voters } = record;
  return {
    id,
    namespace,
    name,
    status: record.deleted ? "deleting" : "active",
    voters,
    epoch,
    freshness: {
      source: "charter",
      node: self,
      index: 0,
      note: `no member responds (voters: ${formatVoters(record, view)}); only its cohort record is known`,
    },
  };
}

/** Returns the error that explains why no leader was reached. */
export function noLeaderProblem(
  record: CohortRecord,
  view: FleetView,
  tried: ReadonlyMap<NodeId, string>,
  failure?: RouteFailure,
): Problem {
  const deployment = deploymentName(record);
  const recover =
    record.declaration?.spec.guarantee === "exclusive" && !areLostVotersOff(view, record.voters)
      ? advise`power off the lost machines and run ${exclusiveRecoveryOf(record)}`
      : advise`recover from the remaining members: ${{ kind: "recover", deployment }}`;
  const mayBeDone = failure?.mayBeDone === true;
  const marked = (problem: Problem): Problem => (mayBeDone ? withUnknownOutcome(problem) : problem);
  const list = briefly({ kind: "list-deployments", namespace: record.namespace });
  const check = advise`check with ${list} before you repeat the change`;
  if (failure?.isStale === true) {
    return marked({
      code: "conflict",
      message: `${record.namespace}/${record.name} was deleted, or its state moved to other nodes, during the request`,
      ...advise`${mayBeDone ? check : "run the command again"}; if the error persists, the voters have lost its state, so ${recover}`,
    });
  }
  const up = record.voters.filter((id) => view.member(id)?.status === "alive").length;
  const needed = Math.floor(record.voters.length / 2) + 1;
  const code = up < needed ? "no-quorum" : "no-steward";
  const remedy = advise`bring a voter back, or ${recover}`;
  const reasons = [...tried].map(([id, reason]) => `${nodeNameOf(view, id)}: ${reason}`).join("; ");
  return marked({
    code,
    message:
      code === "no-quorum"
        ? `${record.namespace}/${record.name} cannot be changed: ${up} of its ${record.voters.length} voters ${up === 1 ? "is" : "are"} up, and a quorum needs ${needed} (${formatVoters(record, view)})`
        : `no leader of ${record.namespace}/${record.name} responded in time${reasons === "" ? "" : ` (${reasons})`}`,
    ...(code === "no-quorum"
      ? advise`${remedy}; ${mayBeDone ? check : "existing replicas keep running"}`
      : retryAdvice(record, view, mayBeDone ? check : { next: "try again in a moment" }, remedy)),
  });
}

/**
 * Returns the advice for a cohort that has no leader although most voters are up. If a voter is down and another
 * has lost its log, no retry helps, so the advice then includes the remedy for quorum loss.
 */
export function retryAdvice(record: CohortRecord, view: FleetView, retry: Advised, remedy: Advised): Advised {
  const down = record.voters.filter((id) => !mayRespond(view, id)).map((id) => nodeNameOf(view, id));
  if (down.length === 0) return retry;
  return advise`${retry}; if the error persists, there is no quorum without ${down.join(", ")}, so ${remedy}`;
}

/** Returns the command that recovers an exclusive deployment. The confirmation alone gives up no volume's writes. */
export function exclusiveRecoveryOf(record: CohortRecord): Advice {
  return record.declaration?.spec.template.copies === undefined
    ? { kind: "confirm-off" }
    : { kind: "recover-exclusive", deployment: deploymentName(record) };
}

function formatVoters(record: CohortRecord, view: FleetView): string {
  return record.voters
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
