/**
 * Extracts one layer into a directory in overlayfs format. A whiteout becomes a character device 0:0 in a
 * directory with `trusted.overlay.origin`, and an opaque directory gets `trusted.overlay.opaque`.
 *
 * Invariant: no archive can read or change anything outside the root. Each entry is created relative to a
 * file descriptor of its parent, opened by openat2 with RESOLVE_IN_ROOT. Symlinks in the path of a parent or
 * hard link target thus resolve as they would in the container. Images with a merged /usr, or with a symlink
 * from /var/run to /run, rely on that. The last path component is never followed.
 */
import { fstatSync } from "node:fs";
import { constants } from "node:os";
import { ArchiveError, displayName, type TarEntry, type TarSink } from "../../../../linux/tar-reader.ts";
import { hasErrno } from "../../../../linux/libc.ts";
import { toArchiveError } from "./syscall-errors.ts";
import { type LayerPath, parseLayerPath, parseWhiteout } from "./layer-path.ts";
import { copyUp } from "./copy-up.ts";
import { type FileSyscalls, nodeTypes, openFlags } from "../../../../linux/file-syscalls.ts";
import { isWhiteout, type LowerLayers, opaqueAttribute, whiteoutsAttribute } from "./lower-layers.ts";
import { resolveInLayer } from "./missing-parent.ts";
import { removeTree } from "../../../../linux/remove-tree.ts";

/**
 * The whiteout device, and the devices that any user may open: null, zero, full, random, urandom, tty and
 * ptmx. Other device nodes are unsafe, because a host user could open them through a container's
 * /proc/PID/root.
 */
const harmlessDevices = new Set(["0:0", "1:3", "1:5", "1:7", "1:8", "1:9", "5:0", "5:2"]);

export interface LayerLimits {
  readonly bytesMax: number;
  readonly entriesMax: number;
  /** Replaces device nodes, except `harmlessDevices`, with empty files. */
  readonly emptiesDevices: boolean;
}

const { EEXIST, ENOENT, ENOTDIR, EPERM, ENOTSUP, EAGAIN, ENOSPC, EDQUOT } = constants.errno;
/** Retry limit for openat2, which returns EAGAIN when resolving `..` races with a rename. */
const openAttemptsMax = 100;
/** Highest valid uid or gid: chown(2) treats the next value, -1, as "unchanged". */
const idMax = 0xffff_fffe;
/** An image must not set overlayfs's internal attributes. SELinux labels are left to the runtime. */
const refusedAttributes = ["trusted.overlay.", "user.overlay."];
const skippedAttributes: ReadonlySet<string> = new Set(["security.selinux"]);

export interface LayerWriterPorts {
  readonly libc: FileSyscalls;
  readonly lowerLayers: LowerLayers;
}

export class LayerWriter implements TarSink {
  readonly #libc: FileSyscalls;
  readonly #root: number;
  readonly #limits: LayerLimits;
  readonly #lowerLayers: LowerLayers;
  #bytes = 0;
  #entries = 0;
  #entry: TarEntry | undefined;
  #place: LayerPath | undefined;
  #fileFd = -1;
  #parentPath: string | undefined;
  #parentFd = -1;
  /**
   * Paths of the files that were copied from lower layers because a hard link in this layer points to them.
   */
  readonly #copiedUp = new Set<string>();
  /** Directory mtimes, applied at the end because creating an entry changes its parent's mtime. */
  readonly #directoryTimes = new Map<string, bigint>();

  /** `root` is a file descriptor of an empty directory. The caller closes it. */
  constructor(ports: LayerWriterPorts, root: number, limits: LayerLimits) {
    this.#libc = ports.libc;
    this.#lowerLayers = ports.lowerLayers;
    this.#root = root;
    this.#limits = limits;
  }

  get bytes(): number {
    return this.#bytes;
  }

  get entries(): number {
    return this.#entries;
  }

  entry(entry: TarEntry): void {
    const shown = displayName(entry.path);
    this.#entry = entry;
    this.#count(1, entry.sizeBytes, shown);
    try {
      this.#create(entry, shown);
    } catch (error) {
      throw toArchiveError(error, shown);
    }
  }

