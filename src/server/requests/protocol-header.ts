/** The header with which clients state their protocol version. */
import type { HeaderDoc } from "../http/endpoint.ts";
import { withoutEmptyReach } from "../../model/network/destinations.ts";
import type { DeploymentsApi } from "../../api/deployments.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import { exposureChanges, withExposure } from "../../model/network/exposure.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import type { DeploymentView } from "../../model/views.ts";

export const protocolHeader: HeaderDoc = {
  name: "Muster-Protocol",
  description:
    "The client's newest protocol version. From 7 on, a deployment that is read has its empty `reach`. With 6, a change between a public and a private port is refused. Agents of the previous release require the header for changes of Kubernetes workloads and claims.",
};

/**
 * A client of protocol 6 would include `reach: []` in its hashes, and take every deployment for changed. Such a client
 * copies `emptyReach` into its backups, which would otherwise restore the template with all destinations.
 */
export function viewFor(headers: Headers, view: DeploymentView): DeploymentView {
  if (Number(headers.get(protocolHeader.name)) >= 7 || view.spec.template.reach?.length !== 0) return view;
  const spec = { ...withoutEmptyReach(view.spec), emptyReach: true };
  return { ...view, spec };
}

/**
 * Throws ProblemError if a client of protocol 6 would change the clients of a port. Such a client drops the
 * statements of its file, such as the prefix `0.0.0.0:`.
 */
export async function refuseDroppedExposure(
  headers: Headers,
  deployments: Pick<DeploymentsApi, "inspect">,
  spec: DeploymentSpec,
): Promise<void> {
  const found = headers.get(protocolHeader.name) === "6" ? await deployments.inspect(spec) : undefined;
  const [change] = found?.ok ? exposureChanges(found.value.spec, withExposure(spec, found.value.spec)) : [];
  if (change === undefined) return;
  throw new ProblemError({
    code: "unsupported",
    message: `this client is of an earlier release, and would make the port ${change.key} of ${deploymentName(spec)} ${change.to}`,
    next: "upgrade muster on this computer, then run the command again",
  });
}
