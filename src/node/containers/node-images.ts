/**
 * The image API of this node: list, pull, load, save, push and remove. Also protects images that are in use
 * from removal.
 */
import type { PeerImages } from "../images/peer-images.ts";
import type { ImageEvent, ImagesApi, LoadOptions, PruneOptions } from "../../api/images.ts";
import type { CohortState } from "../../core/cohort/state.ts";
import { imagesOfVersions } from "../../core/cohort/versions/pins.ts";
import { advise } from "../../model/problems/advice-text.ts";
import type { Advised } from "../../model/problems/advice.ts";
import type {
  Image,
  ImageDetails,
  ImageSummary,
  PruneReport,
  PullProgress,
  StoredImage,
} from "../../model/images/image.ts";
import { withLoadHint } from "../../model/images/missing-image.ts";
import type { BlobId } from "../../model/images/partial-archive.ts";
import type { BlobSharing } from "../images/blob-sharing.ts";
import { isTag, pinnedReference } from "../../model/images/pin.ts";
import type { PromiseTerms } from "../../model/cohort/promise.ts";
import type { Problem } from "../../model/problems/problem.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import type { PullPolicy } from "../../model/deployment/spec.ts";
import { namespaceDefault } from "../../model/deployment/declaration.ts";
import type { Clock } from "../../ports/clock.ts";
import { imagesOf } from "../../model/deployment/template.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import {
  ImageError,
  type ForeignImage,
  type ImageErrorInfo,
  type ImageExchange,
  type ImageStore,
  type ImageUse,
} from "../../ports/image-store.ts";
import { StandbyImages } from "../promises/admission/standby-images.ts";
import type { LoadedImage } from "../../model/images/loaded-image.ts";
import type { LoadedImages } from "../images/loaded/loaded-images.ts";

export interface NodeImagesPorts {
  readonly images: ImageStore & ImageExchange;
  readonly clock: Clock;
  /** Undefined for an image store outside a fleet. */
  readonly loaded?: LoadedImages;
  readonly peerImages?: Pick<PeerImages, "describe">;
  readonly sharing?: Pick<BlobSharing, "missing" | "holders">;
  readonly promiseTable: { entries(): Iterable<HeldImages> };
  /**
   * Returns the cohorts that this node is a member of. The images of those deployments' retained versions are
   * protected from automatic removal.
   */
  readonly cohorts: () => readonly { readonly state: CohortState | undefined }[];
}

/** The parts of a promise that refer to images. */
interface HeldImages {
  readonly terms: PromiseTerms;
  /** In template order, with init containers first. */
  readonly containers: readonly { readonly imageDigest?: string }[];
}

type ImageResult = Omit<Extract<ImageEvent, { kind: "done" }>, "kind">;

/** Minimum interval between progress events. */
const progressIntervalMs = 100;
const addedMax = 256;
const summaryTimeoutMs = 10_000;

export class NodeImages implements ImagesApi {
  readonly standby: StandbyImages;
  readonly #images: ImageStore & ImageExchange;
  readonly #clock: Clock;
  readonly #loaded: LoadedImages | undefined;
  readonly #peerImages: NodeImagesPorts["peerImages"];
  readonly #sharing: NodeImagesPorts["sharing"];
  readonly #promiseTable: NodeImagesPorts["promiseTable"];
  readonly #cohorts: NodeImagesPorts["cohorts"];
  /** The time of the last user pull or load, by digest, oldest first. */
  readonly #addedAtMs = new Map<string, number>();

  constructor(ports: NodeImagesPorts) {
    this.standby = new StandbyImages(ports.clock);
    this.#images = ports.images;
    this.#clock = ports.clock;
    this.#loaded = ports.loaded;
    this.#peerImages = ports.peerImages;
    this.#sharing = ports.sharing;
    this.#promiseTable = ports.promiseTable;
    this.#cohorts = ports.cohorts;
  }

