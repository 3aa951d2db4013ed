/**
 * A push parser for tar that performs no I/O. Reads the formats that image layers use (image-spec layer.md):
 * ustar, GNU (long names, base-256 numbers) and pax (POSIX.1-2001).
 *
 * Names are byte strings with one character per byte, because a Linux file name need not be valid UTF-8. Use
 * `displayName` to show a name to users.
 */

/**
 * An invalid archive. `entry` is the name of the offending entry as stored in the archive, or empty if no
 * entry has been read yet.
 */
export class ArchiveError extends Error {
  override readonly name = "ArchiveError";
  readonly entry: string;
  constructor(entry: string, detail: string) {
    super(detail);
    this.entry = entry;
  }
}

export type TarEntryKind =
  "file" | "hard-link" | "symlink" | "character-device" | "block-device" | "directory" | "fifo";

export interface TarEntry {
  readonly kind: TarEntryKind;
  /** Byte string, as in the archive. */
  readonly path: string;
  /** The link target as a byte string. Empty unless the entry is a link. */
  readonly linkPath: string;
  /** Permission bits with setuid, setgid and sticky. */
  readonly mode: number;
  readonly uid: number;
  readonly gid: number;
  readonly sizeBytes: number;
  /** Nanoseconds since 1970; may be negative. */
  readonly mtimeNs: bigint;
  readonly deviceMajor: number;
  readonly deviceMinor: number;
  /** Extended attributes by name (byte string). */
  readonly attributes: ReadonlyMap<string, Uint8Array>;
  /** For a sparse file: its size with the holes. The data then has the format of tar-sparse.ts. */
  readonly sparseBytes?: number;
}

/** Receives the parsed entries in archive order. The chunk passed to `data` is valid only during the call. */
export interface TarSink {
  entry(entry: TarEntry): void;
  data(chunk: Uint8Array): void;
  entryEnd(): void;
}

const blockBytes = 512;
/** Size limit for one pax header or GNU long name. Go's archive/tar uses the same limit. */
const specialBytesMax = 1 << 20;
const attributePrefix = "SCHILY.xattr.";

const kinds: ReadonlyMap<string, TarEntryKind> = new Map([
  ["\0", "file"],
  ["0", "file"],
  ["7", "file"],
  ["1", "hard-link"],
  ["2", "symlink"],
  ["3", "character-device"],
  ["4", "block-device"],
  ["5", "directory"],
  ["6", "fifo"],
]);

const specialTypes: ReadonlySet<string> = new Set(["x", "X", "g", "L", "K"]);

/** Formats a byte string for display: decodes it as UTF-8 and escapes control characters. */
export function displayName(bytes: string): string {
  const text = Buffer.from(bytes, "latin1").toString("utf8");
  return text.replace(/[\p{Cc}\p{Cf}]/gu, (char) => {
    const code = char.codePointAt(0) ?? 0;
    return `\\u${code.toString(16).padStart(4, "0")}`;
  });
}

export function formatArchiveError({ entry, message }: ArchiveError): string {
  return entry === "" ? message : `${message} (at ${displayName(entry.slice(-300))})`;
}

/** Splits a path into its names. Throws ArchiveError unless the path stays within the archive's directory. */
export function relativeComponents(path: string): readonly string[] {
  const components = path.split("/").filter((name) => name !== "" && name !== ".");
  if (path.startsWith("/") || components.includes("..") || path.includes("\0"))
    throw new ArchiveError(path, 'a path must be relative, and must not contain ".."');
  return components;
}

export interface TarReaderOptions {
  /**
   * For the data of a volume, of which nothing may be lost unnoticed: requires the end marker and only zeros after it,
   * refuses ACLs that are stored only as text, and reads sparse files.
   */
  readonly isVolume?: boolean;
}

type Records = Map<string, Buffer>;

interface Special {
  readonly type: string;
  readonly bytes: Buffer;
  filled: number;
}

export class TarReader {
  readonly #sink: TarSink;
  readonly #isVolume: boolean;
  readonly #header = Buffer.alloc(blockBytes);
  #headerFilled = 0;
  #entryName = "";
  /** Remaining bytes of the entry's data, and of the padding after it. */
  #dataLeft = 0;
  #paddingLeft = 0;
  #inEntry = false;
  #special: Special | undefined;
  #zeroBlocks = 0;
  readonly #globalRecords: Records = new Map();
  #records: Records = new Map();
  #longPath: string | undefined;
  #longLink: string | undefined;

