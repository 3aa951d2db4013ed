/** Moves a directory durably, also to another file system. */
import { rm } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { renameDurably, syncDirectory } from "./durable-file.ts";
import { isErrno } from "./files.ts";
import { programOutput } from "./run-program.ts";

/**
 * `to` must not exist, and nothing may write to `from`. After a crash, each of the two paths is complete or absent,
 * and at least one exists.
 */
export async function moveDirectory(from: string, to: string): Promise<void> {
  try {
    await renameDurably(from, to);
    return await syncDirectory(dirname(from));
  } catch (error) {
    if (!isErrno(error, "EXDEV")) throw error;
  }
  const [copy, moved] = [join(dirname(to), `.arriving-${basename(to)}`), `${from}.moved`];
  for (const leftover of [copy, moved]) await rm(leftover, { recursive: true, force: true });
  try {
    await programOutput(["cp", "--archive", "--no-target-directory", "--", from, copy]);
    await programOutput(["sync", "-f", copy]);
    await renameDurably(copy, to);
  } finally {
    await rm(copy, { recursive: true, force: true });
  }
  await renameDurably(from, moved);
  await rm(moved, { recursive: true, force: true });
}
