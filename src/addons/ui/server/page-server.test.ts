/** Tests the web dashboard's server against a fake agent. */
import { afterEach, describe, expect, setSystemTime, spyOn, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { waitFor } from "../../../../test/wait-for.ts";
import { MusterClient } from "../../../client/muster-client.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import type { SelfView } from "../../../model/permissions/caller.ts";
import { withCommandPrefixes } from "../command-prefixes.ts";
import { pageBytesMax, subprotocol, type DashboardUser } from "../page-messages.ts";
import { sessionLimits, securityHeaders } from "./authentication.ts";
import { eventsKept } from "./watch-cache.ts";
import { SharedWatch } from "./shared-watch.ts";
import { servePage, serverLimits } from "./page-server.ts";
import { PageSocket } from "./page-socket.ts";
import type { PageAccess } from "./page-access.ts";

const web = { namespace: "shop", name: "web" };
const synced = { synced: true, unsure: [] };
const state = (deployment: string, version = "1") => ({ deployment, version, is: { ports: [], labels: {} } });
const files = { "/index.html": { type: "text/html", gzip: Bun.gzipSync("<p>page").toBase64() } };

const plainReach = {
  namespace: undefined,
  isReadOnly: false,
  aimed: String,
  explained: (one: Problem) => one,
};

const cleanUps: (() => unknown)[] = [];
afterEach(async () => {
  setSystemTime();
  for (const cleanUp of cleanUps.splice(0).toReversed()) await cleanUp();
});

class Agent {
  self: SelfView = { caller: "root", role: "operator", node: "n1" };
  /** The initial events of each watch. */
  fleet: readonly object[] = [state("shop/web"), synced];
  /** All requests except watches. */
  stores: readonly object[] | undefined;
  readonly asked: string[] = [];
  readonly watches = new Set<ReadableStreamDefaultController<string>>();
  shells = 0;
  readonly socketPath: string;

  constructor() {
    const directory = mkdtempSync(join(tmpdir(), "muster-page-"));
    this.socketPath = join(directory, "agent.sock");
    const server = Bun.serve({
      unix: this.socketPath,
      fetch: (request, self) => (self.upgrade(request) ? undefined : this.#response(request)),
      websocket: {
        open: () => void this.shells++,
        close: () => void this.shells--,
        // Echoes each input frame (tag 0) as an output frame.
        message(socket, data) {
          if (typeof data === "string") socket.send('{"started":true}');
          else if (data[0] === 0) socket.send(Uint8Array.of(1, ...data.subarray(1)));
        },
      },
    });
    cleanUps.push(
      () => rmSync(directory, { recursive: true }),
      () => void server.stop(true),
    );
  }

  tell(...lines: readonly object[]): void {
    for (const watch of this.watches) watch.enqueue(asLines(lines));
  }

  breakOff(): void {
    for (const watch of this.watches) watch.close();
    this.watches.clear();
  }

  #response(request: Request): Response {
    const { pathname, search } = new URL(request.url);
    if (pathname === "/v1/self") return Response.json(this.self);
    if (pathname === "/v1/stores")
      return this.stores === undefined
        ? new Response("", { status: 503 })
        : Response.json({ stores: this.stores });
    if (pathname === "/v1/watch") {
      const start = (watch: ReadableStreamDefaultController<string>): void => {
        this.watches.add(watch);
        request.signal.addEventListener("abort", () => this.watches.delete(watch));
        watch.enqueue(asLines([{ beat: 0 }, ...this.fleet]));
      };
      return new Response(new ReadableStream({ start }));
    }
    this.asked.push(`${request.method} ${pathname}${search}`);
    if (pathname.endsWith("/logs")) return new Response(asLines([{ replica: 0, atMs: 1, text: "<b>" }]));
    if (request.method === "GET" && pathname.endsWith("/web"))
      return Response.json(problem("not-found"), { status: 404 });
    if (this.self.role !== "viewer") return Response.json({ notes: ["a note"] });
    return Response.json({ problem: { code: "forbidden", message: "ann is viewer" } }, { status: 403 });
  }
}

function asLines(values: readonly object[]): string {
  return values.map((value) => `${JSON.stringify(value)}\n`).join("");
}

async function start(reach: Partial<PageAccess> = {}) {
  const agent = new Agent();
  const client = new MusterClient(agent.socketPath);
  const server = servePage({ client, ...plainReach, ...reach }, files, 0);
  cleanUps.push(() => void server.stop());
  const host = `127.0.0.1:${server.port}`;
  const request = (path: string, init: RequestInit = {}) => fetch(`http://${host}${path}`, init);
  const trade = (link: string) =>
    request("/session", { method: "POST", body: JSON.stringify({ key: link.split("#key=")[1] }) });
  const token = String(await (await trade(server.newLink())).json());
  const bearer = { authorization: `Bearer ${token}` };
  const ask = (name: string, given: unknown, headers: Record<string, string> = bearer) =>
    request(`/ask/${name}`, { method: "POST", headers, body: JSON.stringify(given) });

  function open(path: string, { first, shown = token, origin = `http://${host}` }: Opening = {}) {
    const protocols = [subprotocol, `bearer.${shown}`];
    const socket = new WebSocket(`ws://${host}${path}`, { protocols, headers: { origin } });
    const messages: unknown[] = [];
    socket.addEventListener("open", () => first !== undefined && socket.send(JSON.stringify(first)));
    socket.addEventListener("message", ({ data }) => {
      if (data !== '{"lines":[]}') messages.push(typeof data === "string" ? JSON.parse(data) : String(data));
    });
    socket.addEventListener("close", () => messages.push("closed"));
    cleanUps.push(() => socket.close());
    return { socket, next: () => waitFor("a message arrives", async () => messages.shift()) };
  }
  return { agent, server, host, token, bearer, request, trade, ask, open };
}

interface Opening {
  readonly first?: object;
  readonly shown?: string;
  readonly origin?: string;
}

const untilTrue = (what: string, holds: () => boolean) => waitFor(what, async () => holds() || undefined);
const problem = (code: string) => ({ problem: { code } });

describe("authentication", () => {
  test("a link works once and sets no cookie, and a second link admits a second browser", async () => {
    const { server, trade } = await start();
    const [link, other] = [server.newLink(), server.newLink()];
    expect(link).toMatch(/^http:\/\/127\.0\.0\.1:\d+\/#key=[\w-]{43}$/);
    const first = await trade(link);
    expect([first.status, first.headers.get("set-cookie")]).toEqual([200, null]);
    expect((await trade(link)).status).toBe(401);
    expect((await trade(other)).status).toBe(200);
  });

  test("a link expires after its lifetime, or when too many newer links exist", async () => {
    const { server, trade } = await start();
    const crowded = server.newLink();
    const [late = ""] = Array.from({ length: sessionLimits.links }, () => server.newLink());
    expect((await trade(crowded)).status).toBe(401);
    setSystemTime(Date.now() + sessionLimits.linkMs + 1_000);
    expect((await trade(late)).status).toBe(401);
  });

  test("a link expires although the wall clock has gone back", async () => {
    const { server, trade } = await start();
    const link = server.newLink();
    const laterMs = performance.now() + sessionLimits.linkMs + 1_000;
    const now = spyOn(performance, "now").mockReturnValue(laterMs);
    expect((await trade(link).finally(() => now.mockRestore())).status).toBe(401);
  });

  test("only a session token is accepted, not a link key, a cookie or a token in the URL", async () => {
    const { agent, server, token, bearer, request, ask, open } = await start();
    const key = server.newLink().split("#key=")[1];
    for (const headers of [{}, { authorization: `Bearer ${key}` }, { cookie: `muster-session=${token}` }])
      expect((await ask("restart", web, headers)).status).toBe(401);
    expect((await request(`/session?token=${token}`)).status).toBe(401);
    expect(await open("/watch", { shown: "wrong" }).next()).toBe("closed");
    expect([agent.asked, agent.watches.size]).toEqual([[], 0]);
    expect((await request("/session", { headers: bearer })).status).toBe(200);
  });

  test("the least recently used session is evicted, and its streams are closed", async () => {
    const { server, bearer, request, trade, open } = await start();
    const page = open("/watch");
    await page.next();
    for (let count = 0; count < sessionLimits.sessions; count++) await trade(server.newLink());
    expect(await page.next()).toBe("closed");
    expect((await request("/session", { headers: bearer })).status).toBe(401);
  });

  test("the Host header must be a loopback name, with any port", async () => {
    const { request } = await start();
    const hosts = ["localhost:9999", "[::1]:1", "127.0.0.1", "other.example", "localhost.other.example"];
    const responses = await Promise.all(hosts.map((host) => request("/", { headers: { host } })));
    expect(responses.map(({ status }) => status)).toEqual([200, 200, 200, 421, 421]);
  });

  test("a cross-origin request is rejected, even with a valid token", async () => {
    const { agent, host, bearer, ask, open } = await start();
    for (const origin of ["http://127.0.0.1:1", `https://${host}`, "null"]) {
      expect((await ask("restart", web, { ...bearer, origin })).status).toBe(403);
      expect(await open("/watch", { origin }).next()).toBe("closed");
    }
    expect(agent.asked).toEqual([]);
    expect((await ask("restart", web, { ...bearer, origin: `http://${host}` })).status).toBe(200);
  });

  test("every response has the security headers, and none allows other origins", async () => {
    const { request, ask } = await start();
    const plain = await request("/", { headers: { "accept-encoding": "identity" } });
    const packed = await request("/");
    for (const response of [plain, packed, await request("/none"), await ask("restart", web)]) {
      expect(response.headers.toJSON()).toMatchObject(securityHeaders);
      expect(response.headers.has("access-control-allow-origin")).toBe(false);
    }
    expect([await plain.text(), await packed.text()]).toEqual(["<p>page", "<p>page"]);
  });

  test("the server fails if its port is in use", async () => {
    const { agent, server } = await start();
    const reach = { client: new MusterClient(agent.socketPath), ...plainReach };
    expect(() => servePage(reach, files, server.port)).toThrow();
  });
});

describe("page requests", () => {
  test("only the listed requests reach the agent", async () => {
    const { agent, bearer, request, ask } = await start();
    for (const path of ["/v1/deployments/shop/web", "/v1/invites", "/ask/restart"])
      expect((await request(path, { headers: bearer })).status).toBe(404);
    for (const name of ["delete", "constructor"]) expect((await ask(name, web)).status).toBe(404);
    const wrong = [web, { ...web, replicas: -1 }, { namespace: "..", name: "nodes", replicas: 1 }, null];
    for (const given of wrong) expect((await ask("scale", given)).status).toBe(400);
    expect((await ask("restart", { ...web, more: "x".repeat(pageBytesMax) })).status).toBe(413);
    await ask("scale", { ...web, replicas: 2 });
    await ask("restart", { ...web, replica: 1 });
    await ask("past", { ...web, scope: "node" });
    expect(agent.asked).toEqual([
      "PUT /v1/deployments/shop/web/scale",
      "GET /v1/deployments/shop/web",
      "POST /v1/deployments/shop/web/restart?replica=1",
      "GET /v1/usage/past?scope=fleet&namespace=shop&name=web",
    ]);
  });

  test("a restart resolves the image tags again and returns its notes, like the CLI", async () => {
    const { agent, ask } = await start();
    expect(await (await ask("restart", web)).json()).toEqual(["a note"]);
    expect(agent.asked).toEqual(["GET /v1/deployments/shop/web", "POST /v1/deployments/shop/web/restart"]);
  });

  test("a suggested command targets the fleet that the page shows", async () => {
    const withTarget = (text: string) => text.replace(/muster (?!image)/g, "muster --context prod ");
    const { onlooker }: { onlooker: DashboardUser } = Object(
      await (await start({ aimed: withTarget })).open("/watch").next(),
    );
    for (const text of ["muster volume forget shop/db n2", "see muster stats web", "a | muster image load -"])
      expect(withCommandPrefixes(onlooker.aims, text)).toBe(withTarget(text));
  });

  test("an error has the same explanation as in the CLI", async () => {
    const client = new MusterClient(join(tmpdir(), "muster-page-absent.sock"));
    const { ask, open } = await start({
      client,
      explained: (one) => ({ ...one, message: "ann has no access" }),
    });
    const reported = { message: "ann has no access" };
    expect(await (await ask("past", web)).json()).toMatchObject({ problem: reported });
    expect(await open("/watch").next()).toMatchObject({ lost: reported });
    expect(await open("/logs", { first: { ...web, tail: 5 } }).next()).toMatchObject({ problem: reported });
  });

  test("a read-only page can read logs, but cannot make changes or open a shell", async () => {
    const { agent, ask, open } = await start({ isReadOnly: true });
    expect(await open("/watch").next()).toMatchObject({ onlooker: { role: "operator", mayChange: false } });
    expect((await ask("scale", { ...web, replicas: 0 })).status).toBe(403);
    expect((await ask("restart", web)).status).toBe(403);
    const shell = open("/shell", { first: { ...web, columns: 80, rows: 24 } });
    expect(await shell.next()).toMatchObject(problem("forbidden"));
    expect([agent.asked, agent.shells]).toEqual([[], 0]);
    const logs = open("/logs", { first: { ...web, tail: 5 } });
    expect(await logs.next()).toMatchObject({ lines: [{ text: "<b>" }] });
    expect([await logs.next(), await logs.next()]).toEqual([{ ended: true }, "closed"]);
  });

  test("a page that is limited to one namespace cannot access another", async () => {
    const { agent, ask, open } = await start({ namespace: "blog" });
    expect((await ask("history", web)).status).toBe(403);
    expect(await open("/logs", { first: { ...web, tail: 5 } }).next()).toMatchObject(problem("forbidden"));
    expect(agent.asked).toEqual([]);
  });

  test("a viewer's page knows its role, and gets the agent's error for a change", async () => {
    const { agent, ask, open } = await start();
    agent.self = { caller: "ann", role: "viewer", node: "n1" };
    expect(await open("/watch").next()).toMatchObject({ onlooker: { caller: "ann", mayChange: false } });
    expect(await (await ask("restart", web)).json()).toMatchObject({ problem: { message: "ann is viewer" } });
  });

  test("a shell receives input typed before it started, and ends when its page closes", async () => {
    const { agent, open } = await start();
    const { socket, next } = open("/shell", { first: { ...web, columns: 80, rows: 24 } });
    socket.addEventListener("open", () => socket.send(Buffer.from("ls")));
    expect([await next(), await next()]).toEqual([{ started: true }, "ls"]);
    socket.send('{"columns":0}');
    expect([await next(), await next()]).toMatchObject([problem("invalid-request"), "closed"]);
    await untilTrue("the shell has exited", () => agent.shells === 0);
  });

  test("the number of streams is limited, and closing one frees a slot", async () => {
    const { open } = await start();
    const pages = Array.from({ length: serverLimits.streams }, () => open("/watch"));
    await Promise.all(pages.map(({ next }) => next()));
    expect(await open("/watch").next()).toMatchObject({ lost: { code: "too-many-requests" } });
    pages[0]?.socket.close();
    await pages[0]?.next();
    expect(await open("/watch").next()).toHaveProperty("whole");
  });
});

describe("the watch", () => {
  test("pages share one stream, a late page gets a snapshot, and the stream ends with the last page", async () => {
    const { agent, open } = await start();
    const first = open("/watch");
    expect(await first.next()).toMatchObject({ whole: [{ beat: 0 }, state("shop/web"), synced] });
    const events = Array.from({ length: eventsKept + 1 }, (_, at) => ({
      event: "shop/db",
      version: `${at}`,
    }));
    const usages = [{ usage: 1 }, { usage: 2 }, { usage: 3 }];
    const gone = { deployment: "shop/web", gone: true };
    const changes = [state("shop/db"), state("shop/db", "2"), gone, ...events, ...usages];
    agent.tell(...changes);
    expect(await first.next()).toEqual({ lines: changes });
    const late = open("/watch");
    expect(await late.next()).toMatchObject({
      whole: [{ beat: 0 }, state("shop/db", "2"), ...events.slice(1), ...usages.slice(1), synced],
    });
    expect(agent.watches.size).toBe(1);
    for (const { socket } of [first, late]) socket.close();
    await untilTrue("the stream has ended", () => agent.watches.size === 0);
  });

  test("a slow page is skipped, and gets a snapshot when it has caught up", async () => {
    const agent = new Agent();
    const client = new MusterClient(agent.socketPath);
    const watch = new SharedWatch({ client, ...plainReach });
    function reader() {
      const own = { unsent: 0, got: "" };
      const send = (data: unknown): number => (own.got += String(data)).length;
      const page = new PageSocket({ send, close() {}, getBufferedAmount: () => own.unsent });
      cleanUps.push(() => page.close());
      watch.serve(page);
      return own;
    }
    const [quick, slow] = [reader(), reader()];
    await untilTrue("the slow client has the fleet state", () => slow.got.includes("whole"));
    Object.assign(slow, { unsent: 2 ** 21, got: "" });
    agent.tell(state("shop/db"));
    await untilTrue("the fast client has the change", () => quick.got.includes("shop/db"));
    expect(slow.got).toBe("");
    slow.unsent = 0;
    agent.tell({ beat: 1 });
    await untilTrue("the slow client has the complete state", () => /^\{"whole":.*shop\/db/.test(slow.got));
  });

  test("the network is polled once for all pages, and only if a port is published", async () => {
    const { agent, open } = await start();
    const pages = [open("/watch"), open("/watch")];
    await Promise.all(pages.map(({ next }) => next()));
    expect(agent.asked).toEqual([]);
    agent.tell(
      { ...state("shop/web"), is: { ports: [{ published: 80 }], labels: {} } },
      { beat: 1 },
      { beat: 2 },
    );
    for (const { next } of pages)
      await waitFor(
        "the network view arrives",
        async () => JSON.stringify(await next()).match("network") ?? undefined,
      );
    expect(agent.asked).toEqual(["GET /v1/network?scope=fleet"]);
  });

  test("the polled stores reach open pages and later ones", async () => {
    const { agent, open } = await start();
    agent.stores = [{ ...web, voters: ["n1"], missingVoters: 2 }];
    const { next } = open("/watch");
    await waitFor("the stores arrive", async () => JSON.stringify(await next()).includes("missingVoters"));
    expect(JSON.stringify(await open("/watch").next())).toContain("missingVoters");
  });

  test("no fleet state is sent while no agent responds, and a snapshot is sent when one does", async () => {
    const { agent, open } = await start();
    const page = open("/watch");
    await page.next();
    agent.fleet = [];
    agent.breakOff();
    expect(await page.next()).toMatchObject({ lost: { code: "unreachable" } });
    expect(await open("/watch").next()).toMatchObject({ lost: { code: "unreachable" } });
    await untilTrue("the next agent has a watch", () => agent.watches.size === 1);
    agent.self = { ...agent.self, node: "n2" };
    agent.tell(synced);
    expect(await nextWhole(page)).toMatchObject({
      whole: [state("shop/web"), { beat: 0 }, synced],
      onlooker: { node: "n2" },
    });
  });

  test("the cache is dropped when the caller's permissions change", async () => {
    const { agent, open } = await start();
    const page = open("/watch");
    await page.next();
    agent.self = { ...agent.self, role: "editor", namespaces: ["blog"] };
    agent.fleet = [state("blog/web"), synced];
    agent.breakOff();
    expect(await nextWhole(page)).toMatchObject({ whole: [{ beat: 0 }, state("blog/web"), synced] });
  });
});

async function nextWhole(page: { next(): Promise<unknown> }): Promise<unknown> {
  for (;;) {
    const message = await page.next();
    if (Object.hasOwn(Object(message), "whole")) return message;
  }
}
