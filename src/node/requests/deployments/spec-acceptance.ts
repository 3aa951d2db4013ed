/** Checks of a spec that do not depend on existing deployments. */
import type { Problem } from "../../../model/problems/problem.ts";
import { behindProblem, protocolOfDeclared, privatePortProblem } from "../../../model/fleet/protocol.ts";
import { replicasMax, type DeploymentSpec } from "../../../model/deployment/spec.ts";
import type { Discovery } from "../../fleet/discovery/discovery.ts";
import { hasEarlierRelease } from "./stored-reach.ts";
import { withExposure, withoutExposure } from "../../../model/network/exposure.ts";
import { ok, refused, type Outcome } from "../../../model/outcome.ts";

/** Returns a problem if the replica count is invalid or a node's protocol version is too old for the spec. */
export function specAcceptanceProblem(spec: DeploymentSpec, discovery: Discovery): Problem | undefined {
  if (!Number.isSafeInteger(spec.replicas) || spec.replicas < 0 || spec.replicas > replicasMax)
    return { code: "invalid-spec", message: `replicas: expected 0 to ${replicasMax}, got ${spec.replicas}` };
  const { exposure: _exposure, ...rest } = spec;
  const behind = discovery.behind(protocolOfDeclared(rest));
  return behind.length > 0 ? behindProblem(behind) : undefined;
}

/** Returns the declaration with `exposure`, or without it while a machine is known to have protocol 6. */
export function withAdmittedExposure(
  declared: DeploymentSpec,
  held: DeploymentSpec | undefined,
  discovery: Discovery,
): Outcome<DeploymentSpec, Problem> {
  if (!hasEarlierRelease(discovery)) return ok(withExposure(declared, held));
  const spec = withoutExposure(declared, held);
  return spec === undefined ? refused(privatePortProblem(declared, discovery.behind(7))) : ok(spec);
}
