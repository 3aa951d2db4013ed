/** Resolves a command to an executable, as execvp(3) does. */
import { accessSync, constants, statSync } from "node:fs";
import { isAbsolute, join } from "node:path";
import { causeText } from "../../../model/causes/cause.ts";

export type ProgramPath =
  { readonly ok: true; readonly path: string } | { readonly ok: false; readonly detail: string };

const pathDefault = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/**
 * Finds the executable for `program`, using the PATH in `env` (`NAME=value` entries). A relative path is
 * resolved against the working directory.
 */
export function findProgram(program: string, env: readonly string[], workingDirectory: string): ProgramPath {
  if (program.includes("/")) {
    const path = isAbsolute(program) ? program : join(workingDirectory, program);
    const detail = executableProblem(path);
    return detail === undefined
      ? { ok: true, path }
      : { ok: false, detail: causeText("exec-failed", { error: `"${program}": ${detail}` }) };
  }
  const search = env.find((line) => line.startsWith("PATH="))?.slice("PATH=".length) ?? pathDefault;
  for (const directory of search.split(":")) {
    const path = join(directory === "" ? workingDirectory : directory, program);
    if (executableProblem(path) === undefined) return { ok: true, path };
  }
  return {
    ok: false,
    detail: causeText("exec-failed", { error: `"${program}": not found in PATH ${search}` }),
  };
}

function executableProblem(path: string): string | undefined {
  const stat = statSync(path, { throwIfNoEntry: false });
  if (stat === undefined) return "no such file";
  if (!stat.isFile()) return "is not a file";
  try {
    accessSync(path, constants.X_OK);
    return undefined;
  } catch {
    return "is not executable";
  }
}

export function directoryProblem(path: string): string | undefined {
  const stat = statSync(path, { throwIfNoEntry: false });
  if (stat === undefined) return `chdir to cwd ${path}: no such directory`;
  return stat.isDirectory() ? undefined : `chdir to cwd ${path}: is not a directory`;
}
