/** JSON lines, used for control messages between the agents and child processes of a volume copy. */
import type * as v from "valibot";
import { parseJson } from "../../wire/encoding/json.ts";

export function jsonLine(value: object): Uint8Array {
  return new TextEncoder().encode(`${JSON.stringify(value)}\n`);
}

export class JsonLines<Schema extends v.GenericSchema> {
  readonly #chunks: AsyncIterator<Uint8Array>;
  readonly #schema: Schema;
  readonly #lengthMax: number;
  readonly #decoder = new TextDecoder();
  #text = "";

  constructor(chunks: AsyncIterable<Uint8Array>, schema: Schema, lengthMax = 65_536) {
    this.#chunks = chunks[Symbol.asyncIterator]();
    this.#schema = schema;
    this.#lengthMax = lengthMax;
  }

  /** Returns the next line. Rejects at end of stream, or if the line does not match the schema. */
  async next(): Promise<v.InferOutput<Schema>> {
    while (!this.#text.includes("\n")) {
      if (this.#text.length > this.#lengthMax)
        throw new Error(
          `a control message of the volume copy is too long (limit: ${this.#lengthMax} characters)`,
        );
      const chunk = await this.#chunks.next();
      if (chunk.done === true)
        throw new Error("the volume copy ended unexpectedly, without a status message");
      this.#text += this.#decoder.decode(chunk.value, { stream: true });
    }
    const end = this.#text.indexOf("\n");
    const line = this.#text.slice(0, end);
    this.#text = this.#text.slice(end + 1);
    const value = parseJson(this.#schema, line);
    if (value === undefined)
      throw new Error(`unexpected message during the volume copy: ${JSON.stringify(line.slice(0, 200))}`);
    return value;
  }
}
