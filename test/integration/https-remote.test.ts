/**
 * Runs the CLI against an in-memory node, through loopback TLS servers that forward the bearer token as the
 * ingress does.
 */
import { afterAll, afterEach, expect, spyOn, test } from "bun:test";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { request, type IncomingMessage, type ServerResponse } from "node:http";
import { createServer } from "node:https";
import { connect, createServer as createPlainServer, type Server, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createMemoryNode } from "../memory-node.ts";
import { defined } from "../../src/model/assert.ts";
import { tokenHeader } from "../../src/model/permissions/token.ts";
import type { Logger } from "../../src/ports/logger.ts";
import { HttpsConnector } from "../../src/client/https/https-connector.ts";
import { MusterClient } from "../../src/client/muster-client.ts";
import { watchFleet } from "../../src/client/streams/watch-fleet.ts";
import { runAgainst } from "../../src/cli/testing/cli-harness.ts";

const directory = mkdtempSync(join(tmpdir(), "muster-https-"));
const at = (name: string): string => join(directory, name);
const quiet = (): void => {};
const logger: Logger = { debug: quiet, info: quiet, warn: quiet, error: quiet, child: () => logger };
const node = await createMemoryNode({ listen: { programs: { directory: at("api"), logger } } });
await node.muster("run web --name gate --api fleet --wait");
await node.muster("run web --name web -n shop --wait");
const socketPath = join(
  at("api"),
  readdirSync(at("api")).find((one) => one.startsWith("gate")) ?? "",
  "muster.sock",
);
const tokenFor = async (text: string) =>
  (await node.muster(`access add ${text} --token --expires 1d`)).out.trim();
const token = await tokenFor("ci --role editor -n shop");
mkdirSync(at("run"));

/** Creates a self-signed certificate. */
function certificate(name: string, names: string): { key: string; cert: string } {
  const key = [
    "-newkey",
    "ec",
    "-pkeyopt",
    "ec_paramgen_curve:prime256v1",
    "-noenc",
    "-keyout",
    at(`${name}.key`),
  ];
  const rest = ["-subj", `/CN=${name}`, "-addext", `subjectAltName=${names}`, "-out", at(`${name}.crt`)];
  Bun.spawnSync(["openssl", "req", "-x509", "-days", "2", ...key, ...rest]);
  return { key: readFileSync(at(`${name}.key`), "utf8"), cert: readFileSync(at(`${name}.crt`), "utf8") };
}
const good = certificate("good", "DNS:fleet.test,IP:127.0.0.1");
const other = certificate("other", "DNS:other.test");
const env = {
  MUSTER_TOKEN: token,
  SSL_CERT_FILE: at("good.crt"),
  HOME: at("home"),
  XDG_RUNTIME_DIR: at("run"),
};

const ends: (() => unknown)[] = [];
afterEach(async () => {
  for (const end of ends.splice(0).toReversed()) await end();
  expect(readdirSync(at("run"))).toEqual([]);
});
afterAll(async () => {
  await node.close();
  rmSync(directory, { recursive: true });
});

async function listening(server: Server, address: string, wanted: number) {
  const sockets: Socket[] = [];
  server.on("connection", (socket) => sockets.push(socket.on("error", quiet)));
  await once(server.listen(wanted, address), "listening");
  const kill = (): void => {
    server.close();
    for (const socket of sockets) socket.destroy();
  };
  ends.push(kill);
  const bound = server.address();
  return { port: typeof bound === "object" ? (bound?.port ?? 0) : 0, kill, sockets };
}

/** Returns true if it has responded instead of the agent. */
type Page = (asked: IncomingMessage, response: ServerResponse) => boolean;

function inward({ headers: { authorization = "", ...rest } }: IncomingMessage) {
  return { ...rest, [tokenHeader]: authorization.replace("Bearer ", "") };
}

