/** Tests of the API sockets that an in-memory node creates for its replicas. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { once } from "node:events";
import { existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, statSync } from "node:fs";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { createMemoryNode } from "../../../test/memory-node.ts";
import { waitFor } from "../../../test/wait-for.ts";
import { defined } from "../../model/assert.ts";
import { policyRefusal } from "../../model/fleet/node-policy.ts";
import { needsOf, singleContainer } from "../../model/deployment/template.ts";
import type { Logger } from "../../ports/logger.ts";
import { runAgainst } from "../../cli/testing/cli-harness.ts";
import { connectionsMax } from "../users/user-socket.ts";
import { createApi } from "../server.ts";
import { watchesMax } from "./replica-socket.ts";
import { apiScopes } from "../../model/permissions/caller.ts";

const directory = mkdtempSync(join(tmpdir(), "muster-sockets-"));
const quiet = (): void => {};
const logger: Logger = { debug: quiet, info: quiet, warn: quiet, error: quiet, child: () => logger };
const programs = { directory, logger };
const node = await createMemoryNode({ listen: { programs } });

async function must(text: string, input?: string): Promise<string> {
  const { code, out, errors } = await node.muster(text, input);
  expect(code, errors).toBe(0);
  return out;
}

/** Returns a program's socket path. Each test program is named after its `api` value. */
function socketOf(name: string): string {
  const found = readdirSync(directory).find((one) => one.startsWith(`${name}-0-`));
  return join(directory, defined(found, `the directory of ${name}`), "muster.sock");
}
const as = (name: string, text: string, input?: string) =>
  runAgainst(socketOf(name), ["-n", "shop", ...text.split(" ")], input);
const ask = (unix: string, path: string, init: RequestInit = {}) =>
  fetch(`http://muster${path}`, { ...init, unix });
const ended = (response: Response): Promise<unknown> => response.text().catch(quiet);

beforeAll(async () => {
  for (const api of apiScopes) await must(`run web --name ${api} -n shop --api ${api} --wait`);
  await must("run web --name plain -n shop --wait");
});
afterAll(async () => {
  await node.close();
  rmSync(directory, { recursive: true });
});

test("a replica with api gets a socket that identifies it, inside a root-only directory", async () => {
  expect(readdirSync(directory).filter((name) => name.startsWith("plain"))).toEqual([]);
  const modes = [directory, dirname(socketOf("self")), socketOf("self")].map(
    (path) => statSync(path).mode & 0o777,
  );
  expect(modes).toEqual([0o700, 0o755, 0o666]);
  expect(await (await ask(socketOf("self"), "/v1/self")).json()).toMatchObject({
    ...{ caller: "shop/self/0", deployment: "shop/self", replica: 0, api: "self", namespaces: ["shop"] },
  });
  expect((await as("read", "whoami")).out).toStartWith("shop/read/0 has api: read (connected to ");
});

test.each([
  "ps",
  "inspect self",
  "logs self",
  "logs self --since 1970-01-02T00:00:00Z",
  "logs --all --since 1970-01-02T00:00:00Z",
  "events self",
  "cohort show self",
  "rollout status self",
])("api: self runs muster %s", async (text) => {
  const { code, out, errors } = await as("self", text);
  expect(code, errors).toBe(0);
  expect(out).not.toContain("plain");
});

test.each([
  ["mounts: [data:/run/muster]\napi: self", "is reserved for the API socket"],
  ["files: [{path: /run/muster/muster.sock, content: x}]\napi: self", "is reserved for the API socket"],
  ["api: true", "self, namespace, read"],
])("a manifest with %j is refused", async (fields, text) => {
  expect((await node.muster("apply -f -", `name: wrong\nimage: web\n${fields}`)).errors).toContain(text);
});

test.each(["self", "read"])(
  "api: %s can use its own store, including secrets, but no other store's values",
  async (name) => {
    const put = { method: "PUT", body: "hunter2" };
    await ask(node.socketPath, "/v1/stores/shop/plain/values/key", put);
    const own = `/v1/stores/shop/${name}/values/key`;
    expect((await ask(socketOf(name), `${own}?secret=true`, put)).status).toBe(200);
    expect(await (await ask(socketOf(name), `${own}?stale=true`)).text()).toBe("hunter2");
    for (const init of [{}, put])
      expect((await ask(socketOf(name), "/v1/stores/shop/plain/values/key", init)).status).toBe(403);
    const listed = await (await ask(socketOf(name), "/v1/stores")).text();
    expect([listed.includes(`"${name}"`), listed.includes('"plain"')]).toEqual([true, name === "read"]);
  },
);

