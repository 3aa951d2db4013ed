/** The header with which clients state their protocol version. */
import type { HeaderDoc } from "../http/endpoint.ts";

export const protocolHeader: HeaderDoc = {
  name: "Muster-Protocol",
  description:
    "The client's newest protocol version. This agent ignores it, but agents of the previous release require it for changes of Kubernetes workloads and claims.",
};
