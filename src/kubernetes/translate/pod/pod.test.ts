import { expect, test } from "bun:test";
import { containerOf, placesOf, specOf, workload, type Parts } from "../testing/objects.ts";

const required = "requiredDuringSchedulingIgnoredDuringExecution";
const nodes = (...expressions: string[]): string =>
  `affinity: {nodeAffinity: {${required}: {nodeSelectorTerms: [${expressions.map((one) => `{matchExpressions: [{${one}}]}`)}]}}}`;
const pods = (affinity: string, app: string): string =>
  `affinity: {${affinity}: {${required}: [{topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: ${app}}}}]}}`;
const sidecar = "{name: proxy, image: proxy, restartPolicy: Always}";

test.each<[Parts, object]>([
  [{ container: "stdin: true, stdinOnce: true" }, { stdin: true, stdinOnce: true }],
  [
    { container: "lifecycle: {preStop: {sleep: {seconds: 5}}, postStart: {httpGet: {port: 80}}}" },
    { preStop: { kind: "sleep", durationMs: 5_000 }, postStart: { kind: "http" } },
  ],
  [{ pod: "securityContext: {runAsNonRoot: true, runAsGroup: 2}" }, { nonRoot: true, group: "2" }],
  [
    { pod: "securityContext: {runAsUser: 1, runAsGroup: 2, supplementalGroupsPolicy: Strict}" },
    { user: "1:2" },
  ],
  [
    {
      container:
        "startupProbe: {httpGet: {port: 80}, failureThreshold: 3000, terminationGracePeriodSeconds: 1}",
    },
    { probes: { startup: { action: { followRedirects: true }, periodMs: 30_000, stopTimeoutMs: 1_000 } } },
  ],
  [
    { container: "image: app, command: [a], args: [b, '']" },
    { pull: "always", entrypoint: ["a"], command: ["b", ""], allowNewPrivileges: true },
  ],
  [
    { container: "resources: {requests: {cpu: 100m, memory: 1Mi}}" },
    { resources: { cpuMillis: 0, memoryBytes: 0, reservedCpuMillis: 100, reservedMemoryBytes: 2 ** 20 } },
  ],
  [
    {
      pod: "securityContext: {runAsUser: 1, runAsGroup: 2, fsGroup: 3}",
      container: "securityContext: {runAsUser: 0}",
    },
    { user: "0", group: "2", groups: ["3"] },
  ],
  [
    { container: "securityContext: {privileged: true, capabilities: {drop: [ALL]}}" },
    { privileged: true, capabilities: { drop: [] } },
  ],
  [
    { container: "securityContext: {capabilities: {add: [CHOWN, KILL], drop: [all, KILL]}}" },
    { capabilities: { add: ["CHOWN"], drop: ["ALL", "KILL"] } },
  ],
  [
    { pod: "hostUsers: false, securityContext: {seccompProfile: {type: Unconfined}}" },
    { userNamespace: true, allSystemCalls: true },
  ],
  [
    {
      container:
        "ports: [{name: ui, containerPort: 81}], livenessProbe: {httpGet: {port: ui, path: a b}, timeoutSeconds: 20}",
    },
    { probes: { liveness: { action: { port: 81, path: "/a%20b" }, periodMs: 20_000 } } },
  ],
  [
    { container: "ports: [{containerPort: 81}, {containerPort: 81, hostPort: 8081, hostIP: 127.0.0.1}]" },
    { ports: [{ published: 8081, direct: true, local: true }] },
  ],
])("the pod %j gives the container %j", (parts, expected) => {
  expect(containerOf(parts)).toMatchObject(expected);
});

test.each<[Parts, object]>([
  [
    { pod: "hostNetwork: true, hostPID: true, hostIPC: true" },
    { networkMode: "host", pid: "host", ipc: "host", stopTimeoutMs: 30_000 },
  ],
  [{ pod: "terminationGracePeriodSeconds: 4800" }, { stopTimeoutMs: 4_800_000 }],
  [{ kind: "Pod", pod: "activeDeadlineSeconds: 5" }, { timeLimitMs: 5_000 }],
  [
    {
      pod: `resources: {limits: {cpu: 1, memory: 1Gi}, requests: {cpu: 300m}}, initContainers: [${sidecar}]`,
    },
    {
      containers: [
        { resources: { cpuMillis: 1_000, reservedCpuMillis: 300, memoryBytes: 2 ** 30 } },
        { resources: { cpuMillis: 1_000, reservedCpuMillis: 0, reservedMemoryBytes: 0 } },
      ],
    },
  ],
  [
    { pod: `initContainers: [${sidecar}, {name: setup, image: setup}, ${sidecar.replace("proxy", "logs")}]` },
    { stopTogether: true, containers: [{}, { startsBefore: "setup" }, { startsBefore: "main" }] },
  ],
  [{ pod: "runtimeClassName: gvisor" }, { runtime: "runsc" }],
  [{ pod: "runtimeClassName: vm" }, { runtime: "vm" }],
  [
    { kind: "Job", pod: `initContainers: [{name: setup, image: setup}, ${sidecar}]` },
    { initContainers: [{ name: "setup" }], containers: [{ name: "main" }, { sidecar: true }] },
  ],
  [
    { annotations: 'prometheus.io/scrape: "true", prometheus.io/port: "91", prometheus.io/path: /stats' },
    { labels: { metrics: "91/stats" } },
  ],
  [
    { pod: 'hostAliases: [{ip: "::1", hostnames: [a]}], dnsConfig: {options: [{name: ndots, value: "2"}]}' },
    { extraHosts: ["a:::1"], resolvers: { options: ["ndots:2"] } },
  ],
])("the pod %j gives the template %j", (parts, expected) => {
  expect(specOf(workload(parts)).template).toMatchObject(expected);
});

