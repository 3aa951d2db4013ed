/** Creates missing bind mount sources on the machine that runs `apply`, as Compose does. */
import { chmod, mkdir, rmdir, unlink, writeFile } from "node:fs/promises";
import { dirname } from "node:path";
import { ProblemError, hasUnknownOutcome } from "../../model/problems/problem.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import type { MissingPath } from "../../manifest/compose/volumes/inline-files.ts";
import { errorCode } from "../../model/error-message.ts";

/** Removes the created file or directory. */
type Undo = () => Promise<void>;

/**
 * Creates the paths in `missing` that the deployment mounts, then calls `declare`. Removes the created paths
 * if the declaration is rejected.
 */
export async function withMountSources<T>(
  spec: DeploymentSpec,
  missing: readonly MissingPath[],
  declare: () => Promise<T>,
): Promise<T> {
  const undo: Undo[] = [];
  try {
    for (const one of missing.filter(({ path }) => isMounted(spec, path)))
      undo.push(...(await createPath(one)));
    return await declare();
  } catch (error) {
    if (error instanceof ProblemError && !hasUnknownOutcome(error))
      for (const step of undo.toReversed()) await step();
    throw error;
  }
}

function isMounted({ template }: DeploymentSpec, path: string): boolean {
  return [...template.initContainers, ...template.containers].some(({ mounts }) =>
    mounts.some((mount) => mount.kind === "bind" && mount.source === path),
  );
}

/** Creates the path and returns the steps that undo it. Throws ProblemError. */
async function createPath({ path, file }: MissingPath): Promise<readonly Undo[]> {
  try {
    const folder = file === undefined ? path : dirname(path);
    const first = await mkdir(folder, { recursive: true });
    const undo = first === undefined ? [] : [() => removeUpTo(folder, first)];
    if (file === undefined || !(await createFile(path, file.content))) return undo;
    // Set the mode again, because the umask may have cleared some of its bits when the file was created.
    await chmod(path, file.mode);
    return [...undo, () => unlink(path)];
  } catch (error) {
    throw new ProblemError(
      {
        code: "invalid-request",
        message: `cannot create the mount source ${path}: ${error instanceof Error ? error.message : ""}`,
        next: "create the path yourself, or mount another path",
      },
      { cause: error },
    );
  }
}

/**
 * Creates the file and returns true. An existing file is left unchanged, because another service may already
 * have written to it.
 */
async function createFile(path: string, content: string): Promise<boolean> {
  try {
    await writeFile(path, content, { flag: "wx" });
    return true;
  } catch (error) {
    if (errorCode(error) === "EEXIST") return false;
    throw error;
  }
}

/** Removes the created directories, but only those that are still empty. */
async function removeUpTo(folder: string, first: string): Promise<void> {
  for (let path = folder; path.length >= first.length; path = dirname(path)) {
    try {
      await rmdir(path);
    } catch {
      return;
    }
  }
}
