/**
 * Extracts a tar archive into an empty directory that no other process uses. The process has chrooted into that
 * directory, and also refuses every path with `..` or a symlink in it.
 */
import { ftruncateSync, readSync, writeSync } from "node:fs";
import { constants } from "node:os";
import { nodeTypes, openFlags, type FileSyscalls } from "../../../linux/file-syscalls.ts";
import { hasErrno } from "../../../linux/libc.ts";
import {
  ArchiveError,
  displayName,
  relativeComponents,
  TarReader,
  type TarEntry,
  type TarSink,
} from "../../../linux/tar-reader.ts";
import { SparseReader } from "../../../linux/tar-sparse.ts";
import { shortList } from "../../../model/short-list.ts";
import { failureAt } from "../passes/failure-at.ts";
import type { FileCalls } from "../passes/file-calls.ts";
import { depthMax } from "../passes/records.ts";
import { unwrittenBytesMax } from "../passes/tree-receiver.ts";
import { chunkBytes, isKeptAttribute } from "./archive-format.ts";

const { EEXIST, EISDIR, ELOOP, ENAMETOOLONG, ENOENT, ENOTDIR, EPERM } = constants.errno;
/** chown(2) treats the next value as "unchanged". */
const idMax = 0xffff_fffe;
const namesMax = 5;

type Metadata = Pick<TarEntry, "kind" | "uid" | "gid" | "mode" | "mtimeNs" | "attributes">;

interface OpenFile {
  readonly fd: number;
  readonly entry: TarEntry;
  readonly components: readonly string[];
  readonly sparse: SparseReader | undefined;
  at: number;
}

export class VolumeUnpacker implements TarSink {
  readonly #tree: FileSyscalls;
  readonly #calls: FileCalls;
  readonly #root: number;
  /** Applied last, because a new entry changes its directory's mtime, and inherits the default ACL. */
  readonly #directories = new Map<string, Metadata>();
  readonly #devices = new Set<string>();
  readonly #droppedAttributes = new Set<string>();
  #parent: { readonly path: string; readonly fd: number } | undefined;
  #file: OpenFile | undefined;
  #unwrittenBytes = 0;
  #isEmpty = true;

  constructor(ports: { readonly tree: FileSyscalls; readonly calls: FileCalls }, root: number) {
    this.#tree = ports.tree;
    this.#calls = ports.calls;
    this.#root = root;
  }

  /** Reads `input` to its end, and returns notes for the user. Throws ArchiveError if the archive is at fault. */
  unpack(input: number): readonly string[] {
    const reader = new TarReader(this, { isVolume: true });
    const buffer = Buffer.alloc(chunkBytes);
    for (let count; (count = readSync(input, buffer)) > 0;) reader.push(buffer.subarray(0, count));
    reader.end();
    // A tar that cannot open its source writes such an archive.
    if (this.#isEmpty) throw new ArchiveError("", "the archive has no entries");
    for (const [path, metadata] of this.#directories)
      this.#at(path.split("/"), () => {
        const fd = this.#openDirectory(path);
        this.#setMetadata(fd, ".", metadata);
        this.#tree.close(fd);
      });
    return this.#notes();
  }

