/**
 * The frame format of a connection: `length (u32) || type (u8) || id (u32) || body`, big-endian. `length`
 * counts the bytes that follow the length field. A message too large for one frame is sent as `more` frames
 * and a final frame of the message's type, all with the same ID. The decoder checks every limit before
 * allocating memory.
 */
import { frameBytesMax } from "../../../ports/transport.ts";

/** These numbers are part of the wire protocol. */
export const frameTypes = {
  hello: 1,
  bind: 2,
  refuse: 3,
  ping: 4,
  pong: 5,
  more: 6,
  /** Swaps the roles of the two ends. */
  reverse: 7,
  /** An encrypted datagram, where UDP is not available. */
  datagram: 8,
  post: 10,
  call: 11,
  answer: 12,
  fail: 13,
  open: 20,
  opened: 21,
  data: 22,
  credit: 23,
  finish: 24,
  abort: 25,
  join: 30,
  joined: 31,
  root: 32,
} as const;

/**
 * Kinds of join refusal, sent in the ID field of the `refuse` frame. `ofMember`: this node refuses, but
 * another node of the fleet may accept. `objection`: every node would refuse. `unsupported`: an objection
 * although the invite is valid.
 */
export const joinRefusals = { ofMember: 1, objection: 2, unsupported: 3 } as const;

export type FrameType = (typeof frameTypes)[keyof typeof frameTypes];

export interface Message {
  readonly type: FrameType;
  readonly id: number;
  readonly body: Uint8Array;
}

export const frameHeaderBytes = 9;
/** Maximum body size of a frame. Larger messages are fragmented to limit head-of-line blocking. */
export const fragmentBytes = 64 * 1024;
/** Maximum size of a message body: the payload plus the channel or method name before it. */
const messageBodyMax = frameBytesMax + 256;
/**
 * Maximum number of partly received messages. A sender has at most two in progress, one for each priority
 * lane (outbox.ts). The rest is headroom.
 */
const assembliesMax = 4;

export class FrameError extends Error {
  override readonly name = "FrameError";
}

const known = new Set<number>(Object.values(frameTypes));

function isFrameType(type: number): type is FrameType {
  return known.has(type);
}

/** Writes a frame header at offset `at`. */
export function writeHeader(
  into: DataView,
  at: number,
  type: FrameType,
  id: number,
  bodyBytes: number,
): void {
  into.setUint32(at, bodyBytes + frameHeaderBytes - 4);
  into.setUint8(at + 4, type);
  into.setUint32(at + 5, id);
}

/** Encodes a single frame. The body must not exceed `fragmentBytes`. */
export function encodeFrame(type: FrameType, id: number, body: Uint8Array): Uint8Array {
  const frame = new Uint8Array(frameHeaderBytes + body.byteLength);
  writeHeader(new DataView(frame.buffer), 0, type, id, body.byteLength);
  frame.set(body, frameHeaderBytes);
  return frame;
}

/** Decodes a byte stream into messages. After a FrameError, the stream cannot be used any further. */
export class FrameDecoder {
  readonly #bodyMax: number;
  /** Buffered bytes of an incomplete frame. */
  #rest: Uint8Array[] = [];
  #restBytes = 0;
  #wanted = frameHeaderBytes;
  readonly #assemblies = new Map<number, { parts: Uint8Array[]; bytes: number }>();

  /** `bodyMax` is the message size limit, which is lower for unauthenticated peers. */
  constructor(bodyMax: number = messageBodyMax) {
    this.#bodyMax = bodyMax;
  }

