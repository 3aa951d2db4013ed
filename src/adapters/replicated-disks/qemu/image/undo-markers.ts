/** Markers beside a copy's undo log, which reveal that someone has deleted the log, perhaps to free space. */
import { existsSync } from "node:fs";
import { rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { syncDirectory } from "../../../../linux/durable-file.ts";

export const undoDirectory = "undo";
export const linkLog = "link.qcow2";
export const firstPatch = "1";
export const markedFiles = [linkLog, firstPatch] as const;
type MarkedFile = (typeof markedFiles)[number];

export function isUndoLogComplete(copy: string): boolean {
  return markedFiles.every(
    (name) => !existsSync(markerOf(copy, name)) || existsSync(join(copy, undoDirectory, name)),
  );
}

/** A marker is set after its file is durable, and cleared before the file is removed. */
export async function setMarker(copy: string, name: MarkedFile, isNeeded: boolean): Promise<void> {
  const marker = markerOf(copy, name);
  if (existsSync(marker) === isNeeded) return;
  await (isNeeded ? writeFile(marker, "") : rm(marker));
  await syncDirectory(copy);
}

function markerOf(copy: string, name: MarkedFile): string {
  return join(copy, `needs-${name}`);
}
