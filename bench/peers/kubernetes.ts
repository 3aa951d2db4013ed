/** Kubernetes: three control plane nodes with stacked etcd that also run pods, on the machine's network. */
import { generateKeyPairSync } from "node:crypto";
import type { Cluster, Machine } from "./cluster.ts";
import { type Driver, image, jsonClient } from "./driver.ts";
import { registry } from "./large-image.ts";

interface KubernetesNode {
  readonly spec: { readonly taints?: unknown };
  readonly status: { readonly conditions: readonly { readonly type: string; readonly status: string }[] };
}

const controllerFlags = [
  ...[
    "--leader-elect-lease-duration=8s",
    "--leader-elect-renew-deadline=7s",
    "--leader-elect-retry-period=1s",
  ],
  ...["--kube-api-qps=200", "--kube-api-burst=400"],
];
const tunedFlags: Readonly<Record<string, readonly string[]>> = {
  "kube-apiserver": [
    "--default-not-ready-toleration-seconds=0",
    "--default-unreachable-toleration-seconds=0",
  ],
  "kube-controller-manager": [
    ...controllerFlags,
    "--node-monitor-period=1s",
    "--node-monitor-grace-period=6s",
  ],
  "kube-scheduler": controllerFlags,
};
/** The kubelet renews its lease after a quarter of this time. */
const tunedKubelet = { nodeLeaseDurationSeconds: 4 };

const token = crypto.randomUUID();
const deployments = "/apis/apps/v1/namespaces/default/deployments";
const leases = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases";

