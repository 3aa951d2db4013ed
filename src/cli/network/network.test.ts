import { afterAll, beforeAll, expect, spyOn, test } from "bun:test";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";

let node: MemoryNode;

beforeAll(async () => {
  node = await createMemoryNode({ nodes: 3, images: ["nginx"] });
  await node.muster("run nginx --name web -n shop --replicas 2 -p 8080:80 --wait");
});
afterAll(() => node.close());

test("net shows each machine's replica address block and the unresponsive nodes", async () => {
  const { out, code } = await node.muster("net");
  expect(code).toBe(0);
  const rows = out.split("\n").map((line) => line.split(/ {2,}/));
  expect(rows[0]).toEqual(["NODE", "ADDRESS", "REPLICAS", "ROUND TRIP", "PACKETS", "ENCRYPTION", "REPAIRED"]);
  expect(rows[1]).toEqual([
    "n1",
    "10.0.0.1:7440",
    expect.stringMatching(/^10\.2\d\d\.\d+\.0\/23$/),
    "-",
    "1430",
    "none",
    "-",
  ]);
  expect(rows[2]?.[3]).toBe("0.25 ms");
  expect(rows.slice(4)).toEqual([["shop/web publishes 8080 (private)"], [""]]);
  const own = JSON.parse((await node.muster("net --node --json")).out);
  expect(own).toMatchObject({ nodes: [{ nodeName: "n1", block: rows[1]?.[2] }], unreachable: [] });
});

test("net prints one line per problem", async () => {
  const view = await node.agent.network.view("node");
  const port = { port: 8_080, protocol: "tcp", namespace: "shop", name: "web" } as const;
  const looking = spyOn(node.agent.network, "view").mockResolvedValue({
    nodes: view.nodes.map((one) => ({
      ...one,
      silent: [{ node: "3", nodeName: "n3", address: "10.0.0.3", port: 7_441, isHeard: true }],
      problems: ["the fleet has no free address block left"],
      repairs: [{ atMs: Date.now() - 5_000, what: "a route" }],
      heldPorts: [{ ...port, holder: "a program of this machine" }],
    })),
    unreachable: ["n2"],
  });
  const { out } = await node.muster("net");
  looking.mockRestore();
  expect(out).toMatch(/1, last 5s ago: a route\n/);
  expect(out.split("\n").slice(2)).toEqual([
    expect.stringMatching(/^no route to n3 from n1: its UDP port 7441 is blocked for inbound packets/),
    "n1: the fleet has no free address block left",
    "n1: port 8080/tcp is not forwarded to shop/web: it is in use by a program of this machine",
    "not responding: n2",
    "shop/web publishes 8080 (private)",
    "",
  ]);
});

test("a machine whose network is not set up yet is not reported as unencrypted", async () => {
  const view = await node.agent.network.view("node");
  const starting = view.nodes.map((one) => {
    const { block: _, ...rest } = one;
    return { ...rest, plain: [{ reason: "" }], problems: ["it is being set up"] };
  });
  const looking = spyOn(node.agent.network, "view").mockResolvedValue({ ...view, nodes: starting });
  const { out } = await node.muster("net");
  looking.mockRestore();
  expect(out.split("\n").slice(2)).toEqual([
    "n1: it is being set up",
    "shop/web publishes 8080 (private)",
    "",
  ]);
});

test("resolve shows the DNS answer, the deployment and the source of the data", async () => {
  const { out } = await node.muster("resolve web -n shop");
  expect(out).toMatch(/^answer: +10\.223\.\d+\.\d+, fd00:1:[0-9a-f:]+:ffff:ffff\n/);
  expect(out).toMatch(
    /^refers to: +shop\/web\nqueried in: the namespace shop\nsource: +cohort \w+\.1\.\w+ at index \d+\n/m,
  );
  const view = JSON.parse((await node.muster("resolve web.shop --json")).out);
  expect(view).toMatchObject({
    query: "web.shop",
    from: "default",
    namespace: "shop",
    name: "web",
    isFresh: true,
  });
});

