/** Tests the page's requests against an in-memory fleet, with the real permission checks. */
import { afterAll, expect, spyOn, test } from "bun:test";
import { userAt, type User } from "../../../../test/callers.ts";
import { createMemoryNode } from "../../../../test/memory-node.ts";
import { waitFor } from "../../../../test/wait-for.ts";
import { recordCommits } from "../../../client/queries/version-commits.ts";
import { watchFleet } from "../../../client/streams/watch-fleet.ts";
import { rootCaller } from "../../../model/permissions/caller.ts";
import { pauseKey } from "../../../model/storage/store.ts";
import type { PageRequests } from "../page-messages.ts";
import type { ApplicationsLine } from "../state/dashboard-state.ts";
import { sendChange } from "../terminal/changes.ts";
import { ApplicationPoller } from "./application-poller.ts";
import type { PageAccess } from "./page-access.ts";
import { handleRequest } from "./request-handlers.ts";

const fleet = await createMemoryNode();
const root = userAt(fleet, rootCaller);
const viewer = userAt(fleet, { name: "ann", role: "viewer" });
const editor = userAt(fleet, { name: "bob", role: "editor" });
afterAll(async () => {
  await Promise.all([root, viewer, editor].map((user) => user.close()));
  await fleet.close();
});

const { node } = await root.client.self();
const named = (name: string) => ({ namespace: "shop", name });
const forbidden = { problem: { code: "forbidden" } };

function accessOf({ client }: User): PageAccess {
  return { client, namespace: undefined, isReadOnly: false, aimed: String, explained: (one) => one };
}

async function ask<Name extends keyof PageRequests>(
  user: User,
  name: Name,
  given: PageRequests[Name]["given"],
  limits: Partial<PageAccess> = {},
): Promise<PageRequests[Name]["answer"]> {
  const request = new Request("http://localhost", { method: "POST", body: JSON.stringify(given) });
  return Object(await handleRequest({ ...accessOf(user), ...limits }, `/ask/${name}`, request));
}

async function muster(user: User, words: string, input?: string): Promise<void> {
  expect(await user.muster(`${words} -n shop`, input)).toMatchObject({ code: 0 });
}
const apply = (user: User, fields: string) => muster(user, "apply -f - --wait", `{ image: web, ${fields} }`);
const authorsOf = async (name: string) =>
  (await ask(viewer, "details", named(name))).versions.map(({ author }) => author);

test("the details name volumes, secrets and authors, and contain no value from the spec", async () => {
  await muster(root, "secret set login", "hunter2");
  const db =
    "name: db, application: store, mounts: [data:/data], env: { KEY: { from: login }, PLAIN: hunter2";
  await apply(root, `${db} }`);
  await apply(editor, `${db}, B: b }`);
  for (const user of [root, viewer]) {
    const details = await ask(user, "details", named("db"));
    expect(details.secrets).toEqual([{ name: "login", version: 1, uses: ["$KEY"] }]);
    expect(details.volumes).toEqual([{ name: "data", targets: ["/data"], kind: "local" }]);
    expect(JSON.stringify(details)).not.toContain("hunter2");
  }
  expect(await authorsOf("db")).toEqual(["root", "bob"]);
  expect(await ask(editor, "management", named("db"))).toEqual([]);
  await ask(editor, "rollback", { ...named("db"), to: 1 });
  expect((await root.client.inspect(named("db"))).spec.template.containers[0]?.env).not.toHaveProperty("B");
  await muster(editor, "secret set login", "other");
  await waitFor("the secret creates a version", async () => (await authorsOf("db")).length === 3);
  expect(await authorsOf("db")).toEqual(["bob", "bob", "bob"]);
});

test("a restored version names its original, and the release that declared it", async () => {
  const { versions } = await ask(viewer, "details", named("db"));
  expect(versions).toMatchObject([
    { version: 2, sameAs: undefined, release: { number: 2, fields: ["env.B"] } },
    { version: 3, sameAs: 1, release: { number: 1, fields: [] } },
    { sameAs: undefined, release: undefined },
  ]);
});

