import type { TarEntryKind } from "./tar-reader.ts";

/**
 * Builds tar headers (POSIX.1-2001): ustar, preceded by a pax header if a value does not fit in ustar. As in
 * the reader, names are byte strings with one character per byte.
 */

/** Omitted fields default to 0 or empty, and `mode` to 0644, so that archives are reproducible. */
export interface TarHeader {
  readonly kind: TarEntryKind;
  readonly path: string;
  readonly linkPath?: string;
  readonly mode?: number;
  readonly uid?: number;
  readonly gid?: number;
  readonly sizeBytes: number;
  /** Whole milliseconds since 1970. */
  readonly mtimeMs?: number;
  /** Replaces `mtimeMs`. */
  readonly mtimeNs?: bigint;
  readonly deviceMajor?: number;
  readonly deviceMinor?: number;
  readonly attributes?: ReadonlyMap<string, Uint8Array>;
  /** See `TarEntry`. */
  readonly sparseBytes?: number;
  /** Writes names so that bsdtar keeps their bytes. GNU tar would warn about these records. */
  readonly isForBsdtar?: boolean;
}

const defaults = { linkPath: "", mode: 0o644, uid: 0, gid: 0, mtimeMs: 0, deviceMajor: 0, deviceMinor: 0 };

const blockBytes = 512;
const nameBytesMax = 100;
const types: Readonly<Record<TarEntryKind, string>> = {
  file: "0",
  "hard-link": "1",
  symlink: "2",
  "character-device": "3",
  "block-device": "4",
  directory: "5",
  fifo: "6",
};
const paxType = "x";

/** The end-of-archive marker: two zero blocks. */
export const tarEnd: Uint8Array = new Uint8Array(2 * blockBytes);

/** Returns the zeros that pad `sizeBytes` of data to a block boundary. */
export function tarPadding(sizeBytes: number): Uint8Array {
  return new Uint8Array((blockBytes - (sizeBytes % blockBytes)) % blockBytes);
}

export function tarHeader({
  mtimeNs,
  attributes,
  sparseBytes,
  isForBsdtar,
  ...entry
}: TarHeader): Uint8Array {
  const header = { ...defaults, ...entry };
  if (mtimeNs !== undefined) header.mtimeMs = Number(mtimeNs / 1_000_000n);
  const records: (readonly [string, string])[] = [];
  if (sparseBytes !== undefined) {
    const fields = { major: 1, minor: 0, name: entry.path, realsize: sparseBytes };
    for (const [key, value] of Object.entries(fields)) records.push([`GNU.sparse.${key}`, String(value)]);
    // A reader without support for sparse files must not take the data for the file's content.
    header.path = entry.path.replace(/[^/]*$/, "GNUSparseFile.0/$&");
  }
  for (const [name, value] of attributes ?? [])
    if (isForBsdtar === true)
      records.push([
        `LIBARCHIVE.xattr.${Buffer.from(name, "latin1").toHex().replaceAll(/../g, "%$&").toUpperCase()}`,
        value.toBase64(),
      ]);
    else
      records.push([
        `SCHILY.xattr.${name.replaceAll(/[%=]/g, encodeURIComponent)}`,
        Buffer.from(value).toString("latin1"),
      ]);
  if (header.path.length > nameBytesMax) records.push(["path", header.path]);
  if (header.linkPath.length > nameBytesMax) records.push(["linkpath", header.linkPath]);
  for (const [key, value, digits] of [
    ["uid", header.uid, 7],
    ["gid", header.gid, 7],
    ["size", header.sizeBytes, 11],
  ] as const)
    if (value >= 8 ** digits) records.push([key, String(value)]);
  const seconds = Math.floor(header.mtimeMs / 1_000);
  if (mtimeNs !== undefined && mtimeNs % 1_000_000n !== 0n) records.push(["mtime", formatNs(mtimeNs)]);
  else if (seconds < 0 || seconds >= 8 ** 11 || header.mtimeMs % 1_000 !== 0)
    records.push(["mtime", (header.mtimeMs / 1_000).toFixed(3)]);
  const main = block(header, types[header.kind], header.sizeBytes);
  if (records.length === 0) return main;
  if (isForBsdtar === true) records.unshift(["hdrcharset", "BINARY"]);
  const body = Buffer.concat(records.map(([key, value]) => record(key, value)));
  const pax = { ...header, path: "././@PaxHeader", linkPath: "", mode: 0o644, uid: 0, gid: 0 };
  return Buffer.concat([block(pax, paxType, body.length), body, tarPadding(body.length), main]);
}

function formatNs(timeNs: bigint): string {
  const digits = String(timeNs < 0n ? -timeNs : timeNs).padStart(10, "0");
  return `${timeNs < 0n ? "-" : ""}${digits.slice(0, -9)}.${digits.slice(-9)}`;
}

function block(header: typeof defaults & { readonly path: string }, type: string, sizeBytes: number): Buffer {
  const bytes = Buffer.alloc(blockBytes);
  const put = (text: string, at: number, length: number): void => {
    bytes.write(text.slice(0, length), at, length, "latin1");
  };
  const octal = (value: number, at: number, digits: number): void => {
    const fits = value >= 0 && value < 8 ** digits;
    put(`${(fits ? Math.floor(value) : 0).toString(8).padStart(digits, "0")}\0`, at, digits + 1);
  };
  put(header.path, 0, nameBytesMax);
  octal(header.mode & 0o7777, 100, 7);
  octal(header.uid, 108, 7);
  octal(header.gid, 116, 7);
  octal(sizeBytes, 124, 11);
  octal(header.mtimeMs / 1_000, 136, 11);
  put("        ", 148, 8);
  put(type, 156, 1);
  put(header.linkPath, 157, nameBytesMax);
  put("ustar\x0000", 257, 8);
  octal(header.deviceMajor, 329, 7);
  octal(header.deviceMinor, 337, 7);
  let sum = 0;
  for (const byte of bytes) sum += byte;
  put(`${sum.toString(8).padStart(6, "0")}\0 `, 148, 8);
  return bytes;
}

/** Encodes a pax record: `length key=value` and a newline. The length includes its own digits. */
function record(key: string, value: string): Buffer {
  const rest = ` ${key}=${value}\n`;
  let length = rest.length + 1;
  while (String(length).length + rest.length !== length) length = String(length).length + rest.length;
  return Buffer.from(`${length}${rest}`, "latin1");
}
