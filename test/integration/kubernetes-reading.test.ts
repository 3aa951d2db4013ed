/** Tests of the computed objects and statuses, as the real kubectl, Helm and k9s read them from the in-memory agent. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { userSocket } from "../../src/api/socket-names.ts";
import { MusterClient } from "../../src/client/muster-client.ts";
import type { Logger } from "../../src/ports/logger.ts";
import { KubernetesApi, missingKubernetesClients, toolsPath } from "../kubernetes-clients.ts";
import { createMemoryNode } from "../memory-node.ts";
import { isLong } from "../rounds.ts";
import { deadlineMs, notYet, waitFor } from "../wait-for.ts";

const missing = [...missingKubernetesClients(), ...(Bun.which("k9s", { PATH: toolsPath }) ? [] : ["k9s"])];
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

const directory = mkdtempSync(join(tmpdir(), "muster-kubernetes-reading-"));
const quiet = (): void => {};
const logger: Logger = { debug: quiet, info: quiet, warn: quiet, error: quiet, child: () => logger };
const lookUp = async (names: readonly string[]) =>
  new Map(names.map((name) => [name, process.getuid?.() ?? 0]));
const users = { directory: join(directory, "users"), logger, accounts: { lookUp, pauseMs: 10 } };
const node = await createMemoryNode({ listen: { users } });
const api = new KubernetesApi(node.socketPath);
const viewer = new KubernetesApi(userSocket(users.directory, "wall"));
const chart = join(directory, "chart");
const timeout = `--timeout=${deadlineMs}ms`;
afterAll(async () => {
  await Promise.all([api.close(), viewer.close()]);
  await node.close();
  rmSync(directory, { recursive: true });
});

function applyDeployment(name: string, container: string): Promise<string> {
  const template = `{metadata: {labels: {app: ${name}}}, spec: {containers: [{name: main, ${container}}]}}`;
  const spec = `{progressDeadlineSeconds: 10, selector: {matchLabels: {app: ${name}}}, template: ${template}}`;
  return api.kubectl(
    "apply -f -",
    `apiVersion: apps/v1\nkind: Deployment\nmetadata: {name: ${name}}\nspec: ${spec}`,
  );
}

async function webMode(): Promise<string | undefined> {
  const { spec } = await new MusterClient(node.socketPath).inspect({ namespace: "default", name: "web" });
  return spec.template.configSets?.[0]?.entries.find(({ name }) => name === "MODE")?.text;
}

/** Runs k9s in a pseudo-terminal. Each step types its keys, and waits for a text. */
async function visitWithK9s(
  { home, env }: KubernetesApi,
  steps: readonly (readonly [string, string])[],
): Promise<void> {
  // Without this setting, k9s asks GitHub for its latest release.
  await Bun.write(join(home, "config.yaml"), "k9s:\n  skipLatestRevCheck: true\n");
  let screen = "";
  const child = Bun.spawn(["k9s", "--splashless", "--logFile", join(home, "k9s.log")], {
    env: { ...env, TERM: "xterm", USER: "test", K9S_CONFIG_DIR: home, K9S_LOGS_DIR: home },
    terminal: {
      cols: 200,
      rows: 50,
      data: (_terminal, data) => void (screen += Buffer.from(data).toString()),
    },
  });
  let cols = 200;
  try {
    for (const [keys, text] of steps) {
      screen = "";
      child.terminal?.write(keys);
      await waitFor(`k9s shows ${text}`, () => {
        // k9s draws only the cells that change, unless the size changes.
        child.terminal?.resize((cols ^= 1), 50);
        child.kill("SIGWINCH");
        return Bun.stripANSI(screen).includes(text) || notYet(Bun.stripANSI(screen).slice(-10_000));
      });
    }
  } finally {
    child.kill("SIGKILL");
    await child.exited;
    child.terminal?.close();
  }
}

