/** Tests of the reader's freshness, against in-memory agents. Another client makes the writes. */
import { expect, spyOn, test } from "bun:test";
import { createMemoryNode, type MemoryNodeOptions } from "../../../../test/memory-node.ts";
import { waitFor } from "../../../../test/wait-for.ts";
import { deployment } from "../../../applying/testing/kubernetes-files.ts";
import { MusterClient } from "../../../client/muster-client.ts";
import { textLines } from "../../../client/streams/text-lines.ts";
import { documentKeyOf, formatRecord } from "../../../kubernetes/objects/records.ts";
import { resourceOf } from "../../../kubernetes/resources.ts";
import { defined } from "../../../model/assert.ts";
import { rootCaller } from "../../../model/permissions/caller.ts";
import { ProblemError } from "../../../model/problems/problem.ts";
import { openReader } from "./open-reader.ts";

const namespace = "default";
const secretKey = (name: string) => ({ kind: "Secret", namespace, name });

async function harness(nodes = 1, options: MemoryNodeOptions = {}) {
  const node = await createMemoryNode({ nodes, ...options });
  const [client, writer] = [new MusterClient(node.socketPath), new MusterClient(node.socketPath)];
  const reader = openReader(client, rootCaller);
  const serve = (kind: string, query = "", accept = "application/json") => {
    const resource = defined(resourceOf(kind), kind);
    const request = new Request(`http://muster/?${query}`, { headers: { accept } });
    return reader.serve({ resource, namespace: resource.namespaced ? namespace : undefined }, request);
  };
  return {
    ...{ node, client, writer, reader },
    list: async (kind: string, accept?: string) => (await serve(kind, "", accept)).text(),
    putSecret(name: string, type: string) {
      const object = { apiVersion: "v1", kind: "Secret", metadata: { namespace, name, uid: name }, type };
      return writer.documents.put({ ...documentKeyOf(secretKey(name)), content: formatRecord({ object }) });
    },
    /** Returns a list that grows with each event. */
    async watch(kind: string): Promise<readonly string[]> {
      const { body } = await serve(kind, "watch=true");
      const events: string[] = [];
      void (async () => {
        for await (const line of textLines(defined(body ?? undefined, "the stream"))) {
          if (line.trim() === "") continue;
          const { type, object } = JSON.parse(line);
          events.push(`${type} ${object.metadata.name}`);
        }
      })();
      return events;
    },
    async [Symbol.asyncDispose]() {
      reader.close();
      await node.close();
    },
  };
}

test("a list shows another client's write at once, and reads only changed documents of its kind", async () => {
  await using one = await harness();
  const get = spyOn(one.client.documents, "get");
  // Without the fleet's watch, all reads come from the lists.
  spyOn(one.client, "watch").mockImplementation(() => {
    throw new Error("no watch");
  });
  await one.putSecret("a", "first");
  await one.list("ConfigMap");
  expect(get).toHaveBeenCalledTimes(0);
  expect(await one.list("Secret")).toContain("first");
  expect(
    await one.list("Secret", "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1"),
  ).not.toContain("first");
  expect(get).toHaveBeenCalledTimes(1);
  await one.putSecret("a", "second");
  expect(await one.list("Secret")).toContain("second");
});

test("an unavailable document fails gets and lists, and its watch continues without a deletion", async () => {
  await using one = await harness();
  await one.putSecret("a", "first");
  const events = await one.watch("Secret");
  const get = spyOn(one.client.documents, "get").mockImplementation(() =>
    Promise.reject(new ProblemError({ code: "no-steward", message: "unavailable" })),
  );
  await one.putSecret("a", "second");
  const results = await Promise.allSettled([one.list("Secret"), one.reader.refresh(secretKey("a"))]);
  expect(results.map(({ status }) => status)).toEqual(["rejected", "rejected"]);
  get.mockRestore();
  await waitFor("the change arrives", () => events.length > 1);
  await one.writer.documents.delete(documentKeyOf(secretKey("a")));
  await waitFor("the deletion arrives", () => events.length > 2);
  expect(events).toEqual(["ADDED a", "MODIFIED a", "DELETED a"]);
});

test("watches share one watch of the fleet, and follow replacements and new namespaces", async () => {
  await using one = await harness();
  await one.node.muster("run web --name web --wait");
  const watch = spyOn(one.client, "watch");
  const [pods, namespaces] = [await one.watch("Pod"), await one.watch("Namespace")];
  const key = { namespace, name: "web" };
  for (const { promise } of (await one.writer.inspect(key)).replicas)
    await one.writer.steer(key, { kind: "replace-replica", promise });
  await waitFor("the Pod is replaced", () => pods.join().includes("DELETED web-0,ADDED web-0"));
  await one.node.muster("run web --name web -n shop");
  await waitFor("the namespace appears", () => namespaces.includes("ADDED shop"));
  await one.node.muster("delete web -n shop");
  await waitFor("the namespace disappears", () => namespaces.includes("DELETED shop"));
  expect(watch.mock.calls.filter(([, signal]) => !signal.aborted).length).toBeLessThan(2);
});

