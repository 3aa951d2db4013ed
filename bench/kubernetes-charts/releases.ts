/** Installs and upgrades the charts. This file has every value that differs from a chart's default. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { eventually, type Cluster } from "./cluster.ts";
import { pushImages, upgradeTag } from "./images.ts";
import { pagesOf, withOneMemberDown } from "./nats.ts";
import { askPrometheus } from "./prometheus.ts";

export const workloads = ["nats", "postgres", "prometheus-server"];

const values = {
  nats: "config.cluster.enabled=true,config.jetstream.enabled=true",
  postgres: "storage.className=replicated,storage.requestedSize=1Gi,settings.superuserPassword.value=example",
  prometheus: "kube-state-metrics.enabled=false",
};
const newSettings = {
  nats: "config.merge.max_connections=1000",
  prometheus: "server.global.scrape_interval=10s",
};
const newImages = {
  nats: `container.image.tag=${upgradeTag}`,
  postgres: `image.tag=${upgradeTag}`,
  prometheus: `server.image.tag=${upgradeTag}`,
};

function helm(
  cluster: Cluster,
  folder: string,
  command: string,
  charts: Partial<typeof values>,
): Promise<string[]> {
  return Promise.all(
    Object.entries(charts).map(([name, set]) =>
      cluster.api.helm([
        ...command.split(" "),
        name,
        join(folder, name),
        `--set=${set}`,
        "--wait",
        "--timeout=10m",
      ]),
    ),
  );
}

function containersOf(cluster: Cluster): ReadonlySet<string> {
  return new Set(
    workloads.flatMap((name) => cluster.fleet.containers(name).map(({ container }) => container)),
  );
}

export async function prepare(cluster: Cluster, folder: string): Promise<void> {
  await pushImages(cluster.fleet, folder, (await helm(cluster, folder, "template", values)).join(""));
  await cluster.muster("add", "pod-api");
}

export async function install(cluster: Cluster, folder: string): Promise<void> {
  await helm(cluster, folder, "install", values);
}

export async function upgradeSettings(cluster: Cluster, folder: string): Promise<void> {
  const before = containersOf(cluster);
  await helm(cluster, folder, "upgrade --reuse-values", newSettings);
  await eventually("NATS and Prometheus have reloaded their settings", async () => {
    for (const page of await pagesOf<{ max_connections: number }>(cluster, "varz"))
      assert.equal(page.max_connections, 1000);
    assert.match(
      (await askPrometheus<{ yaml: string }>(cluster, "status/config")).yaml,
      /scrape_interval: 10s/,
    );
  });
  assert.deepEqual(containersOf(cluster), before, "a container restarted");
}

export async function upgradeImages(cluster: Cluster, folder: string): Promise<void> {
  const before = containersOf(cluster);
  await withOneMemberDown(cluster, () => helm(cluster, folder, "upgrade --reuse-values", newImages));
  assert(containersOf(cluster).isDisjointFrom(before), "Helm returned while an old container was running");
}
