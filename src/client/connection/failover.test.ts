/** Tests the client's failover against fake agents on local sockets. */
import { afterEach, expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { ReplicaLogLine } from "../../api/containers.ts";
import { AgentUnreachable } from "../failures.ts";
import { MusterClient } from "../muster-client.ts";
import { SshConnector } from "../ssh/ssh-connector.ts";

const key = { namespace: "shop", name: "web" };
const undo: (() => void)[] = [];
afterEach(() => undo.splice(0).forEach((step) => step()));

const whole = (body: string, status = 200): string =>
  `HTTP/1.1 ${status} X\r\nconnection: close\r\ncontent-length: ${body.length}\r\n\r\n${body}`;
const cut = (body: string): string => `HTTP/1.1 200 X\r\ncontent-length: 9999\r\n\r\n${body}`;
const held = (body: string): string => cut(body).replace(" X", " Held");

/**
 * Each fake agent reads a request, sends its bytes and closes the connection, unless the bytes are `held`. An
 * agent without bytes is dead.
 */
function machines(
  responses: readonly (string | undefined)[],
  { staysWithFirst = false, callers = ["ann"] } = {},
) {
  const directory = mkdtempSync(join(tmpdir(), "muster-failover-"));
  const received: { readonly at: string; readonly request: string; readonly socket: Socket }[] = [];
  const hosts = responses.map((response, index) => {
    const name = `n${index + 1}`;
    const server = createServer((socket) =>
      socket.once("data", (request) => {
        received.push({ at: name, request: request.toString(), socket });
        if (response?.includes(" Held") === true) socket.write(response);
        else socket.end(response ?? "");
      }),
    ).listen(join(directory, name));
    undo.push(() => server.close());
    return { url: `ssh://${name}`, name, user: undefined, port: undefined, socketPath: undefined };
  });
  undo.push(() => rmSync(directory, { recursive: true }));
  const opened: string[] = [];
  const ways = new SshConnector(hosts, {
    staysWithFirst,
    async openForwarding(host) {
      opened.push(host.name);
      if (responses[hosts.findIndex(({ url }) => url === host.url)] === undefined)
        throw new AgentUnreachable({ code: "unreachable", message: `${host.name} is dead` });
      return {
        host: host.url,
        caller: callers[opened.length - 1] ?? "ann",
        socketPath: join(directory, host.name),
        isOpen: () => true,
        close: async () => {},
      };
    },
  });
  return {
    client: new MusterClient(ways),
    local: new MusterClient(join(directory, "n1")),
    directory,
    heard: received,
    opened,
  };
}

test("concurrent requests share one search for a reachable machine", async () => {
  const { client, opened } = machines([undefined, cut("["), whole("[]")]);
  expect(await Promise.all([client.nodes(), client.nodes()])).toEqual([[], []]);
  expect(opened).toEqual(["n1", "n2", "n3"]);
});

test("the error lists each machine's failure when all are dead", async () => {
  await expect(machines([undefined, undefined]).client.nodes()).rejects.toMatchObject({
    problem: { places: [{ message: "n1 is dead" }, { message: "n2 is dead" }] },
  });
});

test("a write goes to the next machine with the same request id", async () => {
  const { client, heard: received } = machines(["", whole("{}")]);
  await client.scale(key, 3);
  const [first, second] = received.map(({ request }) => /idempotency-key: (\S+)/i.exec(request)?.[1]);
  expect([received.length, second]).toEqual([2, first ?? "none"]);
});

test.each<[string, (client: MusterClient) => Promise<unknown>]>([
  ["a new secret", ({ configs }) => configs.set("secret", key, "a")],
  ["the undo of a secret", ({ configs }) => configs.undo("secret", key, undefined)],
  ["the deletion of a config", ({ configs }) => configs.remove("config", key)],
])("%s goes to the next machine with the same request id", async (_what, write) => {
  const { client, heard: received } = machines(["", whole("{}")]);
  await write(client);
  const [first, second] = received.map(({ request }) => /idempotency-key: (\S+)/i.exec(request)?.[1]);
  expect([received.map(({ at }) => at), second]).toEqual([["n1", "n2"], first ?? "none"]);
});

test("a write is not retried on a machine where the caller is another user, because request ids are per user", async () => {
  const { client, heard: received } = machines(["", whole("{}")], { callers: ["ann", "root"] });
  await expect(client.scale(key, 3)).rejects.toMatchObject({
    problem: { next: expect.stringContaining("may have been applied") },
  });
  expect(received.map(({ at }) => at)).toEqual(["n1"]);
});

test("the error for an unanswered write says that it may have been applied", async () => {
  await expect(machines(["", ""]).client.scale(key, 3)).rejects.toMatchObject({
    problem: { next: expect.stringContaining("first sent to ssh://n1, and may have been applied") },
  });
});

test("a followed log fails after every machine has dropped it", async () => {
  const { client, heard: received } = machines([cut(""), cut("")]);
  const lines = client.logs(key, { follow: true, signal: new AbortController().signal });
  await expect(Array.fromAsync(lines)).rejects.toThrow();
  expect(received.map(({ at }) => at)).toEqual(["n1", "n2", "n1"]);
});

test("the error for a retried write mentions the first attempt", async () => {
  const { client } = machines(["", whole('{"problem":{"code":"not-found","message":"gone"}}', 404)]);
  await expect(client.delete(key)).rejects.toMatchObject({
    problem: {
      code: "not-found",
      isOutcomeUnknown: true,
      next: expect.stringContaining("first sent to ssh://n1"),
    },
  });
});

test.each(["", cut("{")])(
  "a write to a local agent that ends its response at %j has an unknown outcome",
  async (response) => {
    const { local } = machines([response]);
    for (const write of [() => local.scale(key, 3), () => local.restartReplica(key, 0)])
      await expect(write()).rejects.toMatchObject({
        problem: {
          isOutcomeUnknown: true,
          message: expect.stringContaining("may"),
          next: expect.not.stringContaining("try again"),
        },
      });
    expect(await local.nodes().catch((error: unknown) => error)).not.toHaveProperty(
      "problem.isOutcomeUnknown",
    );
  },
);

test("a write to a socket without an agent is certainly not applied", async () => {
  const client = new MusterClient(join(machines([]).directory, "none"));
  const error = await client.scale(key, 3).catch((cause: unknown) => cause);
  expect(error).toBeInstanceOf(AgentUnreachable);
  expect(error).not.toHaveProperty("problem.isOutcomeUnknown");
});

test("a write without a request id is not retried on another machine", async () => {
  const { client, heard: received } = machines(["", whole("{}")]);
  await expect(client.restartReplica(key, 0)).rejects.toThrow("ssh://n1 was lost before it responded");
  expect(received.map(({ at }) => at)).toEqual(["n1"]);
});

test("a machine-specific request stays with the first machine that responded", async () => {
  const { client, opened } = machines([undefined, "", whole("[]")], { staysWithFirst: true });
  await expect(client.images()).rejects.toThrow("ssh://n2 broke off");
  expect(opened).not.toContain("n3");
});

test("a followed log resumes at each replica's position, even among lines with equal timestamps", async () => {
  const line = (replica: number, atMs: number, text: string): ReplicaLogLine => ({
    replica,
    atMs,
    text,
    stream: "stdout",
  });
  const before = [line(0, 10, "a"), line(1, 20, "b"), line(1, 50, "c")];
  const after = [line(1, 50, "d"), line(0, 30, "e"), line(2, 15, "f")];
  const text = (lines: readonly ReplicaLogLine[]): string =>
    lines.map((one) => `${JSON.stringify(one)}\n`).join("");
  const { client, heard: received } = machines([held(text(before)), whole(text([...before, ...after]))]);
  const lines = client.logs(key, { follow: true, tail: 3, signal: new AbortController().signal });
  const reported: ReplicaLogLine[] = [];
  for await (const one of lines) if (reported.push(one) === before.length) received[0]?.socket.destroy();
  expect(reported).toEqual([...before, ...after]);
  expect(received[1]?.request).toContain("logs?follow=true&since=10 ");
});
