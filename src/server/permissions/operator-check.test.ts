import { afterAll, afterEach, describe, expect, mock, test } from "bun:test";
import { createMemoryNode } from "../../../test/memory-node.ts";
import { silence } from "./testing/silence.ts";
import { waitFor } from "../../../test/wait-for.ts";
import { MusterClient } from "../../client/muster-client.ts";
import { undeclaredVersion } from "../../model/deployment/update-order.ts";

// Each node sees only a part of the fleet.
const node = await createMemoryNode({ nodes: 12, viewSize: 8 });
const client = new MusterClient(node.socketPath);
afterAll(() => node.close());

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
  mock.restore();
  for (const { namespace, name } of await client.deployments(undefined))
    await node.muster(`delete ${namespace}/${name} --yes --wait`);
  await node.muster("access rm ann");
});

describe("a verifier of an operator-only deployment", () => {
  test.each([
    ["editor -n sso", "sso", "muster"],
    ["editor -n ss*", "sso", "other"],
    ["editor -A", "sso", "muster"],
    ["editor -n muster --token --expires 1d", "muster", "sso"],
    ["deployer -A", "sso", "muster"],
  ])("and the role %s exclude each other in %s, but not in %s", async (scope, shared, free) => {
    const grant = () => node.muster(`access add ann --role ${scope}`);
    expect(await grant()).toMatchObject(accepted);
    expect(await admin(`${shared}/gate`)).toMatchObject(forges("ann"));
    expect(await active()).toEqual([]);
    await node.muster("access rm ann");
    expect(await admin(`${shared}/gate`)).toMatchObject(accepted);
    expect(await grant()).toMatchObject(forges("ann"));
    expect((await client.access()).access).toEqual([]);
    // A new restriction waits for the first census of the fleet.
    await waitFor("the verifier has moved", async () => (await admin(`${free}/gate`)).code === 0);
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

  test("gets no editor while a version with host access can still serve", async () => {
    const grant = () => node.muster("access add ann --role editor -n sso");
    await node.muster("apply -f - --wait", manifest("admin", { privileged: true, ...guarded("sso/gate") }));
    await apply("admin", { ...guarded("sso/gate"), update: { order: "stop-first", watch: "10m" } });
    expect(await grant()).toMatchObject(forges("ann"));
    await waitFor("the version with host access has stopped", async () => {
      const { replicas, templateHash } = await client.inspect(key("admin"));
      return replicas.every((one) => one.templateHash === templateHash);
    });
    expect(await grant()).toMatchObject(forges("ann"));
  });

  test("gets no editor while only a held update names it", async () => {
    await admin("sso/gate");
    const { spec } = await client.inspect(key("admin"));
    await node.muster("delete shop/admin --yes --wait");
    await node.muster("apply -f - --wait", manifest("admin", {}));
    await client.declare(
      { ...spec, after: { "shop/absent": "ready" } },
      { createOnly: false, afterVersions: { "shop/absent": undeclaredVersion } },
    );
    expect((await node.muster("access add ann --role editor -n sso")).errors).toContain(
      "an update of the operator-only shop/admin is waiting",
    );
  });

  test("may be a silent deployment's, which stops only grants that add a namespace", async () => {
    const grant = (flags: string) => node.muster(`access add ann --role editor ${flags}`);
    await grant("-n pr-* -n blog --token --expires 1d");
    await apply("other", {});
    silence(node, "other");
    for (const flags of ["-n pr-* -n blog --token --expires 1d", "-n pr-1*"])
      expect(await grant(flags)).toMatchObject(accepted);
    expect((await grant("-n pr-*")).errors).toContain("no leader of shop/other responds");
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
