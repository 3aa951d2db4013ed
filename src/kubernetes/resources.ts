/** The kinds that Muster supports, with their names in the Kubernetes API. */

/**
 * Where an object is stored: in its `deployment`, in a `document`, or nowhere, because the API server computes
 * it. A replica is also shown as a Pod, and a version as a ReplicaSet.
 */
export type Storage = "deployment" | "document" | "computed";

export interface Resource {
  readonly apiVersion: string;
  readonly kind: string;
  readonly plural: string;
  readonly storage: Storage;
  readonly namespaced: boolean;
  readonly shortNames: readonly string[];
}

type Row = readonly [apiVersion: string, kind: string, plural: string, storage: Storage, ...short: string[]];

/** Other gateways' access policies, which only close routes. kubectl sends no kind that the server does not list. */
const policyRows: readonly Row[] = [
  ["gateway.envoyproxy.io/v1alpha1", "SecurityPolicy", "securitypolicies", "document"],
  ["gateway.kgateway.dev/v1alpha1", "TrafficPolicy", "trafficpolicies", "document"],
  ["kuadrant.io/v1", "AuthPolicy", "authpolicies", "document"],
  ["security.istio.io/v1", "AuthorizationPolicy", "authorizationpolicies", "document"],
];
export const policyKinds = policyRows.map(([, kind]) => kind);

const namespacedRows: readonly Row[] = [
  ["v1", "Pod", "pods", "deployment", "po"],
  ["v1", "ReplicationController", "replicationcontrollers", "deployment", "rc"],
  ["v1", "Service", "services", "document", "svc"],
  ["v1", "ConfigMap", "configmaps", "document", "cm"],
  ["v1", "Secret", "secrets", "document"],
  ["v1", "PersistentVolumeClaim", "persistentvolumeclaims", "document", "pvc"],
  ["v1", "ServiceAccount", "serviceaccounts", "document", "sa"],
  ["v1", "LimitRange", "limitranges", "document", "limits"],
  ["v1", "ResourceQuota", "resourcequotas", "document", "quota"],
  ["v1", "Event", "events", "computed", "ev"],
  ["v1", "Endpoints", "endpoints", "computed", "ep"],
  ["apps/v1", "Deployment", "deployments", "deployment", "deploy"],
  ["apps/v1", "ReplicaSet", "replicasets", "deployment", "rs"],
  ["apps/v1", "StatefulSet", "statefulsets", "deployment", "sts"],
  ["apps/v1", "DaemonSet", "daemonsets", "deployment", "ds"],
  ["batch/v1", "Job", "jobs", "deployment"],
  ["batch/v1", "CronJob", "cronjobs", "deployment", "cj"],
  ["autoscaling/v2", "HorizontalPodAutoscaler", "horizontalpodautoscalers", "document", "hpa"],
  ["networking.k8s.io/v1", "Ingress", "ingresses", "document", "ing"],
  ["networking.k8s.io/v1", "NetworkPolicy", "networkpolicies", "document", "netpol"],
  ["gateway.networking.k8s.io/v1", "HTTPRoute", "httproutes", "document"],
  ["gateway.networking.k8s.io/v1", "Gateway", "gateways", "document", "gtw"],
  ["policy/v1", "PodDisruptionBudget", "poddisruptionbudgets", "document", "pdb"],
  ["rbac.authorization.k8s.io/v1", "Role", "roles", "document"],
  ["rbac.authorization.k8s.io/v1", "RoleBinding", "rolebindings", "document"],
  // A Lease has its state in a key-value store (objects/leases.ts).
  ["coordination.k8s.io/v1", "Lease", "leases", "document"],
  ["discovery.k8s.io/v1", "EndpointSlice", "endpointslices", "computed"],
  ["events.k8s.io/v1", "Event", "events", "computed", "ev"],
  ...policyRows,
];

const clusterRows: readonly Row[] = [
  ["v1", "Namespace", "namespaces", "document", "ns"],
  ["v1", "Node", "nodes", "computed", "no"],
  ["v1", "PersistentVolume", "persistentvolumes", "document", "pv"],
  ["networking.k8s.io/v1", "IngressClass", "ingressclasses", "document"],
  ["gateway.networking.k8s.io/v1", "GatewayClass", "gatewayclasses", "document", "gc"],
  ["rbac.authorization.k8s.io/v1", "ClusterRole", "clusterroles", "document"],
  ["rbac.authorization.k8s.io/v1", "ClusterRoleBinding", "clusterrolebindings", "document"],
  ["scheduling.k8s.io/v1", "PriorityClass", "priorityclasses", "document", "pc"],
  ["storage.k8s.io/v1", "StorageClass", "storageclasses", "document", "sc"],
];

export const resources: readonly Resource[] = [...namespacedRows, ...clusterRows].map((row) => {
  const [apiVersion, kind, plural, storage, ...shortNames] = row;
  return { apiVersion, kind, plural, storage, shortNames, namespaced: namespacedRows.includes(row) };
});

export function resourceOf(kind: string): Resource | undefined {
  return resources.find((resource) => resource.kind === kind);
}

export function isWorkload({ kind }: { readonly kind: string }): boolean {
  return resourceOf(kind)?.storage === "deployment";
}
