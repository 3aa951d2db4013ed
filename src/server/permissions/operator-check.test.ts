import { afterAll, afterEach, describe, expect, spyOn, test } from "bun:test";
import { userAt } from "../../../test/callers.ts";
import { createMemoryNode } from "../../../test/memory-node.ts";
import { MusterClient } from "../../client/muster-client.ts";

// Each node sees only a part of the fleet.
const node = await createMemoryNode({ nodes: 12, viewSize: 8 });
const client = new MusterClient(node.socketPath);
const editor = userAt(node, { name: "ann", role: "editor", namespaces: ["shop"] });
afterAll(() => editor.close().then(() => node.close()));

const key = (name: string) => ({ namespace: "shop", name });
const manifest = (name: string, fields: object) => JSON.stringify({ ...key(name), image: "web", ...fields });
const apply = (name: string, fields: object) => node.muster("apply -f -", manifest(name, fields));
const guarded = (service: string) => ({
  hosts: [{ host: "admin.test", port: 80, auth: { service, port: 80 } }],
});
const admin = (service: string) => apply("admin", { privileged: true, ...guarded(service) });
const accepted = { code: 0 };
const forges = (name: string) => ({
  code: 1,
  errors: expect.stringContaining(`${name} could read the secrets`),
});
const active = async () => (await client.deployments("shop")).filter(({ status }) => status === "active");

afterEach(async () => {
  for (const { namespace, name } of await client.deployments(undefined))
    await node.muster(`delete ${namespace}/${name} --wait`);
  await node.muster("access rm ann");
});

describe("a verifier of an operator-only deployment", () => {
  test.each([
    ["-n sso", "sso", "muster"],
    ["-n ss*", "sso", "other"],
    ["-A", "sso", "muster"],
    ["-n muster --token --expires 1d", "muster", "sso"],
  ])("and an editor with %s exclude each other in %s, but not in %s", async (scope, shared, free) => {
    const grant = () => node.muster(`access add ann --role editor ${scope}`);
    expect(await grant()).toMatchObject(accepted);
    expect(await admin(`${shared}/gate`)).toMatchObject(forges("ann"));
    expect(await active()).toEqual([]);
    await node.muster("access rm ann");
    expect(await admin(`${shared}/gate`)).toMatchObject(accepted);
    expect(await grant()).toMatchObject(forges("ann"));
    expect((await client.access()).access).toEqual([]);
    expect(await admin(`${free}/gate`)).toMatchObject(accepted);
    expect(await grant()).toMatchObject(accepted);
  });

  test("and a program with api: namespace exclude each other", async () => {
    const program = (namespace: string) => apply("sync", { namespace, api: "namespace" });
    expect(await program("blog")).toMatchObject(accepted);
    expect(await admin("blog/gate")).toMatchObject(forges("blog/sync"));
    expect(await admin("sso/gate")).toMatchObject(accepted);
    expect(await program("sso")).toMatchObject(forges("sso/sync"));
    expect(await node.muster("access add ann --role viewer -A")).toMatchObject(accepted);
  });

  test("is checked when a deployment gains host access, also by a rollback", async () => {
    await node.muster("access add ann --role editor -n sso");
    await node.muster("apply -f - --wait", manifest("admin", { privileged: true }));
    expect(await apply("admin", guarded("sso/gate"))).toMatchObject(forges("ann"));
    await node.muster("apply -f - --wait", manifest("admin", {}));
    expect(await apply("admin", guarded("sso/gate"))).toMatchObject(accepted);
    expect(await admin("sso/gate")).toMatchObject(forges("ann"));
    expect(await node.muster("rollout undo shop/admin")).toMatchObject(forges("ann"));
  });

  test("that already has an editor keeps running, and the next apply names the remedy", async () => {
    await admin("sso/gate");
    await node.agent.access.add({ name: "ann", role: "editor", namespaces: ["sso"] }, { by: "root" });
    for (const command of [
      "scale shop/admin 2",
      "restart shop/admin",
      "access add ann --role editor -n sso -n blog",
    ])
      expect(await node.muster(command)).toMatchObject(accepted);
    expect((await admin("sso/gate")).errors).toContain("in a namespace without editors");
  });
});

describe("of two concurrent requests for one name or host, the later write is undone", () => {
  /** Runs `rival` between the check and the write of the next request. */
  function overtake(rival: () => Promise<unknown>): void {
    const { deployments } = node.agent;
    const spy = spyOn(deployments, "declare").mockImplementation(async (...request) => {
      spy.mockRestore();
      expect(await rival()).toMatchObject(accepted);
      return deployments.declare(...request);
    });
  }
  const hosts = [{ host: "admin.test", port: 80 }];
  const byEditor = (fields: object) => editor.muster("apply -f -", manifest("web", fields));
  const byOperator = () => apply("admin", { privileged: true, hosts });

  test.each([{ aliases: ["admin"] }, { hosts }])("an editor's update with %j", async (fields) => {
    await node.muster("access add ann --role editor -n shop");
    await byEditor({});
    const { spec } = await client.inspect(key("web"));
    overtake(byOperator);
    expect((await byEditor(fields)).errors).toContain("only an operator may change");
    expect((await client.inspect(key("web"))).spec).toEqual(spec);
  });

  test("an operator's first apply", async () => {
    await node.muster("access add ann --role editor -n shop");
    overtake(() => byEditor({ aliases: ["admin"] }));
    expect((await byOperator()).errors).toContain("but shop/web, which editors can change");
    expect(await active()).toMatchObject([key("web")]);
  });

  test("an editor's document", async () => {
    const { documents } = node.agent;
    const spy = spyOn(documents, "put").mockImplementation(async (...request) => {
      spy.mockRestore();
      expect(await byOperator()).toMatchObject(accepted);
      return documents.put(...request);
    });
    const written = editor.client.documents.put({ ...key("note"), content: "", alias: "admin=a.test" });
    await expect(written).rejects.toThrow("leads to shop/admin");
    expect(await client.documents.get(key("note"))).not.toHaveProperty("alias");
  });
});
