/**
 * Tests of the ingress configuration and driver against a real HAProxy. The tests share one proxy, and each
 * declares its own sites.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { generateKeyPairSync } from "node:crypto";
import { connect as connectH2, createServer as createH2Server } from "node:http2";
import { Agent } from "node:https";
import { createServer, connect as connectTcp } from "node:net";
import { connect as connectTls } from "node:tls";
import type { Json } from "../../src/model/deployment/programs.ts";
import type { Route } from "../../src/model/watch/route.ts";
import { defined } from "../../src/model/assert.ts";
import { fileNames } from "../../src/addons/ingress/haproxy/configuration.ts";
import { guessesMax } from "../../src/addons/ingress/haproxy/passwords.ts";
import { Driver } from "../../src/addons/ingress/haproxy/driver.ts";
import { senderAt, readProcesses } from "../../src/addons/ingress/haproxy/master.ts";
import { settle } from "../../src/model/ingress/owners.ts";
import { selfSigned } from "../../src/addons/tokens/self-signed.ts";
import {
  claimsOf,
  desiredStateOf,
  type DesiredStateInputs,
  type DesiredState,
} from "../../src/addons/ingress/desired-state.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { canRun } from "./machine-needs.ts";
import { RealHaproxy, routeOf, startReplica, visitAt, type Visit } from "./real-haproxy.ts";
import { freePorts } from "../contract/free-port.ts";

const hasHaproxy = canRun("the ingress proxy", ["haproxy"]);

describe.skipIf(!hasHaproxy)("the ingress proxy", () => {
  const [http = 0, https = 0, imaps = 0, port = 0, securePort = 0, otherPort = 0] = freePorts(6);
  const listening = { http, https, further: [imaps], balancers: ["127.0.0.9"] };
  const fallbackPem = selfSigned("fallback");
  const users = [`ann:${Bun.password.hashSync("sesame", { algorithm: "bcrypt", cost: 4 })}`];
  const asAnn = { headers: { authorization: `Basic ${btoa("ann:sesame")}` } };
  let proxy: RealHaproxy;
  let driver: Driver;
  let replicas: ReturnType<typeof startReplica>[];

  beforeAll(() => {
    proxy = new RealHaproxy();
    driver = new Driver(proxy.directory);
    proxy.start();
    replicas = [
      ...[1, 2, 3].map((n) => startReplica(n, port)),
      startReplica(1, securePort, selfSigned("replica")),
    ];
  });
  afterAll(async () => {
    await Promise.all(replicas.map((one) => one.stop(true)));
    await proxy.close();
  });

  function wantedFor(
    byName: Readonly<Record<string, Route>>,
    more: Partial<DesiredStateInputs> = {},
  ): DesiredState {
    const routes = new Map(Object.entries(byName));
    const claims = [...routes].flatMap(([name, route]) => claimsOf(name, route, listening).claims);
    const owners = settle({ stored: new Map(), before: new Map(), claims, unheard: new Set(), nowMs: 0 });
    const { directory } = proxy;
    return desiredStateOf({
      directory,
      listening,
      routes,
      claims,
      owners,
      fallbackPem,
      thumbprint: "PRINT",
      pems: new Map(),
      ...more,
    });
  }
  async function bring(wanted: DesiredState): Promise<void> {
    await waitFor(
      "the proxy has loaded the configuration",
      async () =>
        (await driver.reconcile(wanted)) || notYet(`${driver.fault?.message}\n${await proxy.alerts()}`),
    );
    if (driver.fault !== undefined) throw new Error(await proxy.alerts());
  }
  const serve = (sites: Json, ready = [1], draining: number[] = []) =>
    bring(wantedFor({ "shop/web": routeOf(sites, port, ready, draining) }));
  const visit = (address: string, how: Visit = {}) => visitAt(how.isPlain ? http : https, address, how);
  const statusOf = async (address: string, how?: Visit) => (await visit(address, how)).status;
  const reloads = async () => (await readProcesses(senderAt(`${proxy.directory}/master.sock`))).reloads;
  const subjectAt = (at: number, servername: string) =>
    new Promise((resolve) => {
      const socket = connectTls(
        { host: "127.0.0.1", port: at, servername, rejectUnauthorized: false },
        () => {
          resolve(socket.getPeerCertificate().subject.CN);
          socket.destroy();
        },
      );
      socket.on("error", () => resolve("refused")).on("close", () => resolve("refused"));
    });
  const exchange = (text: string, localAddress = "127.0.0.1") =>
    new Promise<string>((resolve, reject) => {
      let answer = "";
      const socket = connectTcp({ host: "127.0.0.1", port: http, localAddress });
      socket
        .on("data", (data) => (answer += data.toString()))
        .on("error", reject)
        .on("close", () => resolve(answer));
      socket.write(text);
    });
  async function openWebSocket(host: string) {
    const socket = new WebSocket(`wss://127.0.0.1:${https}/`, {
      headers: { host },
      tls: { rejectUnauthorized: false },
    });
    await new Promise((resolve, reject) => Object.assign(socket, { onopen: resolve, onerror: reject }));
    const closed = new Promise((resolve) => socket.addEventListener("close", () => resolve("closed")));
    const echo = () => {
      socket.send("hello");
      return Promise.race([
        closed,
        new Promise((resolve) => socket.addEventListener("message", ({ data }) => resolve(data))),
      ]);
    };
    return { socket, closed, echo };
  }

  test("listens only once configured, and responds to ACME challenges for every name", async () => {
    await expect(visit("shop.test", { isPlain: true })).rejects.toThrow();
    await serve(["shop.test"]);
    expect((await visit("Shop.Test./a?b")).seen).toMatchObject({ n: 1, path: "/a?b" });
    expect((await visit("shop.test:80/a?b", { isPlain: true })).headers.location).toBe(
      "https://shop.test/a?b",
    );
    expect(await statusOf("other.test")).toBe(404);
    expect((await visit("other.test/.well-known/acme-challenge/a-B_1", { isPlain: true })).text).toBe(
      "a-B_1.PRINT",
    );
  });

  test("the host * gets only the plain HTTP requests that no other host matches", async () => {
    const named = [{ host: "shop.test", path: "/api", redirect: false }, "intranet"];
    await bring(wantedFor({ "all/web": routeOf(["*"], port, [2]), "shop/web": routeOf(named, port, [1]) }));
    const isPlain = true;
    for (const host of ["other.test", "nas", "192.0.2.7"])
      expect([(await visit(host, { isPlain })).seen?.n, await statusOf("nas")]).toEqual([2, 404]);
    expect((await visit("shop.test/api", { isPlain })).seen?.n).toBe(1);
    expect((await visit("intranet")).seen?.n).toBe(1);
    expect(await statusOf("shop.test/other", { isPlain })).toBe(404);
    expect((await visit("other.test/.well-known/acme-challenge/a", { isPlain })).text).toBe("a.PRINT");
  });

  test("new names, paths, replicas and certificates need no reload", async () => {
    const before = await reloads();
    const routes = {
      "shop/web": routeOf(["shop.test", "*.wild.test"], port, [1]),
      "shop/api": routeOf(["shop.test/api", "a.wild.test/api"], port, [2]),
      "blog/web": routeOf(["b.wild.test/only"], port, [3]),
    };
    for (const subject of ["first", "second"]) {
      await bring(
        wantedFor(routes, {
          pems: new Map([
            ["shop.test", selfSigned(subject)],
            ["*.wild.test", selfSigned("wild")],
          ]),
        }),
      );
      expect(await subjectAt(https, "shop.test")).toBe(subject);
    }
    expect([await subjectAt(https, "x.wild.test"), await subjectAt(https, "x.test")]).toEqual([
      "wild",
      "fallback",
    ]);
    const leads = {
      "shop.test/api": 2,
      "shop.test/api/x": 2,
      "shop.test/apple": 1,
      "x.wild.test/api": 1,
      "a.wild.test/": 1,
      "a.wild.test/api": 2,
      "b.wild.test/only": 3,
      "b.wild.test/": undefined,
      "x.y.wild.test/": undefined,
    };
    for (const [address, n] of Object.entries(leads))
      expect([address, (await visit(address)).seen?.n]).toEqual([address, n]);
    await bring(wantedFor(routes));
    expect(await subjectAt(https, "shop.test")).toBe("fallback");
    expect(await reloads()).toBe(before);
  });

  test("applies the options of a site", async () => {
    const odd = `a 'b' "c" #d $HOME %[src] 100%`;
    const h2c = createH2Server((request, response) => response.end(`h2 ${request.url}`)).listen(
      otherPort,
      "127.0.0.1",
    );
    await serve([
      {
        host: "a.test",
        path: "/v1.0",
        stripPath: true,
        headers: { "X-Odd": odd, Date: "" },
        requestHeaders: { "X-Own": odd },
      },
      { host: "plain.test", redirect: false },
      { host: "www.test", redirectTo: "a.test/shop", headers: { "X-Own": "1" } },
      { host: "body.test", maxBody: "20k" },
      { host: "tiny.test", maxBody: "100" },
      { host: "slow.test", timeout: "1s" },
      { host: "rate.test", rateLimit: "3/h" },
      { host: "near.test", addresses: ["127.0.0.0/8", "::1"] },
      { host: "far.test", addresses: Array.from({ length: 64 }, (_, n) => `192.0.2.${n}`) },
      { host: "secure.test", protocol: "https", port: securePort },
      { host: "grpc.test", protocol: "h2c", port: otherPort },
    ]);
    const stripped = await visit("a.test/v1.0/x?y");
    expect(stripped.seen).toMatchObject({
      path: "/x?y",
      headers: { "x-own": odd, "x-forwarded-prefix": "/v1.0" },
    });
    expect([stripped.headers["x-odd"], stripped.headers.date]).toEqual([odd, undefined]);
    expect((await visit("a.test/v1.0")).seen?.path).toBe("/");
    expect((await visit("plain.test", { isPlain: true })).seen?.headers["x-forwarded-proto"]).toBe("http");
    expect((await visit("www.test/x?y")).headers).toMatchObject({
      location: "https://a.test/shop/x?y",
      "x-own": "1",
    });
    const chunked = { "transfer-encoding": "chunked" };
    expect((await visit("body.test", { body: "x".repeat(20_000) })).seen?.bytes).toBe(20_000);
    expect(await statusOf("body.test", { body: "x".repeat(20_001) })).toBe(413);
    expect((await visit("body.test", { body: "x".repeat(500), headers: chunked })).seen?.bytes).toBe(500);
    expect(await statusOf("tiny.test", { body: "x".repeat(500), headers: chunked })).toBe(413);
    expect([await statusOf("body.test"), await statusOf("slow.test/slow")]).toEqual([200, 504]);
    const limited = [];
    for (let n = 0; n < 4; n++) limited.push(await statusOf("rate.test"));
    expect(limited).toEqual([200, 200, 200, 429]);
    expect([await statusOf("near.test"), await statusOf("far.test"), await statusOf("secure.test")]).toEqual([
      200, 403, 200,
    ]);
    const session = connectH2(`https://127.0.0.1:${https}`, { rejectUnauthorized: false });
    const stream = session.request({ ":authority": "grpc.test", ":path": "/Call" });
    expect((await stream.toArray()).join("")).toBe("h2 /Call");
    session.destroy();
    h2c.close();
  });

  test("only a trusted load balancer can set the client address", async () => {
    await serve([{ host: "plain.test", redirect: false }]);
    const names = ["X-Forwarded-For", "X_Forwarded_For", "X-Forwarded-Prefix", "X-Real-IP", "Forwarded"];
    const { seen } = await visit("plain.test", {
      headers: Object.fromEntries(names.map((name) => [name, "forged"])),
    });
    expect(JSON.stringify(seen)).not.toContain("forged");
    expect(seen?.headers).toMatchObject({ "x-forwarded-for": "127.0.0.1", "x-forwarded-proto": "https" });
    const told =
      "PROXY TCP4 192.0.2.7 192.0.2.1 5000 80\r\nGET / HTTP/1.1\r\nHost: plain.test\r\nConnection: close\r\n\r\n";
    expect(await exchange(told, "127.0.0.9")).toContain('"x-forwarded-for":"192.0.2.7"');
    expect(await exchange(told)).toStartWith("HTTP/1.1 400");
  });

  test("no spelling of a path bypasses its password", async () => {
    await serve([
      { host: "shop.test", redirect: false },
      { host: "shop.test", path: "/admin", users, redirect: false },
      { host: "shop.test", path: "/admin/open", redirect: false },
      { host: "shop.test", path: "/faulty", users: ["ann:plain"] },
    ]);
    const get = async (path: string, host = "shop.test") =>
      Number(
        (await exchange(`GET ${path} HTTP/1.1\r\nHost: ${host}\r\nConnection: close\r\n\r\n`)).slice(9, 12),
      );
    const expected = {
      200: [
        "/",
        "/administer",
        "/admin/open/x",
        "//x",
        "/a%2Fb",
        "/100%25",
        "/x;y",
        "/.well-known/a..b",
        "/?/admin/..",
      ],
      401: ["/admin", "/admin/", "/admin/x", "/admin?x", "http://shop.test/admin"],
      400: [
        "//admin",
        "/%61dmin",
        "/%2561dmin",
        "/x/../admin",
        "/./admin",
        "/x/%2e%2e/admin",
        "/x/..;/admin",
        "/ADMIN",
        "/admin;x",
        "/admin%2Fx",
        "/\\admin",
        "/%5cadmin",
        "/admin%00",
        "/admin%3Fx",
        "/admin/open/../x",
        "/admin/open/..%2fx",
        "/%zz",
        "//faulty",
      ],
      503: ["/faulty"],
    };
    for (const [status, paths] of Object.entries(expected))
      for (const path of paths) expect([path, await get(path)]).toEqual([path, Number(status)]);
    expect(await get("/admin", "shop.test/x")).toBe(400);
    expect(await statusOf("shop.test/admin", asAnn)).toBe(200);
    expect(
      await statusOf("shop.test/admin", { headers: { authorization: `Basic ${btoa("ann:guess")}` } }),
    ).toBe(401);
  });

  test("an address that guesses passwords is blocked temporarily, at that site only", async () => {
    await serve(["a.test", "b.test"].map((host) => ({ host, users, redirect: false, rateLimit: "999/s" })));
    const statuses = async (count: number, host: string, password?: string, from?: string) => {
      const header = password === undefined ? "" : `Authorization: Basic ${btoa(`ann:${password}`)}\r\n`;
      const request = `GET / HTTP/1.1\r\nHost: ${host}\r\n${header}Connection: close\r\n\r\n`;
      const all = new Set<string>();
      for (let n = 0; n < count; n++) all.add((await exchange(request, from)).slice(9, 12));
      return [...all];
    };
    expect(await statuses(guessesMax + 1, "a.test")).toEqual(["401"]);
    expect(await statuses(guessesMax + 1, "a.test", "sesame")).toEqual(["200"]);
    expect(await statuses(guessesMax, "a.test", "guess")).toEqual(["401"]);
    await statuses(guessesMax, "a.test", "guess");
    expect(await statuses(1, "a.test", "sesame")).toEqual(["429"]);
    expect(await statuses(1, "a.test", "sesame", "127.0.0.2")).toEqual(["200"]);
    expect(await statuses(1, "b.test", "sesame")).toEqual(["200"]);
  });

  test("a sticky client keeps its replica until it drains, and its cookie survives reloads", async () => {
    const sites = [{ host: "sticky.test", sticky: true }];
    await serve(sites, [1]);
    await serve(sites, [2], [1]);
    const cookie = (await visit("sticky.test")).headers["set-cookie"]?.[0]?.split(";")[0] ?? "";
    expect(cookie).toMatch(/=\w+$/);
    const more = [...sites, { host: "other.test", timeout: "5s" }];
    await serve(more, [1, 2, 3]);
    for (let n = 0; n < 4; n++) expect((await visit("sticky.test", { headers: { cookie } })).seen?.n).toBe(2);
    await serve(more, [3], [1, 2]);
    expect((await visit("sticky.test", { headers: { cookie } })).seen?.n).toBe(3);
  });

  test("challenges are answered by HTTPS too, and forwarded for names that the ingress does not order", async () => {
    const path = "/.well-known/acme-challenge/token";
    const tls = { protocol: "tls", port: securePort };
    const plain = { port, redirect: false };
    const sites = [
      { host: "locked.test", users },
      { host: "uploaded.test", ...plain },
      { host: "*.wild.test", ...plain },
      { host: "mail.test", ...tls },
      { host: "mail.test", path: "/.well-known", ...plain },
      { host: "vault.test", ...tls },
    ];
    const certified = { uploaded: ["uploaded.test"], current: [] };
    await bring(wantedFor({ "shop/web": routeOf(sites, port, [1]) }, { certified }));
    expect((await visit(`locked.test${path}`)).text).toBe("token.PRINT");
    for (const host of ["uploaded.test", "a.wild.test", "mail.test"])
      expect((await visit(`${host}${path}`, { isPlain: true })).seen).toMatchObject({ path });
    expect(await subjectAt(https, "mail.test")).toBe("replica");
    expect(await statusOf("mail.test/other", { isPlain: true })).toBe(308);
    expect(await statusOf(`other.test${path}`, { headers: { host: "mail.test" } })).toBe(421);
    expect((await visit(`vault.test${path}`, { isPlain: true })).headers.location).toBe(
      `https://vault.test${path}`,
    );
  });

  test("TLS is passed through by server name, alongside names where it is terminated", async () => {
    const heard = Promise.withResolvers<string>();
    const told = createServer((socket) =>
      socket.once("data", (data) => (heard.resolve(data.toString()), socket.destroy())),
    );
    const [toldPort = 0] = freePorts(1);
    told.listen(toldPort, "127.0.0.1");
    const tls = { protocol: "tls", port: securePort };
    await serve([
      "ended.wild.test",
      { host: "*.wild.test", ...tls },
      { host: "mail.test", listen: imaps, ...tls },
      { host: "far.test", addresses: ["192.0.2.0/24"], ...tls },
      { host: "told.test", protocol: "tls", port: toldPort, proxyProtocol: "v1" },
    ]);
    const asked = [
      [https, "x.wild.test"],
      [https, "ended.wild.test"],
      [https, "mail.test"],
      [https, "far.test"],
      [imaps, "Mail.test"],
      [imaps, "x.wild.test"],
    ] as const;
    expect(await Promise.all(asked.map(([at, name]) => subjectAt(at, name)))).toEqual([
      "replica",
      "fallback",
      "fallback",
      "refused",
      "replica",
      "refused",
    ]);
    expect((await visit("ended.wild.test")).seen?.headers["x-forwarded-for"]).toBe("127.0.0.1");
    await subjectAt(https, "told.test");
    expect(await heard.promise).toStartWith("PROXY TCP4 127.0.0.1 127.0.0.1 ");
    told.close();
    await serve(["ended.wild.test"]);
    expect(await statusOf("ended.wild.test")).toBe(200);
  });

  test("an old worker forwards new requests, and only sessions to a lost machine are closed", async () => {
    await serve(["shop.test", "open.test"]);
    const [kept, other] = [new Agent({ keepAlive: true }), new Agent({ keepAlive: true })];
    await Promise.all([visit("shop.test", { agent: kept }), visit("open.test", { agent: other })]);
    const webSocket = await openWebSocket("shop.test");
    const sites = ["shop.test", { host: "open.test", users }];
    await serve(sites);
    await serve(sites, [2], [1]);
    expect(await visit("shop.test", { agent: kept })).toMatchObject({
      seen: { n: 2 },
      headers: { connection: "close" },
    });
    expect(await statusOf("open.test", { agent: other })).toBe(401);
    expect(await webSocket.echo()).toBe("1 hello");
    const young = await openWebSocket("shop.test");
    await serve(sites, [3]);
    // The network acts first: it resets connections to a dead machine, and the requests are then retried.
    expect(await young.echo()).toBe("2 hello");
    for (const { echo } of [young, webSocket])
      await waitFor("the session is closed", async () => {
        await serve(sites, [3]);
        return (await echo()) === "closed";
      });
    other.destroy();
  });

  test("a frozen old worker delays the acknowledgement only until it is known to forward its requests", async () => {
    const restricted = wantedFor({ "shop/web": routeOf([{ host: "shop.test", users }], port, [1]) });
    await serve(["shop.test"]);
    const webSocket = await openWebSocket("shop.test");
    const master = senderAt(`${proxy.directory}/${fileNames.master}`);
    const pid = defined((await readProcesses(master)).current, "a worker");
    await bring(restricted);
    process.kill(pid, "SIGSTOP");
    try {
      // A restarted controller has not seen that worker respond.
      const results = await Promise.all(
        [driver, new Driver(proxy.directory)].map((one) => one.reconcile(restricted)),
      );
      expect(results).toEqual([true, false]);
    } finally {
      process.kill(pid, "SIGCONT");
    }
    expect(await webSocket.echo()).toBe("1 hello");
    await waitFor("the session is closed", async () => {
      await serve(["shop.test"], [3]);
      return (await webSocket.echo()) === "closed";
    });
  });

  test("GETs share a replica connection and each POST gets a new one, for runtime and configured servers alike", async () => {
    for (const site of ["kept.test", { host: "kept.test", timeout: "55s" }]) {
      await serve([site], [3]);
      const agent = new Agent({ keepAlive: true, maxSockets: 1 });
      const ports: (number | undefined)[] = [];
      for (const how of [{}, {}, { body: "a" }, { body: "b" }, {}]) {
        const { seen, headers } = await visit("kept.test", { ...how, agent });
        expect(headers.connection).not.toBe("close");
        ports.push(seen?.fromPort);
      }
      agent.destroy();
      expect(ports.map((one) => ports.indexOf(one))).toEqual([0, 0, 2, 3, 0]);
    }
  });

  test("no request fails while replicas, certificates and options change", async () => {
    await serve(["shop.test"]);
    const webSocket = await openWebSocket("shop.test");
    const agent = new Agent({ keepAlive: true });
    const outcomes = new Map<unknown, number>();
    let ready = 1;
    const over = new AbortController();
    const load = Array.from({ length: 8 }, async (_, index) => {
      while (!over.signal.aborted) {
        const how = { agent, ...(index % 2 === 0 ? {} : { body: "x" }) };
        const outcome = await statusOf("shop.test", how).catch(String);
        outcomes.set(outcome, (outcomes.get(outcome) ?? 0) + 1);
      }
    });
    for (let round = 0; round < 12; round++) {
      ready = (ready % 3) + 1;
      const sites = [{ host: "shop.test", timeout: `${20 + Math.floor(round / 6)}s` }];
      const route = routeOf(
        sites,
        port,
        [ready],
        [1, 2, 3].filter((n) => n !== ready),
      );
      await bring(
        wantedFor({ "shop/web": route }, { pems: new Map([["shop.test", selfSigned(`${round}`)]]) }),
      );
      expect((await visit("shop.test")).seen?.n).toBe(ready);
    }
    over.abort();
    await Promise.all(load);
    expect([...outcomes.keys()]).toEqual([200]);
    expect(await webSocket.echo()).toBe("1 hello");
    webSocket.socket.close();
    agent.destroy();
  });

  test("a site or certificate that HAProxy rejects is identified and does not affect others", async () => {
    const good = { pems: new Map([["shop.test", selfSigned("good")]]) };
    await bring(wantedFor({ "shop/web": routeOf(["shop.test"], port, [1]) }, good));
    const strangeKey = generateKeyPairSync("ec", { namedCurve: "P-256" }).privateKey.export({
      type: "pkcs8",
      format: "pem",
    });
    const mismatch = selfSigned("bad").replace(/^[^]*END PRIVATE KEY-----\n/, strangeKey.toString());
    const sites = [
      "shop.test",
      { host: "shop.test", path: "/admin", users },
      { host: "fine.test", timeout: "57s" },
    ];
    const wanted = wantedFor(
      { "shop/web": routeOf(sites, port, [1]) },
      { pems: new Map([["shop.test", mismatch]]) },
    );
    const admin = wanted.backends.find(({ key }) => key === "shop.test/admin/");
    Object.assign(admin ?? {}, { rules: ["unknown words"] });
    await bring(wanted);
    const state = async () => [
      await statusOf("shop.test"),
      await statusOf("shop.test/admin"),
      await statusOf("fine.test"),
      await subjectAt(https, "shop.test"),
    ];
    expect(await state()).toEqual([200, 503, 200, "good"]);
    expect([admin?.name, wanted.certificates[1]?.file].map((name = "") => driver.hasRefused(name))).toEqual([
      true,
      true,
    ]);

    await proxy.stop();
    expect([await driver.reconcile(wanted), driver.fault?.kind]).toEqual([false, "silent"]);
    proxy.start();
    await bring(wanted);
    expect(await state()).toEqual([200, 503, 200, "good"]);
  });

  test("a failed reload that no site caused is reported, and the old worker still tracks the replicas", async () => {
    const wanted = wantedFor({ "shop/web": routeOf(["shop.test"], port, [3]) });
    const broken = { ...wanted, base: { ...wanted.base, name: "frame-broken", text: "unknown words\n" } };
    await waitFor("the proxy has applied the valid changes", () => driver.reconcile(broken));
    expect([driver.fault?.kind, (await visit("shop.test")).seen?.n]).toEqual(["reload", 3]);
    await bring(wanted);
  });

  test("serves more names than there are spare backends", async () => {
    driver = new Driver(proxy.directory);
    const hosts = (from: number) => Array.from({ length: 125 }, (_, n) => `host-${from + n}.test`);
    await bring(
      wantedFor(
        Object.fromEntries(
          [0, 125, 250, 375].map((from) => [`shop/web-${from}`, routeOf(hosts(from), port, [1, 2])]),
        ),
      ),
    );
    expect([
      await statusOf("host-0.test"),
      await statusOf("host-499.test"),
      await statusOf("shop.test"),
    ]).toEqual([200, 200, 404]);
  });
});
