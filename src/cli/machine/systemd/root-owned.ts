/** The rule that a systemd unit runs only code that no user except root can change. */
import { existsSync, statSync } from "node:fs";
import { dirname, isAbsolute, join } from "node:path";
import { runProgram } from "../../../linux/run-program.ts";
import { ProblemError } from "../../../model/problems/problem.ts";

/**
 * Returns `path` or one of its parents, if another user can change it. A sticky directory such as /tmp counts too,
 * because anyone can recreate its content after a reboot.
 */
export function replaceablePart(path: string): string | undefined {
  return withParents(path).find((part) => {
    const stats = statSync(part, { throwIfNoEntry: false });
    return stats !== undefined && (stats.uid !== 0 || (stats.mode & 0o022) !== 0);
  });
}

/** Rejects if another user can change a file of `command`, which has no symlinks in its paths (see `selfCommand`). */
export async function requireRootOwned(command: readonly string[]): Promise<void> {
  const paths = command.map((word) => word.replace(/^--[\w-]+=/, "")).filter(isAbsolute);
  const part = paths.map(replaceablePart).find(Boolean) ?? (await replaceableSource(command.slice(1).at(-1)));
  if (part)
    throw new ProblemError({
      code: "conflict",
      message: `a user other than root can change ${part}, so a root service must not run Muster from there`,
      next: "make root the only user who can write to that path, or install the Debian package",
    });
}

/** Returns a file that another user can change, among the sources and packages that the script `main` can import. */
async function replaceableSource(main: string | undefined): Promise<string> {
  if (main === undefined) return "";
  const packages = withParents(main).map((parent) => join(parent, "node_modules"));
  const tests = ["(", "!", "-uid", "0", "-o", "-perm", "/022", ")", "-print", "-quit"];
  const find = ["find", "-L", dirname(main), ...packages.filter(existsSync), ...tests];
  const { exitCode, stdout } = await runProgram(find, { timeoutMs: 60_000 });
  return stdout.trim() || (exitCode === 0 ? "" : dirname(main));
}

function withParents(path: string): readonly string[] {
  return path === "/" ? [path] : [path, ...withParents(dirname(path))];
}
