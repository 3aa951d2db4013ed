/** Tests the pull client against registry responses, both as specified and as seen in practice. */
import { afterEach, expect, test } from "bun:test";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import {
  openRegistryClient,
  type RegistryClientOptions,
} from "../../../../test/integration/registry-client.ts";
import { ImageError } from "../../../ports/image-store.ts";
import { sha256 } from "../oci/digest.ts";
import { parseReference } from "../oci/reference.ts";
import { MirroredSource } from "./mirrored-source.ts";
import { isLoopback, type RegistryHttp } from "./registry-http.ts";

const manifest = JSON.stringify({ schemaVersion: 2, layers: [] });
const digest = sha256(Buffer.from(manifest));
const { signal } = new AbortController();
const servers: { stop(isAtOnce: boolean): Promise<void> }[] = [];

afterEach(async () => {
  for (const server of servers.splice(0)) await server.stop(true);
});

type Reply = (request: Request, path: string) => Response | undefined;

/** Starts a server and returns its `host:port`. Requests that `response` does not handle get the manifest. */
function serve(response: Reply, hostname = "127.0.0.1"): string {
  const server = Bun.serve({
    hostname,
    port: 0,
    fetch: (request) => response(request, new URL(request.url).pathname) ?? new Response(manifest),
  });
  servers.push(server);
  return `${hostname}:${server.port}`;
}

const askFor = (host: string, options: RegistryClientOptions = {}) =>
  openRegistryClient(options).client.manifest(parseReference(`${host}/app:1`), "1", signal);

async function refusal(attempt: Promise<unknown>): Promise<ImageError> {
  const error: unknown = await attempt.catch((reason: unknown) => reason);
  if (error instanceof ImageError) return error;
  throw new Error(`no refusal: ${String(error)}`);
}

test.each([403, 404, 405, 500])("a tag is resolved with GET when HEAD returns %i", async (status) => {
  const requests: string[] = [];
  const host = serve(({ method }) => {
    requests.push(method);
    return method === "HEAD" ? new Response(null, { status }) : undefined;
  });
  const found = await openRegistryClient().client.digestOf(parseReference(`${host}/app:1`), signal);
  expect(found).toBe(digest);
  expect(requests).toEqual(["HEAD", "GET"]);
});

test("a Docker-Content-Digest with another algorithm is ignored", async () => {
  const other = `sha512:${Bun.CryptoHasher.hash("sha512", manifest, "hex")}`;
  const host = serve(() => new Response(manifest, { headers: { "docker-content-digest": other } }));
  expect((await askFor(host)).digest).toBe(digest);
});

test("the registry's error message reaches the user, also after all retries", async () => {
  const words = "You have reached your unauthenticated pull rate limit.";
  const body = { errors: [{ code: "TOOMANYREQUESTS", message: words }] };
  const error = await refusal(askFor(serve(() => Response.json(body, { status: 429 }))));
  expect(error.info.code).toBe("rate-limited");
  expect(error.message).toContain(words);
  const response = (type: string) => () =>
    new Response("<b>no</b>\n", { status: 400, headers: { "content-type": type } });
  expect((await refusal(askFor(serve(response("text/html"))))).message).toEndWith("returned HTTP 400");
  expect((await refusal(askFor(serve(response("text/plain"))))).message).toEndWith(
    'returned HTTP 400: "<b>no</b>"',
  );
});

test.each([
  ["a date", (): string => new Date(Date.now() + 3000).toUTCString()],
  ["seconds", (): string => "1"],
])("the client waits for a Retry-After given as %s", async (_name, retryAfter) => {
  const times: number[] = [];
  const host = serve(() => {
    times.push(performance.now());
    return times.length === 1
      ? new Response(null, { status: 429, headers: { "retry-after": retryAfter() } })
      : undefined;
  });
  await askFor(host);
  expect((times[1] ?? 0) - (times[0] ?? 0)).toBeGreaterThan(900);
});

test("a very long Retry-After fails immediately without a retry", async () => {
  let count = 0;
  const host = serve(() => {
    count += 1;
    return new Response(null, { status: 429, headers: { "retry-after": "21600" } });
  });
  expect((await refusal(askFor(host))).message).toEndWith(
    "is rate limiting requests: too many requests (429), retry after 21600 s (tried once)",
  );
  expect(count).toBe(1);
});

