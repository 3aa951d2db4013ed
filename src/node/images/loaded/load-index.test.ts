import { expect, test } from "bun:test";
import type { LoadEntry } from "../../../core/directory/kinds/loaded-images.ts";
import { LoadIndex, loadsMax } from "./load-index.ts";

function entry(version: number, reference: string, more: Partial<LoadEntry> = {}): LoadEntry {
  const fixed = {
    architecture: "amd64",
    sizeBytes: 1,
    loadedAtMs: 1,
    isRemoved: false,
    holders: [],
    revision: 0,
  };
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

test("a full record gives up removed loads, then replaced ones, and never a current one", () => {
  const current = Array.from({ length: loadsMax }, (_, at) => entry(10 + at, `app:${at}`));
  const old = [entry(1, "app:0"), entry(2, "app:1"), entry(3, "gone", { isRemoved: true })];
  const obsolete = (entries: readonly LoadEntry[]) =>
    new LoadIndex(entries).obsolete(entry(0, "new")).map(({ version }) => version);
  expect(obsolete([...current, ...old])).toEqual([3, 1, 2]);
  expect(obsolete([...current.slice(0, 2), ...old])).toEqual([]);
  expect(obsolete(current)).toEqual([]);
});

test("a pin needs the loads of all architectures", () => {
  const [amd, arm] = [entry(1, "app"), entry(2, "app", { architecture: "arm64" })];
  expect(new LoadIndex([amd, arm, entry(3, "app")]).neededBy(["app@sha256:2"])).toEqual(new Set([amd, arm]));
});
