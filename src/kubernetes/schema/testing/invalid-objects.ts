/** Objects that both Muster and kube-apiserver refuse, each with the end of its error's path. */
import type { KubernetesObject } from "../../object.ts";
import { deployment, manifest, service } from "./objects.ts";

/** A value that no message may contain. */
export const password = "86753091x";

const configMap = (fields: object): KubernetesObject => manifest("v1", "ConfigMap", fields);
const secret = (fields: object): KubernetesObject => manifest("v1", "Secret", fields);

export const invalidObjects: [path: string, object: KubernetesObject][] = [
  ["metadata.name", configMap({ metadata: {} })],
  ["metadata.name", configMap({ metadata: { name: "Web" } })],
  ["metadata.name", { ...service(), metadata: { name: "1web" } }],
  ["labels.a", configMap({ metadata: { name: "web", labels: { a: "b c" } } })],
  ['labels["a/b/c"]', configMap({ metadata: { name: "web", labels: { "a/b/c": "d" } } })],
  ["annotations", configMap({ metadata: { name: "web", annotations: { a: "x".repeat(2 ** 18) } } })],
  ["data.a", configMap({ data: { a: true } })],
  ['data["..a"]', configMap({ data: { "..a": "" } })],
  ["binaryData.a", configMap({ data: { a: "" }, binaryData: { a: "" } })],
  ["data.a", secret({ data: { a: password } })],
  ['stringData["a/b"]', secret({ stringData: { "a/b": password } })],
  ["data", secret({ stringData: { a: "x".repeat(2 ** 20 + 1) } })],
  ['data["tls.key"]', secret({ type: "kubernetes.io/tls", data: { "tls.crt": "" } })],
  ["replicas", deployment({}, {}, { replicas: "2" })],
  ["replicas", deployment({}, {}, { replicas: -1 })],
  ["replicas", deployment({}, {}, { replicas: 2 ** 31 })],
  ["selector", deployment({}, {}, { selector: null })],
  ["selector", deployment({}, {}, { selector: {} })],
  ["selector", deployment({}, {}, { selector: { matchLabels: { app: "other" } } })],
  [
    "selector",
    deployment({}, {}, { selector: { matchExpressions: [{ key: "app", operator: "DoesNotExist" }] } }),
  ],
  ["rollingUpdate", deployment({}, {}, { strategy: { type: "Recreate", rollingUpdate: {} } })],
  [
    "maxUnavailable",
    deployment({}, {}, { strategy: { rollingUpdate: { maxSurge: 0, maxUnavailable: "0%" } } }),
  ],
  ["containers", deployment({}, { containers: [] })],
  ["restartPolicy", deployment({}, { restartPolicy: "Never" })],
  ["initContainers[0].name", deployment({}, { initContainers: [{ name: "web", image: "web" }] })],
  [
    "defaultMode",
    deployment({}, { volumes: [{ name: "a", secret: { secretName: "a", defaultMode: 755 } }] }),
  ],
  ["operator", deployment({}, { tolerations: [{ effect: "NoSchedule" }] })],
  ["ip", deployment({}, { hostAliases: [{ ip: "db" }] })],
  [
    "allowPrivilegeEscalation",
    deployment({ securityContext: { privileged: true, allowPrivilegeEscalation: false } }),
  ],
  ["image", deployment({ image: "" })],
  ["imagePullPolicy", deployment({ imagePullPolicy: "always" })],
  ["args", deployment({ args: password })],
  ["env[0].value", deployment({ env: [{ name: "A", value: [password] }] })],
  ["env[0].name", deployment({ env: [{ name: `A=${password}` }] })],
  ["limits.memory", deployment({ resources: { limits: { memory: "1GB" } } })],
  ["requests.memory", deployment({ resources: { limits: { memory: "1G" }, requests: { memory: "1Gi" } } })],
  ["readinessProbe", deployment({ readinessProbe: { periodSeconds: 1 } })],
  ["volumeMounts[0].name", deployment({ volumeMounts: [{ name: "a", mountPath: "/a" }] })],
  [
    "subPath",
    deployment(
      { volumeMounts: [{ name: "a", mountPath: "/a", subPath: "../b" }] },
      { volumes: [{ name: "a" }] },
    ),
  ],
  ["ports", service([])],
  ["ports[0].targetPort", service([{ port: 80, targetPort: "80" }])],
  ["ports[1].name", service([{ name: "a", port: 80 }, { port: 81 }])],
  [
    "ports[1].port",
    service([
      { name: "a", port: 80 },
      { name: "b", port: 80, protocol: "TCP" },
    ]),
  ],
  ["from[0]", manifest("networking.k8s.io/v1", "NetworkPolicy", { spec: { ingress: [{ from: [{}] }] } })],
];
