/** The contract of `ReplicatedDisks.snapshot`. */
import { describe, expect, test } from "bun:test";
import {
  DamagedFileSystemError,
  SnapshotInterruptedError,
  type SnapshotControl,
} from "../../src/ports/replicated-disks.ts";
import {
  type DiskMachine,
  type DiskPair,
  type Files,
  id,
  metadata,
  rejection,
  sizeBytes,
} from "./replicated-disks-suite.ts";

/** Takes a snapshot of the volume `data`, and returns its files. `meanwhile` starts once the state is captured. */
export async function snapshotOf(
  machine: DiskMachine,
  meanwhile: () => unknown = () => {},
  control: Partial<SnapshotControl> = {},
): Promise<Files> {
  const draft = machine.makePlain({});
  const into = new Map(["data", "unused"].map((volume) => [volume, `${draft}/${volume}`]));
  let action: unknown;
  await machine.disks
    .snapshot(id, into, {
      scratch: machine.makePlain({}),
      signal: new AbortController().signal,
      progress: () => {},
      captured: () => (action = meanwhile()),
      ...control,
    })
    .finally(() => action);
  expect(machine.readPlain(`${draft}/unused`)).toEqual({});
  return machine.readPlain(`${draft}/data`);
}

export function runDiskSnapshotsSuite(name: string, setup: () => Promise<DiskPair>): void {
  const errorOf = (call: Promise<unknown>): Promise<unknown> => call.catch((error: unknown) => error);

  describe(`replicated snapshots contract: ${name}`, () => {
    test("a snapshot of a mount has no later write, and a checkpoint still records each write", async () => {
      await using pair = await setup();
      const { a } = pair;
      await pair.mount();
      await pair.compare();
      const early = "early".repeat(20_000);
      await pair.write("early", early);
      let copiedBytes = 0;
      const meanwhile = async (): Promise<void> => {
        expect(await rejection(snapshotOf(a))).toContain("in progress");
        await pair.write("early", "changed");
        await pair.write("late");
      };
      expect(await a.disks.dataBytes(id)).toBeWithin(early.length, sizeBytes / 16);
      expect(await snapshotOf(a, meanwhile, { progress: (bytes) => (copiedBytes = bytes) })).toEqual({
        early,
      });
      expect(copiedBytes).toBeWithin(early.length, sizeBytes / 16);
      await pair.link();
      await a.disks.resync(id, "first");
      await pair.expectEqualAfterUnmount();
    });

    test("a cancellation or an unmount fails a snapshot, and the unmount is clean", async () => {
      await using pair = await setup();
      const { a, b } = pair;
      await pair.start();
      expect(await rejection(snapshotOf(b))).toContain("in use");
      const cancel = new AbortController();
      await rejection(snapshotOf(a, () => cancel.abort(), { signal: cancel.signal }));
      expect(await errorOf(snapshotOf(a, () => pair.expectEqualAfterUnmount()))).toBeInstanceOf(
        SnapshotInterruptedError,
      );
    });

    test("a snapshot leaves an idle copy unchanged after a crash, and fails when a mount needs the copy", async () => {
      await using pair = await setup();
      const { a } = pair;
      await pair.mount();
      await pair.write("early");
      await a.disks.abort(id);
      await a.disks.unmount(id);
      const before = [await a.imageDigest(), await a.disks.list()];
      expect(await snapshotOf(a)).toEqual({ early: "early" });
      expect([await a.imageDigest(), await a.disks.list()]).toEqual(before);
      expect(await errorOf(snapshotOf(a, () => a.disks.mount(id, "second")))).toBeInstanceOf(
        SnapshotInterruptedError,
      );
      expect(await a.read(pair.data, "early")).toBe("early");
    });

    test("a damaged or inconsistent copy gives no snapshot", async () => {
      await using pair = await setup();
      const { a } = pair;
      await a.disks.create(id, metadata, sizeBytes, new Map([["data", a.makePlain({ early: "early" })]]));
      expect(await a.disks.dataBytes(id)).toBeWithin(1, sizeBytes / 16);
      await a.damage("inode");
      expect(await errorOf(snapshotOf(a))).toBeInstanceOf(DamagedFileSystemError);
      await a.disks.writeMetadata(id, { ...metadata, state: "inconsistent" });
      expect(await rejection(snapshotOf(a))).toContain("resync");
    });
  });
}
