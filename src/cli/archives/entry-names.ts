/**
 * Detects the names of an archive that a file system takes for one name. By default, macOS ignores both case and
 * Unicode normalization, so `a` would silently replace `A`, and `a/x` would lead through the symlink `A`.
 */
import { existsSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { ArchiveError, displayName } from "../../linux/tar-reader.ts";

/** Returns the same text for all names that mean one file. */
export type Fold = (name: string) => string;

/** Tests the file system of the empty `directory`. Returns undefined if it distinguishes all names. */
export function foldingIn(directory: string): Fold | undefined {
  const name = "caf\u00e9";
  writeFileSync(join(directory, name), "", { flag: "wx" });
  const ignoresCase = existsSync(join(directory, "CAF\u00e9"));
  const normalizes = existsSync(join(directory, name.normalize("NFD")));
  rmSync(join(directory, name));
  return ignoresCase || normalizes ? foldOf({ ignoresCase, normalizes }) : undefined;
}

export function foldOf({
  ignoresCase,
  normalizes,
}: Readonly<Record<"ignoresCase" | "normalizes", boolean>>): Fold {
  return (name) => {
    // The round trip approximates Unicode case folding, in which `ß` equals `ss`.
    const folded = ignoresCase ? name.toLowerCase().toUpperCase().toLowerCase() : name;
    return normalizes ? folded.normalize("NFD") : folded;
  };
}

export class EntryNames {
  readonly #fold: Fold;
  /** The paths as byte strings, by their folded form. */
  readonly #paths = new Map<string, string>();

  constructor(fold: Fold) {
    this.#fold = fold;
  }

  /** Throws ArchiveError if the path, or one of its parents, is another spelling of an earlier path. */
  add(path: string): void {
    const names = path.split("/").filter((name) => name !== "" && name !== ".");
    for (; names.length > 0; names.pop()) {
      const own = names.join("/");
      const key = this.#fold(Buffer.from(own, "latin1").toString());
      const earlier = this.#paths.get(key);
      if (earlier === own) return;
      if (earlier !== undefined)
        throw new ArchiveError(
          "",
          `this file system takes ${displayName(earlier)} and ${displayName(own)} for the same name`,
        );
      this.#paths.set(key, own);
    }
  }
}