async function ingress({ tls = good, address = "127.0.0.1", port = 0, page = (() => false) as Page } = {}) {
  const seen: IncomingMessage[] = [];
  const server = createServer(tls, (asked, response) => {
    seen.push(asked);
    if (page(asked, response)) return;
    const passed = request({
      socketPath,
      path: asked.url,
      method: asked.method,
      headers: inward(asked),
      agent: false,
    });
    passed.on("response", (came) => came.pipe(response.writeHead(came.statusCode ?? 502, came.headers)));
    response.on("close", () => passed.destroy());
    asked.pipe(passed.on("error", quiet));
  });
  server.on("upgrade", (asked, outer) => {
    seen.push(asked);
    const inner = connect(socketPath).on("error", () => outer.destroy());
    const lines = Object.entries(inward(asked)).map(([name, value]) => `${name}: ${String(value)}\r\n`);
    inner.write(`GET ${asked.url} HTTP/1.1\r\n${lines.join("")}\r\n`);
    outer
      .on("error", quiet)
      .on("close", () => inner.destroy())
      .pipe(inner)
      .pipe(outer);
  });
  const bound = await listening(server, address, port);
  return { ...bound, seen, url: `https://127.0.0.1:${bound.port}` };
}

type Options = NonNullable<Parameters<typeof runAgainst>[3]> & { readonly input?: string };
const muster = (url: string, text: string, { input, ...options }: Options = {}) =>
  runAgainst("", ["--host", url, "-n", "shop", ...text.split(" ")], input, {
    ...options,
    env: { ...env, ...options.env },
  });

test("commands run as the token's user, and every request carries the host and the token", async () => {
  const { url, seen, port } = await ingress();
  const must = async (text: string, input = ""): Promise<string> => {
    const { code, out, errors } = await muster(url, text, { input });
    expect(code, errors).toBe(0);
    return out;
  };
  expect(await must("whoami")).toStartWith("ci has the editor role in shop");
  await must("apply -f - --wait", "name: blog\nimage: web\nreplicas: 2");
  expect(await must("events blog")).toMatch(/ ci /);
  const much = "0123456789".repeat(100_000);
  expect((await must("exec -i blog -- cat", much)) === much).toBe(true);
  expect((await muster(url, "run --rm --from blog --entrypoint /job -- 4")).code).toBe(4);
  // The command waits for the end of its input, because this test's proxy drops unread data after an EPIPE.
  expect((await muster(url, "exec blog -- cat-and-exit 3")).code).toBe(3);
  expect((await muster(url, "access ls")).errors).toContain("requires the operator role");
  expect(new Set(seen.map(({ headers }) => `${headers.host} ${headers.authorization}`))).toEqual(
    new Set([`127.0.0.1:${port} Bearer ${token}`]),
  );
});

test("cp sends and fetches archives", async () => {
  const { url } = await ingress();
  const bytes = Buffer.alloc(1_000_000, "some bytes");
  writeFileSync(at("sent"), bytes);
  expect(await muster(url, `cp ${at("sent")} web:/srv`)).toMatchObject({ code: 0 });
  for (const { archives } of node.world.node(1).machine.all())
    archives.set("/srv/sent", archives.get("/srv") ?? new Uint8Array());
  expect(await muster(url, `cp web:/srv/sent ${at("back")}`)).toMatchObject({ code: 0 });
  expect(readFileSync(at("back")).equals(bytes)).toBe(true);
});

test("port-forward carries data in both directions", async () => {
  const { url } = await ingress();
  const { containers } = node.agent;
  // In-memory containers have no ports.
  const spy = spyOn(containers, "forward").mockImplementation((key) =>
    containers.exec(key, {}, { args: ["cat"], env: [] }),
  );
  ends.push(() => spy.mockRestore());
  const over = new AbortController();
  const { promise: output, resolve } = Promise.withResolvers<string>();
  const running = muster(url, "port-forward web :80", { interrupted: over.signal, wrote: resolve });
  const socket = connect(Number(/127\.0\.0\.1:(\d+)/.exec(await output)?.[1]), "127.0.0.1");
  socket.write("ping\n");
  expect(String(await once(socket, "data"))).toBe("ping\n");
  socket.destroy();
  over.abort();
  await running;
});

test.each(["logs -f web", "attach web"])("%s exits when its token is revoked", async (text) => {
  const { url } = await ingress();
  const { promise: hasBegun, resolve } = Promise.withResolvers<unknown>();
  const attach = node.agent.containers.attach.bind(node.agent.containers);
  const spy = spyOn(node.agent.containers, "attach").mockImplementation(async (...asked) => {
    const begun = await attach(...asked);
    // Wait for the client's last frame. Writing it to a closed socket would make this fake ingress lose the
    // agent's final message.
    if (begun.ok) spyOn(begun.value, "closeInput").mockImplementation(async () => resolve(0));
    return begun;
  });
  ends.push(() => spy.mockRestore());
  const running = muster(url, text, {
    env: { MUSTER_TOKEN: await tokenFor("brief --role editor -A") },
    wrote: resolve,
  });
  await hasBegun;
  await node.muster("access rm brief");
  const { code, errors } = await running;
  expect([code === 0, errors]).toEqual([false, expect.stringContaining("the token is not accepted")]);
});

