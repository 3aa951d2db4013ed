/**
 * Tests of Docker's stored logins against a registry on loopback: passwords, identity tokens, and credential
 * helpers that return either.
 */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { ImageError } from "../../src/ports/image-store.ts";
import { openOciStore } from "./oci-store-harness.ts";
import { type ImageServer, serveImage, startImageServer } from "./served-image.ts";

const isSkipped = process.getuid?.() !== 0 && process.env["CI"] !== "true";
if (isSkipped) console.log("skipped: unpacking needs root");

const { signal } = new AbortController();
const image = serveImage([[{ path: "file", data: "content" }]]);
const path = process.env["PATH"] ?? "";

let directory: string;
let server: ImageServer;
/** The Authorization header that the registry expects, and the challenge that it sends. */
let wanted: string | null;
let challenge: string;
/** The token requests received. */
let tokenRequests: {
  readonly authorization: string | null;
  readonly form: Readonly<Record<string, string>>;
}[];

beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), "muster-logins-"));
  process.env["PATH"] = `${directory}:${path}`;
  wanted = `Basic ${btoa("joe:pass:word")}`;
  challenge = 'Basic realm="here"';
  tokenRequests = [];
  server = startImageServer(image, async (asked, request) => {
    const authorization = request.headers.get("authorization");
    if (asked === "/token") {
      const fields = request.method === "POST" ? new URLSearchParams(await request.text()) : [];
      tokenRequests.push({ authorization, form: Object.fromEntries(fields) });
      return Response.json({ access_token: "bought" });
    }
    if (authorization === wanted) return honest(asked);
    return new Response("", { status: 401, headers: { "www-authenticate": challenge } });
  });
});
afterEach(async () => {
  process.env["PATH"] = path;
  await server.stop();
  await rm(directory, { recursive: true, force: true });
});

