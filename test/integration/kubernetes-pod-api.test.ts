/** The API for pods and the storage of Leases, over in-memory agents. */
import { afterAll, describe, expect, test } from "bun:test";
import { translate } from "../../src/kubernetes/translate/translate.ts";
import { X509Certificate } from "node:crypto";
import { dirname, join } from "node:path";
import { selfSigned } from "../../src/addons/tokens/self-signed.ts";
import { servePods } from "../../src/addons/kubernetes/pods/pod-server.ts";
import { serveLocally } from "../../src/cli/kubernetes/local-server.ts";
import { MusterClient } from "../../src/client/muster-client.ts";
import { compatibilityOf } from "../../src/kubernetes/objects/compatibility.ts";
import { reconcile } from "../../src/kubernetes/objects/reconcile.ts";
import { readChangeContext, readNamespace } from "../../src/kubernetes/objects/snapshot.ts";
import { readCredentials } from "../../src/kubernetes/pod-api/credentials.ts";
import { caOf } from "../../src/kubernetes/pod-api/tokens.ts";
import { defined } from "../../src/model/assert.ts";
import { createApi } from "../../src/server/server.ts";
import { createMemoryNode } from "../memory-node.ts";
import { isLong, rounds } from "../rounds.ts";
import { waitFor } from "../wait-for.ts";

const quiet = (): void => {};
const node = await createMemoryNode({ nodes: isLong ? 3 : 1 });
const operator = new MusterClient(node.socketPath);
const editor = operator.asEditorOf("shop");
const rbac = "rbac.authorization.k8s.io";
const pods = "/api/v1/namespaces/shop/pods";
const leases = "/apis/coordination.k8s.io/v1/namespaces/shop/leases";
const bindings = `/apis/${rbac}/v1/namespaces/shop/rolebindings`;

const object = (apiVersion: string, kind: string, name: string, fields = {}) => ({
  apiVersion,
  kind,
  metadata: { name },
  ...fields,
});
const account = (name: string, fields = {}) => object("v1", "ServiceAccount", name, fields);
const containers = [{ name: "main", image: "web" }];
const workload = (name: string, pod = {}) =>
  object("apps/v1", "Deployment", name, {
    spec: {
      selector: { matchLabels: { app: name } },
      template: { metadata: { labels: { app: name } }, spec: { containers, ...pod } },
    },
  });
const binding = (name: string, to: string, [kind, role]: readonly string[], scope = "RoleBinding") =>
  object(`${rbac}/v1`, scope, name, {
    roleRef: { apiGroup: rbac, kind, name: role },
    subjects: [{ kind: "ServiceAccount", name: to, namespace: "shop" }],
  });
const lease = (name: string, holderIdentity: string, resourceVersion?: string) => ({
  metadata: { name, resourceVersion },
  spec: { holderIdentity },
});

async function run(verb: string, ...objects: readonly object[]): Promise<string> {
  const { code, out, errors } = await node.muster(
    `${verb} -n shop -f -`,
    JSON.stringify({ apiVersion: "v1", kind: "List", items: objects }),
  );
  if (code !== 0) throw new Error(out + errors);
  return out + errors;
}

const hashOf = async (name: string) => (await operator.inspect({ namespace: "shop", name })).templateHash;

/** Returns the token that this writer's translation gives the workload. */
async function tokenOf(name: string, writer = operator): Promise<string | undefined> {
  const context = await readChangeContext(operator, []);
  const snapshot = await readNamespace(writer, "shop");
  const objects = snapshot.objects.map((one) => one.object);
  const { workloads } = translate({ objects, compatibility: compatibilityOf(snapshot, objects, context) });
  const { spec } = defined(
    workloads.find(({ key }) => key.name === name),
    name,
  );
  return spec.template.ownConfigs?.find(({ secret }) => secret)?.content;
}

