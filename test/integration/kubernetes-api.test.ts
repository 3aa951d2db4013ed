/** Tests of the kubernetes add-on's HTTP API between a simulated ingress and the in-memory agent. */
import { afterAll, expect, test } from "bun:test";
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as fc from "fast-check";
import { sessionLimits } from "../../src/addons/kubernetes/sessions.ts";
import { serveWithTokens } from "../../src/addons/kubernetes/token-server.ts";
import { bodyLimits } from "../../src/addons/kubernetes/writing/request-body.ts";
import type { KubernetesObject } from "../../src/kubernetes/object.ts";
import type { Logger } from "../../src/ports/logger.ts";
import { createMemoryNode } from "../memory-node.ts";
import { rounds, runSeed } from "../rounds.ts";
import { waitFor } from "../wait-for.ts";

const directory = mkdtempSync(join(tmpdir(), "muster-kubernetes-api-"));
const quiet = (): void => {};
const logger: Logger = { debug: quiet, info: quiet, warn: quiet, error: quiet, child: () => logger };
const node = await createMemoryNode({ listen: { programs: { directory, logger } } });
await node.muster("run web --name server -n muster --api fleet --wait");
const tokenOf = async (words: string): Promise<string> =>
  (await node.muster(`access add ${words} --token --expires 1d`)).out.trim();
const editor = await tokenOf("ci --role editor -n shop");
const server = serveWithTokens({
  host: "k8s.example.org",
  socketPath: join(
    directory,
    readdirSync(directory).find((one) => one.startsWith("server-0-")) ?? "",
    "muster.sock",
  ),
  listen: { hostname: "127.0.0.1", port: 0 },
  log: quiet,
});
afterAll(async () => {
  await server.stop();
  await node.close();
  rmSync(directory, { recursive: true });
});

const core = "/api/v1/namespaces/shop";
const maps = `${core}/configmaps`;
const deployments = "/apis/apps/v1/namespaces/shop/deployments";

interface Options {
  readonly token?: string;
  /** The media type, without `application/`. */
  readonly type?: string;
  readonly scheme?: string;
  readonly signal?: AbortSignal;
}

function open(method: string, path: string, body?: unknown, options: Options = {}): Promise<Response> {
  const {
    token = editor,
    type = method === "PATCH" ? "merge-patch+json" : "json",
    scheme = "https",
    signal = null,
  } = options;
  return fetch(`http://127.0.0.1:${server.port}${path}`, {
    method,
    signal,
    headers: {
      authorization: `Bearer ${token}`,
      "content-type": `application/${type}`,
      "x-forwarded-proto": scheme,
    },
    body: typeof body === "string" ? body : JSON.stringify(body),
  });
}

async function send(...request: Parameters<typeof open>) {
  const response = await open(...request);
  const text = await response.text();
  const object: KubernetesObject = JSON.parse(text);
  return { code: response.status, text, object, warning: response.headers.get("warning") };
}

const codeOf = async (...request: Parameters<typeof open>): Promise<number> => (await send(...request)).code;
const get = (path: string, token = editor) => send("GET", path, undefined, { token });

test("create generates a name, and refuses a duplicate and a body for another path", async () => {
  const { name } = (await send("POST", maps, "metadata: {generateName: a-}", { type: "yaml" })).object
    .metadata;
  expect(name).toMatch(/^a-\w{5}$/);
  expect((await send("POST", maps, { metadata: { name } })).object).toMatchObject({
    reason: "AlreadyExists",
  });
  expect(await codeOf("POST", maps, { metadata: { name: "b", namespace: "blog" } })).toBe(400);
  expect(await codeOf("POST", maps, { kind: "Secret", metadata: { name: "b" } })).toBe(400);
  expect(await codeOf("PATCH", `${maps}/${name}`, { metadata: { name: "b" } })).toBe(400);
  expect(await codeOf("PUT", `${maps}/b`, { metadata: { name: "b" } })).toBe(404);
});

