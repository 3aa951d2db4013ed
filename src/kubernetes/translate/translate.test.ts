import { expect, spyOn, test } from "bun:test";
import { templateHashOf } from "../../wire/encoding/digest.ts";
import { formatKey, keyOf, type KubernetesObject } from "../object.ts";
import { withDefaults } from "../schema/defaults.ts";
import { Field } from "./field.ts";
import { kindLabel } from "./names.ts";
import { object, placesOf, service, specOf, validated, workload, type Parts } from "./testing/objects.ts";
import { shop } from "./testing/shop.ts";
import { httpRoute } from "./testing/routes.ts";
import { translate } from "./translate.ts";

const whole = translate({ objects: shop });

test("each workload kind gives a spec with its kind as a label", () => {
  expect(placesOf("error", ...shop)).toEqual([]);
  expect(whole.workloads).toHaveLength(8);
  for (const { key, spec, missing } of whole.workloads)
    expect([spec.template.labels[kindLabel], missing]).toEqual([key.kind, []]);
});

test("defaults, the order of objects and the order of keys have no effect", () => {
  const reversed = (_key: string, value: unknown): unknown =>
    typeof value === "object" && value !== null && !Array.isArray(value)
      ? Object.fromEntries(Object.entries(value).reverse())
      : value;
  const objects = shop
    .toReversed()
    .map((one) => validated(JSON.parse(JSON.stringify(withDefaults(one), reversed))));
  expect(JSON.stringify(translate({ objects }))).toBe(JSON.stringify(whole));
});

test.each(shop.map((one) => [formatKey(keyOf(one)), one] as const))(
  "adding or deleting %s covers every spec that it changes",
  (_name, one) => {
    // Only the reconciliation updates the variables of a Service that a pod does not mention, and a kept template has none.
    const keptSpecs = whole.workloads.map(
      ({ spec }) => [spec.name, { spec, isUnversioned: false, runsOnce: true, hasOldValues: false }] as const,
    );
    const compatibility = { kept: new Map(one.kind === "Service" ? keptSpecs : []), isStored: () => false };
    const others = shop.filter((other) => other !== one);
    const all = translate({ objects: shop, compatibility });
    const without = translate({ objects: others, compatibility });
    for (const [before, after, objects] of [
      [without, all, shop],
      [all, without, others],
    ] as const) {
      const { workloads } = translate({ objects, compatibility, changed: [one] });
      const merged = new Map([...before.workloads, ...workloads].map((each) => [each.key.name, each]));
      expect(after.workloads.map(({ key }) => merged.get(key.name))).toEqual([...after.workloads]);
    }
  },
);

test("a change covers no unrelated workload, even an invalid one", () => {
  const changed = [service()];
  const objects = [...changed, workload(), workload({ name: "broken", container: "image: NO" })];
  expect(translate({ objects, changed })).toMatchObject({
    workloads: [{ key: { name: "web" } }],
    diagnostics: [],
  });
});

test("the work grows linearly with the number of objects", () => {
  const readsFor = (count: number): number => {
    const objects = Array.from({ length: count }, (_, at) => `app-${at}`).flatMap((name) => [
      workload({ name }),
      service("", name),
      object("NetworkPolicy", name, `spec: {podSelector: {matchLabels: {app: ${name}}}}`),
    ]);
    const get = spyOn(Field.prototype, "get");
    translate({ objects, changed: objects });
    const reads = get.mock.calls.length;
    get.mockRestore();
    return reads;
  };
  expect(readsFor(50)).toBeLessThanOrEqual(10 * readsFor(5));
});

test("defaults and empty values give no diagnostics", () => {
  const pod =
    'shareProcessNamespace: false, priorityClassName: "", runtimeClassName: "", imagePullSecrets: [], affinity: {podAffinity: {}}';
  const container = "securityContext: {seLinuxOptions: {}}, lifecycle: {}, resources: {}, args: []";
  for (const kind of ["Deployment", "StatefulSet", "DaemonSet", "Pod", "Job"])
    expect(
      translate({ objects: [workload({ kind, pod, container }), service("clusterIP: None, ports: []")] })
        .diagnostics,
    ).toEqual([]);
});

test.each<[Parts, object]>([
  [
    { spec: "replicas: 3, minReadySeconds: 5" },
    { replicas: 3, update: { onFailure: "wait", watchMs: 5_000, readyWithinMs: 600_000 } },
  ],
  [{ spec: "strategy: {type: Recreate}" }, { update: { strategy: "recreate" } }],
  [{ spec: "strategy: {rollingUpdate: {maxUnavailable: 1}}" }, { update: { order: "stop-first" } }],
  [{ kind: "ReplicaSet" }, { update: { strategy: "manual" } }],
  [{ kind: "DaemonSet", spec: "updateStrategy: {type: OnDelete}" }, { update: { strategy: "manual" } }],
  [
    {
      kind: "StatefulSet",
      spec: "podManagementPolicy: Parallel, updateStrategy: {rollingUpdate: {partition: 1}}",
    },
    { ordinals: "stable", update: { partition: 1 } },
  ],
  [
    { spec: "strategy: {rollingUpdate: {maxSurge: 0, maxUnavailable: 2}}" },
    { update: { order: "stop-first", maxUnavailable: 2 } },
  ],
  [
    { spec: "replicas: 6, strategy: {rollingUpdate: {maxSurge: 50%, maxUnavailable: 0}}" },
    { update: { order: "start-first", parallel: 3 } },
  ],
  [
    { kind: "StatefulSet", spec: "serviceName: peers" },
    { ordinals: "ordered", update: { maxUnavailable: 1 }, template: { subdomain: "peers" } },
  ],
  [
    { kind: "DaemonSet" },
    { place: { everywhere: true, tolerate: ["node:cordoned"] }, update: { order: "stop-first" } },
  ],
  [
    { kind: "Pod", pod: "restartPolicy: OnFailure" },
    { template: { hostname: "web", restart: "on-failure" } },
  ],
  [
    { kind: "Job", spec: "parallelism: 3, backoffLimit: 0, activeDeadlineSeconds: 9" },
    { job: { tries: 1, completions: 3, parallel: 3, deadlineMs: 9_000 } },
  ],
  [
    { kind: "Job", spec: "backoffLimit: 1000, suspend: true" },
    { replicas: 1, job: { paused: true, tries: 100 } },
  ],
  [
    { kind: "CronJob", spec: 'schedule: "0 1 ? * MON", concurrencyPolicy: Forbid' },
    { job: { schedule: "0 1 * * MON", overlap: "skip", tries: 7 } },
  ],
])("the workload %j gives %j", (parts, expected) => {
  expect(specOf(workload(parts))).toMatchObject(expected);
});

