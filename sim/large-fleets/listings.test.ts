/** Commands and routes that list or name machines, sent to a node with a partial view. */
import { afterAll, afterEach, beforeAll, expect, mock, spyOn, test } from "bun:test";
import { MusterClient } from "../../src/client/muster-client.ts";
import { defined } from "../../src/model/assert.ts";
import { createMemoryNode, type MemoryNode } from "../../test/memory-node.ts";
import type { SimulatedNode } from "../world/world.ts";
import { waitFor } from "../../test/wait-for.ts";

let node: MemoryNode;
let client: MusterClient;
let far: SimulatedNode;
let ids: string[];

beforeAll(async () => {
  node = await createMemoryNode({
    nodes: 20,
    viewSize: 10,
    listen: { metrics: { hostname: "127.0.0.1", port: 0 } },
  });
  client = new MusterClient(node.socketPath);
  ids = node.world.live.map(({ id }) => id).toSorted();
  const opposite = ids[(ids.indexOf(node.world.node(1).id) + 10) % 20];
  far = defined(
    node.world.live.find(({ id }) => id === opposite),
    "a node",
  );
  expect(node.agent.fleet.nodes().map(({ id }) => id)).not.toContain(far.id);
});
afterEach(() => mock.restore());
afterAll(() => node.close());

const get = (path: string): Promise<Response> => fetch(`http://agent${path}`, { unix: node.socketPath });

async function outputOf(words: string): Promise<string> {
  const { code, out, errors } = await node.muster(words);
  expect(code, errors).toBe(0);
  return out + errors;
}

test("pages list every node once, and name the next page", async () => {
  const first = await client.listNodes({ limit: 12 });
  const second = await client.listNodes({ limit: 12, after: first.next ?? "" });
  expect([...first.nodes, ...second.nodes].map(({ id }) => id).toSorted()).toEqual(ids);
  expect(second.next).toBeUndefined();
  for (const command of ["nodes", "promises", "volume ls", "top"])
    expect(await outputOf(`${command} --limit 3`)).toContain(`--after ${ids[2]}`);
  expect(await outputOf("nodes --status dead")).not.toContain("alive");
  expect(await outputOf("status")).toContain("size 10, ");
  expect((await client.usage("fleet")).nodes).toHaveLength(20);
  expect((await client.pastUsage()).nodes).toHaveLength(20);
});

test("the client joins truncated pages, and routes without pages refuse them", async () => {
  const list = node.agent.discovery.list.bind(node.agent.discovery);
  spyOn(node.agent.discovery, "list").mockImplementation((selection) => list({ ...selection, limit: 12 }));
  expect((await client.nodes({})).map(({ id }) => id).toSorted()).toEqual(ids);
  expect(await (await get("/v1/nodes")).text()).toContain("at most 1,000 nodes");
  expect(await node.agent.fleet.targets().catch(String)).toContain("at most 1,000 nodes");
});

test("net counts the silent machines that it cannot name, and is refused above the row limit", async () => {
  const result = { rows: [], isTruncated: false, coverage: 1, responded: 0, silent: 30, unreachable: ["n2"] };
  const query = spyOn(node.agent.discovery, "query").mockResolvedValue(result);
  expect((await client.network("fleet")).unreachable).toEqual(["n2", "29 more"]);
  query.mockResolvedValue({ ...result, isTruncated: true });
  expect(await node.muster("net")).toMatchObject({
    code: 1,
    errors: expect.stringContaining("at most 1,000 nodes"),
  });
  await outputOf("net --node");
});

test("a query that misses a part of the fleet proves no absence", async () => {
  const result = { rows: [], isTruncated: false, coverage: 0.75, responded: 0, silent: 0, unreachable: [] };
  spyOn(node.agent.discovery, "list").mockResolvedValue(result);
  spyOn(node.agent.discovery, "query").mockResolvedValue(result);
  for (const command of ["nodes", `node cordon ${far.name}`]) {
    const { code, errors } = await node.muster(command);
    expect([code === 0, errors]).toEqual([false, expect.stringContaining("did not respond")]);
  }
  for (const command of ["promises", "volume ls"])
    expect(await outputOf(command)).toContain("about 25 % of the fleet");
});

