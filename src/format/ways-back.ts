/** The advice after a failed version has run on a deployment's data. */
import { deploymentName, type DeploymentSpec } from "../model/deployment/spec.ts";
import { asArgument } from "./volume-names.ts";

/** The restore happens while no replica runs, so that neither image opens the files of the other. */
export function formatWaysBack(key: Pick<DeploymentSpec, "namespace" | "name">): string {
  return `to go back, run muster rollout undo ${asArgument(deploymentName(key))}; if that version cannot read the data, stop the deployment first, and run muster volume restore before you start it`;
}
