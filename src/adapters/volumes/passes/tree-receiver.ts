/**
 * The receiving end of a volume copy: applies the sender's records (records.ts) to a directory tree that no
 * other process touches. Never follows a symlink or reads a file.
 */
import { ftruncateSync, writeSync } from "node:fs";
import { constants } from "node:os";
import { hasErrno } from "../../../linux/libc.ts";
import { labelAttribute } from "../../../ports/volume-labels.ts";
import { removeTree } from "../../../linux/remove-tree.ts";
import { nodeTypes, openFlags, type FileSyscalls } from "../../../linux/file-syscalls.ts";
import { failureAt } from "./failure-at.ts";
import type { FileCalls } from "./file-calls.ts";
import { depthMax, treeName, type PassRecord, type Traits } from "./records.ts";

/**
 * Name of a directory next to the tree that holds an extra link to each file with several hard links. Each
 * extra link is named by the ID from the file's `number` record, so that `link` records can find the file.
 */
const numberedName = "numbered";
/**
 * Writeback is started after this many bytes. The agent's own fsyncs can wait behind all dirty data on the
 * disk, so the copy must not accumulate much.
 */
export const unwrittenBytesMax = 8 * 1024 * 1024;

export class TreeReceiver {
  readonly #tree: FileSyscalls;
  readonly #calls: FileCalls;
  readonly #jail: number;
  readonly #numbered: number;
  #directory: number;
  readonly #above: { readonly directory: number; readonly name: string }[] = [];
  #file: { readonly fd: number; readonly name: string } | undefined;
  #unwrittenBytes = 0;

  constructor(ports: { readonly tree: FileSyscalls; readonly calls: FileCalls }, jail: number) {
    this.#tree = ports.tree;
    this.#calls = ports.calls;
    this.#jail = jail;
    this.#numbered = this.#openDirectory(jail, numberedName);
    this.#directory = this.#openDirectory(jail, treeName);
  }