  /** Starts protecting the images that the promise table needs from removal. */
  start(): void {
    this.#images.protect(() => this.#loaded?.protect(this.#inUse()) ?? this.#inUse());
  }

  #inUse(): ImageUse {
    return imagesInUse(this.#promiseTable.entries(), this.#cohorts(), this.standby);
  }

  async list(): Promise<readonly StoredImage[]> {
    const images = await withImageProblems(() => this.#images.list());
    return this.#loaded?.withStatus(images, this.#inUse()) ?? images;
  }

  async loaded(namespaces?: readonly string[]): Promise<readonly LoadedImage[]> {
    return (await this.#loaded?.list(namespaces)) ?? [];
  }

  inspect(reference: string): Promise<ImageDetails> {
    return withImageProblems(() => this.#images.inspect(reference));
  }

  async summary(reference: string, namespaces?: readonly string[]): Promise<ImageSummary> {
    const abort = new AbortController();
    const cancel = this.#clock.at(this.#clock.now() + summaryTimeoutMs, () => abort.abort());
    try {
      return await withImageProblems(
        async () =>
          (await this.#loaded?.resolver.summary(reference, namespaces)) ??
          this.#images
            .summaryOf(reference, abort.signal, namespaces)
            .catch((error: unknown) => this.#summaryFromPeers(reference, namespaces, error)),
      );
    } catch (error) {
      if (!abort.signal.aborted) throw error;
      const message = `the registry of ${reference} did not respond within ${summaryTimeoutMs / 1_000} s`;
      throw new ProblemError({ code: "unreachable", message }, { cause: error });
    } finally {
      cancel();
    }
  }

  /** Keeps the registry's `not-found` only if no other node finds the image either. */
  async #summaryFromPeers(
    reference: string,
    namespaces: readonly string[] | undefined,
    error: unknown,
  ): Promise<ImageSummary> {
    if (!(error instanceof ImageError) || error.info.code !== "not-found") throw error;
    const found = (await this.#peerImages?.describe(reference, namespaces)) ?? "none";
    if (typeof found !== "string") return found;
    const message = `${error.message}, unless it is on a machine that could not be asked`;
    throw found === "none" ? error : new ProblemError({ code: "unreachable", message }, { cause: error });
  }

  async *pull(reference: string, { pull }: { readonly pull: PullPolicy }): AsyncGenerator<ImageEvent> {
    yield* withProgress(this.#clock, async (signal, onProgress) => {
      if (pull === "missing") await this.#loaded?.resolver.updateTag(reference, signal);
      const image = await this.#images.ensure(reference, { signal, pull, onProgress }).catch(failedPull);
      if (pull === "always" && isTag(reference)) await this.#loaded?.withdraw(reference);
      this.#recordAdded([image]);
      return [{ image }];
    });
  }

  async missingBlobs(blobs: readonly BlobId[], image?: string): Promise<readonly string[]> {
    const nodes = this.#loaded?.resolver.likelyHolders(image) ?? [];
    return this.#sharing?.missing(blobs, nodes) ?? blobs.map(({ digest }) => digest);
  }

  async *load(path: string, options: LoadOptions): AsyncGenerator<ImageEvent> {
    const { name, local = false, build = false, namespace = build ? undefined : namespaceDefault } = options;
    if (namespace === undefined && this.#loaded?.recordsNamespaces === true)
      throw new ProblemError({
        code: "invalid-request",
        message: "a build belongs to its project's namespace, and the request names none",
        next: "upgrade the CLI that sent the build",
      });
    const terms = { local, build, ...omitUndefined({ namespace }) };
    yield* withProgress(this.#clock, async (signal, report) => {
      const results: ImageResult[] = [];
      let latest: PullProgress = { bytes: 0, bytesTotal: 0, layersDone: 0, layersTotal: 0 };
      const onProgress = (progress: PullProgress): void => report((latest = progress));
      const onCopying = (nodes: readonly string[]): void => report({ ...latest, stage: "copying", nodes });
      const forwarding = local ? undefined : this.#loaded?.forwarding;
      const onForeign =
        forwarding &&
        (async (image: ForeignImage) => {
          onCopying([]);
          results.push(await forwarding.forward(image, terms, signal));
        });
      const omittedFrom = this.#sharing?.holders(path, this.#loaded?.resolver.likelyHolders(name) ?? []);
      const images = await this.#images.load(path, {
        signal,
        namespaces: namespace === undefined ? [] : [namespace],
        onProgress,
        ...omitUndefined({ name, onForeign, omittedFrom }),
      });
      this.#recordAdded(images);
      for (const image of images) {
        const distribution = await this.#loaded?.publish(image, { ...terms, onCopying }, signal);
        results.push({ image, ...omitUndefined({ distribution }) });
      }
      return results;
    });
  }

  /**
   * Returns the wall-clock time when a user last pulled or loaded the image, or undefined if none has since
   * this agent started.
   */
  broughtAtMs(digest: string): number | undefined {
    return this.#addedAtMs.get(digest);
  }

  #recordAdded(images: readonly Image[]): void {
    for (const { digest } of images) {
      this.#addedAtMs.delete(digest);
      this.#addedAtMs.set(digest, this.#clock.wallMs());
    }
    for (const digest of [...this.#addedAtMs.keys()].slice(0, -addedMax)) this.#addedAtMs.delete(digest);
  }

  async *save(references: readonly string[]): AsyncGenerator<Uint8Array> {
    const { signal } = new AbortController();
    for (const reference of references)
      await withImageProblems(async () => this.#loaded?.resolver.updateTag(reference, signal));
    const pieces = this.#images.save(references, { signal });
    try {
      for (;;) {
        const { done, value } = await withImageProblems(() => pieces.next());
        if (done === true) return;
        yield value;
      }
    } finally {
      await pieces.return(undefined);
    }
  }

  async *push(reference: string, destination: string): AsyncGenerator<ImageEvent> {
    yield* withProgress(this.#clock, async (signal, onProgress) => {
      await this.#loaded?.resolver.updateTag(reference, signal);
      return [{ image: await this.#images.push(reference, destination, { signal, onProgress }) }];
    });
  }

  remove(reference: string): Promise<PruneReport> {
    return withImageProblems(
      async () => (await this.#loaded?.remove(reference)) ?? this.#images.remove(reference),
    );
  }

  prune({ all, loaded = false }: PruneOptions): Promise<PruneReport> {
    return withImageProblems(async () => {
      const fleet = (loaded ? await this.#loaded?.prune() : undefined) ?? { images: [], bytes: 0 };
      const { images, bytes } = await this.#images.prune({ all });
      return { images: [...fleet.images, ...images], bytes: fleet.bytes + bytes };
    });
  }
}

/**
 * Returns the images that must not be removed: the images of all promises, and the images that containers
 * run, even if the tag now points to another image. A container's image is also listed as `name@digest`, the
 * name under which the image store keeps it. Other names of the same image do not count as in use.
 */
function imagesInUse(
  entries: Iterable<HeldImages>,
  cohorts: ReturnType<NodeImagesPorts["cohorts"]>,
  standby: StandbyImages,
): ImageUse {
  const kept = new Set(
    cohorts.flatMap(({ state }) => (state?.status === "active" ? imagesOfVersions(state) : [])),
  );
  for (const reference of standby.references("optional")) kept.add(reference);
  const references = [...standby.references()];
  const digests: string[] = [];
  for (const { terms, containers } of entries) {
    references.push(...imagesOf(terms.template), ...(terms.pins ?? []).map(pinnedReference));
    for (const reference of terms.keptImages ?? []) kept.add(reference);
    const { initContainers, containers: others } = terms.template;
    for (const [at, { image }] of [...initContainers, ...others].entries()) {
      const digest = containers[at]?.imageDigest;
      if (digest === undefined) continue;
      digests.push(digest);
      if (!image.includes("@")) references.push(`${image}@${digest}`);
    }
  }
  return { references, digests, kept };
}

/**
 * Runs `work` and yields its progress, at most once per `progressIntervalMs`. If the consumer is slower, it
 * gets only the latest update.
 */
async function* withProgress(
  clock: Clock,
  work: (
    signal: AbortSignal,
    onProgress: (progress: PullProgress) => void,
  ) => Promise<readonly ImageResult[]>,
): AsyncGenerator<ImageEvent> {
  const abort = new AbortController();
  const status: { latest?: PullProgress; isOver: boolean } = { isOver: false };
  const working = withImageProblems(() => work(abort.signal, (progress) => void (status.latest = progress)));
  const over = working.then(
    () => void (status.isOver = true),
    () => void (status.isOver = true),
  );
  try {
    while (!status.isOver) {
      const { promise, resolve } = Promise.withResolvers<void>();
      const cancel = clock.at(clock.now() + progressIntervalMs, resolve);
      await Promise.race([promise, over]);
      cancel();
      const { latest } = status;
      delete status.latest;
      if (latest !== undefined) yield { kind: "progress", progress: latest };
    }
    for (const result of await working) yield { kind: "done", ...result };
  } finally {
    abort.abort();
  }
}

/**
 * Rethrows a pull error. If the image was not found or access was denied, adds a hint to load it from a file.
 * This is separate from `nextSteps`, because a push fails with the same codes and the hint would be wrong
 * there.
 */
function failedPull(error: unknown): never {
  if (!(error instanceof ImageError)) throw error;
  const { info } = error;
  if (info.code !== "not-found" && info.code !== "unauthorized") throw error;
  const { next = "", ...problem } = problemOfImage(error.message, info);
  throw new ProblemError({ ...problem, ...withLoadHint(next, info.reference) }, { cause: error });
}

/** Runs `work`, converting an ImageError into a ProblemError. */
async function withImageProblems<T>(work: () => Promise<T>): Promise<T> {
  try {
    return await work();
  } catch (error) {
    if (!(error instanceof ImageError)) throw error;
    throw new ProblemError(problemOfImage(error.message, error.info), { cause: error });
  }
}

const nextSteps: Readonly<Partial<Record<ImageErrorInfo["code"], Advised>>> = {
  "not-found": { next: "check the name and the tag" },
  "not-here": advise`${{ kind: "list-images" }} lists the images on this node; ${{ kind: "pull-image" }} pulls one`,
  "in-use": advise`delete or change the deployments that need it first: ${{ kind: "list-promises" }}`,
  "missing-layer": { next: "load the complete archive" },
  unauthorized: { next: "log in to the registry, or check the image name" },
  "registry-unreachable": { next: "check the registry's host name and this node's network" },
  "rate-limited": { next: "wait, or log in: many registries have higher limits for authenticated users" },
  "digest-mismatch": {
    next: "the download was altered between the registry and this node, and was discarded",
  },
  "plain-http": { next: "to allow plain HTTP, add the registry to plainHttpRegistries" },
  "disk-full": advise`free some disk space, or remove unused images: ${{ kind: "prune-images" }}; ${{ kind: "prune-loaded-images" }} removes old builds from the fleet`,
};

const codes: Readonly<Partial<Record<ImageErrorInfo["code"], Problem["code"]>>> = {
  "bad-reference": "invalid-request",
  "not-found": "not-found",
  "not-here": "not-found",
  "missing-layer": "not-found",
  "in-use": "conflict",
};

function problemOfImage(message: string, info: ImageErrorInfo): Problem {
  return { code: codes[info.code] ?? "image-failed", message, ...nextSteps[info.code] };
}
