/**
 * Store of unpacked layers. A layer is stored as `layers/<hex>`, named by its diff ID. If unpacking it used
 * files of its lower layers (see lower-layers.ts), it is stored as `layers/stack-<hex>`, named by its chain
 * ID. Either name gets the prefix `bottom-` if the layer hides all lower layers.
 *
 * A child process unpacks each layer into a temporary directory, which is synced and renamed, so a layer that
 * exists is complete. A sync flushes the whole filesystem, so layers that finish at about the same time share
 * a single sync.
 */
import { renameSync } from "node:fs";
import { mkdir, readdir, rm } from "node:fs/promises";
import { join } from "node:path";
import { isErrno } from "../../../../linux/files.ts";
import { runProgram } from "../../../../linux/run-program.ts";
import { defined } from "../../../../model/assert.ts";
import { ImageError } from "../../../../ports/image-store.ts";
import { Semaphore } from "../../../../linux/semaphore.ts";
import { KeyedMutex } from "../../../../model/keyed-mutex.ts";
import { parseJson } from "../../../../wire/encoding/json.ts";
import { renameDurably } from "../../../../linux/durable-file.ts";
import { digestMismatch } from "../digest.ts";
import { Rounds } from "./rounds.ts";
import { type UnpackReport, type UnpackRequest, unpackReportSchema } from "./unpack-request.ts";

export interface LayerStoreOptions {
  readonly directory: string;
  /** Directory for temporary files, on the same filesystem as `directory`. */
  readonly staging: string;
  /** Command line that runs `unpackMain`. */
  readonly unpackCommand: readonly string[];
  readonly bytesMax: number;
  readonly entriesMax: number;
  readonly emptiesDevices: () => boolean;
  readonly parallelUnpacks: number;
}

/** Identifies a layer and its position in an image. */
export interface LayerIdentity {
  /** Digest of the layer's uncompressed archive. */
  readonly diffId: string;
  /** Digest over the diff IDs from the lowest layer up to this one (ChainID in image-spec config.md). */
  readonly chainId: string;
}

type UnpackFailure = Exclude<UnpackReport, { readonly outcome: "done" | "lower-layers-needed" }>;

interface LayerBlob {
  readonly path: string;
  /** Returns whether the pull may use this unpacked layer without proof that its blob has the same content. */
  readonly mayUse: (name: string) => boolean;
}

const stderrBytesMax = 4096;

export class LayerStore {
  readonly #options: LayerStoreOptions;
  readonly #present = new Set<string>();
  /** The path of the blob that this run last verified against each layer. */
  readonly #verified = new Map<string, string>();
  readonly #trash: string[] = [];
  readonly #lock = new KeyedMutex();
  readonly #permits: Semaphore;
  readonly #syncs = new Rounds(() => this.#sync());

  constructor(options: LayerStoreOptions) {
    this.#options = options;
    this.#permits = new Semaphore(options.parallelUnpacks);
  }

  async open(): Promise<void> {
    const { directory } = this.#options;
    await mkdir(directory, { recursive: true, mode: 0o700 });
    for (const name of await readdir(directory)) this.#present.add(name);
  }

  get directory(): string {
    return this.#options.directory;
  }

