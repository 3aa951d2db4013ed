/** An application that has every translated kind, and reaches every part of the translator. */
import type { KubernetesObject } from "../../object.ts";
import { claim, object, service, workload } from "./objects.ts";

const expression = "{key: app, operator: In, values: [db]}";
const term = `{topologyKey: kubernetes.io/hostname, labelSelector: {matchExpressions: [${expression}]}}`;
const http = "httpGet: {port: http, httpHeaders: [{name: Host, value: shop}]}";
const downward = `downwardAPI: {items: [{path: labels, fieldRef: {fieldPath: metadata.labels}},
  {path: cpu, resourceFieldRef: {containerName: main, resource: limits.cpu}}]}`;
const volumes = {
  tmp: "emptyDir: {}",
  logs: "hostPath: {path: /var/log}",
  data: "persistentVolumeClaim: {claimName: data}",
  conf: "configMap: {name: conf}",
  login: "secret: {secretName: login, items: [{key: password, path: password}]}",
  info: downward,
  all: `projected: {sources: [{configMap: {name: conf}}, {secret: {name: login}}, {serviceAccountToken: {path: token}}, {${downward}}]}`,
};

export const shop: readonly KubernetesObject[] = [
  workload({
    annotations: "b: two, a: one",
    container: `ports: [{name: http, containerPort: 8080}, {containerPort: 9000, hostPort: 9000}],
      resources: {limits: {cpu: 0.5, memory: 1024Mi}},
      envFrom: [{configMapRef: {name: conf}}, {secretRef: {name: login}}],
      env: [{name: A, value: "$(password)!"}, {name: B, valueFrom: {secretKeyRef: {name: login, key: user}}},
        {name: C, valueFrom: {configMapKeyRef: {name: conf, key: color}}}],
      readinessProbe: {${http}}, livenessProbe: {grpc: {port: 9000}}, lifecycle: {preStop: {${http}}},
      volumeMounts: [${Object.keys(volumes).map((name) => `{name: ${name}, mountPath: /${name}}`)}]`,
    pod: `imagePullSecrets: [{name: registry}], volumes: [${Object.entries(volumes).map(([name, source]) => `{name: ${name}, ${source}}`)}],
      nodeSelector: {disk: ssd, rack: a}, tolerations: [{key: gpu}], dnsConfig: {options: [{name: edns0}]},
      hostAliases: [{ip: 192.0.2.1, hostnames: [old]}],
      securityContext: {sysctls: [{name: net.core.somaxconn, value: "99"}]},
      affinity: {podAntiAffinity: {preferredDuringSchedulingIgnoredDuringExecution: [{weight: 1, podAffinityTerm: ${term}}]},
        nodeAffinity: {preferredDuringSchedulingIgnoredDuringExecution: [{weight: 2, preference: {matchExpressions: [${expression}]}}]}}`,
  }),
  workload({ kind: "StatefulSet", name: "db", spec: "serviceName: db" }),
  workload({
    kind: "Pod",
    name: "debug",
    container: "resources: {limits: {cpu: 1, ephemeral-storage: 1Gi}}, ports: [{containerPort: 81}]",
    pod: "hostNetwork: true",
  }),
  ...["DaemonSet", "ReplicaSet", "ReplicationController", "Job", "CronJob"].map((kind) =>
    workload({ kind, name: kind.toLowerCase() }),
  ),
  service("type: LoadBalancer"),
  service("clusterIP: None", "db"),
  claim(),
  object("ServiceAccount", "default", "automountServiceAccountToken: true"),
  object("ConfigMap", "conf", "data: {size: large, color: red}"),
  object("Secret", "login", "stringData: {user: ann, password: hunter2}"),
  object(
    "Ingress",
    "web",
    `spec: {tls: [{hosts: [shop.example]}], rules: [{host: shop.example, http: {paths: [
    {path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}}]}`,
  ),
  object(
    "Gateway",
    "web",
    `spec: {gatewayClassName: muster, listeners: [
    {name: https, port: 443, protocol: HTTPS, tls: {certificateRefs: [{name: tls}]}}]}`,
  ),
  object(
    "HTTPRoute",
    "web",
    `spec: {parentRefs: [{name: web}], hostnames: [www.example], rules: [{backendRefs: [{name: web, port: 80}]},
    {filters: [{type: RequestRedirect, requestRedirect: {scheme: https}}]}]}`,
  ),
  object(
    "NetworkPolicy",
    "db",
    `spec: {podSelector: {matchLabels: {app: db}}, egress: [{}],
    ingress: [{from: [{podSelector: {matchLabels: {app: web}}}], ports: [{port: 5432}]}]}`,
  ),
  object("PodDisruptionBudget", "web", "spec: {minAvailable: 1, selector: {matchLabels: {app: web}}}"),
  object(
    "HorizontalPodAutoscaler",
    "web",
    "spec: {maxReplicas: 4, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}}",
  ),
];
