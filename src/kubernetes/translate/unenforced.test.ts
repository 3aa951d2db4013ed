import { expect, test } from "bun:test";
import { tolerates } from "../../model/scheduling/constraints.ts";
import { claim, object, placesOf, service, specOf, workload } from "./testing/objects.ts";

const policy = (name: string, rules: string) =>
  object("NetworkPolicy", name, `spec: {podSelector: {}, policyTypes: [Egress], egress: [${rules}]}`);

test("egress rules are refused unless another policy allows all outgoing connections", () => {
  const limited = [workload(), policy("dns", "{ports: [{port: 53}]}")];
  expect(placesOf("error", ...limited)).toEqual([
    "networkpolicy/dns spec.egress",
    "deployment/web metadata.name",
  ]);
  expect(placesOf("error", workload(), policy("pods", "{to: [{podSelector: {}}]}"))).toHaveLength(2);
  for (const rule of ["{}", "{to: [{ipBlock: {cidr: 0.0.0.0/0}}]}"])
    expect(placesOf("error", ...limited, policy("open", rule))).toEqual([]);
});

test("a container is refused if it relies on the default of a LimitRange", () => {
  const range = object("LimitRange", "small", "spec: {limits: [{type: Container, default: {memory: 1Gi}}]}");
  expect(placesOf("error", workload(), range)).toContain("deployment/web metadata.name");
  expect(placesOf("error", workload({ container: "resources: {limits: {memory: 1Gi}}" }), range)).toEqual([]);
});

test("a required spread over an unknown topology is refused, and a preferred one is not", () => {
  const errors = (mode: string) =>
    placesOf(
      "error",
      workload({
        kind: "DaemonSet",
        pod: `topologySpreadConstraints: [{maxSkew: 1, topologyKey: rack, whenUnsatisfiable: ${mode}}]`,
      }),
    );
  expect([errors("DoNotSchedule").length, errors("ScheduleAnyway").length]).toEqual([1, 0]);
});

test("a toleration without a key tolerates the taints that users set", () => {
  const { place } = specOf(workload({ kind: "DaemonSet", pod: "tolerations: [{operator: Exists}]" }));
  expect([tolerates(place, "gpu"), tolerates(place, "no-overlay")]).toEqual([true, false]);
});

const ingress = (annotation: string) =>
  object("Ingress", "web", "spec: {defaultBackend: {service: {name: web, port: {number: 80}}}}", annotation);

test.each([
  [
    "default requests",
    [
      workload(),
      object("LimitRange", "small", "spec: {limits: [{type: Container, defaultRequest: {cpu: 10m}}]}"),
    ],
  ],
  [
    "the spread of one pod",
    [
      workload({
        pod: "topologySpreadConstraints: [{maxSkew: 1, topologyKey: rack, whenUnsatisfiable: DoNotSchedule}]",
      }),
    ],
  ],
  [
    "one pod's anti-affinity to itself",
    [
      workload({
        pod: "affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: rack, labelSelector: {matchLabels: {app: web}}}]}}",
      }),
    ],
  ],
  [
    "a load balancer on the nodes' network",
    [
      object(
        "Service",
        "web",
        "spec: {type: LoadBalancer, loadBalancerClass: metallb.io/metallb, ports: [{port: 80}]}",
      ),
    ],
  ],
  [
    "an Ingress that is also public",
    [ingress('traefik.ingress.kubernetes.io/router.entrypoints: "internal,websecure"')],
  ],
])("ignoring %s is harmless, so it is accepted", (_name, objects) => {
  expect(placesOf("error", ...objects)).toEqual([]);
});

test("a DaemonSet's maxSurge is refused only if clients depend on their node's pod", () => {
  const spec = "updateStrategy: {rollingUpdate: {maxSurge: 10%, maxUnavailable: 0}}";
  const [surging, local] = [workload({ kind: "DaemonSet", spec }), service("internalTrafficPolicy: Local")];
  expect(placesOf("error", surging, local)).toHaveLength(2);
  expect(placesOf("error", surging, service())).toEqual([]);
  expect(placesOf("error", workload({ kind: "DaemonSet" }), local)).toEqual([]);
});

test("a budget is refused if a drain would stop its several pods together with their claim", () => {
  const errors = (replicas: number, minAvailable: number) =>
    placesOf(
      "error",
      workload({
        spec: `replicas: ${replicas}`,
        pod: "volumes: [{name: v, persistentVolumeClaim: {claimName: data}}]",
        container: "volumeMounts: [{name: v, mountPath: /v}]",
      }),
      claim("storageClassName: replicated"),
      object("PodDisruptionBudget", "web", { spec: { minAvailable, selector: {} } }),
    ).length;
  expect([errors(2, 1), errors(2, 0), errors(1, 1)]).toEqual([2, 0, 0]);
});

test("a required term whose namespaceSelector omits the pod's namespace is refused", () => {
  const errors = (labels: string) =>
    placesOf(
      "error",
      workload({
        pod: `affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: db}}, namespaceSelector: {matchLabels: {${labels}}}}]}}`,
      }),
    ).length;
  expect(["team: other", "kubernetes.io/metadata.name: shop", ""].map(errors)).toEqual([1, 0, 0]);
});

test("an empty subPathExpr is refused, but one that waits for its ConfigMap is not", () => {
  const errors = (value: string) =>
    placesOf(
      "error",
      workload({
        pod: "volumes: [{name: v, emptyDir: {}}]",
        container: `env: [{name: A, ${value}}], volumeMounts: [{name: v, mountPath: /v, subPathExpr: "$(A)"}]`,
      }),
    ).length;
  expect(['value: ""', "valueFrom: {configMapKeyRef: {name: later, key: a}}"].map(errors)).toEqual([1, 0]);
});

test("finalizers and owner references without an effect get a note", () => {
  const metadata =
    "metadata: {name: a, finalizers: [example.org/keep], ownerReferences: [{apiVersion: v1, kind: Pod, name: b, uid: c}]}";
  expect(placesOf("note", object("ConfigMap", "a", metadata))).toEqual([
    "configmap/a metadata.finalizers",
    "configmap/a metadata.ownerReferences",
  ]);
});
