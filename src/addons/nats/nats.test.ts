/** Tests the whole add-on between an in-memory agent and a real nats-server on loopback. */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { join } from "node:path";
import { jetstreamManager } from "@nats-io/jetstream";
import { connect, nanos } from "@nats-io/transport-node";
import { freePort } from "../../../test/contract/free-port.ts";
import { hasPrograms } from "../../../test/integration/machine-needs.ts";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";
import { waitFor } from "../../../test/wait-for.ts";
import { MusterClient } from "../../client/muster-client.ts";
import type { NodeId } from "../../model/ids.ts";
import type { Values } from "../addon.ts";
import { nodeMessage, StreamPosition, type Message } from "./messages.ts";
import { nats } from "./nats.ts";
import { publishDeploymentEvents } from "./run.ts";

test("a name is escaped into a single subject token", () => {
  const event = { node: "a" as NodeId, nodeName: "n1.example *>", kind: "dead", atMs: 0, cause: "" } as const;
  expect(nodeMessage("muster", event, undefined).subject).toBe("muster.machine.n1%2Eexample%20%2A%3E.dead");
});

test("a server URL with credentials is rejected", () => {
  const fault = nats.parameters.find(({ name }) => name === "server")?.fault;
  expect(["a", "TLS://a:1, [::1]:2"].map((one) => fault?.(one))).toEqual([undefined, undefined]);
  for (const one of ["nats://ann:pw@a", "http://a", "a:99999", "a,"]) expect(fault?.(one)).toBeString();
});

test("a new event is published although its date is before the stream's oldest message", async () => {
  const node = await createMemoryNode({ nodes: 1 });
  await node.muster("run web --name old");
  const [client, over] = [new MusterClient(node.socketPath), new AbortController()];
  const watch = client.watch.bind(client);
  client.watch = async function* (...request) {
    for await (const line of watch(...request)) {
      yield line;
      if ("synced" in line) await node.muster("run web --name new");
      if ("event" in line && line.event === "default/new") return over.abort();
    }
  };
  const subjects: string[] = [];
  const stream = {
    position: new StreamPosition(),
    keptSinceMs: Infinity,
    publish: async ({ subject }: Message) => void subjects.push(subject),
  };
  try {
    await publishDeploymentEvents({ client, values: { prefix: "muster" }, signal: over.signal }, stream);
    expect(subjects).toContain("muster.deployment.default.new.declared");
    expect(subjects).not.toContain("muster.deployment.default.old.declared");
  } finally {
    await node.close();
  }
});

