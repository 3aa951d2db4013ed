/** The rules for the fields of each kind. */
import { policyKinds } from "../../resources.ts";
import { gatewaySpec, httpRouteSpec } from "./gateway-rules.ts";
import { claimSpec, labelSelector, podSpec } from "./pod-rules.ts";
import { each, harmful, ignored, refused, supported, unenforced, type Rule, type Rules } from "./rule.ts";

/** The object store handles an object's metadata. */
const header = each("apiVersion kind metadata status", "informational");

function withSpec(spec: Rules): Rules {
  return { ...header, spec };
}

const template: Rules = { metadata: "supported", spec: podSpec };
// Validation checks that the selector matches the template. A workload adopts no other pods.
const controller: Rules = { template, selector: "informational", minReadySeconds: "supported" };
const replicaSet: Rules = { ...controller, replicas: "supported" };
const revisionHistoryLimit = ignored("Muster keeps up to 10 versions", 10);
const strategy: Rules = { type: "supported", rollingUpdate: supported("maxSurge maxUnavailable") };

const job: Rules = {
  ...supported(
    "parallelism completions completionMode backoffLimit backoffLimitPerIndex activeDeadlineSeconds suspend",
  ),
  ...each("selector manualSelector", "informational"),
  template,
  ...each(
    "podFailurePolicy successPolicy",
    refused("remove the field; every completion must succeed within backoffLimit"),
  ),
  ...supported("ttlSecondsAfterFinished maxFailedIndexes"),
  podReplacementPolicy: "informational",
  managedBy: refused("Muster runs every Job itself; remove the field", "kubernetes.io/job-controller"),
};

const backend: Rules = {
  service: { name: "supported", port: supported("name number") },
  resource: refused("use a Service as the backend"),
};

const classController = ignored("Muster's ingress serves every class");
const classParameters = harmful(
  "the parameters may restrict clients, and Muster cannot read them; remove the field",
);

function withoutEffect(reason: string): Rule {
  return (root) => root.note(`is stored, but has no effect: ${reason}`);
}

export const otherKinds = withoutEffect("Muster has no controller for this kind");

