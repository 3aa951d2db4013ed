import { open, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "bun:test";
import { blockBytes } from "../../../../ports/replicated-disks.ts";
import { applyPatch, type OpenImage, readDigests, readPatches } from "./comparison.ts";

/** Returns a sparse file in which each listed block starts with a text. */
async function imageOf(
  blockCount: number,
  blocks: Readonly<Record<number, string>>,
  stampIndex = blockCount,
) {
  const path = join(tmpdir(), `muster-image-${crypto.randomUUID()}`);
  const file = await open(path, "wx+");
  await rm(path);
  await file.truncate(blockCount * blockBytes);
  for (const [index, text] of Object.entries(blocks)) await file.write(text, Number(index) * blockBytes);
  return { file, stampOffset: stampIndex * blockBytes, [Symbol.asyncDispose]: () => file.close() };
}

/** Patches the secondary, and returns the numbers of calls and of blocks sent. */
async function compare(primary: OpenImage, secondary: OpenImage): Promise<{ calls: number; blocks: number }> {
  const counts = { calls: 0, blocks: 0 };
  for (let offset: number | undefined = 0; offset !== undefined; counts.calls++) {
    const { digests, next } = await readDigests(secondary, offset);
    for await (const patch of readPatches(primary, digests)) {
      await applyPatch(secondary, patch);
      counts.blocks += Math.floor(patch.length / blockBytes);
    }
    offset = next;
  }
  return counts;
}

test("a comparison of sparse files sends only differing blocks, including zeros for a hole", async () => {
  await using primary = await imageOf(2 ** 20, { 0: "same", 1: "new", 500: "\0", 900_000: "added" });
  await using secondary = await imageOf(2 ** 21, { 0: "same", 1: "old", 7_000: "stale", 2_000_000: "stale" });
  expect(await compare(primary, secondary)).toEqual({ calls: 1, blocks: 4 });
  expect(await readDigests(secondary, 0)).toEqual(await readDigests(primary, 0));
});

test("a comparison in several ranges covers the blocks at their boundary", async () => {
  const common = Object.fromEntries(Array.from({ length: 40 }, (_, index) => [index * 16, "same"]));
  await using primary = await imageOf(640, { ...common, 511: "a", 512: "b", 639: "c" });
  await using secondary = await imageOf(640, common);
  expect(await compare(primary, secondary)).toEqual({ calls: 2, blocks: 3 });
  expect((await compare(primary, secondary)).blocks).toBe(0);
});

test("a stamp is neither sent nor overwritten", async () => {
  await using primary = await imageOf(8, { 3: "stamp", 7: "data" }, 3);
  await using secondary = await imageOf(8, { 7: "stamp" }, 7);
  expect((await compare(primary, secondary)).blocks).toBe(1);
  expect((await secondary.file.readFile("latin1")).replaceAll("\0", "")).toBe("stamp");
});

test("invalid offsets, digests and patches are refused, and change nothing", async () => {
  await using file = await imageOf(2, {});
  const before = await readDigests(file, 0);
  const entry = (index: number): Buffer =>
    Buffer.concat([Buffer.of(0, 0, 0, index), Buffer.alloc(blockBytes, 1)]);
  for (const offset of [-blockBytes, 1, Number.NaN, 2 ** 60])
    await expect(readDigests(file, offset)).rejects.toThrow("offset");
  for (const hex of ["", "0000000100000001", "0000000000000001ff", `0000000000000001${"01".repeat(36)}`])
    await expect(Array.fromAsync(readPatches(file, Buffer.from(hex, "hex")))).rejects.toThrow("the peer's");
  for (const parts of [
    [entry(0), entry(2)],
    [entry(0), Buffer.of(0)],
    Array.from({ length: 8 }, () => entry(0)),
  ])
    await expect(applyPatch(file, Buffer.concat(parts))).rejects.toThrow("the peer's");
  expect(await readDigests(file, 0)).toEqual(before);
});
