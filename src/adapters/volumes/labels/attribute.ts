/** Stores a volume's label in an extended attribute of its directory. */
import { opendir } from "node:fs/promises";
import { join } from "node:path";
import { readAttribute, writeAttribute } from "../../../linux/directory-attribute.ts";
import { isErrno } from "../../../linux/files.ts";
import { labelAttribute, type LabelledDirectory, type VolumeLabel } from "../../../ports/volume-labels.ts";
import { formatLabel, parseLabel } from "./label-text.ts";

export async function readLabels(
  parent: string,
  volumes: readonly string[],
): Promise<[string, LabelledDirectory][]> {
  const found: [string, LabelledDirectory][] = [];
  for (const volume of volumes) {
    const path = join(parent, volume);
    try {
      const label = parseLabel(await readAttribute(path, labelAttribute));
      found.push([volume, { ...(label && { label }), hasFiles: await hasEntries(path) }]);
    } catch (error) {
      if (!isErrno(error, "ENOENT", "ENOTDIR", "ELOOP")) throw error;
    }
  }
  return found;
}

export async function writeLabels(
  parent: string,
  labels: Iterable<readonly [string, VolumeLabel]>,
): Promise<boolean> {
  for (const [volume, label] of labels)
    if (!(await writeAttribute(join(parent, volume), labelAttribute, formatLabel(label)))) return false;
  return true;
}

async function hasEntries(path: string): Promise<boolean> {
  const directory = await opendir(path);
  try {
    return (await directory.read()) !== null;
  } finally {
    await directory.close();
  }
}
