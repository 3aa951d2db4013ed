/** Tests of the `ui` add-on between a simulated ingress and the real agent. */
import { afterAll, afterEach, beforeEach, expect, test } from "bun:test";
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { textLines } from "../../src/client/streams/text-lines.ts";
import { defined } from "../../src/model/assert.ts";
import type { Logger } from "../../src/ports/logger.ts";
import { withCommandPrefixes } from "../../src/addons/ui/command-prefixes.ts";
import { serveTokenProxy, type TokenProxy } from "../../src/addons/ui/token-proxy/token-proxy.ts";
import { requestHeaders } from "../../src/addons/ui/token-proxy/http-proxy.ts";
import { tokenHolderFactory } from "../../src/addons/ui/token-proxy/page-token-holder.ts";
import { concurrencyLimits } from "../../src/addons/tokens/token-holder.ts";
import { unknownTokenLimits } from "../../src/addons/tokens/admission.ts";
import { subprotocol } from "../../src/addons/ui/page-messages.ts";
import { securityHeaders } from "../../src/addons/ui/server/authentication.ts";
import { createMemoryNode } from "../memory-node.ts";
import { waitFor } from "../wait-for.ts";

const directory = mkdtempSync(join(tmpdir(), "muster-token-proxy-"));
const quiet = (): void => {};
const logger: Logger = { debug: quiet, info: quiet, warn: quiet, error: quiet, child: () => logger };
const node = await createMemoryNode({ listen: { programs: { directory, logger } } });

async function must(words: string): Promise<string> {
  const { code, out, errors } = await node.muster(words);
  expect(code, errors).toBe(0);
  return out;
}
const tokenOf = async (words: string): Promise<string> =>
  defined(/muster_\w{64}/.exec(await must(`access add ${words} --token --expires 1d`))?.[0], "a token");

await must("run web --name proxy -n muster --api fleet --wait");
await must("run web --name web -n shop --wait");
await must("run web --name diary -n blog --wait");
function socketOf(name: string): string {
  const found = readdirSync(directory).find((one) => one.startsWith(`${name}-0-`));
  return join(directory, defined(found, `the directory of ${name}`), "muster.sock");
}
const editor = await tokenOf("ci --role editor -n shop");
const viewer = await tokenOf("wall --role viewer -n blog");
const unknown = (n: number): string => `muster_${String(n).padStart(64, "0")}`;

const host = "fleet.example.org";
const fromIngress = { host, "x-forwarded-proto": "https", "x-forwarded-for": "192.0.2.7" };
const files = { "/index.html": { type: "text/html", gzip: Bun.gzipSync("<p>page").toBase64() } };
const cleanUps: (() => unknown)[] = [];
let proxy: TokenProxy;

function serve(agent: string): void {
  const listen = { hostname: "127.0.0.1", port: 0 };
  const own = (proxy = serveTokenProxy({
    host,
    files,
    createHolder: tokenHolderFactory(agent),
    listen,
    beatMs: 50,
  }));
  cleanUps.push(() => own.stop(0));
}
beforeEach(() => serve(socketOf("proxy")));
afterEach(async () => {
  for (const cleanUp of cleanUps.splice(0).toReversed()) await cleanUp();
});
afterAll(async () => {
  await node.close();
  rmSync(directory, { recursive: true });
});

type Init = Omit<RequestInit, "headers"> & { readonly headers?: Readonly<Record<string, string>> };
function ask(token: string | undefined, path: string, init: Init = {}): Promise<Response> {
  const bearer = token === undefined ? {} : { authorization: `Bearer ${token}` };
  const headers = { ...fromIngress, ...bearer, ...init.headers };
  return fetch(`http://127.0.0.1:${proxy.port}${path}`, { ...init, headers });
}
const statusOf = async (...words: Parameters<typeof ask>): Promise<number> => (await ask(...words)).status;

function open(path: string, options: Bun.WebSocketOptions) {
  const headers = { ...fromIngress, ...options.headers };
  const socket = new WebSocket(`ws://127.0.0.1:${proxy.port}${path}`, { ...options, headers });
  const messages: string[] = [];
  socket.addEventListener("message", ({ data }) => messages.push(String(data)));
  socket.addEventListener("close", () => messages.push("closed"));
  cleanUps.push(() => socket.terminate());
  const first = (words: string) => waitFor(words, async () => messages.find((one) => one.includes(words)));
  return { socket, messages, first };
}
const openPage = (token: string) =>
  open("/watch", { protocols: [subprotocol, `bearer.${token}`], headers: { origin: `https://${host}` } });
