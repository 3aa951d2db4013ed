/** A `ComposeHost` with its files in a map, by absolute path. */
import { ok, refused } from "../../../model/outcome.ts";
import { placeholderNames, type ComposeHost } from "../files/compose-host.ts";

export const folder = "/srv/shop";

export function inMemory(files: ReadonlyMap<string, string>, env: ComposeHost["env"] = {}): ComposeHost {
  const at = (path: string): string | undefined => files.get(path);
  const below = (path: string): readonly string[] =>
    [...files.keys()].flatMap((file) => (file.startsWith(`${path}/`) ? file.slice(path.length + 1) : []));
  return {
    env,
    folder,
    architecture: "amd64",
    read(path) {
      const text = at(path);
      return text === undefined
        ? refused({ isMissing: true, message: "is not there" })
        : ok(new TextEncoder().encode(text));
    },
    stat(path) {
      if (at(path) !== undefined) return { isFile: true, mode: 0o644 };
      return below(path).length === 0 ? undefined : { isFile: false, mode: 0o755 };
    },
    filesBelow: (path) => (below(path).length === 0 ? undefined : below(path)),
    isChangedSince: () => false,
    isEmpty: (path) => at(path) === undefined && below(path).every((name) => placeholderNames.has(name)),
  };
}