export const kubernetes: Driver = {
  programs: ["etcd", ...Object.keys(tunedFlags), "kubelet", "containerd", "ctr", "runc", "socat"],
  async start(cluster, { isTuned, archive }) {
    const { first, machines } = cluster;
    // A controller exits when it loses its lease, and relies on a restart.
    const start = (machine: Machine, program: string, flags: readonly string[]): void =>
      cluster.start(machine, [program, ...flags, ...(isTuned ? (tunedFlags[program] ?? []) : [])], {
        restarts: true,
      });
    const apiOf = (machine: Machine) =>
      jsonClient(cluster.relay(machine, 6443), "https://kubernetes", { Authorization: `Bearer ${token}` });
    const { privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
    const key = cluster.write(first, "accounts.key", privateKey.export({ type: "sec1", format: "pem" }));
    const tokens = cluster.write(first, "tokens", `${token},admin,admin,system:masters\n`);

    for (const machine of machines) {
      const { name, disk, address } = machine;
      start(machine, "etcd", [
        ...[`--name=${name}`, `--data-dir=${disk}/etcd`, `--listen-peer-urls=http://${address}:2380`],
        `--initial-advertise-peer-urls=http://${address}:2380`,
        `--initial-cluster=${machines.map((one) => `${one.name}=http://${one.address}:2380`).join(",")}`,
      ]);
      start(machine, "containerd", containerdFlags(cluster, machine));
      start(machine, "kube-apiserver", [
        ...[
          "--etcd-servers=http://127.0.0.1:2379",
          `--advertise-address=${address}`,
          `--cert-dir=${disk}/certs`,
        ],
        ...[`--service-account-key-file=${key}`, `--service-account-signing-key-file=${key}`],
        ...["--service-account-issuer=bench", "--disable-admission-plugins=ServiceAccount"],
        ...[`--token-auth-file=${tokens}`, "--service-cluster-ip-range=10.78.0.0/24"],
      ]);
    }
    const api = apiOf(first);
    for (const machine of machines) {
      const [own, load] = [
        machine === first ? api : apiOf(machine),
        ["ctr", "-n", "k8s.io", "images", "import", archive],
      ];
      await cluster.until("the image is loaded", () => cluster.run(machine, load));
      await cluster.until("the API server responds", () => own("GET", "/api/v1/namespaces/default"));
      const client = kubeconfigFlag(cluster, machine);
      start(machine, "kube-controller-manager", [
        client,
        "--secure-port=0",
        "--flex-volume-plugin-dir=/run/flex",
      ]);
      start(machine, "kube-scheduler", [client, "--secure-port=0"]);
      start(machine, "kubelet", [client, ...kubeletFlags(cluster, machine, isTuned)]);
    }
    await cluster.until("all nodes are ready", async () => {
      const { items } = await api<{ items: KubernetesNode[] }>("GET", "/api/v1/nodes");
      return items.filter(isReady).length === machines.length;
    });

    return {
      deploy({ name, replicas, args, pulledImage }) {
        const containers = [
          {
            name: "main",
            image: pulledImage ?? image,
            imagePullPolicy: "IfNotPresent",
            command: ["/bin/busybox", ...args],
          },
        ];
        const template = {
          metadata: { labels: { name } },
          spec: { containers, hostNetwork: true, dnsPolicy: "Default", terminationGracePeriodSeconds: 1 },
        };
        const spec = { replicas, selector: { matchLabels: { name } }, template };
        return api("POST", deployments, { metadata: { name }, spec });
      },
      async cordon(machine, isCordoned) {
        const node = await api<KubernetesNode>("GET", `/api/v1/nodes/${machine}`);
        const spec = { ...node.spec, unschedulable: isCordoned };
        return api("PUT", `/api/v1/nodes/${machine}`, { ...node, spec });
      },
      remove: ({ name }) => api("DELETE", `${deployments}/${name}`),
      async leader() {
        const lease = await api<{ spec: { holderIdentity: string } }>(
          "GET",
          `${leases}/kube-controller-manager`,
        );
        return lease.spec.holderIdentity.split("_")[0];
      },
    };
  },
};

function isReady({ spec, status }: KubernetesNode): boolean {
  return (
    spec.taints === undefined &&
    status.conditions.some((one) => one.type === "Ready" && one.status === "True")
  );
}

function containerdFlags(cluster: Cluster, machine: Machine): string[] {
  // A node is not ready without a CNI configuration, although no pod uses it.
  cluster.write(machine, "cni.conf", { cniVersion: "0.3.1", name: "lo", type: "loopback" });
  const config = `version = 2
    root = "${machine.disk}/containerd"
    [plugins."io.containerd.grpc.v1.cri"]
    sandbox_image = "${image}"
    restrict_oom_score_adj = true
    registry.mirrors."${registry}".endpoint = ["http://${registry}"]
    cni = { conf_dir = "${machine.disk}" }`;
  return ["--config", cluster.write(machine, "containerd.toml", config)];
}

function kubeconfigFlag(cluster: Cluster, machine: Machine): string {
  const server = `https://${machine.address}:6443`;
  const path = cluster.write(machine, "kubeconfig", {
    clusters: [{ name: "bench", cluster: { server, "insecure-skip-tls-verify": true } }],
    users: [{ name: "bench", user: { token } }],
    contexts: [{ name: "bench", context: { cluster: "bench", user: "bench" } }],
    "current-context": "bench",
  });
  return `--kubeconfig=${path}`;
}

function kubeletFlags(cluster: Cluster, machine: Machine, isTuned: boolean): string[] {
  const path = cluster.write(machine, "kubelet.yaml", {
    apiVersion: "kubelet.config.k8s.io/v1beta1",
    kind: "KubeletConfiguration",
    containerRuntimeEndpoint: "unix:///run/containerd/containerd.sock",
    volumePluginDir: "/run/flex",
    maxPods: 250,
    cgroupsPerQOS: false,
    enforceNodeAllocatable: [],
    makeIPTablesUtilChains: false,
    // Swap or a nearly full disk on the real machine must not stop the kubelet.
    failSwapOn: false,
    imageGCHighThresholdPercent: 100,
    evictionHard: { "nodefs.available": "0%" },
    ...(isTuned ? tunedKubelet : {}),
  });
  return [`--config=${path}`, `--root-dir=${machine.disk}/kubelet`, `--node-ip=${machine.address}`];
}
