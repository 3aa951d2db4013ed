/** The columns that `kubectl get` shows for each kind. */
import type { HorizontalPodAutoscaler } from "kubernetes-types/autoscaling/v2";
import type {
  ConfigMap,
  Endpoints,
  Node,
  PersistentVolumeClaim,
  Service,
  ServiceAccount,
} from "kubernetes-types/core/v1";
import type { EndpointSlice } from "kubernetes-types/discovery/v1";
import type { Ingress } from "kubernetes-types/networking/v1";
import { listAt, valueAt } from "../../../../kubernetes/schema/json.ts";
import type { HttpRoute } from "../../../../kubernetes/schema/gateway-types.ts";
import type { RoleBinding } from "kubernetes-types/rbac/v1";
import type { Resource } from "../../../../kubernetes/resources.ts";
import { mapAt } from "../../../../kubernetes/schema/json.ts";
import { age, count, eachOf, name, pairsAt, selectorAt, since, text, wide, type Column } from "./column.ts";
import { workloadColumns } from "./workload-columns.ts";

function abbreviated(items: readonly string[]): string {
  return items.length > 3 ? `${items.slice(0, 3).join()} + ${items.length - 3} more...` : items.join();
}

function externalAddresses({ spec, status }: Service): string {
  if (spec?.type === "ExternalName") return spec.externalName ?? "";
  return abbreviated(status?.loadBalancer?.ingress?.map(({ ip, hostname = "" }) => ip ?? hostname) ?? []);
}

function condition(type: string): Column {
  return text<Service>(type, ({ status }) => status?.conditions?.find((one) => one.type === type)?.status);
}

function endpointAddresses({ subsets = [] }: Endpoints): string {
  return abbreviated(
    subsets.flatMap(({ addresses = [], ports = [] }) =>
      addresses.flatMap(({ ip }) => (ports.length === 0 ? [ip] : ports.map(({ port }) => `${ip}:${port}`))),
    ),
  );
}

function autoscalerTargets({ spec, status }: HorizontalPodAutoscaler): string | undefined {
  const targets = spec?.metrics?.map(({ resource }) => {
    if (resource === undefined) return "<unknown>";
    const current = status?.currentMetrics?.find((one) => one.resource?.name === resource.name)?.resource
      ?.current;
    const target = resource.target.averageValue ?? `${resource.target.averageUtilization}%`;
    return `${resource.name}: ${current ? `${current.averageUtilization}%` : "<unknown>"}/${target}`;
  });
  return targets?.join(", ");
}

function subjects(title: string, kind: string): Column {
  const names = ({ subjects = [] }: RoleBinding) =>
    subjects
      .filter((one) => one.kind === kind)
      .map(({ namespace, name }) => (namespace ? `${namespace}/${name}` : name));
  return text(title, names, "");
}

function eventColumns(subject: string, message: string): readonly Column[] {
  return [
    since("Last Seen", "metadata.creationTimestamp"),
    text("Type", "type"),
    text("Reason", "reason"),
    text("Object", (event) => {
      const { kind, name } = mapAt(event, subject);
      return `${kind}/${name}`.toLowerCase();
    }),
    ...wide(
      text("Subobject", `${subject}.fieldPath`, ""),
      text("Source", () => "muster"),
    ),
    text("Message", message),
    ...wide(
      since("First Seen", "metadata.creationTimestamp"),
      count("Count", () => 1),
      name,
    ),
  ];
}

const phase = text("Status", "status.phase");
const data = count<ConfigMap>(
  "Data",
  ({ data, binaryData }) => Object.keys({ ...data, ...binaryData }).length,
);
const accessModes = text<PersistentVolumeClaim>(
  "Access Modes",
  ({ spec }) => spec?.accessModes?.map((mode) => mode.replace("Many", "X").replace(/[a-z]/g, "")),
  "",
);
const storageClasses = [
  text("StorageClass", "spec.storageClassName", ""),
  text("VolumeAttributesClass", "spec.volumeAttributesClassName", "<unset>"),
];
const volumeMode = wide(text("VolumeMode", "spec.volumeMode"));
const binding = [
  text<RoleBinding>("Role", ({ roleRef }) => `${roleRef.kind}/${roleRef.name}`),
  age,
  ...wide(
    subjects("Users", "User"),
    subjects("Groups", "Group"),
    subjects("ServiceAccounts", "ServiceAccount"),
  ),
];

