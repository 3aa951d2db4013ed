/**
 * Tests of the real image store on a small filesystem that fills up, and with an agent that is killed during
 * a pull.
 */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { existsSync } from "node:fs";
import { mkdir, mkdtemp, readdir, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { OciImageStoreOptions } from "../../src/adapters/images/oci/oci-image-store.ts";
import { createRng } from "../../src/core/rng.ts";
import { ImageError } from "../../src/ports/image-store.ts";
import { rounds, runSeed } from "../rounds.ts";
import { openOciStore, type OciStoreHarness } from "./oci-store-harness.ts";
import { run } from "./registry.ts";
import { type ImageServer, type ServedImage, serveImage, startImageServer } from "./served-image.ts";

const isSkipped = process.getuid?.() !== 0 && process.env["CI"] !== "true";
if (isSkipped) console.log("skipped: mounting and unpacking need root");

const { signal } = new AbortController();
const megabyte = 1_000_000;
const noise = (bytes: number): Buffer => {
  const data = Buffer.alloc(bytes);
  for (let at = 0; at < bytes; at += 65_536) crypto.getRandomValues(data.subarray(at, at + 65_536));
  return data;
};

/** Asserts that every listed layer exists and that nothing is left in staging. */
async function expectConsistent({ root, store }: OciStoreHarness): Promise<void> {
  for (const { layers } of await store.list())
    for (const layer of layers) expect(existsSync(layer)).toBe(true);
  expect(await readdir(join(root, "staging"))).toEqual([]);
}

describe.skipIf(isSkipped)("a full disk", () => {
  let disk: string;
  let harness: OciStoreHarness;
  const servers: ImageServer[] = [];

  beforeEach(async () => {
    disk = await mkdtemp(join(tmpdir(), "muster-disk-"));
    await run("mount", "-t", "tmpfs", "-o", "size=20m,mode=700", "none", disk);
  });
  afterEach(async () => {
    for (const server of servers.splice(0)) await server.stop();
    await harness.dispose();
    await run("umount", disk);
    await rm(disk, { recursive: true });
  });

  async function open(options: Partial<OciImageStoreOptions> = {}): Promise<OciStoreHarness> {
    harness = await openOciStore({ root: join(disk, "images"), attemptsMax: 2, ...options });
    return harness;
  }

  function serve(image: ServedImage, onLayer: () => Promise<void> = async () => {}): string {
    const server = startImageServer(image, (path) => {
      if (!image.layerDigests.some((digest) => path.endsWith(digest))) return undefined;
      const blob = image.blobs.get(path.slice(path.lastIndexOf("/") + 1)) ?? new Uint8Array(0);
      return onLayer().then(() => new Response(new Uint8Array(blob)));
    });
    servers.push(server);
    return `${server.host}/app:1`;
  }

  const imageOf = (bytes: number): ServedImage => serveImage([[{ path: "noise", data: noise(bytes) }]]);
  const filler = (): string => join(disk, "filler");

  async function expectFull(reference: string): Promise<ImageError> {
    const error: unknown = await harness.store
      .ensure(reference, { signal })
      .catch((reason: unknown) => reason);
    if (!(error instanceof ImageError)) throw new Error(`no ImageError: ${String(error)}`);
    expect(error.info).toMatchObject({ code: "disk-full" });
    return error;
  }

  test("above the high watermark, a pull fails after fetching only the manifest", async () => {
    await open({ diskHighPercent: 50, diskLowPercent: 40 });
    const kept = await harness.store.ensure(serve(imageOf(megabyte)), { signal });
    harness.store.protect(() => ({ references: [kept.reference], digests: [] }));
    await writeFile(filler(), Buffer.alloc(6 * megabyte));
    const reference = serve(imageOf(3 * megabyte));
    const error = await expectFull(reference);
    expect(error.message).toMatch(
      /is \d+ % full and at least \d MB more are needed; images may fill it to 50 %/,
    );
    expect(servers.at(-1)?.requests).toHaveLength(1);
    expect(await harness.store.find(kept.reference)).toEqual(kept);
    await rm(filler());
    expect((await harness.store.ensure(reference, { signal })).layers).toHaveLength(1);
    await expectConsistent(harness);
  });

  test("a prune frees space on a disk that has no room for a new index", async () => {
    await open({});
    const { reference } = await harness.store.ensure(serve(imageOf(megabyte)), { signal });
    expect(await writeFile(filler(), Buffer.alloc(64 * megabyte)).catch(String)).toContain("ENOSPC");
    expect((await harness.store.prune({ all: true })).images).toEqual([reference]);
    await expectConsistent(harness);
  });

  test("unused images are evicted oldest first, and only as many as needed", async () => {
    await open({ diskHighPercent: 70, diskLowPercent: 65 });
    const references = [1, 2, 3, 4].map(() => serve(imageOf(2 * megabyte)));
    const [oldest = "", used = "", ...others] = references.slice(0, 3);
    harness.store.protect(() => ({ references: [used], digests: [] }));
    for (const reference of references.slice(0, 3)) await harness.store.ensure(reference, { signal });
    await harness.store.ensure(references.at(-1) ?? "", { signal });
    expect(await harness.store.find(oldest)).toBeUndefined();
    for (const reference of [used, ...others]) expect(await harness.store.find(reference)).toBeDefined();
    await expectConsistent(harness);
  });

  test("a standby copy stays below the low watermark, and gives way to other data above the high one", async () => {
    let areLogsDropped = false;
    const dropLogs = async () => (areLogsDropped = true);
    harness = await openOciStore(
      { root: join(disk, "images"), diskHighPercent: 70, diskLowPercent: 50 },
      { dropLogs },
    );
    const { store } = harness;
    const [unused, running, standby, large] = [2, 1, 2, 3].map((size) => {
      const image = imageOf(size * megabyte);
      return `${serve(image)}@${image.digest}`;
    });
    store.protect(() => ({ references: [running ?? ""], digests: [], kept: [standby ?? ""] }));
    const copy = (reference = "") => store.ensure(reference, { signal, isStandby: true });
    const stored = () =>
      Promise.all([unused, running, standby].map(async (one) => !!(await store.find(one ?? ""))));
    await store.ensure(unused ?? "", { signal });
    await copy(running);
    await writeFile(filler(), Buffer.alloc(8 * megabyte));
    expect([await copy(standby).catch(() => "refused"), await stored()]).toEqual([
      "refused",
      [true, true, false],
    ]);
    await writeFile(filler(), Buffer.alloc(2 * megabyte));
    await copy(standby);
    expect(await copy(large).catch(String)).toContain("standby copies may fill it to 50 %");
    expect([await store.evictStandby(), await stored(), areLogsDropped]).toEqual([
      true,
      [false, true, true],
      false,
    ]);
    await writeFile(filler(), Buffer.alloc(13 * megabyte));
    await store.evictStandby();
    expect(await stored()).toEqual([false, true, false]);
    await expectConsistent(harness);
  });

  test.each([
    ["the estimate", () => noise(4 * megabyte)],
    ["unpacking", () => Buffer.alloc(10 * megabyte)],
  ])("if %s shows that space is short, old logs are dropped and unused images stay", async (_when, data) => {
    const dropLogs = () =>
      rm(filler()).then(
        () => true,
        () => false,
      );
    harness = await openOciStore({ root: join(disk, "images") }, { dropLogs });
    const unused = await harness.store.ensure(serve(imageOf(megabyte)), { signal });
    await writeFile(filler(), Buffer.alloc(12 * megabyte));
    await harness.store.ensure(serve(serveImage([[{ path: "data", data: data() }]])), { signal });
    expect(existsSync(filler())).toBe(false);
    expect(await harness.store.find(unused.reference)).toBeDefined();
  });

  test("a disk that fills during a download keeps no partial layer, and the pull succeeds once space is freed", async () => {
    await open({ diskHighPercent: 100, diskLowPercent: 100 });
    const kept = await harness.store.ensure(serve(imageOf(megabyte)), { signal });
    let isFilling = true;
    const reference = serve(imageOf(3 * megabyte), async () => {
      if (isFilling) await fill(filler());
    });
    await expectFull(reference);
    expect(await harness.store.list()).toMatchObject([{ reference: kept.reference }]);
    await expectConsistent(harness);
    isFilling = false;
    await rm(filler());
    expect((await harness.store.ensure(reference, { signal })).layers).toHaveLength(1);
  });

  test("a disk that fills during unpacking keeps no partial layer", async () => {
    await open({ diskHighPercent: 100, diskLowPercent: 100 });
    const reference = serve(serveImage([[{ path: "zeros", data: Buffer.alloc(30 * megabyte) }]]));
    await expectFull(reference);
    await expectConsistent(harness);
    expect(await readdir(join(harness.root, "layers"))).toEqual([]);
    const small = serve(imageOf(megabyte));
    expect((await harness.store.ensure(small, { signal })).layers).toHaveLength(1);
  });

  test("a disk that fills while an archive is decompressed fails the load cleanly", async () => {
    await open();
    const elsewhere = await mkdtemp(join(tmpdir(), "muster-archive-"));
    try {
      const path = join(elsewhere, "image.tar.gz");
      await writeFile(path, Bun.gzipSync(new Uint8Array(30 * megabyte)));
      const error: unknown = await harness.store.load(path, { signal }).catch((reason: unknown) => reason);
      expect(error).toMatchObject({ info: { code: "disk-full" } });
      await expectConsistent(harness);
    } finally {
      await rm(elsewhere, { recursive: true });
    }
  });

  test("an image is not recorded if the index cannot be written, also after an agent restart", async () => {
    await open({ diskHighPercent: 100, diskLowPercent: 100 });
    const image = imageOf(megabyte);
    const reference = serve(image);
    const { layers } = await harness.store.ensure(reference, { signal });
    await fill(filler());
    // All data is present. Only the new name has to be written to the index.
    const other = reference.replace("/app", "/other");
    await expectFull(other);
    expect(await harness.store.find(other)).toBeUndefined();
    const next = harness.reopen();
    expect(await next.find(reference)).toMatchObject({ layers });
    expect(await next.find(other)).toBeUndefined();
    await rm(filler());
    expect((await next.ensure(other, { signal })).layers).toEqual(layers);
  });
});

/** Fills all free space. */
async function fill(path: string): Promise<void> {
  await run("dd", "if=/dev/zero", `of=${path}`, "bs=4k", "status=none").catch(() => "");
}

describe.skipIf(isSkipped)("an agent killed during a pull", () => {
  test("leaves only complete images, and the next agent can finish the pull", async () => {
    const layers = Array.from({ length: 6 }, (_, at) => [{ path: `file-${at}`, data: noise(400_000) }]);
    const image = serveImage(layers);
    let onRequest = (): void => {};
    const server = startImageServer(image, () => void onRequest());
    const directory = await mkdtemp(join(tmpdir(), "muster-killed-"));
    const root = join(directory, "images");
    const harness = await openOciStore({ root });
    try {
      await mkdir(root);
      let pulled = 0;
      const rng = createRng(runSeed);
      const count = rounds(4, 12);
      for (let round = 0; round < count; round += 1) {
        const reference = `${server.host}/app:${round}`;
        const script = join(import.meta.dir, "pull-child.ts");
        const child = Bun.spawn([process.execPath, script, root, reference], { stdout: "pipe" });
        // Over nine rounds, the kill follows each request of a pull, and the end of the pull.
        const asked = server.requests.length + 1 + ((round * 7) % 9);
        const reached = Promise.withResolvers<void>();
        onRequest = () => void (server.requests.length >= asked && reached.resolve());
        await Promise.race([reached.promise, child.exited]);
        // The fault strikes at a random moment after that request, except in the first round.
        if (round > 0) await Bun.sleep(rng.int(20));
        child.kill("SIGKILL");
        await child.exited;
        const store = harness.reopen();
        if ((await store.find(reference)) !== undefined) pulled += 1;
        await expectConsistent({ ...harness, store });
        const blobs = join(root, "blobs/sha256");
        for (const name of await readdir(blobs))
          expect(Bun.CryptoHasher.hash("sha256", await Bun.file(join(blobs, name)).bytes(), "hex")).toBe(
            name,
          );
        // Every second round starts from an empty store.
        if (round % 2 === 1) await store.prune({ all: true });
      }
      expect(pulled).toBeLessThan(count);
      const store = harness.reopen();
      const whole = await store.ensure(`${server.host}/app:last`, { signal });
      expect(whole.layers).toHaveLength(6);
      await store.prune({ all: true });
      expect(await readdir(join(root, "layers"))).toEqual([]);
    } finally {
      await server.stop();
      await harness.dispose();
      await rm(directory, { recursive: true, force: true });
    }
  });
});
