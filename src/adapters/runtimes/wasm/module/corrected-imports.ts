/**
 * Replacements for the calls that Bun 1.5's `node:wasi` lacks or gets wrong. They use private fields of Bun's
 * class, so the `files` command of test/wasm/tool.c checks them against the pinned Bun version.
 */
import { closeSync, fstatSync, lstatSync, readdirSync, type BigIntStats } from "node:fs";
import { join } from "node:path";
import { isatty } from "node:tty";
import type { WASI } from "node:wasi";
import { pollOnce } from "./poll.ts";

interface OpenFile {
  readonly real: number;
  readonly path: string;
  filetype: number;
  offset?: bigint;
  /** Added here: the `fdflags` of `path_open`. */
  flags?: number;
  /** Added here: the directory's entries at the start of the listing. */
  names?: readonly string[];
}

type Call = (...args: (number | bigint)[]) => number;

interface BunWasi {
  readonly FD_MAP: Map<number, OpenFile>;
  readonly memory: WebAssembly.Memory;
  readonly wasiImport: Readonly<
    Record<"fd_write" | "fd_pwrite" | "fd_fdstat_get" | "path_open" | "clock_time_get", Call>
  >;
}

const errno = { success: 0, badFile: 8, io: 29, notDirectory: 54, notSocket: 57 } as const;
const fileTypes = { unknown: 0, directory: 3, regular: 4, link: 7 } as const;
const appendFlag = 1;
const entryHeaderBytes = 24;
const clockResolutionNs = 1_000n;

export function correctedImports(wasi: WASI): Record<string, (...args: never[]) => number> {
  const bun = wasi as unknown as BunWasi;
  const { FD_MAP: files, wasiImport: original } = bun;
  const view = (): DataView => new DataView(bun.memory.buffer);
  return {
    ...original,
    ...fileCalls(bun, view),
    // Bun drops the entries after one that does not fit, and skips entries if files are deleted meanwhile.
    fd_readdir: (fd: number, buffer: number, length: number, cookie: bigint, used: number) => {
      const file = files.get(fd);
      if (file === undefined) return errno.badFile;
      if (file.filetype !== fileTypes.directory) return errno.notDirectory;
      const target = new Uint8Array(bun.memory.buffer, buffer, length);
      try {
        view().setUint32(used, listDirectory(file, Number(cookie), target), true);
        return errno.success;
      } catch {
        return errno.io;
      }
    },
    // Bun writes events of the wrong size, and waits for the last timer instead of the first.
    poll_oneoff: (subscriptions: number, events: number, count: number, written: number) =>
      pollOnce(view(), { subscriptions, events, count, written }, (clock) => {
        original.clock_time_get(clock, 0n, events);
        return view().getBigUint64(events, true);
      }),
    // Bun writes the result in big-endian order.
    clock_res_get: (_clock: number, result: number) => {
      view().setBigUint64(result, clockResolutionNs, true);
      return errno.success;
    },
    sock_accept: () => errno.notSocket,
  };
}

function fileCalls({ FD_MAP: files, wasiImport: original }: BunWasi, view: () => DataView) {
  return {
    path_open: (...args: (number | bigint)[]) => {
      const [flags, opened] = args.slice(-2);
      const result = original.path_open(...args);
      const file = result === errno.success ? files.get(view().getUint32(Number(opened), true)) : undefined;
      if (file !== undefined) file.flags = Number(flags);
      return result;
    },
    // Bun omits the flags, and reports the standard streams as terminals even if they are pipes.
    fd_fdstat_get: (fd: number, stat: number) => {
      const result = original.fd_fdstat_get(fd, stat);
      const file = files.get(fd);
      if (file === undefined) return result;
      view().setUint16(stat + 2, file.flags ?? 0, true);
      if (file.real <= 2 && !isatty(file.real)) view().setUint8(stat, fileTypes.unknown);
      return result;
    },
    // Bun ignores a seek to offset 0, and does not advance the offset from there.
    fd_write: (fd: number, vectors: number, count: number, written: number) => {
      const file = files.get(fd);
      if (file?.filetype !== fileTypes.regular) return original.fd_write(fd, vectors, count, written);
      const isAppending = ((file.flags ?? 0) & appendFlag) !== 0;
      const offset = isAppending ? BigInt(fstatSync(file.real).size) : (file.offset ?? 0n);
      const result = original.fd_pwrite(fd, vectors, count, offset, written);
      if (result === errno.success) file.offset = offset + BigInt(view().getUint32(written, true));
      return result;
    },
    // Bun swaps the arguments.
    fd_renumber: (from: number, to: number) => {
      const [moved, replaced] = [files.get(from), files.get(to)];
      if (moved === undefined || replaced === undefined) return errno.badFile;
      if (from !== to && replaced.real > 2) closeSync(replaced.real);
      files.delete(from);
      files.set(to, moved);
      return errno.success;
    },
  };
}

/** Fills `target` with `dirent` records, of which the last may be truncated. Returns the number of bytes. */
function listDirectory(directory: OpenFile, first: number, target: Uint8Array): number {
  if (first === 0 || directory.names === undefined)
    directory.names = [".", "..", ...readdirSync(directory.path)];
  let used = 0;
  for (let at = first; at < directory.names.length && used < target.length; at += 1) {
    const name = directory.names[at] ?? "";
    const stat = lstatSync(join(directory.path, name), { bigint: true, throwIfNoEntry: false });
    if (stat === undefined) continue;
    const entry = Buffer.concat([Buffer.alloc(entryHeaderBytes), Buffer.from(name)]);
    entry.writeBigUInt64LE(BigInt(at + 1), 0);
    entry.writeBigUInt64LE(BigInt.asUintN(64, stat.ino), 8);
    entry.writeUInt32LE(entry.length - entryHeaderBytes, 16);
    entry.writeUInt8(fileTypeOf(stat), 20);
    used += entry.copy(target, used);
  }
  return used;
}

function fileTypeOf(stat: BigIntStats): number {
  if (stat.isDirectory()) return fileTypes.directory;
  if (stat.isSymbolicLink()) return fileTypes.link;
  return stat.isFile() ? fileTypes.regular : fileTypes.unknown;
}
