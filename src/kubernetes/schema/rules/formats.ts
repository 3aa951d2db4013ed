/** The formats and ranges of single values. */
import { isIP } from "node:net";

/** Returns the rule that a value breaks, or undefined. */
export type Format = (value: unknown) => string | undefined;

function text(lengthMax: number, pattern: RegExp, rule: string): Format {
  return (value) => {
    if (String(value).length > lengthMax) return `must have at most ${lengthMax} characters`;
    return pattern.test(String(value)) ? undefined : `must ${rule}`;
  };
}

function range(min: number, max: number = Infinity): Format {
  const rule = max === Infinity ? `must be at least ${min}` : `must be between ${min} and ${max}`;
  return (value) => (Number(value) >= min && Number(value) <= max ? undefined : rule);
}

export function oneOf(values: readonly string[]): Format {
  return (value) =>
    values.includes(String(value)) ? undefined : `must be one of ${values.filter(Boolean).join(", ")}`;
}

const label = "[a-z0-9]([-a-z0-9]*[a-z0-9])?";
const ends = "and begin and end with a letter or digit";

export const dnsLabel = text(
  63,
  new RegExp(`^${label}$`),
  `consist of lowercase letters, digits and "-", ${ends}`,
);
const dnsName = text(
  253,
  new RegExp(`^${label}(\\.${label})*$`),
  `consist of lowercase letters, digits, "-" and ".", ${ends}`,
);
export const labelValue = text(
  63,
  /^([a-z0-9]([-\w.]*[a-z0-9])?)?$/i,
  `consist of letters, digits, "-", "_" and ".", ${ends}`,
);
export const dataKey = text(
  253,
  /^(?!\.$|\.\.)[-\w.]+$/,
  'consist of letters, digits, "-", "_" and ".", and neither be "." nor begin with ".."',
);

export const labelKey: Format = (value) => {
  const [name, prefix, extra] = String(value).split("/").toReversed();
  if (!name || extra !== undefined || (prefix !== undefined && dnsName(prefix) !== undefined))
    return "must be a name with an optional DNS prefix, such as example.com/tier";
  return labelValue(name);
};

const serviceName: Format = (value) => dnsLabel(value) ?? text(63, /^[a-z]/, "begin with a letter")(value);
const roleName = text(
  253,
  /^(?!\.\.?$)[^/%\p{C}]+$/u,
  'contain no "/", "%" or control character, and not be "." or ".."',
);

export function nameFormat(kind: string): Format {
  if (kind === "Service") return serviceName;
  if (kind === "Namespace" || kind === "StatefulSet") return dnsLabel;
  if (kind === "CronJob")
    return (value) => (String(value).length > 52 ? "must have at most 52 characters" : dnsName(value));
  return /^(Cluster)?Role(Binding)?$|^PodDisruptionBudget$/.test(kind) ? roleName : dnsName;
}

const portNumber = range(1, 65_535);
const portName = text(
  15,
  /^(?=.*[a-z])[a-z0-9]+(-[a-z0-9]+)*$/,
  "be a port name of lowercase letters, digits and single inner hyphens, with at least one letter; write a port number without quotes",
);
const port: Format = (value) => (typeof value === "number" ? portNumber(value) : portName(value));
const count = range(0);
const countOrPercent: Format = (value) =>
  typeof value === "number"
    ? count(value)
    : text(11, /^\d+%$/, "be an integer without quotes, or a percentage such as 25%")(value);
const id = range(0, 2 ** 31 - 1);
const mode: Format = (value) =>
  range(0, 0o777)(value) && "must be between 0 and 0777 in octal, which is 511 in decimal";
const variableName = text(Infinity, /^[ -<>-~]+$/, 'consist of printable ASCII characters other than "="');
const noParent: Format = (value) =>
  String(value).split("/").includes("..") ? 'must not contain ".."' : undefined;
const relativePath: Format = (value) =>
  String(value).startsWith("/") ? "must be a relative path" : noParent(value);
const host: Format = (value) =>
  /^\d+(\.\d+){3}$/.test(String(value))
    ? "must be a DNS name, not an IP address"
    : dnsName(String(value).replace(/^\*\./, ""));
const duration = text(28, /^(\d{1,5}(h|ms|m|s)){1,4}$/, "be a duration such as 30s");
const amount: Format = (value) => (String(value).startsWith("-") ? "must not be negative" : undefined);
const address: Format = (value) => (isIP(String(value)) === 0 ? "must be an IP address" : undefined);
const workload = { replicas: count, minReadySeconds: count };
const rollingUpdate = { maxSurge: countOrPercent, maxUnavailable: countOrPercent };

