/** Output of many small pieces: those of one turn of the loop are written at once. */
import type { Console } from "./console.ts";

/** More than this waits until it is written. */
const heldMax = 64 * 1024;

export class GatheredOutput {
  readonly #console: Pick<Console, "write">;
  #text = "";
  #writing: Promise<void> | undefined;
  #failure: unknown;

  constructor(console: Pick<Console, "write">) {
    this.#console = console;
  }

  /** Rejects with what an earlier piece met. */
  async add(text: string): Promise<void> {
    this.#refuseAfterFailure();
    this.#text += text;
    this.#writing ??= this.#write();
    if (this.#text.length >= heldMax) await this.end();
  }

  /** Resolves when all of it is written. */
  async end(): Promise<void> {
    await this.#writing;
    this.#refuseAfterFailure();
  }

  /** Never rejects: nobody may be waiting. */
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
