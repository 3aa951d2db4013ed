/**
 * Reads the images in an archive: an OCI layout (image-spec image-layout.md) or the legacy `docker save`
 * format. A manifest is synthesized for the legacy format, so that the pull code can treat either format as a
 * registry.
 */
import * as v from "valibot";
import { defined } from "../../../../model/assert.ts";
import { ImageError, type BlobRange } from "../../../../ports/image-store.ts";
import type { BlobSink, ImageSource } from "../image-source.ts";
import {
  acceptedTypes,
  badManifest,
  configBytesMax,
  type Descriptor,
  diffIdsOf,
  manifestBytesMax,
  ociTypes,
  parseManifest,
} from "../manifest.ts";
import { magicByteCount, compressionOf } from "../../../../model/images/compression.ts";
import { type ImageReference, isDigest } from "../reference.ts";
import { digestMismatch, sha256 } from "../digest.ts";
import type { ArchiveFiles } from "./archive-files.ts";

export interface ArchivedImage {
  /** Digest of the manifest, or of a multi-platform index. */
  readonly digest: string;
  /** Names as given in the archive: full references or bare tags. */
  readonly names: readonly string[];
}

const layoutIndexSchema = v.object({
  manifests: v.nullish(
    v.array(
      v.object({
        mediaType: v.optional(v.string(), ""),
        digest: v.string(),
        annotations: v.nullish(v.record(v.string(), v.string())),
      }),
    ),
  ),
});

const dockerIndexSchema = v.array(
  v.object({
    Config: v.string(),
    RepoTags: v.nullish(v.array(v.string()), []),
    Layers: v.array(v.string()),
  }),
);

const fullNameAnnotation = "io.containerd.image.name";
const refName = "org.opencontainers.image.ref.name";
const chunkBytes = 256 * 1024;

export class ImageArchive implements ImageSource {
  readonly #path: string;
  readonly #files: ArchiveFiles;
  /** Synthesized manifests and indexes, by digest. The archive has no blob for them. */
  readonly #synthesized = new Map<string, Uint8Array>();
  /** Paths, by digest, of the files that are not named after their digest. */
  readonly #fileNames = new Map<string, string>();

  /** `path` is used in error messages. */
  constructor(path: string, files: ArchiveFiles) {
    this.#path = path;
    this.#files = files;
  }

