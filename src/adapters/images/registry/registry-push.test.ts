/** Tests pushing large blobs to registries with documented upload restrictions. */
import { afterAll, afterEach, beforeAll, expect, test } from "bun:test";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { openRegistryClient } from "../../../../test/integration/registry-client.ts";
import { runSeed } from "../../../../test/rounds.ts";
import { createRng } from "../../../core/rng.ts";
import { sha256 } from "../oci/digest.ts";
import { parseReference } from "../oci/reference.ts";

const mebibyte = 1024 * 1024;
const rng = createRng(runSeed);
const layer = Buffer.from(Array.from({ length: 64 * 1024 }, () => rng.int(256)));
const long = Buffer.concat(Array.from({ length: 20 * 16 }, () => layer));
const config = Buffer.from("{}");
const { signal } = new AbortController();

let directory: string;
let server: ReturnType<typeof Bun.serve> | undefined;

beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), "muster-push-"));
  await Bun.write(join(directory, "long"), long);
  await Bun.write(join(directory, "config"), config);
});
afterEach(() => server?.stop(true));
afterAll(() => rm(directory, { recursive: true }));

interface Received {
  readonly kept: Map<string, string>;
  readonly requests: string[];
}

/** Starts a registry that stores uploads. `refuse` is called before each body and may reject it. */
function startRegistry(
  refuse: (method: string, bytes: number) => Response | undefined,
  headers: Record<string, string> = {},
): Received {
  const received: Received = { kept: new Map(), requests: [] };
  let uploads = 0;
  const pieces = new Map<string, Uint8Array[]>();
  server = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    maxRequestBodySize: 64 * mebibyte,
    fetch: async (request) => {
      const { pathname, searchParams } = new URL(request.url);
      const { method } = request;
      if (method === "HEAD") return new Response(null, { status: 404 });
      const length = Number(request.headers.get("content-length") ?? Number.NaN);
      if (method === "POST") {
        uploads += 1;
        return new Response(null, { status: 202, headers: { ...headers, location: `/upload/${uploads}` } });
      }
      received.requests.push(`${method} ${length}`);
      const refusal = refuse(method, length);
      if (refusal !== undefined) return refusal;
      const body = await request.bytes();
      expect(body.length).toBe(length);
      const all = pieces.get(pathname) ?? [];
      pieces.set(pathname, [...all, body]);
      if (method === "PATCH") return new Response(null, { status: 202, headers: { location: pathname } });
      const digest = searchParams.get("digest") ?? pathname;
      received.kept.set(digest, sha256(Buffer.concat([...all, body])));
      return new Response(null, { status: 201 });
    },
  });
  return received;
}

async function push(): Promise<void> {
  const files = { [sha256(long)]: join(directory, "long"), [sha256(config)]: join(directory, "config") };
  const manifest = {
    config: { mediaType: "", digest: sha256(config), size: config.length },
    layers: [{ mediaType: "", digest: sha256(long), size: long.length }],
  };
  const image = { manifest, manifestBytes: Buffer.from(JSON.stringify(manifest)), files, repositories: {} };
  const destination = parseReference(`127.0.0.1:${server?.port}/app:1`);
  await openRegistryClient().pusher.push(destination, image, signal, () => {});
}

const error = (status: number, message: string): Response =>
  Response.json({ errors: [{ code: "SIZE_INVALID", message, detail: null }] }, { status });

test("a registry that limits the chunk size gets a large blob in one request", async () => {
  const registry = startRegistry((method, bytes) =>
    method === "PATCH" && bytes > 4 * mebibyte ? error(416, "over 4.00MiB") : undefined,
  );
  await push();
  expect(registry.kept.get(sha256(long))).toBe(sha256(long));
  expect(registry.requests).toContain(`PUT ${long.length}`);
});

test("behind a proxy that limits request size, a blob is uploaded in chunks of the registry's minimum length", async () => {
  const refuse = (_method: string, bytes: number) =>
    bytes > 18 * mebibyte ? new Response("too large", { status: 413 }) : undefined;
  const registry = startRegistry(refuse, { "oci-chunk-min-length": String(17 * mebibyte) });
  await push();
  expect(registry.kept.get(sha256(long))).toBe(sha256(long));
  expect(registry.requests).toContain(`PATCH ${17 * mebibyte}`);
});

test("a rejected upload reports the registry's message, sanitized", async () => {
  startRegistry((method) =>
    method === "PUT" ? error(403, "the quota\n of this\u001b[31m project is used up") : undefined,
  );
  const failure: unknown = await push().catch((reason: unknown) => reason);
  expect(String(failure)).toContain(': "the quota of this [31m project is used up"');
});
