/** Snapshots of real replicated disks, beside other operations and faults. The normal run has only the first test. */
import { readdirSync, readFileSync, statSync } from "node:fs";
import { open } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "bun:test";
import { RunDirectory } from "../../src/adapters/replicated-disks/qemu/run-directory.ts";
import { programOutput } from "../../src/linux/run-program.ts";
import { diskPrograms, QemuMachine, qemuPair } from "../contract/qemu-disk-machine.ts";
import { id, metadata, rejection, sizeBytes, type DiskPair } from "../contract/replicated-disks-suite.ts";
import { snapshotOf } from "../contract/replicated-snapshots-suite.ts";
import { isLong } from "../rounds.ts";
import { waitFor } from "../wait-for.ts";
import { canRun } from "./machine-needs.ts";

const early = "early".repeat(400_000);

async function spareDisk(): Promise<QemuMachine> {
  const machine = new QemuMachine();
  await machine.mountDisk();
  // The adapter creates its directory on first use, which a full disk would fail.
  await machine.disks.status(id);
  return machine;
}

/** Makes all writes to a test machine's own file system hang. */
async function freeze({ disk }: QemuMachine): Promise<AsyncDisposable> {
  await programOutput(["fsfreeze", "--freeze", disk]);
  return { [Symbol.asyncDispose]: async () => void (await programOutput(["fsfreeze", "--unfreeze", disk])) };
}

function readerOf({ root }: QemuMachine): RunDirectory {
  return new RunDirectory(join(root, `.snapshot-${id}`));
}

/** Takes a snapshot whose target hangs until `meanwhile` has finished. Returns whether it has just the file `early`. */
async function heldSnapshot(
  a: QemuMachine,
  meanwhile: (scratch: QemuMachine) => Promise<unknown>,
): Promise<boolean> {
  await using target = await spareDisk();
  await using scratch = await spareDisk();
  const directory = join(target.disk, "data");
  const frozen = await freeze(target);
  const done = a.disks.snapshot(id, new Map([["data", directory]]), {
    scratch: scratch.disk,
    signal: new AbortController().signal,
    progress: () => {},
    captured: () => {},
  });
  const settled = Promise.allSettled([done]);
  try {
    await waitFor("the snapshot is mounted", () => readerOf(a).has("volumes/data"));
    await meanwhile(scratch);
  } finally {
    await frozen[Symbol.asyncDispose]();
    await settled;
  }
  expect(await a.snapshotLeftovers()).toEqual([]);
  await done;
  return Bun.deepEquals(target.readPlain(directory), { early });
}

/** Overwrites the blocks of the file `early` in place. */
async function overwrite({ data }: DiskPair): Promise<void> {
  await programOutput([
    "dd",
    "if=/dev/urandom",
    `of=${data}/early`,
    "bs=1M",
    "count=1",
    "conv=notrunc,fsync",
  ]);
}

async function startedPair(writeThrough = false): Promise<DiskPair<QemuMachine>> {
  const pair = await qemuPair();
  pair.writeThrough = writeThrough;
  await pair.start();
  await pair.write("early", early);
  return pair;
}

const hasPrograms = canRun("snapshots of replicated disks", [...diskPrograms, "fsfreeze"]);

if (hasPrograms)
  test("a snapshot has the earlier content of a file whose first half is overwritten", async () => {
    await using pair = await startedPair();
    expect(await heldSnapshot(pair.a, () => overwrite(pair))).toBe(true);
  });

