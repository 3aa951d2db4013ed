import { afterAll, beforeAll, expect, test } from "bun:test";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";
import { waitFor } from "../../../test/wait-for.ts";
import { MusterClient } from "../../client/muster-client.ts";
import type { Values } from "../addon.ts";
import { TaskApi } from "./task-api.ts";
import type { Task } from "./task.ts";

let node: MemoryNode;
beforeAll(async () => void (node = await createMemoryNode()));
afterAll(() => node.close());

function apiOf(namespace: string, values: Values = { token: "sesame" }) {
  const client = new MusterClient(node.socketPath);
  const api = new TaskApi({
    client,
    self: { namespace, name: "tasks" },
    values: { "max-tasks": "10", ...values },
    signal: new AbortController().signal,
    log: () => {},
  });
  const ask = async (method: string, path: string, body?: string, headers: Record<string, string> = {}) => {
    const response = await api.handle(
      new Request(`http://localhost${path}`, {
        method,
        body: body ?? null,
        headers: { authorization: "Bearer sesame", ...headers },
      }),
    );
    return { status: response.status, text: await response.text() };
  };
  return { client, ask };
}

test("a task has Orion's fields in Orion's order, and becomes a deployment", async () => {
  const { ask, client } = apiOf("one");
  expect((await ask("GET", "/raft")).text).toBe('{"state":"Leader","taskCount":0,"tasks":null}\n');
  const body = {
    IMAGE: "web",
    cpu: 0.07,
    Memory: 100_000_000,
    portBindings: { "80/tcp": "8080" },
    nodeSelectors: { role: "manager" },
    privileged: true,
  };
  const made = await ask("POST", "/tasks", `\ufeff${JSON.stringify(body)}\r\n`);
  expect(made.status, made.text).toBe(201);
  const task: Task = JSON.parse(made.text);
  expect(Object.keys(task).join(" ")).toBe(
    "ID Name NodeID State Image Command Memory Disk Cpu NodeSelectors ExposedPorts PortBindings RestartPolicy StartTime FinishTime",
  );
  const [container] = (await client.inspect({ namespace: "one", name: `task-${task.ID}` })).spec.template
    .containers;
  expect(container).toMatchObject({
    resources: { cpuMillis: 70, memoryBytes: 1e8 },
    ports: [{ container: 80, published: 8080 }],
  });
  expect(container?.privileged).toBeUndefined();
  expect((await ask("POST", "/tasks", JSON.stringify(body))).status).toBe(409);
  expect((await ask("DELETE", `/tasks/${task.ID}`)).status).toBe(200);
  expect((await ask("GET", "/tasks")).text).toBe("[]\n");
  expect((await ask("DELETE", `/tasks/${task.ID}`)).status).toBe(404);
});

test("a finished task has the state completed or failed", async () => {
  const { ask } = apiOf("ends");
  for (const [code, state] of [
    ["0", 3],
    ["7", 4],
  ] as const) {
    const { ID }: Task = JSON.parse(
      (await ask("POST", "/tasks", JSON.stringify({ image: "job", command: [code] }))).text,
    );
    const ended = await waitFor("the task has finished", async () => {
      const task: Task = JSON.parse((await ask("GET", `/tasks/${ID}`)).text);
      return task.State >= 3 ? task : undefined;
    });
    expect(ended).toMatchObject({ State: state, Command: [code] });
    expect(ended.FinishTime).not.toStartWith("0001");
  }
});

test("a malformed request is rejected and creates nothing", async () => {
  const { ask, client } = apiOf("bad");
  const fields = [
    '"memory":1.5',
    '"memory":5',
    '"cpu":1e999',
    '"command":"ls"',
    '"restartPolicy":"x"',
    '"portBindings":{"80":"70000"}',
    '"portBindings":{"x":"1"}',
    '"nodeSelectors":{"a!":"b"}',
  ];
  for (const body of [
    "",
    "{",
    "[]",
    "{}",
    '{"image":"A B"}',
    ...fields.map((field) => `{"image":"web",${field}}`),
  ])
    expect((await ask("POST", "/tasks", body)).status, body).toBe(400);
  expect((await ask("POST", "/tasks", " ".repeat(70_000))).status).toBe(413);
  expect(await ask("PUT", "/tasks")).toEqual({ status: 405, text: "Method not allowed\n" });
  expect(await ask("GET", "/")).toEqual({ status: 404, text: "404 page not found\n" });
  expect((await ask("POST", "/tasks", '{"image":"web"}', { origin: "https://example.org" })).status).toBe(
    403,
  );
  expect(await client.deployments("bad")).toEqual([]);
});

test("the token and the task limit are enforced", async () => {
  const { ask } = apiOf("few", { token: "sesame", "max-tasks": "2" });
  expect((await ask("GET", "/nodes", undefined, { authorization: "Bearer other" })).status).toBe(401);
  const post = () => ask("POST", "/tasks", '{"image":"web"}');
  const responses = await Promise.all([post(), post(), post()]);
  expect(responses.map(({ status }) => status)).toEqual([201, 201, 429]);
});

test("an add-on that was installed without a token refuses every request", async () => {
  const { ask, client } = apiOf("old", {});
  for (const authorization of ["", "Bearer ", "Bearer undefined"])
    expect((await ask("POST", "/tasks", '{"image":"web"}', { authorization })).status).toBe(401);
  expect(await client.deployments("old")).toEqual([]);
});
