/** Connections between the ingress's proxy and replicas: when they are reused, and when they are closed. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { createServer as createH2Server } from "node:http2";
import { Agent } from "node:https";
import { connect, createServer, type Server, type Socket } from "node:net";
import { createServer as createTlsServer } from "node:tls";
import { selfSigned } from "../../src/addons/tokens/self-signed.ts";
import { freePorts } from "../contract/free-port.ts";
import { isLong } from "../rounds.ts";
import { waitFor } from "../wait-for.ts";
import { DrivenHaproxy } from "./driven-haproxy.ts";
import { canRun } from "./machine-needs.ts";
import { RawHttp2, Received } from "./raw-http.ts";

const hasHaproxy = canRun("ingress proxy connections", ["haproxy"]);

describe.skipIf(!hasHaproxy)("connections to replicas", () => {
  const [port = 0, securePort = 0, h2cPort = 0, carelessPort = 0] = freePorts(4);
  const connections: Received[] = [];
  const servers: Server[] = [];
  let proxy: DrivenHaproxy;
  let failures = 0;

  /**
   * Responds to every request line immediately, even to one inside a body. `/wait` gets no response,
   * `/events` an endless response, and `/flaky` a response every second time. `/crash` closes the connection.
   */
  function replica(socket: Socket): void {
    const respond = (_: Received, added: string): void => {
      const path = /[A-Z]+ \S*?(\/\w+)\S* HTTP\/1\.1\r\n/.exec(added)?.[1];
      if (path === "/page") socket.write("HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\npage");
      if (path === "/upload") socket.write("HTTP/1.1 413 Too Large\r\nContent-Length: 7\r\n\r\nrefused");
      if (path === "/socket")
        socket.write(
          "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Accept: x\r\n\r\n",
        );
      if (path === "/flaky" && (failures += 1) % 2 === 1) socket.destroy();
      else if (path === "/flaky") socket.write("HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nagain");
      if (path === "/crash") socket.destroy();
      if (path === "/events") socket.write("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nx\r\n");
    };
    connections.push(new Received(socket, respond));
  }

  /** The request lines that `carelessReplica` has parsed, and its connections. */
  const careless = { lines: [] as string[], connections: [] as Received[] };

  /**
   * Reads no request body, and so parses a body as the next request. Like Python's http.server, the replica
   * stops after a request whose first Connection header is `close`.
   */
  function carelessReplica(socket: Socket): void {
    let parsed = 0;
    const respond = ({ text }: Received): void => {
      for (const head of text.split("\r\n\r\n").slice(parsed, -1)) {
        if (socket.writableEnded) return;
        parsed += 1;
        careless.lines.push(head.slice(0, head.indexOf(" HTTP/")));
        socket.write("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok");
        if (/^connection: (.*)/im.exec(head)?.[1] === "close") socket.end();
      }
    };
    careless.connections.push(new Received(socket, respond));
  }

  const connectionOf = (mark: string) =>
    waitFor(`${mark} has reached the replica`, () =>
      connections.find(({ text }) => text.includes(`?${mark} `)),
    );
  let marks = 0;
  const newMark = (): string => `mark-${(marks += 1)}`;

  function plainRequest(text: string) {
    const socket = connect(proxy.http, "127.0.0.1");
    socket.write(text);
    return { socket, received: new Received(socket) };
  }

  /** A client's second request may take any idle connection, so this finds a connection that was wrongly kept. */
  async function expectPages(host: string): Promise<void> {
    const agent = new Agent({ keepAlive: true, maxSockets: 1 });
    for (let n = 0; n < 3; n++) expect((await proxy.visit(`${host}/page`, { agent })).text).toBe("page");
    agent.destroy();
  }

  async function expectLastRequest(mark: string): Promise<void> {
    const connection = await connectionOf(mark);
    const rest = (): string => connection.text.split(`?${mark} `)[1] ?? "";
    await waitFor(
      "the connection is closed or reused",
      () => connection.isClosed || rest().includes("/page"),
    );
    expect(rest()).not.toContain("/page");
    expect(rest()).toMatch(/^connection: close/im);
  }

  beforeAll(async () => {
    const pem = selfSigned("replica");
    const h2c = createH2Server((request, response) =>
      response.end(request.url === "/page" ? "page" : "refused"),
    );
    servers.push(
      createServer(replica).listen(port, "127.0.0.1"),
      createTlsServer({ key: pem, cert: pem }, replica).listen(securePort, "127.0.0.1"),
      createServer(carelessReplica).listen(carelessPort, "127.0.0.1"),
      h2c.listen(h2cPort, "127.0.0.1"),
    );
    proxy = new DrivenHaproxy();
    const common = { redirect: false, timeout: "1h" };
    await proxy.serve([
      { host: "http.test", port, ...common },
      { host: "https.test", port: securePort, protocol: "https", ...common },
      { host: "mixed.test", port, protocol: "h2c", ...common },
      { host: "limited.test", port, maxBody: "1Mi", ...common },
      { host: "careless.test", port: carelessPort, ...common },
      { host: "hasty.test", port, redirect: false, timeout: "1s" },
      { host: "h2c.test", port: h2cPort, protocol: "h2c", ...common },
    ]);
  });
  afterAll(async () => {
    await proxy.close();
    for (const server of servers) server.close();
  });

  for (const host of ["http.test", "https.test"]) {
    test(`no request follows an HTTP/2 upload that ends early, at ${host}`, async () => {
      for (const method of ["PUT", "POST", "GET", "DELETE"])
        for (const stop of ["end", "cancel"] as const) {
          const mark = newMark();
          const client = await RawHttp2.request(proxy.https, {
            ":method": method,
            ":authority": host,
            ":path": `/upload?${mark}`,
            "content-length": `${stop === "end" ? 2 ** 32 : 1_000_000}`,
          });
          client.write("the beginning");
          expect(await client.body()).toBe("refused");
          client[stop]();
          await client.flush();
          await expectPages(host);
          client.close();
          await expectLastRequest(mark);
        }
    });

    test(`no request follows an HTTP/1.1 upload that ends early, at ${host}`, async () => {
      const upgrade = "Connection: Upgrade\r\nUpgrade: other\r\n";
      for (const method of ["PUT", "POST", "GET"])
        for (const framing of [
          "Content-Length: 1000000",
          "Transfer-Encoding: chunked",
          `${upgrade}Content-Length: 99`,
        ]) {
          const mark = newMark();
          const { socket, received } = plainRequest(
            `${method} /upload?${mark} HTTP/1.1\r\nHost: ${host}\r\n${framing}\r\n\r\nffff\r\nthe beginning`,
          );
          await waitFor("the early response has arrived", () => received.text.endsWith("refused"));
          socket.destroy();
          await expectPages(host);
          await expectLastRequest(mark);
        }
    });

    test(`the replica's connection is closed when the client leaves, at ${host}`, async () => {
      for (const [method, path] of [
        ["GET", "/wait"],
        ["POST", "/wait"],
        ["GET", "/events"],
      ] as const) {
        const [one, two] = [newMark(), newMark()];
        const { socket } = plainRequest(`${method} ${path}?${one} HTTP/1.1\r\nHost: ${host}\r\n\r\n`);
        const client = await RawHttp2.request(proxy.https, {
          ":method": method,
          ":authority": host,
          ":path": `${path}?${two}`,
        });
        client.end();
        const open = [await connectionOf(one), await connectionOf(two)];
        socket.destroy();
        client.cancel();
        await waitFor(`the connections of ${method} ${path} are closed`, () =>
          open.every(({ isClosed }) => isClosed),
        );
        await expectPages(host);
        client.close();
        // The close must not count as an empty response, which the proxy would retry.
        expect(
          connections.filter(({ text }) => text.includes(`?${one} `) || text.includes(`?${two} `)),
        ).toHaveLength(2);
      }
    });

    test(`requests without a body share a connection, at ${host}`, async () => {
      const agent = new Agent({ keepAlive: true, maxSockets: 1 });
      const mark = newMark();
      await waitFor("a connection has carried two requests", async () => {
        await proxy.visit(`${host}/page?${mark}`, { agent });
        return connections.some(({ text }) => text.split(`?${mark} `).length > 2);
      });
      agent.destroy();
    });
  }

  test("a WebSocket reaches an h2c replica by HTTP/1.1", async () => {
    const upgrade = `Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: ${btoa("0123456789abcdef")}`;
    const mark = newMark();
    const { socket } = plainRequest(`GET /socket?${mark} HTTP/1.1\r\nHost: mixed.test\r\n${upgrade}\r\n\r\n`);
    expect((await connectionOf(mark)).text).toStartWith(`GET /socket?${mark} HTTP/1.1`);
    socket.destroy();
  });

  test("a GET without a response is sent again, and a POST is not", async () => {
    for (const cookie of ["a=1", `a=${"1".repeat(8_000)}`])
      expect((await proxy.visit("http.test/flaky", { headers: { cookie } })).text).toBe("again");
    expect((await proxy.visit("http.test/flaky", { body: "" })).status).toBe(502);
  });

  test("a POST can upgrade its connection", async () => {
    const mark = newMark();
    const { socket, received } = plainRequest(
      `POST /socket?${mark} HTTP/1.1\r\nHost: http.test\r\nConnection: Upgrade\r\nUpgrade: other\r\nContent-Length: 0\r\n\r\n`,
    );
    await waitFor("the protocol is switched", () => received.text.startsWith("HTTP/1.1 101"));
    socket.write("tunnelled");
    const connection = await connectionOf(mark);
    await waitFor("the tunnel carries data", () => connection.text.endsWith("tunnelled"));
    expect(connection.text).toMatch(/^connection: upgrade\r$/im);
    socket.destroy();
  });

  test("a request that is hidden in an unread body does not reach the replica as a request", async () => {
    const hidden = "DELETE /hidden HTTP/1.1\r\nHost: admin.test\r\n\r\n";
    const { socket, received } = plainRequest("");
    const sent: string[] = [];
    for (const method of ["POST", "PUT", "GET"])
      for (const headers of ["", "Connection: other\r\n", "Connection: Upgrade\r\nUpgrade: other\r\n"]) {
        const line = `${method} /open?${newMark()}`;
        sent.push(line);
        socket.write(
          `${line} HTTP/1.1\r\nHost: careless.test\r\n${headers}Content-Length: ${hidden.length}\r\n\r\n${hidden}`,
        );
        await waitFor("the response has arrived", () => received.text.split("200 OK").length > sent.length);
      }
    socket.destroy();
    await waitFor("the connections are closed", () => careless.connections.every(({ isClosed }) => isClosed));
    expect(careless.lines).toEqual(sent);
  });

  test.each([
    ["http.test/crash", 502],
    ["limited.test/crash", 502],
    ...(isLong ? [["hasty.test/wait", 504] as const] : []),
  ] as const)(
    "a POST to %s on a keep-alive connection gets %i, so that the client does not retry",
    async (address, status) => {
      const agent = new Agent({ keepAlive: true, maxSockets: 1 });
      await proxy.visit("http.test/page", { agent });
      expect((await proxy.visit(address, { agent, body: "x" })).status).toBe(status);
      agent.destroy();
    },
  );

  test("maxBody refuses a length that overflows 32 bits", async () => {
    for (const length of [2 ** 31, 2 ** 32 + 1]) {
      const { socket, received } = plainRequest(
        `PUT /page HTTP/1.1\r\nHost: limited.test\r\nContent-Length: ${length}\r\n\r\n`,
      );
      expect(await waitFor("the response has arrived", () => received.text || undefined)).toStartWith(
        "HTTP/1.1 413",
      );
      socket.destroy();
    }
  });

  test("an upload that ends early does not disturb other streams to an HTTP/2 replica", async () => {
    const client = await RawHttp2.request(proxy.https, {
      ":method": "PUT",
      ":authority": "h2c.test",
      ":path": "/upload",
      "content-length": "1000000",
    });
    client.write("the beginning");
    expect(await client.body()).toBe("refused");
    client.end();
    await client.flush();
    await expectPages("h2c.test");
    client.close();
  });
});
