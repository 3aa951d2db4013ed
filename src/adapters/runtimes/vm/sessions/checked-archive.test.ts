import { expect, test } from "bun:test";
import { tarEnd, tarHeader, type TarHeader } from "../../../../linux/tar-writer.ts";
import { checkedArchive } from "./checked-archive.ts";

function archive(entries: readonly Partial<TarHeader>[]): Buffer {
  return Buffer.concat([
    ...entries.map((entry) => tarHeader({ kind: "file", path: "a", sizeBytes: 0, ...entry })),
    tarEnd,
  ]);
}

async function checked(entries: readonly Partial<TarHeader>[]): Promise<Buffer> {
  async function* source(): AsyncGenerator<Uint8Array> {
    yield archive(entries);
  }
  return Buffer.concat(
    await Array.fromAsync(checkedArchive(source(), { name: "new", allowsDevices: false })),
  );
}

test("the top-level entry is renamed, also in hard links", async () => {
  const tree = (top: string): Partial<TarHeader>[] => [
    { path: `${top}/b` },
    { kind: "hard-link", path: `${top}/c`, linkPath: `${top}/b` },
  ];
  expect(await checked(tree("./a"))).toEqual(archive(tree("new")));
});

test("paths outside the destination, device nodes and truncated files are refused", async () => {
  await expect(checked([{ path: "a/../../b" }])).rejects.toThrow("outside");
  await expect(checked([{ kind: "hard-link", linkPath: "/etc/passwd" }])).rejects.toThrow("several entries");
  await expect(checked([{ kind: "block-device" }])).rejects.toThrow("device node");
  await expect(checked([{ sizeBytes: 2 ** 32 }])).rejects.toThrow();
});
