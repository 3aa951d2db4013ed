/**
 * Daemonless image store: combines the registry client, blob store, layer store and image index.
 *
 *     <root>/index.json             references and their images
 *     <root>/blobs/sha256/<hex>     manifests, configs and layers as registries serve them
 *     <root>/layers/<hex>/          unpacked layers, shared between images
 *     <root>/own/                   Muster's built-in image
 *     <root>/staging/               temporary files; emptied when the store opens
 *
 * `<root>` has mode 0700, because layers contain setuid executables and device nodes. Two image stores must
 * never use the same `<root>`.
 */
import type {
  Image,
  ImageDetails,
  ImageSummary,
  PruneReport,
  PullProgress,
  StoredImage,
} from "../../../model/images/image.ts";
import { imageSummaryOf } from "../../../model/images/image.ts";
import { ownImage } from "../../../model/images/own-image.ts";
import { chmod, mkdir } from "node:fs/promises";
import { join } from "node:path";
import type { Pin } from "../../../model/images/pin.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { Entropy } from "../../../ports/entropy.ts";
import {
  ImageError,
  type ArchiveOptions,
  type ImageExchange,
  type ImageStore,
  type ImageUse,
  type BlobPeers,
  type LoadedFor,
  type LocalBlobs,
  type PeerSource,
} from "../../../ports/image-store.ts";
import type { Logger } from "../../../ports/logger.ts";
import { type RegistryOptions, RegistryProcess } from "../registry/registry-process.ts";
import { BlobAccess } from "./blob-access.ts";
import { BlobStore } from "./blob-store.ts";
import { DiskSpace, type DropLogs } from "./disk-space.ts";
import { Holds } from "./holds.ts";
import { isComplete, readDetails } from "./image-details.ts";
import { OciImageExchange } from "./archives/image-exchange.ts";
import { ImageIndex, type ImageRecord } from "./image-index.ts";
import { ImagePull, scopesOf } from "./image-pull.ts";
import { ImageSweep, inUse, nameOf, notHere } from "./image-sweep.ts";
import { LayerStore, sweepStaging, visibleLayers } from "./layers/layer-store.ts";
import type { Platform } from "./manifest.ts";
import { formatReference, type ImageReference, parseReference } from "./reference.ts";
import { OwnImage } from "./own/own-image.ts";
import { fromHolders, withPeers } from "./peer-source.ts";
import { ServedBlobs } from "./served-blobs.ts";
import { SharedTask } from "./shared-task.ts";
import {
  allNamespaces,
  isVisibleTo,
  loginsFor,
  mayUseImage,
  type PullAccess,
  type RegistryLogin,
} from "../../../model/images/pull-access.ts";

export interface OciImageStorePorts {
  readonly clock: Clock;
  readonly entropy: Entropy;
  readonly log: Logger;
  /** Called after layers were removed, to remove the files that runtimes derived from those layers. */
  readonly pruneDerived?: () => Promise<void>;
  /** Called before any image is removed for lack of space. */
  readonly dropLogs?: DropLogs;
}

export interface OciImageStoreOptions extends RegistryOptions {
  /** The store's directory, created if missing. */
  readonly root: string;
  readonly platform: Platform;
  /**
   * Disk usage watermarks in percent. If a pull would exceed the high watermark, unused images are removed
   * down to the low watermark. The pull fails if it would still exceed the high watermark.
   */
  readonly diskHighPercent: number;
  readonly diskLowPercent: number;
  /** Command line that runs `unpackMain`: `[muster, "internal-unpack"]`. */
  readonly unpackCommand: readonly string[];
  /** Command line that runs `registryMain`: `[muster, "internal-registry"]`. */
  readonly registryCommand: readonly string[];
  /** Limits on one unpacked layer. */
  readonly layerBytesMax: number;
  readonly layerEntriesMax: number;
  readonly parallelDownloads: number;
  readonly parallelUnpacks: number;
}

/** Default options. The caller must supply the rest. */
export const ociImageStoreDefaults = {
  plainHttpRegistries: [],
  mirrors: {},
  certificatesDirectory: "/etc/docker/certs.d",
  diskHighPercent: 95,
  diskLowPercent: 85,
  layerBytesMax: 20 * 1024 ** 3,
  layerEntriesMax: 1_000_000,
  parallelDownloads: 3,
  parallelUnpacks: 2,
  parallelUploads: 3,
  uploadChunkBytes: 16 * 1024 * 1024,
  stallTimeoutMs: 30_000,
  attemptsMax: 5,
  backoffBaseMs: 250,
  backoffMaxMs: 10_000,
} as const satisfies Partial<OciImageStoreOptions>;

