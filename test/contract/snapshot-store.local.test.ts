import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { SnapshotStore } from "../../src/ports/snapshot-store.ts";
import { canRun } from "../integration/machine-needs.ts";
import { localMachine, type LocalMachine } from "./local-copier-machine.ts";
import { data, first, recordOf, runSnapshotStoreSuite, second } from "./snapshot-store-suite.ts";

const isRoot = canRun("snapshot child processes", []);
if (isRoot) runSnapshotStoreSuite("local", () => localMachine());

describe.skipIf(!isRoot)("snapshot files", () => {
  let machine: LocalMachine;
  let store: SnapshotStore;
  beforeEach(async () => {
    machine = localMachine();
    store = machine.openSnapshots();
    await machine.write(data, { a: "one" });
  });
  afterEach(() => machine.dispose());

  test("finish rejects a volume that is a symlink or a path, and remove follows no symlink", async () => {
    const { directory } = await store.createDraft(first);
    symlinkSync(machine.pathOf(data), join(directory, "data"));
    await expect(store.finish(recordOf(first))).rejects.toThrow("no directory for volume data");
    await expect(store.finish(recordOf(first, [".."]))).rejects.toThrow("not a valid volume name");
    await expect(store.remove("..")).rejects.toThrow("not a valid snapshot ID");
    await store.remove(first);
    expect(await machine.read(data)).toEqual({ a: "one" });
  });

  test("a snapshot with a damaged record keeps its files, and hides no other snapshot", async () => {
    const { directory } = await store.createDraft(first);
    writeFileSync(join(directory, "../snapshot.json"), "{");
    await store.createDraft(second);
    const snapshot = await store.finish(recordOf(second, []));
    await machine.openSnapshots().removeLeftovers();
    expect([await store.list(), await store.directory(first)]).toEqual([[snapshot], directory]);
  });
});
