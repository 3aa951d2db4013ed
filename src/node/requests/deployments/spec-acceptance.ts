/** Checks of a spec that do not depend on existing deployments. */
import type { Problem } from "../../../model/problems/problem.ts";
import { behindProblem, protocolOfDeclared } from "../../../model/fleet/protocol.ts";
import { replicasMax, type DeploymentSpec } from "../../../model/deployment/spec.ts";
import type { Discovery } from "../../fleet/discovery/discovery.ts";

/** Returns a problem if the replica count is invalid or a node's protocol version is too old for the spec. */
export function specAcceptanceProblem(spec: DeploymentSpec, discovery: Discovery): Problem | undefined {
  if (!Number.isSafeInteger(spec.replicas) || spec.replicas < 0 || spec.replicas > replicasMax)
    return { code: "invalid-spec", message: `replicas: expected 0 to ${replicasMax}, got ${spec.replicas}` };
  const behind = discovery.behind(protocolOfDeclared(spec));
  return behind.length > 0 ? behindProblem(behind) : undefined;
}
