import { afterEach, beforeEach, expect, test } from "bun:test";
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { Interrupted } from "../../../../client/failures.ts";
import { defined } from "../../../../model/assert.ts";
import type { CliContext } from "../../../terminal/console.ts";
import { environmentConfig } from "../../agent/up-config.ts";
import { findBinaries, noBinary } from "./binary.ts";
import { parseReleaseUrl, Release, type Downloads } from "./release.ts";

const content = "the binary";
const files = { arm64: { digest: Bun.CryptoHasher.hash("sha256", content, "hex"), size: content.length } };
const quiet = async (): Promise<void> => {};

let respond: (path: string) => Response;
let requests: string[];
let server: Bun.Server<undefined>;
let downloads: Required<Downloads>;
let interrupt: AbortController;
let TMPDIR: string;

beforeEach(() => {
  respond = () => new Response(content);
  requests = [];
  server = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    fetch({ url }) {
      const { pathname } = new URL(url);
      requests.push(pathname);
      return respond(pathname);
    },
  });
  downloads = { url: `${server.url.origin}/v1`, files };
  interrupt = new AbortController();
  TMPDIR = mkdtempSync("/tmp/muster-release-");
});
afterEach(async () => {
  await server.stop(true);
  rmSync(TMPDIR, { recursive: true });
});

function contextWith(env: CliContext["env"] = {}): CliContext {
  const console = { write: quiet, writeError: quiet, async *input() {}, terminal: undefined };
  return { env: { TMPDIR, ...env }, exitCode: 0, console: { ...console, interrupted: interrupt.signal } };
}

/** Returns the downloaded text, and checks that no file remains. */
async function download(stallTimeoutMs?: number): Promise<string> {
  const release = new Release(downloads, { TMPDIR }, interrupt.signal, stallTimeoutMs);
  try {
    return await Bun.file(await defined(release.binary("arm64"), "the binary").open(quiet)).text();
  } finally {
    await release.removeFiles();
    expect(readdirSync(TMPDIR)).toEqual([]);
  }
}

/** Returns a response that sends `text` and never ends. */
const unfinished = (text: string): Response =>
  new Response(new ReadableStream({ start: (stream) => stream.enqueue(Buffer.from(text)) }));

test("a binary is downloaded only when a machine needs it, and only once", async () => {
  {
    await using binaries = await findBinaries([], contextWith(), downloads);
    const { open, digest } = defined(binaries.byPlatform.get("Linux aarch64"), "the binary");
    expect([digest, requests]).toEqual([files.arm64.digest, []]);
    for (const path of await Promise.all([open(quiet), open(quiet)]))
      expect(await Bun.file(path).text()).toBe(content);
    expect(requests).toEqual(["/v1/muster-linux-arm64"]);
  }
  expect(readdirSync(TMPDIR)).toEqual([]);
});

test("the refusal of an architecture without a checksum names the file to download", async () => {
  await using binaries = await findBinaries([], contextWith(), downloads);
  expect(binaries.byPlatform.has("Linux x86_64")).toBe(false);
  expect(noBinary("ssh://n1", "Linux x86_64", binaries).problem.next).toStartWith(
    `download ${downloads.url}/muster-linux-x64,`,
  );
});

test("a build without an address downloads only from MUSTER_RELEASE_URL", async () => {
  await using without = await findBinaries([], contextWith(), { files });
  expect([without.byPlatform.size, without.releaseUrl]).toEqual([0, undefined]);
  await using mirrored = await findBinaries([], contextWith({ MUSTER_RELEASE_URL: server.url.origin }), {
    files,
  });
  expect([mirrored.byPlatform.size, mirrored.releaseUrl]).toEqual([1, server.url.origin]);
});

test("--binary turns the downloads off", async () => {
  await using binaries = await findBinaries(["/bin/sh"], contextWith(), downloads);
  expect([binaries.byPlatform.size, binaries.releaseUrl]).toEqual([1, undefined]);
});

test("MUSTER_RELEASE_URL names a mirror, which may redirect", async () => {
  respond = (path) => (path === "/blob" ? new Response(content) : Response.redirect("/blob"));
  const context = contextWith({ MUSTER_RELEASE_URL: `${server.url.origin}/mirror/` });
  await using binaries = await findBinaries([], context, downloads);
  const path = await defined(binaries.byPlatform.get("Linux aarch64"), "the binary").open(quiet);
  expect(await Bun.file(path).text()).toBe(content);
  expect(requests).toEqual(["/mirror/muster-linux-arm64", "/blob"]);
});

test("a download uses the proxy of http_proxy", async () => {
  await using origin = Bun.serve({ hostname: "127.0.0.1", port: 0, fetch: () => new Response("direct") });
  const script = `import { Release } from "./release.ts";
    const release = new Release(JSON.parse(process.argv[1]), process.env, new AbortController().signal);
    await release.binary("arm64").open(() => {}).finally(() => release.removeFiles());`;
  const child = Bun.spawn(
    [process.execPath, "-e", script, JSON.stringify({ url: origin.url.origin, files })],
    {
      cwd: import.meta.dir,
      env: { TMPDIR, PATH: process.env["PATH"], http_proxy: server.url.origin },
    },
  );
  expect([await child.exited, requests]).toEqual([0, ["/muster-linux-arm64"]]);
});

test.each<[string, () => Response]>([
  ["the status 404", () => new Response(content, { status: 404 })],
  ["sent 3 bytes instead of 10", () => new Response("the")],
  ["SHA-256 is not that of this release", () => new Response(content.toUpperCase())],
  ["larger than the expected 10 bytes", () => unfinished(`${content}!`)],
])('a wrong download fails with "%s"', async (message, response) => {
  respond = response;
  await expect(download()).rejects.toThrow(message);
});

test("a stalled download fails", async () => {
  respond = () => unfinished("the");
  await expect(download(50)).rejects.toThrow("no data arrived for 0.05 s");
});

test("Ctrl-C ends a download", async () => {
  respond = () => {
    interrupt.abort();
    return unfinished("the");
  };
  await expect(download()).rejects.toBeInstanceOf(Interrupted);
});

test.each([
  "files.test",
  "ftp://files.test",
  "https://ann:secret@files.test",
  "https://files.test/a?secret",
  "https://files.test/a'b",
  "https://files.test/#{a}",
  "https://files.test:port",
])("%s is refused as a release's address, and not printed", (text) => {
  expect(() => parseReleaseUrl(text)).toThrow(/^MUSTER_RELEASE_URL must be (?!.*files\.test)/);
});

test("the variables of the install script do not keep an agent from starting", () => {
  const env = { MUSTER_RELEASE_URL: downloads.url, MUSTER_INSTALL_DIR: TMPDIR };
  expect(environmentConfig(env)).toEqual(environmentConfig({}));
});