test("editors of the namespace can only read the non-secret values of a program's store", async () => {
  const store = "/v1/stores/shop/read";
  const put = { method: "PUT", body: "abc" };
  await ask(socketOf("read"), `${store}/values/commit`, put);
  await ask(socketOf("read"), `${store}/values/token?secret=true`, put);
  const requests: readonly (readonly [string, RequestInit])[] = [
    ["/values/token", {}],
    ["/values/commit", put],
    ["/values/commit", { method: "DELETE" }],
    ["/locks/leader", {}],
    ["/locks/leader?fence=1", { method: "DELETE" }],
    ["/recovery", { method: "POST", body: "{}" }],
    ["", { method: "DELETE" }],
  ];
  for (const [path, init] of requests) {
    const response = await ask(socketOf("namespace"), `${store}${path}`, init);
    expect(response.status, path).toBe(403);
    expect(await response.text()).toContain("belongs to the program shop/read");
  }
  expect(await (await ask(socketOf("namespace"), `${store}/values/commit`)).text()).toBe("abc");
  expect((await ask(socketOf("fleet"), `${store}/values/token`)).status).toBe(200);
  for (const name of ["plain", "namespace", "nobodys"])
    expect((await ask(socketOf("namespace"), `/v1/stores/shop/${name}/values/key`, put)).status).toBe(200);
});

test("an editor may write only the pause key, and only in the store of a program with api: namespace", async () => {
  await must("run web --name other -n shop --api namespace --wait");
  const statusOf = async (path: string, method: string): Promise<number> =>
    (await ask(socketOf("namespace"), `/v1/stores/shop/${path}`, { method })).status;
  for (const method of ["PUT", "DELETE"]) {
    expect(await statusOf("other/values/muster.pause", method)).toBe(200);
    for (const path of ["other/values/status", "fleet/values/muster.pause", "self/values/muster.pause"])
      expect(await statusOf(path, method)).toBe(403);
  }
  await must("delete other --yes -n shop --wait");
});

test("a program scales itself only under a quota, and the history names it", async () => {
  await must("run web --name grows -n shop --api self --wait");
  expect((await as("grows", "scale grows 2")).errors).toContain("muster namespace quota shop");
  await must("namespace quota shop --storage 1Gi");
  expect((await as("grows", "scale grows 2")).errors).toContain("a quota of CPU, memory or replicas");
  await must("namespace quota shop --replicas 7");
  expect(await as("grows", "scale grows 2 --wait")).toMatchObject({ code: 0 });
  expect((await as("grows", "scale grows 3")).errors).toContain(
    "the quota of the namespace shop does not allow this change",
  );
  expect(await as("grows", "restart grows")).toMatchObject({ code: 0 });
  expect(await must("events grows -n shop")).toMatch(/scaled +shop\/grows\/0/);
  await must("namespace quota shop --none");
});

test.each([
  "run web --name more --api self",
  "delete namespace",
  "delete fleet",
  "scale fleet 0",
  "restart fleet",
  "rollout undo namespace",
  "exec fleet -- exit 0",
  "exec namespace -- exit 0",
  "run --rm --from fleet -- exit 0",
])("api: namespace may not run muster %s", async (text) => {
  const { code, errors } = await as("namespace", text);
  expect(code).not.toBe(0);
  expect(errors).toContain("shop/namespace/0 has api: namespace");
  expect(errors).toContain("(the field api), so only an operator may");
});

test("api: namespace can apply and prune other deployments, but cannot change its own spec", async () => {
  const apply = (manifest: string) =>
    as("namespace", "apply -f - --application git --prune --wait", manifest);
  expect(await apply("name: one\nimage: web")).toMatchObject({ code: 0 });
  expect(await apply("name: two\nimage: web")).toMatchObject({ code: 0 });
  for (const more of ["\napi: fleet", ""])
    expect((await apply(`name: namespace\nimage: web${more}`)).errors).toContain("only an operator may");
  const listed = await must("ps -n shop");
  expect([/\bone +[1-9]/, /\btwo\b/, /\bnamespace\b/].map((name) => name.test(listed))).toEqual([
    false,
    true,
    true,
  ]);
});

