/** Checks the targets and the samples of Prometheus. */
import assert from "node:assert/strict";
import { eventually, type Cluster } from "./cluster.ts";
import { upgradeTag } from "./images.ts";

interface Target {
  readonly discoveredLabels: Readonly<Record<string, string>>;
  readonly scrapeUrl?: string;
  readonly health?: string;
  readonly lastError?: string;
}

interface Series {
  readonly metric: Readonly<Record<string, string>>;
  readonly values: readonly (readonly [number, string])[];
}

export async function askPrometheus<T>(cluster: Cluster, path: string): Promise<T> {
  return (await cluster.get<{ data: T }>(`http://prometheus-server/api/v1/${path}`)).data;
}

/** Runs node exporters with the annotations that the chart's job `kubernetes-pods` looks for. */
export async function runExporters(cluster: Cluster, namespace: string, replicas: number): Promise<void> {
  await cluster.api.kubectl(
    `apply -n ${namespace} -f -`,
    `apiVersion: apps/v1
kind: Deployment
metadata: {name: exporter}
spec:
  replicas: ${replicas}
  selector: {matchLabels: {app: exporter}}
  template:
    metadata:
      labels: {app: exporter}
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "9100"}
    spec:
      containers:
        - name: exporter
          image: quay.io/prometheus/node-exporter:${upgradeTag}
          args: [--collector.disable-defaults]`,
  );
  await cluster.api.kubectl(`rollout status -n ${namespace} deployment/exporter --timeout=5m`);
}

function podsAmong(targets: readonly Target[]): ReadonlySet<string> {
  return new Set(
    targets
      .map(({ discoveredLabels }) => discoveredLabels)
      .filter((labels) => labels["job"] === "kubernetes-pods")
      .map((labels) => `${labels["__meta_kubernetes_pod_name"]} ${labels["__meta_kubernetes_pod_ip"]}`),
  );
}

/** Adds an exporter. Prometheus must list exactly the pods of its namespace, and scrape each annotated one. */
export async function checkDiscovery(cluster: Cluster): Promise<void> {
  const before = await cluster.api.kubectl("get deployment exporter -o jsonpath={.spec.replicas}");
  const exporters = Number(before) + 1;
  await runExporters(cluster, "default", exporters);
  await eventually("Prometheus has found all pods, and all targets are up", async () => {
    const { activeTargets, droppedTargets } = await askPrometheus<
      Record<"activeTargets" | "droppedTargets", readonly Target[]>
    >(cluster, "targets");
    for (const { scrapeUrl, health, lastError } of activeTargets)
      assert(health === "up", `${scrapeUrl} is ${health}: ${lastError}`);
    assert.equal(podsAmong(activeTargets).size, exporters);
    const pods = (await cluster.pods()).map(({ metadata, status }) => `${metadata?.name} ${status?.podIP}`);
    assert.deepEqual(podsAmong([...activeTargets, ...droppedTargets]), new Set(pods));
    console.log(`  Prometheus lists all ${pods.length} pods, and its ${activeTargets.length} targets are up`);
  });
}

/** Checks that the metric `up` still has the `earlier` samples, and returns all its samples. */
export async function checkSamples(
  cluster: Cluster,
  earlier: ReadonlySet<string>,
): Promise<ReadonlySet<string>> {
  const { result } = await askPrometheus<{ result: readonly Series[] }>(cluster, "query?query=up[1d]");
  const samples = new Set(
    result.flatMap(({ metric, values }) => values.map((value) => JSON.stringify([metric, value]))),
  );
  const lost = earlier.difference(samples).size;
  assert(lost === 0, `Prometheus lost ${lost} of ${earlier.size} samples`);
  assert(samples.size > earlier.size, "Prometheus has no new samples");
  console.log(`  Prometheus has ${samples.size} samples, including all ${earlier.size} earlier ones`);
  return samples;
}
