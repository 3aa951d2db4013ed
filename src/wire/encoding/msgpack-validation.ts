/**
 * Validation of MessagePack bytes before decoding, without building any value. The check keeps a peer from
 * making the decoder allocate more than was sent, overflow the stack, or construct anything but plain data.
 *
 * The rules: no extension types (dates, sets, errors, regular expressions, references), string keys only,
 * limited depth, and no length beyond the end of the input.
 */

/** Deepest nesting of arrays and maps. */
export const depthMax = 64;

/** Returns undefined if `bytes` hold exactly one permitted value, and otherwise the error and its offset. */
export function findStructureError(bytes: Uint8Array): string | undefined {
  const end = skipValues(bytes, 0, 1, false, 1);
  if (typeof end === "string") return end;
  return end === bytes.length
    ? undefined
    : `${bytes.length - end} unexpected bytes follow the end of the value`;
}

/** Returns the offset after a number of values, or an error. A map's keys count as values. */
function skipValues(
  bytes: Uint8Array,
  start: number,
  values: number,
  isMap: boolean,
  depth: number,
): number | string {
  const size = bytes.length;
  let at = start;
  for (let i = 0; i < values; i++) {
    if (at >= size) return `the data is truncated at byte ${at}`;
    const layout = layoutAt(bytes, at);
    const { kind } = layout;
    if (isMap && (i & 1) === 0 && kind !== "string") return `the map key at byte ${at} is not a string`;
    if (kind === "forbidden" || (kind === "undefined" && bytes[at + 1] !== 0))
      return `the MessagePack type at byte ${at} is not allowed`;
    const header = 1 + layout.lengthBytes;
    if (at + header > size) return `the data is truncated at byte ${at}`;
    const count = countAt(bytes, at, layout) * (kind === "map" ? 2 : 1);
    at += header;
    // Each value takes at least one byte, so a larger count is invalid and would only waste memory.
    if (count > size - at) return `the length before byte ${at} exceeds the remaining data`;
    if (kind === "array" || kind === "map") {
      if (depth > depthMax) return `the data is nested more than ${depthMax} levels deep at byte ${at}`;
      const end = skipValues(bytes, at, count, kind === "map", depth + 1);
      if (typeof end === "string") return end;
      at = end;
    } else at += count;
  }
  return at;
}

interface Layout {
  readonly kind: "scalar" | "string" | "array" | "map" | "undefined" | "forbidden";
  /** Bytes of the length field after the tag. */
  readonly lengthBytes: 0 | 1 | 2 | 4;
  /** Number of payload bytes or elements, if the tag itself encodes that number. */
  readonly count: number;
}

const forbidden: Layout = { kind: "forbidden", lengthBytes: 0, count: 0 };
const layouts: readonly Layout[] = Array.from({ length: 256 }, (_, tag) => describe(tag));

/** Returns the layout of the value whose tag is at offset `at`. */
export function layoutAt(bytes: Uint8Array, at: number): Layout {
  return layouts[bytes[at] ?? 0] ?? forbidden;
}

/** Returns the number of payload bytes or elements of the value whose tag is at offset `at`. */
export function countAt(bytes: Uint8Array, at: number, layout: Layout): number {
  return layout.lengthBytes === 0 ? layout.count : readUnsigned(bytes, at + 1, layout.lengthBytes);
}

/** Reads a big-endian integer of up to four bytes. */
export function readUnsigned(bytes: Uint8Array, at: number, length: number): number {
  let value = 0;
  for (let i = 0; i < length; i++) value = (value << 8) | (bytes[at + i] ?? 0);
  return value >>> 0;
}

function describe(tag: number): Layout {
  const scalar = (count: number): Layout => ({ kind: "scalar", lengthBytes: 0, count });
  if (tag <= 0x7f || tag >= 0xe0) return scalar(0);
  if (tag <= 0x8f) return { kind: "map", lengthBytes: 0, count: tag & 0x0f };
  if (tag <= 0x9f) return { kind: "array", lengthBytes: 0, count: tag & 0x0f };
  if (tag <= 0xbf) return { kind: "string", lengthBytes: 0, count: tag & 0x1f };
  switch (tag) {
    case 0xc0:
    case 0xc2:
    case 0xc3:
      return scalar(0);
    case 0xc4:
      return { kind: "scalar", lengthBytes: 1, count: 0 };
    case 0xd9:
      return { kind: "string", lengthBytes: 1, count: 0 };
    case 0xc5:
      return { kind: "scalar", lengthBytes: 2, count: 0 };
    case 0xda:
      return { kind: "string", lengthBytes: 2, count: 0 };
    case 0xc6:
      return { kind: "scalar", lengthBytes: 4, count: 0 };
    case 0xdb:
      return { kind: "string", lengthBytes: 4, count: 0 };
    case 0xca:
    case 0xce:
    case 0xd2:
      return scalar(4);
    case 0xcb:
    case 0xcf:
    case 0xd3:
      return scalar(8);
    case 0xcc:
    case 0xd0:
      return scalar(1);
    case 0xcd:
    case 0xd1:
      return scalar(2);
    // fixext 1 of type 0 is msgpackr's encoding of undefined, and the only extension allowed.
    case 0xd4:
      return { kind: "undefined", lengthBytes: 0, count: 2 };
    case 0xdc:
      return { kind: "array", lengthBytes: 2, count: 0 };
    case 0xdd:
      return { kind: "array", lengthBytes: 4, count: 0 };
    case 0xde:
      return { kind: "map", lengthBytes: 2, count: 0 };
    case 0xdf:
      return { kind: "map", lengthBytes: 4, count: 0 };
    default:
      return forbidden;
  }
}
