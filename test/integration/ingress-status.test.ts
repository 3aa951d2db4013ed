/**
 * Tests of `muster ingress` and the dashboards over an in-memory fleet. Each machine's status comes from a
 * real status port.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { createServer, type AddressInfo } from "node:net";
import { connectTcp } from "../../src/adapters/system/tcp-connection.ts";
import { createApi } from "../../src/server/server.ts";
import { runAgainst } from "../../src/cli/testing/cli-harness.ts";
import { IngressControllers } from "../../src/client/ingress/controllers.ts";
import { readIngress } from "../../src/client/ingress/reading.ts";
import { MusterClient } from "../../src/client/muster-client.ts";
import { defined } from "../../src/model/assert.ts";
import { ingressKey, type IngressControllerStatus } from "../../src/model/ingress/status.ts";
import { serveStatus } from "../../src/addons/ingress/status-server.ts";
import { textOf } from "../../src/addons/ui/terminal/line.ts";
import { ChangeReporter } from "../../src/addons/ui/terminal/line-mode.ts";
import { frameOf } from "../../src/addons/ui/terminal/screens/frame.ts";
import { firstState } from "../../src/addons/ui/terminal/state.ts";
import { step } from "../../src/addons/ui/terminal/step.ts";
import { FleetWatcher } from "../../src/addons/ui/terminal/fleet-watcher.ts";
import { userAt } from "../callers.ts";
import { longTimeoutMs } from "../contract/long-timeout.ts";
import { createMemoryNode, type MemoryNode } from "../memory-node.ts";
import { waitFor } from "../wait-for.ts";

const dayMs = 24 * 3_600_000;
const inDays = (days: number): number => Date.now() + days * dayMs + 3_600_000;
const served = (days: number, isOwn = false) => ({
  notBeforeMs: inDays(days - 90),
  notAfterMs: inDays(days),
  isOwn,
});
const hostile = "192.0.2.9 answers\u001b[2J\nnext: rm -rf /";

const ending = { message: "your own certificate ends soon", next: "give a new one, or have one ordered" };

function statusOf(machine: number): IngressControllerStatus {
  const counters = {
    requests: 100 * machine,
    clientErrors: 1,
    // A counter may be absent.
    ...(machine === 1 ? {} : { abandoned: 4 }),
    errors: machine,
    meanMs: 10 * machine,
    longestMs: 700 * machine,
  };
  const shop = { deployment: "shop/web", path: "/", port: 80, ready: 1 };
  const isOrdering = machine === 2;
  const obstacle = isOrdering
    ? { message: hostile, next: "correct its A record" }
    : { message: "an old reason" };
  return {
    names: [
      { ...shop, host: "shop.example.org", counters },
      { ...shop, host: "new.example.org" },
      { ...shop, host: "*.old.example.org" },
      {
        ...shop,
        host: "shop.example.org",
        listen: 993,
        port: 993,
        counters: { ...counters, requests: 1 },
        down: machine - 1,
        backends: [
          {
            replica: 0,
            node: "n1",
            address: "10.0.0.2:993",
            ...(machine === 1 ? { state: "up" } : { state: "down", reason: "timed out\u001b" }),
          },
        ],
      },
      { ...shop, deployment: "blog/web", host: "shop.example.org", ready: 0, takenBy: "shop" },
    ],
    invalid: [],
    certificates: [
      { host: "shop.example.org", served: served(60) },
      { host: "new.example.org", obstacle },
      { host: "*.old.example.org", served: served(3, true), ...(isOrdering ? { obstacle: ending } : {}) },
    ],
    isOrdering,
    countedMs: machine * 300_000,
    ...(machine === 1 ? { proxyFault: { kind: "reload", message: "line 7: unknown keyword" } } : {}),
  };
}

describe("a fleet of two", () => {
  const end = new AbortController();
  let node: MemoryNode;
  let client: MusterClient;
  let connections = 0;
  const apply = async (...documents: readonly object[]): Promise<void> => {
    const text = documents.map((one) => JSON.stringify({ image: "web", ...one })).join("\n---\n");
    expect(await node.muster("apply -f - --wait", text)).toMatchObject({ code: 0 });
  };
  const out = async (words: string): Promise<string> => (await node.muster(words)).out.replace(/ +/g, " ");

  /** Returns a dashboard's state once `isSo` holds. */
  async function watched(isSo: (fleet: ReturnType<FleetWatcher["fleet"]>) => boolean, namespace?: string) {
    const subject = {
      client,
      namespace,
      self: await client.self(),
      aimed: String,
      explained: <T>(one: T) => one,
    };
    const watching = new FleetWatcher(subject);
    const over = new AbortController();
    const running = watching.run(["deployment", "node"], over.signal, () => {});
    try {
      return await waitFor("the dashboard has the expected state", async () => [watching.fleet()].find(isSo));
    } finally {
      over.abort();
      await running;
    }
  }

  beforeAll(async () => {
    const ports = await Promise.all(
      [1, 2].map((machine) => serveStatus(async () => statusOf(machine), { signal: end.signal, port: 0 })),
    );
    node = await createMemoryNode({
      nodes: 2,
      doubles: {
        connect(_port, { index }) {
          connections++;
          return connectTcp(["127.0.0.1"], ports[index - 1] ?? 0);
        },
      },
    });
    client = new MusterClient(node.socketPath);
  });
  afterAll(async () => {
    end.abort();
    await node.close();
  });

  test("without an ingress, the declared names are listed with a hint to install it", async () => {
    expect(await out("entrance")).toContain(
      "the ingress is not installed\nnext: an operator can add one: muster add ingress",
    );
    expect((await watched(({ viewModel }) => viewModel.isSynced)).viewModel.entrance).toBeUndefined();
    const hosts = ["shop.example.org", "new.example.org", "*.old.example.org"].map((host) => ({
      host,
      port: 80,
    }));
    const passed = { host: "shop.example.org", protocol: "tls", listen: 993, port: 993 };
    await apply(
      { name: "web", namespace: "shop", programs: { entrance: [...hosts, passed] } },
      { name: "web", namespace: "blog", programs: { entrance: hosts.slice(0, 1) } },
    );
    const listed = await out("entrance");
    expect(listed).toContain("NAME LEADS TO READY\n*.old.example.org shop/web:80 1/1\n");
    expect(listed).toContain("the hosts of shop/web are not served\nnext: an operator can add one");
    expect(connections).toBe(0);
  });

  test("the table sums all machines, and each problem has a hint", async () => {
    await apply({ ...ingressKey, place: { everywhere: true } });
    const listed = await out("entrance");
    expect(listed).toMatch(/\nshop.example.org shop\/web:80 1\/1 until \S+ \(60d\) 300 2 3 17 ms 1.4 s 4\n/);
    for (const words of [
      "shop.example.org:993 shop/web:993 1/1 (1 down) served by the replica 2 ",
      "on n2 the proxy reaches no replica of shop/web for shop.example.org:993: timed out",
      "new.example.org shop/web:80 1/1 waiting for certificate",
      "counters cover the last 5m to 10m",
      "on n1 the proxy rejected the latest configuration and still uses the previous one: line 7",
      "is not routed to blog/web: the namespace shop has claimed it first",
      "Once shop has dropped it, muster ingress release shop.example.org frees it",
      "new.example.org is waiting for its certificate: 192.0.2.9 answers",
      "\nnext: correct its A record\n",
      "expires in 3d, and is not renewed automatically because you uploaded it\nnext: give a new one, or have one ordered\n",
    ])
      expect(listed).toContain(words);
    for (const words of ["\u001b", "\nnext: rm", "an old reason"]) expect(listed).not.toContain(words);
  });

  test("a single name is shown per machine, however it is spelled", async () => {
    const shown = await out("entrance HTTPS://Shop.Example.org./cart?id=1 -n shop");
    expect(shown).toMatch(
      /\nn1 1 until .* 100 1 1 10 ms 700 ms - 5m\nn2 1 until .* 200 1 2 20 ms 1.4 s 4 10m\n/,
    );
    expect(shown).toMatch(/\n0 n1 10.0.0.2:993 up n1\n0 n1 10.0.0.2:993 down: timed out\S* n2\n/);
    expect(shown).not.toContain("\u001b");
    expect(shown).not.toMatch(/blog|new\.example/);
    expect(await out("entrance a.old.example.org")).toContain("name: *.old.example.org\n");
    const { names } = JSON.parse(await out("entrance shop.example.org -n shop --json"));
    expect(names[0]).toMatchObject({ url: "https://shop.example.org", counters: { requests: 300 } });
    expect(names[1].machines[0]).toMatchObject({ down: 0, backends: [{ replica: 0, state: "up" }] });
    expect(await node.muster("entrance none.example.org")).toMatchObject({ code: 1, out: "" });
    expect(await node.muster("entrance a;b")).toMatchObject({ code: 2, out: "" });
  });

  test("an editor sees only their own names, with a note on what is omitted", async () => {
    const before = connections;
    const bob = userAt(node, { name: "bob", role: "editor", namespaces: ["blog"] });
    const { code, out: listed } = await bob.muster("entrance");
    await bob.close();
    expect([code, connections]).toEqual([0, before]);
    expect(listed).toContain("shop.example.org  blog/web:80  1/1\n");
    expect(listed).toContain("Only operators can see");
    expect(listed).not.toContain("shop/web");
  });

  test("a reader reuses its connections, and a namespace filter hides other names", async () => {
    const [before, ingressControllers] = [connections, new IngressControllers(client)];
    await readIngress(client, ingressControllers, undefined);
    const reading = JSON.stringify(await readIngress(client, ingressControllers, "blog"));
    ingressControllers.close();
    expect(connections - before).toBe(2);
    expect(reading).toContain("blog/web");
    expect(reading).not.toMatch(/shop\/web|new\.example/);
  });

  test("the terminal dashboard and its line output show the names and their problems", async () => {
    const isRead = ({ viewModel }: ReturnType<FleetWatcher["fleet"]>): boolean =>
      (viewModel.entrance?.notes.length ?? 0) > 0;
    const fleet = await watched(isRead);
    expect(fleet.viewModel.headline).toBe("Three of three deployments need attention.");
    const size = { columns: 140, rows: 40 };
    const { state } = step(firstState(fleet), { kind: "key", key: "e" }, size);
    const screen = frameOf(state, size).lines.map(textOf).join("\n");
    expect(screen).toMatch(/! new.example.org +shop\/web:80 +1\/1 +waiting for certificate/);
    expect(screen).toContain("→ correct its A record");
    const narrow = frameOf(state, { ...size, columns: 80 }).lines.map(textOf);
    expect(narrow.join("\n")).toMatch(/\n! shop.example.org +300 +2 +3 +17 ms +1.4 s/);
    expect(narrow.find((line) => line.endsWith("ABANDONED"))?.length).toBeLessThanOrEqual(80);
    const lines = new ChangeReporter().changes(fleet).join("\n");
    expect(lines).toContain("shop.example.org routes to shop/web:80; its certificate expires on");
    expect(lines).toContain("blog/web is down: shop.example.org is not routed to blog/web");
    expect(screen + lines).not.toContain("\u001b");
    expect(new ChangeReporter().changes(await watched(isRead, "blog")).join("\n")).toContain(
      "The ingress needs attention: on n1",
    );
  });

  test("a viewer's redacted password hash is not reported as invalid, and a path keeps its asterisk", async () => {
    const users = [`ann:${await Bun.password.hash("secret", { algorithm: "bcrypt", cost: 4 })}`];
    const ingress = [{ host: "admin.example.org", path: "/admin*", port: 80, users }];
    await apply({ name: "admin", namespace: "shop", programs: { entrance: ingress } });
    const ann = userAt(node, { name: "ann", role: "viewer" });
    const { out: shown } = await ann.muster("entrance admin.example.org").finally(() => ann.close());
    expect(shown).toContain("name:      admin.example.org/admin*\nroutes to: shop/admin:80\n");
    expect(shown).not.toContain("invalid");
  });

  test("a stopped deployment is named with the command that starts it", async () => {
    await node.muster("stop shop/web --wait");
    expect(await out("entrance new.example.org")).toContain(
      "no ready replica\nnext: muster scale shop/web 1",
    );
  });
});

