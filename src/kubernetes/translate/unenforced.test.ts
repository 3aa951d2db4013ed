import { expect, test } from "bun:test";
import { tolerates } from "../../model/scheduling/constraints.ts";
import { object, placesOf, specOf, workload } from "./testing/objects.ts";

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
])("ignoring %s is harmless, so it is accepted as in 0.3.0", (_name, objects) => {
  expect(placesOf("error", ...objects)).toEqual([]);
});
