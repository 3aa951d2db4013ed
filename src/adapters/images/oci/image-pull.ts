/**
 * Pulls an image, from reference to unpacked layers. Layers download in parallel, and each is unpacked as
 * soon as it arrives.
 */
import { defined } from "../../../model/assert.ts";
import type { PullProgress } from "../../../model/images/image.ts";
import type { BlobId } from "../../../model/images/partial-archive.ts";
import { ImageError, type BlobHolders } from "../../../ports/image-store.ts";
import type { Logger } from "../../../ports/logger.ts";
import { Semaphore } from "../../../linux/semaphore.ts";
import { KeyedMutex } from "../../../model/keyed-mutex.ts";
import { allNamespaces } from "../../../model/images/pull-access.ts";
import type { BlobAccess } from "./blob-access.ts";
import type { BlobStore } from "./blob-store.ts";
import type { DiskSpace } from "./disk-space.ts";
import type { Holds } from "./holds.ts";
import type { ImageRecord } from "./image-index.ts";
import { writeBlob } from "./blob-file.ts";
import type { ImageFiles } from "./image-source.ts";
import {
  diskFull,
  isDiskFull,
  layerNames,
  type LayerIdentity,
  type LayerStore,
} from "./layers/layer-store.ts";
import {
  badManifest,
  type Descriptor,
  type Index,
  type Manifest,
  parseConfig,
  parseManifest,
  type ParsedConfig,
  type Platform,
} from "./manifest.ts";
import { copyBlob } from "./peer-source.ts";
import { processorVariant } from "./cpu-variant.ts";
import { choosePlatform, formatPlatform, platformRank } from "./platform.ts";
import { formatReference, repositoryName, type ImageReference } from "./reference.ts";
import { sha256 } from "./digest.ts";

export interface ImagePullPorts {
  readonly blobs: BlobStore;
  readonly layers: LayerStore;
  readonly access: BlobAccess;
  readonly holds: Holds;
  readonly disk: DiskSpace;
  /** Removes unused images until `bytes` more fit on the disk, or no unused image is left. */
  readonly freeUpSpace: (bytes: number, isStandby: boolean) => Promise<void>;
  readonly wallMs: () => number;
  readonly log: Logger;
}

export interface ImagePullOptions {
  readonly root: string;
  /** The platform to pull. The variant defaults to the CPU's. */
  readonly platform: Platform;
  readonly parallelDownloads: number;
}

export interface PullRequest {
  readonly reference: ImageReference;
  readonly source: ImageFiles;
  readonly origin: ImageRecord["origin"];
  /** The scopes whose stored content the pull may reuse: `any` for an operator's archive or a member's image. */
  readonly scopes: readonly string[] | "any";
  /** A digest to pull instead of the reference's tag or digest. */
  readonly digest?: string;
  /** See `ImageStore.ensure`. */
  readonly isStandby?: boolean | undefined;
  readonly report: (progress: PullProgress) => void;
  /** Adds the image to the index. */
  readonly commit: (record: ImageRecord) => Promise<void>;
}

type Origin = Pick<PullRequest, "reference" | "source" | "scopes">;
type Hold = (names: Iterable<string>) => void;

interface Resolved {
  readonly manifest: Manifest;
  readonly digest: string;
  /** Digest of the first document fetched: the manifest, or the index that lists it. */
  readonly sourceDigest: string;
  /**
   * True if the manifest was selected from a multi-platform index that lists it for this machine's platform.
   */
  readonly isChosen: boolean;
  /** The indexes that lead to the manifest. */
  readonly indexes: readonly { readonly digest: string; readonly bytes: Uint8Array }[];
}

/** Maximum nesting depth of indexes. */
const indexDepthMax = 3;
/** Maximum number of index entries without a platform to inspect when no entry matches this machine. */
const platformlessEntriesMax = 16;
const parallelQueries = 16;

