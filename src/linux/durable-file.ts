/** Atomic, durable file writes: even after a power loss, a file is either complete or absent. */
import { open, rename, rm } from "node:fs/promises";
import { dirname } from "node:path";

/** Atomically replaces the content of `path`. */
export async function writeDurably(path: string, content: string | Uint8Array): Promise<void> {
  const part = `${path}.${Bun.randomUUIDv7()}.part`;
  try {
    const file = await open(part, "wx", 0o600);
    try {
      await file.writeFile(content);
      await file.sync();
    } finally {
      await file.close();
    }
    await renameDurably(part, path);
  } catch (error) {
    await rm(part, { force: true });
    throw error;
  }
}

/** Renames a file and syncs the target directory. The caller must have synced the file itself. */
export async function renameDurably(from: string, to: string): Promise<void> {
  await rename(from, to);
  await syncDirectory(dirname(to));
}

/** Calls fsync on a directory, which makes its entries durable. */
export async function syncDirectory(path: string): Promise<void> {
  const directory = await open(path, "r");
  try {
    await directory.sync();
  } finally {
    await directory.close();
  }
}
