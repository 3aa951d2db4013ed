/** Copies an entry from a lower layer into the current one, like an overlayfs copy-up. */
import { readSync } from "node:fs";
import { nodeTypes, openFlags, type FileSyscalls } from "../../../../linux/file-syscalls.ts";
import type { LowerEntry } from "./lower-layers.ts";

const chunkBytes = 256 * 1024;

/**
 * Copies the entry `from`, with its metadata, to `to`, which must not exist. A directory is copied without
 * its contents.
 */
export function copyUp(
  libc: FileSyscalls,
  from: LowerEntry,
  to: { readonly directory: number; readonly name: string },
): void {
  const { stats } = from;
  const attributes = stats.isFile()
    ? copyFile(libc, from, to)
    : stats.isDirectory()
      ? attributesOf(libc, from)
      : [];
  if (stats.isDirectory()) libc.makeDirectory(to.directory, to.name);
  else if (stats.isSymbolicLink()) libc.symlink(linkOf(libc, from), to.directory, to.name);
  else if (!stats.isFile()) {
    const major = ((stats.rdev >> 8n) & 0xfffn) | ((stats.rdev >> 32n) & ~0xfffn);
    const minor = (stats.rdev & 0xffn) | ((stats.rdev >> 12n) & ~0xffn);
    const type = stats.isFIFO()
      ? nodeTypes.fifo
      : stats.isBlockDevice()
        ? nodeTypes.blockDevice
        : nodeTypes.characterDevice;
    libc.makeNode(to.directory, to.name, { type, major: Number(major), minor: Number(minor) });
  }
  // Change the owner first, because chown clears setuid bits and file capabilities.
  libc.changeOwner(to.directory, to.name, { uid: Number(stats.uid), gid: Number(stats.gid) });
  if (!stats.isSymbolicLink()) libc.changeMode(to.directory, to.name, Number(stats.mode) & 0o7777);
  for (const attribute of attributes) libc.setAttribute(to.directory, to.name, attribute);
  libc.setTimes(to.directory, to.name, stats.mtimeNs);
}

/** Copies a regular file and returns its extended attributes. */
function copyFile(
  libc: FileSyscalls,
  from: LowerEntry,
  to: { readonly directory: number; readonly name: string },
): readonly { readonly name: string; readonly value: Uint8Array }[] {
  const source = libc.openPlain(from.root, from.path, 0);
  try {
    const flags = openFlags.writeOnly | openFlags.create | openFlags.exclusive;
    const target = libc.openAt(to.directory, to.name, flags, 0o600);
    try {
      const chunk = Buffer.alloc(chunkBytes);
      for (let length = readSync(source, chunk); length > 0; length = readSync(source, chunk))
        libc.writeAll(target, chunk.subarray(0, length));
    } finally {
      libc.close(target);
    }
    return libc.attributesOf(source);
  } finally {
    libc.close(source);
  }
}

/**
 * Returns a directory's extended attributes, except `trusted.overlay.*`, which apply only to their own layer.
 */
function attributesOf(libc: FileSyscalls, from: LowerEntry): ReturnType<FileSyscalls["attributesOf"]> {
  const fd = libc.openPlain(from.root, from.path, openFlags.directoryOnly);
  try {
    return libc.attributesOf(fd).filter(({ name }) => !name.startsWith("trusted.overlay."));
  } finally {
    libc.close(fd);
  }
}

function linkOf(libc: FileSyscalls, from: LowerEntry): string {
  const fd = libc.openPlain(from.root, from.path, openFlags.pathOnly);
  try {
    return libc.readLink(fd);
  } finally {
    libc.close(fd);
  }
}
