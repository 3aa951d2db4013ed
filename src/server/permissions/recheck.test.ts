import { afterAll, afterEach, describe, expect, mock, spyOn, test } from "bun:test";
import { userAt } from "../../../test/callers.ts";
import { createMemoryNode } from "../../../test/memory-node.ts";
import { silence } from "./testing/silence.ts";
import { MusterClient } from "../../client/muster-client.ts";
import { refused } from "../../model/outcome.ts";
import { valueOf } from "../../model/problems/problem.ts";

const node = await createMemoryNode();
const client = new MusterClient(node.socketPath);
const editor = userAt(node, { name: "ann", role: "editor", namespaces: ["shop"] });
afterAll(() => editor.close().then(() => node.close()));

const key = (name: string) => ({ namespace: "shop", name });
const manifest = (name: string, fields: object) => JSON.stringify({ ...key(name), image: "web", ...fields });
const apply = (name: string, fields: object) => node.muster("apply -f -", manifest(name, fields));
const guarded = (service: string) => ({
  hosts: [{ host: "admin.test", port: 80, auth: { service, port: 80 } }],
});
const accepted = { code: 0 };
const active = async () => (await client.deployments("shop")).filter(({ status }) => status === "active");

afterEach(async () => {
  mock.restore();
  for (const { namespace, name } of await client.deployments(undefined))
    await node.muster(`delete ${namespace}/${name} --yes --wait`);
  await node.muster("access rm ann");
});

test("a verifier with host access shares its host with an editor's application, as in the guide", async () => {
  await node.muster("access add ann --role editor -A");
  const sso = manifest("sso", {
    privileged: true,
    hosts: [{ host: "admin.test", path: "/oauth2", port: 80 }],
  });
  expect(await apply("app", guarded("sso"))).toMatchObject(accepted);
  expect(await node.muster("apply -f -", `${sso}\n---\n${manifest("app", guarded("sso"))}`)).toMatchObject(
    accepted,
  );
  expect(
    await editor.muster("apply -f -", manifest("app", { ...guarded("sso"), replicas: 2 })),
  ).toMatchObject(accepted);
});

test("a program with api: namespace is not an editor of the deployments that came before it", async () => {
  await apply("web", { aliases: ["sync"] });
  expect(await apply("sync", { api: "namespace" })).toMatchObject(accepted);
});

describe("of two concurrent requests for one name or host, the later write is undone", () => {
  type Written = Awaited<ReturnType<typeof node.agent.deployments.declare>>;
  /** Runs `rival` between the check and the write of the next request, and `then` right after that write. */
  function overtake(rival: () => Promise<unknown>, then = async (written: Written) => written): void {
    const { deployments } = node.agent;
    const spy = spyOn(deployments, "declare").mockImplementation(async (...request) => {
      spy.mockRestore();
      expect(await rival()).toMatchObject(accepted);
      return then(await deployments.declare(...request));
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

  test("also if the write added a restriction, and an ingress has not confirmed it", async () => {
    const own = { host: "web.test", port: 80 };
    await byEditor({ hosts: [own] });
    overtake(byOperator, async (written) =>
      refused({ code: "unreachable", message: "", stored: valueOf(written) }),
    );
    await byEditor({ aliases: ["admin"], env: { V: "2" }, hosts: [{ ...own, addresses: ["10.0.0.0/8"] }] });
    expect((await client.inspect(key("web"))).spec).not.toHaveProperty("aliases");
  });

  test.each([
    [{}, true],
    [{ privileged: true, aliases: ["admin"] }, true],
    [{ aliases: ["admin"] }, false],
  ])("a later change to %j is kept: %p", async (fields, isKept) => {
    await byEditor({});
    overtake(byOperator, async (written) => {
      expect(await apply("web", { ...fields, replicas: 2 })).toMatchObject(accepted);
      return written;
    });
    expect(await byEditor({ aliases: ["admin"] })).toMatchObject({ code: 1 });
    expect((await client.inspect(key("web"))).spec.replicas).toBe(isKept ? 2 : 1);
  });

  test.each([
    ["an editor", () => byEditor({ hosts })],
    ["an operator", byOperator],
  ])("but the write of %s stays if a neighbour merely falls silent", async (_who, write) => {
    await node.muster("access add ann --role editor -n shop");
    overtake(
      () => apply("other", {}),
      async (written) => {
        silence(node, "other");
        return written;
      },
    );
    expect(await write()).toMatchObject(accepted);
  });

  test("an operator's first apply", async () => {
    await node.muster("access add ann --role editor -n shop");
    overtake(() => byEditor({ aliases: ["admin"] }));
    expect((await byOperator()).errors).toContain("but shop/web, which editors can change");
    expect(await active()).toMatchObject([key("web")]);
  });

  test.each([undefined, "earlier"])("an editor's document that had the content %p", async (earlier) => {
    const { documents } = node.agent;
    if (earlier !== undefined) await editor.client.documents.put({ ...key("note"), content: earlier });
    const spy = spyOn(documents, "put").mockImplementation(async (...request) => {
      spy.mockRestore();
      expect(await byOperator()).toMatchObject(accepted);
      return documents.put(...request);
    });
    const written = editor.client.documents.put({ ...key("note"), content: "", alias: "admin=a.test" });
    await expect(written).rejects.toThrow("leads to shop/admin");
    const found = await documents.get(key("note"));
    expect(found.ok ? [found.value.content, found.value.alias] : []).toEqual(
      earlier ? [earlier, undefined] : [],
    );
  });
});
