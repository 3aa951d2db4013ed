/** Inspects the disk of the data directory: its free space, and whether it supports overlayfs. */
import { existsSync, mkdirSync, mkdtempSync, rmSync, statfsSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { errorMessage } from "../model/error-message.ts";
import type { ProgramResult, DiskFacts } from "./machine-facts.ts";
import { tryProgram } from "./try-program.ts";

export async function inspectDisk(dataDirectory: string, isRoot: boolean): Promise<DiskFacts> {
  const path = resolve(dataDirectory);
  const existing = deepestExisting(path);
  const stats = statfsSync(existing);
  return {
    path,
    existing,
    type: stats.type,
    freeBytes: stats.bavail * stats.bsize,
    totalBytes: stats.blocks * stats.bsize,
    freeFiles: stats.ffree,
    totalFiles: stats.files,
    overlay: isRoot ? await tryOverlay(existing) : undefined,
  };
}

function deepestExisting(path: string): string {
  let existing = path;
  while (!existsSync(existing)) existing = dirname(existing);
  return existing;
}

/** Test-mounts an overlay in a temporary mount namespace, so that nothing has to be unmounted. */
async function tryOverlay(existing: string): Promise<ProgramResult | undefined> {
  let directory: string;
  try {
    directory = mkdtempSync(join(existing, ".muster-doctor-"));
  } catch (error) {
    return { exitCode: 1, out: "", stderr: errorMessage(error) };
  }
  try {
    const [lower, upper, work, merged] = ["lower", "upper", "work", "merged"].map((name) => {
      mkdirSync(join(directory, name));
      return join(directory, name);
    });
    if (merged === undefined) return undefined;
    const options = `lowerdir=${lower},upperdir=${upper},workdir=${work}`;
    return await tryProgram([
      "unshare",
      "--mount",
      "mount",
      "-t",
      "overlay",
      "overlay",
      "-o",
      options,
      merged,
    ]);
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}
