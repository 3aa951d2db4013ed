/** Tests the whole add-on between an in-memory agent and webhook receivers on loopback. */
import { afterEach, beforeEach, expect, spyOn, test } from "bun:test";
import { userAt } from "../../../test/callers.ts";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";
import { waitFor } from "../../../test/wait-for.ts";
import { MusterClient } from "../../client/muster-client.ts";
import { defined } from "../../model/assert.ts";
import { problemTtlMs } from "../../model/problems/reported-problems.ts";
import { programCaller } from "../../model/permissions/program.ts";
import { Notifier } from "./notifier.ts";
import { notify } from "./notify.ts";

const self = { namespace: "muster", name: "notify" };
let node: MemoryNode;
let server: Bun.Server<undefined>;
let taken: string[];
let output: string[];
let isBusy: boolean;
let refusals: number;
let stop: () => Promise<void>;

beforeEach(async () => {
  node = await createMemoryNode({ nodes: 3 });
  [taken, output, isBusy, refusals] = [[], [], false, 0];
  server = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    async fetch(request) {
      if (request.url.includes("silent")) return new Promise<Response>(() => {});
      if (refusals-- > 0) return new Response("", { status: 400 });
      if (isBusy) return new Response(request.url, { status: 429, headers: { "retry-after": "2" } });
      taken.push(((await request.json()) as { text: string }).text);
      return new Response("ok");
    },
  });
});
afterEach(async () => {
  await stop();
  void server.stop(true);
  await node.close();
});

function start(client = new MusterClient(node.socketPath)): void {
  const over = new AbortController();
  const values = {
    json: `${server.url}secret`,
    slack: `${server.url}secret-silent`,
    gather: "1s",
    patience: "1s",
  };
  const running = notify.run({ client, self, values, signal: over.signal, log: (line) => output.push(line) });
  stop = () => (over.abort(), running);
}

const until = (lines: () => readonly string[], text: string) =>
  waitFor(text, async () => lines().find((line) => line.includes(text)));

test("a restarted add-on delivers pending messages without repeats, even if another receiver hangs", async () => {
  start();
  await until(() => taken, "Muster is monitoring");
  await waitFor("the store shows the greeting as pending only for Slack", async () => {
    const value = await new MusterClient(node.socketPath).stores.get(self, "told.1");
    return /"to":\["slack-\w+"\]/.test(new TextDecoder().decode(value?.bytes)) || undefined;
  });
  isBusy = true;
  node.world.powerOff(node.world.node(3));
  await until(() => output, "json returned 429; retrying in 2 s");
  await stop();
  isBusy = false;
  start();
  await until(() => taken, "n3 died");
  await node.world.startAgent(node.world.node(3));
  await until(() => taken, "n3 is back");
  expect(taken.slice(1)).toEqual(["n3 died", "n3 is back"]);
  expect(output.join("\n")).not.toContain("secret");
});

test("notifications are sent even if the store can be neither read nor written", async () => {
  const client = new MusterClient(node.socketPath);
  for (const verb of ["get", "put"] as const)
    spyOn(client.stores, verb).mockRejectedValue(new Error("no majority"));
  node.world.powerOff(node.world.node(3));
  start(client);
  await until(() => taken, "n3 died");
  await until(() => output, "cannot write to the store");
  expect(taken).toEqual([expect.stringContaining("Muster is monitoring"), "n3 died"]);
});

test("a receiver that rejects messages is reported as a problem until it accepts one", async () => {
  await node.muster("run web --name notify -n muster");
  const [replica] = (await new MusterClient(node.socketPath).inspect(self)).replicas;
  const agent = defined(node.world.nodes.find(({ id }) => id === replica?.node)?.agent, "its agent");
  const program = userAt(
    { ...node, agent },
    programCaller({ deployment: "muster/notify", replica: 0, api: "read" }),
  );
  // The agent's simulated clock runs much faster than the add-on renews its reports, so use the longest TTL.
  const client = new MusterClient(program.socketPath);
  spyOn(client, "reportProblems").mockImplementation((body) =>
    program.client.reportProblems({ ...body, ttlMs: problemTtlMs.max }),
  );
  refusals = 1;
  start(client);
  await until(() => taken, "muster/notify: problem: cannot send notifications: json returned 400");
  await until(() => taken, "muster/notify is healthy again");
  await program.close();
});

test("each reported problem is followed by its own hint", async () => {
  await node.muster("run web --name pay --wait");
  const key = { namespace: "default", name: "pay" };
  const [replica] = (await new MusterClient(node.socketPath).inspect(key)).replicas;
  const agent = defined(node.world.nodes.find(({ id }) => id === replica?.node)?.agent, "its agent");
  const program = userAt(
    { ...node, agent },
    programCaller({ deployment: "default/pay", replica: 0, api: "self" }),
  );
  const problems = ["a", "b"].map((id) => ({ id, message: `${id} fails`, next: `repair ${id}` }));
  start();
  await until(() => taken, "Muster is monitoring");
  await program.client.reportProblems({ problems, ttlMs: problemTtlMs.max });
  await until(() => taken, "problem: a fails\n  next: repair a\n  problem: b fails\n  next: repair b");
  await program.close();
});

test("the parameters are rejected without a receiver, or with a token that has no URL", () => {
  const fault = (...secrets: string[]) => notify.fault?.({ self, values: {}, secrets });
  expect([fault(), fault("slack", "ntfy-token"), fault("slack")]).toEqual([
    expect.stringContaining("no receiver"),
    "ntfy-token is set without a URL: also set ntfy=URL",
    undefined,
  ]);
});

test("a store with too few voters is reported, and so is its recovery after a restart of the add-on", async () => {
  const client = new MusterClient(node.socketPath);
  const store = { namespace: "shop", name: "web", voters: ["n1"] };
  const list = spyOn(client.stores, "list").mockImplementation(async () => {
    await until(() => taken, "Muster is monitoring");
    return [{ ...store, missingVoters: 2 }];
  });
  start(client);
  await until(() => taken, "the store shop/web has too few voters");
  await stop();
  using step = spyOn(Notifier.prototype, "step");
  list.mockImplementation(async () => {
    await waitFor("the notifier has run without the stores", () => step.mock.calls.length > 0);
    return [store];
  });
  start(client);
  await until(() => taken, "the store shop/web has enough voters again");
});

test("an alert is resolved although the replacement could not read the store at its start", async () => {
  start();
  await until(() => taken, "Muster is monitoring");
  await node.muster("apply -f -", "{name: app, image: web, entrypoint: [/job, '3']}");
  await until(() => taken, "] default/app: ");
  await stop();
  await node.muster("delete app");
  const client = new MusterClient(node.socketPath);
  const get = spyOn(client.stores, "get").mockRejectedValue(new Error("no leader"));
  start(client);
  await until(() => output, "cannot read the store");
  get.mockRestore();
  await until(() => taken, "default/app was deleted");
});