  take(record: PassRecord, data: Uint8Array): void {
    try {
      this.#apply(record, data);
    } catch (error) {
      const name = "name" in record ? record.name : this.#file?.name;
      throw failureAt([...this.#above.map((one) => one.name), ...(name === undefined ? [] : [name])], error);
    }
  }

  reflink(from: number): boolean {
    return this.#calls.reflink(from, this.#fd);
  }

  #apply(record: PassRecord, data: Uint8Array): void {
    const [tree, directory] = [this.#tree, this.#directory];
    switch (record.op) {
      case "open":
        return this.#open(record.name);
      case "resize":
        return ftruncateSync(this.#fd, record.size);
      case "write":
        return this.#write(record.at, data);
      case "hole":
        if (!this.#calls.punchHole(this.#fd, record.at, record.length))
          this.#write(record.at, new Uint8Array(record.length));
        return;
      case "close":
        tree.close(this.#fd);
        this.#file = undefined;
        return;
      case "traits":
        return this.#setTraits(record.name ?? ".", record.traits);
      case "enter":
        if (this.#above.length > depthMax)
          throw new Error(`the path is more than ${depthMax} directories deep`);
        this.#directory = this.#openDirectory(directory, record.name);
        this.#above.push({ directory, name: record.name });
        return;
      case "leave":
        return this.#leave();
      case "remove":
        if (this.#typeOf(record.name) === nodeTypes.directory)
          return removeTree(tree, directory, record.name);
        return tree.unlink(directory, record.name);
      case "symlink":
        return tree.symlink(record.target, directory, record.name);
      case "node":
        return tree.makeNode(directory, record.name, record);
      case "number":
        return tree.link(directory, record.name, { directory: this.#numbered, name: String(record.number) });
      case "link":
        return tree.link(this.#numbered, String(record.number), { directory, name: record.name });
      case "forget":
        return tree.unlink(this.#numbered, String(record.number));
      case "end":
        return this.#end(record);
    }
  }

  get #fd(): number {
    if (this.#file === undefined) throw new Error("invalid volume copy stream: no file is open");
    return this.#file.fd;
  }

  #typeOf(name: string): number | undefined {
    return this.#calls.status(this.#directory, name)?.type;
  }

  #open(name: string): void {
    if (this.#file !== undefined) throw new Error("invalid volume copy stream: another file is open");
    if ((this.#typeOf(name) ?? nodeTypes.file) !== nodeTypes.file)
      throw new Error("the path exists in the copy of the volume, but is not a regular file");
    this.#file = {
      name,
      fd: this.#tree.openAt(this.#directory, name, openFlags.writeOnly | openFlags.create, 0o600),
    };
  }

  #write(at: number, data: Uint8Array): void {
    for (let done = 0; done < data.length;)
      done += writeSync(this.#fd, data, done, data.length - done, at + done);
    this.#unwrittenBytes += data.length;
    if (this.#unwrittenBytes < unwrittenBytesMax) return;
    this.#unwrittenBytes = 0;
    this.#calls.startWriteback(this.#fd);
  }

  /**
   * Sets an entry's owner, extended attributes, mode and times, in that order: chown clears file capabilities
   * and set-ID bits, and setting an ACL changes the mode.
   */
  #setTraits(name: string, traits: Traits): void {
    const [tree, directory] = [this.#tree, this.#directory];
    tree.changeOwner(directory, name, traits);
    const wanted = new Map(traits.attributes);
    // This also removes ACLs that a new file inherited from its directory.
    for (const [key] of this.#calls.attributesOf(directory, name))
      if (!wanted.has(key)) this.#calls.removeAttribute(directory, name, key);
    for (const [key, value] of wanted)
      try {
        tree.setAttribute(directory, name, { name: key, value: Buffer.from(value, "latin1") });
      } catch (error) {
        // A volume works without its label if the file system or this process cannot set one.
        const { EOPNOTSUPP, EPERM } = constants.errno;
        if (key !== labelAttribute || !hasErrno(error, EOPNOTSUPP, EPERM)) throw error;
      }
    if (this.#typeOf(name) !== nodeTypes.symlink) tree.changeMode(directory, name, traits.mode);
    tree.setTimes(directory, name, BigInt(traits.modifiedNs), BigInt(traits.accessedNs));
  }

  #openDirectory(parent: number, name: string): number {
    if (this.#calls.status(parent, name) === undefined) this.#tree.makeDirectory(parent, name);
    return this.#tree.openAt(parent, name, openFlags.directoryOnly, 0);
  }

  #leave(): void {
    const above = this.#above.pop();
    if (above === undefined)
      throw new Error("invalid volume copy stream: cannot leave the volume's root directory");
    this.#tree.close(this.#directory);
    this.#directory = above.directory;
  }

  /**
   * Ends a copy pass. After the last pass, verifies the file and byte counts. The replica is stopped during
   * the last pass, so every pass ends with a sync, which leaves little for the last pass to flush.
   */
  #end(end: Extract<PassRecord, { op: "end" }>): void {
    if (this.#above.length > 0 || this.#file !== undefined)
      throw new Error("invalid volume copy stream: the pass ended with a file or directory still open");
    if (end.isLast) {
      removeTree(this.#tree, this.#jail, numberedName);
      const { files, bytes } = this.#count(this.#directory, { files: 0, bytes: 0 });
      if (files !== end.files || bytes !== end.bytes)
        throw new Error(
          `the copy has ${files} files and ${bytes} bytes, but the volume has ${end.files} files and ${end.bytes} bytes`,
        );
    }
    this.#calls.syncFileSystem(this.#jail);
  }

  #count(directory: number, counts: { files: number; bytes: number }): typeof counts {
    for (const name of this.#tree.namesIn(directory)) {
      const status = this.#calls.status(directory, name);
      counts.files += 1;
      if (status?.type === nodeTypes.file) counts.bytes += status.size;
      if (status?.type !== nodeTypes.directory) continue;
      const below = this.#openDirectory(directory, name);
      this.#count(below, counts);
      this.#tree.close(below);
    }
    return counts;
  }
}