test.each([
  [{ token: "", access_token: "right" }],
  [{ token: "right", access_token: "" }],
  [{ token: "right" }],
])("a token response of %p is accepted", async (response) => {
  const host = serve((request, path) => {
    if (path === "/token") return Response.json(response);
    if (request.headers.get("authorization") === "Bearer right") return undefined;
    const challenge = `Bearer realm="http://${host}/token"`;
    return new Response(null, { status: 401, headers: { "www-authenticate": challenge } });
  });
  expect((await askFor(host)).digest).toBe(digest);
});

test("the token server's error message is reported", async () => {
  const host = serve((_request, path) => {
    if (path === "/token")
      return Response.json({ details: "incorrect username or password" }, { status: 401 });
    const challenge = `Bearer realm="http://${host}/token"`;
    return new Response(null, { status: 401, headers: { "www-authenticate": challenge } });
  });
  expect((await refusal(askFor(host))).message).toContain('"incorrect username or password"');
});

test("an identity token does not follow a redirect to another server", async () => {
  const directory = await mkdtemp(join(tmpdir(), "muster-identity-"));
  let isReached = false;
  const other = serve(() => {
    isReached = true;
    return Response.json({ token: "bought" });
  });
  const host = serve((_request, path) => {
    if (path === "/token") return Response.redirect(`http://${other}/token`, 307);
    const challenge = `Bearer realm="http://${host}/token"`;
    return new Response(null, { status: 401, headers: { "www-authenticate": challenge } });
  });
  const credentialsPath = join(directory, "config.json");
  await writeFile(credentialsPath, JSON.stringify({ auths: { [host]: { identitytoken: "secret" } } }));
  try {
    expect((await refusal(askFor(host, { credentialsPath }))).message).toContain("redirects a login to");
    expect(isReached).toBe(false);
  } finally {
    await rm(directory, { recursive: true });
  }
});

/** Starts a registry that demands a login, and records each Authorization header that it or its token server gets. */
function guardedRegistry(scheme: "Basic" | "Bearer", response: Reply = () => undefined) {
  const seen = new Set<string>();
  const host: string = serve((request, path) => {
    const authorization = request.headers.get("authorization");
    if (authorization?.startsWith("Basic ")) seen.add(atob(authorization.slice(6)));
    else if (authorization !== null) seen.add(authorization);
    if (path === "/token")
      return Response.json({ token: `${host} ${new URL(request.url).searchParams.get("scope")}` });
    if (authorization !== null) return response(request, path);
    const challenge = `${scheme} realm="http://${host}/token",scope="repository:moved/app:pull"`;
    return new Response(null, { status: 401, headers: { "www-authenticate": challenge } });
  });
  return { host, seen };
}

const redirectTo = (host: string) => () => Response.redirect(`http://${host}/v2/moved/app/manifests/1`, 307);

async function withLogins(
  logins: Record<string, string>,
  use: (options: RegistryClientOptions) => Promise<void>,
) {
  const directory = await mkdtemp(join(tmpdir(), "muster-logins-"));
  const credentialsPath = join(directory, "config.json");
  const auths = Object.entries(logins).map(([host, login]) => [host, { auth: btoa(login) }]);
  await writeFile(credentialsPath, JSON.stringify({ auths: Object.fromEntries(auths) }));
  await use({ credentialsPath }).finally(() => rm(directory, { recursive: true }));
}

test("a registry behind a redirect gets its own token, and neither login of the first registry", async () => {
  const second = guardedRegistry("Bearer");
  const first = serve(redirectTo(second.host));
  await withLogins({ [first]: "ann:stored" }, async (options) => {
    const { client } = openRegistryClient(options);
    for (const login of [undefined, { user: "ann", password: "of a deployment" }]) {
      const reference = { ...parseReference(`${first}/app:1`), login };
      expect((await client.manifest(reference, "1", signal)).digest).toBe(digest);
    }
  });
  expect([...second.seen]).toEqual([`Bearer ${second.host} repository:moved/app:pull`]);
});

test.each(["Basic", "Bearer"] as const)(
  "two registries with %s each get only their own login",
  async (scheme) => {
    const second = guardedRegistry(scheme);
    const first = guardedRegistry(scheme, redirectTo(second.host));
    await withLogins({ [first.host]: "ann:first", [second.host]: "ann:second" }, async (options) => {
      expect((await askFor(first.host, options)).digest).toBe(digest);
    });
    const token = (host: string, name: string) =>
      scheme === "Basic" ? [] : [`Bearer ${host} repository:${name}:pull`];
    expect([...first.seen]).toEqual(["ann:first", ...token(first.host, "app")]);
    expect([...second.seen]).toEqual(["ann:second", ...token(second.host, "moved/app")]);
  },
);