describe.skipIf(!hasPrograms("the nats add-on", ["nats-server"]))("with a server", () => {
  let node: MemoryNode;
  let server: Bun.Subprocess;
  let port: number;
  let output: string[];
  const stops: (() => Promise<unknown>)[] = [];

  beforeEach(async () => {
    node = await createMemoryNode({ nodes: 3 });
    output = [];
    port = freePort();
  });
  afterEach(async () => {
    await stop();
    server.kill("SIGKILL");
    await server.exited;
    await node.close();
  });

  const reach = () => connect({ servers: `127.0.0.1:${port}`, token: "sesame" });
  const stop = () => Promise.all(stops.splice(0).map((one) => one()));

  async function serve(flags = ["--jetstream", "--store_dir", join(node.directory, "nats")]): Promise<void> {
    const words = [
      "nats-server",
      "--addr",
      "127.0.0.1",
      "--port",
      String(port),
      "--auth",
      "sesame",
      ...flags,
    ];
    server = Bun.spawn(words, { stdio: ["ignore", "ignore", "ignore"] });
    await (await waitFor("the server responds", () => reach().catch(() => undefined))).close();
  }

  function start(more: Values = {}): Promise<void> {
    const over = new AbortController();
    const values = {
      server: `nats://127.0.0.1:${port}`,
      stream: "MUSTER",
      prefix: "muster",
      token: "sesame",
      ...more,
    };
    const [client, self] = [new MusterClient(node.socketPath), { namespace: "muster", name: "nats" }];
    const running = nats.run({ client, self, values, signal: over.signal, log: (line) => output.push(line) });
    stops.push(() => (over.abort(), running.catch(() => {})));
    return running;
  }

  /** Waits until the stream has this subject, and returns all messages that a late subscriber would get. */
  async function stored(subject: string): Promise<readonly { subject: string; cause: string }[]> {
    // nats-server 2.9.10 crashes if a message is requested from a stream that is still being created.
    await waitFor("the stream exists", async () =>
      output.find((line) => line.includes("publishing to the stream")),
    );
    const connection = await reach();
    const { streams } = await jetstreamManager(connection);
    await waitFor(subject, () =>
      streams.getMessage("MUSTER", { last_by_subj: subject }).then(
        (one) => one ?? undefined,
        () => undefined,
      ),
    );
    const all = [];
    const { first_seq, last_seq } = (await streams.info("MUSTER")).state;
    for (let seq = first_seq; seq <= last_seq; seq += 1) {
      const one = await streams.getMessage("MUSTER", { seq });
      if (one !== null) all.push({ subject: one.subject, cause: one.json<{ cause: string }>().cause });
    }
    await connection.close();
    return all;
  }

  async function makeStream(subjects: string[]): Promise<void> {
    const connection = await reach();
    // Use the shortest deduplication window, so that only the bookmarks prevent duplicates.
    await (
      await jetstreamManager(connection)
    ).streams.add({ name: "MUSTER", subjects, duplicate_window: nanos(100) });
    await connection.close();
  }

  test("each event is published once and in order, across an add-on restart and a server outage", async () => {
    await serve();
    await makeStream(["muster.>"]);
    await node.muster("run web --name web --replicas 3");
    void start();
    await stored("muster.deployment.default.web.running");
    await stored("muster.machine.n3.joined");
    await stop();
    node.world.powerOff(node.world.node(3));
    void start();
    await stored("muster.machine.n3.dead");

    server.kill();
    await server.exited;
    await waitFor("the add-on logs that events are queued", async () =>
      output.find((line) => line.includes("; events are queued")),
    );
    await node.world.startAgent(node.world.node(3));
    await node.muster("scale web 4 --wait");
    await serve();
    await stored("muster.machine.n3.back");
    await node.muster("scale web 1 --wait");
    const history = (await node.muster("events web --json")).out;
    const causes = [...history.matchAll(/"cause": ?("(?:[^"\\]|\\.)*")/g)].map(([, text = ""]) =>
      JSON.parse(text),
    );
    expect(causes.length).toBeGreaterThan(20);
    const reported = await waitFor("all lines have arrived", async () => {
      const all = await stored("muster.deployment.default.web.scaled");
      return all.filter(({ subject }) => subject.includes(".web.")).length >= causes.length ? all : undefined;
    });
    expect(
      reported
        .filter(({ subject }) => subject.includes(".web."))
        .map(({ cause }) => cause)
        .slice(0, causes.length),
    ).toEqual(causes);
    expect(reported.flatMap(({ subject }) => /\.n3\.(.*)/.exec(subject)?.[1] ?? [])).toEqual([
      "joined",
      "dead",
      "back",
    ]);
  });

  test("the add-on creates the stream, filters by namespace, and does not republish purged events", async () => {
    await serve();
    await node.muster("run web --name web");
    await node.muster("run web --name till -n shop");
    void start({ namespaces: "Shop" });
    expect(
      (await stored("muster.deployment.shop.till.running")).filter(({ subject }) =>
        subject.includes("default"),
      ),
    ).toEqual([]);
    await stop();
    const connection = await reach();
    await (await jetstreamManager(connection)).streams.purge("MUSTER");
    await connection.close();
    void start();
    expect(
      (await stored("muster.machine.n1.joined")).filter(({ subject }) => subject.includes("declared")),
    ).toEqual([]);
  });

  test("a server without JetStream is used once it routes to one that has it", async () => {
    const [edge, hub, leafPort] = [
      join(node.directory, "edge.conf"),
      join(node.directory, "hub.conf"),
      freePort(),
    ];
    // Without a default domain, a leaf connection does not carry JetStream's API.
    await Bun.write(edge, `leafnodes { listen: "127.0.0.1:${leafPort}" }\ndefault_js_domain { "$G": hub }`);
    await Bun.write(
      hub,
      `listen: "127.0.0.1:-1"
      jetstream { domain: hub, store_dir: "${join(node.directory, "nats")}" }
      leafnodes { remotes: [{ url: "nats://127.0.0.1:${leafPort}" }] }`,
    );
    await serve(["--config", edge]);
    void start();
    await waitFor("the log suggests --jetstream", async () =>
      output.find((line) => line.includes("--jetstream")),
    );
    const behind = Bun.spawn(["nats-server", "--config", hub], { stdio: ["ignore", "ignore", "ignore"] });
    stops.push(() => (behind.kill("SIGKILL"), behind.exited));
    await stored("muster.machine.n1.joined");
  });

  test("wrong credentials stop the add-on with a helpful error", async () => {
    await serve([]);
    expect(await start({ token: "wrong" }).catch(String)).toContain("rejected the credentials");
  });

  test("an existing stream for other subjects is not modified", async () => {
    await serve();
    await makeStream(["orders.>"]);
    expect(await start().catch(String)).toContain("does not include the subjects muster.>");
    expect(await start({ stream: "OTHER", prefix: "orders" }).catch(String)).toContain("overlap");
  });
});
