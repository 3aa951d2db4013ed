/** The access log and the error pages of the ingress's proxy. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { once } from "node:events";
import { connect, createServer } from "node:net";
import { connect as connectTls } from "node:tls";
import { selfSigned } from "../../src/addons/tokens/self-signed.ts";
import { freePorts } from "../contract/free-port.ts";
import { waitFor } from "../wait-for.ts";
import { DrivenHaproxy } from "./driven-haproxy.ts";
import { canRun } from "./machine-needs.ts";
import { Received } from "./raw-http.ts";
import { startReplica } from "./real-haproxy.ts";

const hasHaproxy = canRun("the access log and error pages of the ingress", ["haproxy"]);

describe.skipIf(!hasHaproxy)("the proxy's own output", () => {
  const [port = 0, securePort = 0, brokenPort = 0] = freePorts(3);
  const sites = [
    { host: "*.shop.test", port },
    { host: "passed.test", port: securePort, protocol: "tls" },
  ];
  let proxy: DrivenHaproxy;
  let replicas: ReturnType<typeof startReplica>[];

  beforeAll(() => {
    proxy = new DrivenHaproxy();
    replicas = [startReplica(1, port), startReplica(1, securePort, selfSigned("replica"))];
  });
  afterAll(async () => {
    await Promise.all(replicas.map((one) => one.stop(true)));
    await proxy.close();
  });

  const output = () => Bun.file(`${proxy.directory}/output`).text();
  /** Parses every line but HAProxy's notices of a reload, so one that is not JSON fails the test. */
  const entryWith = (field: string, value: unknown) =>
    waitFor(`the log has ${field} ${String(value)}`, async () =>
      (await output())
        .split("\n")
        .slice(0, -1)
        .filter((line) => !line.startsWith("Proxy "))
        .map((line) => JSON.parse(line) as Readonly<Record<string, unknown>>)
        .find((entry) => entry[field] === value),
    );

  test("the access log is off by default, and never has credentials", async () => {
    await proxy.serve(sites);
    await proxy.visit("www.shop.test/unlogged");
    await proxy.serve(sites, [1], { "access-log": "on", "trusted-proxies": "127.0.0.1" });
    const userAgent = 'a "quoted" \\/ agent\té';
    const headers = { authorization: "Bearer secret", cookie: "a=secret", referer: "https://a.test/?secret" };
    await proxy.visit("www.shop.test/logged?token=secret", {
      headers: { ...headers, "user-agent": userAgent, "x-forwarded-for": "192.0.2.7" },
    });
    expect(await entryWith("path", "/logged")).toEqual({
      time: expect.stringMatching(/^\d{4}-\d\d-\d\dT[\d:]{8}Z$/),
      client: "192.0.2.7",
      method: "GET",
      host: "www.shop.test",
      path: "/logged",
      userAgent: expect.stringContaining('a "quoted" \\/ agent\t'),
      status: 200,
      ms: expect.any(Number),
      bytes: expect.any(Number),
      replica: "127.0.0.1",
      termination: expect.any(String),
    });
    expect(await output()).toContain('"path":"/logged"');
    expect(await output()).not.toMatch(/secret|unlogged/);
  });

  test("each line is JSON, also for long paths, malformed requests and TLS that is passed through", async () => {
    await proxy.serve(sites, [1], { "access-log": "queries" });
    await proxy.visit(`none.test/${"x".repeat(30_000)}?a=1`);
    expect(await entryWith("query", "a=1")).toMatchObject({ status: 404, path: `/${"x".repeat(1023)}` });
    const socket = connect(proxy.http, "127.0.0.1");
    const response = new Received(socket);
    socket.write('"not" HTTP\r\n\r\n');
    await waitFor("the request is refused", () => response.isClosed);
    const passed = connectTls({
      host: "127.0.0.1",
      port: proxy.https,
      servername: "passed.test",
      rejectUnauthorized: false,
    });
    await once(passed, "secureConnect");
    passed.destroy();
    expect(await entryWith("host", "passed.test")).toMatchObject({ port: proxy.https, replica: "127.0.0.1" });
    expect((await output()).match(/"port":/g)).toHaveLength(1);
  });

  test("the operator's pages replace the proxy's errors", async () => {
    const server = createServer(
      (socket) => new Received(socket, () => socket.end("not HTTP\r\n\r\n")),
    ).listen(brokenPort, "127.0.0.1");
    const start = `<p style="width: 100%">%[src] $HOME ü ${"x".repeat(32_000)}`;
    const pages = { "error-page": `${start} {{status}}`, "not-found-page": "<p>{{status}}" };
    const all = [
      { host: "broken.test", port: brokenPort },
      { host: "shop.test", port },
    ];
    await proxy.serve(all, [1], pages);
    const broken = await proxy.visit("broken.test");
    expect([broken.status, broken.text === `${start} 502`]).toEqual([502, true]);
    expect(broken.headers).toMatchObject({
      "content-type": "text/html; charset=utf-8",
      "cache-control": "no-store",
    });
    expect(await proxy.visit("none.test")).toMatchObject({ status: 404, text: "<p>404" });
    await proxy.serve(all, [], pages);
    expect((await proxy.visit("shop.test")).text).toEndWith("x 503");
    server.close();
  });
});
