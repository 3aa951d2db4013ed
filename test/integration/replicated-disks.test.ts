/** The properties of the real replicated disks that the fake does not model. */
import { once } from "node:events";
import { connect } from "node:net";
import { existsSync, readdirSync, readFileSync, statfsSync, statSync, writeFileSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { expect, spyOn, test } from "bun:test";
import { diskOptions, spanOf } from "../../src/adapters/replicated-disks/qemu/image/image-file.ts";
import { BlockDevice } from "../../src/adapters/replicated-disks/qemu/primary/block-device.ts";
import { StorageDaemon } from "../../src/adapters/replicated-disks/qemu/primary/storage-daemon.ts";
import { QemuDisks } from "../../src/adapters/replicated-disks/qemu/qemu-disks.ts";
import * as programs from "../../src/linux/run-program.ts";
import { storageBytesMax } from "../../src/model/storage/replication.ts";
import { diskPrograms, qemuPair } from "../contract/qemu-disk-machine.ts";
import { id, listener, metadata, rejection, sizeBytes } from "../contract/replicated-disks-suite.ts";
import { isLong } from "../rounds.ts";
import { waitFor } from "../wait-for.ts";
import { canRun } from "./machine-needs.ts";

const { programOutput } = programs;

function shell(directory: string, script: string): Promise<string> {
  return programOutput(["sh", "-ec", `cd "$0"\n${script}`, directory]);
}

async function deviceOf(directory: string): Promise<string> {
  const device = (await programOutput(["findmnt", "-n", "-o", "SOURCE", "--target", directory])).trim();
  expect(device).toStartWith("/dev/loop");
  return device;
}

test("the largest copy's span is a valid file length on ext4", () => {
  expect(spanOf(storageBytesMax)).toBeWithin(storageBytesMax, 2 ** 44);
});

if (canRun("replicated disks", [...diskPrograms, "python3"])) {
  test.each([false, true])(
    "a power cut loses a synced write only if flushes are dropped (%p)",
    async (dropsFlushes) => {
      await using pair = await qemuPair();
      const machines = [pair.a, pair.b];
      for (const one of machines)
        one.disks = new QemuDisks({ root: one.root, isBuffered: true, dropsFlushes });
      await pair.start();
      for (const one of machines) await one.disks.writeMetadata(id, metadata);
      await pair.write("synced");
      for (const one of machines) await one.cyclePower();
      for (const one of machines) {
        await one.disks.mount(id, "second");
        const text = await one.read(await one.disks.directory(id, "data"), "synced");
        expect(text).toBe(dropsFlushes ? undefined : "synced");
      }
    },
  );

  test("a power cut loses no block of a resync once the copy is marked as consistent", async () => {
    await using pair = await qemuPair();
    const { b } = pair;
    b.disks = new QemuDisks({ root: b.root, isBuffered: true });
    await pair.mount();
    await pair.write("early");
    await b.disks.writeMetadata(id, { ...metadata, state: "inconsistent" });
    await pair.compare();
    await b.disks.writeMetadata(id, metadata);
    const before = await b.imageDigest();
    await b.cyclePower();
    expect((await b.disks.list())[0]?.metadata.state).toBe("consistent");
    expect(await b.imageDigest()).toBe(before);
  });

  test("a flush alone waits for the secondary", async () => {
    await using pair = await qemuPair();
    const { b } = pair;
    await pair.start();
    await pair.write("page", "z".repeat(4096));
    await shell(pair.data, "dd if=/dev/zero of=page bs=4096 count=1 oflag=direct conv=notrunc");
    b.pauseServer(true);
    const flush = programOutput(["sync", "--data", join(pair.data, "page")]);
    await pair.untilStalled();
    b.pauseServer(false);
    await flush;
  });

  test("many waiting writes of one copy do not block the creation of another", async () => {
    await using pair = await qemuPair();
    const { a, b } = pair;
    await pair.start();
    await pair.write("large", "z".repeat(2 ** 20));
    await a.settle(pair.data);
    b.pauseServer(true);
    const writes = shell(
      pair.data,
      "for at in $(seq 0 2 40); do dd if=/dev/zero of=large bs=4096 seek=$at count=1 conv=notrunc; done; sync large",
    );
    await pair.untilStalled();
    // By default, FUSE caches attributes for one second.
    const expiryMs = performance.now() + 1_000;
    await waitFor("a default cache has expired", () => performance.now() > expiryMs);
    await a.disks.create("other", metadata, sizeBytes, new Map([["data", a.makePlain({})]]));
    b.pauseServer(false);
    await writes;
  });

  test("blocks that the kernel zeroes are zeros in the image, and stay reserved", async () => {
    await using pair = await qemuPair();
    const { disks, primary, image } = pair.a;
    await disks.create(id, metadata, sizeBytes, new Map());
    await primary.create();
    await new StorageDaemon(primary).start(await diskOptions(image, {}), sizeBytes);
    const range = `--length 1M ${await new BlockDevice(primary).attach()}`;
    // Like ext4, this first tries the request that may unmap the blocks.
    await shell("/", `fallocate --punch-hole ${range} || fallocate --zero-range ${range}`);
    expect(new Set(await Bun.file(image).slice(0, 4096).bytes())).toEqual(new Set([0]));
    expect(statSync(image).blocks * 512).toBeGreaterThanOrEqual(sizeBytes);
  });

  test("status reports a dead socat, an ext4 error and a dead nbdfuse to a new agent", async () => {
    await using pair = await qemuPair();
    const { a } = pair;
    await pair.start();
    await pair.write("early");
    await a.primary.kill("link");
    a.restartAgent();
    expect((await a.disks.status(id))?.link).toBe("broken");
    await a.disks.unlink(id);
    // The next mount must not take the file that is deleted while open for damage. The freeze empties the
    // journal, whose replay would otherwise erase the record of the error.
    const trigger = `/sys/fs/ext4/${basename(await deviceOf(pair.data))}/trigger_fs_error`;
    await shell(
      pair.data,
      `exec 3>orphan; echo text >&3; sync orphan; rm orphan; fsfreeze -f .; fsfreeze -u .; echo test >${trigger}`,
    );
    a.restartAgent();
    const failure = await waitFor("the mount has failed", async () => (await a.disks.status(id))?.failure);
    expect(failure.detail).toContain("ext4");
    expect(await a.disks.unmount(id)).toBe(false);
    await a.disks.mount(id, "second");
    expect(await a.read(pair.data, "early")).toBe("early");
    await a.primary.kill("nbdfuse");
    a.restartAgent();
    expect((await a.disks.status(id))?.failure).toEqual({ source: "other", detail: "nbdfuse has exited" });
  });

  test("a check that reaches its time limit after a finding still refuses the mount", async () => {
    await using pair = await qemuPair();
    const { disks, image } = pair.a;
    await disks.create(id, metadata, sizeBytes, new Map([["data", pair.a.makePlain({ file: "text" })]]));
    await programOutput(["debugfs", "-w", "-R", "clri data/file", image]);
    const { runProgram } = programs;
    using _ = spyOn(programs, "runProgram").mockImplementation(async (argv, options) => ({
      ...(await runProgram(argv, options)),
      ...(options?.timeoutMs === undefined ? {} : { exitCode: 137, isKilled: true }),
    }));
    expect(await rejection(disks.mount(id, "first"))).toContain("e2fsck found errors");
  });

  test("an unmount is not clean while another mount holds the file system, which then cannot write", async () => {
    await using pair = await qemuPair();
    const { a } = pair;
    await pair.start();
    // A container's bind mount has the same effect.
    const holder = a.makePlain({});
    await programOutput(["mount", "--bind", pair.data, holder]);
    await shell(holder, "printf unsynced >unsynced");
    expect(await a.disks.unmount(id)).toBe(false);
    await a.disks.mount(id, "second");
    expect(await a.write(holder, "late", "late")).toBe(false);
    expect(a.readPlain(pair.data)).toEqual({ unsynced: "unsynced" });
  });

  test("an unmount is clean although a mount namespace has inherited the mount", async () => {
    await using pair = await qemuPair();
    await pair.start();
    await using holder = Bun.spawn(["unshare", "--mount", "sh", "-c", "echo; exec cat"], { stdin: "pipe" });
    await holder.stdout.getReader().read();
    await pair.expectEqualAfterUnmount();
  });

  test("a process that has the pid of a dead server is neither taken for the server nor killed", async () => {
    await using pair = await qemuPair();
    const { disks, secondary } = pair.b;
    await using other = Bun.spawn(["cat"], { stdin: "pipe" });
    await disks.create(id, metadata, sizeBytes);
    await disks.serve(id, listener);
    await secondary.kill("server");
    secondary.write("server.stat", secondary.read("server.stat")?.replace(/^\d+/, String(other.pid)));
    expect(await disks.isServing(id)).toBe(false);
    await disks.stopServing(id);
    await other.stdin.end();
    expect(await other.exited).toBe(0);
    expect(readdirSync(secondary.path)).toEqual([]);
  });

  test("create and extract keep owners, modes, attributes, links, special files and holes", async () => {
    await using pair = await qemuPair();
    const { a } = pair;
    const [source, target] = [a.makePlain({ file: "text" }), a.makePlain({})];
    await shell(
      source,
      `mkdir sub; ln file sub/hard; ln -s /missing soft; mkfifo fifo; mknod null c 1 3
      truncate -s 1G sparse; echo end >>sparse; chown -hR 70:71 .; chmod 4750 file; chmod 2710 .
      python3 -c 'import os; [os.setxattr(p, n, b"v") for p in (".", "file") for n in ("user.a", "trusted.b")]'`,
    );
    await a.disks.create(id, metadata, sizeBytes, new Map([["data", source]]));
    expect(statSync(a.image).blocks * 512).toBeGreaterThanOrEqual(sizeBytes);
    await a.disks.extract(id, new Map([["data", target]]));
    const listing = `find . -exec stat -c '%N %A %u:%g %h %s %b %t:%T %y' {} + | sort; cat file; tail -c 4 sparse
      python3 -c 'import os; print([sorted(os.listxattr(p)) for p in (".", "file")])'`;
    expect(await shell(target, listing)).toBe(await shell(source, listing));
  });

  test("data that does not fit is refused with its volume's name, and leaves no copy", async () => {
    await using pair = await qemuPair();
    const { a } = pair;
    const content = new Map([["data", a.makePlain({ large: "z".repeat(sizeBytes) })]]);
    expect(await rejection(a.disks.create(id, metadata, sizeBytes, content))).toContain(
      "volume data does not fit into 16Mi",
    );
    expect(readdirSync(a.root)).toEqual([]);
    await a.disks.create(id, metadata, 2 * sizeBytes, content);
    const small = a.makePlain({});
    await programOutput(["mount", "-t", "tmpfs", "-o", "size=1m", "tmpfs", small]);
    expect(await rejection(a.disks.extract(id, new Map([["data", small]])))).toContain(
      "volume data does not fit",
    );
  });

  test("reservations leave space for the agent, also when they are concurrent", async () => {
    await using pair = await qemuPair();
    const { disks, disk } = pair.a;
    const { bavail, bsize } = statfsSync(disk);
    const half = Math.floor((bavail * bsize) / 2 ** 21 - 1) * 2 ** 20;
    const results = await Promise.allSettled([id, "other"].map((one) => disks.create(one, metadata, half)));
    expect(results.map(({ status }) => status).toSorted()).toEqual(["fulfilled", "rejected"]);
  });

  test("connections without the key neither prevent nor end a link", async () => {
    await using pair = await qemuPair();
    const { a, b } = pair;
    await pair.mount();
    await pair.compare();
    const target = await b.disks.serve(id, listener);
    const sockets = Array.from({ length: 5 }, () => connect(target.port, target.address));
    try {
      await Promise.all(sockets.map((socket) => once(socket, "data")));
      await a.disks.link(id, target);
      await a.disks.resync(id, "first");
    } finally {
      for (const socket of sockets) socket.destroy();
    }
    await pair.write("after");
    await pair.expectEqualAfterUnmount();
  });

  test("writes, unlink and a link over IPv6 work on full disks", async () => {
    await using pair = await qemuPair();
    const { a, b } = pair;
    await pair.start();
    for (const one of [a, b]) await one.fillDisk();
    await a.disks.unlink(id);
    await a.disks.link(id, await b.disks.serve(id, { ...listener, address: "::1" }));
    await a.disks.resync(id, "first");
    await pair.write("large", "z".repeat(2e6));
    await pair.expectEqualAfterUnmount();
  });

  test("an image is opened with O_DIRECT only where the file system supports that", async () => {
    await using pair = await qemuPair();
    const directory = pair.a.makePlain({ image: "" });
    const image = join(directory, "image");
    expect(await diskOptions(image, {})).toContain("cache.direct=on");
    await programOutput(["mount", "-t", "ramfs", "ramfs", directory]);
    writeFileSync(image, "");
    expect(await diskOptions(image, {})).not.toContain("cache.direct");
  });

  test("invalid names, targets and records are refused", async () => {
    await using pair = await qemuPair();
    const { a, b } = pair;
    await Promise.all([a.disks.list(), a.disks.capacity()]);
    expect(existsSync(a.root)).toBe(false);
    await pair.mount();
    await rejection(a.disks.create("../other", metadata, sizeBytes));
    await rejection(a.disks.directory(id, ".."));
    await shell(dirname(pair.data), "ln -s data alias");
    expect(await rejection(a.disks.directory(id, "alias"))).toContain("not a directory");
    const target = await b.disks.serve(id, listener);
    for (const change of [{ address: "127.0.0.1,fork" }, { port: 0 }, { key: "ab" }])
      await rejection(a.disks.link(id, { ...target, ...change }));
    await b.disks.stopServing(id);
    await b.disks.writeMetadata(id, { ...metadata, state: "inconsistent" });
    expect(await rejection(b.disks.mount(id, "first"))).toContain("has not finished");
    const record = join(b.root, id, "copy.json");
    writeFileSync(record, readFileSync(record).subarray(1));
    expect(await rejection(b.disks.list())).toContain("copy.json is damaged");
    expect((await b.disks.check(id))?.kind).toBe("metadata");
    await b.disks.create(id, metadata, sizeBytes);
    expect((await b.disks.list()).map((copy) => copy.id).toSorted()).toEqual([id, `${id}.old-1`]);
  });

  test("a duplicate of a copy's directory, or any other directory, is not listed", async () => {
    await using pair = await qemuPair();
    const { disks, root } = pair.a;
    await disks.create(id, metadata, sizeBytes);
    await shell(root, `mkdir notes ${id}.old-1; cp -a ${id} ${id}.bak; cp -a ${id} ${id}1`);
    expect((await disks.list()).map((copy) => copy.id)).toEqual([id]);
  });

  test("a closed image is marked as modified when another program writes it, and not when it grows", async () => {
    await using pair = await qemuPair();
    const { disks, image } = pair.a;
    await disks.create(id, metadata, sizeBytes);
    await disks.writeMetadata(id, { ...metadata, state: "closed" });
    await disks.reserve(id, 2 * sizeBytes);
    await disks.probe(id);
    expect((await disks.list())[0]?.metadata).toEqual({ ...metadata, state: "closed" });
    await programOutput(["touch", "--date=1 minute", image]);
    expect((await disks.list())[0]?.metadata).toEqual({ ...metadata, isModified: true });
  });

  test.each(["compare", "link"] as const)(
    "a copy whose undo log is deleted after %s has no earlier state",
    async (step) => {
      await using pair = await qemuPair();
      const { disks, image } = pair.b;
      await pair.mount();
      await disks.writeMetadata(id, { ...metadata, state: "inconsistent" });
      await pair[step]();
      await disks.stopServing(id);
      await shell(dirname(image), "rm undo/*");
      await disks.undoResync(id);
      expect((await disks.list())[0]?.metadata.state).toBe("inconsistent");
    },
  );

  test("a damaged undo log refuses the next resync, and the error names the remedy", async () => {
    await using pair = await qemuPair();
    const { disks, image } = pair.b;
    await disks.create(id, metadata, sizeBytes);
    await disks.writeMetadata(id, { ...metadata, state: "inconsistent" });
    await disks.serve(id, listener);
    await disks.stopServing(id);
    await shell(dirname(image), "echo >undo/link.qcow2");
    expect(await rejection(disks.serve(id, listener))).toContain("remove that outdated copy");
    await disks.remove(id);
    expect(await disks.list()).toEqual([]);
  });

  test("a resync on a nearly full disk removes the blocks of an earlier one, and does not keep its own", async () => {
    await using pair = await qemuPair();
    const { a, b } = pair;
    await pair.start();
    const overwrite = async (): Promise<void> => {
      await a.disks.unlink(id);
      await shell(pair.data, "dd if=/dev/urandom of=large bs=1000000 count=8 conv=notrunc,fsync");
    };
    await pair.write("large", "x".repeat(8e6));
    await overwrite();
    await pair.resyncInFull();
    expect((await b.disks.listOverwritten())[0]?.bytes).toBeGreaterThan(8e6);
    await overwrite();
    await shell(b.disk, `fallocate -l ${statfsSync(b.disk).bavail * 4_096 - 28 * 2 ** 20} filler`);
    await pair.resyncInFull();
    expect(await rejection(b.disks.listOverwritten())).toContain("too little free space");
    expect(await b.disks.listOverwritten()).toEqual([]);
  });

  test("an undo log that outgrows its space ends the link, leaves space free, and is still undone", async () => {
    await using pair = await qemuPair();
    const { a, b } = pair;
    await pair.start();
    await pair.write("large", "x".repeat(10e6));
    await a.disks.unlink(id);
    await b.disks.stopServing(id);
    await shell(pair.data, "dd if=/dev/urandom of=large bs=1000000 count=10 conv=notrunc,fsync");
    const before = await b.imageDigest();
    await b.disks.writeMetadata(id, { ...metadata, state: "inconsistent" });
    const freeBytes = (): number => statfsSync(b.disk).bavail * 4_096;
    await shell(b.disk, `fallocate -l ${freeBytes() - 17 * 2 ** 20} filler`);
    await pair.link();
    await rejection(a.disks.resync(id, "first"));
    expect(freeBytes()).toBeGreaterThan(8 * 2 ** 20);
    await a.disks.unlink(id);
    expect(await rejection(pair.link())).toContain("too little free space");
    await b.disks.undoResync(id);
    expect(await b.imageDigest()).toBe(before);
  });

  test("a link to a silent secondary holds no write, and ends with unlink or a timeout", async () => {
    await using pair = await qemuPair();
    const { a, b } = pair;
    await pair.mount();
    const target = await b.disks.serve(id, listener);
    b.pauseServer(true);
    const link = rejection(a.disks.link(id, target));
    await waitFor("QEMU has connected", () => a.primary.read("link.log")?.includes("starting data transfer"));
    await pair.write("alone");
    await a.disks.unlink(id);
    await link;
    if (isLong) expect(await rejection(a.disks.link(id, target))).toContain("did not respond");
    expect((await a.disks.status(id))?.link).toBe("none");
  });
}