test("the application's page has names but no values, and only for the user's namespaces", async () => {
  const own = userAt(fleet, { name: "cy", role: "editor", namespaces: ["shop"] });
  const other = userAt(fleet, { name: "di", role: "editor", namespaces: ["blog"] });
  await using stack = new AsyncDisposableStack();
  for (const user of [own, other]) stack.defer(() => user.close());
  const store = { ...named("store"), isApplication: true };
  for (const user of [viewer, own]) {
    const [volumes, releases] = [await ask(user, "volumes", store), await ask(user, "releases", store)];
    expect(volumes).toMatchObject([{ volume: "data", kind: "local", users: ["db"], nodes: [node] }]);
    expect(releases[0]?.changes).toMatchObject([{ name: "db", fields: ["env.B"] }]);
    expect(JSON.stringify([volumes, releases])).not.toContain("hunter2");
  }
  for (const request of ["volumes", "releases"] as const) {
    await expect(ask(other, request, store)).rejects.toMatchObject(forbidden);
    await expect(ask(root, request, store, { namespace: "blog" })).rejects.toMatchObject(forbidden);
  }
});

test("a version from GitOps has its commit, and a rollback is announced as temporary", async () => {
  await apply(root, "name: gitops, api: namespace, labels: { muster.program: gitops }");
  await apply(root, "name: web, application: gitops");
  const { templateHash } = await root.client.inspect(named("web"));
  const commit = { name: "web", templateHash, id: "abc", subject: "Add web" };
  await recordCommits(root.client, named("gitops"), [commit]);
  expect(await ask(editor, "details", named("web"))).toMatchObject({ versions: [{ commit }] });
  expect((await ask(viewer, "details", named("web"))).commitsNote).toStartWith("only editors");
  expect((await ask(editor, "management", named("web"))).join()).toContain(
    "will revert this change; change the repository",
  );
  await editor.client.stores.put(named("gitops"), pauseKey, "");
  expect((await ask(editor, "management", named("web"))).join()).toContain("after muster gitops resume");
});

test("applications come from manifests, GitOps and Helm, and unchanged specs are read once", async () => {
  const metadata = "{ name: wiki, annotations: { meta.helm.sh/release-name: docs } }";
  await muster(
    root,
    "apply -f -",
    `apiVersion: v1\nkind: Pod\nmetadata: ${metadata}\nspec: { containers: [{ name: main, image: web }] }`,
  );
  using reads = spyOn(editor.client, "deployments");
  const emitted = Promise.withResolvers<ApplicationsLine>();
  const poller = new ApplicationPoller(accessOf(editor), emitted.resolve);
  const lines = [];
  for await (const line of watchFleet(
    editor.client,
    { kinds: ["deployment"] },
    { signal: new AbortController().signal },
  )) {
    if (!("beat" in line)) lines.push(line);
    if ("synced" in line) break;
  }
  for (const line of lines) poller.handle(line);
  expect((await emitted.promise).applications).toEqual({
    "shop/db": { name: "store", kind: "files" },
    "shop/web": { name: "gitops", kind: "gitops" },
    "shop/wiki": { name: "docs", kind: "helm" },
  });
  const clock = spyOn(performance, "now").mockReturnValue(Number.MAX_VALUE);
  for (const line of lines) poller.handle(line);
  clock.mockRestore();
  expect(reads).toHaveBeenCalledTimes(1);
  expect((await ask(editor, "management", named("wiki"))).join()).toContain("Helm release docs");
});

test("the terminal also warns that Helm may revert a change", async () => {
  const change = { kind: "scale", key: named("wiki"), label: "wiki", from: 1, to: 0 } as const;
  expect((await sendChange(editor.client, change)).text).toContain("Helm release docs");
});