  constructor(sink: TarSink, { isVolume = false }: TarReaderOptions = {}) {
    this.#sink = sink;
    this.#isVolume = isVolume;
  }

  /**
   * Parses the next chunk of the archive, which may have any length. Throws ArchiveError if the archive is
   * invalid.
   */
  push(chunk: Uint8Array): void {
    let at = 0;
    while (at < chunk.length) {
      // Bytes after the end marker are not part of the archive.
      if (this.#zeroBlocks >= 2) {
        if (this.#isVolume && chunk.subarray(at).some((byte) => byte !== 0)) throw this.#afterEnd();
        return;
      }
      if (this.#dataLeft > 0) at += this.#takeData(chunk, at);
      else if (this.#paddingLeft > 0) {
        const skipped = Math.min(this.#paddingLeft, chunk.length - at);
        this.#paddingLeft -= skipped;
        at += skipped;
      } else at += this.#takeHeader(chunk, at);
    }
  }

  /**
   * Skips the data of the current entry. Returns the number of archive bytes that the caller must omit
   * instead of pushing them.
   */
  skip(): number {
    if (!this.#inEntry) return 0;
    const skipped = this.#dataLeft + this.#paddingLeft;
    this.#dataLeft = 0;
    this.#paddingLeft = 0;
    this.#dataEnd();
    return skipped;
  }

  /**
   * Signals the end of the input, and throws if the archive is truncated. Unlike POSIX, this allows the
   * padding and the end marker to be missing: umoci before 0.5 writes such archives, and every Go reader
   * accepts them.
   */
  end(): void {
    const inHeader = this.#header.subarray(0, this.#headerFilled);
    const lacksMarker = this.#isVolume && this.#zeroBlocks < 2;
    if (
      this.#dataLeft > 0 ||
      this.#special !== undefined ||
      inHeader.some((byte) => byte !== 0) ||
      lacksMarker
    )
      throw new ArchiveError(this.#entryName, "the archive is truncated");
  }

  #afterEnd(): ArchiveError {
    return new ArchiveError(
      this.#entryName,
      "data follows the end marker, so the archive is damaged, or several were joined",
    );
  }

  #takeData(chunk: Uint8Array, at: number): number {
    const length = Math.min(this.#dataLeft, chunk.length - at);
    const piece = chunk.subarray(at, at + length);
    this.#dataLeft -= length;
    if (this.#special !== undefined) {
      this.#special.bytes.set(piece, this.#special.filled);
      this.#special.filled += length;
    } else this.#sink.data(piece);
    if (this.#dataLeft === 0) this.#dataEnd();
    return length;
  }

  #dataEnd(): void {
    const special = this.#special;
    this.#special = undefined;
    if (special !== undefined) this.#applySpecial(special.type, special.bytes);
    else if (this.#inEntry) {
      this.#inEntry = false;
      this.#sink.entryEnd();
    }
  }

  #takeHeader(chunk: Uint8Array, at: number): number {
    const length = Math.min(blockBytes - this.#headerFilled, chunk.length - at);
    this.#header.set(chunk.subarray(at, at + length), this.#headerFilled);
    this.#headerFilled += length;
    if (this.#headerFilled < blockBytes) return length;
    this.#headerFilled = 0;
    if (this.#header.every((byte) => byte === 0)) this.#zeroBlocks += 1;
    else {
      if (this.#isVolume && this.#zeroBlocks > 0) throw this.#afterEnd();
      this.#zeroBlocks = 0;
      this.#readHeader(this.#header);
    }
    return length;
  }

  #readHeader(header: Buffer): void {
    const name = fieldString(header, 0, 100);
    if (!isChecksumValid(header)) {
      // If the input is not a tar file, the name field holds arbitrary bytes, so the error omits it.
      const isTar = this.#entryName !== "" || header.toString("latin1", 257, 262) === "ustar";
      throw isTar
        ? new ArchiveError(name, "invalid header checksum")
        : new ArchiveError("", "not a tar archive");
    }
    const type = String.fromCharCode(header[156] ?? 0);
    const size = fieldNumber(header, 124, 12, name);
    if (specialTypes.has(type)) {
      if (size > specialBytesMax || size < 0)
        throw new ArchiveError(name, `invalid extended header size: ${size} bytes`);
      this.#special = { type, bytes: Buffer.alloc(size), filled: 0 };
      this.#expectData(size);
      return;
    }
    const entry = this.#buildEntry(header, name, type, size);
    this.#records = new Map();
    this.#longPath = undefined;
    this.#longLink = undefined;
    this.#entryName = entry.path;
    this.#inEntry = true;
    this.#sink.entry(entry);
    this.#expectData(entry.sizeBytes);
  }

  #expectData(size: number): void {
    this.#dataLeft = size;
    this.#paddingLeft = (blockBytes - (size % blockBytes)) % blockBytes;
    if (size === 0) this.#dataEnd();
  }

  #buildEntry(header: Buffer, name: string, type: string, headerSize: number): TarEntry {
    const records = new Map([...this.#globalRecords, ...this.#records]);
    const isUstar = fieldString(header, 257, 6) === "ustar";
    const prefix = isUstar && header[263] === 0x30 ? fieldString(header, 345, 155) : "";
    const isSparse = this.#isVolume && recordString(records, "GNU.sparse.major") === "1";
    const path =
      (isSparse ? recordString(records, "GNU.sparse.name") : undefined) ??
      recordString(records, "path") ??
      this.#longPath ??
      (prefix === "" ? name : `${prefix}/${name}`);
    const linkPath = recordString(records, "linkpath") ?? this.#longLink ?? fieldString(header, 157, 100);
    const kind = kinds.get(type);
    const hasSparseRecords = records.keys().some((key) => key.startsWith("GNU.sparse."));
    if (this.#isVolume) refuseLossyFormat(path, records, !isSparse && (type === "S" || hasSparseRecords));
    if (kind === undefined)
      throw new ArchiveError(path, `tar entries of type "${displayName(type)}" are not supported`);
    if (hasSparseRecords && !isSparse) throw new ArchiveError(path, "sparse files are not supported");
    // Archives older than ustar mark a directory by its name only.
    const isDirectory = kind === "directory" || (kind === "file" && path.endsWith("/"));
    // Only regular files carry data, whatever the size field says (as in Go's archive/tar).
    const size = kind === "file" && !isDirectory ? recordNumber(records, "size", path, headerSize) : 0;
    if (!Number.isSafeInteger(size) || size < 0)
      throw new ArchiveError(path, `invalid file size in the tar header: ${size}`);
    const isLink = kind === "hard-link" || kind === "symlink";
    return {
      kind: isDirectory ? "directory" : kind,
      path,
      linkPath: isLink ? linkPath : "",
      mode: fieldNumber(header, 100, 8, path) & 0o7777,
      uid: recordNumber(records, "uid", path, fieldNumber(header, 108, 8, path)),
      gid: recordNumber(records, "gid", path, fieldNumber(header, 116, 8, path)),
      sizeBytes: size,
      mtimeNs: recordTime(records, path, fieldNumber(header, 136, 12, path)),
      deviceMajor: fieldNumber(header, 329, 8, path),
      deviceMinor: fieldNumber(header, 337, 8, path),
      attributes: attributesOf(records),
      ...(isSparse && { sparseBytes: recordNumber(records, "GNU.sparse.realsize", path, 0) }),
    };
  }

  #applySpecial(type: string, bytes: Buffer): void {
    if (type === "L") this.#longPath = fieldString(bytes, 0, bytes.length);
    else if (type === "K") this.#longLink = fieldString(bytes, 0, bytes.length);
    else if (type === "g") readRecords(bytes, this.#globalRecords);
    else readRecords(bytes, this.#records);
  }
}

function refuseLossyFormat(path: string, records: Records, isOldSparse: boolean): void {
  if (isOldSparse)
    throw new ArchiveError(
      path,
      "this format of sparse files is not supported; create the archive with --format=pax",
    );
  // GNU tar stores an ACL as text with --acls. An ACL without a mask only repeats the mode.
  const isLost = (type: string, isExtended: RegExp): boolean =>
    isExtended.test(recordString(records, `SCHILY.acl.${type}`) ?? "") &&
    !records.has(`${attributePrefix}system.posix_acl_${type}`);
  if (isLost("access", /mask:/) || isLost("default", /:/))
    throw new ArchiveError(
      path,
      "an ACL in text form is not supported; create the archive with --xattrs instead of --acls",
    );
}

/** Returns the bytes of a field up to the first NUL. */
function fieldString(block: Buffer, at: number, length: number): string {
  const field = block.subarray(at, at + length);
  const end = field.indexOf(0);
  return field.toString("latin1", 0, end === -1 ? field.length : end);
}

/**
 * Parses a numeric field: octal digits padded with spaces or NULs, or base-256 if the top bit is set (GNU).
 */
function fieldNumber(block: Buffer, at: number, length: number, entry: string): number {
  const field = block.subarray(at, at + length);
  const first = field[0] ?? 0;
  if (first === 0x80 || first === 0xff) {
    let value = first === 0xff ? -1n : 0n;
    for (const byte of field.subarray(1)) value = value * 256n + BigInt(byte);
    return Number(value);
  }
  const text = field
    .toString("latin1")
    .replace(/[\0 ]+/g, " ")
    .trim();
  if (text === "") return 0;
  if (!/^[0-7]+$/.test(text))
    throw new ArchiveError(
      entry,
      `invalid tar header: expected an octal number, found "${displayName(text)}"`,
    );
  return Number.parseInt(text, 8);
}

/**
 * Verifies the header checksum: the sum of all bytes, with the checksum field counted as spaces. Also accepts
 * the signed sum that some old implementations wrote.
 */
function isChecksumValid(header: Buffer): boolean {
  const text = fieldString(header, 148, 8).trim();
  if (!/^[0-7]+$/.test(text)) return false;
  let unsigned = 0;
  let signed = 0;
  for (let at = 0; at < blockBytes; at += 1) {
    const byte = at >= 148 && at < 156 ? 0x20 : (header[at] ?? 0);
    unsigned += byte;
    signed += byte > 127 ? byte - 256 : byte;
  }
  const expected = Number.parseInt(text, 8);
  return expected === unsigned || expected === signed;
}

/**
 * Parses pax records of the form `length key=value`, each ending in a newline. An empty value deletes the
 * key.
 */
function readRecords(bytes: Buffer, into: Records): void {
  let at = 0;
  while (at < bytes.length && bytes[at] !== 0) {
    const spaceAt = bytes.indexOf(0x20, at);
    const digits = spaceAt === -1 ? "" : bytes.toString("latin1", at, spaceAt);
    const length = /^[0-9]{1,7}$/.test(digits) ? Number(digits) : 0;
    const end = at + length;
    const equals = bytes.indexOf(0x3d, spaceAt);
    if (length === 0 || end > bytes.length || bytes[end - 1] !== 0x0a || equals === -1 || equals >= end)
      throw new ArchiveError("", "invalid pax record");
    const key = bytes.toString("latin1", spaceAt + 1, equals);
    const value = bytes.subarray(equals + 1, end - 1);
    if (value.length === 0 && !key.startsWith(attributePrefix)) into.delete(key);
    else into.set(key, value);
    at = end;
  }
}

function recordString(records: Records, key: string): string | undefined {
  return records.get(key)?.toString("latin1");
}

function recordNumber(records: Records, key: string, entry: string, fallback: number): number {
  const text = recordString(records, key);
  if (text === undefined) return fallback;
  if (!/^[0-9]{1,16}$/.test(text))
    throw new ArchiveError(
      entry,
      `invalid pax header: ${key} must be a number, found "${displayName(text)}"`,
    );
  return Number(text);
}

function recordTime(records: Records, entry: string, fallbackSeconds: number): bigint {
  const text = recordString(records, "mtime");
  if (text === undefined) return BigInt(fallbackSeconds) * 1_000_000_000n;
  const match = /^(-?)([0-9]{1,12})(?:\.([0-9]*))?$/.exec(text);
  if (match === null)
    throw new ArchiveError(
      entry,
      `invalid pax header: mtime must be a timestamp, found "${displayName(text)}"`,
    );
  const fraction = (match[3] ?? "").slice(0, 9).padEnd(9, "0");
  const magnitude = BigInt(match[2] ?? 0) * 1_000_000_000n + BigInt(fraction);
  return match[1] === "-" ? -magnitude : magnitude;
}

function attributesOf(records: Records): ReadonlyMap<string, Uint8Array> {
  const attributes = new Map<string, Uint8Array>();
  for (const [key, value] of records)
    if (key.startsWith(attributePrefix))
      attributes.set(unescapeKey(key.slice(attributePrefix.length)), value);
  return attributes;
}

/** GNU tar escapes `=` and `%` in the name of an attribute. */
function unescapeKey(key: string): string {
  return key.replaceAll(/%(3D|25)/g, (escape) => decodeURIComponent(escape));
}
