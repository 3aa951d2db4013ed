/**
 * Sends every API request as each kind of caller, and compares the result with the table in
 * docs/reference/access.md.
 */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { userAt, type User } from "../../../test/callers.ts";
import { createMemoryNode } from "../../../test/memory-node.ts";
import { waitFor } from "../../../test/wait-for.ts";
import { jobDefaults } from "../../model/jobs/job.ts";
import { defined } from "../../model/assert.ts";
import { pastStepMs } from "../../model/usage/past-usage.ts";
import { hasRole, leastRole, roles, rootCaller, apiScopes } from "../../model/permissions/caller.ts";
import { programCaller } from "../../model/permissions/program.ts";
import type { Probe } from "../../model/container/probe.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { singleContainer } from "../../model/deployment/template.ts";
import { pause } from "../../ports/clock.ts";
import { waitUntilReady } from "../../client/waiting/wait.ts";
import type { Endpoint } from "../http/endpoint.ts";
import { openApiDocument } from "../openapi/document.ts";
import { endpoints } from "../routes.ts";

const password = "hunter2";
const node = await createMemoryNode({ images: ["shop-app", "bank-app"] });
const root = userAt(node, rootCaller);
const users = [
  ...roles.map((role) => userAt(node, { name: `any-${role}`, role })),
  ...(["viewer", "deployer", "editor"] as const).map((role) =>
    userAt(node, { name: role, role, namespaces: ["shop"] }),
  ),
];
/**
 * Two programs per scope: a request targets the own deployment of one, and a neighbouring deployment for the
 * other.
 */
const programs = apiScopes.flatMap((api) =>
  ["shop/web", "shop/absent"].map((deployment) =>
    userAt(node, programCaller({ deployment, replica: 0, api })),
  ),
);

function specIn(namespace: string): DeploymentSpec {
  const times = { initialDelayMs: 3_600_000, periodMs: 10_000, timeoutMs: 1_000 };
  const liveness: Probe = {
    action: { kind: "http", port: 80, path: `/${password}`, scheme: "http", headers: { key: password } },
    ...{ ...times, successThreshold: 1, failureThreshold: 3 },
  };
  const template = singleContainer({
    image: `${namespace}-app`,
    entrypoint: ["/app", password],
    command: [password],
    env: { KEY: password },
    files: [{ path: "/etc/key", content: password, mode: 0o644 }],
    mounts: [{ kind: "volume", volume: "data", target: "/data", readOnly: false }],
    probes: { liveness },
    preStop: { kind: "exec", command: ["exit", "0", password] },
  });
  const ownConfigs = [{ name: "key", content: password }];
  return { namespace, name: "web", replicas: 1, template: { ...template, ownConfigs, document: password } };
}

beforeAll(async () => {
  for (const spec of ["shop", "bank"].map(specIn)) {
    const write = await root.client.declare(spec, { createOnly: true });
    await waitUntilReady(root.client, spec, write, {
      timeoutMs: 30_000,
      signal: new AbortController().signal,
    });
    await root.client.setNamespace(spec.namespace, true);
    await root.client.stores.put(spec, "key", password);
    await root.client.snapshots.take({ of: { namespace: spec.namespace, name: spec.name } });
    await root.client.documents.put({ ...spec, content: password, secret: true });
  }
  const { signal } = new AbortController();
  const archive = await Array.fromAsync(await root.client.saveImages(["shop-app", "bank-app"], signal));
  await Array.fromAsync(
    root.client.uploadImages(new Blob([Buffer.concat(archive)]).stream(), { signal, namespace: "*" }),
  );
  // Wait for the next sample, so that the usage history contains both namespaces.
  await pause(node.world.clock, pastStepMs);
});
afterAll(async () => {
  await Promise.all([root, ...users, ...programs].map((user) => user.close()));
  await node.close();
});

interface Sample {
  /** Name of the deployment in the path. `web` exists. */
  readonly name?: string;
  readonly query?: string;
  readonly body?: object | string;
  /** The handler rejects the request, which proves that it passed authorization. */
  readonly isInvalid?: true;
}

