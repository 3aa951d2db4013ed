/** Translates the resources of a container, and its share of those of the pod. */
import type { Container, ResourceRequirements } from "kubernetes-types/core/v1";
import { memoryBytesMin } from "../../../manifest/values/quantity.ts";
import type { Draft } from "../draft.ts";
import type { Field } from "../field.ts";
import { runningContainers, type Workload } from "../workload.ts";
import { quantityOf } from "./downward-api.ts";

/** A pod has no field for this limit, and Kubernetes sets none by default, so it is above Muster's default. */
const pidsLimit = 16_384;

export function resourcesOf(container: Field<Container>, workload: Workload): Draft {
  const resources = container.get("resources");
  const [limits, requests] = [resources.get("limits"), resources.get("requests")];
  for (const [name, amount] of [...limits.entries(), ...requests.entries()])
    if (!["cpu", "memory", "ephemeral-storage"].includes(name) && quantityOf(amount).value !== 0)
      amount.error(
        "only cpu, memory and ephemeral-storage are supported: remove it; a Muster manifest shares a GPU with devices: [nvidia.com/gpu=all]",
      );
  const [cpu, memory] = [shareOf("cpu", container, workload), shareOf("memory", container, workload)];
  const reserved = (amount: Field<string>): Draft =>
    quantityOf(amount).map((bytes) => bytes && Math.max(bytes, memoryBytesMin));
  return resources.with({
    cpu: cpu.limit,
    memory: memory.limit,
    disk: limits.get("ephemeral-storage"),
    pids: pidsLimit,
    cpuReservation: cpu.request,
    memoryReservation: reserved(memory.request),
    diskReservation: reserved(requests.get("ephemeral-storage")),
  });
}

/** A container without a limit gets the pod's. The first such container reserves the rest of the pod's request. */
function shareOf(name: string, container: Field<Container>, workload: Workload) {
  const amountsOf = (owner: Field) => {
    const resources = owner.as<{ resources?: ResourceRequirements }>().get("resources");
    return { limit: resources.get("limits").get(name), request: resources.get("requests").get(name) };
  };
  const [own, pod] = [amountsOf(container), amountsOf(workload.pod)];
  if (own.limit.isSet || !pod.limit.or(pod.request).isSet) return own;
  const all = runningContainers(workload);
  const isFirst = all.find((one) => !amountsOf(one).limit.isSet)?.value === container.value;
  if (isFirst && pod.limit.isSet && all.length > 1) pod.limit.warning("limits each container, not their sum");
  const [scale, unit] = name === "cpu" ? [1_000n, "m"] : [1n, ""];
  const amountOf = ({ request, limit }: typeof own): number =>
    quantityOf(request.or(limit), scale).value ?? 0;
  const taken = all.reduce((sum, one) => sum + amountOf(amountsOf(one)), 0);
  const rest = isFirst && (pod.request.isSet || taken === 0) ? Math.max(0, amountOf(pod) - taken) : 0;
  return { limit: pod.limit, request: own.request.or(pod.request).with(`${amountOf(own) + rest}${unit}`) };
}