test("an update of a paused Deployment starts paused", () => {
  expect(translate({ objects: [workload({ spec: "paused: true" })] }).workloads).toMatchObject([
    { isPaused: true },
  ]);
});

test("a pod annotation changes the template of a Deployment, but not of a Pod", () => {
  const hash = (kind: string, annotations = ""): string =>
    templateHashOf(specOf(workload({ kind, annotations })).template);
  expect(hash("Deployment", "checksum: a")).not.toBe(hash("Deployment"));
  expect(hash("Pod", "checksum: a")).toBe(hash("Pod"));
});

test("a workload's name must be a unique DNS label", () => {
  expect(placesOf("error", workload({ name: "a.b" }))).toEqual(["deployment/a.b metadata.name"]);
  expect(placesOf("error", workload(), workload({ kind: "Job" }))).toEqual([
    "deployment/web metadata.name",
    "job/web metadata.name",
  ]);
});

test("an autoscaler scales by CPU, and is refused without a CPU target", () => {
  const autoscaler = (name: string): KubernetesObject =>
    object(
      "HorizontalPodAutoscaler",
      "web",
      `spec: {minReplicas: 2, maxReplicas: 5, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web},
      metrics: [{type: Resource, resource: {name: ${name}, target: {type: Utilization, averageUtilization: 60}}}]}`,
    );
  const web = workload({ spec: "replicas: 3", container: "resources: {requests: {cpu: 100m}}" });
  expect(specOf(web, autoscaler("cpu")).scale).toEqual({ min: 2, max: 5, cpuPercent: 60 });
  expect(specOf(web, autoscaler("memory")).replicas).toBe(2);
  expect(placesOf("error", web, autoscaler("memory"))).toEqual([
    "horizontalpodautoscaler/web spec.metrics[0]",
  ]);
  expect(specOf(workload(), autoscaler("cpu")).replicas).toBe(2);
});

test("a workload whose service account has a role gets a note", () => {
  const binding = object(
    "RoleBinding",
    "web",
    "subjects: [{kind: ServiceAccount, name: robot}], roleRef: {kind: Role, name: reader}",
  );
  expect(placesOf("note", workload({ kind: "Pod", pod: "serviceAccountName: robot" }), binding)).toContain(
    "pod/web spec.serviceAccountName",
  );
});

test("too many routes for one workload are reported as hosts times paths", () => {
  const sixteen = (item: (index: number) => string) =>
    Array.from({ length: 16 }, (_, index) => item(index)).join();
  const route = httpRoute(
    sixteen((index) => `{matches: [{path: {value: /p${index}}}], backendRefs: [{name: web, port: 80}]}`),
    `parentRefs: [{name: edge}], hostnames: [${sixteen((index) => `h${index}.test`)}]`,
  );
  const backend = "{service: {name: web, port: {number: 80}}}";
  const paths = sixteen((index) => `{path: /p${index}, pathType: Prefix, backend: ${backend}}`);
  const rules = sixteen((index) => `{host: h${index}.test, http: {paths: [${paths}]}}`);
  for (const routes of [route, object("Ingress", "web", `spec: {rules: [${rules}]}`)])
    expect(translate({ objects: [workload(), service(), routes] }).diagnostics).toMatchObject([
      {
        severity: "error",
        message: expect.stringContaining("16 hosts times 16 paths give one workload 256"),
      },
    ]);
});

test("the bindings of an account are read a fixed number of times, however many workloads use it", () => {
  const readsWith = (count: number): number => {
    let reads = 0;
    const subjects = "subjects: [{kind: ServiceAccount, name: default}]";
    const binding = new Proxy(
      object(
        "RoleBinding",
        "b",
        `roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: r}, ${subjects}`,
      ),
      { get: (target, key) => ((reads += Number(key === "subjects")), Reflect.get(target, key)) },
    );
    const workloads = Array.from({ length: count }, (_, index) => workload({ name: `w${index}` }));
    translate({ objects: [...workloads, binding, object("Role", "r", "rules: []")] });
    return reads;
  };
  expect(readsWith(20)).toBe(readsWith(1));
});

test("a workload's annotation muster/watch-traffic sets update.watchTraffic, and must be true or false", () => {
  const web = workload();
  const translated = (value: string) =>
    translate({
      objects: [{ ...web, metadata: { ...web.metadata, annotations: { "muster/watch-traffic": value } } }],
    });
  expect(translated("false").workloads[0]?.spec.update?.watchTraffic).toBe(false);
  expect(translated("never").diagnostics).toMatchObject([
    { severity: "error", path: ["metadata", "annotations", "muster/watch-traffic"] },
  ]);
});
