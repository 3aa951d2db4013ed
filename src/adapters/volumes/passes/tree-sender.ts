/**
 * The sending end of a volume copy. Each pass walks the volume, which may be changing, and sends the
 * differences from a model of the receiver's tree. The model records what was actually sent. So once nothing
 * writes to the volume, one more pass makes both trees equal, even if files changed during earlier passes.
 */
import { constants } from "node:os";
import { isErrno } from "../../../linux/files.ts";
import { hasErrno } from "../../../linux/libc.ts";
import { nodeTypes, openFlags, type FileSyscalls } from "../../../linux/file-syscalls.ts";
import type { PassCounts } from "../../../ports/volume-copier.ts";
import { BlockSender, type SentBlocks } from "./block-sender.ts";
import type { DirectWriters } from "./direct-writers.ts";
import type { FileCalls, Status } from "./file-calls.ts";
import { failureAt } from "./failure-at.ts";
import { depthMax, type PassRecord, type RecordSink } from "./records.ts";

/**
 * Timestamps are coarse, so a file that changed less than this long ago could change again without getting a
 * new timestamp. The next pass reads such a file again.
 */
const settledNs = 1_000_000_000n;

/** The model of one entry at the receiver. All hard links to one inode share one `Sent`. */
interface Sent {
  readonly type: number;
  /**
   * Hash of the inode, size and times at the last send. Undefined if a later change might leave that hash the
   * same.
   */
  stamp: number | undefined;
  /** Set for a regular file. */
  blocks?: SentBlocks | undefined;
  /** Set for a directory. */
  names?: Map<string, Sent>;
  /** The ID by which `link` records refer to this file. Set if the file has had several hard links. */
  number?: number;
  /** The last pass that visited this entry. */
  pass: number;
}

interface DirectoryEntry {
  readonly directory: number;
  readonly names: Map<string, Sent>;
  readonly name: string;
}

interface SenderPorts {
  readonly tree: FileSyscalls;
  readonly calls: FileCalls;
  readonly directWriters: DirectWriters;
  readonly out: RecordSink;
}

export class TreeSender {
  readonly #ports: SenderPorts;
  readonly #blocks: BlockSender;
  readonly #root: Sent = { type: nodeTypes.directory, stamp: undefined, pass: 0 };
  /** Hard-linked files by inode. */
  readonly #numbered = new Map<string, Sent>();
  #numbers = 0;
  /** The walk's current path. The receiver is told to enter a directory only if something in it changed. */
  readonly #path: string[] = [];
  #entered = 0;
  #pass = 0;
  #isLast = false;
  #counts = { files: 0, bytes: 0 };

  constructor(ports: SenderPorts) {
    this.#ports = ports;
    this.#blocks = new BlockSender(ports);
  }

