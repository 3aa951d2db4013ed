/** Builds tar archives for tests, also invalid ones. */
import { tarEnd, tarHeader, tarPadding, type TarHeader } from "../src/linux/tar-writer.ts";

export function entry(path: string, text = "", header: Partial<TarHeader> = {}): Buffer {
  const data = Buffer.from(text, "latin1");
  const start = tarHeader({ kind: "file", path, sizeBytes: data.length, ...header });
  return Buffer.concat([start, data, tarPadding(data.length)]);
}

export const directory = (path: string): Buffer => entry(path, "", { kind: "directory", mode: 0o755 });
export const symlink = (path: string, linkPath: string): Buffer =>
  entry(path, "", { kind: "symlink", linkPath });
export const hardLink = (path: string, linkPath: string): Buffer =>
  entry(path, "", { kind: "hard-link", linkPath });
export const archiveOf = (...entries: readonly Uint8Array[]): Buffer => Buffer.concat([...entries, tarEnd]);

export async function* chunksOf(bytes: Uint8Array, size = 700): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < bytes.length; at += size) yield bytes.subarray(at, at + size);
}
