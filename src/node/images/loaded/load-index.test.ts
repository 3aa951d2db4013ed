import { expect, test } from "bun:test";
import type { LoadEntry } from "../../../core/directory/kinds/loaded-images.ts";
import { LoadIndex } from "./load-index.ts";

function entry(version: number, reference: string, more: Partial<LoadEntry> = {}): LoadEntry {
  const fixed = { architecture: "amd64", sizeBytes: 1, isRemoved: false, holders: [], revision: 0 };
  return { ...fixed, slot: `${version}`, version, reference, digest: `sha256:${version}`, ...more };
}

test("all spellings of a tag have the same current image", () => {
  const index = new LoadIndex([entry(1, "app"), entry(2, "docker.io/library/app:latest"), entry(3, "app:2")]);
  expect(index.currentOf("app:latest")).toMatchObject([{ version: 2 }]);
});

test("a WebAssembly image replaces the images of all architectures", () => {
  const older = [entry(1, "app"), entry(2, "app", { architecture: "arm64" })];
  expect(new LoadIndex(older).current()).toHaveLength(2);
  expect(new LoadIndex([...older, entry(3, "app", { architecture: "wasm" })]).current()).toMatchObject([
    { version: 3 },
  ]);
});

test("an architecture that is loaded later serves an existing pin", () => {
  const [pinned, first] = [entry(1, "app"), entry(2, "app", { architecture: "arm64" })];
  const index = new LoadIndex([pinned, first, entry(3, "app", { architecture: "arm64" })]);
  expect(index.variantOf(pinned, "arm64")).toBe(first);
});

test("a full record drops a removed load, then a replaced load of the busiest tag, and never a current one", () => {
  const current = [entry(2, "db"), entry(5, "app")];
  const replaced = [...current, entry(1, "db"), entry(3, "app"), entry(4, "app")];
  expect(new LoadIndex([...replaced, entry(6, "old", { isRemoved: true })]).obsolete()?.version).toBe(6);
  expect(new LoadIndex(replaced).obsolete()?.version).toBe(3);
  expect(new LoadIndex(current).obsolete()).toBeUndefined();
});
