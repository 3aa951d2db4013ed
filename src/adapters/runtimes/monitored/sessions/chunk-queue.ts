import type { ExecSession } from "../../../../model/container/exec.ts";

type Output = ExecSession["output"];
export type OutputChunk = Output extends AsyncIterable<infer Chunk> ? Chunk : never;

/** A queue that passes chunks from a callback to a single async reader. */
export class ChunkQueue implements AsyncIterable<OutputChunk> {
  readonly #chunks: OutputChunk[] = [];
  #bytes = 0;
  readonly #end = Promise.withResolvers<void>();
  #isOver = false;
  #wake = () => {};

  readonly #taken: () => void;

  /** `taken` is called each time the reader takes a chunk. */
  constructor(taken: () => void = () => {}) {
    this.#taken = taken;
  }

  get bytes(): number {
    return this.#bytes;
  }

  push(chunk: OutputChunk): void {
    this.#chunks.push(chunk);
    this.#bytes += chunk.data.byteLength;
    this.#wake();
  }

  /** Resolves when the producer has ended the queue. */
  get ended(): Promise<void> {
    return this.#end.promise;
  }

  end(): void {
    this.#isOver = true;
    this.#end.resolve();
    this.#wake();
  }

  async *[Symbol.asyncIterator](): AsyncIterator<OutputChunk> {
    for (;;) {
      const chunk = this.#chunks.shift();
      if (chunk !== undefined) {
        this.#bytes -= chunk.data.byteLength;
        this.#taken();
        yield chunk;
        continue;
      }
      if (this.#isOver) return;
      const { promise, resolve } = Promise.withResolvers<void>();
      this.#wake = resolve;
      await promise;
    }
  }
}
