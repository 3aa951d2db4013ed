/**
 * The SPDY/3.1 frames that `kubectl port-forward` uses. kubectl implements no flow control, so SETTINGS and
 * WINDOW_UPDATE are skipped.
 */
import { constants, deflateRawSync, deflateSync, inflateRawSync, inflateSync } from "node:zlib";
import { spdyDictionary } from "./spdy-dictionary.ts";

export const spdyLimits = { frameBytes: 256 * 1024, headerBytes: 16 * 1024, streams: 128 };

export class SpdyError extends Error {}

export type SpdyFrame =
  | {
      readonly kind: "open";
      readonly stream: number;
      readonly headers: ReadonlyMap<string, string>;
      readonly isLast: boolean;
    }
  | { readonly kind: "data"; readonly stream: number; readonly data: Uint8Array; readonly isLast: boolean }
  | { readonly kind: "reset"; readonly stream: number }
  | { readonly kind: "ping"; readonly id: number };

const types = { synStream: 1, synReply: 2, rstStream: 3, ping: 6, headers: 8 } as const;
const refusedStreamCode = 3;
/** The control bit and version 3. */
const controlPrefix = 0x8003;
const headBytes = 8;
const finFlag = 1;
const zlibWindowBytes = 32 * 1024;
const syncFlush = { finishFlush: constants.Z_SYNC_FLUSH };

/** Decodes the frames of one connection. Throws SpdyError, after which the connection must be closed. */
export class SpdyDecoder {
  #head: Buffer | undefined;
  /** The frame head or payload that is being received. */
  #part = Buffer.alloc(headBytes);
  #filled = 0;
  /** All header blocks form one zlib stream. Each ends in a flush, so only the window carries over. */
  #window: Buffer | undefined;

  *push(bytes: Uint8Array): Generator<SpdyFrame> {
    for (let offset = 0; ;) {
      const piece = bytes.subarray(offset, offset + this.#part.length - this.#filled);
      this.#part.set(piece, this.#filled);
      this.#filled += piece.length;
      offset += piece.length;
      if (this.#filled < this.#part.length) return;
      const [head, part] = [this.#head, this.#part];
      const length = head === undefined ? part.readUIntBE(5, 3) : headBytes;
      if (length > spdyLimits.frameBytes)
        throw new SpdyError(`a frame exceeds ${spdyLimits.frameBytes} bytes`);
      this.#head = head === undefined ? part : undefined;
      this.#part = Buffer.alloc(length);
      this.#filled = 0;
      const frame = head && this.#decode(head, part);
      if (frame !== undefined) yield frame;
    }
  }

  #decode(head: Buffer, payload: Buffer): SpdyFrame | undefined {
    const isLast = (head.readUInt8(4) & finFlag) !== 0;
    if (head.readUInt8(0) < 0x80) return { kind: "data", stream: wordAt(head, 0), data: payload, isLast };
    if (head.readUInt16BE(0) !== controlPrefix) throw new SpdyError("the SPDY version is not 3");
    switch (head.readUInt16BE(2)) {
      case types.synStream:
        return {
          kind: "open",
          stream: streamIn(payload),
          headers: parseHeaders(this.#inflate(payload.subarray(10))),
          isLast,
        };
      case types.rstStream:
        return { kind: "reset", stream: streamIn(payload) };
      case types.ping:
        return { kind: "ping", id: wordAt(payload, 0) };
      case types.synReply:
      case types.headers:
        this.#inflate(payload.subarray(4));
        return undefined;
      default:
        return undefined;
    }
  }

  #inflate(block: Buffer): Buffer {
    const dictionary = this.#window ?? spdyDictionary;
    const inflate = this.#window === undefined ? inflateSync : inflateRawSync;
    try {
      const plain = inflate(block, { ...syncFlush, dictionary, maxOutputLength: spdyLimits.headerBytes });
      this.#window = Buffer.concat([dictionary, plain]).subarray(-zlibWindowBytes);
      return plain;
    } catch (cause) {
      throw new SpdyError(`a header block is invalid or exceeds ${spdyLimits.headerBytes} bytes`, { cause });
    }
  }
}

function wordAt(bytes: Buffer, offset: number): number {
  if (offset + 4 > bytes.length) throw new SpdyError("a frame is truncated");
  return bytes.readUInt32BE(offset);
}

function streamIn(payload: Buffer): number {
  return wordAt(payload, 0) & 0x7fff_ffff;
}

function parseHeaders(block: Buffer): ReadonlyMap<string, string> {
  const headers = new Map<string, string>();
  let offset = 4;
  const readText = (): string => {
    const start = offset + 4;
    offset = start + wordAt(block, offset);
    if (offset > block.length) throw new SpdyError("a header is truncated");
    return block.toString("utf8", start, offset);
  };
  for (let left = wordAt(block, 0); left > 0; left--) headers.set(readText(), readText());
  return headers;
}

/** Encodes the frames of one connection. Replies must be sent in the order in which they were encoded. */
export class SpdyEncoder {
  #hasReplied = false;

  /** Returns a SYN_REPLY without headers. */
  reply(stream: number): Buffer {
    const block = this.#hasReplied
      ? deflateRawSync(word(0), syncFlush)
      : deflateSync(word(0), { ...syncFlush, dictionary: spdyDictionary });
    this.#hasReplied = true;
    return controlFrame(types.synReply, word(stream), block);
  }

  data(stream: number, data: Uint8Array, isLast = false): Buffer {
    return Buffer.concat([word(stream), word(((isLast ? finFlag : 0) << 24) | data.length), data]);
  }

  refuse(stream: number): Buffer {
    return controlFrame(types.rstStream, word(stream), word(refusedStreamCode));
  }

  ping(id: number): Buffer {
    return controlFrame(types.ping, word(id));
  }
}

export function controlFrame(type: number, ...parts: readonly Uint8Array[]): Buffer {
  const payload = Buffer.concat(parts);
  return Buffer.concat([word(controlPrefix * 0x1_0000 + type), word(payload.length), payload]);
}

/** Encodes a 32-bit number in network byte order. */
export function word(value: number): Buffer {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(value);
  return bytes;
}
