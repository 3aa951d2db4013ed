/** Reads manifests and blobs from registries (OCI distribution-spec 1.1, pull). */
import { ImageError } from "../../../ports/image-store.ts";
import { digestMismatch, sha256 } from "../oci/digest.ts";
import type { BlobSink, ImageSource } from "../oci/image-source.ts";
import { acceptedTypes, badManifest, type Descriptor, manifestBytesMax } from "../oci/manifest.ts";
import { isDigest, type ImageReference } from "../oci/reference.ts";
import { throwIfTransient, requireSuccess } from "./registry-errors.ts";
import { readAll, TransientFailure } from "./registry-http.ts";
import type { RegistrySession } from "./registry-session.ts";

export interface FoundManifest {
  readonly bytes: Uint8Array;
  readonly digest: string;
}

const acceptHeaders = { accept: acceptedTypes };

export class RegistryClient implements ImageSource {
  readonly #session: RegistrySession;

  constructor(ports: { readonly session: RegistrySession }) {
    this.#session = ports.session;
  }

  manifest(reference: ImageReference, version: string, signal: AbortSignal): Promise<FoundManifest> {
    return this.#session.retry(reference, signal, () => this.#manifest(reference, version, signal));
  }

  /**
   * Resolves a reference to its current digest, with HEAD if the registry supports it and otherwise with GET.
   */
  async digestOf(reference: ImageReference, signal: AbortSignal): Promise<string> {
    const { version } = reference;
    const request = { method: "HEAD", path: `manifests/${version}`, headers: acceptHeaders, signal } as const;
    let hasTriedHead = false;
    return this.#session.retry(reference, signal, async () => {
      if (hasTriedHead) return (await this.#manifest(reference, version, signal)).digest;
      hasTriedHead = true;
      const claimed = await this.#session
        .once(reference, request, async (exchange) => {
          await throwIfTransient(exchange);
          return exchange.response.ok ? exchange.response.headers.get("docker-content-digest") : null;
        })
        .catch(ignorePermanentError);
      if (claimed !== null && isDigest(claimed)) return claimed;
      return (await this.#manifest(reference, version, signal)).digest;
    });
  }

  async #manifest(reference: ImageReference, version: string, signal: AbortSignal): Promise<FoundManifest> {
    const request = { path: `manifests/${version}`, headers: acceptHeaders, signal };
    const { written } = reference;
    return this.#session.once(reference, request, async (exchange) => {
      await requireSuccess(exchange, written);
      const bytes = await readAll(exchange, manifestBytesMax, () =>
        badManifest(written, `its manifest is over ${manifestBytesMax} bytes`),
      );
      const digest = sha256(bytes);
      // The `Docker-Content-Digest` header is ignored unless it is a sha256 digest.
      const claimed = exchange.response.headers.get("docker-content-digest") ?? "";
      const expected = isDigest(version) ? version : claimed;
      if (isDigest(expected) && expected !== digest) throw digestMismatch(expected, digest);
      return { bytes, digest };
    });
  }

  async blob(
    reference: ImageReference,
    descriptor: Descriptor,
    sink: BlobSink,
    signal: AbortSignal,
  ): Promise<void> {
    const path = `blobs/${descriptor.digest}`;
    await this.#session.retry(reference, signal, async () => {
      const from = sink.received;
      if (from > 0 && from === descriptor.size) return;
      const headers: Record<string, string> = from > 0 ? { range: `bytes=${from}-` } : {};
      await this.#session.once(reference, { path, headers, signal }, async (exchange) => {
        if (exchange.response.status === 416) {
          await sink.restart();
          throw new TransientFailure("the registry cannot resume the interrupted download");
        }
        await requireSuccess(exchange, reference.written);
        const range = exchange.response.headers.get("content-range") ?? "";
        const continues = exchange.response.status === 206 && range.startsWith(`bytes ${from}-`);
        if (from > 0 && !continues) await sink.restart();
        for await (const chunk of exchange.body()) {
          if (sink.received + chunk.length > descriptor.size)
            throw digestMismatch(descriptor.digest, `more than the declared ${descriptor.size} bytes`);
          await sink.write(chunk);
        }
      });
    });
  }
}

/**
 * Ignores a permanent failure of HEAD, so that GET is tried: a registry's storage may reject HEAD, and a HEAD
 * response has no error text.
 */
function ignorePermanentError(error: unknown): null {
  if (error instanceof ImageError) return null;
  throw error;
}
