/**
 * The wire codec: MessagePack restricted to plain data (null, undefined, booleans, numbers, strings,
 * Uint8Array, arrays, and objects with string keys). A Map with string keys becomes an object, and a Set
 * becomes an array.
 *
 * JSON has no binary type, and protobuf needs generated code for each message. A schema defines what a
 * message must contain (`decodeAs`). Unknown fields are ignored, which lets newer nodes talk to older ones.
 */
// The "/pack" entry point has no native addon, so the single binary runs anywhere.
import { Packr } from "msgpackr/pack";
import * as v from "valibot";
import { findStructureError } from "./msgpack-validation.ts";
import { WireError } from "./wire-error.ts";
import { fitted } from "./fit.ts";

/** Maximum message size, equal to the transport's maximum frame size. */
export const messageBytesMax = 16 * 1024 * 1024;

const mark = "\ufeff";
const markBytes = Buffer.from(mark);
/** msgpackr reads longer strings with a TextDecoder, which drops one leading byte order mark. */
const shortStringBytesMax = 64;

const packr = new Packr({
  useRecords: false,
  mapsAsObjects: true,
  variableMapSize: true,
  int64AsType: "number",
  copyBuffers: true,
});

/**
 * Encodes a value. Throws WireError `unencodable` for non-plain data (dates, symbols, big integers,
 * non-string keys), and `too-large` above the size limit. The result is a view of a buffer that many results
 * share, so a caller that keeps it for long must copy it.
 */
export function encode(value: unknown): Uint8Array {
  const bytes = pack(value);
  const mayHaveMark = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).includes(markBytes);
  return mayHaveMark ? pack(withDoubledMarks(value)) : bytes;
}

/**
 * Doubles each byte order mark that the decoder will drop. The decoder must not change, because every release
 * has to read the same value from a log entry.
 */
function withDoubledMarks(value: unknown): unknown {
  if (typeof value === "string")
    return value.startsWith(mark) && Buffer.byteLength(value) > shortStringBytesMax ? mark + value : value;
  if (typeof value !== "object" || value === null || ArrayBuffer.isView(value)) return value;
  if (Array.isArray(value) || value instanceof Set) return Array.from(value, withDoubledMarks);
  const entries: readonly [unknown, unknown][] = value instanceof Map ? [...value] : Object.entries(value);
  return new Map(entries.map(([key, member]) => [withDoubledMarks(key), withDoubledMarks(member)]));
}

function pack(value: unknown): Uint8Array {
  let packed: Uint8Array;
  try {
    packed = packr.pack(value);
  } catch (cause) {
    throw new WireError("unencodable", "the value cannot be encoded as MessagePack", { cause });
  }
  if (packed.byteLength > messageBytesMax)
    throw new WireError(
      "too-large",
      `a message of ${packed.byteLength} bytes exceeds the limit of ${messageBytesMax} bytes`,
    );
  const structureError = findStructureError(packed);
  if (structureError !== undefined)
    throw new WireError("unencodable", `the value is not plain data: ${structureError}`);
  return new Uint8Array(packed.buffer, packed.byteOffset, packed.byteLength);
}

/**
 * Decodes a message. The caller may reuse `bytes` afterwards. Throws WireError `malformed` or `too-large`.
 */
export function decode(bytes: Uint8Array): unknown {
  if (bytes.byteLength > messageBytesMax)
    throw new WireError(
      "too-large",
      `a message of ${bytes.byteLength} bytes exceeds the limit of ${messageBytesMax} bytes`,
    );
  const structureError = findStructureError(bytes);
  if (structureError !== undefined) throw new WireError("malformed", `malformed message: ${structureError}`);
  try {
    // Pass a plain Uint8Array, because with a Buffer the binary fields would be decoded as Buffers.
    return packr.unpack(new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.byteLength));
  } catch (cause) {
    throw new WireError("malformed", "malformed message: invalid MessagePack", { cause });
  }
}

/** Decodes and validates a message. Throws WireError `mismatch`, which names the first invalid field. */
export function decodeAs<const Schema extends v.GenericSchema>(
  schema: Schema,
  bytes: Uint8Array,
): v.InferOutput<Schema> {
  return checkedAs(schema, decode(bytes));
}

/** Validates a value like `decodeAs`, without decoding. */
export function checkedAs<const Schema extends v.GenericSchema>(
  schema: Schema,
  value: unknown,
): v.InferOutput<Schema> {
  const result = v.safeParse(schema, value, { abortEarly: true });
  if (result.success) return result.output;
  const issue = result.issues[0];
  throw new WireError(
    "mismatch",
    `message does not match its schema: ${v.getDotPath(issue) ?? "value"}: ${issue.message}`,
  );
}

/** Returns the JSON text for `jsonAs`, with the value fitted to the schema. */
export function jsonOf(schema: v.GenericSchema, value: unknown): string {
  return JSON.stringify(fitted(schema, value));
}

/** Parses JSON text embedded in a message, and validates it like `decodeAs`. */
export function jsonAs<const Schema extends v.GenericSchema>(
  schema: Schema,
  json: string,
): v.InferOutput<Schema> {
  let value: unknown;
  try {
    value = JSON.parse(json);
  } catch (cause) {
    throw new WireError("malformed", "malformed JSON inside a message", { cause });
  }
  return checkedAs(schema, value);
}