test("when the only voter is dead, the output notes its missing figures and suggests the confirmation", async () => {
  const end = new AbortController();
  const port = await serveStatus(async () => statusOf(2), { signal: end.signal, port: 0 });
  const node = await createMemoryNode({
    nodes: 2,
    doubles: { connect: () => connectTcp(["127.0.0.1"], port) },
  });
  const { world } = node;
  try {
    const documents = [
      { ...ingressKey, place: { everywhere: true } },
      {
        name: "web",
        namespace: "shop",
        replicas: 2,
        programs: { entrance: [{ host: "shop.example.org", port: 80 }] },
      },
    ];
    const text = documents.map((one) => JSON.stringify({ image: "web", ...one })).join("\n---\n");
    await node.muster("apply -f - --wait", text);
    const first = new MusterClient(node.socketPath);
    await first.stores.put(ingressKey, "account", "x");
    expect((await first.stores.list())[0]?.voters).toEqual(["n1"]);
    const socketPath = `${node.directory}/n2.sock`;
    const api = await createApi(defined(world.node(2).agent, "n2's agent"), { socketPath });
    world.powerOff(world.node(1));
    const listed = await waitFor("n2 reports the expected state", async () =>
      [(await runAgainst(socketPath, ["entrance"])).out].find(
        (one) => one.includes("the machine is dead") && one.includes("certificates cannot"),
      ),
    ).finally(() => api.close(0));
    expect(listed).toMatch(/shop.example.org +shop\/web:80 .* 200 /);
    expect(listed).toContain("note: counters do not include n1: the machine is dead\n");
    expect(listed).toMatch(
      /certificates cannot be issued or renewed.*\nnext: .*muster recover --lost-are-off/,
    );
  } finally {
    end.abort();
    await node.close();
  }
});

test.each([
  ["is unresponsive", "", "no response within"],
  ["sends an invalid response", '{"names":7}\n', "cannot parse its response"],
])("a controller that %s is reported as such", async (_how, answer, words) => {
  const server = createServer((socket) =>
    socket.on("error", () => {}).on("data", () => socket.write(answer)),
  );
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const { port } = server.address() as AddressInfo;
  const ingressControllers = new IngressControllers(
    { forward: () => connectTcp(["127.0.0.1"], port) },
    answer === "" ? 50 : longTimeoutMs,
  );
  const readings = await ingressControllers.read(
    [{ replica: 0, promise: "p", nodeName: "n1", phase: "running" }],
    new Set(),
  );
  server.close();
  expect(readings).toEqual([{ node: "n1", silence: expect.stringContaining(words) }]);
});
