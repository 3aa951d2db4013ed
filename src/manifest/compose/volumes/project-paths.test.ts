import { expect, test } from "bun:test";
import { folderVolumeName } from "./project-paths.ts";

// Stored data is found by these names, so no row may ever change.
test.each([
  ["data", "data"],
  [".data", "data"],
  ["data/My_DB", "data-my-db"],
  ["", "project"],
  ["../../media", "parent-parent-media"],
  ["données", "donn-es-a0831764"],
  ["données".normalize("NFD"), "donn-es-a0831764"],
  ["写真", "folder-9c3250ff"],
  ["tmpfs", "tmpfs-02dae179"],
  ["a".repeat(80), "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa-0f45e858"],
])("the folder %p is the volume %s", (path, name) => expect(folderVolumeName(path)).toBe(name));