  entry(entry: TarEntry): void {
    const { kind, path, uid, gid, mode, mtimeNs, attributes } = entry;
    const components = relativeComponents(path);
    if (components.length > depthMax)
      throw new ArchiveError(path, `the path is more than ${depthMax} directories deep`);
    if (Math.max(uid, gid) > idMax || Math.min(uid, gid) < 0)
      throw new ArchiveError(path, `invalid owner ${uid}:${gid}`);
    if (components.length === 0 && kind !== "directory")
      throw new ArchiveError(path, "the top of the volume must be a directory");
    this.#isEmpty = false;
    const isLinkToDevice =
      kind === "hard-link" && this.#devices.has(relativeComponents(entry.linkPath).join("/"));
    if (kind.endsWith("-device") || isLinkToDevice) return void this.#devices.add(components.join("/"));
    this.#at(components, () => {
      if (kind !== "directory") return this.#create(entry, components);
      this.#openParent([...components, "."]);
      this.#directories.set(components.join("/"), { kind, uid, gid, mode, mtimeNs, attributes });
    });
  }

  data(chunk: Uint8Array): void {
    const file = this.#file;
    if (file === undefined) return;
    this.#at(file.components, () => {
      if (file.sparse !== undefined)
        return file.sparse.push(chunk, (at, bytes) => this.#write(file, at, bytes));
      this.#write(file, file.at, chunk);
      file.at += chunk.length;
    });
  }

  entryEnd(): void {
    const file = this.#file;
    if (file === undefined) return;
    this.#file = undefined;
    this.#at(file.components, () => {
      file.sparse?.end();
      if (file.entry.sparseBytes !== undefined) ftruncateSync(file.fd, file.entry.sparseBytes);
      this.#tree.close(file.fd);
      this.#setMetadata(this.#openParent(file.components), file.components.at(-1) ?? "", file.entry);
    });
  }

  /** Creates anything but a directory. A later entry replaces an earlier one of its name, as after `tar --append`. */
  #create(entry: TarEntry, components: readonly string[]): void {
    const [parent, name] = [this.#openParent(components), components.at(-1) ?? ""];
    // GNU tar stores a file that its arguments name twice as a link to itself.
    const isSelf =
      entry.kind === "hard-link" && relativeComponents(entry.linkPath).join("/") === components.join("/");
    try {
      this.#createNew(entry, components, parent, name);
    } catch (error) {
      if (!hasErrno(error, EEXIST)) throw error;
      if (isSelf) return;
      this.#tree.unlink(parent, name);
      this.#createNew(entry, components, parent, name);
    }
  }

  #createNew(entry: TarEntry, components: readonly string[], parent: number, name: string): void {
    const tree = this.#tree;
    if (entry.kind === "hard-link") return this.#link(entry, parent, name);
    if (entry.kind === "file") {
      const fd = tree.openAt(
        parent,
        name,
        openFlags.writeOnly | openFlags.create | openFlags.exclusive,
        0o600,
      );
      const sparse = entry.sparseBytes === undefined ? undefined : new SparseReader(entry);
      this.#file = { fd, entry, components, sparse, at: 0 };
      return;
    }
    if (entry.kind === "fifo") tree.makeNode(parent, name, { type: nodeTypes.fifo, major: 0, minor: 0 });
    else if (/^[^\0]+$/.test(entry.linkPath)) tree.symlink(entry.linkPath, parent, name);
    else throw new ArchiveError(entry.path, "the symlink has no valid target");
    this.#setMetadata(parent, name, entry);
  }

  #link({ path, linkPath }: TarEntry, directory: number, name: string): void {
    const target = relativeComponents(linkPath);
    let from: number | undefined;
    try {
      from = this.#openDirectory(target.slice(0, -1).join("/"));
      this.#tree.link(from, target.at(-1) ?? "", { directory, name });
    } catch (error) {
      if (!hasErrno(error, ENOENT, ENOTDIR, ELOOP, EPERM)) throw error;
      throw new ArchiveError(
        path,
        `the hard link's target ${displayName(linkPath)} is no earlier file of the archive`,
      );
    } finally {
      if (from !== undefined) this.#tree.close(from);
    }
  }

  #write({ fd }: OpenFile, at: number, bytes: Uint8Array): void {
    for (let done = 0; done < bytes.length;)
      done += writeSync(fd, bytes, done, bytes.length - done, at + done);
    this.#unwrittenBytes += bytes.length;
    if (this.#unwrittenBytes < unwrittenBytesMax) return;
    this.#unwrittenBytes = 0;
    this.#calls.startWriteback(fd);
  }

  /** The order matters: chown clears file capabilities and set-ID bits, and an ACL changes the mode. */
  #setMetadata(directory: number, name: string, metadata: Metadata): void {
    const tree = this.#tree;
    tree.changeOwner(directory, name, metadata);
    for (const [key, value] of metadata.attributes)
      if (isKeptAttribute(key)) tree.setAttribute(directory, name, { name: key, value });
      else if (this.#droppedAttributes.size <= namesMax) this.#droppedAttributes.add(key);
    if (metadata.kind !== "symlink") tree.changeMode(directory, name, metadata.mode);
    tree.setTimes(directory, name, metadata.mtimeNs);
  }

  /** Creates missing directories. The descriptor is valid until the next call. */
  #openParent(components: readonly string[]): number {
    const above = components.slice(0, -1);
    const path = above.join("/");
    if (this.#parent?.path === path) return this.#parent.fd;
    let fd: number;
    try {
      fd = this.#openDirectory(path);
    } catch (error) {
      if (!hasErrno(error, ENOENT)) throw error;
      this.#tree.makeDirectory(this.#openParent(above), above.at(-1) ?? "");
      fd = this.#openDirectory(path);
    }
    if (this.#parent !== undefined) this.#tree.close(this.#parent.fd);
    this.#parent = { path, fd };
    return fd;
  }

  #openDirectory(path: string): number {
    return this.#tree.openPlain(this.#root, path || ".", openFlags.pathOnly | openFlags.directoryOnly);
  }

  /** Runs `work`, and names the entry in an error. */
  #at(components: readonly string[], work: () => void): void {
    try {
      work();
    } catch (error) {
      const path = components.join("/");
      if (hasErrno(error, ELOOP, ENOTDIR))
        throw new ArchiveError(path, "the path leads through a symlink or a file");
      if (hasErrno(error, EISDIR))
        throw new ArchiveError(path, "an earlier entry of that name is a directory");
      if (hasErrno(error, ENAMETOOLONG)) throw new ArchiveError(path, "the name is too long");
      throw error instanceof ArchiveError ? error : failureAt(components, error);
    }
  }

  #notes(): readonly string[] {
    const list = (names: ReadonlySet<string>): string =>
      shortList(
        [...names].map((name) => displayName(name.slice(0, 200))),
        namesMax,
      );
    const top = this.#directories.has("") ? [] : this.#tree.namesIn(this.#root);
    const only = top.length === 1 && this.#directories.has(top[0] ?? "") ? list(new Set(top)) : undefined;
    return [
      this.#devices.size > 0 && `device files are not imported: ${list(this.#devices)}`,
      this.#droppedAttributes.size > 0 &&
        `attributes that belong to a machine are not imported: ${list(this.#droppedAttributes)}`,
      only !== undefined &&
        `the archive has only the folder ${only}, which is now a folder in the volume; tar -C FOLDER -c . packs a folder's content`,
    ].filter((note) => note !== false);
  }
}
