/** A copy's directory: the image, its record, and mount points. A rename creates or removes the whole copy. */
import { existsSync } from "node:fs";
import { mkdir, rm, stat, utimes, writeFile } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { renameDurably, syncDirectory } from "../../../../linux/durable-file.ts";
import { omitUndefined } from "../../../../model/omit-undefined.ts";
import type { CopyMetadata, ImageFault } from "../../../../model/storage/replication.ts";
import type { StoredCopy, VolumeDirectories } from "../../../../ports/replicated-disks.ts";
import { detachMount } from "../tools.ts";
import type { OpenImage } from "./comparison.ts";
import {
  DamagedRecordError,
  readRecord,
  unlessMissing,
  writeRecord,
  type CopyRecord,
} from "./copy-record.ts";
import { checkFileSystem, makeFileSystem } from "./ext4.ts";
import { imageName, openImage, reserveImage, spanOf, type CacheMode } from "./image-file.ts";
import { readStamp, stampOffsetOf, writeStamp, type Stamp } from "./stamp.ts";
import { isUndoLogComplete } from "./undo-markers.ts";
import { childPath, contentMountName, exportVolumes, importVolumes } from "./volume-content.ts";

/** Marks a directory that is being created or removed. No ID starts like this. */
export const partialPrefix = ".part-";
const expiryMarker = "expires";

export interface CopyDirectoryOptions extends CacheMode {
  /** Returns a path of the image that a daemon has open. */
  readonly imageInUse?: () => Promise<string | undefined>;
}

export class CopyDirectory {
  readonly path: string;
  readonly image: string;
  readonly #partial: string;
  readonly #options: CopyDirectoryOptions;

  constructor(root: string, id: string, options: CopyDirectoryOptions) {
    this.path = childPath(root, id);
    this.image = join(this.path, imageName);
    this.#partial = join(root, `${partialPrefix}${id}`);
    this.#options = options;
  }

  async read(): Promise<StoredCopy> {
    const id = basename(this.path);
    const { metadata, sizeBytes, stamp, beforeResync } = await this.#record();
    const copy = { id, metadata, sizeBytes, ...omitUndefined({ revision: stamp?.revision, beforeResync }) };
    const setAsideMs = /\.old-(\d+)$/.exec(id)?.[1];
    if (setAsideMs === undefined) return copy;
    const expires = existsSync(join(this.path, expiryMarker)) || undefined;
    return { ...copy, setAsideMs: Number(setAsideMs), ...omitUndefined({ expires }) };
  }

  /** Needs no lock, because a stamp is written before its record. */
  async check(): Promise<ImageFault | undefined> {
    try {
      const record = await readRecord(this.path);
      const fault = await this.#faultOf(record);
      // Growth moves the stamp.
      return fault && (Bun.deepEquals(record, await readRecord(this.path)) ? fault : await this.check());
    } catch (error) {
      if (!(error instanceof DamagedRecordError)) throw error;
      return existsSync(this.path) ? { kind: "metadata", detail: error.message } : undefined;
    }
  }

