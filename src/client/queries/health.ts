/** Rates listed deployments together with the deployments that they depend on. */
import { withPlaceholders } from "../../model/deployment/listed-deployment.ts";
import type { DeploymentName } from "../../model/ids.ts";
import { withProblems, type DiagnosisContext } from "../../model/problems/diagnosis.ts";
import {
  blockedHealth,
  healthInputOf,
  rateDeployments,
  type RatedDeployment,
  hasHosts,
} from "../../model/problems/health.ts";
import type { DeploymentView } from "../../model/views.ts";
import type { RelatedState } from "./machine-loss.ts";
import { ingressProgram } from "../../model/ingress/site.ts";

export function rateListed(
  views: readonly DeploymentView[],
  { nodes = [], others, missing }: RelatedState,
  context: DiagnosisContext,
): ReadonlyMap<DeploymentName, RatedDeployment> {
  const all = [...others.map(withPlaceholders), ...views];
  const rated = rateDeployments(
    all.map((view) => healthInputOf(withProblems(view, context))),
    nodes,
    (name) => missing.has(name),
  );
  if (!missing.has(ingressProgram)) return rated;
  return new Map(rated.values().map((one) => [one.name, withoutIngress(one)]));
}

function withoutIngress(rated: RatedDeployment): RatedDeployment {
  const isPublished = rated.view?.ports.some(({ published }) => published !== undefined) === true;
  if (!hasHosts(rated) || isPublished || rated.health.serving !== "yes") return rated;
  return { ...rated, health: blockedHealth(ingressProgram) };
}