if (isLong && hasPrograms) {
  test.each([false, true])(
    "a snapshot outlasts an unlink, a resync, a drain and growth (write-through: %p)",
    async (mode) => {
      await using pair = await startedPair(mode);
      const { a, b } = pair;
      const operate = async (): Promise<void> => {
        await a.disks.addCheckpoint(id, "second");
        await a.disks.dropCheckpointsBefore(id, "second");
        await a.disks.unlink(id);
        await overwrite(pair);
        await pair.link();
        await a.disks.resync(id, "second");
        await a.disks.drain(id);
        for (const { disks } of [b, a]) await disks.reserve(id, 2 * sizeBytes);
        await a.disks.grow(id);
        await a.disks.probe(id);
        expect(await a.disks.check(id)).toBeUndefined();
      };
      expect(await heldSnapshot(a, () => pair.whileWriting(operate))).toBe(true);
      expect((await snapshotOf(a))["early"] === (await a.read(pair.data, "early"))).toBe(true);
      await pair.expectEqualAfterUnmount();
    },
  );

  test("snapshots that start, end and are cancelled during resyncs leave equal copies", async () => {
    await using pair = await startedPair();
    const { a } = pair;
    const done = new AbortController();
    const relink = async (): Promise<void> => {
      for (let round = 0; !done.signal.aborted; round++) {
        await a.disks.addCheckpoint(id, `round-${round}`);
        await a.disks.unlink(id);
        await pair.write("other", String(round % 10).repeat(3_000_000));
        await pair.link();
        await a.disks.resync(id, `round-${round}`);
      }
    };
    const take = async (): Promise<void> => {
      for (let round = 0; round < 20; round++) {
        expect((await snapshotOf(a))["early"] === early).toBe(true);
        await Promise.allSettled([snapshotOf(a, undefined, { signal: AbortSignal.timeout(round * 40) })]);
      }
    };
    await pair.whileWriting(() => Promise.all([relink(), take().finally(() => done.abort())]));
    expect(await a.snapshotLeftovers()).toEqual([]);
    await pair.expectEqualAfterUnmount();
  });

  test.each(["fillDisk", "failDisk"] as const)(
    "%s on the scratch disk fails only the snapshot",
    async (fault) => {
      await using pair = await startedPair();
      const held = heldSnapshot(pair.a, (scratch) => scratch[fault]().then(() => overwrite(pair)));
      expect(await rejection(held)).toContain("full, too slow or failing");
      await pair.expectEqualAfterUnmount();
    },
  );

  test.each(["relay", "daemon", "nbdfuse"])(
    "the death of the snapshot's %s fails only the snapshot",
    async (name) => {
      await using pair = await startedPair();
      await rejection(
        heldSnapshot(pair.a, () =>
          readerOf(pair.a)
            .kill(name)
            .then(() => overwrite(pair)),
        ),
      );
      await pair.expectEqualAfterUnmount();
    },
  );

  test("writes, a resync and an unmount complete while the scratch disk hangs", async () => {
    await using pair = await startedPair();
    const { a } = pair;
    const held = heldSnapshot(a, async (scratch) => {
      await using _ = await freeze(scratch);
      await overwrite(pair);
      await a.disks.probe(id);
      await a.disks.unlink(id);
      await pair.link();
      await a.disks.resync(id, "first");
      await pair.expectEqualAfterUnmount();
      await a.disks.mount(id, "second");
    });
    expect(await rejection(held)).toContain("within 1.5 seconds");
    expect((await snapshotOf(a))["early"] === (await a.read(pair.data, "early"))).toBe(true);
  });

  test("a scratch disk that responds after the timeout fails only the snapshot", async () => {
    await using pair = await startedPair();
    const held = heldSnapshot(pair.a, async (scratch) => {
      await using _ = await freeze(scratch);
      await overwrite(pair);
    });
    expect(await rejection(held)).toContain("too slow");
    await pair.expectEqualAfterUnmount();
  });

  test("an agent that stops during a snapshot leaves nothing of it", async () => {
    await using pair = await startedPair();
    const { a } = pair;
    const stop = async (): Promise<void> => {
      await a.disks.close();
      expect(await a.snapshotLeftovers()).toEqual([]);
    };
    expect(await rejection(snapshotOf(a, stop))).toContain("stopping");
  });

  test("a snapshot waits for a silent link, and does not hold up its end", async () => {
    await using pair = await startedPair();
    const { a, b } = pair;
    b.pauseServer(true);
    const files = snapshotOf(a);
    await pair.untilStalled();
    await a.disks.probe(id);
    await a.disks.unlink(id);
    expect((await files)["early"] === early).toBe(true);
  });

  test("an abort and a removal of the copy do not wait for a hung snapshot", async () => {
    await using pair = await startedPair();
    const { a } = pair;
    const held = heldSnapshot(a, async () => {
      await a.disks.abort(id);
      await a.disks.unmount(id);
      await a.disks.remove(id);
    });
    expect(await rejection(held)).toContain("aborted");
  });

  test("a snapshot has unsynced writes and file attributes, and reads no deleted data", async () => {
    await using a = await spareDisk();
    await a.disks.create(id, metadata, 8 * sizeBytes, new Map());
    await a.disks.mount(id, "first");
    const data = await a.disks.directory(id, "data");
    const shell = (script: string): Promise<string> =>
      programOutput(["sh", "-ec", `cd "$0"; ${script}`, data]);
    await shell("head -c 80M /dev/urandom >deleted; echo old >file; sync -f .; rm deleted");
    await using _orphan = await open(join(data, "orphan"), "w");
    await shell(
      "rm orphan; ln file hard; truncate -s 1G sparse; chown 7:8 .; chmod 2750 .; echo new 1<>file",
    );
    const target = join(a.disk, "target");
    let copiedBytes = 0;
    await a.disks.snapshot(id, new Map([["data", target]]), {
      scratch: a.makePlain({}),
      signal: new AbortController().signal,
      progress: (bytes) => (copiedBytes = bytes),
      captured: () => {},
    });
    expect(readdirSync(target).toSorted()).toEqual(["file", "hard", "sparse"]);
    expect(readFileSync(join(target, "file"), "utf8")).toBe("new\n");
    expect(statSync(target)).toMatchObject({ uid: 7, gid: 8, mode: 0o42_750 });
    expect([statSync(join(target, "hard")).nlink, statSync(join(target, "sparse")).blocks]).toEqual([2, 0]);
    expect(Math.max(copiedBytes, await a.disks.dataBytes(id))).toBeLessThan(2 ** 20);
  });
}