  /** Leaves the image as it is, because a closed image must keep its modification time. */
  async probe(): Promise<void> {
    const now = new Date();
    await utimes(this.path, now, now)
      .then(() => syncDirectory(this.path))
      .then(() => openImage(this.image, this.#options, "write"))
      .then((file) => file.close(), unlessMissing);
  }

  async acceptImage(): Promise<void> {
    const record = await this.#record();
    if ((await this.#faultOf(record)) === undefined && record.metadata.isModified !== true) return;
    await reserveImage(this.image, record.sizeBytes);
    // The saved blocks of a resync belong to the earlier image.
    await this.#store({
      ...record,
      metadata: reopened(record.beforeResync ?? record.metadata),
      beforeResync: undefined,
    });
  }

  async open(access: "read" | "write", sizeBytes?: number): Promise<OpenImage & AsyncDisposable> {
    const stampOffset = stampOffsetOf(sizeBytes ?? (await readRecord(this.path)).sizeBytes);
    const file = await openImage((await this.#unlinkedImage()) ?? this.image, this.#options, access);
    return { file, stampOffset, [Symbol.asyncDispose]: () => file.close() };
  }

  async create(record: CopyRecord, content: VolumeDirectories | undefined): Promise<void> {
    const partial = this.#partial;
    const image = join(partial, imageName);
    await this.removePartial();
    try {
      for (const name of ["primary", "secondary"])
        await mkdir(join(partial, name), { recursive: true, mode: 0o700 });
      await syncDirectory(dirname(dirname(partial)));
      await writeFile(image, "", { mode: 0o600 });
      await reserveImage(image, record.sizeBytes);
      if (content !== undefined) {
        await makeFileSystem(image, record.sizeBytes);
        await importVolumes(partial, record.sizeBytes, content);
        // Both steps can write zeros by punching holes.
        await reserveImage(image, record.sizeBytes);
      }
      const stamp = nextStamp(undefined);
      await using file = await openImage(image, this.#options, "write");
      await writeStamp({ file, stampOffset: stampOffsetOf(record.sizeBytes) }, stamp);
      await writeRecord(partial, { ...record, stamp });
      await renameDurably(partial, this.path);
    } finally {
      await this.removePartial();
    }
  }

  async update(metadata: CopyMetadata): Promise<void> {
    const record = await this.checkedRecord();
    const last = record.metadata.state === "inconsistent" ? record.beforeResync : record.metadata;
    await this.#store({
      ...record,
      metadata,
      beforeResync: metadata.state === "inconsistent" ? last : undefined,
    });
  }

  /** Rejects if the image is lost or replaced, because a new stamp would hide that. */
  async checkedRecord(): Promise<CopyRecord> {
    const record = await this.#record();
    const fault = await this.#faultOf(record);
    if (fault !== undefined && fault.kind !== "unlinked") throw new Error(fault.detail);
    return record;
  }

  async reserve(sizeBytes: number): Promise<void> {
    if (sizeBytes <= (await readRecord(this.path)).sizeBytes) return;
    const record = await this.checkedRecord();
    await reserveImage(this.image, sizeBytes);
    await this.#store({ ...record, sizeBytes });
    if (spanOf(sizeBytes) === spanOf(record.sizeBytes)) return;
    await using former = await this.open("write", record.sizeBytes);
    await writeStamp(former, undefined);
    await this.#store(await readRecord(this.path));
  }

  async extract(into: VolumeDirectories): Promise<void> {
    const { checkpoint, ...metadata } = (await this.checkedRecord()).metadata;
    if (metadata.state !== "closed") {
      // No checkpoint on the other node records the blocks that the journal's replay writes here.
      if (checkpoint !== undefined) await this.update(metadata);
      await checkFileSystem(this.image, this.path);
    }
    await exportVolumes(this.path, into);
  }

  async setAside(atMs: number, expires: boolean): Promise<void> {
    if (((await stat(this.image).catch(unlessMissing))?.size ?? 0) === 0) return this.remove();
    const old = `${this.path}.old-${Math.floor(atMs)}`;
    // An operator may have renamed an old copy to use it again.
    await rm(join(this.path, expiryMarker), { force: true });
    await renameDurably(this.path, old);
    if (expires) await writeFile(join(old, expiryMarker), "");
  }

  /** Gives an image without metadata a record of an unknown history, and keeps it as an old copy. */
  async setAsideUnknown({ metadata, sizeBytes }: CopyRecord): Promise<void> {
    const generation = { lineage: "unknown", number: 0 };
    await writeRecord(this.path, { metadata: { ...metadata, generation }, sizeBytes });
    await this.setAside(metadata.writtenMs, false);
  }

  async remove(): Promise<void> {
    await this.removePartial();
    await renameDurably(this.path, this.#partial).catch(unlessMissing);
    await this.removePartial();
  }

  async removePartial(): Promise<void> {
    await detachMount(join(this.#partial, contentMountName));
    await rm(this.#partial, { recursive: true, force: true });
  }

  /** Reads the record, and corrects it for what other programs have done to the undo log or to a closed image. */
  async #record(): Promise<CopyRecord> {
    const record = await readRecord(this.path);
    if (record.beforeResync !== undefined && !isUndoLogComplete(this.path))
      return { ...record, beforeResync: undefined };
    const file = record.closedAt === undefined ? undefined : await stat(this.image).catch(unlessMissing);
    if (file === undefined || secondsOf(file) === record.closedAt) return record;
    await using image = await this.open("read", record.sizeBytes);
    // A later stamp is the first half of `#store`.
    if ((await readStamp(image))?.revision !== record.stamp?.revision) return record;
    return { ...record, metadata: { ...reopened(record.metadata), isModified: true } };
  }

  async #store(record: CopyRecord): Promise<void> {
    await using image = await this.open("write", record.sizeBytes);
    const stamp = nextStamp(record.stamp ?? (await readStamp(image)));
    await writeStamp(image, stamp);
    const closedAt = record.metadata.state === "closed" ? secondsOf(await image.file.stat()) : undefined;
    await writeRecord(this.path, { ...record, stamp, closedAt });
  }

  async #faultOf({ sizeBytes, stamp }: CopyRecord): Promise<ImageFault | undefined> {
    const fault = (kind: ImageFault["kind"], what: string): ImageFault => ({
      kind,
      detail: `${this.image} ${what}`,
    });
    await using image = await this.open("read", sizeBytes).catch(unlessMissing);
    if (image === undefined) return fault("lost", "is missing");
    if ((await image.file.stat()).size < spanOf(sizeBytes)) return fault("lost", "is truncated");
    const found = await readStamp(image);
    if (stamp !== undefined && (found?.image !== stamp.image || found.revision < stamp.revision))
      return fault(
        "replaced",
        `was replaced by ${found?.image === stamp.image ? "an older" : "another"} image`,
      );
    return (await this.#unlinkedImage()) === undefined
      ? undefined
      : fault("unlinked", "was deleted or moved");
  }

  /** Returns a path of the image in use, if its name no longer leads to it. */
  async #unlinkedImage(): Promise<string | undefined> {
    const path = await this.#options.imageInUse?.();
    const used = path === undefined ? undefined : await stat(path).catch(() => undefined);
    return used && (used.ino === (await stat(this.image).catch(unlessMissing))?.ino ? undefined : path);
  }
}

function nextStamp(last: Stamp | undefined): Stamp {
  return { image: last?.image ?? crypto.randomUUID(), revision: (last?.revision ?? 0) + 1 };
}

/** Returns the metadata of an image whose changes no checkpoint has recorded. */
function reopened({ checkpoint: _checkpoint, ...metadata }: CopyMetadata): CopyMetadata {
  return metadata.state === "closed" ? { ...metadata, state: "consistent" } : metadata;
}

function secondsOf({ mtimeMs }: { readonly mtimeMs: number }): number {
  return Math.floor(mtimeMs / 1_000);
}