export class ImagePull {
  readonly #ports: ImagePullPorts;
  readonly #options: ImagePullOptions;
  readonly #downloads: Semaphore;
  readonly #blobLock = new KeyedMutex();
  #platform: Platform | undefined;

  constructor(ports: ImagePullPorts, options: ImagePullOptions) {
    this.#ports = ports;
    this.#options = options;
    this.#downloads = new Semaphore(options.parallelDownloads);
  }

  /**
   * Pulls an image. The blobs and layers are durable and visible before `commit` is called, and are safe from
   * garbage collection until `commit` returns. Rejects with ImageError.
   */
  async pull(request: PullRequest, signal: AbortSignal): Promise<ImageRecord> {
    const attempt = (): Promise<ImageRecord> => this.#attempt(request, signal);
    return request.isStandby === true ? attempt() : this.#ports.disk.retryWithoutLogs(attempt);
  }

  async #attempt(request: PullRequest, signal: AbortSignal): Promise<ImageRecord> {
    // The failure of one layer aborts the other layers.
    const controller = new AbortController();
    const both = AbortSignal.any([signal, controller.signal]);
    const releases: (() => void)[] = [];
    const hold: Hold = (names) => void releases.push(this.#ports.holds.hold(names));
    try {
      const record = await this.#pull(request, both, controller, hold);
      await request.commit(record);
      return record;
    } catch (error) {
      throw this.#toImageError(error, request.reference);
    } finally {
      for (const release of releases) release();
    }
  }

