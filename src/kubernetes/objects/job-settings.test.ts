import { afterAll, expect, test } from "bun:test";
import { userAt } from "../../../test/callers.ts";
import { createMemoryNode } from "../../../test/memory-node.ts";
import { waitFor } from "../../../test/wait-for.ts";
import { MusterClient } from "../../client/muster-client.ts";
import { defined } from "../../model/assert.ts";
import { keyOf } from "../object.ts";
import { validateObject } from "../schema/validate.ts";
import { openObjectStore } from "./object-store.ts";
import { reconcile } from "./reconcile.ts";
import { isLong } from "../../../test/rounds.ts";

const node = await createMemoryNode();
const client = new MusterClient(node.socketPath);
afterAll(() => node.close());

const name = "task";
const header = {
  apiVersion: "batch/v1",
  metadata: { name, annotations: { "meta.helm.sh/release-name": "shop" } },
};
const templateOf = (pod: object) => ({
  spec: { restartPolicy: "Never", containers: [{ name, image: "job" }], ...pod },
});
const job = (pod = {}) => ({
  ...header,
  kind: "Job",
  spec: { ttlSecondsAfterFinished: 0, template: templateOf(pod) },
});
const cronJob = (pod = {}) => ({
  ...header,
  kind: "CronJob",
  spec: { schedule: "@yearly", jobTemplate: { spec: { template: templateOf(pod) } } },
});
const specIn = async (namespace: string) => (await client.inspect({ namespace, name })).spec;

async function apply(flags: string, object: object): Promise<void> {
  const { code, errors } = await node.muster(`apply -f - ${flags}`, JSON.stringify(object));
  expect(code, errors).toBe(0);
}

test("a stopped CronJob stays stopped, and muster scale starts it", async () => {
  await apply("-n stop", cronJob());
  for (const replicas of [0, 1]) {
    await client.scale({ namespace: "stop", name }, replicas);
    await reconcile(client, "stop");
    const spec = await specIn("stop");
    expect([spec.replicas, spec.job?.paused, spec.job?.concurrentRuns]).toEqual([replicas, undefined, 10]);
  }
});

test("a CronJob fits into a quota of one replica", async () => {
  await client.setQuota("small", { replicas: 1 });
  await apply("-n small", cronJob());
  expect((await specIn("small")).job).not.toHaveProperty("concurrentRuns");
});

test.if(isLong)("a Job of GitOps does not expire, and runs again when its pod changes", async () => {
  await apply("-n git", {
    name: "gitops",
    image: "web",
    api: "namespace",
    labels: { "muster.program": "gitops" },
  });
  for (const hostname of ["first", "second"])
    await apply("-n git --application gitops --wait", job({ hostname }));
  expect((await specIn("git")).job).not.toHaveProperty("expireAfterMs");
  expect((await client.runs({ namespace: "git", name })).runs).toHaveLength(2);
});

test("a Job of a Helm release expires only after the release", async () => {
  const store = openObjectStore(client, (line) => expect(line).toBe(""));
  async function put(value: object): Promise<void> {
    const object = defined(validateObject(value, { namespace: "helm" }).object, "a valid object");
    await store.write(keyOf(object), () => ({ object }));
  }
  const release = (status: string) =>
    put({
      apiVersion: "v1",
      kind: "Secret",
      metadata: { name: "sh.helm.release.v1.shop.v1", labels: { status } },
    });
  await release("pending-install");
  await put(job());
  await store.flush("helm");
  expect((await specIn("helm")).job).not.toHaveProperty("expireAfterMs");
  await release("deployed");
  await store.close();
  await waitFor("the Job is gone", async () => (await client.deployments("helm")).length === 0);
});

test("an editor cannot remove a run of a CronJob with host access", async () => {
  const key = { namespace: "host", name };
  await apply("-n host", cronJob({ hostPID: true }));
  await client.beginRun(key);
  const editor = userAt(node, { name: "dev", role: "editor", namespaces: ["host"] });
  const removal = editor.client.endRun(key, { run: 1, expire: true }).finally(() => editor.close());
  await expect(removal).rejects.toMatchObject({ problem: { code: "forbidden" } });
});
