import { afterAll, expect, test } from "bun:test";
import { userAt } from "../../../test/callers.ts";
import { createMemoryNode } from "../../../test/memory-node.ts";
import { waitFor } from "../../../test/wait-for.ts";
import { defined } from "../../model/assert.ts";
import { watchFleet } from "../../client/streams/watch-fleet.ts";
import { ingressProgram } from "../../model/ingress/site.ts";
import { problemTtlMs } from "../../model/problems/reported-problems.ts";
import { rootCaller } from "../../model/permissions/caller.ts";
import { programCaller } from "../../model/permissions/program.ts";

const node = await createMemoryNode();
const root = userAt(node, rootCaller);
const viewer = userAt(node, { name: "ann", role: "viewer", namespaces: ["default"] });
const program = userAt(node, programCaller({ deployment: "default/web", replica: 0, api: "self" }));
afterAll(async () => {
  await Promise.all([root, viewer, program].map((user) => user.close()));
  await node.close();
});

const manifest = "name: web\nimage: web\n---\nname: other\nimage: web";

test("ps and inspect show a program's problems as plain text, and apply --wait still succeeds", async () => {
  await root.muster("apply -f - --wait", manifest);
  const problems = [
    { id: "mail", message: "mail is\nrefused\u001b[31m\u0007", next: "renew the key" },
    { id: "queue", message: "the queue is full" },
  ];
  expect(await program.client.reportProblems({ problems, ttlMs: problemTtlMs.max })).toEqual({
    isShown: true,
  });
  const ps = async (): Promise<string> => (await viewer.muster("ps")).out;
  await waitFor("the problem is reported", async () => (await ps()).includes("problem"));
  expect(await ps()).toMatch(/other .* ok\n.*web .* problem: mail is refused, and 1 more\n$/);
  const { out } = await viewer.muster("inspect web");
  expect(out).toMatch(
    /problem: +mail is refused\nnext:? +renew the key\n.*the queue is full\nnext:? +muster logs/,
  );
  expect((await root.muster("apply -f - --wait", manifest)).code).toBe(0);

  await program.client.reportProblems({ problems: [] });
  await waitFor("the problem has cleared", async () => !(await ps()).includes("problem"));
});

test("only a replica can report", async () => {
  for (const { client } of [root, viewer])
    await expect(client.reportProblems({ problems: [] })).rejects.toThrow(
      "only a replica can report its problems",
    );
});

const one = { id: "a", message: "b" };
test.each([
  ["more than 16 problems", Array.from({ length: 17 }, (_, at) => ({ ...one, id: `${at}` }))],
  ["two problems have the same id", [one, one]],
  ["longer than 500 characters", [{ ...one, message: "x".repeat(501) }]],
  ["not empty", [{ ...one, message: "\u0007" }]],
])("an invalid list is rejected with: %s", async (message, problems) => {
  const refusal = await program.client.reportProblems({ problems }).catch((error: unknown) => error);
  expect(JSON.stringify(refusal)).toContain(message);
});

test("a program's gauges appear in the metrics of its namespace's viewers, and invalid ones are refused", async () => {
  const stranger = userAt(node, { name: "bob", role: "viewer", namespaces: ["other"] });
  const gauge = { name: "queue_length", labels: { queue: 'a"b' }, value: 7 };
  await program.client.reportGauges([gauge]);
  const series =
    'muster_program_queue_length{queue="a\\"b",namespace="default",deployment="web",replica="0"} 7\n';
  const scrape = async ({ socketPath }: { readonly socketPath: string }) =>
    (await fetch("http://muster/metrics", { unix: socketPath })).text();
  expect(await scrape(viewer)).toContain(series);
  expect(await scrape(stranger).finally(() => stranger.close())).not.toContain(
    "muster_program_queue_length{",
  );
  const invalid = [
    [gauge, gauge],
    [{ ...gauge, name: "a b" }],
    [{ ...gauge, labels: { namespace: "other" } }],
    [{ ...gauge, labels: { queue: "a\nb" } }],
  ];
  for (const gauges of invalid)
    await expect(program.client.reportGauges(gauges)).rejects.toMatchObject({
      problem: { code: "invalid-request" },
    });
  await expect(root.client.reportGauges([])).rejects.toThrow("only a replica can report its gauges");
  expect(await scrape(viewer)).toContain(series);
});

const ingressCaller = programCaller({ deployment: ingressProgram, replica: 0, api: "read" });
const report = { deployment: "default/web", requests: 10, errors: 5, replicas: [], latenciesMs: [7] };

test("only the ingress can report traffic, and only valid reports", async () => {
  const editor = userAt(node, { name: "eve", role: "editor" });
  const other = userAt(node, programCaller({ deployment: "default/entrance", replica: 0, api: "read" }));
  const ingress = userAt(node, ingressCaller);
  for (const { client } of [root, editor, program, other])
    await expect(client.reportTraffic([report])).rejects.toMatchObject({ problem: { code: "forbidden" } });
  for (const fault of [{ errors: -1 }, { latenciesMs: [-1] }, { latenciesMs: Array<number>(33).fill(1) }])
    await expect(ingress.client.reportTraffic([{ ...report, ...fault }])).rejects.toMatchObject({
      problem: { code: "invalid-request" },
    });
  expect(await ingress.client.reportTraffic([{ ...report, deployment: "no/such" }])).toEqual({});
  await Promise.all([editor, other, ingress].map((user) => user.close()));
});

test.each([
  ["a full view", { nodes: 5 }],
  ["partial views", { nodes: 8, viewSize: 4 }],
])("the ingress's report reaches a leader on another machine, with %s", async (_, options) => {
  const fleet = await createMemoryNode(options);
  const ingress = userAt(fleet, ingressCaller);
  const end = new AbortController();
  try {
    const far = defined(fleet.world.node(options.nodes).agent, "the last agent");
    const author = userAt({ ...fleet, agent: far }, rootCaller);
    await author.muster("apply -f - --wait", "name: web\nimage: web\nports: [80]\nhosts: [a.example.org]");
    await author.close();
    void Array.fromAsync(watchFleet(ingress.client, { kinds: ["route"] }, { signal: end.signal }));
    const view = await waitFor("the leader has a report", async () => {
      await ingress.client.reportTraffic([report]);
      const found = await ingress.client.inspect({ namespace: "default", name: "web" });
      return found.traffic && found;
    });
    expect(view.traffic).toMatchObject({ medianMs: 7 });
    expect(view.freshness.node).not.toBe(fleet.world.node(1).id);
  } finally {
    end.abort();
    await ingress.close();
    await fleet.close();
  }
});