async function openSession(token: string, path: string, request: object) {
  const session = open(path, { headers: { authorization: `Bearer ${token}` } });
  session.socket.addEventListener("open", () => session.socket.send(JSON.stringify(request)));
  await session.first("started");
  return session;
}

/** Starts a fake agent, for tests that inspect or delay requests. It accepts the token `editor`. */
function startFakeAgent(
  answer: (request: Request) => Response | Promise<Response>,
  websocket: Bun.WebSocketHandler<undefined> = { message: quiet },
): Request[] {
  const requests: Request[] = [];
  const unix = join(directory, `played-${crypto.randomUUID().slice(0, 8)}.sock`);
  const server = Bun.serve({
    unix,
    maxRequestBodySize: Number.MAX_SAFE_INTEGER,
    websocket,
    fetch(request, self) {
      requests.push(new Request(request.url, { headers: request.headers }));
      if (request.headers.get("muster-token") !== editor)
        return Response.json({ problem: { code: "unauthorized", message: "unknown" } }, { status: 401 });
      if (request.url.endsWith("/v1/self")) return Response.json({ caller: "ci" });
      return self.upgrade(request) ? undefined : answer(request);
    },
  });
  cleanUps.push(() => void server.stop(true));
  serve(unix);
  return requests;
}

/** Returns the value once it is positive and has stayed the same for five polls. */
function settled(read: () => number): Promise<number> {
  const values: number[] = [];
  return waitFor("the value stops changing", () => {
    const value = read();
    values.push(value);
    return value > 0 && values.at(-6) === value && value;
  });
}

test("a request has its token's permissions, whatever other headers claim", async () => {
  const claims = { "muster-as": "wall", "muster-token": viewer };
  const self = await ask(editor, "/v1/self", { headers: claims });
  expect(await self.json()).toMatchObject({ caller: "ci", role: "editor", namespaces: ["shop"] });
  expect(Object.fromEntries(self.headers)).toMatchObject(securityHeaders);
  const scale = { method: "PUT", body: '{"replicas":1}' };
  expect(await statusOf(editor, "/v1/deployments/shop/web/scale", scale)).toBeLessThan(300);
  expect(await statusOf(editor, "/v1/deployments/blog/diary/scale", scale)).toBe(403);
  expect(await statusOf(viewer, "/v1/deployments/blog/diary/scale", scale)).toBe(403);
  const body = JSON.stringify({ namespace: "blog", name: "diary", replicas: 0 });
  expect(await statusOf(viewer, "/ask/scale", { method: "POST", body })).toBe(403);
  expect(await statusOf(editor, "/v1/access")).toBe(403);
  expect(await statusOf(unknown(0), "/v1/self")).toBe(401);
});

test("only the API's documented headers are forwarded, in both directions", async () => {
  const document = await (await ask(editor, "/v1/openapi.json")).text();
  const documented = [...document.matchAll(/"name":"([\w-]+)","in":"header"/g)].map(([, name = ""]) => name);
  expect(documented).toContain("Muster-Pins");
  const others = documented.filter((name) => !requestHeaders.includes(name.toLowerCase()));
  expect(others.filter((name) => !/^Muster-(As|Token)$/.test(name))).toEqual([]);

  const value = "/v1/stores/shop/web/values/key";
  const etag = (await ask(editor, `${value}?secret=true`, { method: "PUT", body: "x" })).headers.get("etag");
  const read = await ask(editor, value);
  expect([await read.text(), read.headers.get("etag")]).toEqual(["x", defined(etag ?? undefined, "a tag")]);
  expect(read.headers.has("muster-secret")).toBe(true);
  expect(await statusOf(editor, value, { method: "PUT", headers: { "if-match": '"999"' } })).toBe(412);

  const requests = startFakeAgent(() => new Response("", { headers: { "set-cookie": "a=b" } }));
  const answer = await ask(editor, "/v1/nodes", { headers: { cookie: "a=b", "muster-as": "ann" } });
  expect(answer.headers.has("set-cookie")).toBe(false);
  const arrived = [...defined(requests.at(-1), "a request").headers.keys()];
  expect(arrived.filter((name) => /cookie|muster|authorization|forwarded/.test(name))).toEqual([
    "muster-token",
  ]);
});

