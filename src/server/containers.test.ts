/** Tests of the container endpoints: copying archives in and out, attach, and resource usage. */
import { afterAll, beforeAll, expect, spyOn, test } from "bun:test";
import type { ExecSession } from "../model/container/exec.ts";
import { createMemoryNode } from "../../test/memory-node.ts";
import { ok } from "../model/outcome.ts";
import { ProblemError } from "../model/problems/problem.ts";
import { singleContainer } from "../model/deployment/template.ts";
import { MusterClient } from "../client/muster-client.ts";
import { waitUntilReady } from "../client/waiting/wait.ts";

const node = await createMemoryNode({ nodes: 2 });
const { agent, socketPath, world } = node;
const client = new MusterClient(socketPath);
const key = { namespace: "default", name: "web" };
const files = "/v1/deployments/default/web/files";

beforeAll(async () => {
  const template = singleContainer({ image: "web", stdin: true });
  const write = await client.declare({ ...key, replicas: 2, template }, { createOnly: true });
  const { signal } = new AbortController();
  await waitUntilReady(client, key, write, { timeoutMs: 10_000, signal });
});
afterAll(() => node.close());

function raw(path: string, init: RequestInit = {}): Promise<Response> {
  return fetch(`http://muster${path}`, { unix: socketPath, ...init });
}

async function problemOf(path: string, init: RequestInit = {}): Promise<[number, string, string]> {
  const response = await raw(path, init);
  const { problem } = JSON.parse(await response.text());
  return [response.status, problem.code, `${problem.message} ${JSON.stringify(problem.places ?? [])}`];
}

async function gather(source: AsyncIterable<Uint8Array>): Promise<Buffer> {
  const chunks: Uint8Array[] = [];
  for await (const chunk of source) chunks.push(chunk);
  return Buffer.concat(chunks);
}

test("a large archive is copied in and out unchanged", async () => {
  const bytes = Buffer.alloc(3 * 1024 * 1024, "an archive ");
  const archive = new ReadableStream<Uint8Array>({
    start(controller) {
      for (let at = 0; at < bytes.length; at += 100_000) controller.enqueue(bytes.subarray(at, at + 100_000));
      controller.close();
    },
  });
  const choice = { replica: 1, container: "main" };
  await client.copyIn(key, choice, { path: "/srv/with space&more", archive });
  const back = await gather(await client.copyOut(key, choice, "/srv/with space&more"));
  expect(back.equals(bytes)).toBe(true);
  // The other replica does not have the file.
  expect((await raw(`${files}?path=/srv/with%20space%26more&replica=0`)).status).toBe(400);
});

test("a truncated response is reported as an error", async () => {
  // Mock every call, because a request that fails this early may be retried.
  const copying = spyOn(agent.containers, "copyOut").mockImplementation(async () => ok(cut()));
  const failure = await client
    .copyOut(key, {}, "/cut")
    .then(gather)
    .catch((error: unknown) => error);
  expect(failure).toBeInstanceOf(ProblemError);
  expect(String(failure)).toContain("lost before the copy was complete");
  copying.mockRestore();
});

async function* cut(): AsyncGenerator<Uint8Array> {
  yield new Uint8Array(512);
  throw new Error("the holder went away");
}

test("invalid requests are rejected before they reach the node", async () => {
  const asked = (["copyIn", "copyOut", "attach", "usage"] as const).map((name) =>
    spyOn(agent.containers, name),
  );
  for (const spy of asked) spy.mockClear();
  for (const [path, init, word] of [
    [files, {}, "path"],
    [`${files}?path=relative`, {}, "absolute"],
    [`${files}?path=/x&replica=-1`, {}, "replica"],
    [`${files}?path=/x&container=No%20Name`, {}, "container"],
    [`${files}?path=/x&follow=true`, {}, "follow"],
    [`${files}?path=/${"x".repeat(5_000)}`, {}, "path"],
    [`${files}?path=/x`, { method: "PUT" }, "tar archive"],
    ["/v1/usage?scope=world", {}, "scope"],
    ["/v1/deployments/default/web/attach", {}, "WebSocket"],
  ] as const) {
    const [status, code, message] = await problemOf(path, init);
    expect([status, code]).toEqual([400, "invalid-request"]);
    expect(message).toContain(word);
  }
  for (const spy of asked) expect(spy).not.toHaveBeenCalled();
});

test("an error from the node is returned as a problem", async () => {
  const [status, code, message] = await problemOf(`${files}?path=/none`);
  expect([status, code]).toEqual([400, "invalid-request"]);
  expect(message).toContain("there is no /none");
});

test("the size limit also applies to a JSON body without Content-Length", async () => {
  const body = new ReadableStream<Uint8Array>({
    pull: (controller) => controller.enqueue(new Uint8Array(64 * 1024).fill(32)),
  });
  const response = await problemOf("/v1/invites", { method: "POST", body }).catch(() => undefined);
  // The server may close the connection without responding. The test only requires that it stops reading.
  if (response !== undefined) expect(response[2]).toContain("larger than");
  expect((await client.status()).name).toBe("n1");
});

test("attach uses the exec protocol, including resize, and closing it leaves the container running", async () => {
  const attached = Promise.withResolvers<ExecSession>();
  const attach = agent.containers.attach.bind(agent.containers);
  const attaching = spyOn(agent.containers, "attach").mockImplementationOnce(async (...asked) => {
    const session = await attach(...asked);
    if (session.ok) attached.resolve(session.value);
    return session;
  });
  const session = await client.attach(key, { replica: 1 }, { columns: 91, rows: 33 });
  expect(attaching.mock.calls[0]).toEqual([key, { replica: 1 }, { columns: 91, rows: 33 }]);
  const here = await attached.promise;
  const resized = spyOn(here, "resize");
  await session.write(Buffer.from("to and fro"));
  session.resize(70, 20);
  const { value } = await session.output[Symbol.asyncIterator]().next();
  expect(Buffer.from(value?.data ?? []).toString()).toBe("to and fro");
  expect(resized.mock.calls).toEqual([[70, 20]]);
  session.kill();
  await expect(here.exitCode).rejects.toThrow("before the program had exited");
  expect(world.running()).toHaveLength(2);
});

test("usage covers one node, or the fleet with its unreachable nodes listed", async () => {
  const own = await client.usage("node");
  expect(own).toMatchObject({ nodes: [{ nodeName: "n1" }], unreachable: [] });
  const all = await client.usage("fleet");
  expect(all.nodes.flatMap(({ containers }) => containers)).toMatchObject([
    { name: "web", replica: 0, pids: 1 },
    { name: "web", replica: 1, pids: 1 },
  ]);
  world.powerOff(world.node(2));
  expect((await client.usage("fleet")).unreachable).toEqual(["n2"]);
});
