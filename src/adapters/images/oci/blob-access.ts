/**
 * Decides which stored blobs and unpacked layers a pull may reuse. A digest proves nothing, because anyone can write
 * it into a manifest. Content therefore has scopes: the namespaces that may use it, or `allNamespaces`, and the
 * repositories that it came from. A pull that has none of these scopes must download the bytes.
 */
import type { BlobStore } from "./blob-store.ts";
import { readManifest } from "./image-details.ts";
import { repositoryOf, type ImageIndex, type ImageRecord } from "./image-index.ts";

const receivedMax = 10_000;

export class BlobAccess {
  readonly #index: ImageIndex;
  readonly #blobs: BlobStore;
  /** `SCOPE DIGEST` of recent downloads, whose images may not be in the index yet. */
  readonly #received = new Set<string>();
  readonly #digests = new WeakMap<ImageRecord, readonly string[]>();

  constructor(index: ImageIndex, blobs: BlobStore) {
    this.#index = index;
    this.#blobs = blobs;
  }

  addReceived(digest: string, scopes: readonly string[]): void {
    if (this.#received.size >= receivedMax) this.#received.clear();
    for (const scope of scopes) this.#received.add(`${scope} ${digest}`);
  }

  async mayUseBlob(digest: string, scopes: readonly string[]): Promise<boolean> {
    if (scopes.some((scope) => this.#received.has(`${scope} ${digest}`))) return true;
    for (const record of this.#recordsIn(scopes)) {
      const manifest = this.#digests.has(record)
        ? undefined
        : await readManifest(this.#blobs, record).catch(() => undefined);
      if (manifest)
        this.#digests.set(
          record,
          [manifest.config, ...manifest.layers].map((one) => one.digest),
        );
      if (this.#digests.get(record)?.includes(digest) === true) return true;
    }
    return false;
  }

  mayUseLayer(name: string, scopes: readonly string[]): boolean {
    return this.#recordsIn(scopes).some(({ layers }) => layers.includes(name));
  }

  #recordsIn(scopes: readonly string[]): readonly ImageRecord[] {
    return this.#index
      .all()
      .filter(
        (record) =>
          (record.origin === "registry" && scopes.includes(repositoryOf(record.canonical))) ||
          this.#index.namespacesOf(record).some((one) => scopes.includes(one)),
      );
  }
}
