/** Mounts a container's root with overlayfs: the image's layers, with a writable layer on top. */
import { closeSync, openSync } from "node:fs";
import { constants } from "node:os";
import { SystemCallError } from "../../../../linux/libc.ts";
import type { KernelMounts } from "./kernel-mounts.ts";

export interface OverlayLayers {
  /** Lowest first. */
  readonly layers: readonly string[];
  readonly upper: string;
  readonly work: string;
}

/**
 * mount(2) accepts one page of options (see NOTES in the man page). The limit leaves space for the
 * terminator.
 */
const optionBytesMax = 4_000;

/**
 * Mounts the overlay at `target` with the `volatile` option, which skips all syncs including the one at
 * unmount (overlayfs documentation, "Volatile mount"). Syncs are not needed, because the writable layer never
 * outlives its container.
 */
export function mountOverlay(mounts: KernelMounts, target: string, overlay: OverlayLayers): void {
  const opened: number[] = [];
  try {
    const options = overlayOptions(overlay, (path) => {
      const fd = openSync(path, "r");
      opened.push(fd);
      return `/proc/self/fd/${fd}`;
    });
    let errno = mounts.mountFileSystem("overlay", target, `${options},volatile`);
    // Kernels before 5.10 do not support `volatile`.
    if (errno === constants.errno.EINVAL) errno = mounts.mountFileSystem("overlay", target, options);
    if (errno !== 0) throw new SystemCallError(`cannot mount overlay on ${target}`, errno);
  } finally {
    for (const fd of opened) closeSync(fd);
  }
}

/**
 * Formats the mount options. Uses /proc/self/fd paths if the list is too long or a path contains a separator.
 */
function overlayOptions(overlay: OverlayLayers, byDescriptor: (path: string) => string): string {
  const lower = overlay.layers.toReversed();
  const paths = [...lower, overlay.upper, overlay.work];
  const plain = format(lower, overlay.upper, overlay.work);
  if (plain.length <= optionBytesMax && !paths.some((p) => /[:,\\]/.test(p))) return plain;
  return format(lower.map(byDescriptor), byDescriptor(overlay.upper), byDescriptor(overlay.work));
}

function format(lower: readonly string[], upper: string, work: string): string {
  return `lowerdir=${lower.join(":")},upperdir=${upper},workdir=${work}`;
}