function callerOf({
  port,
  certificate,
  token,
}: {
  port: number;
  certificate: string;
  token: string | undefined;
}) {
  const open = (method: string, path: string, body?: object) =>
    fetch(`https://127.0.0.1:${port}${path}`, {
      method,
      tls: { ca: certificate },
      headers: {
        authorization: `Bearer ${token}`,
        "content-type": `application/${method === "PATCH" ? "merge-patch+" : ""}json`,
      },
      body: JSON.stringify(body),
    });
  const send = async (...request: Parameters<typeof open>) => {
    const response = await open(...request);
    return { ...JSON.parse(await response.text()), code: response.status };
  };
  return {
    open,
    send,
    code: async (...request: Parameters<typeof open>): Promise<number> => (await send(...request)).code,
  };
}

const rules = [
  { apiGroups: [""], resources: ["pods", "pods/log", "secrets"], verbs: ["*"] },
  { apiGroups: ["apps"], resources: ["*"], verbs: ["get", "list"], resourceNames: ["idle"] },
  { apiGroups: ["*"], resources: ["leases"], verbs: ["get", "watch", "create", "update"] },
];
const job = (name: string, image: string) =>
  object("batch/v1", "Job", name, {
    spec: {
      template: {
        spec: { containers: [{ name, image }], restartPolicy: "Never", serviceAccountName: "web" },
      },
    },
  });
const messages = await run(
  "apply",
  account("web"),
  object(`${rbac}/v1`, "Role", "web", { rules }),
  binding("web", "web", ["Role", "web"]),
  workload("web", { serviceAccountName: "web" }),
  workload("idle"),
  job("finished", "job"),
  job("waiting", "web"),
);
await waitFor(
  "the Job has finished",
  async () => (await operator.inspect({ namespace: "shop", name: "finished" })).job?.last,
);
const hashes = () => Promise.all(["web", "waiting", "idle", "finished"].map(hashOf));
const before = await hashes();
await node.muster("run web --name pod-api -n shop --api fleet");
const server = await servePods(operator, {
  namespace: "shop",
  aliases: ["127.0.0.1"],
  listen: { hostname: "127.0.0.1", port: 0 },
  log: quiet,
});
const certificate = caOf(defined(await readCredentials(editor, "shop"), "the credentials"));
const withToken = (token: string | undefined) => callerOf({ port: server.port, certificate, token });
const editorServer = serveLocally(editor, 0, quiet);
const [web, kubectl] = [withToken(await tokenOf("web")), callerOf(editorServer)];
afterAll(async () => {
  await Promise.all([server.stop(), editorServer.stop()]);
  await node.close();
});

test.each([
  ["the pods' ca.crt", server.port, certificate],
  ["the kubeconfig's certificate", editorServer.port, editorServer.certificate],
])(
  "%s is a CA that passes strict verification, and the server has its own certificate",
  async (_, port, ca) => {
    const file = join(dirname(node.socketPath), `ca-${port}.crt`);
    await Bun.write(file, ca);
    const checks = [
      "-x509_strict",
      "-purpose",
      "sslserver",
      "-verify_ip",
      "127.0.0.1",
      "-verify_return_error",
    ];
    const shown =
      await Bun.$`openssl s_client -connect 127.0.0.1:${port} -CAfile ${file} ${checks} < /dev/null`.text();
    const [served, trusted] = [new X509Certificate(shown), new X509Certificate(ca)];
    expect([served.ca, trusted.ca, served.issuer]).toEqual([false, true, trusted.subject]);
  },
);

test("pods keep a stored certificate that is self-signed as their ca.crt", async () => {
  const stored = await operator.documents.get({ namespace: "muster", name: "pod-api.shop" });
  const credentials = JSON.parse(stored?.content ?? "");
  const own = new X509Certificate(selfSigned("kubernetes")).toString();
  expect(caOf({ ...credentials, certificate: own })).toBe(own);
});