test("a finalizer protects a claim, also against the deletion of its namespace", async () => {
  const claims = `${core}/persistentvolumeclaims`;
  const spec = { accessModes: ["ReadWriteOnce"], resources: { requests: { storage: "1Gi" } } };
  await send("POST", claims, { metadata: { name: "kept", finalizers: ["example.org/keep"] }, spec });
  for (const path of [`${claims}/kept`, core])
    expect((await send("DELETE", path)).text).toContain("kept has a finalizer");
  await send("PATCH", `${claims}/kept`, { metadata: { finalizers: ["kubernetes.io/pvc-protection"] } });
  expect(await codeOf("DELETE", `${claims}/kept`)).toBe(200);
});

test("a Pod's deadline changes only together with a field that replaces the Pod anyway", async () => {
  const containers = (image: string) => [{ name: "main", image }];
  await send("POST", `${core}/pods`, {
    metadata: { name: "timed" },
    spec: { containers: containers("web") },
  });
  const patch = (spec: object) => codeOf("PATCH", `${core}/pods/timed`, { spec });
  expect(await patch({ activeDeadlineSeconds: 5 })).toBe(422);
  expect(await patch({ activeDeadlineSeconds: 5, containers: containers("job") })).toBe(200);
  await send("DELETE", `${core}/pods/timed`);
});

test("the log of a restarted container omits the run that failed", async () => {
  const path = `${core}/pods/crashed`;
  const spec = { containers: [{ name: "main", image: "web" }] };
  await send("POST", `${core}/pods`, { metadata: { name: "crashed" }, spec });
  const untilRunning = (restarts: number) =>
    waitFor("the container runs", async () =>
      (await get(path)).text.includes(`"started":true,"restartCount":${restarts}`),
    );
  await untilRunning(0);
  const { machine } = node.world.node(1);
  for (const { spec } of machine.all()) if (spec.id.startsWith("crashed-")) machine.kill(spec.id);
  await untilRunning(1);
  for (const query of ["", "?previous=true"])
    expect((await (await open("GET", `${path}/log${query}`)).text()).match(/hello/g)).toHaveLength(1);
  await send("DELETE", path);
});

test("fieldValidation refuses, reports or ignores an unknown field, and a dry run stores nothing", async () => {
  const create = (mode: string) =>
    send("POST", `${maps}?dryRun=All&fieldValidation=${mode}`, { metadata: { name: "dry" }, date: {} });
  expect(await create("Strict")).toMatchObject({ code: 400, text: expect.stringContaining("date") });
  expect(await create("Warn")).toMatchObject({ code: 201, warning: expect.stringContaining("date") });
  expect(await create("Ignore")).toMatchObject({ code: 201, warning: null });
  expect(await codeOf("GET", `${maps}/dry`)).toBe(404);
});

test("a stale resourceVersion or another uid fails a write", async () => {
  const { object } = await send("POST", maps, { metadata: { name: "race" } });
  const [path, { resourceVersion, uid }] = [`${maps}/race`, object.metadata];
  const codes = await Promise.all(["1", "2"].map((a) => codeOf("PUT", path, { ...object, data: { a } })));
  expect(codes.toSorted()).toEqual([200, 409]);
  for (const stale of [{ resourceVersion }, { uid: "other" }]) {
    expect(await codeOf("PATCH", path, { metadata: stale })).toBe(409);
    expect(await codeOf("DELETE", path, { preconditions: stale })).toBe(409);
  }
  expect(await codeOf("DELETE", path, { dryRun: ["All"] })).toBe(200);
  expect(await codeOf("DELETE", path, { preconditions: { uid } })).toBe(200);
  expect(await codeOf("DELETE", path)).toBe(404);
});

test("a server-side apply removes only its own manager's fields, also after a patch", async () => {
  const apply = (data: object) =>
    send(
      "PATCH",
      `${maps}/both?fieldManager=a`,
      { metadata: { name: "both" }, data },
      { type: "apply-patch+yaml" },
    );
  expect((await apply({ a: "1" })).code).toBe(201);
  await send("PATCH", `${maps}/both`, { data: { constructor: "2" } });
  expect((await apply({ c: "3" })).object["data"]).toEqual({ constructor: "2", c: "3" });
});

