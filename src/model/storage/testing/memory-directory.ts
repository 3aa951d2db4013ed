/** The label of a fake directory, which is no file of it, but follows its copies. */

type MemoryFiles = Map<string, string>;

/** The name under which a copy or an image carries the label. */
export const labelEntry = ":label";

export const memoryLabels = new WeakMap<MemoryFiles, string>();

/** Returns the files and the label. */
export function entriesOf(files: MemoryFiles): [string, string][] {
  const label = memoryLabels.get(files);
  return label === undefined ? [...files] : [...files, [labelEntry, label]];
}

/** Replaces the files and the label of a directory with the result of `entriesOf`. */
export function directoryOf(
  entries: Iterable<readonly [string, string]>,
  files: MemoryFiles = new Map(),
): MemoryFiles {
  files.clear();
  memoryLabels.delete(files);
  for (const [name, text] of entries)
    if (name === labelEntry) memoryLabels.set(files, text);
    else files.set(name, text);
  return files;
}
