/**
 * Contract tests for every image store. An adapter's test file only passes a setup function to
 * `runImageStoreSuite`.
 */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Image, ImageConfig, PullProgress } from "../../src/model/images/image.ts";
import type { PullPolicy } from "../../src/model/deployment/spec.ts";
import { ImageError, type ImageExchange, type ImageStore } from "../../src/ports/image-store.ts";

export interface ImageStoreHarness {
  readonly store: ImageStore & ImageExchange;
  /**
   * Publishes an image with at least one layer to the store's registry, and returns its tagged reference.
   * Publishing the same name again moves the tag.
   */
  publish(name: string, config: ImageConfig & { readonly exposedPorts?: readonly string[] }): Promise<string>;
  /** Returns a valid reference to an image that does not exist. */
  missingReference(): string;
  /** Makes the registry unavailable, so that all pulls fail. */
  disconnectRegistry(): Promise<void>;
  /**
   * Simulates an agent restart after a crash: opens a new store over the same data. The old store must not be
   * used afterwards.
   */
  reopen(): Promise<ImageStore & ImageExchange>;
  /** Removes everything that the test created. */
  dispose(): Promise<void>;
}

const config: ImageConfig = {
  entrypoint: ["/bin/sh"],
  command: ["-c", "sleep 1000"],
  env: ["PATH=/bin", "MODE=suite"],
  workingDirectory: "/srv",
  user: "1000:1000",
  stopSignal: "SIGTERM",
  volumes: ["/var/lib/suite"],
};