  /** Returns an image's config without downloading its layers. Rejects with ImageError. */
  async configOf(
    reference: ImageReference,
    source: ImageFiles,
    digest: string,
    signal: AbortSignal,
  ): Promise<ParsedConfig> {
    const request = { reference, source, scopes: scopesOf(reference) };
    const releases: (() => void)[] = [];
    const hold: Hold = (names) => void releases.push(this.#ports.holds.hold(names));
    try {
      const resolved = await this.#resolve(request, digest, 0, signal, hold);
      hold([resolved.manifest.config.digest]);
      return await this.#config(request, resolved, signal);
    } catch (error) {
      throw this.#toImageError(error, reference);
    } finally {
      for (const release of releases) release();
    }
  }

  /** Copies the blobs that a partial archive omits from other nodes. The caller must hold the blobs. */
  async fetchOmitted(
    omitted: readonly BlobId[],
    holders: BlobHolders | undefined,
    report: PullRequest["report"],
    signal: AbortSignal,
  ): Promise<void> {
    const { blobs } = this.#ports;
    const absent = new Map<string, Descriptor>();
    for (const blob of omitted.map((one) => ({ ...one, mediaType: "" })))
      if (!(await blobs.has(blob))) absent.set(blob.digest, blob);
    if (absent.size === 0) return;
    await this.#requireSpace([...absent.values()]);
    const progress = new ProgressCount([...absent.values()], (count) =>
      report({ ...count, stage: "fetching" }),
    );
    const options = { signal, onBytes: (bytes: number) => progress.add(bytes) };
    for (const [digest, blob] of absent) {
      const message = `the archive omits the layer ${digest}, which no reachable machine has`;
      const missing = new ImageError(message, { code: "missing-layer" });
      if (holders === undefined) throw missing;
      await this.#blobLock
        .run(digest, async () => {
          if (!(await blobs.has(blob)))
            await blobs.add(digest, (path) => copyBlob(holders, blob, path, options));
        })
        .catch((error: unknown) => {
          if (isDiskFull(error)) throw diskFull(this.#options.root);
          throw error instanceof ImageError ? missing : error;
        });
      progress.layerDone();
    }
  }

  async #pull(
    request: PullRequest,
    signal: AbortSignal,
    controller: AbortController,
    hold: Hold,
  ): Promise<ImageRecord> {
    const { log } = this.#ports;
    const { reference } = request;
    const version = request.digest ?? reference.version;
    const resolved = await this.#resolve(request, version, 0, signal, hold);
    const { manifest, digest, sourceDigest, indexes } = resolved;
    const blobs = [manifest.config, ...manifest.layers];
    hold(blobs.map((blob) => blob.digest));
    await this.#requireSpace(blobs, request.isStandby);
    const parsed = await this.#config(request, resolved, signal);
    for (const index of indexes) await this.#keep(index.digest, index.bytes, hold);
    const wanted = layersOf(manifest, parsed);
    hold(wanted.flatMap(layerNames));
    const progress = new ProgressCount(manifest.layers, request.report);
    log.info("pulling an image", {
      image: reference.written,
      digest,
      layers: wanted.length,
      bytes: progress.bytesTotal,
    });
    const names: Promise<string>[] = [];
    for (const [at, layer] of wanted.entries()) {
      const lower = names.slice(0, at);
      const name = this.#layer(request, layer, () => Promise.all(lower), progress, signal);
      // The first failure aborts the other layers and is the one reported.
      name.catch((error: unknown) => controller.abort(error));
      names.push(name);
    }
    const outcomes = await Promise.allSettled(names);
    if (outcomes.some((outcome) => outcome.status === "rejected")) throw signal.reason;
    return {
      canonical: formatReference(reference),
      written: reference.written,
      digest,
      sourceDigest,
      earlierSources: [],
      ...(indexes.length === 0 ? {} : { indexes: indexes.map((index) => index.digest) }),
      origin: request.origin,
      layers: await Promise.all(names),
      sizeBytes: blobs.reduce((sum, blob) => sum + blob.size, 0),
      pulledAtMs: this.#ports.wallMs(),
      isReplaced: false,
      ...(request.isStandby === true && { isStandby: true }),
      config: {
        ...parsed.config,
        entrypoint: [...parsed.config.entrypoint],
        command: [...parsed.config.command],
        env: [...parsed.config.env],
      },
    };
  }

  /**
   * Checks that the disk has space for the missing blobs, and removes unused images if space is short. Each
   * blob's size counts twice, because a layer is stored both compressed and unpacked. Throws ImageError
   * `disk-full`.
   */
  async #requireSpace(blobs: readonly Descriptor[], isStandby = false): Promise<void> {
    const { disk, freeUpSpace } = this.#ports;
    const isHere = await Promise.all(blobs.map((blob) => this.#ports.blobs.has(blob)));
    const bytes = blobs.reduce((sum, blob, at) => sum + (isHere[at] === true ? 0 : blob.size), 0) * 2;
    const fits = async (): Promise<boolean> =>
      isStandby ? disk.isBelowLowWatermark(bytes) : !(await disk.wouldOverflow(bytes));
    if (await fits()) return;
    await freeUpSpace(bytes, isStandby);
    if (!(await fits())) throw await disk.diskFullError(bytes, isStandby);
  }

  /** Detects the platform lazily, because most agent runs pull no image. */
  async #ownPlatform(): Promise<Platform> {
    const { platform } = this.#options;
    this.#platform ??= {
      ...platform,
      variant: platform.variant ?? (await processorVariant(platform.architecture)),
    };
    return this.#platform;
  }

