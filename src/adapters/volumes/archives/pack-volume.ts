/** Writes a directory tree that no process changes as a pax archive, whose first entry is `./`. */
import { readSync, writeSync } from "node:fs";
import { nodeTypes, openFlags, type FileSyscalls } from "../../../linux/file-syscalls.ts";
import { tarEnd, tarHeader, tarPadding, type TarHeader } from "../../../linux/tar-writer.ts";
import { extentsMax, sparseMap, type Extent } from "../../../linux/tar-sparse.ts";
import { failureAt } from "../passes/failure-at.ts";
import type { FileCalls, Status } from "../passes/file-calls.ts";
import { chunkBytes, entryKinds, isKeptAttribute } from "./archive-format.ts";

/** Smaller holes are written as zeros, because some programs cannot read a sparse entry. */
const holeBytesMin = 1024 * 1024;

export class VolumePacker {
  readonly #tree: FileSyscalls;
  readonly #calls: FileCalls;
  readonly #output: number;
  readonly #buffer = Buffer.alloc(chunkBytes);
  #length = 0;
  /** The first path of each file with several hard links, by inode. */
  readonly #firstPaths = new Map<string, string>();

  constructor(ports: { readonly tree: FileSyscalls; readonly calls: FileCalls }, output: number) {
    this.#tree = ports.tree;
    this.#calls = ports.calls;
    this.#output = output;
  }

  pack(root: number): void {
    this.#add(root, ".", []);
    this.#write(tarEnd);
    this.#flush();
  }

  #add(directory: number, name: string, components: readonly string[]): void {
    let handle: number | undefined;
    try {
      handle = this.#tree.openAt(directory, name, openFlags.pathOnly, 0);
      this.#addOpened(handle, components);
    } catch (error) {
      throw failureAt(components, error);
    } finally {
      if (handle !== undefined) this.#tree.close(handle);
    }
  }

  #addOpened(handle: number, components: readonly string[]): void {
    const status = this.#calls.status(handle);
    if (status === undefined) throw new Error("the file was removed");
    const kind = entryKinds.get(status.type);
    if (kind === undefined) return;
    const path = [".", ...components].join("/");
    const { mode, uid, gid, modifiedNs: mtimeNs, major: deviceMajor, minor: deviceMinor } = status;
    const basic = { kind, path, mode, uid, gid, mtimeNs, deviceMajor, deviceMinor, sizeBytes: 0 };
    const first = this.#firstPaths.get(status.inode);
    if (first !== undefined) return this.#write(tarHeader({ ...basic, kind: "hard-link", linkPath: first }));
    if (status.links > 1 && status.type !== nodeTypes.directory) this.#firstPaths.set(status.inode, path);
    const kept = this.#calls.attributesHeldBy(handle).filter(([key]) => isKeptAttribute(key));
    const attributes = new Map(kept.map(([key, value]) => [key, Buffer.from(value, "latin1")]));
    const header = { ...basic, attributes };
    if (kind === "file") return this.#addFile(handle, header, status);
    if (kind === "symlink")
      return this.#write(tarHeader({ ...header, linkPath: this.#tree.readLink(handle) }));
    if (kind !== "directory") return this.#write(tarHeader(header));
    this.#write(tarHeader({ ...header, path: `${path}/` }));
    for (const name of this.#tree.namesIn(handle).toSorted()) this.#add(handle, name, [...components, name]);
  }

  #addFile(handle: number, header: TarHeader, { size, allocatedBytes }: Status): void {
    const fd = this.#calls.reopen(handle);
    try {
      const sparse = size - allocatedBytes < holeBytesMin ? undefined : this.#extentsOf(fd, size);
      const map = sparse === undefined ? new Uint8Array() : sparseMap(sparse, size);
      const extents = sparse ?? [{ at: 0, length: size }];
      const sizeBytes = extents.reduce((sum, { length }) => sum + length, map.length);
      this.#write(tarHeader({ ...header, sizeBytes, ...(sparse && { sparseBytes: size }) }));
      this.#write(map);
      for (const extent of extents) this.#copy(fd, extent);
      this.#write(tarPadding(sizeBytes));
    } finally {
      this.#tree.close(fd);
    }
  }

  /** The last extent includes any holes beyond the limit of the map. */
  #extentsOf(fd: number, size: number): readonly Extent[] {
    const extents: Extent[] = [];
    for (let data = this.#calls.dataFrom(fd, 0); data !== undefined;) {
      const end = extents.length + 2 < extentsMax ? Math.min(data.end, size) : size;
      extents.push({ at: data.start, length: end - data.start });
      data = this.#calls.dataFrom(fd, end);
    }
    return extents;
  }

  #copy(fd: number, { at, length }: Extent): void {
    for (let done = 0; done < length;) {
      const wanted = Math.min(length - done, chunkBytes - this.#length);
      const count = readSync(fd, this.#buffer, this.#length, wanted, at + done);
      if (count === 0) throw new Error("the file became shorter");
      done += count;
      this.#advance(count);
    }
  }

  #write(bytes: Uint8Array): void {
    for (let rest = bytes; rest.length > 0;) {
      const piece = rest.subarray(0, chunkBytes - this.#length);
      this.#buffer.set(piece, this.#length);
      rest = rest.subarray(piece.length);
      this.#advance(piece.length);
    }
  }

  #advance(count: number): void {
    this.#length += count;
    if (this.#length === chunkBytes) this.#flush();
  }

  #flush(): void {
    for (let at = 0; at < this.#length;) at += writeSync(this.#output, this.#buffer, at, this.#length - at);
    this.#length = 0;
  }
}
