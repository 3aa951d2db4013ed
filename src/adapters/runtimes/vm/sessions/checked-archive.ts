/** A filter for the tar archives that enter and leave a guest. Every header is parsed and written again. */
import { ArchiveError, displayName, TarReader, type TarEntry } from "../../../../linux/tar-reader.ts";
import { tarEnd, tarHeader, tarPadding } from "../../../../linux/tar-writer.ts";

export interface ArchiveRules {
  /** If set, the archive must have a single top-level entry, which gets this name. */
  readonly name: string | undefined;
  /** True if the top-level entry is `.`. */
  readonly isRoot?: boolean;
  readonly allowsDevices: boolean;
}

/** Throws ArchiveError for a malformed archive, or for a path that leaves the destination. */
export async function* checkedArchive(
  source: AsyncIterable<Uint8Array>,
  rules: ArchiveRules,
): AsyncGenerator<Uint8Array> {
  const place = renamer(rules);
  const output: Uint8Array[] = [];
  let current: TarEntry | undefined;
  const reader = new TarReader({
    entry: (entry) => {
      if (entry.kind.endsWith("-device") && !rules.allowsDevices)
        throw new ArchiveError(
          entry.path,
          `${displayName(entry.path)} is a device node, which cannot be copied into a container`,
        );
      const path = place(entry.path);
      current = path !== "" && entry.kind === "file" ? entry : undefined;
      if (path === "") return;
      const linkPath = entry.kind === "hard-link" ? place(entry.linkPath) : entry.linkPath;
      const mtimeMs = Number(entry.mtimeNs / 1_000_000n);
      output.push(tarHeader({ ...entry, path, linkPath, mtimeMs, sizeBytes: current?.sizeBytes ?? 0 }));
    },
    data: (chunk) => {
      if (current !== undefined) output.push(Buffer.from(chunk));
    },
    entryEnd: () => {
      if (current !== undefined) output.push(tarPadding(current.sizeBytes));
    },
  });
  for await (const chunk of source) {
    reader.push(chunk);
    if (output.length > 0) yield Buffer.concat(output.splice(0));
  }
  reader.end();
  yield tarEnd;
}

/** Returns the function that maps an entry's path to its new path, which is empty for the destination itself. */
function renamer({ name, isRoot = false }: ArchiveRules): (path: string) => string {
  let top: string | undefined;
  return (path) => {
    const parts = path.split("/").filter((part) => part !== "" && part !== ".");
    if (parts.includes("..") || path.includes("\0"))
      throw new ArchiveError(path, `${displayName(path)} points outside the destination`);
    if (isRoot) parts.unshift(".");
    if (name === undefined || parts.length === 0) return parts.join("/");
    top ??= parts[0];
    if (parts[0] !== top)
      throw new ArchiveError(
        path,
        "cannot copy several entries to one name: the destination must be an existing directory",
      );
    return parts.with(0, Buffer.from(name).toString("latin1")).join("/");
  };
}
