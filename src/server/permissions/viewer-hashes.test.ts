/** A viewer must get no unkeyed hash of redacted content, because such a hash confirms a guessed password. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { userAt, type User } from "../../../test/callers.ts";
import { createMemoryNode } from "../../../test/memory-node.ts";
import { waitFor } from "../../../test/wait-for.ts";
import { programsDigestOf } from "../../model/deployment/programs.ts";
import { unhashedDigestOf } from "../../model/deployment/template-document.ts";
import { rootCaller } from "../../model/permissions/caller.ts";
import { watchKinds, type WatchLine } from "../../model/watch/stream.ts";
import { digestOf } from "../../node/watch/cohort-status.ts";
import { templateHashOf } from "../../wire/encoding/digest.ts";
import { endpoints } from "../routes.ts";
import { redacted } from "./redact.ts";

const node = await createMemoryNode({ nodes: 2 });
const root = userAt(node, rootCaller);
const viewer = userAt(node, { name: "ann", role: "viewer" });
const editor = userAt(node, { name: "bob", role: "editor", namespaces: ["shop"] });
afterAll(async () => {
  await Promise.all([root, viewer, editor].map((user) => user.close()));
  await node.close();
});

const web = { namespace: "shop", name: "web" };
const names = ["web", "task", "api"];
const manifests = (password: string): string => `
name: web
application: store
image: web
env: { PASSWORD: ${password} }
hosts: [{ host: shop.example.org, port: 80, users: ["ann:$2b$05$${"a".repeat(53)}"] }]
files: [{ path: /etc/conf, from: conf }]
---
{ name: task, application: store, image: job, job: {}, env: { PASSWORD: ${password} } }`;
const objects = `
apiVersion: apps/v1
kind: Deployment
metadata: { name: api }
spec:
  selector: { matchLabels: { app: api } }
  template:
    metadata: { labels: { app: api }, annotations: { checksum/secret: hunter2 } }
    spec:
      containers:
        - name: main
          image: web
          envFrom: [{ configMapRef: { name: settings } }]
          env: [{ name: URL, value: "postgres://app:hunter2@$(HOST)" }]
---
{ apiVersion: v1, kind: ConfigMap, metadata: { name: settings }, data: { HOST: db } }`;

beforeAll(async () => {
  for (const [words, input] of [
    ["config set conf -", "hunter2"],
    ["apply -f - --wait", manifests("hunter1")],
    ["apply -f - --wait", manifests("hunter2")],
    ["apply -f - --wait", objects],
    ["restart web --wait"],
  ]) {
    const { code, errors } = await root.muster(`-n shop ${words}`, input);
    expect(code, errors).toBe(0);
  }
  await root.client.documents.put({ namespace: "shop", name: "notes", content: "hunter2" }, {});
});

async function watched({ socketPath: unix }: User, have = {}): Promise<readonly WatchLine[]> {
  const body = JSON.stringify({ kinds: watchKinds, have });
  const response = await fetch("http://muster/v1/watch", { unix, method: "POST", body });
  let text = "";
  for await (const chunk of response.body?.pipeThrough(new TextDecoderStream()) ?? [])
    if (/"synced".*\n/.test((text += chunk))) break;
  return text
    .split("\n")
    .slice(0, -1)
    .map((line): WatchLine => JSON.parse(line));
}

/** Returns the headers and the body of every route that reads, and of the watch. */
async function everythingFor(user: User): Promise<string> {
  const paths = endpoints
    .filter(
      ({ method, path, response }) =>
        method === "GET" && response.doc.kind !== "websocket" && !/\/(watch|locks|openapi)/.test(path),
    )
    .flatMap(({ path }) =>
      [...names, "notes", "muster-releases:store"].map((name) =>
        path.replace(":namespace", "shop").replace(":name", name),
      ),
    )
    .flatMap((path) => (path.endsWith("/logs") ? [path, `${path}?history=true`] : path));
  const texts = [JSON.stringify(await watched(user))];
  for (const path of new Set(paths)) {
    const response = await fetch(`http://muster${path}`, { unix: user.socketPath });
    texts.push(`${path} ${JSON.stringify(response.headers)} ${await response.text()}`);
  }
  return texts.join("\n");
}