test("a context or $MUSTER_HOST can name the host, and the contexts file stores no token", async () => {
  const { url } = await ingress();
  const run = (text: string, more = {}) => runAgainst("", text.split(" "), "", { env: { ...env, ...more } });
  expect((await run(`context add prod ${url} ssh://n1`)).errors).toContain("the only host in its context");
  await run(`context add prod ${url}/`);
  expect(readFileSync(at("home/.config/muster/contexts.yaml"), "utf8")).toBe(
    `contexts:\n  prod:\n    - ${url}\n`,
  );
  expect((await run("--context prod whoami")).out).toStartWith("ci has");
  expect((await run("whoami", { MUSTER_HOST: url.toUpperCase() })).out).toStartWith("ci has");
});

test("client-side errors are reported before anything is sent", async () => {
  const { url, sockets } = await ingress();
  const cases: readonly (readonly [string, string, Options["env"], string])[] = [
    [url.replace("https", "http"), "ps", {}, `nothing was sent: use ${url}`],
    [url.replace("//", `//${token}@`), "ps", {}, "must not contain a user, path or token"],
    [`${url}/#${token}`, "ps", {}, "must not contain a user, path or token"],
    [url, "ps", { MUSTER_TOKEN: undefined }, "$MUSTER_TOKEN is not set"],
    [url, "ps", { MUSTER_TOKEN: "" }, "is empty"],
    [url, "ps", { MUSTER_TOKEN: token.slice(0, -2) }, "has 69 characters instead of 71"],
    [url, "ps", { MUSTER_TOKEN: `"${token}"` }, "extra text around the token"],
    [url, "ps", { MUSTER_TOKEN: `${token}\nci is editor` }, "extra text around the token"],
    [url, "ps", { SSL_CERT_FILE: at("none") }, "cannot be read"],
    [url, "ps", { NODE_EXTRA_CA_CERTS: at("good.key") }, "has no certificate"],
    ...["down", "image prune", "doctor", "backup -"].map(
      (text) => [url, text, {}, "needs a specific machine"] as const,
    ),
  ];
  for (const [host, text, more, output] of cases) {
    const { code, errors } = await muster(host, text, { env: more ?? {} });
    expect([code, errors]).toEqual([2, expect.stringContaining(output)]);
    expect(errors).not.toContain(token.slice(10, 30));
  }
  expect(sockets).toEqual([]);
});

test("a token with a line break works with a note, and an invalid token gets a hint", async () => {
  const { url } = await ingress();
  expect(await muster(url, "ps", { env: { MUSTER_TOKEN: `\ufeff${token}\r\n` } })).toMatchObject({
    code: 0,
    errors: expect.stringContaining("ignoring whitespace"),
  });
  for (const text of ["ps", "exec web -- cat", "logs -f web"])
    expect((await muster(url, text, { env: { MUSTER_TOKEN: `muster_${"0".repeat(64)}` } })).errors).toMatch(
      /does not accept \$MUSTER_TOKEN.*\nnext: .*muster access add NAME/,
    );
});

test("no request is sent to a server without a trusted certificate for the hostname", async () => {
  const [right, wrong] = [await ingress(), await ingress({ tls: other })];
  const plain = await listening(
    createPlainServer((socket) => socket.end("HTTP/1.1 400 Bad Request\r\n\r\n")),
    "127.0.0.1",
    0,
  );
  for (const [url, file, output] of [
    [right.url, "", "not signed by a trusted authority"],
    [wrong.url, at("other.crt"), "is not for 127.0.0.1"],
    [`https://127.0.0.1:${plain.port}`, "", "but does not serve TLS"],
  ] as const)
    expect(await muster(url, "ps", { env: { SSL_CERT_FILE: file } })).toMatchObject({
      code: 3,
      errors: expect.stringContaining(output),
    });
  const named = await ingress({ tls: other });
  const client = clientOf(named.port, ["127.0.0.1"], { SSL_CERT_FILE: at("other.crt") });
  await expect(client.self()).rejects.toThrow("is not for fleet.test");
  expect([...right.seen, ...wrong.seen, ...named.seen]).toEqual([]);
  expect(
    (await muster(right.url, "ps", { env: { SSL_CERT_FILE: "", NODE_EXTRA_CA_CERTS: at("good.crt") } })).code,
  ).toBe(0);
});

