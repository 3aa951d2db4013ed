/**
 * The node's image index, which maps references to images and their layers. Kept in memory and in
 * `index.json`, which is replaced atomically.
 */
import { readFile } from "node:fs/promises";
import * as v from "valibot";
import { isErrno } from "../../../linux/files.ts";
import { pinOrigins } from "../../../model/images/pin.ts";
import { allNamespaces } from "../../../model/images/pull-access.ts";
import type { LoadedFor } from "../../../ports/image-store.ts";
import type { Logger } from "../../../ports/logger.ts";
import { writeDurably } from "../../../linux/durable-file.ts";
import { formatReference, repositoryName, type ImageReference } from "./reference.ts";

const recordSchema = v.object({
  /** The normalized reference (see `formatReference`). */
  canonical: v.string(),
  /** The reference as the user wrote it. */
  written: v.string(),
  digest: v.string(),
  /**
   * The digest to which the registry resolved the reference: that of the manifest, or of the multi-platform
   * index that lists the manifest.
   */
  sourceDigest: v.optional(v.string(), ""),
  /**
   * Digests of earlier multi-platform indexes that listed the same manifest. They are kept because
   * deployments may be pinned to them.
   */
  earlierSources: v.optional(v.array(v.string()), []),
  /** The indexes that lead to the manifest. Other nodes need them to verify a copy. */
  indexes: v.exactOptional(v.array(v.string())),
  origin: v.optional(v.picklist(pinOrigins), "unknown"),
  /** The names of the image's layers in the layer store, lowest first. */
  layers: v.array(v.string()),
  sizeBytes: v.number(),
  /** Use `ImageIndex.namespacesOf`, which adds the namespaces of the fleet's loads. */
  namespaces: v.optional(v.array(v.string())),
  pulledAtMs: v.optional(v.number(), 0),
  /** True if the tag has moved to another image. */
  isReplaced: v.optional(v.boolean(), false),
  /** See `StoredImage.isStandby`. */
  isStandby: v.exactOptional(v.literal(true)),
  config: v.object({
    entrypoint: v.array(v.string()),
    command: v.array(v.string()),
    env: v.array(v.string()),
    workingDirectory: v.string(),
    user: v.string(),
    stopSignal: v.exactOptional(v.string()),
    volumes: v.exactOptional(v.pipe(v.array(v.string()), v.readonly())),
    isWasm: v.exactOptional(v.boolean()),
  }),
});

const fileSchema = v.object({
  version: v.literal(1),
  images: v.array(recordSchema),
});

/**
 * Limit on `earlierSources`. A multi-platform index gets a new digest whenever the image of any platform
 * changes, so the list would otherwise grow without bound.
 */
const earlierSourcesMax = 16;

export type ImageRecord = v.InferOutput<typeof recordSchema>;

export class ImageIndex {
  loadedFor: LoadedFor = () => undefined;
  readonly #path: string;
  readonly #log: Logger;
  #records: ReadonlyMap<string, ImageRecord> = new Map();
  #writing: Promise<unknown> = Promise.resolve();

  constructor(ports: { readonly log: Logger }, path: string) {
    this.#log = ports.log;
    this.#path = path;
  }