test.each([
  ["Deployment", "availableReplicas"],
  ["StatefulSet", "updatedReplicas"],
])("a %s without a probe is not complete while its version is on trial", async (kind, field) => {
  await using one = await harness(1, { hasFullTrial: true });
  await one.watch(kind);
  const beganMs = one.node.world.clock.now();
  const { code } = await one.node.muster("apply -f -", deployment("web").replace("Deployment", kind));
  expect(code).toBe(0);
  await waitFor("the rollout is complete", async () => {
    const { status } = JSON.parse(await one.list(kind)).items[0];
    return status.readyReplicas === 1 && status[field] === 1;
  });
  expect(one.node.world.clock.now() - beganMs).toBeGreaterThan(5_000);
});

test("a first replica is available only after minReadySeconds", async () => {
  await using one = await harness();
  await one.watch("Deployment");
  const status = async () => JSON.parse(await one.list("Deployment")).items[0].status;
  await one.node.muster("apply -f -", `${deployment("web")}\n  minReadySeconds: 500`);
  await waitFor("the replica is ready", async () => (await status()).readyReplicas === 1);
  await waitFor(
    "the reader has the agent's time",
    async () => (await status()).conditions[0].status === "False",
  );
  expect(await status()).toMatchObject({ availableReplicas: 0, unavailableReplicas: 1 });
  await one.node.muster("apply -f -", `${deployment("web")}\n  minReadySeconds: 1`);
  await waitFor("the replica is available", async () => (await status()).availableReplicas === 1);
});

test("reads and watches continue with two of three machines off", async () => {
  await using one = await harness(3);
  const { world } = one.node;
  await one.putSecret("a", "first");
  await one.node.muster("run web --name web --replicas 3 --wait");
  await waitFor(
    "the deployment has three voters",
    async () => (await one.writer.inspect({ namespace, name: "web" })).tolerates === 1,
  );
  const [secrets, deployments] = [await one.watch("Secret"), await one.watch("Deployment")];
  for (const number of [2, 3]) world.powerOff(world.node(number));
  const key = { namespace, name: "web" };
  await waitFor("the deployment is recovered", async () => {
    // Recovery is refused until the old leader has stepped down.
    await Promise.allSettled([one.writer.recover(key, false)]);
    return (await one.writer.find(key)).epoch > 1;
  });
  await waitFor("the replicas run on the last machine", async () => {
    const pods = await one.list("Pod");
    return pods.match(/"nodeName":"n1"/g)?.length === 3;
  });
  expect(await one.list("Secret")).toContain("first");
  expect(await one.list("Event")).toContain("Recovered");
  for (const kind of ["Secret", "Deployment", "Pod"])
    expect(await one.reader.refresh({ kind, namespace, name: "absent-0" })).toBeUndefined();
  await one.writer.confirmOff();
  await one.putSecret("b", "second");
  await waitFor("the new Secret arrives", () => secrets.includes("ADDED b"));
  expect([...secrets, ...deployments].join()).not.toContain("DELETED");
});

test("with partial views, a LoadBalancer has only the addresses of the machines with a replica", async () => {
  await using one = await harness(2, { viewSize: 10, images: ["nginx"] });
  const files = `
apiVersion: v1
kind: Pod
metadata: { name: web, labels: { app: web } }
spec: { nodeName: n2, containers: [{ name: web, image: nginx }] }
---
apiVersion: v1
kind: Service
metadata: { name: front }
spec: { type: LoadBalancer, selector: { app: web }, ports: [{ port: 8080 }] }`;
  expect(await one.node.muster("apply -f - --wait", files)).toMatchObject({ code: 0 });
  expect(await one.list("Service")).toContain('"ingress":[{"ip":"10.0.0.2"}]');
});

test("a shared replicated volume is a claim whose problems are Events, and has no workload or Pod", async () => {
  await using one = await harness();
  await one.node.muster(
    "apply -f - --wait",
    "{volume: up, copies: 2, storage: 64Mi}\n---\n{name: web, image: web, mounts: [{volume: up, target: /up, shared: true}]}",
  );
  const names = async (kind: string): Promise<string[]> =>
    JSON.parse(await one.list(kind)).items.map((item: { metadata: { name: string } }) => item.metadata.name);
  expect(await names("PersistentVolumeClaim")).toEqual(["up"]);
  expect([...(await names("Deployment")), ...(await names("StatefulSet"))]).toEqual(["web"]);
  expect(await names("Pod")).toEqual(["web-0"]);
  expect(await one.list("Event")).toContain('"reason":"VolumeConditionAbnormal","message":"one current copy');
});

test("a running postStart hook causes no Unhealthy event", async () => {
  await using one = await harness();
  const hook = "lifecycle: {postStart: {sleep: {seconds: 2}}}";
  const pod = `{apiVersion: v1, kind: Pod, metadata: {name: web}, spec: {containers: [{name: a, image: web, ${hook}}]}}`;
  expect(await one.node.muster("apply -f - --wait", pod)).toMatchObject({ code: 0 });
  const events = await one.list("Event");
  expect(events).toContain("Started");
  expect(events).not.toContain("Unhealthy");
});