export function runImageStoreSuite(name: string, setup: () => Promise<ImageStoreHarness>): void {
  describe(`image store contract: ${name}`, () => {
    let harness: ImageStoreHarness;
    let store: ImageStore & ImageExchange;

    beforeEach(async () => {
      harness = await setup();
      store = harness.store;
    });
    afterEach(async () => {
      await harness.dispose();
    });

    const ensure = (reference: string, signal: AbortSignal = new AbortController().signal) =>
      store.ensure(reference, { signal });

    const ensureBy = (reference: string, pull: PullPolicy): Promise<Image> =>
      store.ensure(reference, { signal: new AbortController().signal, pull });

    test("a new store is empty", async () => {
      const reference = await harness.publish("suite/first", config);
      expect(await store.list()).toEqual([]);
      expect(await store.find(reference)).toBeUndefined();
    });

    test("an image is pulled once and then found locally", async () => {
      const reference = await harness.publish("suite/app", config);
      const image = await ensure(reference);
      expect(image.reference).toBe(reference);
      expect(image.digest).toMatch(/^sha256:[0-9a-f]{64}$/);
      expect(image.layers.length).toBeGreaterThan(0);
      for (const layer of image.layers) expect(layer).toStartWith("/");
      expect(image.config).toEqual(config);
      expect(image.sizeBytes).toBeGreaterThan(0);
      expect(await store.find(reference)).toEqual(image);
      expect(await store.list()).toEqual([expect.objectContaining({ ...image })]);
      await harness.disconnectRegistry();
      expect(await ensure(reference)).toEqual(image);
    });

    test("a copy from nodes contacts no registry, and moves the tag only on request", async () => {
      const reference = await harness.publish("suite/copied", config);
      const { signal } = new AbortController();
      const digest = await store.digestOf(reference, signal);
      const copy = (isTagged: boolean) =>
        store.ensure(reference, { signal, digest, from: { nodes: [], isTagged } });
      expect(await copy(true).catch((error: unknown) => error)).toBeInstanceOf(ImageError);
      const first = await ensure(reference);
      await harness.publish("suite/copied", { ...config, user: "7" });
      const second = await ensureBy(reference, "always");
      expect(await copy(false)).toEqual(first);
      expect(await store.find(reference)).toEqual(second);
      await copy(true);
      expect(await store.find(reference)).toEqual(first);
    });

    test("several images can be pulled concurrently", async () => {
      const references = await Promise.all(
        ["suite/a", "suite/b", "suite/c"].map((n) => harness.publish(n, config)),
      );
      const images = await Promise.all(
        references.flatMap((reference) => [ensure(reference), ensure(reference)]),
      );
      expect(new Set(images.map((image) => image.reference)).size).toBe(3);
      expect(images[0]).toEqual(images[1]);
      expect((await store.list()).length).toBe(3);
    });

    test("pulling a missing image fails with not-found and stores nothing", async () => {
      const reference = harness.missingReference();
      const error = await rejection(ensure(reference));
      expect(error.info).toMatchObject({ code: "not-found", reference });
      expect(error.message).toContain(reference);
      expect(await store.list()).toEqual([]);
    });

    test("a malformed reference is rejected", async () => {
      for (const reference of ["", "UPPER CASE", "name:", "a@sha256:beef"]) {
        const error = await rejection(ensure(reference));
        expect(error.info).toMatchObject({ code: "bad-reference", reference });
      }
    });

    test("an aborted pull rejects, and can be tried again", async () => {
      const reference = await harness.publish("suite/aborted", config);
      const abort = new AbortController();
      abort.abort();
      await rejection(ensure(reference, abort.signal));
      expect((await ensure(reference)).reference).toBe(reference);
    });

    test("aborting a shared pull does not affect other callers", async () => {
      const reference = await harness.publish("suite/shared", config);
      const abort = new AbortController();
      const impatient = ensure(reference, abort.signal).catch((error: unknown) => error);
      const patient = ensure(reference);
      abort.abort();
      expect((await patient).reference).toBe(reference);
      await impatient;
    });

    test("progress never decreases or exceeds the total", async () => {
      const reference = await harness.publish("suite/progress", config);
      const seen: PullProgress[] = [];
      await store.ensure(reference, {
        signal: new AbortController().signal,
        onProgress: (progress) => seen.push(progress),
      });
      let before = 0;
      for (const progress of seen) {
        expect(progress.bytes).toBeGreaterThanOrEqual(before);
        expect(progress.bytes).toBeLessThanOrEqual(progress.bytesTotal);
        expect(progress.layersDone).toBeLessThanOrEqual(progress.layersTotal);
        before = progress.bytes;
      }
    });

    test("pull policy never: local images are found, and nothing is pulled", async () => {
      const reference = await harness.publish("suite/never", config);
      const error = await rejection(ensureBy(reference, "never"));
      expect(error.info).toEqual({ code: "not-here", reference });
      const image = await ensure(reference);
      expect(await ensureBy(reference, "never")).toEqual(image);
    });

    test("a tagged image is found by its digest, and is kept while that digest is in use", async () => {
      const reference = await harness.publish("suite/pinned", config);
      const { digest } = await ensure(reference);
      await harness.disconnectRegistry();
      const pinned = `${reference.replace(/:[^:/]+$/, "")}@${digest}`;
      for (const name of [pinned, `${reference}@${digest}`]) {
        expect(await store.find(name)).toMatchObject({ reference: name, digest });
        for (const pull of ["never", "missing", "always"] as const)
          expect(await ensureBy(name, pull)).toMatchObject({ reference: name, digest });
        store.protect(() => ({ references: [name], digests: [] }));
        expect((await rejection(store.remove(reference))).info.code).toBe("in-use");
        expect((await store.prune({ all: true })).images).toEqual([]);
      }
      expect(await store.find(pinned.replace("suite/pinned", "suite/other"))).toBeUndefined();
      expect(await store.find(pinned.replace(/.{8}$/, "00000000"))).toBeUndefined();
    });

    test("pull policy always: a moved tag is pulled again, and the old image stays under its digest", async () => {
      const reference = await harness.publish("suite/moving", config);
      const first = await ensure(reference);
      expect(await ensureBy(reference, "always")).toEqual(first);
      expect(await store.list()).toHaveLength(1);
      await harness.publish("suite/moving", { ...config, user: "moved" });
      expect(await ensure(reference)).toEqual(first);
      const second = await ensureBy(reference, "always");
      expect(second.config.user).toBe("moved");
      expect(await store.find(reference)).toEqual(second);
      const replaced = (await store.list()).find((image) => image.isReplaced);
      expect(replaced).toMatchObject({ digest: first.digest, layers: first.layers });
      expect((await store.find(replaced?.reference ?? ""))?.digest).toBe(first.digest);
      await harness.disconnectRegistry();
      await rejection(ensureBy(reference, "always"));
      expect(await ensure(reference)).toEqual(second);
    });

    test("a pinned digest finds its image after the tag moves, and does not take the tag from another image", async () => {
      const reference = await harness.publish("suite/pin", config);
      const digest = await store.digestOf(reference, signal);
      expect(await store.list()).toEqual([]);
      const first = await store.ensure(reference, { signal, digest });
      expect(await store.find(reference)).toEqual(first);
      expect(await store.pinOf(reference, first.digest)).toEqual({
        image: reference,
        digest,
        origin: "registry",
      });
      await store.remove(reference);
      expect(await store.pinOf(reference, first.digest)).toBeUndefined();
      await harness.publish("suite/pin", { ...config, user: "moved" });
      expect(await store.digestOf(reference, signal)).not.toBe(digest);
      const second = await ensure(reference);
      expect(await store.ensure(reference, { signal, digest })).toEqual(first);
      expect(await store.find(reference)).toEqual(second);
      await harness.disconnectRegistry();
      expect(await store.ensure(reference, { signal, digest, pull: "always" })).toEqual(first);
      store.protect(() => ({ references: [reference], digests: [], kept: [`${reference}@${digest}`] }));
      expect((await store.prune({ all: true })).images).toEqual([]);
      store.protect(() => ({ references: [reference], digests: [] }));
      expect((await store.prune({ all: false })).images).toHaveLength(1);
    });

    test("exposed ports and volumes are read from the registry without a pull, or from the local image", async () => {
      const { signal } = new AbortController();
      const reference = await harness.publish("suite/ports", {
        ...config,
        exposedPorts: ["8080/tcp"],
        volumes: ["var//a/../data/"],
      });
      const summary = { exposedPorts: ["8080/tcp"], volumes: ["/var/data"] };
      expect(await store.summaryOf(reference, signal)).toEqual(summary);
      expect(await store.list()).toEqual([]);
      const missing = await rejection(store.summaryOf(harness.missingReference(), signal));
      expect(missing.info.code).toBe("not-found");
      await ensure(reference);
      await harness.disconnectRegistry();
      expect(await store.summaryOf(reference, signal)).toEqual(summary);
    });

    test("inspect returns the details of an image", async () => {
      const reference = await harness.publish("suite/details", config);
      const image = await ensure(reference);
      const details = await store.inspect(reference);
      expect(details).toMatchObject({ ...image, isInUse: false, isReplaced: false });
      expect(details.platform).toContain("/");
      expect(details.layerDetails.length).toBeGreaterThan(0);
      const missing = await rejection(store.inspect(harness.missingReference()));
      expect(missing.info.code).toBe("not-here");
    });

    test("a removed image is gone, and can be pulled again", async () => {
      const reference = await harness.publish("suite/removed", config);
      const image = await ensure(reference);
      const report = await store.remove(reference);
      expect(report.images).toEqual([reference]);
      expect(await store.find(reference)).toBeUndefined();
      expect(await store.list()).toEqual([]);
      expect((await rejection(store.remove(reference))).info).toEqual({ code: "not-here", reference });
      expect(await ensure(reference)).toEqual(image);
    });

    test("an image in use by name is not removed", async () => {
      const [used, unused] = [
        await harness.publish("suite/used", config),
        await harness.publish("suite/unused", { ...config, user: "other" }),
      ];
      const image = await ensure(used);
      await ensure(unused);
      store.protect(() => ({ references: [used, "no reference at all"], digests: [] }));
      expect((await rejection(store.remove(used))).info).toEqual({ code: "in-use", reference: used });
      expect((await store.list()).filter(({ isInUse }) => isInUse)).toHaveLength(1);
      expect((await store.prune({ all: true })).images).toEqual([unused]);
      expect(await ensure(used)).toEqual(image);
      expect((await store.list()).map(({ reference }) => reference)).toEqual([used]);
    });

    test("an image in use by digest is kept when its tag moves", async () => {
      const reference = await harness.publish("suite/running", config);
      const running = await ensure(reference);
      await harness.publish("suite/running", { ...config, user: "next" });
      await ensureBy(reference, "always");
      store.protect(() => ({ references: [reference], digests: [running.digest] }));
      expect((await store.prune({ all: false })).images).toEqual([]);
      expect(await store.list()).toHaveLength(2);
      store.protect(() => ({ references: [reference], digests: [] }));
      expect((await store.prune({ all: false })).images).toHaveLength(1);
      expect((await store.list()).map((image) => image.isReplaced)).toEqual([false]);
    });

    const { signal } = new AbortController();

    /** Saves the image to a file, removes it from the store, and passes the file to `use`. */
    async function archived(reference: string, use: (path: string) => Promise<void>): Promise<void> {
      const directory = await mkdtemp(join(tmpdir(), "muster-saved-"));
      try {
        const path = join(directory, "image.tar");
        const pieces = await Array.fromAsync(store.save([reference], { signal }));
        await Bun.write(path, Buffer.concat(pieces));
        await store.remove(reference);
        await use(path);
      } finally {
        await rm(directory, { recursive: true });
      }
    }

    test("a saved image can be loaded without the registry", async () => {
      const reference = await harness.publish("suite/saved", config);
      const image = await ensure(reference);
      await harness.disconnectRegistry();
      await archived(reference, async (path) => {
        const [loaded] = await store.load(path, { signal });
        expect(loaded).toMatchObject({ digest: image.digest, config: image.config, layers: image.layers });
        expect(await ensureBy(reference, "never")).toEqual(image);
        expect(await store.pinOf(reference, image.digest)).toMatchObject({ origin: "node" });
      });
    });

    test("an image can be loaded under another name", async () => {
      const reference = await harness.publish("suite/named", config);
      const { digest } = await ensure(reference);
      await archived(reference, async (path) => {
        const name = "registry.test/other/name:7";
        expect(await store.load(path, { signal, name })).toMatchObject([{ reference: name, digest }]);
        expect(await store.find(reference)).toBeUndefined();
      });
    });

    test("loading an invalid archive fails, as does saving or pushing a missing image", async () => {
      const noArchive = await rejection(store.load(import.meta.path, { signal }));
      expect(noArchive.info.code).toBe("bad-archive");
      const nothing = await rejection(store.load("/nowhere/at/all", { signal }));
      expect(nothing.info.code).toBe("bad-archive");
      const missing = harness.missingReference();
      const unsaved = await rejection(Array.fromAsync(store.save([missing], { signal })));
      expect(unsaved.info).toEqual({ code: "not-here", reference: missing });
      expect((await rejection(store.push(missing, missing, { signal }))).info.code).toBe("not-here");
    });

    test("an image pushed under another name can be pulled by that name", async () => {
      const reference = await harness.publish("suite/pushed", config);
      const image = await ensure(reference);
      const destination = reference.replace("suite/pushed", "elsewhere/copy");
      expect(await store.push(reference, destination, { signal })).toMatchObject({
        reference: destination,
        digest: image.digest,
      });
      expect(await store.find(destination)).toBeUndefined();
      expect(await ensure(destination)).toEqual({ ...image, reference: destination });
    });

    test("images survive an agent restart", async () => {
      const reference = await harness.publish("suite/kept", config);
      const image = await ensure(reference);
      store = await harness.reopen();
      expect(await store.find(reference)).toEqual(image);
      expect(await store.list()).toEqual([expect.objectContaining({ ...image })]);
    });
  });
}

async function rejection(attempt: Promise<unknown>): Promise<ImageError> {
  try {
    await attempt;
  } catch (error) {
    if (error instanceof ImageError) return error;
    throw error;
  }
  throw new Error("expected an ImageError, and it succeeded");
}
