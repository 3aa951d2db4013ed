/** In-memory image store and registry, for the simulator and tests. */
import {
  imageSummaryOf,
  type Image,
  type ImageConfig,
  type ImageDetails,
  type ImageSummary,
  type PruneReport,
  type StoredImage,
} from "../../model/images/image.ts";
import { ownImage } from "../../model/images/own-image.ts";
import { createHash } from "node:crypto";
import { readFile } from "node:fs/promises";
import { formatMissingImage } from "../../model/images/missing-image.ts";
import type { HealthCheck } from "../../model/container/health-check.ts";
import type { Pin } from "../../model/images/pin.ts";
import { allNamespaces, isVisibleTo, mayUseImage } from "../../model/images/pull-access.ts";
import type { NodeId } from "../../model/ids.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import {
  ImageError,
  type ArchiveOptions,
  type ImageExchange,
  type ImageStore,
  type ImageUse,
  type LoadedFor,
} from "../../ports/image-store.ts";

/** A fake registry, shared by all nodes of a simulation. */
export class MemoryRegistry {
  readonly #configs = new Map<string, ImageConfig>();
  /** Health checks by image reference. */
  readonly healthChecks = new Map<string, HealthCheck>();
  /** Exposed ports by image reference. */
  readonly exposedPorts = new Map<string, readonly string[]>();
  /** The only architecture of an image, by reference. Other images fit every node. */
  readonly architectures = new Map<string, string>();
  isReachable = true;

  publish(reference: string, config: ImageConfig): void {
    this.#configs.set(reference, config);
    this.#configs.set(`${repositoryOf(reference)}@${unpacked(reference, config).digest}`, config);
  }

  /** Returns the tag's digest, or undefined if the tag is unknown. */
  digestOf(tag: string): string | undefined {
    const config = this.#configs.get(tag);
    return config === undefined ? undefined : unpacked(tag, config).digest;
  }

  /** Deletes a digest, as registries garbage-collect untagged manifests. */
  drop(reference: string, digest: string): void {
    this.#configs.delete(`${repositoryOf(reference)}@${digest}`);
  }

  /** Rejects with ImageError `not-found` or `registry-unreachable`. */
  pull(reference: string): ImageConfig {
    if (!this.isReachable)
      throw new ImageError(`cannot pull ${reference}: the registry is unreachable`, {
        code: "registry-unreachable",
        registry: "memory",
        detail: "unreachable",
      });
    const config = this.#configs.get(reference);
    if (config !== undefined) return config;
    throw new ImageError(formatMissingImage(reference), {
      code: "not-found",
      reference,
    });
  }
}

/** The reference grammar of the distribution spec: a name with optional registry, tag and digest. */
const referencePattern =
  /^(?:(?:\[[0-9a-f:]+\]|[a-z0-9.-]+)(?::\d+)?\/)?[a-z0-9]+(?:[._-]+[a-z0-9]+)*(?:\/[a-z0-9]+(?:[._-]+[a-z0-9]+)*)*(?::[A-Za-z0-9_][A-Za-z0-9_.-]{0,127})?(?:@sha256:[0-9a-f]{64})?$/;

/**
 * A machine's images by reference. If a tag moves to another image, the old image is stored as `name@digest`.
 */
export type MemoryImages = Map<string, MemoryImage>;

export interface MemoryImage extends Image {
  readonly isReplaced: boolean;
  readonly isStandby?: true;
  readonly origin: Pin["origin"];
}

const own: MemoryImage = {
  reference: ownImage,
  digest: `sha256:${"0".repeat(64)}`,
  layers: [],
  config: { entrypoint: ["/muster"], command: [], env: [], workingDirectory: "/", user: "65534:65534" },
  sizeBytes: 0,
  isReplaced: false,
  origin: "node",
};

export interface MemoryImageStorePorts {
  readonly registry: MemoryRegistry;
  readonly images: MemoryImages;
  readonly architecture?: string | undefined;
  /** Returns the images of another node, or undefined if that node is unreachable. */
  readonly imagesAt?: (node: NodeId) => Promise<MemoryImages | undefined>;
}

