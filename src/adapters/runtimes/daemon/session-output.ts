/** The output of an exec or attach session, read ahead from a daemon up to a limit. */
import { ChunkQueue, type OutputChunk } from "../monitored/sessions/chunk-queue.ts";

const bufferedBytesMax = 4 * 1024 * 1024;

export class SessionOutput {
  readonly chunks = new ChunkQueue(() => this.#wake());
  #taken = Promise.withResolvers<void>();
  #isDiscarding = false;

  get isFull(): boolean {
    return this.chunks.bytes > bufferedBytesMax;
  }

  /** Adds a chunk, and waits while the buffer is full. */
  async push(chunk: OutputChunk): Promise<void> {
    while (this.isFull && !this.#isDiscarding) await this.#taken.promise;
    if (!this.isFull) this.chunks.push(chunk);
  }

  /** Makes `push` drop the chunks that do not fit, because the reader may have left. */
  discardExcess(): void {
    this.#isDiscarding = true;
    this.#wake();
  }

  #wake(): void {
    this.#taken.resolve();
    this.#taken = Promise.withResolvers<void>();
  }
}
