/** A deployment as its users have declared it: without what the fleet has added to that. */
import { isEverywhere } from "../../model/place.ts";
import type { DeploymentView } from "../../model/views.ts";
import { withoutRestart } from "../cohorts/restart-label.ts";

export function asDeclared(view: DeploymentView): DeploymentView {
  const spec = withoutRestart(view.spec);
  // How many there are follows from the machines.
  const replicas = isEverywhere(spec.place) ? Math.min(1, spec.replicas) : spec.replicas;
  return { ...view, spec: { ...spec, replicas } };
}
