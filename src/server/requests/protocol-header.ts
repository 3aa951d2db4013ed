/** The header with which clients state their protocol version. */
import type { HeaderDoc } from "../http/endpoint.ts";
import { withoutEmptyReach } from "../../model/network/destinations.ts";
import type { DeploymentView } from "../../model/views.ts";

export const protocolHeader: HeaderDoc = {
  name: "Muster-Protocol",
  description:
    "The client's newest protocol version. From 7 on, a deployment that is read has its empty `reach`. Agents of the previous release require the header for changes of Kubernetes workloads and claims.",
};

/** A client of protocol 6 would include `reach: []` in its hashes, and take every deployment for changed. */
export function viewFor(headers: Headers, view: DeploymentView): DeploymentView {
  return Number(headers.get(protocolHeader.name)) >= 7
    ? view
    : { ...view, spec: withoutEmptyReach(view.spec) };
}