/**
 * Returns the query or body for each route that needs one. No sample changes the fleet, so that all callers
 * see the same state.
 */
function samplesFor(namespace: string): Readonly<Record<string, Sample>> {
  const spec = specIn(namespace);
  const reference = `${namespace}-app`;
  const snapshot = { namespace, node: "0".repeat(32), id: "0".repeat(16) };
  const snapshotQuery = new URLSearchParams(snapshot).toString();
  const absent = { namespace, name: "absent" };
  return {
    "GET /v1/nodes/page": { query: `namespace=${namespace}` },
    "PUT /v1/nodes": { body: { node: "absent", availability: "open" } },
    "DELETE /v1/nodes": { query: "node=absent" },
    "DELETE /v1/nodes/conflicts": { query: "name=default/absent" },
    "POST /v1/nodes/labels": { body: { node: "absent" } },
    "POST /v1/invites": { body: { ttlMs: 60_000 } },
    "DELETE /v1/invites": { query: "invite=00000000" },
    "POST /v1/access": { body: { name: "ann", role: "viewer", allNamespaces: true } },
    "DELETE /v1/access": { query: "name=absent" },
    "POST /v1/down": { body: { keep: true, halt: true }, isInvalid: true },
    "POST /v1/namespaces/NAMESPACE/quota-plan": { body: { declared: [] } },
    "PUT /v1/namespaces": { body: { name: namespace, isOpen: true } },
    "GET /v1/names": { query: `name=web&namespace=${namespace}` },
    "GET /v1/network/trace": { query: `from=shop/web&to=${namespace}/web/0` },
    "DELETE /v1/images": { query: "reference=absent" },
    "GET /v1/images/details": { query: `reference=${reference}` },
    "GET /v1/images/ports": { query: `reference=${reference}` },
    "POST /v1/images/pull": { body: { reference } },
    "POST /v1/images/blobs": { body: { blobs: [] } },
    "POST /v1/images/tags": { body: { references: [reference] } },
    "POST /v1/images/load": { body: { path: join(node.directory, "absent.tar") } },
    "POST /v1/images/upload": { body: "no archive" },
    "POST /v1/images/save": { body: { references: ["absent"] } },
    "POST /v1/images/push": { body: { reference: "absent" } },
    "POST /v1/images/prune": { body: {} },
    "GET /v1/volumes/locations": { query: `namespace=${namespace}&name=web` },
    "DELETE /v1/volumes": { query: `namespace=${namespace}&name=web&volume=data` },
    "DELETE /v1/volumes/replicated": { query: `namespace=${namespace}&volume=data` },
    "DELETE /v1/volumes/old": { query: `namespace=${namespace}&name=web&volume=data` },
    "POST /v1/volumes/moves": { body: { namespace, name: "web", to: "absent" } },
    "DELETE /v1/volumes/moves": { query: `from=${"0".repeat(32)}&id=${"0".repeat(16)}` },
    "GET /v1/volumes/snapshots": { query: `namespace=${namespace}` },
    "POST /v1/volumes/snapshots": { body: { of: absent } },
    "DELETE /v1/volumes/snapshots": { query: snapshotQuery },
    "POST /v1/volumes/snapshots/restores": { body: { snapshot, into: absent } },
    "POST /v1/volumes/snapshots/imports": {
      body: { of: absent, name: "x", atMs: 0, volumes: ["data"], bytes: 0, archive: { dryRun: true } },
    },
    "POST /v1/volumes/snapshots/imports/finish": { body: snapshot },
    "PUT /v1/volumes/snapshots/archive": { query: snapshotQuery, body: {} },
    "GET /v1/volumes/snapshots/archive": { query: `${snapshotQuery}&volume=data` },
    "GET /v1/volumes/snapshots/operations": { query: snapshotQuery },
    "DELETE /v1/volumes/snapshots/operations": { query: snapshotQuery },
    "GET /v1/deployments": { query: `namespace=${namespace}` },
    "GET /v1/audit": { query: `namespace=${namespace}` },
    "GET /v1/usage/past": { query: `namespace=${namespace}` },
    "GET /v1/watch": { query: `namespace=${namespace}&kinds=deployment,node,namespace,event,usage,document` },
    "POST /v1/watch": { body: { namespace, kinds: ["deployment", "event"] } },
    "GET /v1/documents": { query: `namespace=${namespace}` },
    "PUT /v1/documents/NAMESPACE/NAME": { body: password },
    "DELETE /v1/documents/NAMESPACE/NAME": { name: "absent" },
    "GET /v1/stores": { query: `namespace=${namespace}` },
    "DELETE /v1/stores/NAMESPACE/NAME": { name: "absent" },
    "POST /v1/stores/NAMESPACE/NAME/recovery": { body: {} },
    "PUT /v1/stores/NAMESPACE/NAME/values/KEY": { body: password },
    "DELETE /v1/stores/NAMESPACE/NAME/values/KEY": { name: "absent" },
    "POST /v1/stores/NAMESPACE/NAME/locks/LOCK": { query: `holder=${"0".repeat(24)}.${"0".repeat(32)}` },
    "DELETE /v1/stores/NAMESPACE/NAME/locks/LOCK": { query: "fence=1" },
    "POST /v1/self/traffic": { body: { reports: "none" }, isInvalid: true },
    "PUT /v1/self/gauges": { body: { gauges: "none" }, isInvalid: true },
    "PUT /v1/self/problems": { body: { problems: "none" }, isInvalid: true },
    "POST /v1/watch/ack": { body: { n: 1 } },
    "POST /v1/watch/took": { body: { n: 1 } },
    ...Object.fromEntries(
      ["secrets", "configs"].flatMap((kinds): [string, Sample][] => [
        [`PUT /v1/${kinds}/NAMESPACE`, { body: { name: "absent", content: "\0" }, isInvalid: true }],
        [`DELETE /v1/${kinds}/NAMESPACE`, { query: "name=absent" }],
        [`GET /v1/${kinds}/NAMESPACE/history`, { query: "name=absent" }],
        [`POST /v1/${kinds}/NAMESPACE/undo`, { body: { name: "absent" } }],
      ]),
    ),
    "GET /v1/configs/NAMESPACE/content": { query: "name=absent" },
    "PUT …": { body: spec },
    "POST …/dry-run": { body: spec },
    "POST …/rollout/dry-run": { body: { to: 1 } },
    "POST …/sealed": { body: spec },
    "DELETE …": { name: "absent" },
    "POST …/data/dry-run": { query: "node=absent" },
    "DELETE …/data": { query: "node=absent" },
    "POST …/copies/verify": { body: {} },
    "POST …/copies/keep": { body: { node: "absent" } },
    "POST …/restart": { name: "absent" },
    "POST …/rollout": { body: { kind: "resume" } },
    "POST …/recovery": { body: {} },
    "PUT …/scale": { body: { replicas: 1 } },
    "GET …/runs": { isInvalid: true },
    "POST …/runs": { isInvalid: true },
    "POST …/runs/end": { isInvalid: true },
    "GET …/exec": { isInvalid: true },
    "GET …/attach": { isInvalid: true },
    "GET …/forward": { query: "port=80", isInvalid: true },
    "GET …/files": { query: "path=/in", name: "absent" },
    "PUT …/files": { query: "path=/in", body: "an archive" },
  };
}