  data(chunk: Uint8Array): void {
    if (this.#fileFd !== -1) this.#libc.writeAll(this.#fileFd, chunk);
  }

  entryEnd(): void {
    const entry = this.#entry;
    const place = this.#place;
    if (this.#fileFd === -1 || entry === undefined || place === undefined) return;
    this.#libc.close(this.#fileFd);
    this.#fileFd = -1;
    try {
      this.#applyMetadata(entry, place);
    } catch (error) {
      throw toArchiveError(error, displayName(entry.path));
    }
  }

  /** Applies the directory mtimes. Call after the last entry. */
  finish(): void {
    const flags = openFlags.pathOnly | openFlags.directoryOnly | openFlags.noFollow;
    for (const [full, timeNs] of this.#directoryTimes) {
      try {
        const directory = this.#openInRoot(full, flags);
        this.#libc.setTimes(directory, ".", timeNs);
        this.#libc.close(directory);
      } catch (error) {
        // A later entry has replaced the directory.
        if (!hasErrno(error, ENOENT, ENOTDIR)) throw toArchiveError(error, displayName(full));
      }
    }
    this.#closeParent();
  }

  /** Closes open file descriptors. Safe to call after an error. */
  close(): void {
    if (this.#fileFd !== -1) this.#libc.close(this.#fileFd);
    this.#fileFd = -1;
    this.#closeParent();
  }

  #count(entries: number, bytes: number, shown: string): void {
    this.#entries += entries;
    this.#bytes += bytes;
    if (this.#entries > this.#limits.entriesMax)
      throw new ArchiveError(shown, `more than ${this.#limits.entriesMax} entries`);
    if (this.#bytes > this.#limits.bytesMax)
      throw new ArchiveError(shown, `more than ${this.#limits.bytesMax} bytes when unpacked`);
  }

  #create(entry: TarEntry, shown: string): void {
    const place = parseLayerPath(entry.path, shown);
    this.#place = place;
    if (place.full === "") {
      if (entry.kind !== "directory") throw new ArchiveError(shown, "the root must be a directory");
      this.#applyMetadata(entry, place);
      return;
    }
    const whiteout = parseWhiteout(place.name, shown);
    if (whiteout === undefined) this.#materialize(entry, place, shown);
    else if (whiteout.kind === "opaque" && place.parent === "") this.#lowerLayers.hide();
    else {
      try {
        const parent = this.#openParent(place, shown);
        if (whiteout.kind === "opaque") this.#libc.setAttribute(parent, ".", opaqueAttribute);
        else if (whiteout.kind === "hide") this.#hide(parent, place, whiteout.name);
      } catch (error) {
        // ENOTDIR means that this layer has a file in place of the parent directory. That file already hides
        // the directory's contents in the lower layers, so the whiteout is not needed.
        if (!hasErrno(error, ENOTDIR)) throw error;
      }
    }
  }

  /**
   * Creates a whiteout for `name`. Whiteouts apply only to lower layers, so if this layer itself has an entry
   * of that name, the entry stays.
   */
  #hide(parent: number, place: LayerPath, name: string): void {
    // A file that was copied up as a hard link target still counts as part of the lower layer, so the
    // whiteout removes the copy. Other hard links to the file remain.
    if (this.#copiedUp.size > 0 && this.#copiedUp.delete(this.#realPath(place, name)))
      this.#libc.unlink(parent, name);
    try {
      const node = { type: nodeTypes.characterDevice, major: 0, minor: 0 };
      this.#libc.makeNode(parent, name, node);
      this.#libc.setAttribute(parent, ".", whiteoutsAttribute);
    } catch (error) {
      if (!hasErrno(error, EEXIST)) throw error;
      if (this.#kindOf(parent, name) === "directory") this.#libc.setAttribute(parent, name, opaqueAttribute);
    }
  }

  #materialize(entry: TarEntry, place: LayerPath, shown: string): void {
    if (entry.kind === "directory") {
      this.#makeDirectory(place, shown);
      this.#applyMetadata(entry, place);
      return;
    }
    const parent = this.#openParent(place, shown);
    try {
      this.#createOnce(entry, place, shown);
    } catch (error) {
      if (!hasErrno(error, EEXIST)) throw error;
      // If two entries have the same name, the later one wins.
      if (this.#kindOf(parent, place.name) === "directory") removeTree(this.#libc, parent, place.name);
      else this.#libc.unlink(parent, place.name);
      this.#closeParent();
      this.#createOnce(entry, place, shown);
    }
    // A hard link shares its target's metadata, and a file's metadata is set after its data.
    if (entry.kind !== "hard-link" && entry.kind !== "file") this.#applyMetadata(entry, place);
  }

  #createOnce(entry: TarEntry, place: LayerPath, shown: string): void {
    const parent = this.#openParent(place, shown);
    const { name } = place;
    const { deviceMajor: major, deviceMinor: minor } = entry;
    switch (entry.kind) {
      case "file": {
        const flags = openFlags.writeOnly | openFlags.create | openFlags.exclusive;
        this.#fileFd = this.#libc.openAt(parent, name, flags, 0o600);
        return;
      }
      case "symlink":
        if (entry.linkPath.includes("\0")) throw new ArchiveError(shown, "a link target contains a NUL byte");
        return this.#libc.symlink(entry.linkPath, parent, name);
      case "hard-link":
        return this.#link(entry, place, shown);
      case "fifo":
        return this.#node(parent, name, nodeTypes.fifo, 0, 0);
      case "character-device":
      case "block-device": {
        const isBlock = entry.kind === "block-device";
        if (this.#limits.emptiesDevices && (isBlock || !harmlessDevices.has(`${major}:${minor}`)))
          return this.#node(parent, name, nodeTypes.file, 0, 0);
        return this.#node(
          parent,
          name,
          isBlock ? nodeTypes.blockDevice : nodeTypes.characterDevice,
          major,
          minor,
        );
      }
      case "directory":
        throw new ArchiveError(shown, "directories are created elsewhere");
    }
  }

  #node(parent: number, name: string, type: number, major: number, minor: number): void {
    this.#libc.makeNode(parent, name, { type, major, minor });
  }

  #link(entry: TarEntry, place: LayerPath, shown: string): void {
    const target = parseLayerPath(entry.linkPath, shown);
    const shownTarget = displayName(entry.linkPath);
    if (target.full === "" || target.full === place.full)
      throw new ArchiveError(shown, `invalid hard link to "${shownTarget}"`);
    if (this.#tryLink(target, place, shown)) return;
    if (!this.#copyUpFile(target, shown) || !this.#tryLink(target, place, shown))
      throw new ArchiveError(shown, `its hard link target "${shownTarget}" is in no layer`);
  }

  /** Creates the hard link. Returns false if `target` is not in this layer. */
  #tryLink(target: LayerPath, place: LayerPath, shown: string): boolean {
    const parent = this.#openParent(place, shown);
    let from: number | undefined;
    try {
      from = this.#openInRoot(target.parent, openFlags.pathOnly | openFlags.directoryOnly);
      if (this.#kindOf(from, target.name) === "whiteout") return false;
      this.#libc.link(from, target.name, { directory: parent, name: place.name });
      return true;
    } catch (error) {
      if (hasErrno(error, ENOENT, ENOTDIR)) return false;
      if (hasErrno(error, EPERM))
        throw new ArchiveError(shown, `"${displayName(target.full)}" cannot be linked`);
      throw error;
    } finally {
      if (from !== undefined) this.#libc.close(from);
    }
  }

  /**
   * Copies up the file at `place` from the lower layers. Returns false if they have no visible file there.
   */
  #copyUpFile(place: LayerPath, shown: string): boolean {
    const parent = this.#openParent(place, shown);
    if (this.#kindOf(parent, place.name) !== undefined) return false;
    const path = this.#realPath(place, place.name);
    const lower = this.#lowerLayers.find(path);
    if (lower === undefined || lower.stats.isDirectory()) return false;
    this.#count(1, Number(lower.stats.size), shown);
    copyUp(this.#libc, lower, { directory: parent, name: place.name });
    this.#copiedUp.add(path);
    return true;
  }

  /** Returns the path of `name` in the parent directory of `place`, with symlinks resolved. */
  #realPath({ parent }: LayerPath, name: string): string {
    const { path } = resolveInLayer(this.#libc, this.#root, parent);
    return path === "" ? name : `${path}/${name}`;
  }

  #makeDirectory(place: LayerPath, shown: string): void {
    const parent = this.#openParent(place, shown);
    try {
      this.#libc.makeDirectory(parent, place.name);
    } catch (error) {
      if (!hasErrno(error, EEXIST)) throw error;
      if (this.#kindOf(parent, place.name) === "directory") return;
      this.#libc.unlink(parent, place.name);
      this.#closeParent();
      const again = this.#openParent(place, shown);
      this.#libc.makeDirectory(again, place.name);
      // The directory replaces a file or whiteout that hid this path in the lower layers. Mark the directory
      // opaque, so that the lower layers' entries stay hidden.
      this.#libc.setAttribute(again, place.name, opaqueAttribute);
    }
  }

  #applyMetadata(entry: TarEntry, place: LayerPath): void {
    const isRoot = place.full === "";
    const shown = displayName(entry.path);
    const parent = isRoot ? this.#root : this.#openParent(place, shown);
    const name = isRoot ? "." : place.name;
    const { uid, gid } = entry;
    if (!(uid >= 0 && uid <= idMax && gid >= 0 && gid <= idMax))
      throw new ArchiveError(shown, `invalid owner ${uid}:${gid}`);
    // Change the owner first, because chown clears setuid bits and file capabilities.
    this.#libc.changeOwner(parent, name, { uid, gid });
    if (entry.kind !== "symlink") this.#libc.changeMode(parent, name, entry.mode);
    for (const [key, value] of entry.attributes)
      this.#setAttribute(parent, name, { name: key, value }, shown);
    if (entry.kind === "directory") this.#directoryTimes.set(place.full, entry.mtimeNs);
    else this.#libc.setTimes(parent, name, entry.mtimeNs);
  }

  #setAttribute(
    parent: number,
    name: string,
    attribute: { readonly name: string; readonly value: Uint8Array },
    shown: string,
  ): void {
    if (refusedAttributes.some((prefix) => attribute.name.startsWith(prefix)))
      throw new ArchiveError(shown, `an image must not set the attribute ${displayName(attribute.name)}`);
    if (skippedAttributes.has(attribute.name) || attribute.name.includes("\0")) return;
    try {
      this.#libc.setAttribute(parent, name, attribute);
    } catch (error) {
      // Ignore attributes that the filesystem does not support, except file capabilities: without them, the
      // executable would fail much later, when the container runs it.
      if (hasErrno(error, ENOTSUP) && attribute.name !== "security.capability") return;
      // Symlinks and devices cannot have `user.*` attributes.
      if (hasErrno(error, EPERM) && attribute.name.startsWith("user.")) return;
      if (hasErrno(error, ENOSPC, EDQUOT)) throw error;
      throw new ArchiveError(
        shown,
        `its attribute ${displayName(attribute.name)} cannot be set: ${String(error)}`,
      );
    }
  }

  /** Returns the kind of this layer's entry `name`, or undefined if there is none. */
  #kindOf(parent: number, name: string): "directory" | "whiteout" | "other" | undefined {
    let fd: number;
    try {
      fd = this.#libc.openAt(parent, name, openFlags.pathOnly, 0);
    } catch (error) {
      if (hasErrno(error, ENOENT)) return undefined;
      throw error;
    }
    try {
      const stats = fstatSync(fd, { bigint: true });
      return stats.isDirectory() ? "directory" : isWhiteout(stats) ? "whiteout" : "other";
    } finally {
      this.#libc.close(fd);
    }
  }

  /** Opens the parent directory of `place`, creating any ancestors that the archive omits. */
  #openParent(place: LayerPath, shown: string): number {
    if (this.#parentPath === place.parent) return this.#parentFd;
    this.#closeParent();
    for (;;) {
      try {
        this.#parentFd = this.#openInRoot(place.parent, openFlags.pathOnly | openFlags.directoryOnly);
        this.#parentPath = place.parent;
        return this.#parentFd;
      } catch (error) {
        if (!hasErrno(error, ENOENT, ENOTDIR)) throw error;
        const { path, isMissing, isHidden } = resolveInLayer(this.#libc, this.#root, place.parent);
        if (!isMissing) throw error;
        this.#count(1, 0, shown);
        this.#makeImplied(parseLayerPath(path, shown), isHidden, shown);
        this.#closeParent();
      }
    }
  }

  /**
   * Creates a parent directory that the archive omits. If the lower layers have a directory or symlink at
   * that path, that entry is copied up with its metadata.
   */
  #makeImplied(place: LayerPath, isHidden: boolean, shown: string): void {
    const lower = isHidden ? undefined : this.#lowerLayers.find(place.full);
    if (lower === undefined || !(lower.stats.isDirectory() || lower.stats.isSymbolicLink())) {
      this.#makeDirectory(place, shown);
      return;
    }
    copyUp(this.#libc, lower, { directory: this.#openParent(place, shown), name: place.name });
    if (lower.stats.isDirectory()) this.#directoryTimes.set(place.full, lower.stats.mtimeNs);
  }

  #openInRoot(path: string, flags: number): number {
    for (let attempt = 1; ; attempt += 1) {
      try {
        return this.#libc.openInRoot(this.#root, path === "" ? "." : path, flags);
      } catch (error) {
        if (!hasErrno(error, EAGAIN) || attempt >= openAttemptsMax) throw error;
      }
    }
  }

  #closeParent(): void {
    if (this.#parentPath !== undefined) this.#libc.close(this.#parentFd);
    this.#parentPath = undefined;
    this.#parentFd = -1;
  }
}