test("an apply names the command that enables the API, and the parts of a Role that pods do not get", () => {
  expect(messages).toContain("muster add pod-api -n shop");
  expect(messages).toContain("is not fully granted for pods, pods/log, secrets");
});

test("enabling the API replaces only the unfinished pods that have a role", async () => {
  await waitFor("web has its token", async () => (await hashOf("web")) !== before[0]);
  await reconcile(editor, "shop");
  expect((await hashes()).map((hash, at) => hash !== before[at])).toEqual([true, true, false, false]);
  expect(await tokenOf("web", editor)).toBe(defined(await tokenOf("web"), "a token"));
});

test.each([
  ["GET", pods, 200],
  ["GET", "/api/v1/pods", 403],
  ["GET", "/api/v1/namespaces/blog/pods", 403],
  ["GET", `${pods}/web-0/log`, 403],
  ["GET", `${pods}/web-0/exec`, 403],
  ["DELETE", `${pods}/web-0`, 403],
  ["GET", "/api/v1/namespaces/shop/secrets", 403],
  ["GET", "/api/v1/namespaces/shop/services", 403],
  ["GET", "/apis/apps/v1/namespaces/shop/deployments", 403],
  ["GET", "/apis/apps/v1/namespaces/shop/deployments?fieldSelector=metadata.name=idle", 200],
  ["GET", "/apis/apps/v1/namespaces/shop/deployments/idle/scale", 200],
  ["GET", "/apis/apps/v1/namespaces/shop/deployments/idle?watch=true", 403],
  ["GET", "/apis/apps/v1/namespaces/shop/deployments/web", 403],
  ["DELETE", leases, 403],
])("a pod's %s %s gets %d", async (method, path, code) => {
  expect(await web.code(method, path)).toBe(code);
});

test("a token with other claims is refused", async () => {
  const [header, payload = "", signature] = (await tokenOf("web"))?.split(".") ?? [];
  const other = Buffer.from(Buffer.from(payload, "base64url").toString().replace("web", "default")).toString(
    "base64url",
  );
  for (const token of [undefined, `${header}.${other}.${signature}`])
    expect(await withToken(token).code("GET", pods)).toBe(401);
});

test("of the candidates on two servers, exactly one acquires each version of a Lease", async () => {
  let version: string | undefined;
  for (let round = 0; round < rounds(2, 30); round++) {
    const results = await Promise.all(
      [web, kubectl, web, kubectl].map(({ send }, at) => {
        const body = lease("race", `${round}-${at}`, version);
        return round === 0 ? send("POST", leases, body) : send("PUT", `${leases}/race`, body);
      }),
    );
    const winner = results.findIndex(({ code }) => code < 300);
    expect(results.filter(({ code }) => code === 409)).toHaveLength(3);
    expect(results[winner].spec.holderIdentity).toBe(`${round}-${winner}`);
    version = results[winner].metadata.resourceVersion;
  }
  expect(await web.code("PUT", `${leases}/race`, lease("race", "late"))).toBe(422);
  expect(await web.code("PUT", `${leases}/race`, lease("race", "late", `${Number(version) + 1e6}`))).toBe(
    409,
  );
});

test("a Lease's times get the six decimals that Go clients require", async () => {
  const spec = { acquireTime: "2030-01-31T12:00:00+01:00", renewTime: "2030-01-31T12:00:00.278Z" };
  expect((await web.send("POST", leases, { metadata: { name: "times" }, spec })).spec).toEqual({
    acquireTime: "2030-01-31T12:00:00.000000+01:00",
    renewTime: "2030-01-31T12:00:00.278000Z",
  });
});

