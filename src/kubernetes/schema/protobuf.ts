/** The decoder of request bodies in `application/vnd.kubernetes.protobuf`. The caller limits their size. */
import { BinaryReader, WireType } from "@bufbuild/protobuf/wire";
import type { JsonMap } from "./json.ts";
import { type Field, type Fields, fieldsOf, isZero, typeOfKind } from "./type-table.ts";

/** The message never quotes a value. */
export class ProtobufError extends Error {}

/** The most values in one body. Depth needs no limit, because no type in the table contains itself. */
export const protobufValuesMax = 100_000;

const magic = Buffer.from("k8s\0");
const malformed = "the body is not a valid Kubernetes protobuf message; send JSON instead";

type WireValue = number | Uint8Array;
/** A message's values by field number. */
type Message = ReadonlyMap<number, readonly WireValue[]>;

/** Returns the object's JSON form without `status`, which the caller validates. Throws ProtobufError. */
export function decodeProtobuf(bytes: Uint8Array): unknown {
  if (!magic.equals(bytes.subarray(0, magic.length))) throw new ProtobufError(malformed);
  try {
    return new Decoder().envelope(bytes.subarray(magic.length));
  } catch (error) {
    throw error instanceof ProtobufError ? error : new ProtobufError(malformed, { cause: error });
  }
}

function last(message: Message, number: number): WireValue | undefined {
  return message.get(number)?.at(-1);
}

function asBytes(value: WireValue = new Uint8Array()): Buffer {
  if (typeof value === "number") throw new ProtobufError(malformed);
  return Buffer.from(value.buffer, value.byteOffset, value.byteLength);
}

function asText(value: WireValue | undefined): string {
  return asBytes(value).toString();
}

function asNumber(value: WireValue = 0): number {
  if (typeof value !== "number") throw new ProtobufError(malformed);
  return value;
}

/** Formats seconds and nanoseconds. An empty message is an absent time. */
function formatTime(message: Message, hasMicroseconds: boolean): string | undefined {
  if (message.size === 0) return undefined;
  const seconds = new Date(asNumber(last(message, 1)) * 1_000).toISOString().slice(0, -".000Z".length);
  const fraction = String(asNumber(last(message, 2)))
    .padStart(9, "0")
    .slice(0, 6);
  return hasMicroseconds ? `${seconds}.${fraction}Z` : `${seconds}Z`;
}

class Decoder {
  #values = 0;

  /** Decodes a `runtime.Unknown`, whose fields are the kind, the object and a content encoding. */
  envelope(bytes: Uint8Array): JsonMap {
    const envelope = this.#message(bytes);
    const typeMeta = this.#message(last(envelope, 1));
    const [apiVersion, kind] = [asText(last(typeMeta, 1)), asText(last(typeMeta, 2))];
    if (kind === "" || asText(last(envelope, 3)) !== "") throw new ProtobufError(malformed);
    // Clients send DeleteOptions in the API version of the object that they delete.
    const fields = fieldsOf(typeOfKind(kind === "DeleteOptions" ? "v1" : apiVersion, kind) ?? "");
    if (fields === undefined)
      throw new ProtobufError("this kind and API version cannot be read from protobuf; send JSON instead");
    return { apiVersion, kind, ...this.#object(this.#message(last(envelope, 2)), fields) };
  }

  #count(): void {
    if (++this.#values > protobufValuesMax)
      throw new ProtobufError(`a protobuf body may have at most ${protobufValuesMax} values`);
  }

  #message(bytes: WireValue | undefined): Message {
    const message = new Map<number, WireValue[]>();
    const reader = new BinaryReader(asBytes(bytes));
    while (reader.pos < reader.len) {
      this.#count();
      const [number, wireType] = reader.tag();
      // The API has no floats, fixed-width integers or groups.
      if (wireType !== WireType.Varint && wireType !== WireType.LengthDelimited)
        throw new ProtobufError(malformed);
      const values = message.get(number) ?? [];
      values.push(wireType === WireType.Varint ? Number(reader.int64()) : reader.bytes());
      message.set(number, values);
    }
    return message;
  }

  /** Skips unknown field numbers, as Kubernetes does: a newer client sends zero values for its new fields. */
  #object(message: Message, fields: Fields): JsonMap {
    const object: JsonMap = {};
    const inlined = new Map<WireValue | undefined, Message>();
    for (const [name, field] of fields) {
      let parent = message;
      for (const number of field.numbers.slice(0, -1)) {
        const bytes = last(parent, number);
        parent = inlined.get(bytes) ?? this.#message(bytes);
        inlined.set(bytes, parent);
      }
      const values = parent.get(field.numbers.at(-1) ?? 0);
      const value = values && this.#field(values, field);
      if (value !== undefined && !isZero(value, field)) object[name] = value;
    }
    return object;
  }

  #field(values: readonly WireValue[], { shape, type }: Field): unknown {
    if (shape === "list" && type.startsWith("int")) return values.flatMap((value) => this.#integers(value));
    if (shape === "list") return values.map((value) => this.#value(value, type));
    if (shape !== "map") return this.#value(values.at(-1), type);
    const entries = values.map((value) => this.#message(value));
    return Object.fromEntries(
      entries.map((entry) => [asText(last(entry, 1)), this.#value(last(entry, 2), type)]),
    );
  }

  /** Decodes one integer, or a packed list of them. */
  #integers(value: WireValue): number[] {
    if (typeof value === "number") return [value];
    const integers: number[] = [];
    for (const reader = new BinaryReader(value); reader.pos < reader.len; this.#count())
      integers.push(Number(reader.int64()));
    return integers;
  }

  #value(value: WireValue | undefined, type: string): unknown {
    if (type === "string") return asText(value);
    if (type === "byte") return asBytes(value).toString("base64");
    if (type === "boolean") return asNumber(value) !== 0;
    if (type === "int32" || type === "int64") return asNumber(value);
    const message = this.#message(value);
    const fields = fieldsOf(type);
    if (fields !== undefined) return this.#object(message, fields);
    if (type === "Quantity") return asText(last(message, 1));
    if (type === "IntOrString")
      return last(message, 1) === 1 ? asText(last(message, 3)) : asNumber(last(message, 2));
    return formatTime(message, type === "MicroTime");
  }
}
