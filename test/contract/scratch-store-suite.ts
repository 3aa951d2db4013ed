/** Contract tests for every scratch store. */
import { describe, expect, test } from "bun:test";
import type { ScratchStore } from "../../src/ports/scratch-store.ts";

const work = { name: "work" };

export function runScratchStoreSuite(adapter: string, open: () => ScratchStore): void {
  describe(`scratch store contract: ${adapter}`, () => {
    test("each instance has its own directory until it is removed", async () => {
      const store = open();
      expect(await store.list()).toEqual([]);
      const [first, again, other] = await Promise.all(["a", "a", "b"].map((id) => store.directory(id, work)));
      expect(again).toBe(first);
      expect(other).not.toBe(first);
      await Promise.all(["a", "a", "unknown"].map((id) => store.remove(id)));
      expect(await store.list()).toEqual(["b"]);
    });

    test.each(["", "..", "a/b"])("the name %p is refused", async (name) => {
      await expect(open().directory("a", { name })).rejects.toThrow("not a valid name");
      await expect(open().remove(name)).rejects.toThrow("not a valid name");
    });
  });
}