test("a viewer, a read-only page and a page of another namespace change nothing", async () => {
  await muster(root, "run job --name nightly --schedule @yearly");
  for (const [user, limits] of [
    [viewer, {}],
    [root, { isReadOnly: true }],
    [root, { namespace: "bank" }],
  ] as const)
    for (const name of ["rollback", "run", "drain", "uncordon"] as const)
      await expect(ask(user, name, { ...named("nightly"), to: 1, node }, limits)).rejects.toMatchObject(
        forbidden,
      );
  await ask(editor, "run", named("nightly"));
  expect((await root.client.runs(named("nightly"))).runs).toMatchObject([{ by: "bob" }]);
});

test("only an operator drains a node", async () => {
  const condition = async () => (await ask(viewer, "node", { node })).condition;
  for (const name of ["drain", "uncordon"] as const)
    await expect(ask(editor, name, { node })).rejects.toMatchObject(forbidden);
  expect(await condition()).toBeUndefined();
  await ask(root, "drain", { node });
  expect(await condition()).toBe("draining");
  await ask(root, "uncordon", { node });
  expect(await condition()).toBeUndefined();
});

test("a page of one namespace sees no data or replicas of another on a node", async () => {
  for (const name of ["nodeData", "drainStatus"] as const) {
    expect(JSON.stringify(await ask(viewer, name, { node }))).toContain("shop");
    expect(JSON.stringify(await ask(root, name, { node }, { namespace: "bank" }))).not.toContain("shop");
  }
});

const release = (build: string, application = "blog") =>
  muster(
    root,
    "apply -f - --wait",
    [
      `{ name: ${application}-site, application: ${application}, image: web, env: { BUILD: ${build} } }`,
      `{ name: ${application}-api, application: ${application}, image: web, env: { BUILD: ${build} } }`,
    ].join("\n---\n"),
  );
const buildOf = async (name: string) =>
  (await root.client.inspect(named(name))).spec.template.containers[0]?.env["BUILD"];

test("an undo runs only the confirmed plan, and is recorded under the user's name", async () => {
  const blog = named("blog");
  await release("b1");
  await release("b2");
  const outdated = await ask(editor, "undoPreview", blog);
  await release("b3");
  await expect(ask(editor, "undo", { ...blog, digest: outdated.digest })).rejects.toThrow(
    "nothing was undone",
  );
  const { plan, digest } = await ask(editor, "undoPreview", blog);
  expect(plan.steps.map(({ name }) => name).toSorted()).toEqual(["blog-api", "blog-site"]);
  for (const [user, limits] of [
    [viewer, {}],
    [root, { isReadOnly: true }],
    [root, { namespace: "other" }],
  ] as const)
    await expect(ask(user, "undo", { ...blog, digest }, limits)).rejects.toMatchObject(forbidden);
  expect(await buildOf("blog-site")).toBe("b3");
  expect(await ask(editor, "undo", { ...blog, digest })).toEqual([]);
  expect([await buildOf("blog-api"), await buildOf("blog-site")]).toEqual(["b2", "b2"]);
  expect((await ask(viewer, "releases", blog))[0]).toMatchObject({ author: "bob", undoTo: plan.to });
});

test("an undo of an unknown release or application is refused", async () => {
  expect(await ask(viewer, "releases", named("nothing"))).toEqual([]);
  for (const target of [
    named("nothing"),
    named(".."),
    { ...named("blog"), to: 99 },
    { ...named("blog"), to: -1 },
  ])
    await expect(ask(editor, "undoPreview", target)).rejects.toHaveProperty("problem.code");
});

test("the plan and the result of an undo warn that GitOps will apply the release again", async () => {
  await release("b1", "source");
  await release("b2", "source");
  await apply(root, "name: source, api: namespace, labels: { muster.program: gitops }");
  const target = named("source");
  const preview = await ask(editor, "undoPreview", target);
  expect(preview.revertWarning).toContain("muster gitops pause");
  expect((await sendChange(editor.client, { kind: "undo-release", target, ...preview })).text).toContain(
    "will revert",
  );
});
