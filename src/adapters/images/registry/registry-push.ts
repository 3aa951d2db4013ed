/** Pushes images to registries (OCI distribution-spec 1.1): the blobs first, then the manifest. */
import { defined } from "../../../model/assert.ts";
import type { PullProgress } from "../../../model/images/image.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { ImageError } from "../../../ports/image-store.ts";
import { Semaphore } from "../../../linux/semaphore.ts";
import { type Descriptor, mediaTypeOf } from "../oci/manifest.ts";
import type { ImageReference } from "../oci/reference.ts";
import { requireSuccess } from "./registry-errors.ts";
import type { PushedImage } from "./registry-messages.ts";
import type { RegistryRequest, RegistrySession } from "./registry-session.ts";

export interface RegistryPushOptions {
  readonly parallelUploads: number;
  /** Chunk size, used when a monolithic upload is rejected as too large. */
  readonly chunkBytes: number;
}

interface Upload {
  readonly location: string;
  /** The registry's minimum size for every chunk except the last. */
  readonly chunkBytesMin: number;
}

type RequestScope = Pick<RegistryRequest, "signal" | "actions" | "alsoFrom">;

const blobHeaders = { "content-type": "application/octet-stream" };

export class RegistryPush {
  readonly #session: RegistrySession;
  readonly #options: RegistryPushOptions;

  constructor(ports: { readonly session: RegistrySession }, options: RegistryPushOptions) {
    this.#session = ports.session;
    this.#options = options;
  }

  /** Uploads the blobs that the registry lacks, then the manifest. Rejects with ImageError. */
  async push(
    destination: ImageReference,
    image: PushedImage,
    signal: AbortSignal,
    report: (progress: PullProgress) => void,
  ): Promise<void> {
    const { manifest } = image;
    const blobs = new Map([...manifest.layers, manifest.config].map((blob) => [blob.digest, blob]));
    const total = [...blobs.values()].reduce((sum, blob) => sum + blob.size, 0);
    const progress = { bytes: 0, bytesTotal: total, layersDone: 0, layersTotal: blobs.size };
    const permits = new Semaphore(this.#options.parallelUploads);
    const controller = new AbortController();
    const both = AbortSignal.any([signal, controller.signal]);
    const uploads = [...blobs.values()].map((blob) =>
      permits.run(async () => {
        await this.#blob(destination, blob, image, both);
        progress.bytes += blob.size;
        progress.layersDone += 1;
        report({ ...progress });
      }),
    );
    // The first failure aborts the other uploads and is the one reported.
    for (const upload of uploads) upload.catch((error: unknown) => controller.abort(error));
    const outcomes = await Promise.allSettled(uploads);
    signal.throwIfAborted();
    if (outcomes.some(({ status }) => status === "rejected")) throw controller.signal.reason;
    await this.#manifest(destination, image, signal);
  }

  async #blob(
    destination: ImageReference,
    blob: Descriptor,
    image: PushedImage,
    signal: AbortSignal,
  ): Promise<void> {
    const from = image.repositories[blob.digest];
    const scope = {
      signal,
      actions: "pull,push",
      ...omitUndefined({ alsoFrom: from }),
    } as const;
    // An interrupted upload restarts from the beginning; the registry cleans up the partial one.
    await this.#session.retry(destination, signal, async () => {
      signal.throwIfAborted();
      const exists = await this.#session.once(
        destination,
        { ...scope, method: "HEAD", path: `blobs/${blob.digest}` },
        // A registry's storage may reject HEAD, so ignore errors here. The upload will report them.
        async ({ response }) => response.ok,
      );
      if (exists) return;
      const mount =
        from === undefined
          ? ""
          : `?mount=${encodeURIComponent(blob.digest)}&from=${encodeURIComponent(from)}`;
      const upload = await this.#begin(destination, mount, scope);
      if (upload === undefined) return;
      const file = Bun.file(defined(image.files[blob.digest], "a file for each blob"));
      const isAccepted = await this.#session.once(
        destination,
        finalRequest(upload.location, blob, file, signal),
        async (exchange) => {
          if (exchange.response.status === 413 && blob.size > this.#options.chunkBytes) return false;
          await requireSuccess(exchange, destination.written);
          return true;
        },
      );
      if (!isAccepted) await this.#uploadChunked(destination, blob, file, signal);
    });
  }

  /** Starts an upload session. Returns undefined if the registry mounted the blob from another repository. */
  #begin(destination: ImageReference, query: string, scope: RequestScope): Promise<Upload | undefined> {
    const request = { ...scope, method: "POST", path: `blobs/uploads/${query}` } as const;
    return this.#session.once(destination, request, async (exchange) => {
      await requireSuccess(exchange, destination.written);
      const { response } = exchange;
      if (response.status === 201) return undefined;
      const chunkBytesMin = Number(response.headers.get("oci-chunk-min-length") ?? "0");
      return {
        location: locationOf(response, destination),
        chunkBytesMin: Number.isSafeInteger(chunkBytesMin) ? chunkBytesMin : 0,
      };
    });
  }

  /**
   * Uploads in chunks, for registries behind a proxy that limits request size. This is only a fallback,
   * because some registries reject chunks or limit them to a few megabytes.
   */
  async #uploadChunked(
    destination: ImageReference,
    blob: Descriptor,
    file: Blob,
    signal: AbortSignal,
  ): Promise<void> {
    const scope = { signal, actions: "pull,push" } as const;
    const upload = await this.#begin(destination, "", scope);
    if (upload === undefined) return;
    const chunkBytes = Math.max(this.#options.chunkBytes, upload.chunkBytesMin);
    let { location } = upload;
    let sent = 0;
    while (blob.size - sent > chunkBytes) {
      const end = sent + chunkBytes;
      const headers = { ...blobHeaders, "content-range": `${sent}-${end - 1}` };
      const body = file.slice(sent, end);
      const request = { ...scope, method: "PATCH", path: location, headers, body } as const;
      location = await this.#session.once(destination, request, async (exchange) => {
        await requireSuccess(exchange, destination.written);
        const { response } = exchange;
        return locationOf(response, destination);
      });
      sent = end;
    }
    const last = finalRequest(location, blob, file.slice(sent, blob.size), signal);
    await this.#session.once(destination, last, (exchange) => requireSuccess(exchange, destination.written));
  }

  async #manifest(destination: ImageReference, image: PushedImage, signal: AbortSignal): Promise<void> {
    const body = new Blob([new Uint8Array(image.manifestBytes)]);
    const headers = { "content-type": mediaTypeOf(image.manifestBytes) };
    const path = `manifests/${destination.version}`;
    const request = { method: "PUT", path, headers, body, signal, actions: "pull,push" } as const;
    await this.#session.request(destination, request, (exchange) =>
      requireSuccess(exchange, destination.written),
    );
  }
}

/** Returns the PUT request that completes an upload, with the whole blob or its last chunk. */
function finalRequest(
  location: string,
  { digest }: Descriptor,
  body: Blob,
  signal: AbortSignal,
): RegistryRequest {
  const path = `${location}${location.includes("?") ? "&" : "?"}digest=${encodeURIComponent(digest)}`;
  return { signal, actions: "pull,push", method: "PUT", path, headers: blobHeaders, body };
}

function locationOf(response: Response, { registry }: ImageReference): string {
  const location = response.headers.get("location");
  if (location !== null && location !== "") return location;
  throw new ImageError(`the registry ${registry} did not return an upload location`, {
    code: "failed",
    detail: `status ${response.status} without a Location`,
  });
}
