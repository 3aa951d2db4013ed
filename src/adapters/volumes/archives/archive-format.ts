/** The rules that both directions share for the tar archive of a volume. Names are byte strings. */
import { nodeTypes } from "../../../linux/file-syscalls.ts";
import type { TarEntryKind } from "../../../linux/tar-reader.ts";

export const chunkBytes = 256 * 1024;

/** A socket has no kind, because tar cannot store one. */
export const entryKinds: ReadonlyMap<number, TarEntryKind> = new Map([
  [nodeTypes.file, "file"],
  [nodeTypes.directory, "directory"],
  [nodeTypes.symlink, "symlink"],
  [nodeTypes.fifo, "fifo"],
  [nodeTypes.characterDevice, "character-device"],
  [nodeTypes.blockDevice, "block-device"],
] as const);

/**
 * Returns whether an ordinary container could set the attribute. The others belong to the machine, such as SELinux
 * labels and the volume's identity.
 */
export function isKeptAttribute(name: string): boolean {
  return /^(user\.[^\0]+|system\.posix_acl_(access|default)|security\.capability)$/.test(name);
}