test("requests without a token, over plain HTTP, or with a foreign host or origin never reach the agent", async () => {
  const requests = startFakeAgent(() => new Response());
  for (const path of [
    "/v1/status",
    "/metrics",
    "/session",
    "/watch",
    "/ask/past",
    `/v1/self?token=${editor}`,
  ])
    for (const token of [undefined, "guess", editor.slice(0, -1)])
      expect(await statusOf(token, path)).toBe(401);
  expect(await statusOf(editor, "/v1/self", { headers: { "x-forwarded-proto": "http" } })).toBe(403);
  expect(await statusOf(editor, "/v1/self", { headers: { "x-forwarded-proto": "https, http" } })).toBe(403);
  expect(await statusOf(editor, "/v1/self", { headers: { host: "other.example.org" } })).toBe(421);
  expect(await statusOf(editor, "/v1/self", { headers: { origin: `https://${host}` } })).toBe(403);
  for (const origin of [`http://${host}`, `https://${host}:8443`, "https://shop.example.org", "null"])
    expect(await statusOf(editor, "/session", { headers: { origin } })).toBe(403);
  const page = await ask(undefined, "/", { headers: { host: "Fleet.Example.org:8443" } });
  expect([await page.text(), Object.fromEntries(page.headers)]).toMatchObject(["<p>page", securityHeaders]);
  expect(requests).toEqual([]);
});

test("unknown tokens from one network are rate-limited without affecting valid tokens", async () => {
  const requests = startFakeAgent(() => new Response());
  const from = (address: string) => ({ headers: { "x-forwarded-for": address } });
  const statuses: number[] = [];
  for (let n = 0; n < unknownTokenLimits.refusals + 5; n++)
    for (const _twice of [1, 2])
      statuses.push(await statusOf(unknown(n), "/v1/nodes", from(`2001:db8::${n}`)));
  expect(statuses.filter((status) => status === 429).length).toBe(10);
  expect(requests.length).toBe(unknownTokenLimits.refusals);
  expect(await statusOf(editor, "/v1/nodes", from("2001:db8:0:1::1"))).toBe(200);
  expect(await statusOf(editor, "/v1/nodes", from("2001:db8::1"))).toBe(200);
});

test("each client sees only its own state, with commands that target the public host name", async () => {
  const [shop, blog] = await Promise.all([editor, viewer].map((token) => openPage(token).first("whole")));
  expect([shop?.includes("shop/web"), shop?.includes("diary")]).toEqual([true, false]);
  expect([blog?.includes("shop/web"), blog?.includes("diary")]).toEqual([false, true]);
  const { onlooker } = JSON.parse(blog ?? "");
  expect(onlooker).toMatchObject({ caller: "wall", mayChange: false });
  expect(withCommandPrefixes(onlooker.aims, "muster logs web")).toBe(
    `muster --host https://${host} logs web`,
  );
  expect(withCommandPrefixes(onlooker.aims, "muster volume rm data")).toBe(
    "muster --host ssh://MACHINE volume rm data",
  );
});

test("revoking a token closes its page, stream and session, and no others", async () => {
  const token = await tokenOf("leaver --role editor -A");
  const [page, other] = [openPage(token), openPage(viewer)];
  await Promise.all([page.first("whole"), other.first("whole")]);
  const stream = await ask(token, "/v1/deployments/shop/web/events?follow=true");
  const session = await openSession(token, "/v1/deployments/shop/web/exec", { args: ["cat"], env: [] });
  await must("access rm leaver");
  expect(await page.first('"lost":')).toContain("revoked");
  await Promise.all([page.first("closed"), session.first("closed"), stream.text().catch(quiet)]);
  expect([await statusOf(token, "/session"), await statusOf(token, "/v1/self")]).toEqual([401, 401]);
  expect(other.messages.filter((one) => /^closed$|"lost"/.test(one))).toEqual([]);
});

test("a rejected session gets a response with the reason", async () => {
  const key = "dGhlIHNhbXBsZSBub25jZQ==";
  const upgrade = { upgrade: "websocket", "sec-websocket-key": key, "sec-websocket-version": "13" };
  const answer = await ask(viewer, "/v1/deployments/blog/diary/exec", { headers: upgrade });
  expect([answer.status, await answer.text()]).toEqual([
    403,
    expect.stringContaining("wall has the viewer role"),
  ]);
});

