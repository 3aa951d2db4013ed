/** Tests of access tokens, which a program with `api: fleet` presents to an in-memory node. */
import { afterAll, expect, spyOn, test } from "bun:test";
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as v from "valibot";
import { createMemoryNode } from "../../../test/memory-node.ts";
import { waitFor } from "../../../test/wait-for.ts";
import { programCaller } from "../../model/permissions/program.ts";
import { tokenHeader, tokenPattern, unknownTokenProblem } from "../../model/permissions/token.ts";
import { usersSchema } from "../../node/identity/pending-restore.ts";
import type { Logger } from "../../ports/logger.ts";
import { MusterClient } from "../../client/muster-client.ts";
import { tokenConnector } from "../../client/connection/connector.ts";
import { watchesMax } from "./replica-socket.ts";
import { Impersonation } from "./impersonation.ts";

const directory = mkdtempSync(join(tmpdir(), "muster-tokens-"));
const users = `${directory}-people`;
const logged: unknown[] = [];
const log = (...line: unknown[]): void => void logged.push(line);
const logger: Logger = { debug: log, info: log, warn: log, error: log, child: () => logger };
const lookUp = async (names: readonly string[]) =>
  new Map(names.map((name) => [name, process.getuid?.() ?? 0]));
const node = await createMemoryNode({
  listen: {
    programs: { directory, logger },
    users: { directory: users, logger, accounts: { lookUp, pauseMs: 10 } },
    loopback: { hostname: "127.0.0.1", port: 0, token: "roots" },
  },
});
afterAll(async () => {
  await node.close();
  for (const one of [directory, users]) rmSync(one, { recursive: true, force: true });
});

async function must(text: string): Promise<string> {
  const { code, out, errors } = await node.muster(text);
  expect(code, errors).toBe(0);
  return out;
}
await must("run web --name gate --api fleet --wait");
await must("run web --name reader --api read --wait");
await must("run web --name web -n shop --wait");

const web = { namespace: "shop", name: "web" };
const socketOf = (name: string): string =>
  join(directory, readdirSync(directory).find((one) => one.startsWith(`${name}-0-`)) ?? "", "muster.sock");
const tokenFor = async (name: string, more = "--role editor -n shop"): Promise<string> =>
  (await must(`access add ${name} --token --expires never ${more}`)).trimEnd();
const holder = (token: string) => new MusterClient(tokenConnector(socketOf("gate"), token));
const ask = (token: string, path = "/v1/self", init: BunFetchRequestInit = {}) =>
  fetch(`http://muster${path}`, { unix: socketOf("gate"), headers: { [tokenHeader]: token }, ...init });

test("a token is shown once, has its grant's name and permissions, and is never stored or logged", async () => {
  const { out, errors } = await node.muster("access add ci --role editor -n shop --token --expires never");
  const token = out.slice(0, -1);
  expect(token).toMatch(tokenPattern);
  expect(errors).toBe("ci has the editor role in shop, with this token. It is shown only once\n");
  expect(await holder(token).self()).toMatchObject({ caller: "ci", role: "editor", namespaces: ["shop"] });
  await holder(token).scale(web, 1);
  await holder(token).restart(web);
  await must("rollout status web -n shop");
  await expect(holder(token).access()).rejects.toThrow("requires the operator role");
  expect(await must("access ls")).toMatch(/\nci +editor +shop .* token\n/);
  const events = await must("events web -n shop");
  expect(events).toMatch(/ ci /);
  const saved = await new MusterClient(node.socketPath).access();
  expect(v.parse(usersSchema, saved).access[0]?.token).toEqual({ sha256: Bun.SHA256.hash(token, "hex") });
  expect(JSON.stringify([logged, events, saved])).not.toContain(token.slice(10, 30));
  expect(logged).toContainEqual([expect.any(String), expect.objectContaining({ person: "ci" })]);
});

test("repeating access add keeps or replaces the token, and reports which", async () => {
  const first = await tokenFor("again");
  expect(await must("access add again --role viewer -A")).toContain("the token is unchanged");
  expect(await holder(first).self()).toMatchObject({ role: "viewer" });
  const { out, errors } = await node.muster("access add again --role viewer -A --token --expires 1h");
  expect(errors).toContain("the previous token is revoked");
  expect([(await ask(first)).status, (await ask(out.trim())).status]).toEqual([401, 200]);
  await must("access add ann --role viewer -A");
  for (const text of [`access rm ${first}`, `ps ${first} ${first}`, `--host ${first} ps`])
    expect((await node.muster(text)).errors).not.toContain(first.slice(10, 30));
  for (const [text, reason] of [
    ["ann --role viewer -A --token --expires 1h", "already has access as an account"],
    ["ann --role viewer -A --expires 1h", "only tokens can expire"],
    ["new --role viewer -A --token --expires 0", "is not between 1s"],
  ] as const)
    expect(await node.muster(`access add ${text}`)).toMatchObject({
      out: "",
      errors: expect.stringContaining(reason),
    });
});