const columns: Readonly<Record<string, readonly Column[]>> = {
  ...workloadColumns,
  Service: [
    text("Type", "spec.type"),
    text("Cluster-IP", "spec.clusterIP"),
    text("External-IP", externalAddresses),
    text<Service>("Port(s)", ({ spec }) =>
      spec?.ports?.map(
        ({ port, nodePort, protocol }) => `${port}${nodePort ? `:${nodePort}` : ""}/${protocol}`,
      ),
    ),
    age,
    ...wide(text("Selector", pairsAt("spec.selector"))),
  ],
  Endpoints: [text("Endpoints", endpointAddresses), age],
  EndpointSlice: [
    text("AddressType", "addressType"),
    text("Ports", eachOf("ports", "port"), "<unset>"),
    text<EndpointSlice>(
      "Endpoints",
      ({ endpoints }) => abbreviated(endpoints.flatMap(({ addresses }) => addresses)),
      "<unset>",
    ),
    age,
  ],
  Ingress: [
    text("Class", "spec.ingressClassName"),
    text("Hosts", eachOf("spec.rules", "host"), "*"),
    text("Address", externalAddresses, ""),
    text<Ingress>("Ports", ({ spec }) => (spec?.tls?.length ? "80, 443" : "80")),
    age,
  ],
  IngressClass: [text("Controller", "spec.controller"), text("Parameters", "spec.parameters.name"), age],
  HTTPRoute: [text<HttpRoute>("Hostnames", ({ spec }) => JSON.stringify(spec.hostnames), ""), age],
  Gateway: [
    text("Class", "spec.gatewayClassName"),
    text("Address", (object) => valueAt(listAt(object, "status", "addresses")[0], "value"), ""),
    condition("Programmed"),
    age,
  ],
  GatewayClass: [text("Controller", "spec.controllerName"), condition("Accepted"), age],
  NetworkPolicy: [text("Pod-Selector", selectorAt("spec.podSelector")), age],
  ConfigMap: [data, age],
  Secret: [text("Type", "type"), data, age],
  ServiceAccount: [count<ServiceAccount>("Secrets", ({ secrets }) => secrets?.length), age],
  Lease: [text("Holder", "spec.holderIdentity", ""), age],
  RoleBinding: binding,
  ClusterRoleBinding: binding,
  PersistentVolumeClaim: [
    text<PersistentVolumeClaim>("Status", ({ metadata, status }) =>
      metadata?.deletionTimestamp ? "Terminating" : status?.phase,
    ),
    text("Volume", "spec.volumeName"),
    text("Capacity", "status.capacity.storage"),
    accessModes,
    ...storageClasses,
    age,
    ...volumeMode,
  ],
  PersistentVolume: [
    text("Capacity", "spec.capacity.storage"),
    accessModes,
    text("Reclaim Policy", "spec.persistentVolumeReclaimPolicy"),
    phase,
    text("Claim", "spec.claimRef.name", ""),
    ...storageClasses,
    text("Reason", "status.reason", ""),
    age,
    ...volumeMode,
  ],
  StorageClass: [
    text("Provisioner", "provisioner"),
    text("ReclaimPolicy", "reclaimPolicy"),
    text("VolumeBindingMode", "volumeBindingMode"),
    text("AllowVolumeExpansion", "allowVolumeExpansion", "false"),
    age,
  ],
  PriorityClass: [
    count("Value", "value"),
    text("Global-Default", "globalDefault", "false"),
    age,
    text("PreemptionPolicy", "preemptionPolicy"),
  ],
  HorizontalPodAutoscaler: [
    text<HorizontalPodAutoscaler>(
      "Reference",
      ({ spec }) => `${spec?.scaleTargetRef.kind}/${spec?.scaleTargetRef.name}`,
    ),
    text("Targets", autoscalerTargets),
    text("MinPods", "spec.minReplicas"),
    count("MaxPods", "spec.maxReplicas"),
    count("Replicas", "status.currentReplicas"),
    age,
  ],
  PodDisruptionBudget: [
    text("Min Available", "spec.minAvailable", "N/A"),
    text("Max Unavailable", "spec.maxUnavailable", "N/A"),
    count("Allowed Disruptions", "status.disruptionsAllowed"),
    age,
  ],
  Namespace: [phase, age],
  Node: [
    text<Node>("Status", ({ spec, status }) => [
      status?.conditions?.[0]?.status === "True" ? "Ready" : "NotReady",
      ...(spec?.unschedulable ? ["SchedulingDisabled"] : []),
    ]),
    text("Roles", () => undefined),
    age,
    text("Version", "status.nodeInfo.kubeletVersion"),
    ...wide(
      text<Node>(
        "Internal-IP",
        ({ status }) => status?.addresses?.find(({ type }) => type === "InternalIP")?.address,
      ),
      text("External-IP", () => undefined),
      text("OS-Image", "status.nodeInfo.osImage", "<unknown>"),
      text("Kernel-Version", "status.nodeInfo.kernelVersion", "<unknown>"),
      text("Container-Runtime", "status.nodeInfo.containerRuntimeVersion"),
    ),
  ],
};

export function columnsOf({ kind, apiVersion }: Resource): readonly Column[] {
  if (kind === "Event")
    return apiVersion === "v1"
      ? eventColumns("involvedObject", "message")
      : eventColumns("regarding", "note");
  return [name, ...(columns[kind] ?? [text("Created At", "metadata.creationTimestamp")])];
}
