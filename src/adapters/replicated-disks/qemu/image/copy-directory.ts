/** A copy's directory: the image, its record, and mount points. A rename creates or removes the whole copy. */
import { mkdir, readFile, rm, writeFile } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import * as v from "valibot";
import { renameDurably, syncDirectory, writeDurably } from "../../../../linux/durable-file.ts";
import { isErrno } from "../../../../linux/files.ts";
import type { StoredCopy, VolumeDirectories } from "../../../../ports/replicated-disks.ts";
import { generationSchema } from "../../../../wire/cohort/slot-storage.ts";
import { countSchema, idSchema, millisSchema, textSchema } from "../../../../wire/schemas/scalars.ts";
import { detachMount } from "../tools.ts";
import { checkFileSystem, makeFileSystem } from "./ext4.ts";
import { imageName, reserveImage, syncImage } from "./image-file.ts";
import { childPath, contentMountName, exportVolumes, importVolumes } from "./volume-content.ts";

/** Marks a directory that is being created or removed. No ID starts like this. */
export const partialPrefix = ".part-";

const recordName = "copy.json";
const recordSchema = v.object({
  sizeBytes: countSchema,
  metadata: v.looseObject({
    deployment: idSchema,
    namespace: textSchema,
    name: textSchema,
    replica: countSchema,
    volumes: v.array(textSchema),
    generation: generationSchema,
    state: v.picklist(["inconsistent", "consistent", "closed"]),
    checkpoint: v.exactOptional(textSchema),
    peer: v.exactOptional(idSchema),
    conversion: v.exactOptional(v.picklist(["importing", "exporting", "exported"])),
    sharedSources: v.exactOptional(v.array(textSchema)),
    writtenMs: millisSchema,
  }),
});

type CopyRecord = Pick<StoredCopy, "metadata" | "sizeBytes">;

export class CopyDirectory {
  readonly path: string;
  readonly image: string;
  readonly #partial: string;

  constructor(root: string, id: string) {
    this.path = childPath(root, id);
    this.image = join(this.path, imageName);
    this.#partial = join(root, `${partialPrefix}${id}`);
  }

  async read(): Promise<StoredCopy> {
    const id = basename(this.path);
    const path = join(this.path, recordName);
    const text = await readFile(path, "utf8");
    const record = v.safeParse(v.pipe(v.string(), v.parseJson(), recordSchema), text);
    if (!record.success)
      throw new Error(`${path} is damaged; restore it, or move its directory out of ${dirname(this.path)}`);
    const setAsideMs = /\.old-(\d+)$/.exec(id)?.[1];
    return { id, ...record.output, ...(setAsideMs === undefined ? {} : { setAsideMs: Number(setAsideMs) }) };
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
      await writeRecord(partial, record);
      await renameDurably(partial, this.path);
    } finally {
      await this.removePartial();
    }
  }

  async update(change: Partial<CopyRecord>): Promise<void> {
    await writeRecord(this.path, { ...(await this.read()), ...change });
  }

  async reserve(sizeBytes: number): Promise<void> {
    if (sizeBytes <= (await this.read()).sizeBytes) return;
    await reserveImage(this.image, sizeBytes);
    await this.update({ sizeBytes });
  }

  async extract(into: VolumeDirectories): Promise<void> {
    const { checkpoint, ...metadata } = (await this.read()).metadata;
    if (metadata.state !== "closed") {
      // No checkpoint on the other node records the blocks that the journal's replay writes here.
      if (checkpoint !== undefined) await this.update({ metadata });
      await checkFileSystem(this.image, this.path);
    }
    await exportVolumes(this.path, into);
  }

  async setAside(atMs: number): Promise<void> {
    await renameIfExists(this.path, `${this.path}.old-${Math.floor(atMs)}`);
  }

  async remove(): Promise<void> {
    await this.removePartial();
    await renameIfExists(this.path, this.#partial);
    await this.removePartial();
  }

  async removePartial(): Promise<void> {
    await detachMount(join(this.#partial, contentMountName));
    await rm(this.#partial, { recursive: true, force: true });
  }
}

async function writeRecord(directory: string, { metadata, sizeBytes }: CopyRecord): Promise<void> {
  await syncImage(join(directory, imageName));
  await writeDurably(join(directory, recordName), JSON.stringify({ metadata, sizeBytes }));
}

async function renameIfExists(from: string, to: string): Promise<void> {
  try {
    await renameDurably(from, to);
  } catch (error) {
    if (!isErrno(error, "ENOENT")) throw error;
  }
}