  /**
   * Returns the images of the OCI layout, plus any listed only in `manifest.json` (images that `docker save`
   * saved by ID). Rejects with ImageError `bad-archive` if the archive is malformed or empty, or with
   * `bad-manifest` if it has only invalid manifests.
   */
  async images(): Promise<readonly ArchivedImage[]> {
    const isLayout = (await this.#files.size("index.json")) !== undefined;
    const isDocker = (await this.#files.size("manifest.json")) !== undefined;
    if (!isLayout && !isDocker)
      throw this.#bad("", 'it has neither "index.json" (OCI layout) nor "manifest.json" (docker save)');
    const seen = new Set<string>();
    const { images, fault } = isLayout ? await this.#layoutImages(seen, isDocker) : { images: [] };
    const all = isDocker ? [...images, ...(await this.#dockerImages(seen))] : images;
    if (all.length === 0) throw fault ?? this.#bad("", "it holds no image");
    return all;
  }

  manifest(
    _reference: ImageReference,
    version: string,
  ): Promise<{ readonly bytes: Uint8Array; readonly digest: string }> {
    return this.#manifest(version);
  }

  async #manifest(version: string): Promise<{ readonly bytes: Uint8Array; readonly digest: string }> {
    const bytes =
      this.#synthesized.get(version) ?? (await this.#bytes(this.#nameOf(version), manifestBytesMax));
    const digest = sha256(bytes);
    if (digest !== version) throw digestMismatch(version, digest);
    return { bytes, digest };
  }

  async blob(
    _reference: ImageReference,
    { digest, size }: Descriptor,
    sink: BlobSink,
    signal: AbortSignal,
  ): Promise<void> {
    const name = this.#nameOf(digest);
    if ((await this.#files.size(name)) === undefined) throw this.#bad(name, "it is missing");
    while (sink.received < size) {
      signal.throwIfAborted();
      const chunk = await this.#files.read(name, sink.received, Math.min(chunkBytes, size - sink.received));
      // A truncated blob is reported later, as a digest mismatch.
      if (chunk.length === 0) return;
      await sink.write(chunk);
    }
  }

  /** Reads up to `length` unverified bytes of a blob. Returns none if the archive lacks the blob. */
  async read({ digest, offset, length }: BlobRange): Promise<Uint8Array> {
    const synthesized = this.#synthesized.get(digest);
    if (synthesized !== undefined) return synthesized.slice(offset, offset + length);
    const name = this.#nameOf(digest);
    const size = (await this.#files.size(name)) ?? 0;
    return offset < size ? this.#files.read(name, offset, length) : new Uint8Array();
  }

  /**
   * Returns the images in `index.json`, and adds each visited digest to `seen`. `isDocker` means that the
   * archive also has a `manifest.json`. In that case incomplete images are skipped here, and read from
   * `manifest.json` instead.
   */
  async #layoutImages(
    seen: Set<string>,
    isDocker: boolean,
  ): Promise<{ readonly images: readonly ArchivedImage[]; readonly fault?: ImageError | undefined }> {
    const bytes = await this.#bytes("index.json", manifestBytesMax);
    const { manifests } = this.#parse(layoutIndexSchema, bytes, "index.json");
    const images: ArchivedImage[] = [];
    let fault: ImageError | undefined;
    for (const { mediaType, digest, annotations } of manifests ?? []) {
      // The index may also list other artifacts, such as signatures, SBOMs and text.
      if (mediaType !== "" && !acceptedTypes.includes(mediaType)) continue;
      try {
        if (isDocker && isDigest(digest)) await this.#requireComplete(digest);
        await this.#visit(digest, seen);
      } catch (error) {
        if (!(error instanceof ImageError) || error.info.code !== "bad-manifest") throw error;
        fault ??= error;
        continue;
      }
      const names = [annotations?.[fullNameAnnotation], annotations?.[refName]].filter(
        (name) => name !== undefined,
      );
      images.push({ digest, names: names.slice(0, 1) });
    }
    // Several unnamed manifests are treated as one multi-platform image.
    if (images.length > 1 && images.every(({ names }) => names.length === 0)) {
      const digest = sha256(bytes);
      this.#synthesized.set(digest, bytes);
      return { images: [{ digest, names: [] }] };
    }
    return { images, fault };
  }

  /**
   * Rejects with ImageError `bad-manifest` if the manifest's layers do not match the archive. Docker 25.0
   * writes manifests with missing or wrong layers.
   */
  async #requireComplete(digest: string): Promise<void> {
    const parsed = parseManifest((await this.#manifest(digest)).bytes, this.#path);
    if (parsed.kind !== "manifest") return;
    const { config, layers } = parsed.manifest;
    const diffIds = diffIdsOf(await this.#bytes(this.#nameOf(config.digest), configBytesMax), this.#path);
    const sizes = await Promise.all(layers.map((layer) => this.#files.size(this.#nameOf(layer.digest))));
    // An uncompressed layer's digest equals its diff ID, so its position can be checked against `diffIds`.
    const isInOrder = layers.every(
      (layer, at) => layer.digest === diffIds[at] || !diffIds.includes(layer.digest),
    );
    if (layers.length !== diffIds.length || sizes.includes(undefined) || !isInOrder)
      throw badManifest(this.#path, "its manifest does not match the layers in the archive");
  }

  /**
   * Adds a manifest or index, and the manifests and configs that it refers to, to `seen`. Rejects with
   * ImageError `bad-manifest` if the blob is neither a manifest nor an index.
   */
  async #visit(digest: string, seen: Set<string>): Promise<void> {
    if (!isDigest(digest)) throw badManifest(this.#path, `"${digest}" is not a sha256 digest`);
    if (seen.has(digest)) return;
    seen.add(digest);
    const { bytes } = await this.#manifest(digest);
    const parsed = parseManifest(bytes, this.#path);
    if (parsed.kind === "manifest") seen.add(parsed.manifest.config.digest);
    else
      for (const entry of parsed.index.manifests) {
        // The archive may omit other platforms, and the index may also list signatures.
        const isHere = (await this.#files.size(this.#nameOf(entry.digest))) !== undefined;
        if (isHere) await this.#visit(entry.digest, seen).catch(() => {});
      }
  }

  async #dockerImages(seen: ReadonlySet<string>): Promise<readonly ArchivedImage[]> {
    const bytes = await this.#bytes("manifest.json", manifestBytesMax);
    const images: ArchivedImage[] = [];
    for (const image of this.#parse(dockerIndexSchema, bytes, "manifest.json")) {
      const config = await this.#bytes(image.Config, configBytesMax);
      const configDigest = sha256(config);
      if (seen.has(configDigest)) continue;
      this.#fileNames.set(configDigest, image.Config);
      const diffIds = diffIdsOf(config, this.#path);
      if (diffIds.length !== image.Layers.length)
        throw this.#bad(
          "manifest.json",
          `it lists ${image.Layers.length} layers, but ${image.Config} lists ${diffIds.length}`,
        );
      const layers: object[] = [];
      for (const [at, name] of image.Layers.entries())
        layers.push(await this.#layer(name, defined(diffIds[at], "a diff id for each layer")));
      const manifest = Buffer.from(
        JSON.stringify({
          schemaVersion: 2,
          mediaType: ociTypes.manifest,
          config: { mediaType: ociTypes.config, digest: configDigest, size: config.length },
          layers,
        }),
      );
      const digest = sha256(manifest);
      this.#synthesized.set(digest, manifest);
      images.push({ digest, names: image.RepoTags ?? [] });
    }
    return images;
  }

  async #layer(name: string, diffId: string): Promise<object> {
    const size = await this.#files.size(name);
    if (size === undefined) throw this.#bad(name, "it is missing");
    const packing = compressionOf(await this.#files.read(name, 0, magicByteCount));
    // The digest of an uncompressed layer equals its diff ID in the config.
    const digest = packing === undefined ? diffId : await this.#digestOf(name, size);
    this.#fileNames.set(digest, name);
    const mediaType = packing === undefined ? ociTypes.layer : `${ociTypes.layer}+${packing}`;
    return { mediaType, digest, size };
  }

  async #digestOf(name: string, size: number): Promise<string> {
    const hasher = new Bun.CryptoHasher("sha256");
    for (let at = 0; at < size; at += chunkBytes)
      hasher.update(await this.#files.read(name, at, Math.min(chunkBytes, size - at)));
    return `sha256:${hasher.digest("hex")}`;
  }

  #nameOf(digest: string): string {
    return this.#fileNames.get(digest) ?? `blobs/${digest.replace(":", "/")}`;
  }

  async #bytes(name: string, bytesMax: number): Promise<Uint8Array> {
    const size = await this.#files.size(name);
    if (size === undefined) throw this.#bad(name, "it is missing");
    if (size > bytesMax) throw this.#bad(name, `it is over ${bytesMax} bytes`);
    return this.#files.read(name, 0, size);
  }

  #parse<T extends v.GenericSchema>(schema: T, bytes: Uint8Array, name: string): v.InferOutput<T> {
    try {
      const json: unknown = JSON.parse(new TextDecoder("utf-8", { fatal: true }).decode(bytes));
      return v.parse(schema, json);
    } catch (error) {
      throw this.#bad(name, error instanceof v.ValiError ? error.message : "it is not JSON");
    }
  }

  #bad(entry: string, detail: string): ImageError {
    const where = entry === "" ? "" : ` at "${entry}"`;
    return new ImageError(`${this.#path} is not a valid image archive${where}: ${detail}`, {
      code: "bad-archive",
      layer: this.#path,
      entry,
      detail,
    });
  }
}
