/** Explains a failed trace by the rules that keep replicas from the ports of machines. */
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import { destinationsOf } from "../../../model/network/destinations.ts";
import { endpointAccessOf } from "../../../model/network/endpoint-access.ts";
import type { PacketPort, TraceStepView } from "../../../model/network/network-views.ts";

type Side = { readonly name: string; readonly spec: Pick<DeploymentSpec, "template" | "application"> };

/** An undefined side is a node. */
export function explainReach(
  step: TraceStepView,
  sender: Side | undefined,
  receiver: Side | undefined,
  port: PacketPort | undefined,
): TraceStepView {
  if (step.at !== "way" || port === undefined) return step;
  const { networkMode } = sender?.spec.template ?? {};
  const stop = (detail: string, advice: string): TraceStepView => ({
    ...step,
    at: "rules",
    passes: false,
    detail,
    advice,
  });
  if (receiver === undefined) {
    // The rules refuse a connection and never drop it, so they do not explain a timeout.
    if (step.isRefused !== true || networkMode === "internal") return step;
    return sender === undefined || destinationsOf(sender.spec.template).includes("machines")
      ? { ...step, advice: `nothing listens on port ${port.number} at that address: check the port number` }
      : stop(
          `${sender.name} reaches only DNS and public ports of a machine`,
          `connect to a deployment by its name, or add ${formatReachField(sender)} to ${sender.name}`,
        );
  }
  const { hostPorts } = endpointAccessOf(receiver.spec.template);
  const isListed =
    hostPorts?.some((one) => one.container === port.number && one.protocol === port.protocol) ?? true;
  // For a UDP port, the trace sends only an echo request.
  return isListed || !sender || networkMode === "host" || (step.passes && port.protocol === "tcp")
    ? step
    : stop(
        `the name of ${receiver.name}, which has network: host, leads only to its ports`,
        `add ${port.number}/${port.protocol} to the ports of ${receiver.name}`,
      );
}

function formatReachField({ spec }: Side): string {
  if (spec.template.document !== undefined) return "the pod annotation muster/reach: machines";
  return `reach: [machines]${spec.application === undefined ? "" : " (Compose: x-muster-reach: [machines])"}`;
}