test.each([
  [502, "the API behind it is unavailable"],
  [503, "the API behind it is unavailable"],
  [404, "muster add ui host=127.0.0.1"],
  [401, "a proxy at"],
  [307, "a redirect"],
])(
  "a proxy error page with status %d is reported, on the first request and on later ones",
  async (status, output) => {
    const elsewhere = await ingress();
    for (const spared of ["", "/v1/self"]) {
      const page: Page = ({ url }, response) =>
        url !== spared &&
        Boolean(response.writeHead(status, { location: elsewhere.url }).end("<html>No</html>"));
      const { url } = await ingress({ page });
      for (const text of ["ps", "logs -f web", "restart web/0"])
        expect((await muster(url, text)).errors).toContain(output);
    }
    expect(elsewhere.sockets).toEqual([]);
  },
);

function clientOf(port: number, addresses: readonly string[], more = {}): MusterClient {
  const over = new AbortController();
  const ways = new HttpsConnector(
    { scheme: "https", url: `https://fleet.test:${port}`, name: "fleet.test", port },
    { env: { ...env, ...more }, signal: over.signal, note: quiet, addressesOf: async () => addresses },
  );
  ends.push(() => {
    over.abort();
    return ways.close();
  });
  return new MusterClient(ways);
}

const web = { namespace: "shop", name: "web" };

test("addresses that are down, unresponsive, have a wrong certificate or serve no API are skipped", async () => {
  let openToSilent: number | undefined;
  const { port } = await ingress({
    page: () => {
      openToSilent ??= silentSockets.filter(
        ({ readableEnded, destroyed }) => !readableEnded && !destroyed,
      ).length;
      return false;
    },
  });
  (await ingress({ address: "127.0.0.2", port })).kill();
  const silent = createPlainServer((socket) => socket.resume());
  const { sockets: silentSockets } = await listening(silent, "127.0.0.3", port);
  await ingress({ address: "127.0.0.4", port, tls: other });
  await ingress({
    address: "127.0.0.5",
    port,
    page: (_asked, response) => Boolean(response.writeHead(503).end()),
  });
  const hosts = (...last: number[]) => last.map((one) => `127.0.0.${one}`);
  expect(await clientOf(port, hosts(2, 3, 4, 5, 1)).self()).toMatchObject({ caller: "ci" });
  // The client moved on to the last address before its attempt on the unresponsive one timed out.
  expect(openToSilent).toBe(1);
  await expect(clientOf(port, hosts(2, 4, 5)).self()).rejects.toMatchObject({
    problem: {
      places: ["was refused", "not signed by a trusted authority", "503"].map((text) => ({
        message: expect.stringContaining(text),
      })),
    },
  });
});

test("a write is retried on the next address only with its request id, and a watch resumes there", async () => {
  const page: Page = ({ method, url, socket }) =>
    method !== "GET" && url !== "/v1/watch" && Boolean(socket.destroy());
  const first = await ingress({ page });
  const second = await ingress({ address: "127.0.0.2", port: first.port });
  const client = () => clientOf(first.port, ["127.0.0.1", "127.0.0.2"]);
  const writesAt = ({ seen }: typeof first) =>
    seen.filter(({ method }) => method !== "GET").map(({ headers }) => headers["idempotency-key"]);
  await client().scale(web, 1);
  const id = defined(writesAt(first)[0], "a request id");
  expect(writesAt(second)).toEqual([id]);
  await expect(client().restartReplica(web, 0)).rejects.toMatchObject({
    problem: { next: expect.stringContaining("may have been applied") },
  });
  await expect(client().removeVolume(web, "data")).rejects.toThrow("broke off");
  expect([...writesAt(first), ...writesAt(second)].filter((one) => one !== id)).toHaveLength(2);

  const over = new AbortController();
  let synced = 0;
  for await (const line of watchFleet(client(), { kinds: ["deployment"] }, { signal: over.signal }))
    if ("synced" in line) (++synced === 1 ? first.kill : () => over.abort())();
  expect(second.seen.at(-1)?.url).toBe("/v1/watch");
});