/** Returns each hash that somebody could compute from a correct guess. */
async function unkeyedHashes(): Promise<readonly string[]> {
  const hashes: (string | undefined)[] = [];
  for (const name of names) {
    const key = { namespace: "shop", name };
    const { spec, rollout } = await root.client.inspect(key);
    const { template } = spec;
    const events = await Array.fromAsync(
      root.client.events(key, { follow: false, sinceIndex: 0, signal: new AbortController().signal }),
    );
    hashes.push(
      ...[templateHashOf(template), unhashedDigestOf(template), programsDigestOf(spec.programs)],
      ...(rollout?.former ?? []).map(({ templateHash }) => templateHash),
      ...(template.configSets ?? []).map((set) => set.name.slice(-12)),
      template.labels["kubernetes.metadata"],
      ...events.map(({ hash }) => hash),
    );
  }
  for (const line of await watched(root)) {
    if ("deployment" in line && "is" in line) hashes.push(line.is.specTag, digestOf(line.is));
    if ("document" in line && "is" in line) hashes.push(line.is.etag?.slice(1), digestOf(line.is));
  }
  return hashes.filter((hash) => hash !== undefined);
}

test("no response to a viewer contains an unkeyed hash, or the start of one", async () => {
  const starts = (await unkeyedHashes()).map((hash) => hash.slice(0, 7));
  const leaksTo = async (user: User): Promise<readonly string[]> => {
    const text = await everythingFor(user);
    const pattern = new RegExp(`.{0,40}(?<![\\da-f])(${starts.join("|")})`, "g");
    return text.match(pattern) ?? [];
  };
  expect(await leaksTo(viewer)).toEqual([]);
  expect((await leaksTo(editor)).length).toBeGreaterThan(starts.length);
});

test("a viewer's hashes agree between responses and machines, and differ between namespaces", async () => {
  const { templateHash, replicas } = await viewer.client.inspect(web);
  expect(templateHash).toMatch(/^[\da-f]{64}\+\d+$/);
  expect(replicas.map((one) => one.templateHash)).toContain(templateHash);
  expect(await watched(viewer)).toContainEqual(
    expect.objectContaining({ is: expect.objectContaining({ templateHash }) }),
  );
  const view = await root.client.inspect(web);
  const other = node.world.node(2).agent;
  const shownIn = (namespace: string) =>
    redacted(viewer.caller, { ...view, namespace }, undefined, other).templateHash;
  expect([shownIn("shop"), shownIn("blog")].map((one) => one === templateHash)).toEqual([true, false]);
});

test("a viewer's watch resumes without repeating the states that the viewer has", async () => {
  await waitFor("no deployment is sent again", async () => {
    const states = (await watched(viewer)).flatMap((line) =>
      "deployment" in line && "is" in line ? [[line.deployment, line.version]] : [],
    );
    expect(states).toHaveLength(names.length);
    return (await watched(viewer, { deployment: Object.fromEntries(states) })).every(
      (line) => !("deployment" in line),
    );
  });
});

test.each(["rollout history web", "rollout status web", "rollout history store"])(
  "%s shows a viewer what it shows an editor",
  async (words) => {
    const [shown, full] = await Promise.all([viewer, editor].map((user) => user.muster(`-n shop ${words}`)));
    const timeless = (text = ""): string =>
      text.replaceAll(/\d+ ?[smh]\b|just now/g, "").replaceAll(/ +/g, " ");
    expect([shown?.code, timeless(shown?.out)]).toEqual([0, timeless(full?.out)]);
  },
);

test("a viewer verifies a history in the fleet, but not against a hash or in an export", async () => {
  expect((await viewer.muster("events shop/web --verify")).out).toMatch(/^shop\/web: intact .*\n$/);
  const checkpoint = /newest: (\S+)/.exec((await editor.muster("events shop/web --verify")).out)?.[1];
  const against = `events shop/web --verify --against ${checkpoint}`;
  expect((await editor.muster(against)).code).toBe(0);
  expect((await viewer.muster(against)).errors).toContain("requires the editor role");
  const { out } = await viewer.muster("events shop/web --json");
  expect((await viewer.muster("events --verify --file -", out)).out).toMatch(
    /unverified: .* no hash; a viewer's export has none/,
  );
});

test("among programs with the viewer role, only those of the namespace muster get the hashes of events", () => {
  const event: { deployment: string; hash?: string } = { deployment: "shop/web", hash: "a".repeat(32) };
  const hashFor = (deployment: string) =>
    redacted({ ...viewer.caller, program: { deployment, replica: 0, api: "read" } }, event).hash;
  expect([hashFor("muster/nats"), hashFor("shop/page")]).toEqual([event.hash, undefined]);
});

test("plan tells a viewer that it requires the deployer role", async () => {
  const { code, errors } = await viewer.muster("-n shop plan -f -", manifests("hunter2"));
  expect([code, errors]).toEqual([1, expect.stringContaining("requires the deployer role")]);
});