test("a name of two live machines is an error that lists their IDs", async () => {
  const rows = node.agent.discovery
    .sample()
    .slice(0, 2)
    .map((member) => ({ ...member, name: "twin" }));
  spyOn(node.agent.discovery, "list").mockResolvedValue({ rows, isTruncated: false, coverage: 1 });
  expect((await node.muster("node cordon twin")).errors).toContain(rows.map(({ id }) => id).join(", "));
});

test("a stranger is labelled, tainted and drained by name or ID prefix", async () => {
  await outputOf(`node label ${far.name} disk=ssd`);
  await outputOf(`node taint ${far.id.slice(0, 8)} gpu`);
  await outputOf(`node drain ${far.name}`);
  expect(far.agent?.fleet.nodes().find(({ self }) => self)).toMatchObject({
    labels: { disk: "ssd" },
    taints: ["gpu"],
    condition: "draining",
  });
  await outputOf(`node uncordon ${far.id}`);
});

test("commands for one deployment reach a far replica without a fleet-wide query", async () => {
  await outputOf(`run web --constraint node=${far.name} --tolerate gpu -v data:/data --wait`);
  const queries = [spyOn(node.agent.discovery, "query"), spyOn(node.agent.discovery, "list")];
  for (const command of ["stats", "events web"]) expect(await outputOf(command)).toContain(far.name);
  await outputOf("logs web");
  expect(await outputOf("logs web --of-version 1")).toContain("hello");
  await outputOf("exec web exit 0");
  expect((await node.muster("logs web --previous")).errors).toContain("no saved logs");
  expect((await client.pastUsage({ name: "web" })).nodes.map((one) => one.node)).toContain(far.id);
  for (const query of queries) expect(query).not.toHaveBeenCalled();
});

test("the data on a live stranger is listed, and cannot be abandoned", async () => {
  expect(await outputOf("volume ls")).toContain(far.name);
  const key = { namespace: "default", name: "web" };
  const stranger = node.world.live.find(({ agent }) =>
    agent?.discovery.sample().every(({ id }) => id !== far.id),
  );
  const { deployments, containers } = defined(stranger?.agent, "a stranger");
  for (const wanted of [far.name, far.id.slice(0, 8)])
    expect(await deployments.forgetData(key, wanted, { requestId: wanted })).toMatchObject({
      error: { message: expect.stringContaining("is up") },
    });
  expect(await containers.exec(key, {}, { args: ["exit", "0"], env: [] })).toMatchObject({ ok: true });
});

test("logs --previous finds a far machine's failed run after the replica is gone", async () => {
  await outputOf(`run --name crash --constraint node=${far.name} --tolerate gpu --entrypoint fatal web 1`);
  await waitFor(
    "the crash output",
    async () => (await node.muster("logs crash --previous")).code === 0 || undefined,
  );
  await outputOf("stop crash --wait");
  expect(await outputOf("logs crash --previous")).toContain("FATAL");
});

test("logs --since finds a deleted deployment's lines on a far machine", async () => {
  await outputOf("delete crash --wait");
  expect(await outputOf("logs crash --since 1970-01-02T00:00:00Z")).toContain("FATAL");
});

test("the shards of /targets cover every machine once", async () => {
  const { out: token } = await node.muster("access add prometheus --role viewer -A --token --expires 30d");
  const headers = { authorization: `Bearer ${token.trim()}` };
  const list = spyOn(node.agent.discovery, "list");
  const statusOf = async (query: string) =>
    (await fetch(`http://127.0.0.1:${node.api.metricsPort}/targets?${query}`, { headers })).status;
  for (const query of ["shard=0/3", "shard=1/3", "shard=2/3", "namespace=default"])
    expect(await statusOf(query)).toBe(200);
  for (const query of ["shard=3/3", "shard=x", "shard=0/1&namespace=default"])
    expect(await statusOf(query)).toBe(400);
  const shards = await Promise.all([...list.mock.calls].map(([range]) => node.agent.discovery.list(range)));
  expect(shards.flatMap(({ rows }) => rows.map(({ id }) => id))).toEqual(ids);
});
