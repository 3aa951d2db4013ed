/**
 * A fast path for decoding MessagePack that has passed `findStructureError`. Without its native addon,
 * msgpackr builds each string from an array of code units, which dominates the cost of a message. This reader
 * reuses short ASCII strings instead, because field names and IDs repeat in nearly every message.
 */
import { countAt, layoutAt, readUnsigned } from "./msgpack-validation.ts";

/** Long enough for a promise ID. */
const cachedCharsMax = 64;
const cacheMask = 0xfff;
/** Recent strings, indexed by a hash of their bytes. A collision replaces the older string. */
const cache: string[] = Array.from({ length: cacheMask + 1 }, () => "");

export class MsgpackReader {
  readonly #bytes: Uint8Array;
  readonly #unpack: (bytes: Uint8Array) => unknown;
  #at = 0;

  /** `unpack` decodes the scalars that have no fast path. */
  constructor(bytes: Uint8Array, unpack: (bytes: Uint8Array) => unknown) {
    this.#bytes = bytes;
    this.#unpack = unpack;
  }

  /** Returns the next value. */
  read(): unknown {
    const bytes = this.#bytes;
    const tagAt = this.#at;
    const tag = bytes[tagAt] ?? 0;
    const layout = layoutAt(bytes, tagAt);
    const count = countAt(bytes, tagAt, layout);
    const start = tagAt + 1 + layout.lengthBytes;
    this.#at = start;
    if (layout.kind === "map") return this.#readMap(count);
    if (layout.kind === "array") return this.#readArray(count);
    this.#at += count;
    if (tag <= 0x7f) return tag;
    if (tag === 0xc2 || tag === 0xc3) return tag === 0xc3;
    if (tag >= 0xcc && tag <= 0xce) return readUnsigned(bytes, start, count);
    const text = layout.kind === "string" ? cachedString(bytes, start, count) : undefined;
    // Pass a plain Uint8Array, because with a Buffer the binary fields would be decoded as Buffers.
    return text ?? this.#unpack(new Uint8Array(bytes.buffer, bytes.byteOffset + tagAt, this.#at - tagAt));
  }

  #readArray(count: number): unknown[] {
    const items: unknown[] = [];
    for (let i = 0; i < count; i++) items.push(this.read());
    return items;
  }

  #readMap(count: number): Record<string, unknown> {
    const members: Record<string, unknown> = {};
    for (let i = 0; i < count; i++) {
      const key = String(this.read());
      // Rename the key as msgpackr does, so that a message cannot set a prototype.
      members[key === "__proto__" ? "__proto_" : key] = this.read();
    }
    return members;
  }
}

/** Returns the string, or undefined unless it is short and ASCII. */
function cachedString(bytes: Uint8Array, start: number, length: number): string | undefined {
  if (length > cachedCharsMax) return undefined;
  let slot = 0;
  for (let i = 0; i < length; i++) {
    const byte = bytes[start + i] ?? 0;
    if (byte > 0x7f) return undefined;
    slot = (slot * 31 + byte) & cacheMask;
  }
  const known = cache[slot] ?? "";
  let isSame = known.length === length;
  for (let i = 0; isSame && i < length; i++) isSame = known.charCodeAt(i) === bytes[start + i];
  if (isSame) return known;
  const text = Buffer.from(bytes.buffer, bytes.byteOffset + start, length).toString("latin1");
  cache[slot] = text;
  return text;
}
