/**
 * An image source that tries each mirror in order and then the registry. Digests are verified whichever
 * source responds.
 */
import { ImageError } from "../../../ports/image-store.ts";
import type { Logger } from "../../../ports/logger.ts";
import type { BlobSink, ImageSource } from "../oci/image-source.ts";
import type { Descriptor } from "../oci/manifest.ts";
import type { ImageReference } from "../oci/reference.ts";
import type { RegistryClient } from "./registry-client.ts";

export class MirroredSource implements ImageSource {
  readonly #client: RegistryClient;
  readonly #log: Pick<Logger, "info">;
  readonly #mirrors: ReadonlyMap<string, readonly string[]>;

  /** `mirrors` maps a registry's name in references to the `host:port` of its mirrors. */
  constructor(
    ports: { readonly client: RegistryClient; readonly log: Pick<Logger, "info"> },
    mirrors: Readonly<Record<string, readonly string[]>>,
  ) {
    this.#client = ports.client;
    this.#log = ports.log;
    this.#mirrors = new Map(Object.entries(mirrors));
  }

  manifest(
    reference: ImageReference,
    version: string,
    signal: AbortSignal,
  ): Promise<{ readonly bytes: Uint8Array; readonly digest: string }> {
    return this.#first(reference, signal, (from) => this.#client.manifest(from, version, signal));
  }

  digestOf(reference: ImageReference, signal: AbortSignal): Promise<string> {
    return this.#first(reference, signal, (from) => this.#client.digestOf(from, signal));
  }

  blob(
    reference: ImageReference,
    descriptor: Descriptor,
    sink: BlobSink,
    signal: AbortSignal,
  ): Promise<void> {
    return this.#first(reference, signal, async (from) => {
      try {
        await this.#client.blob(from, descriptor, sink, signal);
      } catch (error) {
        // Discard the corrupt bytes, so that the next source does not resume from them.
        if (error instanceof ImageError && error.info.code === "digest-mismatch") await sink.restart();
        throw error;
      }
    });
  }

  async #first<T>(
    reference: ImageReference,
    signal: AbortSignal,
    request: (from: ImageReference) => Promise<T>,
  ): Promise<T> {
    const failures: string[] = [];
    for (const mirror of this.#mirrors.get(reference.registry) ?? []) {
      try {
        return await request({ ...reference, registry: mirror, login: undefined });
      } catch (error) {
        signal.throwIfAborted();
        if (!(error instanceof ImageError)) throw error;
        failures.push(formatMirrorFailure(mirror, reference, error));
        this.#log.info("a mirror failed; trying the next source", {
          mirror,
          image: reference.written,
          error: error.message,
        });
      }
    }
    try {
      return await request(reference);
    } catch (error) {
      // A node with mirrors often has no route to the registry, so the message also lists the mirrors'
      // failures, which are the likely cause.
      const isUnreachable = error instanceof ImageError && error.info.code === "registry-unreachable";
      if (!isUnreachable || failures.length === 0) throw error;
      throw new ImageError(`${failures.join(", ")}, and ${error.message}`, error.info, { cause: error });
    }
  }
}

function formatMirrorFailure(mirror: string, { written }: ImageReference, error: ImageError): string {
  return error.info.code === "not-found"
    ? `the mirror ${mirror} has no ${written}`
    : `the mirror ${mirror} failed (${error.message})`;
}
