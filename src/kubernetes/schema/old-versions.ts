/** Conversion from old API versions. The input is unchecked, and malformed parts are left for validation. */
import type { FieldMessage } from "../object.ts";
import { isMap } from "../../model/is-map.ts";
import { gatewayBetaVersion, gatewayVersion } from "./gateway-types.ts";
import { type JsonMap, listAt, mapAt, valueAt } from "./json.ts";

const workloadVersions = ["extensions/v1beta1", "apps/v1beta1", "apps/v1beta2"];

/** The predecessors of each current API version. */
const predecessors: Readonly<Record<string, readonly string[]>> = {
  "apps/v1": workloadVersions,
  "batch/v1": ["batch/v1beta1", "batch/v2alpha1"],
  "autoscaling/v2": ["autoscaling/v1", "autoscaling/v2beta1", "autoscaling/v2beta2"],
  "networking.k8s.io/v1": ["extensions/v1beta1", "networking.k8s.io/v1beta1"],
  [gatewayVersion]: [gatewayBetaVersion],
  "policy/v1": ["policy/v1beta1"],
  "rbac.authorization.k8s.io/v1": ["rbac.authorization.k8s.io/v1beta1", "rbac.authorization.k8s.io/v1alpha1"],
  "scheduling.k8s.io/v1": ["scheduling.k8s.io/v1beta1", "scheduling.k8s.io/v1alpha1"],
  "storage.k8s.io/v1": ["storage.k8s.io/v1beta1"],
};

export function isPredecessor(version: string, current: string): boolean {
  return predecessors[current]?.includes(version) ?? false;
}

/** Returns a copy of `object` in the API version `current`. */
export function convertVersion(object: JsonMap, current: string, notes: FieldMessage[]): JsonMap {
  const { apiVersion, kind } = object;
  const converted = { ...structuredClone(object), apiVersion: current };
  const spec = mapAt(converted, "spec");
  if (current === "apps/v1") convertWorkload(spec, notes);
  if (kind === "Ingress") convertIngress(spec);
  if (apiVersion === "autoscaling/v2beta1")
    for (const metric of listAt(spec, "metrics")) convertMetric(metric);
  if (apiVersion === "autoscaling/v1") convertCpuTarget(spec);
  else if (current !== gatewayVersion)
    notes.push({ path: ["apiVersion"], message: `${apiVersion} is obsolete, and is read as ${current}` });
  return converted;
}

/** Removes a field and returns its value. */
function take(map: JsonMap, name: string): unknown {
  const value = map[name] ?? undefined;
  delete map[name];
  return value;
}

function convertWorkload(spec: JsonMap, notes: FieldMessage[]): void {
  spec["selector"] ??= { matchLabels: valueAt(spec, "template", "metadata", "labels") };
  for (const name of ["rollbackTo", "templateGeneration"])
    if (take(spec, name) !== undefined)
      notes.push({ path: ["spec", name], message: "is ignored, because apps/v1 has no such field" });
}

function convertIngress(spec: JsonMap): void {
  spec["defaultBackend"] ??= take(spec, "backend");
  const paths = listAt(spec, "rules").flatMap((rule) => listAt(rule, "http", "paths").filter(isMap));
  for (const path of paths) path["pathType"] ??= "ImplementationSpecific";
  for (const backend of [spec["defaultBackend"], ...paths.map((path) => path["backend"])].filter(isMap)) {
    if (backend["serviceName"] === undefined || backend["service"] !== undefined) continue;
    const port = take(backend, "servicePort");
    backend["service"] = {
      name: take(backend, "serviceName"),
      port: typeof port === "string" ? { name: port } : { number: port },
    };
  }
}

function convertCpuTarget(spec: JsonMap): void {
  const averageUtilization = take(spec, "targetCPUUtilizationPercentage");
  if (averageUtilization === undefined) return;
  const resource = { name: "cpu", target: { type: "Utilization", averageUtilization } };
  spec["metrics"] = [{ type: "Resource", resource }, ...listAt(spec, "metrics")];
}

function convertMetric(metric: unknown): void {
  for (const [kind, source] of Object.entries(mapAt(metric))) {
    if (!isMap(source)) continue;
    if (kind === "object") source["describedObject"] ??= take(source, "target");
    if (source["metricName"] !== undefined) {
      const selector = take(source, "selector") ?? take(source, "metricSelector");
      source["metric"] = { name: take(source, "metricName"), selector };
    }
    if (source["target"] !== undefined) continue;
    const averageUtilization = take(source, "targetAverageUtilization");
    const averageValue = take(source, "targetAverageValue") ?? take(source, "averageValue");
    const type = averageUtilization ? "Utilization" : averageValue ? "AverageValue" : "Value";
    source["target"] = { type, averageUtilization, averageValue, value: take(source, "targetValue") };
  }
}
