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
  if (step.at !== "way" || sender === undefined || port === undefined) return step;
  const { template } = sender.spec;
  const stop = (detail: string, advice: string): TraceStepView => ({
    ...step,
    at: "rules",
    passes: false,
    detail,
    advice,
  });
  if (receiver === undefined)
    return step.passes || template.networkMode === "internal" || destinationsOf(template).includes("machines")
      ? step
      : stop(
          `${sender.name} reaches only DNS and public ports of a machine`,
          `connect to a deployment by its name, or add ${formatReachField(sender)} to ${sender.name}`,
        );
  const { hostPorts } = endpointAccessOf(receiver.spec.template);
  const isListed =
    hostPorts?.some((one) => one.container === port.number && one.protocol === port.protocol) ?? true;
  // For a UDP port, the trace sends only an echo request.
  return isListed || template.networkMode === "host" || (step.passes && port.protocol === "tcp")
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
