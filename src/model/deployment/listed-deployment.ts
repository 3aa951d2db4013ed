/**
 * A deployment as the API returns it: either with its state, or unknown because no member of its cohort
 * responded. The type of an unknown deployment has no spec or replicas, so that a caller cannot mistake
 * missing data for an empty deployment.
 */
import { advise } from "../problems/advice-text.ts";
import { ProblemError, type Problem } from "../problems/problem.ts";
import { deploymentName } from "./spec.ts";
import { singleContainer } from "./template.ts";
import type { DeploymentView } from "../views.ts";

/** The fields that are known from the cohort record alone. */
export type UnknownDeployment = Pick<
  DeploymentView,
  "id" | "namespace" | "name" | "status" | "epoch" | "voters" | "freshness"
>;

export type ListedDeployment<View extends DeploymentView = DeploymentView> = View | UnknownDeployment;

export function isKnown<View extends DeploymentView>(listed: ListedDeployment<View>): listed is View {
  return listed.freshness.source !== "charter";
}

/** Returns the views. Throws ProblemError if a deployment is unknown; `consequence` is as in `unknownProblem`. */
export function allKnown<View extends DeploymentView>(
  listed: readonly ListedDeployment<View>[],
  consequence: string,
): readonly View[] {
  const unknown = listed.find((one) => !isKnown(one));
  if (unknown !== undefined) throw new ProblemError(unknownProblem(unknown, consequence));
  return listed.filter(isKnown);
}

/**
 * Returns the error for a request that needs the state of a deployment whose leader does not respond.
 * `consequence` follows "so" in the message.
 */
export function unknownProblem(
  key: Pick<DeploymentView, "namespace" | "name">,
  consequence = "its state is not known",
): Problem {
  const deployment = deploymentName(key);
  return {
    code: "no-steward",
    message: `no leader of ${deployment} responds, so ${consequence}`,
    ...advise`try again in a moment; ${{ kind: "inspect", deployment }} shows which of its voters are down`,
  };
}

/**
 * Returns the form that the API sends and that tables show. For an unknown deployment, the missing fields are
 * filled with placeholders, which must not be used for decisions.
 */
export function withPlaceholders(listed: ListedDeployment): DeploymentView {
  if (isKnown(listed)) return listed;
  const { namespace, name } = listed;
  return {
    ...listed,
    spec: { namespace, name, replicas: 0, template: singleContainer({ image: "unknown" }) },
    templateHash: "",
    running: 0,
    desired: 0,
    tolerates: 0,
    replicas: [],
    unplaced: [],
  };
}

/** The inverse of `withPlaceholders`, for a response of the API. */
export function withoutPlaceholders<View extends DeploymentView>(view: View): ListedDeployment<View> {
  const { id, namespace, name, status, epoch, voters = [], freshness } = view;
  return freshness.source === "charter" ? { id, namespace, name, status, epoch, voters, freshness } : view;
}