test("a replace removes omitted fields, and does not store the computed ones", async () => {
  const service = { metadata: { name: "db", labels: { a: "1" } }, spec: { ports: [{ port: 80 }] } };
  const created = await send("POST", `${core}/services`, service);
  const replaced = await send("PUT", `${core}/services/db`, { ...created.object, metadata: { name: "db" } });
  expect(replaced).toMatchObject({ code: 200, warning: created.warning });
  expect(replaced.object.metadata).not.toHaveProperty("labels");
  expect(replaced.object.metadata.uid).toBe(created.object.metadata.uid);
});

test("deletecollection removes the objects that its selector matches", async () => {
  for (const name of ["x1", "x2"]) await send("POST", maps, { metadata: { name, labels: { old: "yes" } } });
  expect(await codeOf("DELETE", `${maps}?labelSelector=old`)).toBe(200);
  expect((await get(maps)).text.match(/"(x1|x2|both)"/g)).toEqual(['"both"']);
});

test("a workload takes a JSON patch of a default and a Scale, and keeps its selector", async () => {
  const labels = { app: "web" };
  const containers = [{ name: "web", image: "web", env: [{ name: "A", value: "hidden-value" }] }];
  const spec = {
    selector: { matchLabels: labels },
    template: { metadata: { labels }, spec: { containers } },
  };
  expect(await codeOf("POST", deployments, { metadata: { name: "web" }, spec })).toBe(201);
  const path = `${deployments}/web`;
  const patch = [{ op: "replace", path: "/spec/progressDeadlineSeconds", value: 90 }];
  expect((await send("PATCH", path, patch, { type: "json-patch+json" })).object["spec"]).toMatchObject({
    progressDeadlineSeconds: 90,
  });
  expect((await send("PATCH", `${path}/scale`, { spec: { replicas: 2 } })).object).toMatchObject({
    kind: "Scale",
    spec: { replicas: 2 },
  });
  const audit = (await node.muster("audit --user ci")).out;
  expect(audit).toMatch(
    / apply +shop\/web +ok +new, image web\n[^]* apply +shop\/web +ok .*replicas 1 -> 2\n/,
  );
  const more = { tier: "a" };
  expect(
    await codeOf("PATCH", path, {
      spec: { selector: { matchLabels: more }, template: { metadata: { labels: more } } },
    }),
  ).toBe(422);
  expect(await codeOf("DELETE", path, { propagationPolicy: "Orphan" })).toBe(400);
  await waitFor("the Pod exists", async () => (await get(`${core}/pods/web-0`)).code === 200);
  expect((await send("PATCH", `${core}/pods/web-0`, { metadata: { labels: more } })).text).toContain(
    "change the workload",
  );
});

test("a body beyond the limits is refused, and an error does not quote the body", async () => {
  const { bytes, depth, values } = bodyLimits;
  for (const body of [
    " ".repeat(bytes + 1),
    "[".repeat(depth + 2) + "]".repeat(depth + 2),
    Array(values).fill(0),
  ])
    expect(await codeOf("POST", maps, body)).toBe(413);
  expect(await codeOf("POST", maps, "<a/>", { type: "xml" })).toBe(415);
  for (const type of ["json", "yaml", "vnd.kubernetes.protobuf"])
    expect(await send("POST", maps, '{"a": hunter2', { type })).toMatchObject({
      code: 400,
      text: expect.not.stringContaining("hunter2"),
    });
});

test("an arbitrary body never causes an internal error", async () => {
  const patches = ["json-patch+json", "merge-patch+json", "strategic-merge-patch+json", "apply-patch+yaml"];
  const verbs = fc.constantFrom(...patches.map((type) => ["PATCH", type]), ["PUT"], ["POST"], ["DELETE"]);
  const paths = fc.constantFrom(
    maps,
    `${maps}/both`,
    `${deployments}/web`,
    `${deployments}/web/scale`,
    `${core}/pods/web-0`,
  );
  const value = fc.jsonValue({ maxDepth: 2 });
  const bodies = fc.oneof(
    value,
    fc.dictionary(fc.constantFrom("metadata", "spec", "data", "kind", "$patch"), value),
  );
  const property = fc.property(verbs, paths, bodies, async ([method = "", type = "json"], path, body) => {
    const { code, text } = await send(method, `${path}?dryRun=All&fieldManager=a`, body, { type });
    expect(code, text).not.toBe(500);
  });
  await fc.assert(property, { seed: runSeed, numRuns: rounds(40, 1_000) });
});