  /**
   * Returns the messages that `bytes` completes. Their bodies share no memory with `bytes`. Throws
   * FrameError.
   */
  push(bytes: Uint8Array): Message[] {
    const messages: Message[] = [];
    if (this.#restBytes + bytes.byteLength < this.#wanted) {
      this.#keep(bytes);
      return messages;
    }
    const data =
      this.#restBytes === 0 ? bytes : concat([...this.#rest, bytes], this.#restBytes + bytes.byteLength);
    this.#rest = [];
    this.#restBytes = 0;
    const view = new DataView(data.buffer, data.byteOffset, data.byteLength);
    let at = 0;
    for (;;) {
      const left = data.byteLength - at;
      this.#wanted = frameHeaderBytes;
      if (left < frameHeaderBytes) break;
      const size = 4 + view.getUint32(at);
      if (size < frameHeaderBytes || size > frameHeaderBytes + Math.min(fragmentBytes, this.#bodyMax))
        throw new FrameError(`the peer node sent an invalid frame size of ${size} bytes`);
      this.#wanted = size;
      if (left < size) break;
      const message = this.#frame(
        view.getUint8(at + 4),
        view.getUint32(at + 5),
        data.subarray(at + frameHeaderBytes, at + size),
      );
      if (message !== undefined) messages.push(message);
      at += size;
    }
    if (at < data.byteLength) this.#keep(data.subarray(at));
    return messages;
  }

  #frame(type: number, id: number, body: Uint8Array): Message | undefined {
    if (!isFrameType(type)) throw new FrameError(`the peer node sent an unknown frame type ${type}`);
    const assembly = this.#assemblies.get(id);
    if (type === frameTypes.more) {
      const bytes = (assembly?.bytes ?? 0) + body.byteLength;
      if (bytes > this.#bodyMax || body.byteLength === 0)
        throw new FrameError(
          `a message from the peer node has an empty fragment or exceeds ${this.#bodyMax} bytes`,
        );
      if (assembly === undefined) {
        if (this.#assemblies.size === assembliesMax)
          throw new FrameError(
            `the peer node has too many fragmented messages in progress (limit: ${assembliesMax})`,
          );
        this.#assemblies.set(id, { parts: [copyOf(body)], bytes });
      } else {
        assembly.parts.push(copyOf(body));
        assembly.bytes = bytes;
      }
      return undefined;
    }
    if (assembly === undefined || !isFragmented(type)) return { type, id, body: copyOf(body) };
    this.#assemblies.delete(id);
    const bytes = assembly.bytes + body.byteLength;
    if (bytes > this.#bodyMax)
      throw new FrameError(`a message from the peer node exceeds ${this.#bodyMax} bytes`);
    return { type, id, body: concat([...assembly.parts, body], bytes) };
  }

  #keep(bytes: Uint8Array): void {
    this.#rest.push(copyOf(bytes));
    this.#restBytes += bytes.byteLength;
  }
}

/**
 * Returns whether a frame of this type can be the last fragment of a message. Stream control frames cannot:
 * they may arrive between the fragments of a chunk with the same ID.
 */
function isFragmented(type: FrameType): boolean {
  return type !== frameTypes.credit && type !== frameTypes.abort && type !== frameTypes.opened;
}

function copyOf(bytes: Uint8Array): Uint8Array {
  return new Uint8Array(bytes);
}

function concat(parts: readonly Uint8Array[], total: number): Uint8Array {
  const buffer = new Uint8Array(total);
  let at = 0;
  for (const part of parts) {
    buffer.set(part, at);
    at += part.byteLength;
  }
  return buffer;
}

const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { fatal: true });

/** Encodes the length-prefixed name (at most 255 bytes) that precedes the payload of a post, call or open. */
export function encodeNamed(name: string): Uint8Array {
  const text = encoder.encode(name);
  if (text.byteLength > 255) throw new RangeError("a channel or method name exceeds the limit of 255 bytes");
  const prefix = new Uint8Array(1 + text.byteLength);
  prefix[0] = text.byteLength;
  prefix.set(text, 1);
  return prefix;
}

/**
 * Splits a message body into its channel or method name and its payload. Throws FrameError if the name is
 * truncated or not UTF-8.
 */
export function decodeNamed(body: Uint8Array): { readonly name: string; readonly payload: Uint8Array } {
  const length = body[0];
  if (length === undefined || 1 + length > body.byteLength)
    throw new FrameError("received a frame with a truncated channel or method name");
  return { name: decodeText(body.subarray(1, 1 + length)), payload: body.subarray(1 + length) };
}

export function encodeText(text: string): Uint8Array {
  return encoder.encode(text);
}

/** Throws FrameError when the bytes are not UTF-8. */
export function decodeText(bytes: Uint8Array): string {
  try {
    return decoder.decode(bytes);
  } catch (cause) {
    throw new FrameError("received a frame whose text is not valid UTF-8", { cause });
  }
}
