import { runProgram } from "./run-program.ts";

/**
 * Returns the disk usage of each directory in bytes, excluding other file systems mounted below it. Omits
 * directories that are missing or were not counted before the timeout.
 */
export async function diskUsage(
  directories: readonly string[],
  timeoutMs: number,
): Promise<ReadonlyMap<string, number>> {
  const used = new Map<string, number>();
  if (directories.length === 0) return used;
  const { stdout } = await runProgram(["du", "-skx", "--", ...directories], { timeoutMs });
  // The exit code is ignored, because du also fails when a file is deleted during the scan.
  for (const line of stdout.split("\n")) {
    const [, kibibytes, directory] = /^(\d+)\t(.*)$/.exec(line) ?? [];
    if (directory !== undefined) used.set(directory, Number(kibibytes) * 1024);
  }
  return used;
}
