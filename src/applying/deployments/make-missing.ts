/** Folders and files that services mount and that are not there yet: made on the machine that applies, as Compose does it. */
import { chmod, mkdir, rmdir, unlink, writeFile } from "node:fs/promises";
import { dirname } from "node:path";
import { ProblemError, type ProblemCode } from "../../model/problem.ts";
import type { DeploymentSpec } from "../../model/spec.ts";
import type { MissingPath } from "../../manifest/compose/volumes/brought-files.ts";

/** With these the agent has not said that nothing was changed. */
const unsureCodes: ReadonlySet<ProblemCode> = new Set([
  "no-quorum",
  "no-steward",
  "unreachable",
  "stopping",
  "internal",
]);

/** Takes away what was made. */
type Undo = () => Promise<void>;

/** Of `missing`, what the deployment mounts is there when it is declared, and is taken away again when it is refused. */
export async function withMissing<T>(
  spec: DeploymentSpec,
  missing: readonly MissingPath[],
  declare: () => Promise<T>,
): Promise<T> {
  const undo: Undo[] = [];
  try {
    for (const one of missing.filter(({ path }) => isMounted(spec, path))) undo.push(...(await make(one)));
    return await declare();
  } catch (error) {
    if (error instanceof ProblemError && !unsureCodes.has(error.problem.code))
      for (const step of undo.toReversed()) await step();
    throw error;
  }
}

function isMounted({ template }: DeploymentSpec, path: string): boolean {
  return [...template.initContainers, ...template.containers].some(({ mounts }) =>
    mounts.some((mount) => mount.kind === "bind" && mount.source === path),
  );
}

/** Throws ProblemError. */
async function make({ path, file }: MissingPath): Promise<readonly Undo[]> {
  try {
    const folder = file === undefined ? path : dirname(path);
    const first = await mkdir(folder, { recursive: true });
    const undo = first === undefined ? [] : [() => removeUpTo(folder, first)];
    if (file === undefined || !(await isWritten(path, file.content))) return undo;
    // The shell's mask takes bits away from those that a file is made with.
    await chmod(path, file.mode);
    return [...undo, () => unlink(path)];
  } catch (error) {
    throw new ProblemError(
      {
        code: "invalid-request",
        message: `${path} is mounted, and cannot be made: ${error instanceof Error ? error.message : ""}`,
        next: "make it, or name another one",
      },
      { cause: error },
    );
  }
}

/** False when another service has it by now, and may have written to it. */
async function isWritten(path: string, content: string): Promise<boolean> {
  try {
    await writeFile(path, content, { flag: "wx" });
    return true;
  } catch (error) {
    if (error instanceof Error && "code" in error && error.code === "EEXIST") return false;
    throw error;
  }
}

/** Only folders that are empty still: somebody may have found a use for them. */
async function removeUpTo(folder: string, first: string): Promise<void> {
  for (let path = folder; path.length >= first.length; path = dirname(path)) {
    try {
      await rmdir(path);
    } catch {
      return;
    }
  }
}
