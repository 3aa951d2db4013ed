/** Rates listed deployments together with the deployments that they depend on. */
import { withPlaceholders } from "../../model/deployment/listed-deployment.ts";
import type { DeploymentName } from "../../model/ids.ts";
import { withProblems, type DiagnosisContext } from "../../model/problems/diagnosis.ts";
import { healthInputOf, rateDeployments, type RatedDeployment } from "../../model/problems/health.ts";
import type { DeploymentView } from "../../model/views.ts";
import type { RelatedState } from "./machine-loss.ts";

export function rateListed(
  views: readonly DeploymentView[],
  { nodes = [], others }: RelatedState,
  context: DiagnosisContext,
): ReadonlyMap<DeploymentName, RatedDeployment> {
  const all = [...others.map(withPlaceholders), ...views];
  return rateDeployments(
    all.map((view) => healthInputOf(withProblems(view, context))),
    nodes,
  );
}
