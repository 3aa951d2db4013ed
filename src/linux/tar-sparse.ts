/**
 * Sparse files in format 1.0 of GNU tar. The entry's data starts with a map, as lines of decimal numbers: the number
 * of extents, and then the offset and the length of each. The extents' bytes follow at the next block.
 */
import { ArchiveError, type TarEntry } from "./tar-reader.ts";
import { tarPadding } from "./tar-writer.ts";

export interface Extent {
  readonly at: number;
  readonly length: number;
}

export const extentsMax = 1_000_000;

/** Ends the map with an empty extent, from which GNU tar takes the file's size. */
export function sparseMap(extents: readonly Extent[], fileBytes: number): Uint8Array {
  const lines = extents.map(({ at, length }) => `${at}\n${length}\n`).join("");
  const text = Buffer.from(`${extents.length + 1}\n${lines}${fileBytes}\n0\n`);
  return Buffer.concat([text, tarPadding(text.length)]);
}

/** Splits the data of a sparse entry into writes. Throws ArchiveError if the map does not match the entry. */
export class SparseReader {
  readonly #entry: TarEntry;
  readonly #numbers: number[] = [];
  #digits = "";
  #mapBytes = 0;
  /** The index of the current extent's offset in `#numbers`, or 0 within the map. */
  #index = 0;
  #done = 0;

  constructor(entry: TarEntry) {
    this.#entry = entry;
  }

  push(chunk: Uint8Array, write: (at: number, bytes: Uint8Array) => void): void {
    let from = 0;
    while (this.#index === 0 && from < chunk.length) this.#takeMapByte(chunk[from++] ?? 0);
    while (from < chunk.length) {
      const [at = 0, length = 0] = this.#numbers.slice(this.#index, this.#index + 2);
      const piece = chunk.subarray(from, from + length - this.#done);
      write(at + this.#done, piece);
      from += piece.length;
      this.#done += piece.length;
      if (this.#done === length) [this.#index, this.#done] = [this.#index + 2, 0];
    }
  }

  end(): void {
    if (this.#index === 0) throw this.#invalid();
  }

  #takeMapByte(byte: number): void {
    const numbers = this.#numbers;
    const isComplete = (): boolean => numbers.length === 1 + 2 * (numbers[0] ?? Infinity);
    this.#mapBytes += 1;
    if (!isComplete()) {
      this.#digits += String.fromCharCode(byte);
      if (!/^\d{1,15}\n?$/.test(this.#digits) || (numbers[0] ?? 0) > extentsMax) throw this.#invalid();
      if (byte === 0x0a) [numbers[numbers.length], this.#digits] = [Number(this.#digits), ""];
    }
    if (!isComplete() || this.#mapBytes % 512 !== 0) return;
    let [end, bytes] = [0, this.#mapBytes];
    for (let index = 1; index < numbers.length; index += 2) {
      const [at = 0, length = 0] = numbers.slice(index, index + 2);
      if (at < end) throw this.#invalid();
      [end, bytes] = [at + length, bytes + length];
    }
    if (end > (this.#entry.sparseBytes ?? 0) || bytes !== this.#entry.sizeBytes) throw this.#invalid();
    this.#index = 1;
  }

  #invalid(): ArchiveError {
    return new ArchiveError(this.#entry.path, "the map of the sparse file is invalid");
  }
}