export const kindRules: Rules = {
  Pod: withSpec(podSpec),
  ReplicaSet: withSpec(replicaSet),
  ReplicationController: withSpec(replicaSet),
  Deployment: withSpec({
    ...replicaSet,
    ...supported("paused progressDeadlineSeconds"),
    strategy,
    revisionHistoryLimit,
  }),
  DaemonSet: withSpec({ ...controller, updateStrategy: strategy, revisionHistoryLimit }),
  StatefulSet: withSpec({
    ...replicaSet,
    ...supported("serviceName podManagementPolicy"),
    revisionHistoryLimit,
    updateStrategy: {
      type: "supported",
      rollingUpdate: supported("partition maxUnavailable"),
    },
    volumeClaimTemplates: withSpec(claimSpec),
    // The writer applies the policy, in claims/deletion.ts.
    persistentVolumeClaimRetentionPolicy: "informational",
    ordinals: { start: refused("replicas are numbered from 0; remove the field", 0) },
  }),
  Job: withSpec(job),
  CronJob: withSpec({
    ...supported("schedule timeZone concurrencyPolicy startingDeadlineSeconds suspend"),
    jobTemplate: { metadata: "informational", spec: job },
    ...each("successfulJobsHistoryLimit failedJobsHistoryLimit", "informational"),
  }),
  Service: withSpec({
    ...supported("type selector clusterIP clusterIPs publishNotReadyAddresses loadBalancerSourceRanges"),
    ports: { ...supported("name port targetPort nodePort protocol"), appProtocol: "informational" },
    ...supported("externalName internalTrafficPolicy sessionAffinity"),
    sessionAffinityConfig: ignored("a Service with session affinity may have only one pod"),
    externalIPs: refused("use the type LoadBalancer, which publishes the port on every node"),
    loadBalancerClass: harmful(
      "the class may be private, but every node would publish the ports; remove it to accept that",
      // These load balancers also serve on the nodes' own network.
      "metallb",
      "metallb.io/metallb",
      "metallb.universe.tf/metallb",
      "kube-vip.io/kube-vip-class",
      "io.cilium/l2-announcer",
    ),
    ...each(
      "externalTrafficPolicy trafficDistribution",
      ignored("a connection may reach a replica on any node", "Cluster"),
    ),
    ...each(
      "ipFamilies ipFamilyPolicy",
      ignored("a Service's name resolves to IPv4 only", ["IPv4"], "SingleStack", "PreferDualStack"),
    ),
    ...each(
      "loadBalancerIP healthCheckNodePort",
      ignored("the ports are published on the addresses of all nodes", 0),
    ),
    allocateLoadBalancerNodePorts: ignored("a LoadBalancer always has node ports", true),
  }),
  Ingress: withSpec({
    ingressClassName: ignored("Muster's ingress serves every Ingress", "muster"),
    defaultBackend: backend,
    rules: { host: "supported", http: { paths: { ...supported("path pathType"), backend } } },
    tls: supported("hosts secretName"),
  }),
  HTTPRoute: withSpec(httpRouteSpec),
  Gateway: withSpec(gatewaySpec),
  ...each(policyKinds.join(" "), (root) =>
    root.warning(
      "is not enforced, so the routes that it may protect get 503 until you delete it: use an Ingress with the annotation nginx.ingress.kubernetes.io/auth-url",
    ),
  ),
  NetworkPolicy: withSpec({
    ...supported("policyTypes egress"),
    podSelector: labelSelector,
    ingress: {
      ports: supported("port endPort protocol"),
      from: {
        ...each("podSelector namespaceSelector", labelSelector),
        ipBlock: unenforced("Muster admits pods by workload, not by address"),
      },
    },
  }),
  HorizontalPodAutoscaler: withSpec({
    ...supported("minReplicas maxReplicas metrics"),
    scaleTargetRef: { ...supported("kind name"), apiVersion: "informational" },
    behavior: each("scaleUp scaleDown", {
      ...each(
        "policies stabilizationWindowSeconds tolerance",
        ignored("Muster scales up at once, and down after five minutes"),
      ),
      selectPolicy: harmful(
        "Muster scales in both directions; limit it with minReplicas and maxReplicas",
        "Max",
        "Min",
      ),
    }),
  }),
  PersistentVolumeClaim: withSpec(claimSpec),
  // Validation enforces `immutable`, and moves `stringData` into `data`.
  ConfigMap: { ...header, ...supported("data binaryData"), immutable: "informational" },
  Secret: { ...header, data: "supported", ...each("type immutable stringData", "informational") },
  Namespace: withSpec({ finalizers: "informational" }),
  ServiceAccount: {
    ...header,
    automountServiceAccountToken: "supported",
    secrets: "informational",
    imagePullSecrets: supported("name"),
  },
  // The add-on pod-api reads these objects.
  Role: { ...header, rules: "informational" },
  ClusterRole: { ...header, rules: "informational", aggregationRule: ignored("list the rules in this role") },
  ...each("RoleBinding ClusterRoleBinding", { ...header, ...each("roleRef subjects", "informational") }),
  Lease: { ...header, spec: "informational" },
  PodDisruptionBudget: withSpec({
    ...supported("minAvailable maxUnavailable unhealthyPodEvictionPolicy"),
    selector: labelSelector,
  }),
  PriorityClass: withoutEffect("pods have Muster's normal priority"),
  StorageClass: (root) =>
    root.note("only its reclaimPolicy has an effect: Muster creates the volumes itself"),
  PersistentVolume: (root) =>
    root.note(
      "is bound only to an operator's claim that no workload has used yet: apply it before the workload",
    ),
  IngressClass: withSpec({ controller: classController, parameters: classParameters }),
  GatewayClass: withSpec({
    controllerName: classController,
    description: "informational",
    parametersRef: classParameters,
  }),
  ...each("LimitRange ResourceQuota", (root) =>
    root.warning("is stored, but not enforced: limit a namespace with muster namespace quota"),
  ),
};
