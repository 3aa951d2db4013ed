/** A `ComposeHost` with its files in a map, by absolute path. */
import { ok, refused } from "../../../model/outcome.ts";
import type { ComposeHost } from "../files/compose-host.ts";

export const folder = "/srv/shop";

export function inMemory(files: ReadonlyMap<string, string>, env: ComposeHost["env"] = {}): ComposeHost {
  const at = (path: string): string | undefined => files.get(path);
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
    stat: (path) => (at(path) === undefined ? undefined : { isFile: true, mode: 0o644 }),
    filesBelow(path) {
      const inside = [...files.keys()].filter((file) => file.startsWith(`${path}/`));
      return inside.length === 0 ? undefined : inside.map((file) => file.slice(path.length + 1));
    },
  };
}