test("a token is accepted only from api: fleet, and its name is not an account", async () => {
  const token = await tokenFor("bob", "--role operator");
  await must("access add zoe --role viewer -A");
  await waitFor("zoe has a socket", async () => readdirSync(users).find((one) => one === "zoe.sock"));
  expect(readdirSync(users)).not.toContain("bob.sock");
  for (const unix of [node.socketPath, socketOf("reader"), join(users, "zoe.sock")])
    expect((await ask(token, "/v1/self", { unix })).status).toBe(403);
  const byPort = (headers: Record<string, string>) =>
    fetch(`http://127.0.0.1:${node.api.port}/v1/self`, { headers });
  expect((await byPort({ authorization: `Bearer ${token}` })).status).toBe(401);
  expect((await byPort({ [tokenHeader]: token })).status).toBe(401);
  expect((await ask(token, "/v1/self", { headers: { "Muster-As": "bob" } })).status).toBe(403);
  expect(
    (await ask(token, "/v1/self", { headers: { "Muster-As": "zoe", [tokenHeader]: token } })).status,
  ).toBe(400);
  for (const wrong of ["", "x", token.slice(0, -1), Bun.SHA256.hash(token, "hex")])
    expect(await (await ask(wrong)).json()).toEqual({ problem: unknownTokenProblem });
});

test("revoking a token ends its streams, sessions and pending requests, and no others", async () => {
  await must("run web --name shell -n shop --wait");
  const shell = { namespace: "shop", name: "shell" };
  const over = new AbortController();
  const open = async (token: string) => ({
    watch: (await ask(token, "/v1/watch", { signal: over.signal })).text(),
    logs: (await ask(token, "/v1/deployments/shop/shell/logs?follow=true", { signal: over.signal })).text(),
    session: await holder(token).exec(shell, {}, { args: ["cat"], env: [] }),
  });
  const token = await tokenFor("goes");
  const [goes, stays] = [await open(token), await open(await tokenFor("stays"))];
  const { readable, writable } = new TransformStream<Uint8Array, Uint8Array>();
  const writer = writable.getWriter();
  const slow = ask(token, "/v1/deployments/shop/shell/scale", { method: "PUT", body: readable });
  await writer.write(Buffer.from('{"replicas":'));
  await must("access add stays --role editor -A");
  await must("access rm goes");
  void writer.write(Buffer.from("0}")).then(() => writer.close());
  expect((await slow).status).toBe(401);
  for (const text of [goes.watch, goes.logs])
    expect(await text).toEndWith(`${JSON.stringify({ problem: unknownTokenProblem })}\n`);
  await expect(goes.session.exitCode).rejects.toThrow("the token is not accepted");
  await stays.session.write(Buffer.from("here"));
  expect((await stays.session.output[Symbol.asyncIterator]().next()).value).toMatchObject({
    stream: "stdout",
  });
  expect([stays.watch, stays.logs].map(Bun.peek.status)).toEqual(["pending", "pending"]);
  await must("access add stays --role editor -n shop");
  for (const text of [stays.watch, stays.logs])
    expect(await text).toContain("the access of stays was narrowed");
  over.abort();
});

test("uploads and downloads are aborted when their token is revoked", async () => {
  const token = await tokenFor("copier");
  const more = Promise.withResolvers<void>();
  async function* pieces(): AsyncGenerator<Uint8Array> {
    yield Buffer.alloc(512);
    await more.promise;
    yield Buffer.alloc(512);
  }
  const { containers } = node.agent;
  using copyIn = spyOn(containers, "copyIn");
  using copyOut = spyOn(containers, "copyOut");
  copyOut.mockResolvedValue({ ok: true, value: pieces() });
  const path = "/v1/deployments/shop/web/files?path=/srv";
  const out = await ask(token, path);
  const upload = ask(token, path, { method: "PUT", body: pieces() });
  await waitFor("the upload has begun", async () => copyIn.mock.calls[0]);
  await must("access rm copier");
  expect((await upload).status).toBe(401);
  more.resolve();
  await expect(out.bytes()).rejects.toThrow();
});

test("an expired token ends its streams and cannot be extended", async () => {
  const token = await tokenFor("brief", "--role viewer -A --expires 1h");
  const watch = await ask(token, "/v1/watch");
  await must("access add brief --role viewer -A --expires 2s");
  expect(await watch.text()).toContain("has expired");
  expect((await ask(token)).status).toBe(401);
  expect((await node.muster("access add brief --role viewer -A --expires 1h")).errors).toContain(
    "has expired",
  );
});

test("an agent that has not loaded the grants yet does not report a token as unknown", () => {
  const program = programCaller({ deployment: "muster/ui", replica: 0, api: "fleet" });
  const standIns = new Impersonation(program, { current: () => [], hasCaughtUp: () => false });
  expect(() => standIns.callerOf(new Headers({ [tokenHeader]: "any" }))).toThrow("has just started");
  expect(standIns.callerOf(new Headers())).toBe(program);
});

test("one token cannot use up the watches of other tokens", async () => {
  const over = new AbortController();
  const watch = async (token: string) => (await ask(token, "/v1/watch", { signal: over.signal })).status;
  const greedy = await tokenFor("greedy");
  const all = await Promise.all(Array.from({ length: watchesMax.replica + 1 }, () => watch(greedy)));
  expect(all.filter((status) => status !== 200)).toEqual([429]);
  expect(await watch(await tokenFor("modest"))).toBe(200);
  over.abort();
});