export class MemoryImageStore implements ImageStore, ImageExchange {
  readonly #registry: MemoryRegistry;
  readonly #images: MemoryImages;
  readonly #imagesAt: MemoryImageStorePorts["imagesAt"];
  readonly #architecture: string;
  #use: () => ImageUse = () => ({ references: [], digests: [] });
  #loadedFor: LoadedFor = () => undefined;

  /**
   * `images` represents the machine's disk: the caller passes the same map again after a simulated agent
   * restart.
   */
  constructor(ports: MemoryImageStorePorts) {
    this.#registry = ports.registry;
    this.#images = ports.images;
    this.#architecture = ports.architecture ?? "amd64";
    this.#imagesAt = ports.imagesAt;
  }

  async find(reference: string): Promise<Image | undefined> {
    const known = this.#lookUp(reference);
    return known === undefined ? undefined : imageOf(known, reference);
  }

  async ensure(reference: string, options: Parameters<ImageStore["ensure"]>[1]): Promise<Image> {
    if (reference === ownImage) return imageOf(own, reference);
    if (!referencePattern.test(reference))
      throw new ImageError(`${JSON.stringify(reference)} is not a valid image reference`, {
        code: "bad-reference",
        reference,
        detail: "not of the form name[:tag][@sha256:digest]",
      });
    const { pull = "missing", digest } = options;
    const wanted = digest === undefined ? reference : `${repositoryOf(reference)}@${digest}`;
    const found = this.#lookUp(wanted);
    const known =
      options.access === undefined || mayUseImage(found ?? {}, options.access.namespace) ? found : undefined;
    const untagged = {
      reference: wanted,
      isReplaced: true,
      ...(options.isStandby === true && { isStandby: true as const }),
    };
    if (digest !== undefined && options.from !== undefined) {
      const source = known ?? (await this.#fromPeers(reference, digest, options.from.nodes));
      const isNewLoad = known === undefined && options.from.pulled === undefined;
      const copy = {
        ...imageOf(source, reference),
        ...(isNewLoad && { namespaces: options.from.namespaces ?? [] }),
      };
      if (options.from.pulled !== undefined) await this.#requirePlatform(copy, options.signal);
      if (options.from.isTagged) {
        this.#images.delete(wanted);
        this.#put(copy, "node");
      } else if (known === undefined)
        this.#images.set(wanted, { ...copy, ...untagged, origin: options.from.pulled ? "registry" : "node" });
      return copy;
    }
    if (known !== undefined && (pull !== "always" || wanted.includes("@"))) return imageOf(known, reference);
    if (pull === "never") throw notHere(reference);
    if (options.signal.aborted)
      throw new ImageError(`pull of ${reference} was cancelled`, {
        code: "failed",
        detail: "aborted",
      });
    const image = unpacked(reference, this.#registry.pull(wanted));
    await this.#requirePlatform(image, options.signal);
    if (known?.digest === image.digest && known.origin === "registry") return imageOf(known, reference);
    const { sizeBytes } = image;
    options.onProgress?.({ bytes: sizeBytes, bytesTotal: sizeBytes, layersDone: 1, layersTotal: 1 });
    const isTagged = options.isStandby !== true && digest === this.#registry.digestOf(reference);
    if (digest === undefined || isTagged) this.#put(image, "registry");
    else this.#images.set(wanted, { ...image, ...untagged, origin: "registry" });
    return image;
  }

  async #requirePlatform(image: Image, signal: AbortSignal): Promise<void> {
    const only = this.#registry.architectures.get(image.reference) ?? this.#architecture;
    if (only !== this.#architecture) await this.#serveForeign(image, `linux/${only}`, { signal });
  }

  async #fromPeers(reference: string, digest: string, nodes: readonly NodeId[]): Promise<MemoryImage> {
    for (const node of nodes) {
      const image = (await this.#imagesAt?.(node))?.values().find((one) => one.digest === digest);
      if (image !== undefined) return image;
    }
    throw new ImageError(`no node has sent the image ${reference}`, { code: "failed", detail: "no holder" });
  }

  /** Stores an image. The previous image with that tag stays available by digest. */
  #put(image: Image, origin: Pin["origin"]): void {
    const before = this.#images.get(image.reference);
    if (before !== undefined && before.digest !== image.digest) {
      const moved = `${repositoryOf(image.reference)}@${before.digest}`;
      this.#images.set(moved, { ...before, reference: moved, isReplaced: true });
    }
    this.#images.set(image.reference, { ...image, isReplaced: false, origin });
  }

  async pinOf(tag: string, digest: string): Promise<Pin | undefined> {
    const image = [this.#lookUp(tag), this.#lookUp(`${tag}@${digest}`)].find((one) => one?.digest === digest);
    return image === undefined ? undefined : { image: tag, digest, origin: image.origin };
  }

  async digestOf(tag: string): Promise<string> {
    return unpacked(tag, this.#registry.pull(tag)).digest;
  }

  async summaryOf(
    reference: string,
    _signal: AbortSignal,
    namespaces?: readonly string[],
  ): Promise<ImageSummary> {
    const found = this.#lookUp(reference);
    const known = isVisibleTo(found ?? {}, namespaces) ? found : undefined;
    return imageSummaryOf({
      config: known?.config ?? this.#registry.pull(reference),
      exposedPorts: this.#registry.exposedPorts.get(known?.reference ?? reference) ?? [],
    });
  }

  async list(): Promise<readonly StoredImage[]> {
    return [...this.#images.values()].map((image) => this.#stored(this.#withLoads(image)));
  }

  async inspect(reference: string): Promise<ImageDetails> {
    const image = this.#lookUp(reference);
    if (image === undefined) throw notHere(reference);
    const healthCheck = this.#registry.healthChecks.get(image.reference);
    return {
      ...this.#stored(image),
      ...omitUndefined({ healthCheck }),
      platform: "memory/any",
      labels: {},
      exposedPorts: this.#registry.exposedPorts.get(image.reference) ?? [],
      layerDetails: [{ digest: image.digest, diffId: image.digest, sizeBytes: image.sizeBytes }],
    };
  }

  protect(use: () => ImageUse): void {
    this.#use = use;
  }

  grantLoads(loadedFor: LoadedFor): void {
    this.#loadedFor = loadedFor;
  }

  /** Does nothing, because in-memory images have no files. */
  emptyDevicesWhile(): void {}

  async remove(reference: string): Promise<PruneReport> {
    const image = this.#lookUp(reference);
    if (image === undefined) throw notHere(reference);
    if (this.#isInUse(image, []))
      throw new ImageError(`the image ${reference} is in use`, { code: "in-use", reference });
    this.#images.delete(image.reference);
    return { images: [image.reference], bytes: image.sizeBytes };
  }

  async prune({ all }: { readonly all: boolean }): Promise<PruneReport> {
    const gone = [...this.#images.values()].filter(
      (image) => (all || image.isReplaced) && !this.#isInUse(image),
    );
    for (const { reference } of gone) this.#images.delete(reference);
    return {
      images: gone.map(({ reference }) => reference),
      bytes: gone.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0),
    };
  }

  /** Removes nothing, because memory has no watermarks. */
  async evictStandby(): Promise<boolean> {
    return this.#images.values().some(({ isStandby }) => isStandby);
  }

  /** Loads only archives written by `save` of this class. A simulation passes the archive itself as `path`. */
  async load(path: string, options: ArchiveOptions): Promise<readonly Image[]> {
    const bad = (detail: string): ImageError =>
      new ImageError(`${path} is not a valid image archive: ${detail}`, {
        code: "bad-archive",
        layer: path,
        entry: "",
        detail,
      });
    const text = path.startsWith(archiveMark)
      ? path
      : await readFile(path, "utf8").catch((error: unknown) => {
          throw bad(String(error));
        });
    if (!text.startsWith(archiveMark)) throw bad("it was not saved by this store");
    const archived: readonly ArchivedImage[] = JSON.parse(text.slice(archiveMark.length));
    const loaded: Image[] = [];
    for (const { reference, config, architecture = this.#architecture } of archived) {
      const image = unpacked(options.name ?? reference, config);
      if (architecture === this.#architecture) {
        const before = this.#images.values().find(({ digest }) => digest === image.digest)?.namespaces ?? [];
        const owned = {
          ...image,
          namespaces: [...new Set([...before, ...(options.namespaces ?? [allNamespaces])])],
        };
        this.#put(owned, "node");
        loaded.push(this.#withLoads(owned));
      } else await this.#serveForeign(image, `linux/${architecture}`, options);
    }
    return loaded;
  }

  async #serveForeign(image: Image, platform: string, { onForeign }: ArchiveOptions): Promise<void> {
    const { reference, digest } = image;
    const info = { reference, wanted: `linux/${this.#architecture}`, offered: [platform] };
    const reason = `${reference} has no image for ${info.wanted}; it has ${platform}`;
    if (onForeign === undefined) throw new ImageError(reason, { code: "no-platform", ...info });
    this.#images.set(digest, { ...image, reference: digest, isReplaced: false, origin: "node" });
    await onForeign({ ...info, digest, reason }).finally(() => this.#images.delete(digest));
  }

  async *save(references: readonly string[]): AsyncGenerator<Uint8Array> {
    const images = references.map((reference) => {
      const image = this.#lookUp(reference);
      if (image === undefined) throw notHere(reference);
      return { reference, config: image.config };
    });
    yield Buffer.from(memoryArchive(images));
  }

  async push(reference: string, destination: string): Promise<Image> {
    const image = this.#lookUp(reference);
    if (image === undefined) throw notHere(reference);
    this.#registry.publish(destination, image.config);
    return imageOf(image, destination);
  }

  /** Finds an image by exact reference or, for a digest reference, by repository and digest. */
  #lookUp(reference: string): MemoryImage | undefined {
    if (reference === ownImage) return own;
    const [name = "", digest] = reference.split("@");
    const found =
      this.#images.get(reference) ??
      this.#images
        .values()
        .find((one) => one.digest === digest && repositoryOf(one.reference) === repositoryOf(name));
    return found && this.#withLoads(found);
  }

  /** Adds the namespaces of the fleet's loads to a loaded image. */
  #withLoads<One extends Image & Partial<Pick<MemoryImage, "origin">>>(stored: One): One {
    const { namespaces: own, ...image } = stored;
    const loaded = this.#loadedFor(`${repositoryOf(image.reference)}@${image.digest}`);
    if (stored.origin === "registry" || (own ?? loaded) === undefined) return stored;
    const namespaces = [...new Set([...(own ?? []), ...(loaded ?? [])])];
    const result = { ...stored, namespaces };
    if (namespaces.includes(allNamespaces)) Reflect.deleteProperty(result, "namespaces");
    return result;
  }

  #stored({ origin: _origin, ...image }: MemoryImage): StoredImage {
    return { ...image, pulledAtMs: 0, isInUse: this.#isInUse(image) };
  }

  #isInUse({ reference, digest }: Image, kept = this.#use().kept ?? []): boolean {
    const { references, digests } = this.#use();
    const isNamed = [...references, ...kept].some((name) => this.#lookUp(name)?.reference === reference);
    return isNamed || new Set(digests).has(digest);
  }
}

const archiveMark = "muster memory images\n";

/** An image without an architecture fits every node. */
type ArchivedImage = Pick<Image, "reference" | "config"> & { readonly architecture?: string | undefined };

export function memoryArchive(images: readonly ArchivedImage[]): string {
  return archiveMark + JSON.stringify(images);
}

function repositoryOf(reference: string): string {
  return reference.replace(/(?::[^:/@]+)?(?:@.*)?$/, "");
}

function imageOf(
  { isReplaced: _isReplaced, isStandby: _isStandby, origin: _origin, ...image }: MemoryImage,
  reference: string,
): Image {
  return { ...image, reference };
}

function notHere(reference: string): ImageError {
  return new ImageError(`the image ${reference} is not on this node`, { code: "not-here", reference });
}

function unpacked(reference: string, config: ImageConfig): Image {
  const text = JSON.stringify(config);
  const hash = createHash("sha256").update(text).digest("hex");
  return {
    reference,
    digest: `sha256:${hash}`,
    layers: [`/memory/layers/${hash}`],
    config,
    sizeBytes: text.length,
  };
}
