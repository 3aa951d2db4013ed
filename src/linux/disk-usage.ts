import { runProgram } from "./run-program.ts";

/**
 * Bytes on disk by directory, without what is mounted in it.
 * Left out is one that is gone, and what was not counted in time.
 */
export async function diskUsage(
  directories: readonly string[],
  timeoutMs: number,
): Promise<ReadonlyMap<string, number>> {
  const used = new Map<string, number>();
  if (directories.length === 0) return used;
  const { stdout } = await runProgram(["du", "-skx", "--", ...directories], { timeoutMs });
  // Files that go while they are counted make its exit code say nothing.
  for (const line of stdout.split("\n")) {
    const [, kibibytes, directory] = /^(\d+)\t(.*)$/.exec(line) ?? [];
    if (directory !== undefined) used.set(directory, Number(kibibytes) * 1024);
  }
  return used;
}
