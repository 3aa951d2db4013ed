/** The defaults that kube-apiserver adds. Allocated values, such as a cluster IP, are not defaults. */
import type { KubernetesObject } from "../object.ts";
import { isMap } from "../../model/is-map.ts";
import { gatewayGroup } from "./gateway-types.ts";
import { type JsonMap, listAt, mapAt, mapValues, valueAt } from "./json.ts";
import { canonicalQuantity } from "./quantity.ts";
import { type Field, fieldsOf, isZero, rootField } from "./type-table.ts";

/** Returns a copy as Kubernetes shows it: with defaults and canonical quantities, and without zero values. */
export function withDefaults<T extends KubernetesObject>(object: T): T {
  return fillField(object, rootField(object)) as T;
}

/** Returns a field's value with its defaults. */
export function fillField(value: unknown, { shape, type }: Field): unknown {
  if (shape === "list") return listAt(value).map((item) => fillType(item, type));
  return shape === "map" ? mapValues(mapAt(value), (item) => fillType(item, type)) : fillType(value, type);
}

function fillType(value: unknown, type: string): unknown {
  if (type === "Quantity") return canonicalQuantity(String(value));
  if (!isMap(value)) return value;
  const fields = fieldsOf(type);
  if (fields === undefined) return structuredClone(value);
  const filled = mapValues(value, (item, name) => {
    const field = fields.get(name);
    if (field === undefined || item === undefined) return item;
    return isZero(item, field) ? undefined : fillField(item, field);
  });
  for (const [name, field] of fields) {
    if (filled[name] !== undefined) continue;
    if (field.default !== undefined) filled[name] = field.default;
    else if (field.shape === "value" && fieldsOf(field.type)) filled[name] = fillType({}, field.type);
  }
  fill(filled, constants[type] ?? {});
  computed[type]?.(filled);
  return filled;
}

/** Copies the values that `target` lacks from `defaults`, at any depth. */
function fill(target: JsonMap, defaults: JsonMap): void {
  for (const [name, value] of Object.entries(defaults)) {
    const present = target[name];
    if (isMap(present) && isMap(value)) fill(present, value);
    else if (value !== undefined) target[name] ??= typeof value === "object" ? structuredClone(value) : value;
  }
}

const rbacGroup = "rbac.authorization.k8s.io";
const rootPrefix = { type: "PathPrefix", value: "/" };
const everyPath = { matches: [{ path: rootPrefix }] };
const fileMode = { defaultMode: 0o644 };

/** Defaults by type, in addition to those in the type table. */
const constants: Readonly<Record<string, JsonMap>> = {
  PodSpec: {
    dnsPolicy: "ClusterFirst",
    restartPolicy: "Always",
    schedulerName: "default-scheduler",
    securityContext: {},
    terminationGracePeriodSeconds: 30,
  },
  Container: { terminationMessagePath: "/dev/termination-log", terminationMessagePolicy: "File" },
  Probe: { timeoutSeconds: 1, periodSeconds: 10, successThreshold: 1, failureThreshold: 3 },
  HTTPGetAction: { path: "/", scheme: "HTTP" },
  HTTPHeader: { value: "" },
  GRPCAction: { service: "" },
  SleepAction: { seconds: 0 },
  Sysctl: { value: "" },
  ObjectFieldSelector: { apiVersion: "v1" },
  ResourceFieldSelector: { divisor: "0" },
  ConfigMapVolumeSource: fileMode,
  SecretVolumeSource: fileMode,
  DownwardAPIVolumeSource: fileMode,
  ProjectedVolumeSource: fileMode,
  ServiceAccountTokenProjection: { expirationSeconds: 3600 },
  HostPathVolumeSource: { type: "" },
  DeploymentSpec: { replicas: 1, revisionHistoryLimit: 10, progressDeadlineSeconds: 600 },
  ReplicaSetSpec: { replicas: 1 },
  DaemonSetSpec: { revisionHistoryLimit: 10 },
  StatefulSetSpec: {
    replicas: 1,
    revisionHistoryLimit: 10,
    podManagementPolicy: "OrderedReady",
    persistentVolumeClaimRetentionPolicy: { whenDeleted: "Retain", whenScaled: "Retain" },
  },
  RollingUpdateDeployment: { maxUnavailable: "25%", maxSurge: "25%" },
  RollingUpdateDaemonSet: { maxUnavailable: 1, maxSurge: 0 },
  RollingUpdateStatefulSetStrategy: { partition: 0 },
  CronJobSpec: {
    concurrencyPolicy: "Allow",
    suspend: false,
    successfulJobsHistoryLimit: 3,
    failedJobsHistoryLimit: 1,
  },
  PodFailurePolicyOnPodConditionsPattern: { status: "True" },
  ServiceSpec: { type: "ClusterIP", sessionAffinity: "None" },
  Secret: { type: "Opaque" },
  PersistentVolumeClaimSpec: { volumeMode: "Filesystem" },
  PersistentVolumeSpec: { volumeMode: "Filesystem", persistentVolumeReclaimPolicy: "Retain" },
  StorageClass: { reclaimPolicy: "Delete", volumeBindingMode: "Immediate" },
  PriorityClass: { preemptionPolicy: "PreemptLowerPriority", value: 0 },
  NetworkPolicyPort: { protocol: "TCP" },
  ParentReference: { group: gatewayGroup, kind: "Gateway" },
  HTTPRouteSpec: { rules: [everyPath] },
  HTTPRouteRule: everyPath,
  HTTPPathMatch: rootPrefix,
  HTTPBackendRef: { group: "", kind: "Service", weight: 1 },
  IngressClassParametersReference: { scope: "Cluster" },
  NamespaceSpec: { finalizers: ["kubernetes"] },
  RoleRef: { apiGroup: rbacGroup },
  HorizontalPodAutoscalerSpec: {
    minReplicas: 1,
    metrics: [
      {
        type: "Resource",
        resource: { name: "cpu", target: { type: "Utilization", averageUtilization: 80 } },
      },
    ],
  },
  HorizontalPodAutoscalerBehavior: {
    scaleUp: {
      stabilizationWindowSeconds: 0,
      selectPolicy: "Max",
      policies: [
        { type: "Pods", value: 4, periodSeconds: 15 },
        { type: "Percent", value: 100, periodSeconds: 15 },
      ],
    },
    scaleDown: { selectPolicy: "Max", policies: [{ type: "Percent", value: 100, periodSeconds: 15 }] },
  },
};

