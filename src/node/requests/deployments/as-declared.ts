/** Returns a deployment as its users declared it, without the values that the fleet added. */
import { isEverywhere } from "../../../model/scheduling/constraints.ts";
import { isKnown, type ListedDeployment } from "../../../model/deployment/listed-deployment.ts";

export function asDeclared(view: ListedDeployment): ListedDeployment {
  if (!isKnown(view)) return view;
  const { spec } = view;
  // For a deployment that runs on every node, the replica count is derived from the number of machines.
  const replicas = isEverywhere(spec.place) ? Math.min(1, spec.replicas) : spec.replicas;
  return { ...view, spec: { ...spec, replicas } };
}