test("trace reaches one replica, all replicas of a deployment, or a machine", async () => {
  const one = await node.muster("net trace n1 shop/web/1 --port 80");
  expect(one).toMatchObject({ code: 0, errors: "" });
  expect(one.out).toMatch(/^n1 to shop\/web\/1 on n\d: reachable\nNODE +AT +FOUND\n/);
  expect((await node.muster("net trace web/1 web -n shop")).out).toMatch(
    /^shop\/web\/1 to shop\/web\/0 on n\d: reachable\n[^]*\nshop\/web\/1 to shop\/web\/1 on n\d: reachable\n$/,
  );
  const view = JSON.parse((await node.muster("net trace n1 n2 --json")).out);
  expect(view).toMatchObject({ from: "n1", to: "n2", others: 0, paths: [{ to: "n2", passes: true }] });
});

test("trace reports where a packet is dropped, with a hint and a non-zero exit code", async () => {
  const at = { nodeName: "n2", at: "program", passes: false } as const;
  const steps = [{ ...at, detail: "nothing listens on port 81/tcp", advice: "its programs listen on 80" }];
  const tracing = spyOn(node.agent.network, "trace").mockResolvedValue({
    ok: true,
    value: {
      from: "n1",
      to: "shop/web",
      paths: [{ to: "shop/web/1", nodeName: "n2", passes: false, steps }],
      others: 3,
    },
  });
  const { out, code } = await node.muster("net trace n1 shop/web --port 81");
  tracing.mockRestore();
  expect(code).toBe(1);
  expect(out.split("\n")).toEqual([
    "n1 to shop/web/1 on n2: blocked",
    "NODE  AT       FOUND",
    "n2    program  STOPS: nothing listens on port 81/tcp",
    "next: its programs listen on 80",
    "3 more replicas were not traced",
    "",
  ]);
});

test("trace rejects unknown targets", async () => {
  for (const [words, refusal] of [
    ["net trace n1 nobody", "there is no deployment default/nobody, and no node nobody"],
    ["net trace n1 shop/web/7", "shop/web has no running replica 7"],
    ["net trace a/b/c/d n1", '"a/b/c/d" is not a valid replica, deployment or node name'],
    ["net trace n1 n2 --port 80/udp", "n2 is a node, and only its TCP ports can be traced"],
  ] as const) {
    const { code, errors } = await node.muster(words);
    expect([words, code, errors]).toEqual([words, 1, expect.stringContaining(refusal)]);
  }
  expect(await node.muster("net trace n1 n2 --port 0")).toMatchObject({ code: 2 });
});

test("resolve handles SRV queries and reverse lookups", async () => {
  const { out } = await node.muster("resolve _80._tcp.web -n shop");
  expect(out).toMatch(/^answer: +0 0 80 web\.shop\.muster\.internal, 10\.223\.\d+\.\d+, fd00:1:[0-9a-f:]+\n/);
  const { records } = JSON.parse((await node.muster("resolve web.shop --json")).out);
  for (const { value } of records)
    expect((await node.muster(`resolve ${value}`)).out).toMatch(
      /^answer: +web\.shop\.muster\.internal, web\.shop\.svc\.cluster\.local\nrefers to: +shop\/web\n/,
    );
  const unknown = await node.muster("resolve _81._tcp.web.shop");
  expect(unknown.code).toBe(1);
  expect(unknown.errors).toContain(
    "shop/web declares no port 81/tcp, so _81._tcp.web.shop does not resolve\n",
  );
  expect(unknown.errors).toContain("the deployment declares 80/tcp\n");
  expect((await node.muster("resolve 10.1.2.3")).errors).toContain("has the address 10.1.2.3\n");
});

test("resolve lists all deployments that share an alias", async () => {
  await node.muster("run nginx --name one -n shop --alias My_App --wait");
  await node.muster("run nginx --name two -n shop --alias my_app --wait");
  expect((await node.muster("resolve my_app -n shop")).out).toMatch(
    /^refers to: +shop\/(one, shop\/two|two, shop\/one)$/m,
  );
  expect((await node.muster("inspect one -n shop")).out).toMatch(/^aliases: +my_app$/m);
  for (const name of ["one", "two"]) await node.muster(`delete shop/${name} --wait`);
});

