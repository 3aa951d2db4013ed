/** Shows the ingress's problems with a verifier on the protected deployment, whose editors may read neither of the two. */
import type { DeploymentsApi } from "../../api/deployments.ts";
import { isKnown, type ListedDeployment } from "../../model/deployment/listed-deployment.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { ingressKey, verifierProblemPrefix } from "../../model/ingress/status.ts";
import { verifiersOf } from "../../model/ingress/verifiers.ts";

/** Replaces the ingress's own advice, which may name the verifier's container port. */
const next = "check the verifier's allow field, status and logs, or ask its owner to do so";

export async function withVerifierProblems(api: DeploymentsApi, views: readonly ListedDeployment[]) {
  if (!views.some((view) => isKnown(view) && verifiersOf(view.spec).length > 0)) return views;
  const ingress = await api.inspect(ingressKey);
  const reported = ingress.ok ? ingress.value.replicas.flatMap(({ problems = [] }) => problems) : [];
  const distinct = [...new Map(reported.map((one) => [one.id, { ...one, next }])).values()];
  return views.map((view): ListedDeployment => {
    const own = distinct.filter(({ id }) => id.startsWith(verifierProblemPrefix(deploymentName(view))));
    if (own.length === 0 || !isKnown(view)) return view;
    const replicas = view.replicas.map((one) => ({ ...one, problems: [...(one.problems ?? []), ...own] }));
    return { ...view, replicas };
  });
}
