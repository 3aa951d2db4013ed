import { afterEach, beforeEach, expect, test } from "bun:test";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";
import { MusterClient } from "../../client/muster-client.ts";

let node: MemoryNode;
beforeEach(async () => void (node = await createMemoryNode()));
afterEach(() => node.close());

test("an unusable address or hook is refused, and nothing changes", async () => {
  const client = new MusterClient(node.socketPath);
  const own = (await client.nodes())[0]?.addresses[0]?.replace(/:\d+$/, "");
  for (const [parameters, reason] of [
    [own, "already the address of the machine"],
    ["192.0.2.100", "no network interface in the subnet of 192.0.2.100"],
    ["192.0.2.100/24", "without a prefix length"],
    ["192.0.2.1,192.0.2.2", "--name"],
    ["shop.example", "expected an IP address"],
    ["127.0.0.2", "loopback"],
    ["FE80::1", "link-local"],
    ["224.0.0.18", "multicast"],
    ["::ffff:192.0.2.1", "reserved"],
    ["192.0.2.100 hook=cloud", "the hook muster/cloud does not exist"],
  ] as const)
    expect((await node.muster(`add floating-ip address=${parameters}`)).errors).toContain(reason);
  expect(await client.deployments(undefined)).toEqual([]);
});

test("two instances cannot have the same address, in any notation", async () => {
  const add = (rest: string) => node.muster(`add floating-ip --no-wait hook=default/cloud ${rest}`);
  await node.muster("apply -f -", "{name: cloud, image: web, replicas: 0}");
  expect((await add("address=2001:db8::a")).code).toBe(0);
  expect((await add("address=2001:db8::a")).code).toBe(0);
  expect((await add("address=[2001:DB8:0::A] --name two")).errors).toContain("address of muster/floating-ip");
  expect((await add("address=2001:db8::b --name two")).code).toBe(0);
});

test("the printed manifest applies, but only with the host's network", async () => {
  const { out } = await node.muster("add floating-ip address=192.0.2.100 hook=ops/cloud on=!edge --manifest");
  expect((await node.muster("apply -f -", out)).code).toBe(0);
  const { spec } = await new MusterClient(node.socketPath).inspect({
    namespace: "muster",
    name: "floating-ip",
  });
  expect(spec.template.floatingIp).toEqual({ address: "192.0.2.100", routed: true });
  const { errors } = await node.muster("apply -f -", out.replace("network: host\n", ""));
  expect(errors).toContain("requires network: host");
});

test("with partial views, the address needs constraints unless the ingress runs on every machine", async () => {
  await node.close();
  node = await createMemoryNode({ viewSize: 10 });
  const add = (on: string) =>
    node.muster(`add floating-ip --no-wait hook=default/cloud address=192.0.2.100 on=${on}`);
  await node.muster("apply -f -", "{name: cloud, image: web, replicas: 0}");
  expect(await add("")).toMatchObject({ code: 1, errors: expect.stringContaining("add on=") });
  expect(await add("!edge")).toMatchObject({ code: 0, errors: expect.stringContaining("only the ports") });
  await node.muster("add ingress mail=ann@example.org --no-wait");
  expect((await add("")).code).toBe(0);
});