test("a viewer reads no Secret and no variable, and an editor nothing of another namespace", async () => {
  const token = await tokenOf("wall --role viewer -n shop");
  expect(
    await codeOf("POST", `${core}/secrets`, { metadata: { name: "db" }, stringData: { a: "secret" } }),
  ).toBe(201);
  expect((await get(`${core}/secrets/db`, token)).code).toBe(403);
  for (const path of [deployments, `${core}/pods`, "/apis/apps/v1/replicasets"])
    expect(await get(path, token)).toMatchObject({
      code: 200,
      text: expect.not.stringContaining("hidden-value"),
    });
  expect((await get(`${core}/pods/web-0/exec?command=cat`, token)).code).toBe(403);
  expect(await codeOf("DELETE", `${core}/pods/web-0`, {}, { token })).toBe(403);
  for (const path of ["pods", "secrets", "pods/server-0/log"])
    expect((await get(`/api/v1/namespaces/muster/${path}`)).code).toBe(403);
  expect((await get("/api/v1/pods")).text).not.toContain("server-0");

  for (const [verb, resource, allowed] of [
    ["list", "pods", true],
    ["get", "secrets", false],
    ["delete", "pods", false],
  ]) {
    const review = { spec: { resourceAttributes: { verb, resource, namespace: "shop" } } };
    const { object } = await send("POST", "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews", review, {
      token,
    });
    expect(object["status"]).toMatchObject({ allowed });
  }
});

test("an editor is told to leave out a cluster-scoped object", async () => {
  const { code, text } = await get("/apis/rbac.authorization.k8s.io/v1/clusterroles/reader");
  expect([code, text]).toEqual([403, expect.stringContaining("leave it out")]);
});

test("a missing or unknown token, and plain HTTP, get no access", async () => {
  for (const token of ["", `muster_${"0".repeat(64)}`]) expect((await get("/api", token)).code).toBe(401);
  expect(await codeOf("GET", "/api", undefined, { scheme: "http" })).toBe(403);
});

test.each([
  ["add ann --role viewer -n shop", 403],
  ["rm ann", 401],
])("access %s ends the token's watch and its cached reads", async (change, code) => {
  const token = await tokenOf("ann --role editor -n shop");
  expect((await get(`${core}/secrets`, token)).text).toContain(btoa("secret"));
  const watch = await open("GET", `${core}/secrets?watch=true`, undefined, { token });
  await node.muster(`access ${change}`);
  await watch.text();
  expect((await get(`${core}/secrets`, token)).code).toBe(code);
});

test("a new token replaces an idle session, but none that has a watch", async () => {
  const watches = new AbortController();
  const responses: Response[] = [];
  for (let index = 0; index < sessionLimits.count; index++) {
    const token = await tokenOf(`user${index} --role viewer -A`);
    responses.push(
      await open("GET", `${deployments}?watch=true`, undefined, { token, signal: watches.signal }),
    );
  }
  expect((await get(deployments)).code).toBe(429);
  expect(responses.filter(({ ok }) => !ok)).toEqual([]);
  watches.abort();
  await waitFor("a session is idle", async () => (await get(deployments)).code === 200);
});

test("a key without a value is empty after a create, and a patch deletes it", async () => {
  const body = { metadata: { name: "blank" }, data: { A: null, B: null } };
  expect((await send("POST", maps, body)).object["data"]).toEqual({ A: "", B: "" });
  expect((await send("PATCH", `${maps}/blank`, { data: { A: null } })).object["data"]).toEqual({ B: "" });
});

test("the default ServiceAccount takes pull secrets without being created", async () => {
  await send("POST", maps, { metadata: { name: "any" } });
  const [path, patch] = [`${core}/serviceaccounts/default`, { imagePullSecrets: [{ name: "login" }] }];
  expect((await send("GET", path)).code).toBe(200);
  expect((await send("PATCH", path, patch)).object).toMatchObject(patch);
  expect((await send("GET", `${core}/serviceaccounts`)).object["items"]).toMatchObject([patch]);
  expect((await send("DELETE", path)).code).toBe(200);
});