test.each<[string, object]>([
  [
    "nodeSelector: {kubernetes.io/os: linux, kubernetes.io/hostname: n1, disk: ssd}",
    { on: ["disk=ssd", "node=n1"] },
  ],
  [nodes("key: kubernetes.io/arch, operator: In, values: [amd64, arm64, s390x]"), {}],
  [nodes("key: disk, operator: NotIn, values: [a, b]"), { on: ["disk!=a", "disk!=b"] }],
  [pods("podAntiAffinity", "web"), { perNode: 1 }],
  [pods("podAntiAffinity", "db"), { on: ["runs!=shop/db"] }],
  [pods("podAffinity", "db"), { on: ["runs=shop/db"] }],
  ["tolerations: [{key: gpu, operator: Exists}]", { tolerate: ["gpu"] }],
])("%s gives the placement %j", (pod, expected) => {
  expect(specOf(workload({ pod }), workload({ name: "db" })).place ?? {}).toEqual(expected);
});

test.each<[Parts, string]>([
  [{ container: "image: NO" }, "containers[0].image"],
  [{ container: "resources: {limits: {memory: 1Ki}}" }, "containers[0].resources.limits.memory"],
  [{ container: "env: [{name: A}, {name: 1B}]" }, "containers[0].env[1]"],
  [{ container: "env: [{name: constructor}]" }, "containers[0].env[0]"],
  [
    { container: "securityContext: {capabilities: {add: [KILL, FLY]}}" },
    "containers[0].securityContext.capabilities.add[1]",
  ],
  [
    { container: "readinessProbe: {tcpSocket: {port: absent}}" },
    "containers[0].readinessProbe.tcpSocket.port",
  ],
  [
    { container: "securityContext: {runAsNonRoot: true, runAsUser: 0}" },
    "containers[0].securityContext.runAsUser",
  ],
  [
    {
      container: "volumeMounts: [{name: a, mountPath: /z}, {name: a, mountPath: /proc}]",
      pod: "volumes: [{name: a}]",
    },
    "containers[0].volumeMounts[1]",
  ],
  [{ pod: "runtimeClassName: kata" }, "runtimeClassName"],
  [{ pod: "runtimeClassName: vm, hostNetwork: true" }, "hostNetwork"],
  [{ pod: 'securityContext: {sysctls: [{name: vm.swappiness, value: "1"}]}' }, "securityContext.sysctls[0]"],
  [{ pod: "initContainers: [{name: proxy, image: NO, restartPolicy: Always}]" }, "initContainers[0].image"],
  [{ pod: "shareProcessNamespace: true, hostPID: true" }, "shareProcessNamespace"],
  [{ pod: "shareProcessNamespace: true, runtimeClassName: gvisor" }, "shareProcessNamespace"],
  [{ pod: "shareProcessNamespace: true, hostUsers: false" }, "hostUsers"],
  [
    { container: "readinessProbe: {tcpSocket: {port: 1}, terminationGracePeriodSeconds: 1}" },
    "containers[0].readinessProbe",
  ],
  [
    { pod: nodes("key: a, operator: Exists", "key: b, operator: Exists") },
    `affinity.nodeAffinity.${required}.nodeSelectorTerms`,
  ],
  [{ pod: "nodeSelector: {kubernetes.io/os: windows}" }, 'nodeSelector["kubernetes.io/os"]'],
  [
    { container: "resources: {limits: {example.com/gpu: 1}}" },
    'containers[0].resources.limits["example.com/gpu"]',
  ],
])("the pod %j is refused at %s", (parts, path) => {
  expect(placesOf("error", workload(parts))).toEqual([`deployment/web spec.template.spec.${path}`]);
});

test("alternative terms for both architectures admit every node", () => {
  const terms = ["amd64", "s390x", "arm64"].map(
    (arch) => `key: kubernetes.io/arch, operator: In, values: [${arch}]`,
  );
  expect(specOf(workload({ pod: nodes(...terms) })).place).toBeUndefined();
});

test("an indexed Job with a subdomain is refused unless all its pods run together", () => {
  const job = workload({
    kind: "Job",
    spec: "completionMode: Indexed, completions: 2",
    pod: "subdomain: peers",
  });
  expect(placesOf("error", job)).toEqual(["job/web spec.template.spec.subdomain"]);
});
