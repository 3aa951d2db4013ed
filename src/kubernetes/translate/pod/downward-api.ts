/** The values of `fieldRef` and `resourceFieldRef`. */
import type { JobSpec } from "kubernetes-types/batch/v1";
import type { Container, ObjectFieldSelector, ResourceFieldSelector } from "kubernetes-types/core/v1";
import { parseQuantity } from "../../../manifest/values/quantity.ts";
import { choose, type Field } from "../field.ts";
import {
  allContainers,
  completionIndexLabel,
  podIndexLabel,
  podNameLabel,
  serviceAccountOf,
  type Workload,
} from "../workload.ts";

/** A value that the node fills in: one of Muster's variables, or a variable from the config `from`. */
export interface Placeholder {
  readonly variable: string;
  readonly from?: string;
}

export type Text = readonly (string | Placeholder)[];

/** Returns the text as a string, or undefined if it has a placeholder. */
export function literalOf(text: Text): string | undefined {
  return text.every((part) => typeof part === "string") ? text.join("") : undefined;
}

/** Returns the text in the syntax of `expand`. */
export function expandableOf(text: Text, nameOf = ({ variable }: Placeholder) => variable): string {
  return text
    .map((part) =>
      typeof part === "string" ? part.replaceAll(/\$(?=[$(]|$)/g, "$$$$") : `$(${nameOf(part)})`,
    )
    .join("");
}

export function completionIndexOf({ spec }: Workload): Text | undefined {
  return choose(spec.as<JobSpec>().get("completionMode"), {
    // In a job, `expand` gives this variable the completion index.
    Indexed: [{ variable: "MUSTER_REPLICA" }],
    NonIndexed: undefined,
  }).value;
}

export function fieldValue(reference: Field<ObjectFieldSelector>, workload: Workload): Text | undefined {
  const { kind, name, namespace, labels, annotations } = workload;
  const path = reference.get("fieldPath");
  if (path.value === undefined) return path.error("fieldPath is missing");
  const replica = { variable: "MUSTER_REPLICA" };
  const podName = kind === "Pod" ? [name] : [`${name}-`, replica];
  const [, section, key] = /^metadata\.(labels|annotations)(?:\['(.+)'\])?$/.exec(path.value) ?? [];
  if (section !== undefined) {
    const map = section === "labels" ? labels : annotations;
    if (key === undefined)
      return [[...map].map(([key, value]) => `${key}=${JSON.stringify(value)}`).join("\n")];
    if (kind === "StatefulSet" && key === podNameLabel) return podName;
    if (kind === "StatefulSet" && key === podIndexLabel) return [replica];
    if (key === completionIndexLabel) return completionIndexOf(workload) ?? [];
    return [map.get(key) ?? ""];
  }
  const hasReach = workload.annotations.has("muster/reach") || workload.pod.get("hostNetwork").value === true;
  if (path.value?.startsWith("status.hostIP") === true && !hasReach)
    path.note("leads only to public ports, unless the pod has the annotation muster/reach: machines");
  return choose<Text>(path, {
    "metadata.name": podName,
    "metadata.namespace": [namespace],
    "metadata.uid": [{ variable: "MUSTER_INSTANCE" }],
    "spec.nodeName": [{ variable: "MUSTER_NODE" }],
    "spec.serviceAccountName": [serviceAccountOf(workload).value ?? ""],
    "status.hostIP": [{ variable: "MUSTER_NODE_ADDRESS" }],
    "status.hostIPs": [{ variable: "MUSTER_NODE_ADDRESS" }],
    "status.podIP": [{ variable: "MUSTER_ADDRESS" }],
    "status.podIPs": [{ variable: "MUSTER_ADDRESS" }],
  }).value;
}

/** Parses a quantity, and multiplies it by `scale`. */
export function quantityOf(field: Field<string | number>, scale = 1n): Field<number> {
  return field.map((value) => {
    const amount = parseQuantity(String(value), scale);
    return amount.ok ? amount.value : field.error(amount.error);
  });
}

export function resourceValue(
  reference: Field<ResourceFieldSelector>,
  own: Field<Container>,
  workload: Workload,
): Text | undefined {
  const name = reference.get("containerName");
  const container = name.isSet
    ? allContainers(workload).find(({ value }) => value?.name === name.value)
    : own;
  if (container === undefined) return name.error("the pod has no container of this name");
  const [, section, resource] =
    /^(limits|requests)\.(cpu|memory|ephemeral-storage)$/.exec(reference.get("resource").value ?? "") ?? [];
  if (resource === undefined)
    return reference
      .get("resource")
      .error("must name the limit or request of cpu, memory or ephemeral-storage");
  const scale = resource === "cpu" ? 1000n : 1n;
  const limit = container.get("resources").get("limits").get(resource);
  const request = container.get("resources").get("requests").get(resource).or(limit);
  const amount = quantityOf(section === "limits" ? limit : request, scale).value ?? 0;
  const divisor = quantityOf(reference.get("divisor"), scale).value || Number(scale);
  if (section === "requests" || amount > 0) return [String(Math.ceil(amount / divisor))];
  const capacity = { cpu: "MILLICPUS", memory: "MEMORY" }[resource] ?? "DISK";
  return [{ variable: `MUSTER_NODE_${capacity}/${divisor}` }];
}
