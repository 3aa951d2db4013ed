import { expect, test } from "bun:test";
import { type TarEntry, TarReader } from "./tar-reader.ts";
import { tarEnd, tarHeader, tarPadding } from "./tar-writer.ts";

function entriesIn(...pieces: readonly Uint8Array[]): readonly TarEntry[] {
  const entries: TarEntry[] = [];
  const reader = new TarReader({
    entry: (entry) => void entries.push(entry),
    data: () => {},
    entryEnd: () => {},
  });
  for (const piece of pieces) reader.push(piece);
  reader.end();
  return entries;
}

test("the reader parses a file that the writer wrote", () => {
  const content = Buffer.from("hello");
  const header = tarHeader({ kind: "file", path: "blobs/sha256/ab", sizeBytes: content.length });
  const pieces = [header, content, tarPadding(content.length), tarEnd];
  expect(Buffer.concat(pieces).length % 512).toBe(0);
  expect(entriesIn(...pieces)).toMatchObject([
    { kind: "file", path: "blobs/sha256/ab", sizeBytes: 5, mode: 0o644, uid: 0, gid: 0, mtimeNs: 0n },
  ]);
});

test("values too large for ustar survive a round trip", () => {
  const entry = {
    kind: "symlink",
    path: "a".repeat(300),
    linkPath: "../".repeat(50),
    mode: 0o4755,
    uid: 2 ** 31,
    gid: 8 ** 7,
  } as const;
  const header = tarHeader({ ...entry, sizeBytes: 0, mtimeMs: -1_500 });
  expect(entriesIn(header, tarEnd)).toMatchObject([{ ...entry, mtimeNs: -1_500_000_000n }]);
});

test("device numbers survive a round trip", () => {
  const device = { kind: "block-device", path: "sda", deviceMajor: 8, deviceMinor: 1 } as const;
  expect(entriesIn(tarHeader({ ...device, sizeBytes: 0 }))).toMatchObject([device]);
});

test.each([0, 511, 512, 8 ** 11 - 1, 8 ** 11, 2 ** 40])(
  "a file of %d bytes has the right size and padding",
  (sizeBytes) => {
    const sizes: number[] = [];
    const reader = new TarReader({
      entry: (entry) => void sizes.push(entry.sizeBytes),
      data: () => {},
      entryEnd: () => {},
    });
    reader.push(tarHeader({ kind: "file", path: "large", sizeBytes }));
    expect(sizes).toEqual([sizeBytes]);
    const rest = sizeBytes % 512;
    const skipped = reader.skip();
    expect(skipped).toBe(sizeBytes === 0 ? 0 : sizeBytes + (rest === 0 ? 0 : 512 - rest));
    expect(tarPadding(sizeBytes)).toHaveLength(rest === 0 ? 0 : 512 - rest);
    // After the skip, the reader expects the next header.
    reader.push(tarHeader({ kind: "file", path: "next", sizeBytes: 0 }));
    expect(sizes).toHaveLength(2);
  },
);