test("Muster-As requires api: fleet, and limits the request to that user's access", async () => {
  const headers = { "Muster-As": "ann" };
  const scale = (namespace: string) =>
    ask(socketOf("fleet"), `/v1/deployments/${namespace}/plain/scale`, {
      method: "PUT",
      headers,
      body: '{"replicas":2}',
    });
  expect(await (await scale("shop")).text()).toContain("acts for ann, who has no access");
  await must("access add ann --role editor -n shop");
  expect([(await scale("shop")).status, (await scale("bank")).status]).toEqual([200, 403]);
  expect(await must("events plain -n shop")).toMatch(/scaled +ann/);
  for (const unix of [node.socketPath, ...["self", "namespace", "read"].map(socketOf)])
    expect(await (await ask(unix, "/v1/self", { headers })).text()).toContain(
      "only a program with api: fleet",
    );
  for (const [name, status] of [
    ["root", 403],
    ["", 400],
    ["ann, bob", 400],
  ] as const)
    expect((await ask(socketOf("fleet"), "/v1/self", { headers: { "Muster-As": name } })).status).toBe(
      status,
    );

  const watch = await ask(socketOf("fleet"), "/v1/watch", { headers });
  await must("access rm ann");
  await ended(watch);
  expect((await scale("shop")).status).toBe(403);
});

test("a replica's watches are limited, and closing them frees the slots", async () => {
  const abort = new AbortController();
  const watch = (name: string, { signal } = abort) => ask(socketOf(name), "/v1/watch", { signal });
  const all = await Promise.all(Array.from({ length: watchesMax.replica + 1 }, () => watch("read")));
  expect(all.map(({ status }) => status).filter((status) => status !== 200)).toEqual([429]);
  expect((await watch("self")).status).toBe(200);
  abort.abort();
  const again = new AbortController();
  await waitFor("a watch slot is free", async () => ((await watch("read", again)).ok ? true : undefined));
  again.abort();
});

test("a replica's connections are limited, and other replicas are still served", async () => {
  await must("run web --name greedy -n shop --api self --wait");
  const held = [];
  for (let count = 0; count < connectionsMax; count++) {
    const socket = connect(socketOf("greedy"));
    await once(socket, "connect");
    held.push(socket);
  }
  expect((await ask(socketOf("greedy"), "/v1/self")).status).toBe(429);
  expect((await ask(socketOf("self"), "/v1/self")).status).toBe(200);
  for (const socket of held) socket.destroy();
});

test("the socket and its streams are closed when the replica stops", async () => {
  await must("run web --name brief -n shop --api read --wait");
  const path = socketOf("brief");
  const watch = await ask(path, "/v1/watch");
  await must("scale brief 0 -n shop");
  await ended(watch);
  expect(existsSync(dirname(path))).toBe(false);
});

test("a restarted API server reuses the socket directories and removes stale ones", async () => {
  const before = statSync(dirname(socketOf("self"))).ino;
  await node.api.close(0);
  mkdirSync(join(directory, "left"));
  const next = await createApi(node.agent, { socketPath: join(node.directory, "next"), programs });
  expect((await as("self", "whoami")).code).toBe(0);
  expect([statSync(dirname(socketOf("self"))).ino, existsSync(join(directory, "left"))]).toEqual([
    before,
    false,
  ]);
  await next.close(0);
});

test("a machine may refuse api", () => {
  const requests = { ...needsOf({ ...singleContainer({ image: "web" }), api: "self" }), namespace: "shop" };
  const policy = { refuseImages: [], refuseNamespaces: [] };
  expect<unknown>(policyRefusal({ ...policy, refuseAccess: ["api"] }, requests)).toBe(
    "takes no replica with api",
  );
  expect(policyRefusal({ ...policy, refuseAccess: ["privileged", "paths"] }, requests)).toBeUndefined();
});