test("an idle stream gets keepalive lines, never inside a line, and a failure is propagated", async () => {
  const { promise, resolve } = Promise.withResolvers<ReadableStreamDefaultController<string>>();
  const headers = { "content-type": "application/x-ndjson" };
  startFakeAgent(
    () => new Response(new ReadableStream({ start: (to) => (resolve(to), to.enqueue("{")) }), { headers }),
  );
  const { body } = await ask(editor, "/v1/deployments/shop/web/logs?follow=true");
  const lines = textLines(defined(body ?? undefined, "a body"));
  // The agent pauses in the middle of a line for several keepalive intervals.
  await Bun.sleep(200);
  (await promise).enqueue("}\n");
  for (const line of ["{}", "", ""]) expect((await lines.next()).value).toBe(line);
  (await promise).error(undefined);
  await expect(Array.fromAsync(lines)).rejects.toThrow();
});

test.each([
  ["logs?follow=true&tail=0", ""],
  ["events?follow=true&since=99999", ":"],
])("%s is kept open before the agent has sent anything", async (path, beat) => {
  const { body } = await ask(editor, `/v1/deployments/shop/web/${path}`);
  expect((await textLines(defined(body ?? undefined, "a body")).next()).value).toBe(beat);
});

const piece = new Uint8Array(60_000);
const heldPiecesMax = 1_000;

test("uploads and session output are subject to backpressure", async () => {
  let [uploaded, printed] = [0, 0];
  const print = (socket: Bun.ServerWebSocket): void => {
    while (printed < 2 * heldPiecesMax && (printed++, socket.send(piece)) > 0);
  };
  const { promise: mayRead, resolve: read } = Promise.withResolvers<void>();
  startFakeAgent(async (request) => mayRead.then(async () => Response.json((await request.bytes()).length)), {
    message: print,
    drain: print,
  });
  const body = new ReadableStream({
    pull: (to) => (uploaded++ < 2 * heldPiecesMax ? to.enqueue(piece) : to.close()),
  });
  const upload = ask(editor, "/v1/images/upload", { method: "POST", body });
  expect(await settled(() => uploaded)).toBeLessThan(heldPiecesMax);
  read();
  expect(await (await upload).json()).toBe(2 * heldPiecesMax * piece.length);

  const socket = new WebSocket(`ws://127.0.0.1:${proxy.port}/v1/deployments/shop/web/exec`, {
    headers: { ...fromIngress, authorization: `Bearer ${editor}` },
  });
  cleanUps.push(() => socket.terminate());
  let got = 0;
  socket.addEventListener("message", () => got++);
  socket.addEventListener("open", () => (socket.pause(), socket.send("{}")));
  expect(await settled(() => printed)).toBeLessThan(heldPiecesMax);
  socket.resume();
  await waitFor("all output has arrived", async () => got === 2 * heldPiecesMax || undefined);
});

test("concurrent requests per token are limited, and finished requests free their slots", async () => {
  const over = new AbortController();
  const path = "/v1/deployments/shop/web/events?follow=true";
  const held: Response[] = [];
  for (let n = 0; n < concurrencyLimits.token; n++)
    held.push(await ask(editor, path, { signal: over.signal }));
  expect(held.filter(({ ok }) => !ok).length).toBe(0);
  expect([await statusOf(editor, "/v1/self"), await statusOf(viewer, "/v1/self")]).toEqual([429, 200]);
  over.abort();
  await waitFor(
    "a request slot is free",
    async () => (await statusOf(editor, "/v1/self")) === 200 || undefined,
  );
});

test("all requests are denied if the agent is down or responds with the program's own identity", async () => {
  await must("run web --name reader -n muster --api read --wait");
  serve(socketOf("reader"));
  expect(await statusOf(unknown(1), "/v1/deployments")).toBeOneOf([401, 403]);
  serve(join(directory, "nobody.sock"));
  const answer = await ask(editor, "/v1/self");
  expect([answer.status, await answer.text()]).toEqual([502, expect.not.stringContaining(directory)]);
});

test("muster add ui declares a deployment that only the ingress can reach, and prints the next steps", async () => {
  const { errors, code } = await node.muster(
    "add ui host=Fleet.Example.org. addresses=192.0.2.0/24 --no-wait",
  );
  expect(code, errors).toBe(0);
  for (const words of ["muster add ingress", "DNS", "--token", `https://${host}/#TOKEN`])
    expect(errors).toContain(words);
  const { spec } = JSON.parse(await must("inspect ui -n muster --json"));
  expect(spec).toMatchObject({ private: true, replicas: 2 });
  expect(JSON.stringify(spec.programs)).toContain(`"host":"${host}"`);
  for (const wrong of [`https://${host}`, `${host}/ui`, `${host}:8443`, "*.example.org"])
    expect((await node.muster(`add ui host=${wrong}`)).errors).toContain("expected one host name");
});
