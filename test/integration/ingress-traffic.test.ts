/** The traffic reports that the ingress controller derives from a real HAProxy's counters. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { Agent } from "node:https";
import { connect, createServer, type Server, type Socket } from "node:net";
import type { Json } from "../../src/model/deployment/programs.ts";
import { latencySamplesMax } from "../../src/model/ingress/traffic.ts";
import type { Route } from "../../src/model/watch/route.ts";
import type { DesiredState } from "../../src/addons/ingress/desired-state.ts";
import { Driver } from "../../src/addons/ingress/haproxy/driver.ts";
import { takeLatencies } from "../../src/addons/ingress/haproxy/latency.ts";
import { readServers } from "../../src/addons/ingress/haproxy/master.ts";
import { freePorts } from "../contract/free-port.ts";
import { waitFor } from "../wait-for.ts";
import { DrivenHaproxy } from "./driven-haproxy.ts";
import { canRun } from "./machine-needs.ts";
import { RawHttp2 } from "./raw-http.ts";
import { routeOf } from "./real-haproxy.ts";

describe.skipIf(!canRun("the ingress's traffic reports", ["haproxy"]))("traffic reports", () => {
  const [port = 0] = freePorts(1);
  const servers: Server[] = [];
  const waiting: Socket[] = [];
  const crashes: number[] = [];
  const slowMs = 60;
  let proxy: DrivenHaproxy;
  let wanted: DesiredState;

  /** `/NNN` gets that status. Replica 2 fails `/new` with 500, and closes the connection at `/flaky`. */
  function respond(n: number, socket: Socket, path = ""): unknown {
    const send = (status: string) => socket.write(`HTTP/1.1 ${status} X\r\nContent-Length: 0\r\n\r\n`);
    if (path === "crash") crashes.push(n);
    if (path === "crash" || (path === "flaky" && n === 2)) return socket.destroy();
    if (path === "wait") return waiting.push(socket);
    // The time that the proxy is to measure.
    if (path === "slow") return setTimeout(() => send("200"), slowMs);
    return send(/^\d+$/.test(path) ? path : path === "new" && n === 2 ? "500" : "200");
  }

  const route = (sites: Json, ready = [1], draining: number[] = []) => routeOf(sites, port, ready, draining);
  const serve = async (routes: Record<string, Route>) => void (wanted = await proxy.serveRoutes(routes));
  const visit = async (...addresses: readonly string[]): Promise<number[]> => {
    const statuses = [];
    for (const address of addresses) statuses.push((await proxy.visit(address)).status);
    return statuses;
  };

  async function reports(driver = proxy.driver) {
    await waitFor("all requests have ended", async () =>
      (await readServers(driver.send, true)).every(({ sessions }) => sessions === 0),
    );
    await driver.reconcile(wanted);
    return driver.traffic.take(() => takeLatencies(driver.send, proxy.directory));
  }

  /** Returns `errors/requests` of each deployment and of its replicas. */
  async function counts(driver = proxy.driver): Promise<string[]> {
    return (await reports(driver))
      .map(({ deployment, requests, errors, replicas }) => {
        const parts = replicas.map((one) => `${one.instance} ${one.errors}/${one.requests}`).toSorted();
        return [`${deployment} ${errors}/${requests}`, ...parts].join(", ");
      })
      .toSorted();
  }

  beforeAll(() => {
    for (const n of [1, 2]) {
      const server = createServer((socket) =>
        socket
          .on("error", () => {})
          .on("data", (data) => respond(n, socket, /^[A-Z]+ \/(\w*)/.exec(String(data))?.[1])),
      );
      servers.push(server.listen(port, `127.0.0.${n}`));
    }
    proxy = new DrivenHaproxy();
  });
  afterAll(async () => {
    await proxy.close();
    for (const server of servers) server.close();
  });

  test("each replica gets its own responses, from all sites of the deployment", async () => {
    await serve({ "shop/web": route([{ host: "a.test" }, { host: "b.test" }], [1, 2]) });
    const statuses = await visit(...Array.from({ length: 12 }, (_, n) => `${n < 6 ? "a" : "b"}.test/new`));
    const failed = statuses.filter((status) => status === 500).length;
    expect(await counts()).toEqual([`shop/web ${failed}/12, i-1 0/${12 - failed}, i-2 ${failed}/${failed}`]);
  });

  test("a client error is a request, and no error", async () => {
    await serve({ "shop/web": route([{ host: "a.test" }]) });
    expect(await visit("a.test/404")).toEqual([404]);
    expect(await counts()).toEqual(["shop/web 0/1, i-1 0/1"]);
  });

  test("without requests, nothing is reported and no samples are read", async () => {
    await proxy.driver.reconcile(wanted);
    let reads = 0;
    expect(await proxy.driver.traffic.take(async () => ((reads += 1), new Map()))).toEqual([]);
    expect(reads).toBe(0);
  });

  test("a request that succeeds on a retry is no error", async () => {
    await serve({ "shop/web": route([{ host: "a.test" }], [1, 2, 3]) });
    expect(await visit("a.test/flaky", "a.test/flaky", "a.test/flaky")).toEqual([200, 200, 200]);
    expect(await counts()).toEqual(["shop/web 0/3, i-1 0/3"]);
  });

  test("a closed connection and a timeout are errors of the replica, also after keep-alive", async () => {
    await serve({ "shop/web": route([{ host: "a.test", timeout: "1s" }]) });
    expect(await visit("a.test/crash", "a.test/wait")).toEqual([502, 504]);
    expect(await counts()).toEqual(["shop/web 2/2, i-1 2/2"]);
    const agent = new Agent({ keepAlive: true, maxSockets: 1 });
    for (const [path, status] of Object.entries({ crash: 502, wait: 504 })) {
      await proxy.visit("a.test/", { agent });
      expect((await proxy.visit(`a.test/${path}`, { agent, method: "POST" })).status).toBe(status);
    }
    agent.destroy();
    expect(await counts()).toEqual(["shop/web 2/4, i-1 2/4"]);
  });

  test("replicas that fail alike get their own parts of the unanswered requests", async () => {
    await serve({ "shop/web": route([{ host: "a.test", backends: { web: 1 } }], [1, 2]) });
    crashes.length = 0;
    for (let n = 0; n < 8; n++) await proxy.visit("a.test/crash", { method: "POST" });
    const [first, second] = [1, 2].map((n) => crashes.filter((one) => one === n).length);
    expect(await counts()).toEqual([`shop/web 8/8, i-1 ${first}/${first}, i-2 ${second}/${second}`]);
  });

  test("a replica that refuses connections has the error, also as a backup server", async () => {
    await serve({ "shop/web": route([{ host: "a.test" }], [3]) });
    expect(await visit("a.test/")).toEqual([503]);
    expect(await counts()).toEqual(["shop/web 1/1, i-3 1/1"]);
  });

  test("a client that leaves is not counted", async () => {
    await serve({ "shop/web": route([{ host: "a.test", redirect: false }]) });
    waiting.length = 0;
    const clients = [0, 1].map(() => connect(proxy.http, "127.0.0.1"));
    for (const client of clients) client.write("GET /wait HTTP/1.1\r\nHost: a.test\r\n\r\n");
    const stream = await RawHttp2.request(proxy.https, {
      ":method": "POST",
      ":authority": "a.test",
      ":path": "/wait",
    });
    await waitFor("the replica has the requests", () => waiting.length === 3);
    clients[0]?.end();
    clients[1]?.resetAndDestroy();
    stream.cancel();
    expect(await counts()).toEqual([]);
    stream.close();
  });

  test("the proxy's own 503 counts in the totals, and its redirects and refusals do not", async () => {
    await serve({
      "shop/web": route([{ host: "a.test" }, { host: "b.test", addresses: ["192.0.2.1"] }], []),
    });
    expect(await visit("a.test/", "b.test/")).toEqual([503, 403]);
    expect((await proxy.visit("a.test/", { isPlain: true })).status).toBe(308);
    expect(await counts()).toEqual(["shop/web 1/1"]);
  });

  test("a verifier's failure is no replica's error, and subrequests are not counted", async () => {
    const site = (host: string, path: string) => ({ host, auth: { service: "shop/login", port, path } });
    await serve({
      "shop/web": route([site("a.test", "/200"), site("b.test", "/crash"), site("c.test", "/401")]),
      "shop/login": route([], [2]),
    });
    expect(await visit("a.test/", "b.test/", "c.test/")).toEqual([200, 502, 401]);
    expect(await counts()).toEqual(["shop/web 1/2, i-1 0/1"]);
  });

  test("each deployment of a shared site gets the requests of its replicas", async () => {
    const sites = (name: string) => [{ host: "a.test", backends: { [name]: 1 } }];
    await serve({ "shop/web": route(sites("web"), [1]), "shop/canary": route(sites("canary"), [2]) });
    await visit("a.test/new", "a.test/new");
    expect(await counts()).toEqual(["shop/canary 1/1, i-2 1/1", "shop/web 0/1, i-1 0/1"]);
  });

  test("requests stay with their deployment when a spare backend changes its site, and after a reload", async () => {
    await serve({ "shop/old": route([{ host: "old.test" }], []) });
    await visit("old.test/");
    await serve({});
    await serve({ "shop/web": route([{ host: "new.test" }]) });
    await visit("new.test/", "new.test/");
    await serve({ "shop/web": route([{ host: "new.test" }, { host: "b.test", sticky: true }]) });
    await visit("new.test/", "b.test/", "b.test/");
    await serve({
      "shop/web": route([
        { host: "new.test", timeout: "9s" },
        { host: "b.test", sticky: true },
      ]),
    });
    await visit("b.test/");
    expect(await counts()).toEqual(["shop/old 1/1", "shop/web 0/6, i-1 0/6"]);
  });

  test("a draining replica's last response counts", async () => {
    await serve({ "shop/web": route([{ host: "a.test" }], [2]) });
    waiting.length = 0;
    const last = visit("a.test/wait");
    const socket = await waitFor("the replica has the request", () => waiting[0]);
    await serve({ "shop/web": route([{ host: "a.test" }], [1], [2]) });
    respond(2, socket, "500");
    await last;
    expect(await counts()).toEqual(["shop/web 1/1, i-2 1/1"]);
  });

  test("a restarted controller reports only the requests after its first reading", async () => {
    const restarted = new Driver(proxy.directory);
    expect(await counts(restarted)).toEqual([]);
    await visit("a.test/");
    expect(await counts(restarted)).toEqual(["shop/web 0/1, i-1 0/1"]);
    await reports();
  });

  test("a report has the latencies of its own period, and a bounded number of them", async () => {
    const startMs = performance.now();
    await visit("a.test/slow");
    const [slow] = await reports();
    expect(slow?.latenciesMs).toHaveLength(1);
    expect(slow?.latenciesMs[0]).toBeWithin(slowMs - 5, performance.now() - startMs);

    await serve({ "shop/web": route([{ host: "a.test" }], [1, 2]) });
    await visit(...Array<string>(50).fill("a.test/"));
    const [fast] = await reports();
    expect(fast?.latenciesMs).toHaveLength(latencySamplesMax);
    expect(fast?.latenciesMs).not.toContain(slow?.latenciesMs[0]);
  });
});