  pass(root: number, isLast: boolean): PassCounts {
    const { out } = this.#ports;
    this.#pass += 1;
    this.#ports.directWriters.beginPass();
    this.#isLast = isLast;
    this.#counts = { files: 0, bytes: 0 };
    this.#blocks.readBytes = 0;
    out.sentBytes = 0;
    this.#sendDirectory(root, this.#root);
    for (const [inode, sent] of this.#numbered) if (sent.pass !== this.#pass) this.#forget(inode);
    out.put({ op: "end", isLast, ...this.#counts });
    out.flush();
    return { ...this.#counts, readBytes: this.#blocks.readBytes, sentBytes: out.sentBytes };
  }

  #sendDirectory(directory: number, sent: Sent): void {
    const { calls, out } = this.#ports;
    if (this.#path.length > depthMax) throw new Error(`the path is more than ${depthMax} directories deep`);
    const status = calls.status(directory);
    const stamp = status && settledStampOf(status);
    const names = (sent.names ??= new Map<string, Sent>());
    const sentBefore = out.records;
    const listed = new Set(this.#namesIn(directory));
    // Send removals first, to free space at the receiver.
    for (const name of names.keys()) if (!listed.has(name)) this.#remove({ directory, names, name });
    for (const name of listed)
      try {
        this.#sendName({ directory, names, name });
      } catch (error) {
        throw failureAt([...this.#path, name], error);
      }
    // Any change in the directory updates its times at the receiver, so the times must be sent again.
    if (status !== undefined && (stamp === undefined || stamp !== sent.stamp || out.records !== sentBefore))
      this.#sendTraits(directory, undefined, status);
    sent.stamp = stamp;
    this.#checkUnchanged(directory, status);
  }

  #sendName(place: DirectoryEntry): void {
    const { tree, calls } = this.#ports;
    const { directory, names, name } = place;
    const known = names.get(name);
    const seen =
      known?.stamp === undefined || known.names !== undefined ? undefined : calls.status(directory, name);
    if (seen !== undefined && known?.stamp === stampOf(seen) && known.number === undefined)
      return this.#count(seen);
    const handle = this.#open(directory, name);
    if (handle === undefined) return this.#remove(place);
    try {
      const status = calls.status(handle);
      if (status === undefined) return this.#remove(place);
      this.#count(status);
      if (status.type === nodeTypes.directory) this.#sendBelow(place, handle);
      else this.#sendInode(place, handle, status);
    } finally {
      tree.close(handle);
    }
  }

  #sendBelow(place: DirectoryEntry, handle: number): void {
    const { names, name } = place;
    if (names.get(name)?.type !== nodeTypes.directory) this.#remove(place);
    const sent = names.get(name) ?? { type: nodeTypes.directory, stamp: undefined, pass: 0 };
    names.set(name, sent);
    this.#path.push(name);
    try {
      this.#sendDirectory(handle, sent);
    } finally {
      this.#path.pop();
    }
    if (this.#entered <= this.#path.length) return;
    this.#entered -= 1;
    this.#ports.out.put({ op: "leave" });
  }

  /** Sends any entry that is not a directory. */
  #sendInode(place: DirectoryEntry, handle: number, status: Status): void {
    const { names, name } = place;
    // Only a regular file can be updated in place.
    const fits = (sent: Sent): boolean =>
      sent.type === status.type &&
      (sent.type === nodeTypes.file || sent.pass === this.#pass || sent.stamp === stampOf(status));
    let sent = this.#numbered.get(status.inode);
    if (sent !== undefined && !fits(sent)) {
      this.#forget(status.inode);
      sent = undefined;
    }
    const known = names.get(name);
    if (sent === undefined && known !== undefined && known.number === undefined && fits(known)) sent = known;
    if (sent !== known) this.#remove(place);
    if (sent?.number !== undefined && sent !== known) this.#put({ op: "link", name, number: sent.number });
    sent ??= { type: status.type, stamp: undefined, pass: 0 };
    names.set(name, sent);
    if (sent.pass !== this.#pass && sent.stamp !== stampOf(status))
      this.#sendContent(place, handle, status, sent);
    sent.pass = this.#pass;
    if (status.links < 2 || sent.number !== undefined) return;
    sent.number = this.#numbers++;
    this.#numbered.set(status.inode, sent);
    this.#put({ op: "number", name, number: sent.number });
  }

  #sendContent({ name }: DirectoryEntry, handle: number, status: Status, sent: Sent): void {
    const { tree, calls, directWriters } = this.#ports;
    const { type, major, minor } = status;
    sent.stamp = settledStampOf(status);
    if (type === nodeTypes.file) {
      const fd = calls.reopen(handle);
      try {
        if (
          sent.stamp !== undefined &&
          !this.#isLast &&
          (directWriters.mayBeWriting(status) || !calls.flushDirtyPages(fd))
        )
          sent.stamp = undefined;
        this.#put({ op: "open", name });
        // A file that was never sent is new and empty at the receiver. Describing it as empty avoids a
        // truncation, after which ext4 would flush the file to disk on close.
        const before = sent.pass === 0 ? this.#blocks.ofNewFile(status) : sent.blocks;
        sent.blocks = this.#blocks.send(fd, status, before);
        this.#put({ op: "close" });
      } finally {
        tree.close(fd);
      }
      this.#checkUnchanged(handle, status);
    } else if (type === nodeTypes.symlink) this.#put({ op: "symlink", name, target: tree.readLink(handle) });
    else this.#put({ op: "node", name, type, major, minor });
    this.#sendTraits(handle, name, status);
  }

  #sendTraits(handle: number, name: string | undefined, status: Status): void {
    const { uid, gid, mode } = status;
    const attributes = this.#ports.calls.attributesHeldBy(handle);
    const times = { modifiedNs: String(status.modifiedNs), accessedNs: String(status.accessedNs) };
    const traits = { uid, gid, mode, ...times, attributes };
    this.#put(name === undefined ? { op: "traits", traits } : { op: "traits", name, traits });
  }

  #checkUnchanged(fd: number, before: Status | undefined): void {
    if (!this.#isLast) return;
    const after = this.#ports.calls.status(fd);
    if (before === undefined || after === undefined || stampOf(before) !== stampOf(after))
      throw new Error(
        "the file changed during the final copy of the volume; stop any process that writes to it, and try again",
      );
  }

  #count({ type, size }: Status): void {
    this.#counts.files += 1;
    if (type === nodeTypes.file) this.#counts.bytes += size;
  }

  #remove({ names, name }: DirectoryEntry): void {
    if (names.delete(name)) this.#put({ op: "remove", name });
  }

  #forget(inode: string): void {
    const number = this.#numbered.get(inode)?.number;
    this.#numbered.delete(inode);
    if (number !== undefined) this.#ports.out.put({ op: "forget", number });
  }

  #put(record: PassRecord): void {
    const { out } = this.#ports;
    for (const name of this.#path.slice(this.#entered)) out.put({ op: "enter", name });
    this.#entered = this.#path.length;
    out.put(record);
  }

  /** Opens `name` with O_PATH, without following symlinks. Returns undefined if it does not exist. */
  #open(directory: number, name: string): number | undefined {
    try {
      return this.#ports.tree.openAt(directory, name, openFlags.pathOnly, 0);
    } catch (error) {
      if (hasErrno(error, constants.errno.ENOENT)) return undefined;
      throw error;
    }
  }

  #namesIn(directory: number): readonly string[] {
    try {
      return this.#ports.tree.namesIn(directory);
    } catch (error) {
      if (isErrno(error, "ENOENT")) return [];
      throw error;
    }
  }
}

/**
 * Hashes a file's identity, size and times, to save memory. Includes the ctime, which a program cannot set.
 */
function stampOf({ inode, size, links, modifiedNs, changedNs }: Status): number {
  return Number(Bun.hash.xxHash3(`${inode} ${size} ${links} ${modifiedNs} ${changedNs}`) >> 11n);
}

function settledStampOf(status: Status): number | undefined {
  return status.changedNs + settledNs < BigInt(Date.now()) * 1_000_000n ? stampOf(status) : undefined;
}
