/** The parser of a session's output port: stale bytes, a marker, the output, a marker and the exit code. */

const codeDigits = 3;
/** A longer prefix of the random marker does not occur by chance. */
const chanceBytesMax = 3;

export class FramedStream {
  readonly #marker: Buffer;
  /** The last bytes, which may be the beginning of a marker. */
  #held = Buffer.alloc(0);
  /** The number of held bytes that `flush` has returned. */
  #flushed = 0;
  #hasBegun = false;
  #exitCode: number | undefined;

  constructor(marker: Buffer) {
    this.#marker = marker;
  }

  get hasBegun(): boolean {
    return this.#hasBegun;
  }

  /** Defined once the stream has ended. */
  get exitCode(): number | undefined {
    return this.#exitCode;
  }

  /** Returns the output in `chunk`. */
  push(chunk: Uint8Array): Uint8Array {
    if (this.#exitCode !== undefined) return new Uint8Array();
    const bytes = Buffer.concat([this.#held, chunk]);
    const found = bytes.indexOf(this.#marker);
    const after = found + this.#marker.length;
    if (found !== -1 && !this.#hasBegun) {
      this.#hasBegun = true;
      this.#held = Buffer.alloc(0);
      return this.push(bytes.subarray(after));
    }
    if (found !== -1 && bytes.length >= after + codeDigits) {
      const digits = bytes.toString("latin1", after, after + codeDigits);
      this.#exitCode = /^\d+$/.test(digits) ? Math.min(255, Number(digits)) : 255;
    }
    const end = found === -1 ? this.#prefixStart(bytes) : found;
    const output = bytes.subarray(this.#flushed, this.#hasBegun ? end : 0);
    this.#held = bytes.subarray(end);
    this.#flushed = Math.max(0, this.#flushed - end);
    return output;
  }

  /** Returns held bytes after a pause, in which the process may be waiting for a response to them. */
  flush(): Uint8Array {
    if (!this.#hasBegun || this.#held.length > chanceBytesMax) return new Uint8Array();
    const output = this.#held.subarray(this.#flushed);
    this.#flushed = this.#held.length;
    return output;
  }

  #prefixStart(bytes: Buffer): number {
    let start = Math.max(0, bytes.length - this.#marker.length);
    while (!bytes.subarray(start).equals(this.#marker.subarray(0, bytes.length - start))) start += 1;
    return start;
  }
}