  /** Resolves a tag or digest to the manifest for this machine's platform. */
  async #resolve(
    request: Origin,
    version: string,
    depth: number,
    signal: AbortSignal,
    hold: Hold,
  ): Promise<Resolved> {
    const { reference, source } = request;
    const { bytes, digest } = await source.manifest(reference, version, signal);
    const parsed = parseManifest(bytes, reference.written);
    if (parsed.kind === "manifest") {
      await this.#keep(digest, bytes, hold);
      return { manifest: parsed.manifest, digest, sourceDigest: digest, isChosen: false, indexes: [] };
    }
    if (depth === indexDepthMax) throw badManifest(reference.written, "its indexes are nested too deeply");
    const follow = (entry: Descriptor) => this.#resolve(request, entry.digest, depth + 1, signal, hold);
    const index = await availablePart(parsed.index, source, signal);
    const chosen = choosePlatform(index, await this.#ownPlatform());
    const found =
      chosen === undefined
        ? await this.#findByConfig(request, index, follow, signal, hold)
        : { ...(await follow(chosen)), isChosen: true };
    return { ...found, sourceDigest: digest, indexes: [{ digest, bytes }, ...found.indexes] };
  }

  /**
   * Inspects the index entries that have no platform, and returns the first whose config matches this
   * machine.
   */
  async #findByConfig(
    request: Origin,
    { manifests }: Index,
    follow: (entry: Descriptor) => Promise<Resolved>,
    signal: AbortSignal,
    hold: Hold,
  ): Promise<Resolved> {
    const offered = manifests
      .flatMap(({ platform }) => (platform === undefined ? [] : [formatPlatform(platform)]))
      .filter((text) => !text.startsWith("unknown"));
    let fault: ImageError | undefined;
    for (const entry of manifests
      .filter(({ platform }) => platform === undefined)
      .slice(0, platformlessEntriesMax)) {
      try {
        const found = await follow(entry);
        hold([found.manifest.config.digest]);
        await this.#config(request, found, signal);
        return found;
      } catch (error) {
        if (!(error instanceof ImageError)) throw error;
        if (error.info.code === "no-platform") offered.push(...error.info.offered);
        // An index may also list signatures and other artifacts.
        else if (error.info.code === "bad-manifest") fault ??= error;
        else throw error;
      }
    }
    if (offered.length === 0 && fault !== undefined) throw fault;
    throw noPlatform(request.reference, await this.#ownPlatform(), [...new Set(offered)]);
  }

  async #config(
    request: Origin,
    { manifest, isChosen }: Resolved,
    signal: AbortSignal,
  ): Promise<ParsedConfig> {
    const { blobs } = this.#ports;
    const { reference } = request;
    await this.#fetch(request, manifest.config, () => {}, signal);
    const bytes = await blobs.read(manifest.config.digest);
    const parsed = parseConfig(bytes, manifest, reference.written);
    const platform = await this.#ownPlatform();
    // Trust the index over the config: in multi-platform builds, the config often names the builder's
    // platform.
    if (!isChosen && platformRank(parsed.platform, platform) === undefined)
      throw noPlatform(reference, platform, [formatPlatform(parsed.platform)]);
    return parsed;
  }

  /**
   * Downloads and unpacks a layer, and returns its name in the layer store. The blob is fetched even if the
   * layer was already unpacked from a differently compressed blob, because push and save need it.
   */
  async #layer(
    request: PullRequest,
    layer: WantedLayer,
    lowerNames: () => Promise<readonly string[]>,
    progress: ProgressCount,
    signal: AbortSignal,
  ): Promise<string> {
    const { blobs, layers, access } = this.#ports;
    const { descriptor } = layer;
    await this.#downloads.run(() => this.#fetch(request, descriptor, (bytes) => progress.add(bytes), signal));
    const mayUse = (name: string): boolean =>
      request.scopes === "any" || access.mayUseLayer(name, request.scopes);
    const blob = { path: blobs.path(descriptor.digest), mayUse };
    const name = await layers.unpack(layer, blob, lowerNames, signal);
    progress.layerDone();
    return name;
  }

  /** Downloads a blob unless the pull may reuse a stored copy. Concurrent calls for one blob download it once. */
  #fetch(
    { reference, source, scopes }: Origin,
    descriptor: Descriptor,
    onBytes: (bytes: number) => void,
    signal: AbortSignal,
  ): Promise<void> {
    const { blobs, access } = this.#ports;
    const { digest } = descriptor;
    // A download with a deployment's login is not public.
    const granted = scopes === "any" ? [] : scopes.filter((one) => !reference.login || one !== allNamespaces);
    const download = async (path: string): Promise<void> => {
      await source.blob(reference, descriptor, path, { signal, onBytes });
      await access.addReceived(digest, granted);
    };
    return this.#blobLock.run(digest, async () => {
      signal.throwIfAborted();
      if ((await blobs.has(descriptor)) && (scopes === "any" || (await access.mayUseBlob(digest, scopes))))
        return onBytes(descriptor.size);
      await blobs.add(digest, download, granted);
    });
  }

  /** Stores a manifest or index as a blob, so that the image can be inspected, saved and pushed later. */
  async #keep(digest: string, bytes: Uint8Array, hold: Hold): Promise<void> {
    hold([digest]);
    const descriptor = { mediaType: "", digest, size: bytes.length };
    const { blobs } = this.#ports;
    if (await blobs.has(descriptor)) return;
    await blobs.add(descriptor.digest, (path) => writeBlob(path, descriptor, (sink) => sink.write(bytes)));
  }

  #toImageError(error: unknown, reference: ImageReference): ImageError {
    if (error instanceof ImageError) return error;
    if (isDiskFull(error)) return diskFull(this.#options.root);
    return new ImageError(
      `pulling ${reference.written} failed: ${String(error)}`,
      { code: "failed", detail: String(error) },
      { cause: error },
    );
  }
}