function fillStrategy(strategy: JsonMap, rollingUpdateType: string): void {
  if ((strategy["type"] ??= "RollingUpdate") === "RollingUpdate")
    strategy["rollingUpdate"] ??= fillType({}, rollingUpdateType);
}

/** Sets an absent map in an object's section to the labels of its pod template. */
function inheritLabels(object: JsonMap, section: string, name: string): void {
  const labels = valueAt(object, "spec", "template", "metadata", "labels");
  if (isMap(labels)) mapAt(object, section)[name] ??= { ...labels };
}

/** Adds the resources in the map `from` that the map `to` lacks. */
function inheritResources(parent: JsonMap, from: string, to: string): void {
  if (parent[from] !== undefined) parent[to] = { ...mapAt(parent, from), ...mapAt(parent, to) };
}

/** Defaults that depend on other fields. Each function changes a copy whose fields have their defaults. */
const computed: Readonly<Record<string, (value: JsonMap) => void>> = {
  Container(container) {
    const [name = "", digest] = String(container["image"]).split("@");
    const tag = name.slice(name.lastIndexOf("/") + 1).split(":")[1];
    container["imagePullPolicy"] ??= (tag ?? digest ?? "latest") === "latest" ? "Always" : "IfNotPresent";
  },
  PodSpec(spec) {
    const name = spec["serviceAccountName"] ?? spec["serviceAccount"];
    if (name !== undefined) Object.assign(spec, { serviceAccountName: name, serviceAccount: name });
  },
  Pod(pod) {
    const spec = mapAt(pod, "spec");
    spec["enableServiceLinks"] ??= true;
    for (const container of [...listAt(spec, "containers"), ...listAt(spec, "initContainers")]) {
      inheritResources(mapAt(container, "resources"), "limits", "requests");
      if (spec["hostNetwork"])
        for (const port of listAt(container, "ports").filter(isMap))
          fill(port, { hostPort: port["containerPort"] });
    }
  },
  Volume(volume) {
    if (Object.keys(volume).every((key) => key === "name")) volume["emptyDir"] = {};
  },
  DeploymentStrategy: (strategy) => fillStrategy(strategy, "RollingUpdateDeployment"),
  DaemonSetUpdateStrategy: (strategy) => fillStrategy(strategy, "RollingUpdateDaemonSet"),
  StatefulSetUpdateStrategy(strategy) {
    if (strategy["type"] === undefined) fillStrategy(strategy, "RollingUpdateStatefulSetStrategy");
  },
  ReplicationController(controller) {
    inheritLabels(controller, "metadata", "labels");
    inheritLabels(controller, "spec", "selector");
  },
  Job(job) {
    const spec = mapAt(job, "spec");
    inheritLabels(job, "metadata", "labels");
    fill(spec, {
      completions: spec["parallelism"] === undefined ? 1 : undefined,
      parallelism: 1,
      backoffLimit: spec["backoffLimitPerIndex"] === undefined ? 6 : 2 ** 31 - 1,
      completionMode: "NonIndexed",
      suspend: false,
      manualSelector: false,
      podReplacementPolicy: spec["podFailurePolicy"] ? "Failed" : "TerminatingOrFailed",
    });
  },
  PersistentVolumeClaim: (claim) => Object.assign(claim, { apiVersion: "v1", kind: "PersistentVolumeClaim" }),
  ServicePort: (port) => fill(port, { targetPort: port["port"] }),
  ServiceSpec(spec) {
    const { type, sessionAffinity, externalIPs } = spec;
    if (sessionAffinity === "None") delete spec["sessionAffinityConfig"];
    else fill(spec, { sessionAffinityConfig: { clientIP: { timeoutSeconds: 10_800 } } });
    if (type === "ExternalName") return;
    spec["internalTrafficPolicy"] ??= "Cluster";
    if (type !== "ClusterIP" || externalIPs) spec["externalTrafficPolicy"] ??= "Cluster";
    if (type === "LoadBalancer") spec["allocateLoadBalancerNodePorts"] ??= true;
  },
  NetworkPolicySpec: (spec) =>
    fill(spec, { policyTypes: spec["egress"] ? ["Ingress", "Egress"] : ["Ingress"] }),
  Namespace(namespace) {
    const metadata = mapAt(namespace, "metadata");
    metadata["labels"] = { ...mapAt(metadata, "labels"), "kubernetes.io/metadata.name": metadata["name"] };
  },
  Subject(subject) {
    if (subject["kind"] !== "ServiceAccount") subject["apiGroup"] ??= rbacGroup;
  },
  LimitRangeItem(item) {
    if (item["type"] !== "Container") return;
    inheritResources(item, "max", "default");
    inheritResources(item, "default", "defaultRequest");
    inheritResources(item, "min", "defaultRequest");
  },
};
