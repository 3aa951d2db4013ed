/** Muster's images in Docker. Docker cannot run a foreign root directory, so each image is imported as one layer. */
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { Readable } from "node:stream";
import * as v from "valibot";
import { KeyedMutex } from "../../../model/keyed-mutex.ts";
import { parseJson } from "../../../wire/encoding/json.ts";
import { ownerOf, type DaemonOptions } from "../daemon/daemon.ts";
import { ImageCache } from "../image-cache.ts";
import type { NewContainer } from "../monitored/container-kind.ts";
import { KernelMounts } from "../oci/mounts/kernel-mounts.ts";
import { mountOverlay } from "../oci/mounts/overlay.ts";
import { makeStaging, stagingDirectory } from "../oci/mounts/staging.ts";
import { ignoreNotFound, type DockerClient } from "./client.ts";

const importTimeoutMs = 1_800_000;
const emptyArchiveBytes = 1_024;
const failureSchema = v.object({ errorDetail: v.object({ message: v.string() }) });

export class DockerImages {
  readonly #client: DockerClient;
  readonly #repository: string;
  /** The entries are empty, and only record the layers of each tag. */
  readonly #cache: ImageCache;
  readonly #imports = new KeyedMutex();

  constructor(client: DockerClient, options: DaemonOptions) {
    this.#client = client;
    // The reserved domain keeps tools that update images from pulling this name from a registry.
    this.#repository = `muster.invalid/${ownerOf(options)}`;
    this.#cache = new ImageCache(join(options.root, "images"));
  }

  /** Returns the name of the container's image, which is imported if Docker does not have it. */
  async of(container: NewContainer): Promise<string> {
    const { key } = await this.#cache.ensure(container.spec.layers, async () => {});
    return this.#ensure(key, () => Readable.from(archiveOf(container)));
  }

  /** Returns the name of an image without files. */
  empty(): Promise<string> {
    return this.#ensure("empty", () => Readable.from([Buffer.alloc(emptyArchiveBytes)]));
  }

  prune(signal: AbortSignal): Promise<void> {
    return this.#cache.prune(async ({ key }) => {
      await this.#client
        .call("DELETE", `/images/${this.#repository}:${key}`, { signal })
        .catch(ignoreNotFound);
    });
  }

  #ensure(tag: string, archive: () => Readable): Promise<string> {
    const name = `${this.#repository}:${tag}`;
    return this.#imports.run(tag, async () => {
      if ((await this.#client.call("GET", `/images/${name}/json`).catch(ignoreNotFound)) !== undefined)
        return name;
      const options = { body: archive(), signal: AbortSignal.timeout(importTimeoutMs) };
      const progress = await this.#client.call(
        "POST",
        `/images/create?fromSrc=-&repo=${this.#repository}&tag=${tag}`,
        options,
      );
      const failure = parseJson(failureSchema, progress.trim().split("\n").at(-1) ?? "");
      if (failure !== undefined)
        throw new Error(`Docker cannot import the image: ${failure.errorDetail.message}`);
      return name;
    });
  }
}

/**
 * Yields a tar archive of the merged layers. The overlay is separate from the bundle's, which has changes for
 * one container. The removal of the container unmounts the overlay.
 */
async function* archiveOf({ spec, paths }: NewContainer): AsyncGenerator<Uint8Array> {
  const staging = stagingDirectory(paths.directory);
  const root = join(staging, "root");
  const upper = join(paths.directory, "import-upper");
  const work = join(paths.directory, "import-work");
  makeStaging(staging);
  for (const path of [root, upper, work]) mkdirSync(path, { mode: 0o755 });
  const mounts = new KernelMounts();
  try {
    mountOverlay(mounts, root, { layers: spec.layers, upper, work });
  } finally {
    mounts.close();
  }
  const attributes = ["--xattrs", "--xattrs-include=security.capability", "--xattrs-include=user.*"];
  await using tar = Bun.spawn(["tar", "-cf", "-", "--numeric-owner", ...attributes, "-C", root, "."], {
    stdio: ["ignore", "pipe", "pipe"],
  });
  const stderr = tar.stderr.text();
  // Docker stops reading at the end of the archive, so the last chunk waits until tar has succeeded.
  let held: Uint8Array | undefined;
  for await (const chunk of tar.stdout) {
    if (held !== undefined) yield held;
    held = chunk;
  }
  if ((await tar.exited) !== 0)
    throw new Error(`cannot archive the image for Docker: ${(await stderr).trim()}`);
  if (held !== undefined) yield held;
}
