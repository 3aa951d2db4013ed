/** Tests `syncFileSystem` of the real replicated disks, with files that their writer never syncs. */
import { expect, test } from "bun:test";
import { join } from "node:path";
import { releaseWaitMs } from "../../src/adapters/replicated-disks/qemu/tools.ts";
import { programOutput } from "../../src/linux/run-program.ts";
import { diskPrograms, qemuPair } from "../contract/qemu-disk-machine.ts";
import { id, rejection, type DiskPair } from "../contract/replicated-disks-suite.ts";
import { waitFor } from "../wait-for.ts";
import { canRun } from "./machine-needs.ts";

/** Starts a pair, and leaves it with nothing to sync. */
async function startIdle(pair: DiskPair): Promise<void> {
  await pair.start();
  await pair.write("old");
  await pair.a.settle(pair.data);
  await pair.a.disks.syncFileSystem(id);
}

async function writeUnsynced(pair: DiskPair, name: string): Promise<void> {
  await programOutput(["dd", `of=${join(pair.data, name)}`, "conv=notrunc"], { input: "unsynced" });
}

async function readAfterFailover({ a, b }: DiskPair, name: string): Promise<string | undefined> {
  await a.disks.abort(id);
  await b.disks.stopServing(id);
  await b.disks.mount(id, "second");
  return b.read(await b.disks.directory(id, "data"), name);
}

async function syncProcesses(): Promise<string[]> {
  return (await programOutput(["pgrep", "--parent", String(process.pid), "--exact", "sync"]))
    .trim()
    .split("\n");
}

if (canRun("syncs of replicated disks", diskPrograms)) {
  test("a sync sends a new file to the secondary", async () => {
    await using pair = await qemuPair();
    await startIdle(pair);
    await writeUnsynced(pair, "new");
    await pair.a.disks.syncFileSystem(id);
    expect(await readAfterFailover(pair, "new")).toBe("unsynced");
  });

  test("a sync sends an overwrite to the secondary, once the journal has committed", async () => {
    await using pair = await qemuPair();
    await startIdle(pair);
    await writeUnsynced(pair, "old");
    await pair.write("commit");
    await pair.a.disks.syncFileSystem(id);
    expect(await readAfterFailover(pair, "old")).toBe("unsynced");
  });

  test("an unmount is clean although a slow sync keeps the file system open", async () => {
    await using pair = await qemuPair();
    await startIdle(pair);
    await writeUnsynced(pair, "new");
    pair.b.pauseServer(true);
    // The sync rejects if the unmount has begun when it ends.
    const sync = Promise.allSettled([pair.a.disks.syncFileSystem(id)]);
    await pair.untilStalled();
    const [pid] = await syncProcesses();
    process.kill(Number(pid), "SIGSTOP");
    const unmount = pair.a.disks.unmount(id);
    pair.b.pauseServer(false);
    await waitFor("the unmount has ended its own sync", () => !pair.a.primary.has("mounted"));
    // The sync outlasts the time that an unmount gives other users of the file system.
    await Promise.race([unmount, Bun.sleep(releaseWaitMs + 1_000)]);
    process.kill(Number(pid), "SIGCONT");
    expect(await unmount).toBe(true);
    await sync;
  });

  test("syncs of a hung mount share one process, and an abort ends them", async () => {
    await using pair = await qemuPair();
    await startIdle(pair);
    await writeUnsynced(pair, "new");
    pair.b.pauseServer(true);
    const syncs = [1, 2, 3].map(() => rejection(pair.a.disks.syncFileSystem(id)));
    await pair.untilStalled();
    expect(await syncProcesses()).toHaveLength(1);
    await pair.a.disks.abort(id);
    await Promise.all(syncs);
  });
}
