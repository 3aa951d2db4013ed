/** Patches the product's source text at load time. The files on disk do not change. */
import { assert } from "../../src/model/assert.ts";

export interface Patch {
  /** A path below `src/`. */
  readonly file: string;
  /** A text that occurs exactly once in the file. */
  readonly original: string;
  readonly replacement: string;
}

/** Returns the patched source of a file. Throws unless each of its patches matches exactly once. */
export async function patchedSource(file: string, patches: readonly Patch[]): Promise<string> {
  let source = await Bun.file(new URL(`../../src/${file}`, import.meta.url)).text();
  for (const { original, replacement } of patches.filter((patch) => patch.file === file)) {
    const parts = source.split(original);
    assert(parts.length === 2, `src/${file} has ${parts.length - 1} matches instead of 1 for: ${original}`);
    source = parts.join(replacement);
  }
  return source;
}

/** Applies the patches to the modules that this process loads from now on. */
export async function applyPatches(patches: readonly Patch[]): Promise<void> {
  for (const file of new Set(patches.map((patch) => patch.file))) {
    const contents = await patchedSource(file, patches);
    Bun.plugin({
      name: `patch ${file}`,
      setup(build) {
        build.onLoad({ filter: new RegExp(`/src/${file}$`) }, () => ({ contents, loader: "ts" }));
      },
    });
  }
}