function honest(asked: string): Response {
  if (asked.includes("/manifests/")) return new Response(image.manifest);
  const blob = image.blobs.get(asked.replace(/^.*\//, ""));
  return blob === undefined ? new Response("", { status: 404 }) : new Response(new Uint8Array(blob));
}

/** Pulls with this config.json. Returns the error message, or undefined on success. */
async function pull(config: object): Promise<string | undefined> {
  const credentialsPath = join(directory, "config.json");
  await writeFile(credentialsPath, JSON.stringify(config));
  const { store, dispose } = await openOciStore({ credentialsPath, attemptsMax: 1 });
  try {
    await store.ensure(`${server.host}/app:1`, { signal });
    return undefined;
  } catch (error) {
    if (!(error instanceof ImageError)) throw error;
    expect(error.info.code).toBe("unauthorized");
    return error.message;
  } finally {
    await dispose();
  }
}

/** Writes a credential helper that records its requests. */
async function writeHelper(name: string, output: string, status = 0): Promise<void> {
  const script = `#!/bin/sh\nprintf '%s ' "$1" >> '${directory}/asked'\ncat >> '${directory}/asked'\ncat <<'END'\n${output}\nEND\nexit ${status}\n`;
  await writeFile(join(directory, `docker-credential-${name}`), script, { mode: 0o755 });
}

test.skipIf(isSkipped)("a password with a colon works, encoded or plain", async () => {
  expect(await pull({ auths: { [server.host]: { auth: btoa("joe:pass:word") } } })).toBeUndefined();
  const plain = { username: "joe", password: "pass:word" };
  expect(await pull({ auths: { [`https://${server.host}/`]: plain } })).toBeUndefined();
});

test.skipIf(isSkipped)("a credential helper is queried for its registry", async () => {
  await writeHelper("own", JSON.stringify({ ServerURL: server.host, Username: "joe", Secret: "pass:word" }));
  expect(await pull({ credsStore: "none", credHelpers: { [server.host]: "own" } })).toBeUndefined();
  expect(await readFile(join(directory, "asked"), "utf8")).toBe(`get ${server.host}`);
  expect(await pull({ credsStore: "own" })).toBeUndefined();
});

test.skipIf(isSkipped)(
  "an identity token is exchanged for access tokens, whether from a helper or the file",
  async () => {
    wanted = "Bearer bought";
    challenge = `Basic realm="here", Bearer realm="http://${server.host}/token",service="reg.test"`;
    await writeHelper("tokens", JSON.stringify({ Username: "<token>", Secret: "identity" }));
    expect(await pull({ credsStore: "tokens" })).toBeUndefined();
    const entry = { auth: btoa("00000000:"), identitytoken: "identity" };
    expect(await pull({ auths: { [server.host]: entry } })).toBeUndefined();
    const form = {
      grant_type: "refresh_token",
      client_id: "muster",
      service: "reg.test",
      scope: "repository:app:pull",
      refresh_token: "identity",
    };
    expect(tokenRequests).toEqual([
      { authorization: null, form },
      { authorization: null, form },
    ]);
  },
);

test.skipIf(isSkipped)("a failed login is reported without its secret", async () => {
  const auths = { [server.host]: { auth: btoa("joe:wrong") } };
  const refused = await pull({ auths });
  expect(refused).toContain("the stored login was refused");
  expect(refused).not.toContain("wrong");
  expect(await pull({})).toContain(`docker login ${server.host}`);
  expect(await pull({ credsStore: "absent" })).toContain("docker-credential-absent");
  expect(await pull({ credsStore: "../bin/sh" })).toContain("not a valid credential helper name");
  await writeHelper("locked", "the keyring is locked", 1);
  expect(await pull({ credsStore: "locked" })).toContain("the keyring is locked");
  await writeHelper("odd", "no JSON, but a secret");
  expect(await pull({ credsStore: "odd" })).not.toContain("a secret");
  // The registry accepts only known users, but issues a token to anyone.
  challenge = `Bearer realm="http://${server.host}/token"`;
  expect(await pull({})).toContain(`docker login ${server.host}`);
});

test.skipIf(isSkipped)("the file is the fallback when a helper has no credentials", async () => {
  await writeHelper("empty", "credentials not found in native keychain", 1);
  const auths = { [server.host]: { auth: btoa("joe:pass:word") } };
  expect(await pull({ credsStore: "empty", auths })).toBeUndefined();
  expect(await pull({ credsStore: "absent", auths })).toBeUndefined();
  expect(await pull({ credsStore: "empty" })).toContain("docker login");
});

test.skipIf(isSkipped)(
  "a deployment's login and the image that it pulled serve only its namespace",
  async () => {
    const { store, reopen, dispose } = await openOciStore({ attemptsMax: 1 });
    const reference = `${server.host}/app:1`;
    const as = (namespace: string, ...passwords: readonly string[]) => ({
      signal,
      access: {
        namespace,
        logins: passwords.map((password) => ({ registry: server.host, user: "joe", password })),
      },
    });
    const denied = { info: { code: "unauthorized" } };
    try {
      const [own, concurrent] = await Promise.all([
        store.ensure(reference, as("shop", "expired", "pass:word")),
        store.ensure(reference, as("blog")).catch((error: unknown) => error),
      ]);
      expect([own, concurrent]).toMatchObject([{ namespaces: ["shop"] }, denied]);
      for (const options of [as("blog"), as("blog", "wrong"), { ...as("blog"), digest: own.digest }])
        await expect(store.ensure(reference, options)).rejects.toMatchObject(denied);
      expect(await store.digestOf(reference, signal, as("shop", "pass:word").access)).toBe(own.digest);
      await expect(store.digestOf(reference, signal)).rejects.toMatchObject(denied);
      await expect(store.summaryOf(reference, signal, ["blog"])).rejects.toMatchObject(denied);
      expect(await store.summaryOf(reference, signal, ["sh*"])).toEqual(
        await store.summaryOf(reference, signal),
      );
      await expect(reopen().ensure(reference, { ...as("blog"), pull: "never" })).rejects.toMatchObject({
        info: { code: "not-here" },
      });
      await store.ensure(reference, as("blog", "pass:word"));
      expect((await store.ensure(reference, as("shop"))).namespaces).toEqual(["shop", "blog"]);
      wanted = null;
      expect((await store.ensure(reference, as("wiki"))).namespaces).toBeUndefined();
    } finally {
      await dispose();
    }
  },
);
