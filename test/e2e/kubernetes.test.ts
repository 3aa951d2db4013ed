/** kubectl and Helm in a lab of three: a NATS cluster, and releases while two machines are off. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { createHash } from "node:crypto";
import { join } from "node:path";
import { canRun } from "../integration/machine-needs.ts";
import { KubernetesApi, missingKubernetesClients } from "../kubernetes-clients.ts";
import { isLong } from "../rounds.ts";
import { deadlineMs, notYet, waitFor } from "../wait-for.ts";
import { binaryPath, missingTools } from "./binary.ts";
import { pushExampleImages } from "./example-images.ts";
import { Fleet } from "./fleet.ts";
import { release } from "./guestbook-chart.ts";
import { natsImage, untilClustered } from "./nats-cluster.ts";
import { labOf } from "./replicated-lab.ts";

const needs = [...missingTools(), ...missingKubernetesClients(), "nats-server"];

function untilPage(api: KubernetesApi, namespace: string, page: string): Promise<true> {
  return waitFor(`the page in ${namespace} is "${page}"`, async () => {
    const { out, errors } = await api.run(
      `kubectl exec -n ${namespace} deployment/web -- busybox timeout 10 wget -qO- web:8080`,
    );
    return out === page || notYet(out + errors);
  });
}

function untilHistory(api: KubernetesApi, namespace: string, statuses: readonly string[]): Promise<true> {
  return waitFor(`the revisions in ${namespace} are ${statuses.join(", ")}`, async () => {
    const { code, out, errors } = await api.run(`helm history book -n ${namespace} -o json`);
    const revisions: readonly { status: string }[] = code === 0 ? JSON.parse(out) : [];
    return revisions.map(({ status }) => status).join() === statuses.join() || notYet(out + errors);
  });
}

describe.skipIf(!canRun("kubectl and Helm in a lab", needs))("kubectl and Helm in a lab", () => {
  let fleet: Fleet;
  const servers: KubernetesApi[] = [];

  function serverOn(machine: string): KubernetesApi {
    const api = new KubernetesApi(labOf(fleet).socketOf(machine));
    servers.push(api);
    return api;
  }

  async function closeServers(): Promise<void> {
    await Promise.all(servers.splice(0).map((api) => api.close()));
  }

  async function powerOn(...machines: readonly string[]): Promise<void> {
    await Promise.all(machines.map((machine) => fleet.lab("start", machine)));
    await fleet.untilAllAlive();
  }

  beforeAll(async () => {
    fleet = await Fleet.up("kube", 3);
    await fleet.untilAllAlive();
  });
  afterAll(async () => {
    await closeServers();
    await fleet?.down();
  });

  test.if(isLong)("three NATS servers form a cluster", async () => {
    const [api, file] = [serverOn("n1"), join(import.meta.dir, "testdata/nats.yaml")];
    await pushExampleImages(fleet, { "library/nats:2": natsImage });
    await api.kubectl(["apply", "-f", file]);
    await api.kubectl(`rollout status statefulset/bus --timeout=${deadlineMs}ms`);
    expect(await untilClustered(api, "bus", "bus-peers")).toMatch(/^bus-[012]$/);
    await api.kubectl(["delete", "-f", file]);
    await closeServers();
  });

  test("the compiled muster kubectl prints a command that selects its kubeconfig", async () => {
    const api = serverOn("n3");
    const flags = ["--socket", labOf(fleet).socketOf("n3"), "--kubeconfig", join(api.home, "Ann's $config")];
    const server = api.start([binaryPath, "kubectl", ...flags]);
    const [command] = await server.printed(/export KUBECONFIG=.*\n/);
    const { out, errors } = await api.run([
      "sh",
      "-ec",
      `${command}test -s "$KUBECONFIG"; kubectl get node n2 -o name`,
    ]);
    expect(out, errors).toBe("node/n2\n");
    await server.stop();
  });

  test("Helm upgrades and installs right after two machines lose power, and the history survives", async () => {
    const { image } = fleet;
    // On a busy host, only the writer's machine is sure to have the last writes.
    const first = serverOn(isLong ? "n1" : "n3");
    await first.helm(release("install", "shop", { image }));
    await untilPage(first, "shop", "hello 1");
    if (isLong) await closeServers();
    await labOf(fleet).kill("n1", "n2");

    const last = isLong ? serverOn("n3") : first;
    await expect(last.kubectl("create configmap early -n shop")).rejects.toThrow("--lost-are-off");
    await fleet.client("n3").confirmOff();
    await Promise.all([
      last.helm(release("upgrade", "shop", { greeting: "welcome", version: 2 })),
      last.helm(release("install", "bank", { image })),
    ]);
    await untilPage(last, "shop", "welcome 2");
    await untilPage(last, "bank", "hello 1");
    if (isLong) {
      for (const machine of ["n1", "n2"]) await fleet.untilDead("n3", machine);
      await closeServers();
      await serverOn("n3").helm(release("install", "school", { image }));
      await serverOn("n3").helm(release("upgrade", "school", { version: 2 }));
    }

    await powerOn("n1", "n2");
    const returned = serverOn("n1");
    await untilHistory(returned, "shop", ["superseded", "deployed"]);
    await untilHistory(returned, "bank", ["deployed"]);
    await untilPage(returned, "shop", "welcome 2");
    if (!isLong) return;
    await untilHistory(returned, "school", ["superseded", "deployed"]);
    await returned.helm(`rollback book 1 -n shop --wait --timeout=${deadlineMs}ms`);
    await untilPage(returned, "shop", "hello 1");
  });

  test.skipIf(!isLong)(
    "a release Secret of 1 MiB is read back after its writer's machine is lost",
    async () => {
      // Helm compresses a release, and encodes it in base64.
      const padding = createHash("shake256", { outputLength: 750 * 1024 }).digest("base64");
      const file = join(fleet.directory, "padding");
      await Bun.write(file, padding);
      await serverOn("n2").helm([
        ...release("install", "large", { image: fleet.image }),
        `--set-file=padding=${file}`,
      ]);
      await closeServers();
      await labOf(fleet).kill("n2");

      const api = serverOn("n1");
      const values = JSON.parse(await api.helm("get values book -n large -o json"));
      expect(values.padding === padding).toBe(true);
      const secret = await api.kubectl(
        "get secret sh.helm.release.v1.book.v1 -n large -o jsonpath={.data.release}",
      );
      expect(Buffer.byteLength(secret, "base64")).toBeWithin(1000 * 1024, 1024 * 1024);
      await api.helm(release("upgrade", "large", { version: 2 }));
    },
  );
});
