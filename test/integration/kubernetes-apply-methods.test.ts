/** Manifests have the same meaning however they are applied. */
import { expect, test } from "bun:test";
import { join } from "node:path";
import { guestbookChart } from "../e2e/guestbook-chart.ts";
import { KubernetesApi, missingKubernetesClients } from "../kubernetes-clients.ts";
import { compareApplyMethods } from "../kubernetes/apply-methods.ts";
import { createMemoryNode } from "../memory-node.ts";
import { canRun } from "./machine-needs.ts";
import { isLong } from "../rounds.ts";

test.skipIf(!isLong || !canRun("the apply methods", missingKubernetesClients()))(
  "all apply methods give equal specs, and a second apply replaces no replica",
  async () => {
    const node = await createMemoryNode();
    const api = new KubernetesApi(node.socketPath);
    const values = "--set=database=true,host=book.example.org,nodePort=30001";
    const chart = await api
      .helm(["template", guestbookChart, values])
      .finally(() => api.close().then(() => node.close()));
    const nats = await Bun.file(join(guestbookChart, "../nats.yaml")).text();
    expect(await compareApplyMethods(nats + chart)).toEqual({ deployments: 3, replicas: 5, differences: [] });
  },
);
