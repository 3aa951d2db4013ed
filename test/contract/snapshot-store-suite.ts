/** Contract tests for every snapshot store. */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import type { Snapshot, SnapshotRecord } from "../../src/model/storage/snapshot.ts";
import type { CopyControl, SnapshotStore } from "../../src/ports/snapshot-store.ts";
import { VolumeError } from "../../src/ports/volume-store.ts";
import { archiveOf, chunksOf, entry } from "../tar-entries.ts";
import { streamPair } from "./stream-pair.ts";
import type { CopierMachine } from "./volume-copier-suite.ts";

export interface SnapshotMachine extends Pick<
  CopierMachine,
  "volumes" | "copier" | "restarted" | "read" | "write" | "dispose"
> {
  /** Returns the store of a new agent. */
  openSnapshots(): SnapshotStore;
  readSnapshot(id: string, volume: string): Record<string, string>;
  /** Writes the marker of a committed restore. */
  mark(id: string): void;
}

const owner = { deployment: "1".repeat(32), namespace: "shop", name: "db" };
export const data = { owner, volume: "data" };
export const [first, second] = ["a".repeat(16), "b".repeat(16)];
export const control: CopyControl = { signal: new AbortController().signal, progress: () => {} };
export const renamed = new Map([["files", "data"]]);

export function recordOf(id: string, volumes = ["data"]): SnapshotRecord {
  const of = { namespace: "shop", name: "db", replica: 1 };
  return { id, of, name: "nightly", atMs: 5, volumes, isOperatorOnly: true, by: "ci" };
}

export async function takeSnapshot(store: SnapshotStore, id = first): Promise<Snapshot> {
  await store.createDraft(id);
  const copy = await store.copyVolumes(id, new Map([["data", data]]), control);
  await copy.lastPass();
  await copy.complete();
  await copy.close();
  return store.finish(recordOf(id));
}

