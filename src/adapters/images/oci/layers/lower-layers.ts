/**
 * Looks up paths that a layer's archive refers to but does not contain: an omitted parent directory (`a/b`
 * without `a/`), a parent that is a symlink (`bin/b`, where `bin` points to `usr/bin`), or a hard link's
 * target. Such entries are taken from the lower layers, so the unpacked layer is valid only on top of exactly
 * those layers.
 */
import { type BigIntStats, fstatSync } from "node:fs";
import { constants } from "node:os";
import { hasErrno } from "../../../../linux/libc.ts";
import { type FileSyscalls, openFlags } from "../../../../linux/file-syscalls.ts";

/** Thrown when unpacking cannot continue without the lower layers. */
export class LowerLayersNeeded extends Error {
  override readonly name = "LowerLayersNeeded";
}

export interface LowerEntry {
  /** File descriptor of the layer that contains the entry. */
  readonly root: number;
  /** Path in that layer. Only the last component may be a symlink. */
  readonly path: string;
  readonly stats: BigIntStats;
}

/** Returns whether the entry is an overlayfs whiteout. */
export function isWhiteout(stats: BigIntStats): boolean {
  return stats.isCharacterDevice() && stats.rdev === 0n;
}

export class LowerLayers {
  readonly #libc: FileSyscalls;
  readonly #roots: readonly number[] | undefined;
  #wasQueried = false;
  #isHidden = false;

  /**
   * `roots` are file descriptors of the lower layers, lowest first, or undefined if they are not known yet.
   */
  constructor(libc: FileSyscalls, roots: readonly number[] | undefined) {
    this.#libc = libc;
    this.#roots = roots;
  }

  /** Whether `find` has searched the lower layers. If so, the unpacked layer depends on the lower layers. */
  get wasQueried(): boolean {
    return this.#wasQueried;
  }

  /** Whether the layer being unpacked hides all lower layers. */
  get isHidden(): boolean {
    return this.#isHidden;
  }

  hide(): void {
    this.#isHidden = true;
  }

  /**
   * Returns the entry visible at `path` in the lower layers, without following symlinks. Throws
   * LowerLayersNeeded.
   */
  find(path: string): LowerEntry | undefined {
    if (this.#isHidden) return undefined;
    this.#wasQueried = true;
    if (this.#roots === undefined) throw new LowerLayersNeeded();
    for (const root of this.#roots.toReversed()) {
      const stats = this.#lookUpIn(root, path);
      if (stats === "hidden") return undefined;
      if (stats !== undefined) return isWhiteout(stats) ? undefined : { root, path, stats };
    }
    return undefined;
  }

  /** Looks up `path` in one layer. Undefined means that the search continues in the next lower layer. */
  #lookUpIn(root: number, path: string): BigIntStats | "hidden" | undefined {
    let fd: number;
    try {
      fd = this.#libc.openPlain(root, path, openFlags.pathOnly);
    } catch (error) {
      if (hasErrno(error, constants.errno.ENOENT))
        return this.#isBelowOpaque(root, path) ? "hidden" : undefined;
      // A whiteout, file or symlink in the path hides the lower layers' entry.
      if (hasErrno(error, constants.errno.ENOTDIR, constants.errno.ELOOP)) return "hidden";
      throw error;
    }
    try {
      return fstatSync(fd, { bigint: true });
    } finally {
      this.#libc.close(fd);
    }
  }

  #isBelowOpaque(root: number, path: string): boolean {
    for (let at = path.lastIndexOf("/"); at > 0; at = path.lastIndexOf("/", at - 1)) {
      let fd: number;
      try {
        fd = this.#libc.openPlain(root, path.slice(0, at), openFlags.directoryOnly);
      } catch (error) {
        if (hasErrno(error, constants.errno.ENOENT)) continue;
        throw error;
      }
      try {
        if (this.#libc.attributesOf(fd).some(({ name }) => name === opaqueAttribute.name)) return true;
      } finally {
        this.#libc.close(fd);
      }
    }
    return false;
  }
}

/** Marks a directory as opaque: overlayfs hides its contents in the lower layers. */
export const opaqueAttribute = {
  name: "trusted.overlay.opaque",
  value: Buffer.from("y"),
};

/**
 * The attribute to set on a directory that contains whiteouts. Overlayfs hides whiteouts from a directory
 * listing only if the directory also exists in a lower layer, or has an origin attribute. An empty value is
 * enough.
 */
export const whiteoutsAttribute = {
  name: "trusted.overlay.origin",
  value: new Uint8Array(0),
};