/** Returns the scopes of a pull (blob-access.ts). The registry has sent the manifest, so it grants the repository. */
export function scopesOf(reference: ImageReference, namespace = allNamespaces): readonly string[] {
  return [repositoryName(reference), namespace, allNamespaces];
}

/** Returns the index without the entries that the source lacks. A node stores only its own platform. */
async function availablePart(index: Index, source: ImageFiles, signal: AbortSignal): Promise<Index> {
  const queries = new Semaphore(parallelQueries);
  const isAvailable = await Promise.all(
    index.manifests.map(({ digest }) =>
      queries.run(async () => source.hasManifest?.(digest, signal) ?? true),
    ),
  );
  return { ...index, manifests: index.manifests.filter((_, at) => isAvailable[at]) };
}

interface WantedLayer extends LayerIdentity {
  readonly descriptor: Descriptor;
}

function layersOf(manifest: Manifest, parsed: ParsedConfig): readonly WantedLayer[] {
  const layers: WantedLayer[] = [];
  let chainId = "";
  for (const [at, descriptor] of manifest.layers.entries()) {
    const diffId = defined(parsed.diffIds[at], "a diff id for each layer");
    chainId = at === 0 ? diffId : sha256(Buffer.from(`${chainId} ${diffId}`));
    layers.push({ descriptor, diffId, chainId });
  }
  return layers;
}

/**
 * Sums download progress over all layers. A restarted transfer subtracts its bytes, but the reported byte
 * count never decreases.
 */
class ProgressCount {
  readonly bytesTotal: number;
  readonly #layersTotal: number;
  readonly #report: (progress: PullProgress) => void;
  #bytes = 0;
  #reported = 0;
  #layersDone = 0;

  constructor(layers: readonly Descriptor[], report: (progress: PullProgress) => void) {
    this.bytesTotal = layers.reduce((sum, layer) => sum + layer.size, 0);
    this.#layersTotal = layers.length;
    this.#report = report;
  }

  add(bytes: number): void {
    this.#bytes += bytes;
    if (this.#bytes <= this.#reported) return;
    this.#reported = this.#bytes;
    this.#emit();
  }

  layerDone(): void {
    this.#layersDone += 1;
    this.#emit();
  }

  #emit(): void {
    this.#report({
      bytes: this.#reported,
      bytesTotal: this.bytesTotal,
      layersDone: this.#layersDone,
      layersTotal: this.#layersTotal,
    });
  }
}

function noPlatform(reference: ImageReference, wanted: Platform, offered: readonly string[]): ImageError {
  const text = formatPlatform(wanted);
  const others = offered.length === 0 ? ", nor for any other platform" : `; it has ${offered.join(", ")}`;
  return new ImageError(`${reference.written} has no image for ${text}${others}`, {
    code: "no-platform",
    reference: reference.written,
    wanted: text,
    offered,
  });
}