/** Formats by type and field. The format of a list or map applies to each of its values. */
export const formats: Readonly<Record<string, Readonly<Record<string, Format>>>> = {
  LabelSelectorRequirement: {
    key: labelKey,
    operator: oneOf(["In", "NotIn", "Exists", "DoesNotExist"]),
    values: labelValue,
  },
  PodSpec: {
    hostname: dnsLabel,
    subdomain: dnsLabel,
    serviceAccountName: dnsName,
    nodeName: dnsName,
    activeDeadlineSeconds: range(1),
  },
  PodSecurityContext: { runAsUser: id, runAsGroup: id, fsGroup: id, supplementalGroups: id },
  SecurityContext: { runAsUser: id, runAsGroup: id },
  HostAlias: { ip: address },
  ObjectFieldSelector: { apiVersion: oneOf(["v1"]) },
  Container: { name: dnsLabel },
  ContainerPort: { name: portName, containerPort: portNumber, hostPort: portNumber },
  EnvVar: { name: variableName },
  EnvFromSource: { prefix: variableName },
  ConfigMapKeySelector: { name: dnsName, key: dataKey },
  SecretKeySelector: { name: dnsName, key: dataKey },
  ConfigMapEnvSource: { name: dnsName },
  SecretEnvSource: { name: dnsName },
  ResourceRequirements: { limits: amount, requests: amount },
  Probe: {
    initialDelaySeconds: count,
    timeoutSeconds: count,
    periodSeconds: count,
    successThreshold: count,
    failureThreshold: count,
  },
  HTTPGetAction: { port },
  TCPSocketAction: { port },
  GRPCAction: { port },
  Volume: { name: dnsLabel },
  VolumeMount: { subPath: relativePath, subPathExpr: relativePath },
  KeyToPath: { path: relativePath, mode },
  DownwardAPIVolumeFile: { path: relativePath, mode },
  HostPathVolumeSource: { path: noParent },
  EmptyDirVolumeSource: { sizeLimit: amount },
  ConfigMapVolumeSource: { defaultMode: mode },
  SecretVolumeSource: { defaultMode: mode },
  DownwardAPIVolumeSource: { defaultMode: mode },
  ProjectedVolumeSource: { defaultMode: mode },
  PreferredSchedulingTerm: { weight: range(1, 100) },
  WeightedPodAffinityTerm: { weight: range(1, 100) },
  DeploymentSpec: { ...workload, revisionHistoryLimit: count },
  ReplicaSetSpec: workload,
  ReplicationControllerSpec: workload,
  StatefulSetSpec: { ...workload, serviceName: dnsLabel },
  DaemonSetSpec: { minReadySeconds: count },
  RollingUpdateDeployment: rollingUpdate,
  RollingUpdateDaemonSet: rollingUpdate,
  RollingUpdateStatefulSetStrategy: { partition: count },
  JobSpec: {
    parallelism: count,
    completions: count,
    backoffLimit: count,
    activeDeadlineSeconds: count,
    ttlSecondsAfterFinished: count,
  },
  CronJobSpec: {
    startingDeadlineSeconds: count,
    successfulJobsHistoryLimit: count,
    failedJobsHistoryLimit: count,
  },
  ServiceSpec: { clusterIP: (value) => (value === "None" ? undefined : address(value)?.concat(" or None")) },
  ServicePort: { name: dnsLabel, port, targetPort: port, nodePort: port },
  IngressRule: { host },
  IngressServiceBackend: { name: serviceName },
  ServiceBackendPort: { name: portName, number: portNumber },
  HTTPIngressPath: { path: text(Infinity, /^\//, 'begin with "/"') },
  HTTPRouteSpec: { hostnames: host },
  HTTPPathMatch: { value: text(1024, /^\//, 'begin with "/"') },
  HTTPBackendRef: { name: serviceName, port, weight: range(0, 1_000_000) },
  HTTPRouteTimeouts: { request: duration, backendRequest: duration },
  Listener: { name: dnsName, hostname: host, port },
  NetworkPolicyPort: { port, endPort: port },
  HorizontalPodAutoscalerSpec: { minReplicas: range(1), maxReplicas: range(1) },
  MetricSpec: { type: oneOf(["Resource", "ContainerResource", "Pods", "Object", "External"]) },
  MetricTarget: { type: oneOf(["Utilization", "Value", "AverageValue"]), averageUtilization: range(1) },
  PodDisruptionBudgetSpec: { minAvailable: countOrPercent, maxUnavailable: countOrPercent },
  RoleRef: { kind: oneOf(["Role", "ClusterRole"]) },
  Subject: { kind: oneOf(["ServiceAccount", "User", "Group"]) },
};