describe.skipIf(missing.length > 0)("after helm install --wait of every kind", () => {
  beforeAll(async () => {
    await Bun.write(join(chart, "Chart.yaml"), "{apiVersion: v2, name: all, version: 1.0.0}");
    await Bun.write(
      join(chart, "templates/all.yaml"),
      Bun.file(join(import.meta.dir, "testdata/every-kind.yaml")),
    );
    await api.helm(`install all ${chart} --wait --wait-for-jobs ${timeout}`);
    await node.muster("access add wall --role viewer -n default");
    await waitFor("the viewer has a socket", () => existsSync(userSocket(users.directory, "wall")));
  });

  test("kubectl get shows the computed objects", async () => {
    const out = await api.kubectl("get pods,jobs,pvc,endpoints,pdb,nodes -o wide");
    for (const row of [
      /pod\/db-0 +1\/1 +Running +0 .* n1/,
      /pod\/once-0 +0\/1 +Completed/,
      /once +Complete +1\/1/,
      /data-db-0 +Bound/,
      /endpoints\/web +[\d.]+:8080/,
      /web +N\/A +50% +1/,
      /n1 +Ready/,
    ])
      expect(out).toMatch(row);
  });

  test("a viewer gets all workloads and Services, without variables", async () => {
    const out = await viewer.kubectl("get all -o yaml");
    for (const kind of ["Service", "StatefulSet", "DaemonSet", "CronJob", "HorizontalPodAutoscaler"])
      expect(out).toContain(`\n  kind: ${kind}\n`);
    expect(out).not.toMatch(/hunter2|PASSWORD/);
  });

  test("k9s lists the Pods", async () => {
    await visitWithK9s(api, [["", "legacy-0"]]);
  });

  describe.skipIf(!isLong)("in the long run", () => {
    test.each(["operator", "viewer"])("k9s shows its other views to the role %s", async (role) => {
      await visitWithK9s(role === "viewer" ? viewer : api, [
        ["", "legacy-0"],
        ["d", "Controlled By"],
        [":svc\r", "192.0.0.8"],
        [":events\r", "Scheduled"],
        [":nodes\r", "vsim"],
        [":cronjobs\r", "0 0 29 2 *"],
        [":ns\r", "Active"],
      ]);
    });

    test("kubectl describes every kind, and shows events and metrics", async () => {
      const kinds = (await api.kubectl("api-resources --verbs=watch -o name")).trim().split("\n");
      expect(await api.kubectl(`describe ${kinds.join()}`)).toMatch(/NewReplicaSet: +web-/);
      await viewer.kubectl("describe all");
      expect(await api.kubectl("events --for pod/db-0")).toContain("Started");
      expect(await api.kubectl("top pods -l app=db --no-headers")).toMatch(/^db-0 +\d+m +\d+Mi *\n$/);
      expect(await api.kubectl("top node n1")).toMatch(/n1 +\d+m/);
    });

    test("rollout status and Helm's legacy wait deliver a changed ConfigMap, which replaces no pod", async () => {
      const uid = () => api.kubectl("get pods -l app=web -o jsonpath={.items[*].metadata.uid}");
      const before = await uid();
      await api.kubectl('patch configmap web -p {"data":{"MODE":"two"}}');
      await api.kubectl(`rollout status deployment/web ${timeout}`);
      expect(await uid()).toBe(before);
      expect(await webMode()).toBe("two");
      // Like Helm 3, this restores the ConfigMap without writing the unchanged Deployment.
      await api.helm(`upgrade all ${chart} --server-side=false --wait=legacy --wait-for-jobs ${timeout}`);
      expect(await webMode()).toBe("one");
    });

    test("a wait through a proxy delivers a write to another server", async () => {
      const other = new KubernetesApi(node.socketPath);
      try {
        await other.kubectl('patch configmap web -p {"data":{"MODE":"three"}}');
        const { url, token, certificate } = api.endpoint;
        await fetch(`${url}/apis/apps/v1/namespaces/default/deployments?fieldSelector=metadata.name=web`, {
          headers: { authorization: `Bearer ${token}`, "x-forwarded-proto": "https" },
          tls: { ca: certificate },
        });
        expect(await webMode()).toBe("three");
      } finally {
        await other.close();
      }
    });

    test("kubectl patches the default ServiceAccount of a second namespace", async () => {
      await api.kubectl("create namespace second");
      await api.kubectl('patch sa default -n second -p {"imagePullSecrets":[{"name":"login"}]}');
      expect(await api.kubectl("get sa -n second -o jsonpath={..imagePullSecrets..name}")).toBe("login");
      await api.kubectl("delete namespace second");
    });

    test("rollout undo restores a StatefulSet's template", async () => {
      await api.kubectl("set env statefulset/db ADDED=1");
      await api.kubectl("rollout undo statefulset/db");
      await api.kubectl(`rollout status statefulset/db ${timeout}`);
      expect(await api.kubectl("get pod db-0 -o json")).not.toContain("ADDED");
    });

    test("a workload that lacks a Secret names it, and is rolled out once it exists", async () => {
      await applyDeployment("needy", "image: web, envFrom: [{secretRef: {name: late}}]");
      const status = api.start(`kubectl rollout status deployment/needy ${timeout}`);
      await status.printed(/Waiting/);
      expect(await api.kubectl("describe deployment needy")).toContain("waiting for secret/late");
      expect(await api.kubectl("get pod needy-0")).toContain("CreateContainerConfigError");
      await api.kubectl("create secret generic late --from-literal=A=b");
      expect((await status.result).code).toBe(0);
    });

    test("a first version or an update that never runs exceeds its deadline, and the fix succeeds", async () => {
      for (const image of ["absent", "web", "absent:2"]) {
        await applyDeployment("flawed", `image: "${image}"`);
        const { out, errors } = await api.run(`kubectl rollout status deployment/flawed ${timeout}`);
        expect(out + errors).toContain(image === "web" ? "successfully" : "exceeded its progress deadline");
      }
      const pods = await api.kubectl("get pods -l app=flawed");
      for (const row of [/1\/1 +Running/, /0\/1 +ErrImagePull/]) expect(pods).toMatch(row);
    });

    test("a CronJob's run is a Job with a log, and a failed Job keeps its Pod", async () => {
      await new MusterClient(node.socketPath).beginRun({ namespace: "default", name: "leap" });
      await api.kubectl(`wait job/leap-1 --for=condition=Complete ${timeout}`);
      expect(await api.kubectl("logs job/leap-1")).toBe("xxx\n");
      const pod = '{restartPolicy: Never, containers: [{name: job, image: job, args: ["3"]}]}';
      await api.kubectl(
        "apply -f -",
        `apiVersion: batch/v1\nkind: Job\nmetadata: {name: bad}\nspec: {backoffLimit: 0, template: {spec: ${pod}}}`,
      );
      await api.kubectl(`wait job/bad --for=condition=Failed ${timeout}`);
      expect(await api.kubectl("get pods -l job-name=bad -o jsonpath={..exitCode}")).toBe("3");
    });

    test("helm uninstall --wait sees every deletion", async () => {
      await api.helm(`uninstall all --wait ${timeout}`);
      expect(await api.kubectl("get statefulsets,services -o name")).toBe("");
    });
  });
});
