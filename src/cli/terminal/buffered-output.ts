/** Buffered output that combines the small writes of one event loop turn into a single write. */
import type { Console } from "./console.ts";

/** Buffer size at which `add` waits for the write to finish. */
const bufferLengthMax = 64 * 1024;

export class BufferedOutput {
  readonly #console: Pick<Console, "write">;
  #text = "";
  #writing: Promise<void> | undefined;
  #failure: unknown;

  constructor(console: Pick<Console, "write">) {
    this.#console = console;
  }

  /** Buffers the text. Rejects if an earlier write failed. */
  async add(text: string): Promise<void> {
    this.#refuseAfterFailure();
    this.#text += text;
    this.#writing ??= this.#write();
    if (this.#text.length >= bufferLengthMax) await this.end();
  }

  /** Resolves when all buffered text is written. */
  async end(): Promise<void> {
    await this.#writing;
    this.#refuseAfterFailure();
  }

  /**
   * Writes the buffer. Stores a failure instead of rejecting, because no caller may be awaiting this promise.
   */
  async #write(): Promise<void> {
    try {
      while (this.#text !== "") {
        await new Promise<void>((resolve) => setImmediate(resolve));
        const text = this.#text;
        this.#text = "";
        await this.#console.write(text);
      }
    } catch (error) {
      this.#failure = error;
    }
    this.#writing = undefined;
  }

  #refuseAfterFailure(): void {
    if (this.#failure !== undefined) throw this.#failure;
  }
}