function routeOf({ method, path }: Endpoint): string {
  return `${method} ${path.replace("/v1/deployments/:namespace/:name", "…").replace(/:(\w+)/g, (_, part: string) => part.toUpperCase())}`;
}

async function send({ socketPath }: User, { method, path }: Endpoint, namespace: string, sample: Sample) {
  const { name = "web", query, body } = sample;
  const address = path
    .replace(":namespace", namespace)
    .replace(":name", name)
    .replace(/:key|:lock/, "key");
  const response = await fetch(`http://muster${address}${query === undefined ? "" : `?${query}`}`, {
    unix: socketPath,
    method,
    ...(body === undefined ? {} : { body: typeof body === "string" ? body : JSON.stringify(body) }),
  });
  let text = "";
  for await (const piece of response.body ?? []) {
    text += Buffer.from(piece).toString();
    // Stop reading an endless stream once it has sent its initial state.
    if (/\{"(synced|held)"/.test(text)) break;
  }
  return { status: response.status, text };
}

const page = readFileSync(join(import.meta.dir, "../../../docs/reference/access.md"), "utf8");
const table = page.split("\n").flatMap((line) => {
  const [, requests = "", role, namespaces = ""] = line.split("|").map((cell) => cell.trim());
  const least = roles.find((one) => one === role);
  const routes = [...requests.matchAll(/`((?:GET|PUT|POST|DELETE) [^`]+)`/g)];
  return least === undefined ? [] : routes.map(([, route = ""]) => ({ route, least, namespaces }));
});

test("every route has one row in the access table, and the OpenAPI document agrees", () => {
  const { paths } = openApiDocument(endpoints, "0");
  const documented = endpoints.map((one) => {
    const operation = paths[one.path.replace(/:(\w+)/g, "{$1}")]?.[one.method.toLowerCase()];
    return `${routeOf(one)}: ${leastRole[defined(operation, "its operation")["x-needs"]]}`;
  });
  expect(table.map(({ route, least }) => `${route}: ${least}`).toSorted()).toEqual(documented.toSorted());
});

test.each(endpoints.map((one): [string, Endpoint] => [routeOf(one), one]))("%s", async (route, endpoint) => {
  const row = defined(
    table.find((one) => one.route === route),
    "its row in docs/reference/access.md",
  );
  const ask = (user: User, namespace: string) =>
    send(user, endpoint, namespace, samplesFor(namespace)[route] ?? {});
  const roots = await ask(root, "shop");
  expect(roots.status === 400, roots.text).toBe(samplesFor("shop")[route]?.isInvalid === true);

  for (const user of users) {
    const { caller } = user;
    const own = await ask(user, "shop");
    const isAllowed = hasRole(caller, row.least);
    // The sample has a document, so a deployer passes the route's check and fails the next one.
    if (caller.role === "deployer" && row.least === "deployer" && route.includes("…"))
      expect(own.text).toContain("changing a Kubernetes workload requires the editor role");
    else expect(own.status, `${caller.name}: ${own.text}`).toBe(isAllowed ? roots.status : 403);
    if (!isAllowed)
      expect(JSON.parse(own.text).problem).toMatchObject({
        code: "forbidden",
        helps: [{ kind: "grant-access", name: caller.name, role: row.least }],
      });
    if (!hasRole(caller, "editor")) expect(own.text).not.toContain(password);
    if (["any-deployer", "any-editor"].includes(caller.name) && isAllowed && row.namespaces.includes("own")) {
      const system = await ask(user, "muster");
      expect(system.status === 403, system.text).toBe(row.least !== "viewer");
    }
    if (caller.namespaces === undefined || !isAllowed) continue;

    expect(own.text).not.toContain("bank");
    const [there, absent] = [await ask(user, "bank"), await ask(user, "void")];
    expect(there.status === 403, `${caller.name}: ${there.text}`).toBe(row.namespaces.includes("own"));
    if (there.status >= 400) expect(there.text.replaceAll("bank", "void")).toBe(absent.text);
    if (
      !row.namespaces.includes("filtered") ||
      endpoint.method !== "GET" ||
      route === "GET /v1/images/details" ||
      // A move needs two machines, so volume-move.test.ts covers this route.
      route === "GET /v1/volumes/moves"
    )
      continue;
    // Without a namespace filter, root sees all namespaces.
    expect((await send(root, endpoint, "shop", {})).text).toContain("bank");
    const { text } = await send(user, endpoint, "shop", {});
    expect([text.includes("shop"), text.includes("bank")]).toEqual([true, false]);
  }
});

/**
 * Returns deployments whose failure messages quote the marker, in a probe's output or as a command that does
 * not exist.
 */
function failingIn(namespace: string): readonly DeploymentSpec[] {
  const times = { initialDelayMs: 0, periodMs: 1_000, timeoutMs: 1_000, successThreshold: 1 };
  const liveness: Probe = {
    action: { kind: "exec", command: ["fatal", "1"] },
    ...times,
    failureThreshold: 1,
  };
  const image = "shop-app";
  return Object.entries({
    probe: singleContainer({ image, env: { KEY: password }, probes: { liveness } }),
    command: singleContainer({ image, entrypoint: [`absent --key=${password}`] }),
  }).flatMap(([name, template]): DeploymentSpec[] => [
    { namespace, name, replicas: 1, template },
    {
      ...{ namespace, name: `${name}-job`, replicas: 1 },
      ...{ template: { ...template, restart: "never" }, job: { ...jobDefaults, tries: 1 } },
    },
  ]);
}

test.each([
  ["a viewer", "any-viewer", "faulty"],
  ["a deployer", "any-deployer", "faulty"],
  ["an editor of all namespaces, in the namespace muster", "any-editor", "muster"],
])("no route shows a probe's output or a failed command to %s", async (_, name, namespace) => {
  const markers = new RegExp(`${password}|FATAL`);
  const user = defined(
    users.find(({ caller }) => caller.name === name),
    name,
  );
  const specs = failingIn(namespace);
  for (const spec of specs) await root.client.declare(spec, { createOnly: true });
  for (const spec of specs)
    await waitFor(`root sees why ${spec.name} fails`, async () =>
      markers.test((await root.muster(`events ${namespace}/${spec.name}`)).out),
    );
  for (const endpoint of endpoints.filter(({ needs }) => needs === "look"))
    for (const spec of endpoint.path.includes(":name/") || endpoint.path.endsWith(":name")
      ? specs
      : [undefined]) {
      const route = routeOf(endpoint);
      const sample = { ...samplesFor(namespace)[route], ...(spec === undefined ? {} : { name: spec.name }) };
      expect((await send(user, endpoint, namespace, sample)).text, route).not.toMatch(markers);
    }
  for (const spec of specs) await root.client.delete(spec);
  await waitFor(
    "the deployments are gone",
    async () => (await node.agent.deployments.list(namespace)).length === 0,
  );
});

const ofEveryProgram = page.slice(page.indexOf("| every program may also ask"));

test.each(endpoints.map((one): [string, Endpoint] => [routeOf(one), one]))(
  "programs: %s",
  async (route, endpoint) => {
    const row = defined(
      table.find((one) => one.route === route),
      "its row in docs/reference/access.md",
    );
    const ask = (user: User, namespace: string) =>
      send(user, endpoint, namespace, samplesFor(namespace)[route] ?? {});
    const roots = await ask(root, "shop");
    const named = `shop/${samplesFor("shop")[route]?.name ?? "web"}`;
    const isOfOne = endpoint.path.includes("/:namespace/:");
    for (const program of programs) {
      const { caller } = program;
      const { api, deployment } = defined(caller.program, "a program");
      const isOwn = isOfOne && deployment === named;
      const isListed = ofEveryProgram.includes(`\`${route}\``) && (isOwn || !isOfOne);
      // The namespace has no quota.
      const isUnbounded = isOwn && route === "PUT …/scale" && api !== "fleet";
      const isAllowed = (isListed || (api !== "self" && hasRole(caller, row.least))) && !isUnbounded;
      const { status, text } = await ask(program, "shop");
      const reported = `${deployment} with api: ${api}: ${text}`;
      expect(status, reported).toBe(isAllowed ? roots.status : 403);
      if (!isAllowed) expect(JSON.parse(text).problem.next).toStartWith("an operator can ");
      if ((api === "self" || api === "read") && deployment !== "shop/web")
        expect(text).not.toContain(password);
      if (api === "self" && deployment !== "shop/web") expect(text).not.toContain("shop-app");
      if (api === "self" || api === "namespace") expect(text).not.toContain("bank");
      if (!row.namespaces.includes("own")) continue;
      const mayThere = api === "fleet" || (api === "read" && row.least === "viewer");
      expect((await ask(program, "bank")).status !== 403, reported).toBe(mayThere);
    }
  },
);
