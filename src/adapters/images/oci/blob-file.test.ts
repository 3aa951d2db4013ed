import { expect, test } from "bun:test";
import { mkdtemp, readdir, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { writeBlob } from "./blob-file.ts";
import { sha256 } from "./digest.ts";

test("a late writer does not recreate a file that the next agent has deleted", async () => {
  const staging = await mkdtemp(join(tmpdir(), "muster-staging-"));
  const bytes = Buffer.from("layer");
  const descriptor = { mediaType: "", digest: sha256(bytes), size: bytes.length };
  try {
    const writing = writeBlob(join(staging, "blob.part"), descriptor, (sink) => sink.write(bytes));
    await expect(writing).rejects.toThrow("ENOENT");
    expect(await readdir(staging)).toEqual([]);
  } finally {
    await rm(staging, { recursive: true });
  }
});