export function runSnapshotStoreSuite(name: string, open: () => SnapshotMachine): void {
  describe(`snapshot store: ${name}`, () => {
    let machine: SnapshotMachine;
    let store: SnapshotStore;
    beforeEach(async () => {
      machine = open();
      store = machine.openSnapshots();
      await machine.write(data, { a: "one", b: "two" });
    });
    afterEach(() => machine.dispose());

    test("a discarded volume has no files and cannot be mounted, until it is removed", async () => {
      const user = { replica: 0, promise: "p", atMs: 1 };
      const before = await store.findVolume(data);
      expect(await store.measureVolumes([data])).toBeGreaterThan(0);
      await store.createDraft(first);
      for (const volume of [data, data, { owner, volume: "absent" }])
        await store.discardVolume(first, volume);
      await machine.openSnapshots().removeLeftovers();
      expect(await store.findVolume(data)).toEqual({ path: before?.path ?? "", isDiscarded: true });
      expect(await store.measureVolumes([data])).toBe(0);
      await expect(machine.volumes.directory(owner, "data", user)).rejects.toThrow("not a directory");
      expect(await machine.volumes.remove(owner.deployment, "data")).toBe(true);
      expect(await store.findVolume(data)).toBeUndefined();
    });

    test("pack yields an archive from which unpack restores the same files", async () => {
      await takeSnapshot(store);
      await store.createDraft(second);
      expect(
        await store.unpack(second, "copy", store.pack(first, "data", control.signal), control.signal),
      ).toEqual([]);
      expect(machine.readSnapshot(second, "copy")).toEqual({ a: "one", b: "two" });
      for (const [id, volume] of [
        [first, "absent"],
        [second, "copy"],
      ] as const)
        await expect(Array.fromAsync(store.pack(id, volume, control.signal))).rejects.toThrow(VolumeError);
    });

    test.each([
      ["no input", Buffer.of()],
      ["no entry", archiveOf()],
      ["an end within a file", entry("a", "x".repeat(600)).subarray(0, 1_024)],
      ["an end between two entries", entry("a", "one")],
      ["a zeroed header", archiveOf(entry("a"), Buffer.alloc(512), entry("b"))],
      ["a second archive", Buffer.concat([archiveOf(entry("a")), archiveOf(entry("b"))])],
      ["a parent directory", archiveOf(entry("a/../../b"))],
      ["an absolute path", archiveOf(entry("/b"))],
    ])("unpack refuses an archive with %s", async (_fault, archive) => {
      await store.createDraft(first);
      await expect(store.unpack(first, "data", chunksOf(archive), control.signal)).rejects.toMatchObject({
        info: { code: "bad-archive" },
      });
    });

    test("unpack rejects after an abort, although its input is stalled", async () => {
      const stop = new AbortController();
      async function* stalled(): AsyncGenerator<Uint8Array> {
        yield entry("a", "one");
        stop.abort();
        await new Promise(() => {});
      }
      await store.createDraft(first);
      await expect(store.unpack(first, "data", stalled(), stop.signal)).rejects.toThrow(VolumeError);
    });

    test("a snapshot has the volumes as the last pass read them, and is listed only after finish", async () => {
      const log = { owner, volume: "log.1" };
      await machine.write(log, { c: "three" });
      const { directory } = await store.createDraft(first);
      let copied = 0;
      const volumes = new Map(Object.entries({ data, log }));
      const copy = await store.copyVolumes(first, volumes, {
        ...control,
        progress: (bytes) => (copied = bytes),
      });
      await copy.pass();
      expect(copied).toBe(11);
      await machine.write(data, { a: "1", b: undefined });
      await copy.lastPass();
      await machine.write(data, { a: "later" });
      await copy.complete();
      await copy.close();
      expect(await store.list()).toEqual([]);

      const snapshot = await store.finish(recordOf(first, ["data", "log"]));
      expect(snapshot.bytes).toBeGreaterThan(0);
      expect(await machine.openSnapshots().list()).toEqual([snapshot]);
      expect(snapshot.emptyVolumes).toBeUndefined();
      expect(await store.directory(first)).toBe(directory);
      expect(machine.readSnapshot(first, "data")).toEqual({ a: "1" });
      expect(machine.readSnapshot(first, "log")).toEqual({ c: "three" });
      expect(await machine.volumes.owners()).toMatchObject([{ volumes: ["data", "log.1"] }]);
    });

    test("the copier installs a draft's directory after a restart, and keeps the volume that it replaces", async () => {
      await takeSnapshot(store);
      await machine.write(data, { a: "later" });
      await store.createDraft(second);
      await store.moveSnapshot(second, first, renamed);
      await machine.copier.receiveDraft("restore", second, new Map([["files", data]]));
      await store.remove(second);
      expect(await machine.read(data)).toEqual({ a: "later", b: "two" });
      await machine.restarted().takeIntoUse("restore", [], 1);
      expect(await machine.read(data)).toEqual({ a: "one", b: "two" });
      expect(await machine.copier.oldCopies()).toMatchObject([data]);
    });

    test("copySnapshot keeps the snapshot, and moveSnapshot removes it", async () => {
      const snapshot = await takeSnapshot(store);
      await store.createDraft(second);
      await store.copySnapshot(second, first, renamed, control);
      await expect(store.moveSnapshot(second, first, new Map([["x", "absent"]]))).rejects.toThrow("absent");
      expect(await store.list()).toEqual([snapshot]);
      await store.moveSnapshot(second, first, new Map([["moved", "data"]]));
      for (const volume of ["files", "moved"])
        expect(machine.readSnapshot(second, volume)).toEqual({ a: "one", b: "two" });
      expect([await store.list(), await store.directory(first)]).toEqual([[], undefined]);
    });

    test("a volume arrives over a stream, and a missing volume fails both ends", async () => {
      await takeSnapshot(store);
      await store.createDraft(second);
      const transfer = async (volume: string): Promise<string[]> => {
        const [near, far] = streamPair();
        const ends = [store.send(first, volume, near), store.receive(second, "files", far, control)];
        return (await Promise.allSettled(ends)).map(({ status }) => status);
      };
      expect(await transfer("absent")).toEqual(["rejected", "rejected"]);
      expect(await transfer("data")).toEqual(["fulfilled", "fulfilled"]);
      expect(machine.readSnapshot(second, "files")).toEqual({ a: "one", b: "two" });
    });

    test("an abort rejects a pass and a transfer", async () => {
      await store.createDraft(first);
      const abort = new AbortController();
      const aborted = { ...control, signal: abort.signal };
      const copy = await store.copyVolumes(first, new Map([["data", data]]), aborted);
      const results = Promise.allSettled([
        copy.pass(),
        store.receive(first, "files", streamPair()[1], aborted),
      ]);
      abort.abort();
      for (const result of await results) expect(result).toMatchObject({ reason: expect.any(VolumeError) });
    });

    test("a snapshot names its volumes without files", async () => {
      await store.createDraft(first);
      await store.addEmpty(first, "data");
      await store.finish(recordOf(first));
      expect(await machine.openSnapshots().list()).toMatchObject([{ emptyVolumes: ["data"] }]);
    });

    test("a draft cannot be copied, or finished without its volumes", async () => {
      for (const id of [first, second]) await store.createDraft(id);
      await expect(store.copySnapshot(second, first, renamed, control)).rejects.toThrow("no such snapshot");
      await expect(store.finish(recordOf(first))).rejects.toThrow("no directory for volume data");
      expect(await store.list()).toEqual([]);
    });

    test("removeLeftovers removes only the drafts of earlier agents", async () => {
      await store.createDraft(first);
      const snapshot = await store.finish(recordOf(first, []));
      await store.createDraft(second);
      await store.removeLeftovers();
      expect(await store.directory(second)).toBeDefined();
      await machine.openSnapshots().removeLeftovers();
      await expect(store.createDraft(first)).rejects.toBeInstanceOf(VolumeError);
      expect([await store.list(), await store.directory(second)]).toEqual([[snapshot], undefined]);
      for (const id of [first, second]) await store.remove(id);
      expect([await store.list(), await store.directory(first)]).toEqual([[], undefined]);
    });

    test("a draft with the marker of a restore is never removed", async () => {
      const { directory } = await store.createDraft(first);
      machine.mark(first);
      await store.remove(first);
      await machine.openSnapshots().removeLeftovers();
      await expect(store.createDraft(first)).rejects.toBeInstanceOf(VolumeError);
      expect(await store.directory(first)).toBe(directory);
    });
  });
}