describe.if(isLong)("in the long run", () => {
  test("the pod's automountServiceAccountToken overrides the account's, and a projected token needs neither", async () => {
    const projecting = (audience: string) => ({
      serviceAccountName: "off",
      containers: [{ ...containers[0], volumeMounts: [{ name: "api", mountPath: "/api" }] }],
      volumes: [
        { name: "api", projected: { sources: [{ serviceAccountToken: { path: "token", audience } }] } },
      ],
    });
    const workloads = [
      workload("plain"),
      workload("on", { serviceAccountName: "off", automountServiceAccountToken: true }),
      workload("projected", projecting("")),
      workload("off", { serviceAccountName: "off" }),
      workload("vault", projecting("vault")),
    ];
    await run("apply", account("off", { automountServiceAccountToken: false }), ...workloads);
    const tokens = await Promise.all(workloads.map(({ metadata }) => tokenOf(metadata.name)));
    expect(await Promise.all(tokens.map((token) => token && withToken(token).code("GET", pods)))).toEqual([
      403,
      403,
      403,
      undefined,
      undefined,
    ]);
    await run("delete", ...workloads);
  });

  test("old pods share no token directory with a version that has another account or host access", async () => {
    const directories = new Set<string>();
    for (const pod of [{}, { serviceAccountName: "web" }, { serviceAccountName: "web", hostPID: true }]) {
      await run("apply", workload("changing", pod));
      const { spec } = await operator.inspect({ namespace: "shop", name: "changing" });
      directories.add(JSON.stringify(spec.template.containers[0]?.mounts));
      expect(JSON.stringify(spec)).not.toContain(defined(await tokenOf("changing"), "a token"));
    }
    expect(directories.size).toBe(3);
    await run("delete", workload("changing"));
  });

  test("a ClusterRoleBinding gives a running workload a token for its own namespace", async () => {
    await node.muster("run web --name other -n blog");
    await run("apply", binding("all", "default", ["ClusterRole", "view"], "ClusterRoleBinding"));
    await waitFor("idle has its token", async () => (await hashOf("idle")) !== before[2]);
    const idle = withToken(await tokenOf("idle", editor));
    const { items } = await idle.send("GET", "/api/v1/pods");
    expect(new Set(JSON.stringify(items).match(/"namespace":"\w+"/g))).toEqual(
      new Set(['"namespace":"shop"']),
    );
    expect([await idle.code("GET", "/api/v1/nodes"), await idle.code("GET", leases)]).toEqual([403, 403]);
  });

  test("a manifest creates and deletes a Lease, but does not take it from its holder", async () => {
    const declared = (spec: object) => object("coordination.k8s.io/v1", "Lease", "declared", { spec });
    await run("apply", declared({}));
    const { metadata } = await web.send("GET", `${leases}/declared`);
    const watch = await web.open(
      "GET",
      `${leases}?watch=true&timeoutSeconds=6&resourceVersion=${metadata.resourceVersion}`,
    );
    expect(await kubectl.code("PATCH", `${leases}/declared`, lease("declared", "a"))).toBe(200);
    expect(await watch.text()).toMatch(/"MODIFIED".*"holderIdentity":"a"/);
    await run("apply", declared({ holderIdentity: "b" }));
    expect((await web.send("GET", `${leases}/declared`)).spec).toEqual({ holderIdentity: "a" });
    await run("delete", declared({}));
    expect(await web.code("GET", `${leases}/declared`)).toBe(404);
  });

  test("an editor changes neither the permissions nor the Lease of an operator-only workload", async () => {
    const objects = [
      account("host"),
      binding("host", "host", ["Role", "web"]),
      workload("host", { serviceAccountName: "host", hostPID: true }),
    ];
    await run("apply", ...objects);
    const [host, hash] = [withToken(await tokenOf("host")), await hashOf("host")];
    const { metadata } = await host.send("POST", leases, lease("host", "a"));
    for (const { code } of [web, kubectl, withToken(await tokenOf("host", editor))])
      expect(await code("PUT", `${leases}/host`, lease("host", "b", metadata.resourceVersion))).toBe(403);
    for (const key of ["shared.host", "owner.host", "credentials"])
      await expect(editor.stores.remove({ namespace: "shop", name: "pod-api" }, key)).rejects.toThrow(
        "operator",
      );
    for (const name of ["Role.web", "RoleBinding.host", "ServiceAccount.host"])
      await expect(editor.documents.delete({ namespace: "shop", name })).rejects.toThrow("operator");
    // The deletion of a collection begins with this dry run, so that a refusal deletes nothing.
    for (const path of [`${pods}?labelSelector=app%3Dhost&`, `${leases}?`])
      expect(await kubectl.code("DELETE", `${path}dryRun=All`)).toBe(403);
    await kubectl.send("POST", bindings, binding("more", "host", ["ClusterRole", "admin"]));
    await reconcile(editor, "shop");
    await reconcile(operator, "shop");
    expect([await host.code("GET", leases), await hashOf("host")]).toEqual([403, hash]);
    await run("delete", ...objects);
    await waitFor("the Lease is free", async () => (await kubectl.code("DELETE", `${leases}/host`)) === 200);
  });

  test.each([2, 3])("machine %d cannot acquire a Lease while it is partitioned", async (index) => {
    const { world } = node;
    const [alone, socketPath] = [world.node(index), join(node.directory, `${index}.sock`)];
    const api = await createApi(defined(alone.agent, "an agent"), { socketPath });
    const local = serveLocally(new MusterClient(socketPath), 0, quiet);
    const { metadata } = await web.send("GET", `${leases}/race`);
    const acquire = ({ code }: typeof web, holder: string) =>
      code("PUT", `${leases}/race`, lease("race", holder, metadata.resourceVersion));
    for (const other of world.nodes) if (other !== alone) world.net.cut(alone.id, other.id);
    expect(await acquire(callerOf(local), "minority")).toBe(503);
    // The partition outlasts the recovery of documents.
    await waitFor("the machine is dead", async () =>
      (await operator.nodes({})).some(({ status }) => status === "dead"),
    );
    expect(
      await Promise.all([acquire(callerOf(local), "minority"), acquire(web, `majority-${index}`)]),
    ).toEqual([503, 200]);
    const first = (caller: typeof web) =>
      caller.code("POST", leases.replace("shop", `new-${index}`), lease("first", "minority"));
    expect(await first(callerOf(local))).toBe(503);
    world.net.healAll();
    await waitFor(
      "the old version is refused",
      async () => (await acquire(callerOf(local), "minority")) === 409,
    );
    await waitFor("all are alive", async () =>
      (await operator.nodes({})).every(({ status }) => status === "alive"),
    );
    await local.stop();
    await api.close(0);
  });

  test.each([
    ["binding", binding("web", "web", ["Role", "web"]), 403],
    ["account", account("web"), 401],
  ])("deleting the %s ends an open watch, and replaces no pod", async (_name, removed, code) => {
    const [watch, hash] = [await web.open("GET", `${pods}?watch=true`), await hashOf("web")];
    await run("delete", removed);
    expect(await watch.text()).toContain('"app":"web"');
    expect([await web.code("GET", pods), await hashOf("web")]).toEqual([code, hash]);
    await run("apply", removed);
  });

  test("only an operator can disable the API, which ends the access and replaces no pod", async () => {
    const [key, enabled] = [{ namespace: "shop", name: "pod-api" }, await hashes()];
    const watch = await web.open("GET", `${pods}?watch=true`);
    await expect(editor.delete(key)).rejects.toThrow("operator");
    await operator.delete(key);
    await watch.text();
    await reconcile(operator, "shop");
    expect([await web.code("GET", pods), await tokenOf("web"), await hashes()]).toEqual([
      401,
      undefined,
      enabled,
    ]);
  });

  test("with full disks, no Lease is acquired, and the server ends", async () => {
    const ended = server.ended.catch(String);
    for (const { disk } of node.world.nodes) disk.isFull = true;
    expect(await kubectl.code("POST", leases, lease("full", "a"))).toBeGreaterThanOrEqual(500);
    expect(await ended).toContain("no space left");
  });
});