  names(): readonly string[] {
    return [...this.#present];
  }

  /** Removes the layer from the store immediately; `emptyTrash` frees its space later. */
  discard(name: string): void {
    const away = join(this.#options.staging, Bun.randomUUIDv7());
    renameSync(this.path(name), away);
    this.#present.delete(name);
    this.#verified.delete(name);
    this.#trash.push(away);
  }

  async emptyTrash(): Promise<void> {
    for (let path = this.#trash.pop(); path !== undefined; path = this.#trash.pop())
      await rm(path, { recursive: true, force: true });
  }

  /** Returns the layer's directory, whether or not it exists. */
  path(name: string): string {
    return join(this.#options.directory, name);
  }

  has(name: string): boolean {
    return this.#present.has(name);
  }

  /**
   * Returns the layer's name if it is already unpacked, either independently of other layers or on top of
   * exactly these lower layers.
   */
  #nameOf(place: LayerIdentity): string | undefined {
    return layerNames(place).find((name) => this.has(name));
  }

  /**
   * Unpacks the blob unless the layer exists, and returns the layer's name. Concurrent calls for one layer
   * are serialized. `lowerNames` may be slow, and is called only if unpacking needs files of the lower
   * layers.
   */
  async unpack(
    place: LayerIdentity,
    blob: LayerBlob,
    lowerNames: () => Promise<readonly string[]>,
    signal: AbortSignal,
  ): Promise<string> {
    const alone = await this.#unpackOnce(place, blob, undefined, signal);
    if (alone !== undefined) return alone;
    const lower = visibleLayers(await lowerNames()).map((name) => this.path(name));
    const stacked = await this.#unpackOnce(place, blob, lower, signal);
    return defined(stacked, "a layer when those below it are known");
  }

  #unpackOnce(
    place: LayerIdentity,
    { path: blobPath, mayUse }: LayerBlob,
    lowerLayers: readonly string[] | undefined,
    signal: AbortSignal,
  ): Promise<string | undefined> {
    return this.#lock.run(place.diffId, async () => {
      signal.throwIfAborted();
      const known = this.#nameOf(place);
      // An image's author chooses its diff IDs, and only unpacking checks that the blob matches.
      if (known !== undefined && (this.#verified.get(known) === blobPath || mayUse(known))) return known;
      const temporary = join(this.#options.staging, Bun.randomUUIDv7());
      await mkdir(temporary, { mode: 0o755 });
      try {
        const report = await this.#permits.run(() =>
          this.#runChild(
            {
              blobPath,
              directory: temporary,
              diffId: place.diffId,
              bytesMax: this.#options.bytesMax,
              entriesMax: this.#options.entriesMax,
              emptiesDevices: this.#options.emptiesDevices(),
              ...(lowerLayers === undefined ? {} : { lowerLayers: [...lowerLayers] }),
            },
            signal,
          ),
        );
        if (report.outcome === "lower-layers-needed") return undefined;
        if (report.outcome !== "done") throw this.#failure(report, place.diffId);
        const content = report.dependsOnLower ? stackName(place) : ownName(place);
        const name = report.hidesLower ? `${bottomPrefix}${content}` : content;
        this.#verified.set(name, blobPath);
        if (this.has(name)) return name;
        await this.#syncs.join();
        await renameDurably(temporary, this.path(name));
        this.#present.add(name);
        return name;
      } finally {
        await rm(temporary, { recursive: true, force: true });
      }
    });
  }

  #failure(report: UnpackFailure, diffId: string): ImageError {
    switch (report.outcome) {
      case "bad-archive": {
        const { entry, detail } = report;
        const where = entry === "" ? "" : ` at "${entry}"`;
        return new ImageError(`the layer ${diffId} cannot be unpacked${where}: ${detail}`, {
          code: "bad-archive",
          layer: diffId,
          entry,
          detail,
        });
      }
      case "digest-mismatch":
        return digestMismatch(diffId, report.actual);
      case "disk-full":
        return diskFull(this.#options.directory);
      case "failed":
        return new ImageError(`unpacking the image layer ${diffId} failed: ${report.detail}`, {
          code: "failed",
          detail: report.detail,
        });
    }
  }

  /** Syncs the filesystem in a child process, because a sync can take long on a busy disk. */
  async #sync(): Promise<void> {
    const { directory } = this.#options;
    const { exitCode, stderr } = await runProgram(["sync", "-f", directory]);
    if (exitCode === 0) return;
    const detail = stderr.slice(0, stderrBytesMax).trim();
    throw new ImageError(`cannot sync the image layers in ${directory} to disk: ${detail}`, {
      code: "failed",
      detail,
    });
  }

  async #runChild(request: UnpackRequest, signal: AbortSignal): Promise<UnpackReport> {
    signal.throwIfAborted();
    const argv = [...this.#options.unpackCommand, JSON.stringify(request)];
    const { exitCode, stdout, stderr } = await runProgram(argv, { env: {}, signal });
    signal.throwIfAborted();
    const detail = `the unpack process exited with ${exitCode}: ${stderr.slice(0, stderrBytesMax).trim()}`;
    return parseJson(unpackReportSchema, stdout) ?? { outcome: "failed", detail };
  }
}

/**
 * Empties `staging`, the directory for temporary files. Nothing refers to the files that a crash leaves
 * there.
 */
export async function sweepStaging(staging: string): Promise<void> {
  await mkdir(staging, { recursive: true, mode: 0o700 });
  for (const name of await readdir(staging)) await rm(join(staging, name), { recursive: true, force: true });
}

/** Returns whether a call failed because the disk is full or a quota is exceeded. */
export function isDiskFull(error: unknown): boolean {
  return isErrno(error, "ENOSPC", "EDQUOT");
}

export function diskFull(path: string): ImageError {
  return new ImageError(`no space left for images in ${path}`, {
    code: "disk-full",
    path,
  });
}

/** Returns all names under which a layer may be stored. */
export function layerNames(place: LayerIdentity): readonly string[] {
  return [ownName(place), stackName(place)].flatMap((name) => [name, `${bottomPrefix}${name}`]);
}

/** Name prefix of a layer that hides all lower layers, and is therefore the lowest one to mount. */
const bottomPrefix = "bottom-";

/** Returns the names of the layers that are not hidden by a higher one, lowest first. */
export function visibleLayers(names: readonly string[]): readonly string[] {
  return names.slice(
    Math.max(
      0,
      names.findLastIndex((name) => name.startsWith(bottomPrefix)),
    ),
  );
}

function ownName(place: LayerIdentity): string {
  return place.diffId.replace("sha256:", "");
}

function stackName(place: LayerIdentity): string {
  return place.chainId.replace("sha256:", "stack-");
}