const summariesKept = 256;

type EnsureOptions = Parameters<ImageStore["ensure"]>[1];

type Pull = SharedTask<ImageRecord, PullProgress>;

export class OciImageStore implements ImageStore, ImageExchange {
  readonly #options: OciImageStoreOptions;
  readonly #index: ImageIndex;
  readonly #blobs: BlobStore;
  readonly #access: BlobAccess;
  readonly #layers: LayerStore;
  readonly #puller: ImagePull;
  readonly #registries: RegistryProcess;
  readonly #sweeper: ImageSweep;
  readonly #exchange: OciImageExchange;
  readonly #own: OwnImage;
  readonly #served: ServedBlobs;
  readonly #pulls = new Map<string, Pull>();
  /**
   * Cache of exposed ports by image digest. Docker Hub counts each manifest download against its pull rate
   * limit, and the GitOps add-on queries the ports on every sync.
   */
  readonly #summaries = new Map<string, ImageSummary>();
  #use: () => ImageUse = () => ({ references: [], digests: [] });
  #emptiesDevices = (): boolean => false;
  #peers: BlobPeers | undefined;
  #opening: Promise<void> | undefined;

  constructor(ports: OciImageStorePorts, options: OciImageStoreOptions) {
    this.#options = options;
    const { root } = options;
    const { log } = ports;
    const staging = join(root, "staging");
    this.#own = new OwnImage(
      join(root, "own"),
      options.unpackCommand.slice(0, -1),
      () => this.#use().digests,
    );
    const holds = new Holds();
    const disk = new DiskSpace(root, options, ports.dropLogs);
    this.#index = new ImageIndex(ports, join(root, "index.json"));
    this.#blobs = new BlobStore(join(root, "blobs"), staging);
    const access = (this.#access = new BlobAccess(this.#index, this.#blobs, join(root, "received")));
    this.#served = new ServedBlobs(this.#blobs, holds, access);
    this.#layers = new LayerStore({
      directory: join(root, "layers"),
      staging,
      unpackCommand: options.unpackCommand,
      bytesMax: options.layerBytesMax,
      entriesMax: options.layerEntriesMax,
      emptiesDevices: () => this.#emptiesDevices(),
      parallelUnpacks: options.parallelUnpacks,
    });
    this.#registries = new RegistryProcess(ports, options.registryCommand, options);
    const stores = { index: this.#index, blobs: this.#blobs, layers: this.#layers, holds, disk, log, access };
    this.#sweeper = new ImageSweep({ ...ports, ...stores });
    const freeUpSpace = async (bytes: number, isStandby: boolean): Promise<void> => {
      if (isStandby) return this.#sweeper.makeRoomForStandby(bytes, this.#unused());
      await ports.dropLogs?.(bytes);
      if (await disk.wouldOverflow(bytes))
        await this.#sweeper.freeUpSpace(bytes, this.#unused("needed"), negated(this.#unused()));
    };
    this.#puller = new ImagePull({ ...stores, freeUpSpace, wallMs: () => ports.clock.wallMs() }, options);
    this.#exchange = new OciImageExchange(
      { ...stores, puller: this.#puller, registries: this.#registries, served: this.#served },
      { staging, archiveBytesMax: options.layerBytesMax },
    );
  }

  async find(reference: string): Promise<Image | undefined> {
    if (reference === ownImage) return this.#own.get();
    const parsed = parseReference(reference);
    await this.#open();
    const [record] = this.#index.lookUp(parsed);
    return record === undefined ? undefined : this.#image(record, reference);
  }

  async list(): Promise<readonly StoredImage[]> {
    await this.#open();
    const isUnused = this.#unused();
    return this.#index.all().map((record) => this.#stored(record, !isUnused(record)));
  }

  async inspect(reference: string): Promise<ImageDetails> {
    if (reference === ownImage) {
      const { os, architecture } = this.#options.platform;
      const { machineFiles: _files, ...image } = await this.#own.get();
      const stored = { ...image, pulledAtMs: 0, isInUse: true, isReplaced: false };
      return { ...stored, platform: `${os}/${architecture}`, labels: {}, exposedPorts: [], layerDetails: [] };
    }
    const record = await this.#record(reference);
    const stored = this.#stored(record, !this.#unused()(record));
    return { ...stored, ...(await readDetails(this.#blobs, record)) };
  }

  async ensure(reference: string, options: EnsureOptions): Promise<Image> {
    if (reference === ownImage) return this.#own.get();
    const { pull: policy = "missing", digest, access, isStandby } = options;
    const from = digest === undefined ? undefined : options.from;
    const named = parseReference(reference);
    const parsed =
      digest === undefined || named.version === digest ? named : parseReference(`${reference}@${digest}`);
    await this.#open();
    // Without `access`, the node itself or an operator needs a loaded image.
    const mayUse = (one: ImageRecord): boolean =>
      (access === undefined && (from !== undefined || one.origin === "node")) ||
      mayUseImage(this.#image(one, reference), access?.namespace);
    const known = this.#index.lookUp(parsed).find(mayUse);
    const tag = from?.isTagged === true && !named.isDigest ? named : undefined;
    // A digest reference is immutable, so it never needs another pull.
    if (known !== undefined && (policy !== "always" || parsed.isDigest)) {
      if (tag === undefined || (await this.#index.tag(parsed, tag))) return this.#image(known, reference);
    }
    if (policy === "never" && from === undefined) throw notHere(reference);
    const logins = loginsFor(access, named);
    const own = access !== undefined && logins.length > 0 ? { ...access, logins } : undefined;
    const copy = from && [tag?.version, from.namespaces];
    const key = JSON.stringify([formatReference(parsed), copy, own, isStandby]);
    let pull = this.#pulls.get(key);
    if (pull === undefined || pull.isAbandoned) {
      const started: Pull = new SharedTask(async (signal, report) => {
        try {
          if (from === undefined)
            return await tryLogins(logins, (login) =>
              this.#pull({ ...named, login }, options, signal, report),
            );
          const target = tag ?? { ...parsed, written: named.written };
          return await this.#copy(target, { digest: parsed.version, isStandby }, from, signal, report);
        } finally {
          if (this.#pulls.get(key) === started) this.#pulls.delete(key);
        }
      });
      pull = started;
      this.#pulls.set(key, started);
    }
    const record = await pull.join(options.signal, () => abandoned(reference), options.onProgress);
    const { namespaces } = this.#index.get(record.canonical) ?? record;
    return this.#image({ ...record, namespaces }, reference);
  }

  share(peers: BlobPeers): LocalBlobs {
    this.#peers = peers;
    return this.#served;
  }

  async pinOf(tag: string, digest: string): Promise<Pin | undefined> {
    const [named, pinned] = [parseReference(tag), parseReference(`${tag}@${digest}`)];
    await this.#open();
    const records = [...this.#index.lookUp(named), ...this.#index.lookUp(pinned)];
    const record = records.find((one) => one.digest === digest);
    if (record === undefined) return undefined;
    return {
      image: tag,
      digest: record.sourceDigest === "" ? digest : record.sourceDigest,
      origin: record.origin,
    };
  }

  async digestOf(tag: string, signal: AbortSignal, access?: PullAccess): Promise<string> {
    const reference = parseReference(tag);
    return this.#registries.during((source) =>
      tryLogins(loginsFor(access, reference), (login) => source.digestOf({ ...reference, login }, signal)),
    );
  }

  async summaryOf(
    reference: string,
    signal: AbortSignal,
    namespaces?: readonly string[],
  ): Promise<ImageSummary> {
    const local = await this.find(reference);
    if (local !== undefined && isVisibleTo(local, namespaces))
      return imageSummaryOf(await this.inspect(reference));
    const parsed = parseReference(reference);
    return this.#registries.during(async (source) => {
      const digest = parsed.isDigest ? parsed.version : await source.digestOf(parsed, signal);
      const known = this.#summaries.get(digest);
      if (known !== undefined) return known;
      const { about, config } = await this.#puller.configOf(parsed, source, digest, signal);
      const summary = imageSummaryOf({ exposedPorts: about.exposedPorts, config });
      if (this.#summaries.size >= summariesKept) this.#summaries.clear();
      this.#summaries.set(digest, summary);
      return summary;
    });
  }

  protect(use: () => ImageUse): void {
    this.#use = use;
  }

  grantLoads(loadedFor: LoadedFor): void {
    this.#index.loadedFor = loadedFor;
  }

  emptyDevicesWhile(isEnabled: () => boolean): void {
    this.#emptiesDevices = isEnabled;
  }

  async remove(reference: string): Promise<PruneReport> {
    const record = await this.#record(reference);
    if (!this.#unused("needed")(record)) throw inUse(reference);
    return this.#sweeper.sweep((records) => records.filter((one) => one === record));
  }

  async prune({ all }: { readonly all: boolean }): Promise<PruneReport> {
    await this.#open();
    const isUnused = this.#unused();
    return this.#sweeper.sweep((records) =>
      records.filter((one) => (all || one.isReplaced) && isUnused(one)),
    );
  }

  async evictStandby(): Promise<boolean> {
    await this.#open();
    return this.#sweeper.evictStandby(() => [this.#unused("needed"), negated(this.#unused())]);
  }

  async load(path: string, options: ArchiveOptions): Promise<readonly Image[]> {
    await this.#open();
    const records = await this.#exchange.load(path, options);
    return records.map((record) => this.#image(record, record.written));
  }

  async *save(
    references: readonly string[],
    { signal }: { readonly signal: AbortSignal },
  ): AsyncGenerator<Uint8Array> {
    const records = await Promise.all(references.map((reference) => this.#record(reference)));
    yield* this.#exchange.save(records, signal);
  }

  async push(
    reference: string,
    destination: string,
    options: { readonly signal: AbortSignal; readonly onProgress?: (progress: PullProgress) => void },
  ): Promise<Image> {
    const to = parseReference(destination);
    const record = await this.#record(reference);
    await this.#exchange.push(record, to, options.signal, options.onProgress ?? (() => {}));
    return this.#image(record, destination);
  }

  async #pull(
    reference: ImageReference,
    { digest, access, isStandby }: EnsureOptions,
    signal: AbortSignal,
    report: (progress: PullProgress) => void,
  ): Promise<ImageRecord> {
    const owner = reference.login && access?.namespace;
    const commit = (record: ImageRecord) =>
      this.#index.put(owner === undefined ? record : { ...record, namespaces: [owner] });
    const scopes = scopesOf(reference, access?.namespace);
    return this.#registries.during(async (source) => {
      const files = withPeers(source, this.#peers, scopes);
      const request = {
        reference,
        source: files,
        origin: "registry",
        scopes,
        isStandby,
        report,
        commit,
      } as const;
      if (digest !== undefined) {
        const isTagged =
          isStandby !== true && (await source.digestOf(reference, signal).catch(unlessNotFound)) === digest;
        if (isTagged) return this.#puller.pull({ ...request, digest }, signal);
        const nameless = { ...reference, version: digest, isDigest: true };
        const replaced = (record: ImageRecord) => commit({ ...record, isReplaced: true });
        return this.#puller.pull({ ...request, reference: nameless, commit: replaced }, signal);
      }
      const known = this.#index.get(formatReference(reference));
      if (known?.origin === "registry" && mayUseImage(known, owner)) {
        const currentDigest = await source.digestOf(reference, signal);
        if (currentDigest === known.sourceDigest && (await isComplete(this.#blobs, known))) return known;
      }
      return this.#puller.pull(request, signal);
    });
  }

  async #copy(
    reference: ImageReference,
    terms: { readonly digest: string; readonly isStandby: boolean | undefined },
    { nodes, pulled, namespaces }: PeerSource,
    signal: AbortSignal,
    report: (progress: PullProgress) => void,
  ): Promise<ImageRecord> {
    if (this.#peers === undefined) throw notHere(reference.written);
    const source = fromHolders(this.#peers.holders(reference.written, nodes));
    const commit = async (record: ImageRecord): Promise<void> => {
      // An index can list any manifest for this node's platform, including one of another namespace.
      if (pulled?.manifests?.includes(record.digest) === false) throw notHere(reference.written);
      await this.#index.put({ ...record, namespaces: namespaces?.slice(), isReplaced: reference.isDigest });
    };
    const origin = pulled === undefined ? "node" : "registry";
    return this.#puller.pull({ ...terms, reference, source, origin, scopes: "any", report, commit }, signal);
  }

  async #record(reference: string): Promise<ImageRecord> {
    if (reference === ownImage) {
      const detail =
        "each node builds this image from its own executable, so it cannot be removed, saved or pushed";
      throw new ImageError(`${reference}: ${detail}`, { code: "bad-reference", reference, detail });
    }
    const parsed = parseReference(reference);
    await this.#open();
    const [record] = this.#index.lookUp(parsed);
    if (record === undefined) throw notHere(reference);
    return record;
  }

  /**
   * Returns a predicate that is true for unused images. By default, the images in `ImageUse.kept`, which may
   * be needed again later, count as used. If `counts` is `needed`, they count as unused.
   */
  #unused(counts: "needed" | "kept" = "kept"): (record: ImageRecord) => boolean {
    const { references, digests, kept = [] } = this.#use();
    const names = this.#namesInUse([...references, ...(counts === "kept" ? kept : [])].flatMap(parsedOf));
    const digestsInUse = new Set(digests);
    return (record) =>
      !names.has(record.canonical) && !(digestsInUse.has(record.digest) && this.#isLastOf(record, names));
  }

  /**
   * Returns the canonical names that `references` protect from removal. A digest reference can match several
   * names of one image, and protects all those names unless another reference already protects one of them.
   */
  #namesInUse(references: readonly ImageReference[]): ReadonlySet<string> {
    const names = new Set(references.map(formatReference));
    for (const reference of references) {
      const found = this.#index.lookUp(reference).map(({ canonical }) => canonical);
      if (!found.some((name) => names.has(name))) for (const name of found) names.add(name);
    }
    return names;
  }

  /**
   * Returns whether none of this image's names is in the protected set `names`. In that case, if the image's
   * digest is in use, the caller protects all of the image's names.
   */
  #isLastOf(record: ImageRecord, names: ReadonlySet<string>): boolean {
    const aliases = this.#index.all().filter(({ digest }) => digest === record.digest);
    return !aliases.some(({ canonical }) => names.has(canonical));
  }

  #stored(record: ImageRecord, isInUse: boolean): StoredImage {
    const { pulledAtMs, isReplaced, isStandby } = record;
    const image = this.#image(record, nameOf(record));
    return { ...image, pulledAtMs, isReplaced, isInUse, ...(isStandby && { isStandby }) };
  }

  #image(record: ImageRecord, reference: string): Image {
    const namespaces = this.#index.namespacesOf(record);
    return {
      reference,
      digest: record.digest,
      layers: distinctLayers(record.layers).map((name) => this.#layers.path(name)),
      config: record.config,
      sizeBytes: record.sizeBytes,
      ...(!namespaces.includes(allNamespaces) && { namespaces }),
    };
  }

  /** Opens the store on first use, and retries on the next use after a failure. */
  #open(): Promise<void> {
    this.#opening ??= this.#prepare().catch((error: unknown) => {
      this.#opening = undefined;
      throw new ImageError(
        `the image store in ${this.#options.root} cannot be used: ${String(error)}`,
        { code: "failed", detail: String(error) },
        { cause: error },
      );
    });
    return this.#opening;
  }

  async #prepare(): Promise<void> {
    const { root } = this.#options;
    await mkdir(root, { recursive: true, mode: 0o700 });
    await chmod(root, 0o700);
    await sweepStaging(join(root, "staging"));
    await this.#blobs.open();
    await this.#access.open();
    await this.#layers.open();
    await this.#index.open((name) => this.#layers.has(name));
  }
}

/**
 * Removes hidden layers, and duplicate layers, which overlayfs rejects. The highest occurrence of a layer
 * covers every file of a lower occurrence, so keeping only the highest gives the same tree.
 */
function distinctLayers(all: readonly string[]): readonly string[] {
  const names = visibleLayers(all);
  return names.filter((name, at) => names.lastIndexOf(name) === at);
}

/** Returns the parsed reference, or an empty list if it is invalid. */
function parsedOf(reference: string): readonly ImageReference[] {
  try {
    return [parseReference(reference)];
  } catch {
    return [];
  }
}

/** Pulls with each of a deployment's logins, and then with the node's own. Reports the first refusal. */
async function tryLogins<T>(
  logins: readonly RegistryLogin[],
  pull: (login?: RegistryLogin) => Promise<T>,
): Promise<T> {
  let refusal: ImageError | undefined;
  for (const login of [...logins, undefined]) {
    try {
      return await pull(login);
    } catch (error) {
      // Some registries report a private repository as missing.
      if (!(error instanceof ImageError && ["unauthorized", "not-found"].includes(error.info.code)))
        throw error;
      refusal ??= error;
    }
  }
  throw refusal;
}

function negated(is: (record: ImageRecord) => boolean): (record: ImageRecord) => boolean {
  return (record) => !is(record);
}

function unlessNotFound(error: unknown): undefined {
  if (error instanceof ImageError && error.info.code === "not-found") return undefined;
  throw error;
}

function abandoned(reference: string): ImageError {
  return new ImageError(`the pull of ${reference} was cancelled`, {
    code: "failed",
    detail: "aborted",
  });
}
