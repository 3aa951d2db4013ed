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
  const size = bytes.byteLength;
  let at = 0;
  // The number of values that remain in the innermost array or map. A map's keys count too.
  let remaining = 1;
  let isMap = false;
  const outer: { readonly remaining: number; readonly isMap: boolean }[] = [];
  for (;;) {
    if (remaining === 0) {
      const level = outer.pop();
      if (level === undefined) break;
      ({ remaining, isMap } = level);
      continue;
    }
    if (at >= size) return `the data is truncated at byte ${at}`;
    const tag = bytes[at] ?? 0;
    if (isMap && (remaining & 1) === 0 && !isTextTag(tag)) return `the map key at byte ${at} is not a string`;
    remaining -= 1;
    const layout = layouts[tag];
    if (layout === undefined) return `the MessagePack type at byte ${at} is not allowed`;
    const header = 1 + layout.lengthBytes;
    if (at + header > size) return `the data is truncated at byte ${at}`;
    let count = layout.count;
    for (let next = at + 1; next < at + header; next++) count = count * 256 + (bytes[next] ?? 0);
    if (tag === undefinedTag && bytes[at + 1] !== 0)
      return `the MessagePack type at byte ${at} is not allowed`;
    at += header;
    const values = layout.kind === "map" ? count * 2 : count;
    // Each value takes at least one byte, so a larger count is invalid and would only waste memory.
    if (values > size - at) return `the length before byte ${at} exceeds the remaining data`;
    if (layout.kind === "scalar") {
      at += count;
      continue;
    }
    if (outer.length >= depthMax) return `the data is nested more than ${depthMax} levels deep at byte ${at}`;
    outer.push({ remaining, isMap });
    remaining = values;
    isMap = layout.kind === "map";
  }
  return at === size ? undefined : `${size - at} unexpected bytes follow the end of the value`;
}

/** fixext 1 of type 0 is msgpackr's encoding of undefined, and the only extension allowed. */
const undefinedTag = 0xd4;

interface Layout {
  readonly kind: "scalar" | "array" | "map";
  /** Bytes of the length field after the tag. */
  readonly lengthBytes: 0 | 1 | 2 | 4;
  /** Number of payload bytes or elements, or 0 if a length field follows the tag. */
  readonly count: number;
}

function isTextTag(tag: number): boolean {
  return (tag >= 0xa0 && tag <= 0xbf) || (tag >= 0xd9 && tag <= 0xdb);
}

const layouts: readonly (Layout | undefined)[] = Array.from({ length: 256 }, (_, tag) => describe(tag));

function describe(tag: number): Layout | undefined {
  const scalar = (count: number): Layout => ({ kind: "scalar", lengthBytes: 0, count });
  if (tag <= 0x7f || tag >= 0xe0) return scalar(0);
  if (tag <= 0x8f) return { kind: "map", lengthBytes: 0, count: tag & 0x0f };
  if (tag <= 0x9f) return { kind: "array", lengthBytes: 0, count: tag & 0x0f };
  if (tag <= 0xbf) return scalar(tag & 0x1f);
  switch (tag) {
    case 0xc0:
    case 0xc2:
    case 0xc3:
      return scalar(0);
    case 0xc4:
    case 0xd9:
      return { kind: "scalar", lengthBytes: 1, count: 0 };
    case 0xc5:
    case 0xda:
      return { kind: "scalar", lengthBytes: 2, count: 0 };
    case 0xc6:
    case 0xdb:
      return { kind: "scalar", lengthBytes: 4, count: 0 };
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
    case undefinedTag:
      return scalar(2);
    case 0xdc:
      return { kind: "array", lengthBytes: 2, count: 0 };
    case 0xdd:
      return { kind: "array", lengthBytes: 4, count: 0 };
    case 0xde:
      return { kind: "map", lengthBytes: 2, count: 0 };
    case 0xdf:
      return { kind: "map", lengthBytes: 4, count: 0 };
    default:
      return undefined;
  }
}