  /** Loads the index from disk, and drops images that have a missing layer. */
  async open(hasLayer: (name: string) => boolean): Promise<void> {
    const complete = (await this.#read()).filter((record) => record.layers.every(hasLayer));
    this.#records = new Map(complete.map((record) => [record.canonical, record]));
  }

  get(canonical: string): ImageRecord | undefined {
    return this.#records.get(canonical);
  }

  /**
   * Returns the image with exactly this reference. Failing that, for a digest reference, returns the
   * repository's images whose manifest or source index has that digest.
   */
  lookUp(reference: ImageReference): readonly ImageRecord[] {
    const named = this.get(formatReference(reference));
    if (named !== undefined) return [named];
    if (!reference.isDigest) return [];
    return this.all().filter(
      ({ canonical, digest, sourceDigest, earlierSources }) =>
        [digest, sourceDigest, ...earlierSources].includes(reference.version) &&
        repositoryOf(canonical) === repositoryName(reference),
    );
  }

  all(): readonly ImageRecord[] {
    return [...this.#records.values()];
  }

  /** Returns the namespaces that may use the image. The list may include `allNamespaces`. */
  namespacesOf(record: ImageRecord): readonly string[] {
    const loaded = this.loadedFor(byDigest(record));
    if (loaded === undefined) return record.namespaces ?? [allNamespaces];
    return [...new Set([...ownNamespaces(record), ...loaded])];
  }

  /**
   * Adds a record, which becomes visible only once it is durable. The previous image with that tag stays
   * available by digest.
   */
  put(record: ImageRecord): Promise<void> {
    return this.exclusively((write) => write(withSharedAccess(this.all(), record)));
  }

  /** Moves `tag` to a local image, with the origin `node`. Returns false if the image is missing. */
  tag(image: ImageReference, tag: ImageReference): Promise<boolean> {
    return this.exclusively(async (write) => {
      const [found] = this.lookUp(image);
      if (found === undefined) return false;
      const canonical = formatReference(tag);
      const current = this.get(canonical);
      if (current?.origin === "node" && current.digest === found.digest) return true;
      const others = this.all().filter((record) => record !== found || !found.isReplaced);
      const named = { ...found, canonical, written: tag.written, namespaces: ownNamespaces(found) };
      await write(withRecord(others, { ...named, origin: "node", isReplaced: false }));
      return true;
    });
  }

  /** Runs `work` with exclusive access to the index. `write` durably replaces all records. */
  async exclusively<T>(
    work: (write: (records: readonly ImageRecord[]) => Promise<void>) => Promise<T>,
  ): Promise<T> {
    const turn = this.#writing.then(() =>
      work(async (images) => {
        await writeDurably(this.#path, JSON.stringify({ version: 1, images }));
        this.#records = new Map(images.map((record) => [record.canonical, record]));
      }),
    );
    // A failed change is reported to its caller and must not fail the next change.
    this.#writing = turn.catch(() => {});
    return turn;
  }

  async #read(): Promise<readonly ImageRecord[]> {
    let text: string;
    try {
      text = await readFile(this.#path, "utf8");
    } catch (error) {
      if (isErrno(error, "ENOENT")) return [];
      throw error;
    }
    try {
      return v.parse(fileSchema, JSON.parse(text)).images;
    } catch (error) {
      // Images can be pulled again, so a corrupt index must not stop the agent from starting.
      this.#log.error("cannot read the image index; starting with an empty one", {
        path: this.#path,
        error: String(error),
      });
      return [];
    }
  }
}

/** A pull without namespaces is public. A load of protocol 6 has none either, and gets those of any other load. */
function ownNamespaces({ namespaces, origin }: ImageRecord): string[] {
  return namespaces ?? (origin === "node" ? [] : [allNamespaces]);
}

/** Adds a record. All names of one image in a repository have the same `namespaces`, which a pull only widens. */
function withSharedAccess(all: readonly ImageRecord[], record: ImageRecord): readonly ImageRecord[] {
  const isSame = (one: ImageRecord): boolean => byDigest(one) === byDigest(record);
  const namespaces = [...new Set([...all.filter(isSame), record].flatMap(ownNamespaces))];
  const isPublic = (one: ImageRecord): boolean => one.origin !== "node" && namespaces.includes(allNamespaces);
  return withRecord(all, record).map((one) =>
    isSame(one) ? { ...one, namespaces: isPublic(one) ? undefined : namespaces } : one,
  );
}

function withRecord(all: readonly ImageRecord[], record: ImageRecord): readonly ImageRecord[] {
  const records = new Map(all.map((one) => [one.canonical, one]));
  const before = records.get(record.canonical);
  if (before !== undefined && before.digest !== record.digest) {
    const canonical = byDigest(before);
    const byDigestRecord = records.get(canonical) ?? { ...before, canonical, isReplaced: true };
    records.set(canonical, {
      ...byDigestRecord,
      earlierSources: earlierSourcesOf(byDigestRecord, before),
    });
  }
  records.set(record.canonical, { ...record, earlierSources: earlierSourcesOf(record, before) });
  return [...records.values()];
}

function earlierSourcesOf(record: ImageRecord, before: ImageRecord | undefined): string[] {
  if (before?.digest !== record.digest) return record.earlierSources;
  const all = new Set([...record.earlierSources, ...before.earlierSources, before.sourceDigest]);
  all.delete(record.sourceDigest);
  return [...all].slice(-earlierSourcesMax);
}

function byDigest(record: ImageRecord): string {
  return `${repositoryOf(record.canonical)}@${record.digest}`;
}

export function repositoryOf(canonical: string): string {
  return canonical.replace(/(?:@sha256:[0-9a-f]{64}|:[^:/]+)$/, "");
}