test("the allowed callers depend on the querying namespace", async () => {
  const letIn = async (): Promise<string | undefined> =>
    /^allows: +(.*)$/m.exec((await node.muster("resolve web.shop")).out)?.[1];
  expect(await letIn()).toBe(
    "nothing from the namespace default; add `allow: [default/*]` to shop/web to allow it",
  );
  await node.muster("run nginx --name db");
  expect((await node.muster("namespace ls")).out).toMatch(/^default +closed +1\nshop +closed +1\n/m);
  expect((await node.muster("namespace open shop")).out).toMatch(/^shop: open, .* within 10s\n$/);
  expect((await node.muster("namespace open shop")).out).toBe("shop: already open\n");
  expect((await node.muster("net")).out).not.toContain("open to each other");
  await node.muster("namespace open default");
  expect((await node.muster("net")).out).toContain("open to each other: the namespaces default, shop;");
  expect(await letIn()).toBeUndefined();
  await node.muster("namespace close shop");
  expect(await letIn()).toStartWith("nothing from");
  const { code, errors } = await node.muster("namespace close shp");
  expect([code, errors]).toEqual([1, expect.stringContaining("lists the namespaces: default, shop")]);
});

test("resolve fails for a name that does not exist", async () => {
  const { code, errors } = await node.muster("resolve web");
  expect(code).toBe(1);
  expect(errors).toContain("web is not the DNS name of a deployment for replicas in the namespace default\n");
});

test("applying a published port queries all machines only if a node gossips that it has a firewall", async () => {
  const manifest = "name: blog\nnamespace: other\nimage: nginx\nports: [8090:80]\n";
  const { nodes } = await node.agent.network.view("node");
  const firewall = [{ chain: "ip filter FORWARD", stopsIn: true, stopsOut: true }];
  using looking = spyOn(node.agent.network, "view").mockResolvedValue({
    nodes: nodes.map((one) => ({ ...one, firewall })),
    unreachable: [],
  });
  expect((await node.muster("apply -f -", manifest)).code).toBe(0);
  expect(looking).not.toHaveBeenCalled();
  const walled = node.agent.fleet.nodes().map((one) => ({ ...one, hasFirewall: true as const }));
  using _told = spyOn(node.agent.fleet, "nodes").mockReturnValue(walled);
  const { out, errors } = await node.muster("apply -f -", manifest);
  expect(out + errors).toContain("a firewall on n1 blocks published ports (ip filter FORWARD)");
  await node.muster("delete blog -n other --wait");
});

test("plan names the owner of a port, and ps shows where another process holds it", async () => {
  const manifest = "name: api\nnamespace: shop\nimage: nginx\nports: [8080:80]\n";
  const { out, code } = await node.muster("plan -f -", manifest);
  expect(code).toBe(1);
  expect(out).toContain("  port 8080/tcp is used by shop/web on every machine\n");
  expect((await node.muster("plan -f -", manifest.replace("8080", "8081"))).out).not.toContain(
    "on every machine",
  );
  expect((await node.muster("ps -n shop")).out).toMatch(/ ok\n$/);
  const { nodes } = await node.agent.network.view("node");
  const held = {
    port: 8_080,
    protocol: "tcp",
    namespace: "shop",
    name: "web",
    holder: "nginx of the machine",
  } as const;
  const looking = spyOn(node.agent.network, "view").mockResolvedValue({
    nodes: nodes.map((one) => ({ ...one, heldPorts: [held] })),
    unreachable: [],
  });
  expect((await node.muster("ps -n shop")).out).toMatch(
    /  port 8080\/tcp on n1 is in use by nginx of the machine\n$/,
  );
  looking.mockRestore();
});

test("with partial views, plan accepts a port that is taken on another machine, as apply does", async () => {
  const partial = await createMemoryNode({ nodes: 2, viewSize: 10, images: ["nginx"] });
  await using _close = { [Symbol.asyncDispose]: () => partial.close() };
  await partial.muster("run nginx --name web -p 8080:80 --wait");
  const manifest = "name: api\nimage: nginx\nports: [8080:80]\n";
  expect(await partial.muster("plan -f -", manifest)).toMatchObject({ errors: "" });
  expect((await partial.muster("apply -f - --wait", manifest)).code).toBe(0);
});
