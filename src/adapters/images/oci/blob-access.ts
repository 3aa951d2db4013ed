/**
 * Decides which stored blobs and unpacked layers a pull may reuse. A digest proves nothing, because anyone can write
 * it into a manifest. Content therefore has scopes: the namespaces that may use it, or `allNamespaces`, and the
 * repositories that it came from. A pull that has none of these scopes must download the bytes.
 */
import { readFile, writeFile } from "node:fs/promises";
import type { BlobStore } from "./blob-store.ts";
import { readManifest } from "./image-details.ts";
import { repositoryOf, type ImageIndex, type ImageRecord } from "./image-index.ts";
import type { Manifest } from "./manifest.ts";

const receivedMax = 10_000;

export class BlobAccess {
  readonly #index: ImageIndex;
  readonly #blobs: BlobStore;
  /** The file with the lines of `#received`. A lost line costs only a download, so it is not synced. */
  readonly #path: string;
  /** `SCOPE DIGEST` of recent downloads, whose images may not be in the index yet. */
  #received = new Set<string>();
  readonly #manifests = new WeakMap<ImageRecord, Manifest>();

  constructor(index: ImageIndex, blobs: BlobStore, path: string) {
    this.#index = index;
    this.#blobs = blobs;
    this.#path = path;
  }

  async open(): Promise<void> {
    this.#received = new Set((await readFile(this.#path, "utf8").catch(() => "")).split("\n"));
  }

  async addReceived(digest: string, scopes: readonly string[]): Promise<void> {
    const isFull = this.#received.size >= receivedMax;
    if (isFull) this.#received.clear();
    const lines = scopes.map((scope) => `${scope} ${digest}`).filter((line) => !this.#received.has(line));
    for (const line of lines) this.#received.add(line);
    await writeFile(this.#path, lines.map((line) => `\n${line}`).join(""), { flag: isFull ? "w" : "a" });
  }

  async mayUseBlob(digest: string, scopes: readonly string[]): Promise<boolean> {
    if (scopes.some((scope) => this.#received.has(`${scope} ${digest}`))) return true;
    for (const record of this.#recordsIn(scopes)) {
      const manifest =
        this.#manifests.get(record) ?? (await readManifest(this.#blobs, record).catch(() => undefined));
      if (manifest === undefined) continue;
      this.#manifests.set(record, manifest);
      if ([manifest.config, ...manifest.layers].some((one) => one.digest === digest)) return true;
    }
    return false;
  }

  mayUseLayer(name: string, scopes: readonly string[]): boolean {
    return this.#recordsIn(scopes).some(({ layers }) => layers.includes(name));
  }

  #recordsIn(scopes: readonly string[]): readonly ImageRecord[] {
    const isIn = (record: ImageRecord): boolean =>
      (record.origin === "registry" && scopes.includes(repositoryOf(record.canonical))) ||
      this.#index.namespacesOf(record).some((one) => scopes.includes(one));
    return this.#index.all().filter(isIn);
  }
}
