/** Measures a filesystem in a child process, because statfs(2) on a hung mount would block a thread of the agent. */
import { runProgram } from "../../linux/run-program.ts";
import type { FilesystemUsage } from "../../model/usage/thresholds.ts";

const timeoutMs = 20_000;

/** Returns undefined for a missing or unreadable path. Does not settle while the kernel cannot kill the process. */
export async function readFilesystemUsage(path: string): Promise<FilesystemUsage | undefined> {
  const command = ["stat", "-f", "-c", "%i %S %b %f %a %c %d", "--", path];
  const { exitCode, isKilled, stdout } = await runProgram(command, { timeoutMs });
  if (isKilled) throw new Error(`the filesystem of ${path} does not respond`);
  return exitCode === 0 ? parseFilesystemUsage(stdout) : undefined;
}

export function parseFilesystemUsage(text: string): FilesystemUsage {
  const [id, ...numbers] = text.split(" ");
  const [unit = 0, blocks = 0, free = 0, available = 0, inodes = 0, freeInodes = 0] = numbers.map(Number);
  return {
    // Some filesystems have the ID 0.
    id: id === "0" ? `0 ${blocks}` : `${id}`,
    usedBytes: (blocks - free) * unit,
    freeBytes: available * unit,
    // CephFS has no limit, and reports -1 free inodes.
    inodes: freeInodes < 0 ? 0 : inodes,
    freeInodes,
  };
}
