/** Rules that relate several fields of an object that is not a workload. */
import type { HorizontalPodAutoscalerSpec, MetricSpec } from "kubernetes-types/autoscaling/v2";
import type { ConfigMap, PersistentVolumeClaimSpec, Secret, ServiceSpec } from "kubernetes-types/core/v1";
import type { IngressSpec, NetworkPolicyPeer, NetworkPolicyPort } from "kubernetes-types/networking/v1";
import type { Gateway, HttpRoute } from "../gateway-types.ts";
import type { PodDisruptionBudgetSpec } from "kubernetes-types/policy/v1";
import type { PolicyRule } from "kubernetes-types/rbac/v1";
import type { Refuse } from "../findings.ts";
import { valueAt } from "../json.ts";
import { quantityNanos } from "../quantity.ts";
import { dataKey } from "./formats.ts";
import { checkLabels } from "./metadata-rules.ts";
import { checkUnique, exactlyOne, type Rules } from "./rule.ts";

const dataBytesMax = 1024 * 1024;
const tooLarge =
  "must have at most 1 MiB in total; split the object, or put the data in an image or a volume";

const requiredKeys: ReadonlyMap<string, readonly string[]> = new Map([
  ["kubernetes.io/tls", ["tls.crt", "tls.key"]],
  ["kubernetes.io/dockerconfigjson", [".dockerconfigjson"]],
  ["kubernetes.io/dockercfg", [".dockercfg"]],
  ["kubernetes.io/ssh-auth", ["ssh-privatekey"]],
]);

/** Checks the keys, and returns the size of the decoded values. */
function checkData(
  data: Readonly<Record<string, string>>,
  field: string,
  encoding: BufferEncoding,
  refuse: Refuse,
): number {
  let bytes = 0;
  for (const [key, value] of Object.entries(data)) {
    const error = dataKey(key);
    if (error !== undefined) refuse([field, key], `has an invalid key, which ${error}`);
    bytes += Buffer.byteLength(value, encoding);
  }
  return bytes;
}

export const documentRules: Rules = {
  ConfigMap({ data = {}, binaryData = {} }: ConfigMap, refuse) {
    const bytes =
      checkData(data, "data", "utf8", refuse) + checkData(binaryData, "binaryData", "base64", refuse);
    if (bytes > dataBytesMax) refuse(["data"], tooLarge);
    for (const key of Object.keys(binaryData))
      if (Object.hasOwn(data, key)) refuse(["binaryData", key], "is also a key of data; remove one of them");
  },
  Secret({ data = {}, type = "" }: Secret, refuse) {
    if (checkData(data, "data", "base64", refuse) > dataBytesMax) refuse(["data"], tooLarge);
    for (const key of requiredKeys.get(type) ?? [])
      if (data[key] === undefined) refuse(["data", key], `is required in a Secret of type ${type}`);
    if (type === "kubernetes.io/basic-auth" && (data["username"] ?? data["password"]) === undefined)
      refuse(["data"], `needs username or password in a Secret of type ${type}`);
  },
  ServiceSpec({ ports = [], type, clusterIP, selector }: ServiceSpec, refuse) {
    checkLabels(selector, "selector", refuse);
    checkUnique(ports, "ports", "name", refuse);
    if (clusterIP === "None" && type !== "ClusterIP")
      refuse(["clusterIP"], `must not be None in a Service of type ${type}`);
    if (ports.length === 0 && clusterIP !== "None" && type !== "ExternalName")
      refuse(["ports"], "is required unless clusterIP is None");
    const seen = new Set<string>();
    for (const [index, { name, port, protocol }] of ports.entries()) {
      if (name === undefined && ports.length > 1)
        refuse(["ports", index, "name"], "is required when a Service has several ports");
      if (seen.has(`${port}/${protocol}`))
        refuse(["ports", index, "port"], "must be unique; an earlier item has the same port and protocol");
      seen.add(`${port}/${protocol}`);
    }
  },
  PersistentVolumeClaimSpec({ resources }: PersistentVolumeClaimSpec, refuse) {
    if ((quantityNanos(resources?.requests?.["storage"] ?? "") ?? 0n) <= 0n)
      refuse(["resources", "requests", "storage"], "must be a size above zero, such as 1Gi");
  },
  IngressSpec({ rules, defaultBackend }: IngressSpec, refuse) {
    if (!rules && !defaultBackend) refuse([], "needs rules or defaultBackend");
  },
  HTTPRouteSpec({ hostnames = [], parentRefs = [], rules }: HttpRoute["spec"], refuse) {
    if (hostnames.length > 16) refuse(["hostnames"], "may have at most 16 items");
    if (parentRefs.length > 32) refuse(["parentRefs"], "may have at most 32 items");
    if (rules.flatMap(({ matches }) => matches).length > 128 || rules.some((one) => one.backendRefs?.[16]))
      refuse(["rules"], "may have at most 128 matches in total, and 16 backendRefs each");
  },
  GatewaySpec({ listeners }: Gateway["spec"], refuse) {
    if (listeners.length > 64) refuse(["listeners"], "may have at most 64 items");
  },
  IngressBackend: exactlyOne("service", "resource"),
  ServiceBackendPort: exactlyOne("number", "name"),
  NetworkPolicyPeer({ ipBlock, podSelector, namespaceSelector }: NetworkPolicyPeer, refuse) {
    if (!ipBlock === !(podSelector ?? namespaceSelector))
      refuse([], "needs either ipBlock, or podSelector and/or namespaceSelector");
  },
  NetworkPolicyPort({ port, endPort }: NetworkPolicyPort, refuse) {
    if (endPort !== undefined && (typeof port !== "number" || endPort < port))
      refuse(["endPort"], "needs a numeric port that is not greater than endPort");
  },
  HorizontalPodAutoscalerSpec({ minReplicas = 1, maxReplicas }: HorizontalPodAutoscalerSpec, refuse) {
    if (maxReplicas < minReplicas) refuse(["maxReplicas"], "must be at least minReplicas");
  },
  MetricSpec(metric: MetricSpec, refuse) {
    const source = metric.type.charAt(0).toLowerCase() + metric.type.slice(1);
    if (valueAt(metric, source) === undefined)
      refuse([source], `is required in a metric of type ${metric.type}`);
  },
  PolicyRule({ apiGroups, resources, nonResourceURLs }: PolicyRule, refuse) {
    if (!nonResourceURLs && !(apiGroups && resources))
      refuse([], "needs apiGroups and resources, or nonResourceURLs");
  },
  PodDisruptionBudgetSpec(spec: PodDisruptionBudgetSpec, refuse) {
    if (spec.minAvailable !== undefined) exactlyOne("minAvailable", "maxUnavailable")(spec, refuse);
  },
};
