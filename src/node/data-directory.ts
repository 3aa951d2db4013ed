import { existsSync, mkdirSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { errorMessage } from "../model/error-message.ts";
import { ProblemError } from "../model/problems/problem.ts";

/** Entries that an agent creates in its data directory, plus those of a new file system. */
const knownNames: ReadonlySet<string> = new Set([
  "agent.log",
  "agent.log.1",
  "api-token",
  "cni",
  "containers",
  "copies",
  "csi",
  "identity",
  "images",
  "leases",
  "lost+found",
  "muster.db",
  "muster.db-shm",
  "muster.db-wal",
  "muster.pid",
  "muster.sock",
  "network",
  "processes",
  "runtimes",
  "scratch",
  "sockets",
  "vm-guest",
  "volumes",
]);

/**
 * Creates the data directory if it is missing. Throws ProblemError if it contains unrelated files and no
 * Muster database. The path is then probably a typo, and using it is dangerous, because the agent deletes
 * unknown files in its subdirectories.
 */
export function claimDataDirectory(path: string): void {
  try {
    mkdirSync(path, { recursive: true, mode: 0o700 });
    const names = readdirSync(path);
    const unknownNames = names.filter((name) => !knownNames.has(name));
    if (unknownNames.length === 0 || names.includes("muster.db")) return;
    throw new ProblemError({
      code: "conflict",
      message: `${path} holds files that are not Muster's: ${unknownNames.sort().slice(0, 3).join(", ")}`,
      next: "set --data-dir to a directory that is empty or does not exist yet",
    });
  } catch (error) {
    if (error instanceof ProblemError) throw error;
    const reason = errorMessage(error);
    throw new ProblemError(
      {
        code: "internal",
        message: `cannot use ${path} as the data directory: ${reason}`,
        next: "choose another directory with --data-dir",
      },
      { cause: error },
    );
  }
}

/** Returns whether the data directory belongs to a node that is already in a fleet. */
export function hasIdentity(path: string): boolean {
  return existsSync(join(path, "identity"));
}
