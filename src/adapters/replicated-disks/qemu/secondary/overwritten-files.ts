/**
 * The earlier content of the blocks that finished comparisons have overwritten, in `overwritten/TIME` of each copy.
 *
 * Such a directory begins as the renamed undo log, so the end of a resync needs neither time nor space. `list` later
 * unpacks the patches into two files that `dd` can apply: the sparse file `blocks`, and `extents`, in which each line
 * has the index of a block and a number of blocks. Only a directory with `extents` is complete.
 */
import { existsSync } from "node:fs";
import { mkdir, open, readdir, readFile, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import { renameDurably, syncDirectory, writeDurably } from "../../../../linux/durable-file.ts";
import { errorMessage } from "../../../../model/error-message.ts";
import { blockBytes, type OverwrittenBlocks } from "../../../../ports/replicated-disks.ts";
import { blocksOfPatch, isZeros } from "../image/comparison.ts";
import { unlessMissing } from "../image/copy-record.ts";
import { childPath } from "../image/volume-content.ts";
import { freeBytesAt } from "../requirements.ts";

const directoryName = "overwritten";
const blocksName = "blocks";
const extentsName = "extents";

type Place = Pick<OverwrittenBlocks, "copy" | "atMs">;

export class OverwrittenFiles {
  readonly #root: string;
  readonly #copyName: RegExp;

  constructor(root: string, copyName: RegExp) {
    this.#root = root;
    this.#copyName = copyName;
  }

  /** Moves an undo log here. The names keep the order of a copy's resyncs, whatever the clock says. */
  async keep(copy: string, undoLog: string, wallMs: number): Promise<void> {
    const directory = join(copy, directoryName);
    await mkdir(directory, { recursive: true, mode: 0o700 });
    const atMs = Math.max(wallMs, ...(await numbersIn(directory)).map((earlier) => earlier + 1));
    await renameDurably(undoLog, join(directory, String(atMs)));
    await syncDirectory(copy);
  }

  /** Removes a directory that cannot be unpacked, and then rejects. */
  async list(): Promise<readonly OverwrittenBlocks[]> {
    for (const place of await this.#places())
      await unpack(this.#pathOf(place)).catch(async (cause: unknown) => {
        await this.remove(place);
        throw new Error(`${this.#pathOf(place)} was not kept: ${errorMessage(cause)}`, { cause });
      });
    return this.#measure();
  }

  async remove(place: Place): Promise<void> {
    await rm(join(this.#pathOf(place), extentsName), { force: true });
    await rm(this.#pathOf(place), { recursive: true, force: true });
  }

  async totalBytes(): Promise<number> {
    return (await this.#measure()).reduce((sum, { bytes }) => sum + bytes, 0);
  }

  /** Returns false if nothing is left to remove. */
  async removeOldest(): Promise<boolean> {
    const [oldest] = await this.#places();
    if (oldest !== undefined) await this.remove(oldest);
    return oldest !== undefined;
  }

  /** Frees space for a copy. Removes nothing if the copy would not fit anyway. */
  async makeRoom(neededBytes: number): Promise<void> {
    if (neededBytes <= 0 || neededBytes > (await freeBytesAt(this.#root, await this.totalBytes()))) return;
    while (neededBytes > (await freeBytesAt(this.#root))) if (!(await this.removeOldest())) return;
  }

  async #places(): Promise<readonly Place[]> {
    const places: Place[] = [];
    for (const copy of (await readdir(this.#root)).filter((name) => this.#copyName.test(name)))
      for (const atMs of await numbersIn(join(this.#root, copy, directoryName)).catch(() => []))
        places.push({ copy, atMs });
    return places.toSorted((a, b) => a.atMs - b.atMs);
  }

  /** Leaves out the directories that are not yet unpacked. */
  async #measure(): Promise<readonly OverwrittenBlocks[]> {
    const found: OverwrittenBlocks[] = [];
    for (const place of await this.#places()) {
      const [blocks, extents] = await Promise.all(
        [blocksName, extentsName].map((name) => stat(join(this.#pathOf(place), name)).catch(() => undefined)),
      );
      if (blocks && extents) found.push({ ...place, bytes: (blocks.blocks + extents.blocks) * 512 });
    }
    return found;
  }

  #pathOf({ copy, atMs }: Place): string {
    return join(childPath(this.#root, copy), directoryName, String(atMs));
  }
}

/** Can be repeated after a power cut. */
async function unpack(directory: string): Promise<void> {
  const patches = (await numbersIn(directory)).map((number) => join(directory, String(number)));
  if (!existsSync(join(directory, extentsName))) {
    if (patches.length === 0) return rm(directory, { recursive: true, force: true });
    const extents = extentsOf(await writeBlocks(directory, patches));
    await writeDurably(join(directory, extentsName), extents);
  }
  for (const patch of patches) await rm(patch, { force: true });
}

/** Returns the indexes of the blocks. The earliest patch of a block has the content from before the resync. */
async function writeBlocks(directory: string, patches: readonly string[]): Promise<ReadonlySet<number>> {
  const indexes = new Set<number>();
  let length = 0;
  await using file = await open(join(directory, blocksName), "w", 0o600);
  for (const path of patches) {
    const patch = await Bun.zstdDecompress(await readFile(path));
    if (patch.length > (await freeBytesAt(directory))) throw new Error("the disk has too little free space");
    for (const [index, content] of blocksOfPatch(patch)) {
      if (indexes.has(index)) continue;
      indexes.add(index);
      length = Math.max(length, (index + 1) * blockBytes);
      if (isZeros(content)) continue;
      const { bytesWritten } = await file.write(content, 0, blockBytes, index * blockBytes);
      if (bytesWritten !== blockBytes) throw new Error(`block ${index} was written only in part`);
    }
  }
  await file.truncate(length);
  await file.sync();
  return indexes;
}

function extentsOf(indexes: ReadonlySet<number>): string {
  let lines = "";
  for (const first of indexes) {
    if (indexes.has(first - 1)) continue;
    let count = 1;
    while (indexes.has(first + count)) count += 1;
    lines += `${first} ${count}\n`;
  }
  return lines;
}

/** Returns the names in a directory that are numbers, in ascending order. */
async function numbersIn(directory: string): Promise<readonly number[]> {
  const names = (await readdir(directory).catch(unlessMissing)) ?? [];
  return names
    .filter((name) => /^(?:0|[1-9]\d{0,14})$/.test(name))
    .map(Number)
    .toSorted((a, b) => a - b);
}
