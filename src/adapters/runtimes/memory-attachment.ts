import type { ExecSession } from "../../model/container/exec.ts";
import type { MemoryContainer, MemoryMachine } from "./memory-machine.ts";

interface Chunk {
  readonly stream: "stdout" | "stderr";
  readonly data: Uint8Array;
}

/**
 * An attach session to an in-memory container's main process: streams new output, and echoes input if
 * `echoesInput` is set.
 */
export class MemoryAttachment implements ExecSession {
  readonly output: AsyncIterable<Chunk>;
  readonly exitCode: Promise<number>;
  readonly #machine: MemoryMachine;
  readonly #container: MemoryContainer;
  readonly #chunks: Chunk[] = [];
  readonly #exit = Promise.withResolvers<number>();
  readonly #listener: () => void;
  #seen: number;
  /** Echoed input that has no newline yet, and is therefore not in the log. */
  #unfinished = "";
  #isOver = false;
  #wake = Promise.withResolvers<void>();

  constructor(machine: MemoryMachine, container: MemoryContainer) {
    this.#machine = machine;
    this.#container = container;
    this.#seen = container.lines.length;
    this.exitCode = this.#exit.promise;
    // Avoid an unhandled rejection if the caller ignores the exit code.
    this.exitCode.catch(() => undefined);
    this.output = this.#read();
    this.#listener = () => this.#readNewLines();
    container.readers.add(this.#listener);
  }

  async write(data: Uint8Array): Promise<void> {
    const { program, spec } = this.#container;
    if (this.#isOver || !program.echoesInput || spec.stdin !== true) return;
    this.#chunks.push({ stream: "stdout", data });
    const texts = (this.#unfinished + new TextDecoder().decode(data)).split("\n");
    this.#unfinished = texts.pop() ?? "";
    const { lines, readers } = this.#container;
    for (const text of texts) lines.push({ stream: "stdout", atMs: this.#machine.clock.wallMs(), text });
    // This session has already received these lines as raw bytes.
    this.#seen = lines.length;
    for (const reader of readers) reader();
  }

  async closeInput(): Promise<void> {
    const { program, spec } = this.#container;
    if (program.echoesInput && spec.stdin === true && spec.hasOneCaller === true)
      this.#machine.end(spec.id, 0);
  }

  resize(): void {}

  kill(): void {
    this.#exit.reject(new Error("the session was closed before the program had exited"));
    this.#end(0);
  }

  #readNewLines(): void {
    const { lines, status } = this.#container;
    for (const { stream, text } of lines.slice(this.#seen))
      this.#chunks.push({ stream, data: new TextEncoder().encode(`${text}\n`) });
    this.#seen = lines.length;
    this.#wake.resolve();
    if (status.phase !== "running") this.#end(status.exitCode ?? 0);
  }

  #end(exitCode: number): void {
    this.#isOver = true;
    this.#container.readers.delete(this.#listener);
    this.#exit.resolve(exitCode);
    this.#wake.resolve();
  }

  async *#read(): AsyncIterable<Chunk> {
    for (;;) {
      const chunk = this.#chunks.shift();
      if (chunk !== undefined) {
        yield chunk;
        continue;
      }
      if (this.#isOver) return;
      this.#wake = Promise.withResolvers<void>();
      await this.#wake.promise;
    }
  }
}
