/** The placement check of a dry run. It reserves nothing. */
import { isStopped } from "../../../model/deployment/replica-count.ts";
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import type { Outcome } from "../../../model/outcome.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import { isNearOthers } from "../../../model/scheduling/constraints.ts";
import type { DeploymentView } from "../../../model/views.ts";
import { deploymentIdOf } from "../../../wire/encoding/digest.ts";
import { unplaceableProblem } from "../../bootstrap/bootstrap-messages.ts";
import type { BootstrapPorts } from "../../bootstrap/bootstrap-node.ts";
import { mayWaitForMachine } from "../../bootstrap/fleet-growth.ts";
import { initialPlacement } from "../../bootstrap/initial-state.ts";
import { requestOffers } from "../../bootstrap/request-offers.ts";

/** Returns a problem if no node can run a new deployment, or if no node meets changed constraints. */
export async function placementProblem(
  ports: BootstrapPorts,
  spec: DeploymentSpec,
  found: Outcome<DeploymentView, Problem>,
): Promise<Problem | undefined> {
  if (!found.ok && found.error.code === "no-steward") return undefined;
  const before = found.ok ? found.value.spec : undefined;
  const isStarting = before === undefined && !isStopped(spec);
  const on = spec.place?.on;
  const isMoving = on !== undefined && on.join() !== before?.place?.on?.join() && !isNearOthers(spec.place);
  if (!isStarting && !isMoving) return undefined;
  const request = { deployment: deploymentIdOf(spec.namespace, spec.name), spec };
  const results = await requestOffers(ports, request.deployment, spec);
  const { offers, refusals, awaited } = results;
  if (offers.length + awaited.length > 0 || refusals.length === 0) return undefined;
  const isRefused =
    (isMoving && refusals.every(({ reason }) => reason === "place")) ||
    (isStarting && !(await initialPlacement(ports, request, results)).mayWait);
  if (!isRefused || (isStarting && (await mayWaitForMachine(ports.directory, spec, results))))
    return undefined;
  return unplaceableProblem(ports.policy, request, results, "this deployment was not changed");
}
