/** User-facing errors and notes about creating a deployment. */
import type { PlacementPolicy } from "../../core/cohort/places/placement-policy.ts";
import type { Obstacle } from "../../core/founding/protocol.ts";
import { advise, brieflyForEach } from "../../model/advice-words.ts";
import { unreachable } from "../../model/assert.ts";
import type { Problem } from "../../model/problem.ts";
import { deploymentName, type DeploymentSpec } from "../../model/spec.ts";
import type { DeploymentId, NodeId } from "../../model/ids.ts";
import type { MemberRecord } from "../../model/member.ts";
import { callFor, type Volunteers } from "./volunteers.ts";
import { cohortWords, isStore } from "../../model/store.ts";

export interface AskedFor {
  readonly deployment: DeploymentId;
  readonly spec: DeploymentSpec;
}

type Policy = Pick<PlacementPolicy, "explain">;

export function fullProblem(spec: DeploymentSpec): Problem {
  return {
    code: "conflict",
    message: `${deploymentName(spec)} was not created: the namespace ${spec.namespace} has 9,000 deployments, and no room for more`,
    next: "use another namespace, or delete what is not needed",
  };
}

export function unplaceableProblem(policy: Policy, asked: AskedFor, { refusals }: Volunteers): Problem {
  const { lines } = policy.explain(refusals, [], callFor(asked.deployment, asked.spec));
  const isMisplaced = refusals.some(({ reason }) => reason === "place");
  const next = isMisplaced
    ? advise`look at ${{ kind: "list-nodes" }}: ${{ kind: "label-node" }} and taint say what a machine is for`
    : "free resources, ask for less, or add a node";
  return {
    code: "unplaceable",
    message: `no node can run ${deploymentName(asked.spec)}: ${lines.join("; ")}`,
    ...advise`${next}; this deployment was not created`,
  };
}

export function nobodyProblem(spec: DeploymentSpec, failure: string | undefined): Problem {
  const because = failure === undefined ? "" : ` (${failure})`;
  return {
    code: "unreachable",
    message: `${cohortWords(spec)} was not founded: no node said whether it has room${because}`,
    ...advise`try again; ${{ kind: "list-nodes" }} shows who is up`,
  };
}

export function unwitnessedProblem(
  spec: DeploymentSpec,
  silent: readonly NodeId[],
  members: readonly MemberRecord[],
): Problem {
  const names = silent.map((id) => members.find((one) => one.id === id)?.name ?? id).toSorted();
  return {
    code: "no-quorum",
    message: `${cohortWords(spec)} was not founded: it ${isStore(spec) ? "may exist" : "is exclusive, and may run"} where ${names.join(", ")} ${names.length === 1 ? "is" : "are"}`,
    ...advise`run the command again when these machines answer; for one that never comes back: ${brieflyForEach("forget-node", names)}`,
  };
}

/** Converts a failure reported by the bootstrap state machine into an API error. */
export function obstacleProblem(
  spec: DeploymentSpec,
  obstacle: Exclude<Obstacle, { readonly kind: "nobody" | "objection" | "unplaceable" | "unwitnessed" }>,
): Problem {
  const name = cohortWords(spec);
  const again = "run the command again: it will reach that cohort";
  switch (obstacle.kind) {
    case "no-fleet":
      return {
        code: "unreachable",
        message: `${name} was not founded: this node has just started and has met nobody of its fleet`,
        next: "try again in a moment, or ask another node",
      };
    case "exists":
      return { code: "conflict", message: `${name} exists already`, next: "run the command again" };
    case "no-quorum": {
      const { durable, voters, reason } = obstacle;
      const because = reason === undefined ? "" : ` (${reason})`;
      return {
        code: "no-quorum",
        message: `${name} was not founded: ${durable} of ${voters} voters made it durable${because}`,
        ...advise`try again; ${{ kind: "list-nodes" }} shows who is up`,
      };
    }
    case "unanswered":
      return {
        code: "conflict",
        message: `the fleet took too long to say whether ${name} exists`,
        next: again,
      };
    case "rival":
      return {
        code: "conflict",
        message: `${name} was founded by another node at the same moment`,
        next: again,
      };
    default:
      return unreachable(obstacle);
  }
}

export function waitingNote(
  policy: Policy,
  { deployment, spec }: AskedFor,
  placeable: number,
  { refusals, offers, awaited }: Volunteers,
): string {
  const { lines } = policy.explain(refusals, offers, callFor(deployment, spec));
  const away = awaited.length === 0 ? [] : [`would do, but not answering: ${awaited.slice(0, 5).join(", ")}`];
  return `${spec.replicas - placeable} of ${spec.replicas} replicas have no place yet: ${[...lines, ...away].join("; ")}`;
}
