/** User-facing errors and notes about creating a deployment. */
import { asCause, causeText } from "../../model/causes/cause.ts";
import { counted } from "../../format/counting.ts";
import { formatShortage } from "../../format/event-cause.ts";
import type { PlacementPolicy } from "../../core/cohort/scheduling/placement-policy.ts";
import type { BootstrapFailure } from "../../core/bootstrap/protocol.ts";
import { advise } from "../../model/problems/advice-text.ts";
import { unreachable } from "../../model/assert.ts";
import type { Problem } from "../../model/problems/problem.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import { shortId, type DeploymentId, type NodeId } from "../../model/ids.ts";
import type { MemberRecord } from "../../model/fleet/member.ts";
import { placementRequestFor, type OfferResults } from "./request-offers.ts";
import { formatCohortName, isStore } from "../../model/storage/store.ts";

export interface RequestedDeployment {
  readonly deployment: DeploymentId;
  readonly spec: DeploymentSpec;
}

type Policy = Pick<PlacementPolicy, "explain">;

export function namespaceFullProblem(spec: DeploymentSpec): Problem {
  return {
    code: "conflict",
    message: `${deploymentName(spec)} was not created: the namespace ${spec.namespace} has reached its limit of 9,000 deployments`,
    next: "use another namespace, or delete unused deployments",
  };
}

export function unplaceableProblem(
  policy: Policy,
  requested: RequestedDeployment,
  { refusals }: OfferResults,
  outcome = "this deployment was not created",
): Problem {
  const { lines } = policy.explain(refusals, [], placementRequestFor(requested.deployment, requested.spec));
  const isMisplaced = refusals.some(({ reason }) => reason === "place");
  const isRefusedByAll = refusals.every(({ reason }) => reason === "policy");
  const next = isMisplaced
    ? advise`check ${{ kind: "list-nodes" }}, and change a node's labels with ${{ kind: "label-node" }} or its taints`
    : `${isRefusedByAll ? "change a node or the spec" : "free resources, request less"}, or add a node`;
  const isFloating = isMisplaced && requested.spec.template.floatingIp !== undefined;
  return {
    code: "unplaceable",
    message: causeText("no-node-fits", {
      name: deploymentName(requested.spec),
      reasons: asCause(lines.map(formatShortage).join("; ")),
    }),
    ...advise`${isFloating ? "choose an unused address in the subnet of a node that meets the constraints" : next}; ${outcome}`,
  };
}

export function noResponseProblem(spec: DeploymentSpec, failure: string | undefined): Problem {
  const because = failure === undefined ? "" : ` (${failure})`;
  return {
    code: "unreachable",
    message: `${formatCohortName(spec)} was not created: no node responded when asked for free capacity${because}`,
    ...advise`try again; ${{ kind: "list-nodes" }} shows which nodes are up`,
  };
}

export function unwitnessedProblem(
  spec: DeploymentSpec,
  silent: readonly NodeId[],
  members: readonly Pick<MemberRecord, "id" | "name">[],
  outcome = "was not created",
): Problem {
  const nameOf = (id: NodeId): string => {
    const name = members.find((one) => one.id === id)?.name;
    // A replacement may have the name of a machine that the member list has dropped.
    return members.some((one) => one.name === name && one.id !== id) ? shortId(id) : (name ?? id);
  };
  const names = silent.map(nameOf).toSorted();
  return {
    code: "no-quorum",
    message: `${formatCohortName(spec)} ${outcome}: it ${isStore(spec) ? "may already exist" : "is exclusive, and may already be running"} on ${names.join(", ")}, which ${names.length === 1 ? "does" : "do"} not respond`,
    ...advise`run the command again when the listed machines respond; if they are off: ${{ kind: "confirm-off" }}`,
  };
}

/** Converts a failure reported by the bootstrap state machine into an API error. */
export function bootstrapProblem(
  spec: DeploymentSpec,
  obstacle: Exclude<
    BootstrapFailure,
    { readonly kind: "nobody" | "objection" | "unplaceable" | "unwitnessed" }
  >,
): Problem {
  const name = formatCohortName(spec);
  const again = `run the command again; if ${name} exists by then, the command applies to it`;
  switch (obstacle.kind) {
    case "no-fleet":
      return {
        code: "unreachable",
        message: `${name} was not created: this node has just started and has not reached any other member of its fleet`,
        next: "try again in a moment, or use another node",
      };
    case "exists":
      return { code: "conflict", message: `${name} already exists`, next: "run the command again" };
    case "no-quorum": {
      const { durable, voters, reason } = obstacle;
      const because = reason === undefined ? "" : ` (${reason})`;
      return {
        code: "no-quorum",
        message: `only ${durable} of ${voters} voters confirmed that they wrote ${name} to disk${because}`,
        ...advise`${again}; ${{ kind: "list-nodes" }} shows which nodes are up`,
      };
    }
    case "unanswered":
      return {
        code: "conflict",
        message: `timed out while checking whether ${name} exists`,
        next: again,
      };
    case "rival":
      return {
        code: "conflict",
        message: `${name} was created by another node at the same time`,
        next: again,
      };
    default:
      return unreachable(obstacle);
  }
}

export function waitingNote(
  policy: Policy,
  { deployment, spec }: RequestedDeployment,
  placeable: number,
  { refusals, offers, awaited }: OfferResults,
): string {
  const { lines } = policy.explain(refusals, offers, placementRequestFor(deployment, spec));
  const away = awaited.length === 0 ? [] : [`suitable but not available: ${awaited.slice(0, 5).join(", ")}`];
  const unscheduled = spec.replicas - placeable;
  return `${unscheduled} of ${counted(spec.replicas, "replica")} ${unscheduled === 1 ? "is" : "are"} not scheduled yet: ${[...lines.map(formatShortage), ...away].join("; ")}`;
}