test("a redirected push does not use the login of the other registry", async () => {
  const second = guardedRegistry("Basic");
  const first = serve(redirectTo(second.host));
  await withLogins({ [first]: "ann:first", [second.host]: "ann:second" }, async (options) => {
    const request = { method: "PUT", path: "manifests/1", actions: "pull,push", signal } as const;
    const { session } = openRegistryClient(options);
    const error = await refusal(session.once(parseReference(`${first}/app:1`), request, async () => {}));
    expect(error.message).toContain(`it gets no login through ${first}`);
  });
  expect([...second.seen]).toEqual([]);
});

test("challenges from ever new origins end in an error", async () => {
  const first = serve(() => redirectTo(guardedRegistry("Bearer").host)());
  expect((await refusal(askFor(first))).info.code).toBe("unauthorized");
});

test("requests to loopback bypass the HTTP proxy", async () => {
  const proxied: string[] = [];
  const proxy = serve((request) => {
    proxied.push(request.url);
    return new Response(null, { status: 502 });
  });
  const host = serve(() => undefined);
  const script = join(import.meta.dir, "../../../../test/integration/print-digest.ts");
  const child = Bun.spawn([process.execPath, script, `${host}/app:1`], {
    env: { ...process.env, HTTP_PROXY: `http://${proxy}`, http_proxy: `http://${proxy}`, NO_PROXY: "" },
    stdio: ["ignore", "pipe", "inherit"],
  });
  expect((await child.stdout.text()).trim()).toBe(digest);
  expect(proxied).toEqual([]);
});

const http = (...plainHttpRegistries: string[]): RegistryHttp =>
  openRegistryClient({ plainHttpRegistries }).http;

test("a plain HTTP exemption matches any spelling of the registry", () => {
  const exempt = http("10.9.9.9:80", "Reg.Example:5030");
  expect(exempt.originOf("10.9.9.9:80")).toBe("http://10.9.9.9");
  expect(exempt.originOf("10.9.9.9")).toBe("https://10.9.9.9");
  expect(exempt.originOf("reg.example:5030")).toBe("http://reg.example:5030");
  expect(exempt.isAllowed(new URL("http://10.9.9.9/v2/"))).toBe(true);
  expect(exempt.isAllowed(new URL("http://reg.example:5030/v2/"))).toBe(true);
  expect(exempt.isAllowed(new URL("http://reg.example/v2/"))).toBe(false);
  expect(isLoopback("LOCALHOST:5000")).toBe(true);
});

test.each([
  ["https://reg.example", "https://auth.example", true],
  ["https://reg.example", "http://127.0.0.1:9", false],
  ["https://reg.example", "http://auth.test", false],
  ["http://reg.test:5000", "http://reg.test:5001", true],
  ["http://reg.test:5000", "http://auth.test", true],
  ["http://reg.test:5000", "http://127.0.0.1:9", false],
  ["http://reg.test:5000", "http://other.test", false],
  ["http://127.0.0.1:5000", "http://localhost:5001", true],
])("registry %s may use the token server %s: %p", (registry, tokenServer, isAllowed) => {
  expect(http("reg.test:5000", "auth.test").mayLogIn(new URL(tokenServer), new URL(registry))).toBe(
    isAllowed,
  );
});

test("the error for an unreachable registry also says why each mirror failed", async () => {
  const withStatus = (status: number): string => serve(() => new Response(null, { status }));
  const [lacking, broken, down, empty] = [withStatus(404), withStatus(400), withStatus(503), withStatus(404)];
  const ports = { client: openRegistryClient().client, log: { info: () => {} } };
  const source = new MirroredSource(ports, { [down]: [lacking, broken], [empty]: [lacking] });
  const pullFrom = (host: string) => refusal(source.manifest(parseReference(`${host}/app:1`), "1", signal));

  const unreachable = await pullFrom(down);
  expect(unreachable.info).toMatchObject({ code: "registry-unreachable", registry: down });
  expect(unreachable.message).toStartWith(
    `the mirror ${lacking} has no ${down}/app:1, the mirror ${broken} failed (`,
  );
  expect(unreachable.message).toContain(`HTTP 400), and the registry ${down} cannot be reached`);
  expect((await pullFrom(empty)).message).toBe(`there is no image ${empty}/app:1`);
});
