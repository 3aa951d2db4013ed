/** The rule of src/linux/libc.ts that FFI calls take buffers, because the memory at an address can be freed. */
import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";

test("a buffer's address is taken only for alignment, or for a pointer into the same buffer", () => {
  const source = join(import.meta.dir, "../src");
  const files = [...new Bun.Glob("**/*.ts").scanSync(source)].filter((file) =>
    /\bptr\(/.test(readFileSync(join(source, file), "utf8")),
  );
  expect(files.toSorted()).toEqual(["adapters/replicated-disks/qemu/image/image-file.ts", "linux/libc.ts"]);
});
