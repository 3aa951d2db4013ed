/**
 * Encoding of membership datagrams. In an idle fleet, nearly all datagrams are pings or their replies without
 * piggybacked updates, and handling them is most of a node's work. Such datagrams use a short fixed layout,
 * with sizes in bytes:
 *
 * `0xc1 || kind (1) || sequence (4) || sender ID (16) || target ID (16, ping only) || ASCII sender address`
 *
 * All other datagrams are MessagePack, in which no value begins with 0xc1.
 */
import type * as v from "valibot";
import { decodeAs, encode } from "../encoding/codec.ts";
import { membershipMessageSchema } from "./messages.ts";
import { WireError } from "../encoding/wire-error.ts";

type Message = v.InferOutput<typeof membershipMessageSchema>;

/** The message fields that the encoder needs. `kind` determines which are present. */
export interface MembershipDatagram {
  readonly kind: Message["kind"];
  readonly from: { readonly id: string; readonly address: string };
  readonly updates: readonly unknown[];
  readonly sequence?: number;
  readonly target?: string;
}

const shortLayoutTag = 0xc1;
const kinds = ["ping", "ack", "nack"] as const;
const headerBytes = 6;
const idBytes = 16;
const addressCharsMin = 3;
const addressCharsMax = 280;
const sequenceMax = 0xffff_ffff;
/** Printable ASCII only, so that an address decodes exactly as it was encoded. */
const addressPattern = /^[\x21-\x7e]+$/;

/** Encodes a datagram, in the short layout if possible. Throws WireError as `encode` does. */
export function encodeMembership(message: MembershipDatagram): Uint8Array {
  return shortForm(message) ?? encode(message);
}

/** Decodes and validates a datagram in either layout. Throws WireError as `decodeAs` does. */
export function decodeMembership(bytes: Uint8Array): Message {
  return bytes[0] === shortLayoutTag ? readShort(bytes) : decodeAs(membershipMessageSchema, bytes);
}

function shortForm(message: MembershipDatagram): Uint8Array | undefined {
  const { kind, from, updates, sequence = Infinity, target = "" } = message;
  if (updates.length > 0 || (kind !== "ping" && kind !== "ack" && kind !== "nack")) return undefined;
  if (sequence > sequenceMax || !addressPattern.test(from.address)) return undefined;
  const addressAt = headerBytes + (kind === "ping" ? 2 : 1) * idBytes;
  const bytes = Buffer.allocUnsafe(addressAt + from.address.length);
  bytes[0] = shortLayoutTag;
  bytes[1] = kinds.indexOf(kind);
  bytes.writeUInt32BE(sequence, 2);
  bytes.write(from.id, headerBytes, idBytes, "hex");
  if (kind === "ping") bytes.write(target, headerBytes + idBytes, idBytes, "hex");
  bytes.write(from.address, addressAt, "latin1");
  return bytes;
}

function readShort(bytes: Uint8Array): Message {
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const kind = kinds[buffer[1] ?? kinds.length];
  const addressAt = headerBytes + (kind === "ping" ? 2 : 1) * idBytes;
  const chars = buffer.length - addressAt;
  if (kind === undefined || chars < addressCharsMin || chars > addressCharsMax)
    throw new WireError(
      "malformed",
      "malformed message: the membership datagram has an unknown kind or an invalid length",
    );
  const address = buffer.toString("latin1", addressAt);
  if (!addressPattern.test(address))
    throw new WireError(
      "malformed",
      "malformed message: the sender address in the membership datagram is not printable ASCII",
    );
  const sequence = buffer.readUInt32BE(2);
  const from = { id: buffer.toString("hex", headerBytes, headerBytes + idBytes), address };
  if (kind !== "ping") return { kind, sequence, from, updates: [] };
  const target = buffer.toString("hex", headerBytes + idBytes, addressAt);
  return { kind, sequence, target, from, updates: [] };
}
