import { afterEach, beforeEach, expect, test } from "bun:test";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";
import { accessNamesMax, grantNamespacesMax, usersMax } from "../../model/permissions/access.ts";
import { MusterClient } from "../../client/muster-client.ts";
import { credentialsDocumentOf } from "../../kubernetes/pod-api/credentials.ts";
import { runAgainst } from "../testing/cli-harness.ts";

let node: MemoryNode;
beforeEach(async () => {
  node = await createMemoryNode();
});
afterEach(() => node.close());

const output = async (text: string): Promise<string> => (await node.muster(`access ${text}`)).out;

test("each response shows the new access and the previous access", async () => {
  expect(await output("ls")).toBe("only root has access\n");
  expect(await output("add ann --role viewer -A")).toBe("ann has the viewer role in all namespaces\n");
  expect(await output("add ann --role editor -n shop --namespace=blog -nshop")).toBe(
    "ann has the editor role in blog, shop (had the viewer role in all namespaces)\n",
  );
  expect(await output("add ann -n blog -n shop --role editor")).toBe(
    "ann already has the editor role in blog, shop\n",
  );
  expect(await output("add bob --role viewer -n default")).toBe("bob has the viewer role in default\n");
  expect(await output("ls")).toMatch(/\nann +editor +blog,shop +root +\w+\nbob +viewer +default /);
  expect(await output("ls -n shop")).not.toContain("bob");
  expect(await output("rm ann")).toBe("ann no longer has access (had the editor role in blog, shop)\n");
  expect(await output("rm ann")).toBe("ann has no access\n");
  expect(JSON.parse(await output("ls --json"))).toMatchObject([{ name: "bob", namespaces: ["default"] }]);
});

test("a user who stops being an editor of a namespace with pod tokens causes a note with the remedy", async () => {
  const client = new MusterClient(node.socketPath);
  for (const namespace of ["shop", "blog"])
    await client.documents.put({ ...credentialsDocumentOf(namespace), content: "{}", secret: true });
  const notesOf = async (text: string) => (await node.muster(`access ${text}`)).errors;
  expect(await notesOf("add ann --role editor -n shop -n blog -n docs")).toBe("");
  const narrowed = await notesOf("add ann --role editor -n shop");
  expect(narrowed.match(/document rm \S+/g)).toEqual(["document rm muster/pod-api.blog"]);
  expect(await notesOf("rm ann")).toContain(
    "muster remove shop/pod-api\n  muster document rm muster/pod-api.shop\n  muster add pod-api -n shop\n",
  );
  await notesOf("add bob --role viewer -A");
  expect(await notesOf("rm bob")).toBe("");
});

test("MUSTER_NAMESPACE is neither used for a grant nor silently ignored", async () => {
  const env = { MUSTER_NAMESPACE: "blog" };
  const add = (text: string) =>
    runAgainst(node.socketPath, `access add ann --role ${text}`.split(" "), "", { env });
  expect(await add("editor")).toMatchObject({
    code: 2,
    errors: expect.stringContaining("add -n blog, or -A"),
  });
  expect(node.agent.access.current()).toEqual([]);
  expect((await add("editor -n shop")).out).toBe("ann has the editor role in shop\n");
  expect((await add("viewer -A")).out).toStartWith("ann has the viewer role in all namespaces");
});

test("the API refuses a grant without a scope, and a token without a lifetime", async () => {
  const client = new MusterClient(node.socketPath);
  const editor = { name: "ci", role: "editor" } as const;
  for (const [body, reason] of [
    [editor, "allNamespaces"],
    [{ ...editor, allNamespaces: false }, "allNamespaces"],
    [{ ...editor, allNamespaces: true, namespaces: ["shop"] }, "allNamespaces"],
    [{ ...editor, namespaces: ["shop"], token: true }, "ttlMs"],
  ] as const)
    expect(await client.grantAccess(body).catch(String)).toContain(reason);
  expect(node.agent.access.current()).toEqual([]);
  expect((await client.grantAccess({ ...editor, allNamespaces: true })).grant?.namespaces).toBeUndefined();
  expect((await client.grantAccess({ name: "olga", role: "operator" })).changed).toBe(true);
});

test("a token's expiry changes only with --expires", async () => {
  const tokenAfter = async (text: string) => {
    expect(await node.muster(`access add ci --role ${text}`)).toMatchObject({ code: 0 });
    return node.agent.access.current()[0]?.token;
  };
  const first = await tokenAfter("viewer -n shop --token --expires 1h");
  expect(first?.expiresMs).toBeNumber();
  expect(await tokenAfter("editor -A")).toEqual(first);
  expect(await tokenAfter("editor -A --expires never")).toEqual({ sha256: first?.sha256 ?? "" });
  expect(await tokenAfter("editor -A --token --expires never")).toEqual({ sha256: expect.any(String) });
});

const tooMany = Array.from({ length: grantNamespacesMax + 1 }, (_, at) => `-n team-${at}`).join(" ");

test("a rejected request gives the reason and changes nothing", async () => {
  await output("add ann --role viewer -n shop");
  const before = node.agent.access.current();
  const refusals = {
    "add root --role viewer -A": "root may always do everything",
    "add ../ann --role viewer -A": "the name of an account has",
    [`add ${"a".repeat(33)} --role viewer -A`]: "1 to 32",
    "add ann": "--role",
    "add ann --role admin": "viewer, deployer, editor, operator",
    "add ann --role operator -n shop": "cannot be limited to namespaces",
    "add ann --role editor -n shop blog": "too many arguments",
    "add ann --role editor -n shop,blog": "is not a name",
    "add ann --role editor -n shop -A": "cannot be used together",
    [`add ann --role editor ${tooMany}`]: "1 to 32 namespaces, not 33",
    "add ann --role viewer": "add -n NAMESPACE, or -A",
    "add ann --role editor": "add -n NAMESPACE, or -A",
    "add ci --role operator --token": "add --expires",
    "add ann --role viewer -n shop --expires never": "only tokens can expire",
    "rm ann -n shop": "does not accept -n",
    "rm anne": "users with access: ann",
  };
  for (const [text, reason] of Object.entries(refusals))
    expect(await node.muster(`access ${text}`), text).toMatchObject({
      out: "",
      errors: expect.stringContaining(reason),
    });
  expect(node.agent.access.current()).toEqual(before);
  const none = await node.agent.access.add({ name: "ann", role: "editor", namespaces: [] }, { by: "root" });
  expect(none.ok).toBe(false);
});

test("a full access list accepts no new user, but grants can still be changed and revoked", async () => {
  const names = Array.from({ length: accessNamesMax }, (_, at) => `p${at}`);
  await node.agent.access.restore({
    access: names.slice(0, usersMax).map((name) => ({ name, role: "viewer", sinceMs: 0, by: "root" })),
    takenBack: names.slice(usersMax),
  });
  const refusal = async (name: string) => (await node.muster(`access add ${name} --role editor -A`)).errors;
  expect(await refusal("p3000")).toContain("500 users have access");
  expect(await refusal("p1")).toBe("");
  await output("rm p0");
  expect(await refusal("ann")).toBe("");
  expect(node.agent.access.revokedNames()).toEqual(["p0"]);
});
