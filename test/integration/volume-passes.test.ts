/**
 * Tests of the copier's child processes on real filesystems. After the last pass the copy must equal the
 * volume, whatever happened before.
 */
import { describe, expect, test } from "bun:test";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createRng } from "../../src/core/rng.ts";
import { runProgram } from "../../src/linux/run-program.ts";
import { FileSyscalls } from "../../src/linux/file-syscalls.ts";
import { DirectWriters } from "../../src/adapters/volumes/passes/direct-writers.ts";
import { TreeSender } from "../../src/adapters/volumes/passes/tree-sender.ts";
import { jsonLine } from "../../src/adapters/volumes/json-lines.ts";
import { localMachine, type LocalMachine } from "../contract/local-copier-machine.ts";
import { streamPair } from "../contract/stream-pair.ts";
import { connect } from "../contract/volume-copier-suite.ts";
import { isLong, rounds, seeds } from "../rounds.ts";
import { canRun } from "./machine-needs.ts";
import { bytes, calls, change, linesOf, tree, within } from "./random-trees.ts";

const data = {
  move: "m",
  owner: { deployment: "1".repeat(32), namespace: "shop", name: "db" },
  volume: "data",
};
const mebibyte = 1024 * 1024;
// The copier trusts a timestamp only once it is a second old.
const settle = (): Promise<void> => Bun.sleep(1_050);

async function run(...words: string[]): Promise<string> {
  const { exitCode, stdout, stderr } = await runProgram(words);
  expect(exitCode, stderr).toBe(0);
  return stdout;
}

/** Sets up two machines and a volume move between them. */
async function moving(target: LocalMachine = localMachine()) {
  const source = localMachine();
  await source.write(data, {});
  const { sender, received } = connect(source.copier, target.copier, data);
  const [from, to] = [source.pathOf(data), target.pathOf(data)];
  return {
    from,
    to,
    target,
    received,
    pass: () => sender.pass({ isLast: false }),
    finish: async () => {
      const counts = await sender.pass({ isLast: true });
      await target.copier.takeIntoUse(data.move, [], 0);
      return counts;
    },
    [Symbol.asyncDispose]: async () => {
      sender.close();
      await received;
      await Promise.all([source.dispose(), target.dispose()]);
    },
  };
}

describe.skipIf(!canRun("volume copy passes", ["unshare"]))("passes", () => {
  test.concurrent.each(seeds(3, 60))(
    "the copy matches after random changes between and during passes, seed %i",
    async (seed) => {
      await using move = await moving();
      const rng = createRng(seed);
      for (let round = 0; round < 8; round += 1) {
        for (let count = 0; count < 25; count += 1) change(move.from, rng);
        if (round === 6) await settle();
        const passed = move.pass().then(() => true);
        if (round % 2 === 1)
          for (let count = 0; count < 15 && !(await Promise.race([passed, Bun.sleep(0)])); count += 1)
            change(move.from, rng);
        await passed;
      }
      for (let count = 0; count < 10; count += 1) change(move.from, rng);
      await move.finish();
      expect(linesOf(move.to)).toEqual(linesOf(move.from));
    },
  );

  test("a symlink keeps its own attributes when a directory replaces it during the pass", () => {
    const root = fs.mkdtempSync(join(tmpdir(), "muster-pass-"));
    const mark = (fd: number, name: string) => tree.setAttribute(fd, "b", { name, value: bytes("1") });
    const changing = new FileSyscalls();
    const records: { op: string; name?: string }[] = [];
    const out = { put: (record: { op: string }) => records.push(record), flush: () => {} };
    try {
      fs.symlinkSync("/nowhere", join(root, "b"));
      within(root, (fd) => {
        mark(fd, "trusted.link");
        changing.readLink = (handle) => {
          fs.unlinkSync(join(root, "b"));
          fs.mkdirSync(join(root, "b"));
          mark(fd, "user.directory");
          return tree.readLink(handle);
        };
        new TreeSender({
          tree: changing,
          calls,
          directWriters: new DirectWriters(tree),
          out: out as never,
        }).pass(fd, false);
      });
      expect(records.filter(({ name }) => name === "b")).toMatchObject([
        { op: "symlink" },
        { op: "traits", traits: { attributes: [["trusted.link", "1"]] } },
      ]);
    } finally {
      fs.rmSync(root, { recursive: true });
    }
  });

  test.concurrent("unchanged files are not reread, and a write through mmap is detected", async () => {
    await using move = await moving();
    for (const name of ["still", "mapped"])
      fs.writeFileSync(join(move.from, name), Buffer.alloc(mebibyte, name));
    const map = Bun.mmap(join(move.from, "mapped"));
    map[0] = 1;
    await settle();
    expect((await move.pass()).readBytes).toBe(2 * mebibyte);
    // The page is already dirty, so the kernel would not update the mtime on its own.
    map[1] = 2;
    const { readBytes, sentBytes } = await move.finish();
    expect(linesOf(move.to)).toEqual(linesOf(move.from));
    expect(sentBytes).toBeLessThan(17_000);
    // On tmpfs, mmap writes cannot be detected, so everything is reread.
    expect(readBytes).toBe(fs.statfsSync(move.from).type === 0x01021994 ? 2 * mebibyte : mebibyte);
  });

  // On tmpfs, every pass reads all files.
  test.concurrent.if(fs.statfsSync(tmpdir()).type !== 0x01021994)(
    "a recently changed file is reread while a direct write to it can be in flight",
    async () => {
      await using move = await moving();
      for (const name of ["read", "written"])
        fs.writeFileSync(join(move.from, name), Buffer.alloc(mebibyte, name));
      const { O_DIRECT, O_RDWR } = fs.constants;
      await using _reader = await fs.promises.open(join(move.from, "read"), O_DIRECT);
      await using _writer = await fs.promises.open(join(move.from, "written"), O_DIRECT | O_RDWR);
      await settle();
      await move.pass();
      expect((await move.finish()).readBytes).toBe(mebibyte);
    },
  );

  test.concurrent("sparse files stay sparse, and a tree may be deeper than PATH_MAX", async () => {
    await using move = await moving();
    const fd = fs.openSync(join(move.from, "sparse"), "w");
    for (const at of [0, 2 ** 39]) fs.writeSync(fd, Buffer.alloc(mebibyte, 1), 0, mebibyte, at);
    await run("mkdir", "-p", join(move.from, ...Array.from({ length: 30 }, () => "d".repeat(200))));
    expect((await move.pass()).readBytes).toBe(2 * mebibyte);
    calls.punchHole(fd, 0, mebibyte);
    fs.closeSync(fd);
    expect(await move.finish()).toMatchObject({ files: 31, bytes: 2 ** 39 + mebibyte });
    expect(fs.statSync(join(move.to, "sparse")).blocks * 512).toBeLessThan(1.5 * mebibyte);
  });

  test.concurrent("the sender does not follow symlinks", async () => {
    await using move = await moving();
    fs.writeFileSync(join(move.from, "../outside"), "the machine's");
    fs.symlinkSync("..", join(move.from, "up"));
    expect(await move.finish()).toMatchObject({ files: 1, readBytes: 0 });
  });

  test.concurrent(
    "the receiver rejects path traversal, writes through symlinks, and a copy that differs",
    async () => {
      const target = localMachine();
      const frame = (record: object): Buffer => {
        const text = jsonLine(record);
        const lengths = Buffer.alloc(8);
        lengths.writeUInt32BE(text.length);
        return Buffer.concat([lengths, text]);
      };
      const link = { op: "symlink", name: "up", target: "../.." };
      const refusals: readonly (readonly [string, ...object[]])[] = [
        ["Invalid format", { op: "open", name: "../outside" }],
        ["cannot leave the volume's root", { op: "leave" }],
        ["ENOTDIR", link, { op: "enter", name: "up" }],
        ["not a regular file", link, { op: "open", name: "up" }],
        ["the copy has 1 files", link, { op: "end", isLast: true, files: 2, bytes: 0 }],
      ];
      for (const [reason, ...records] of refusals) {
        const [near, far] = streamPair();
        await near.write(Buffer.concat(records.map(frame)));
        expect(await target.copier.receive(data, far).catch(String)).toContain(reason);
      }
      expect(await target.copier.incoming()).toEqual([]);
      await target.dispose();
    },
  );

  test.concurrent("a full disk on the target is reported, and the space is freed", async () => {
    // The disk is mounted in one process's mount namespace, and accessed through /proc/PID/root.
    const top = fs.mkdtempSync(join(tmpdir(), "muster-small-disk-"));
    const script = 'mount -t tmpfs -o size=1m tmpfs "$0" && echo && read -r end';
    const holder = Bun.spawn(["unshare", "--mount", "sh", "-c", script, top], { stdin: "pipe" });
    try {
      await holder.stdout.getReader().read();
      const disk = `/proc/${holder.pid}/root${top}`;
      await using move = await moving(localMachine(fs.mkdtempSync(`${disk}/`)));
      fs.writeFileSync(join(move.from, "large"), Buffer.alloc(8 * mebibyte, 1));
      expect(await move.pass().catch(String)).toContain('on the target node: "/large": the disk is full');
      expect(await move.received).toBe(false);
      await move.target.copier.removeLeftovers();
      expect(await move.target.copier.freeBytes()).toBeGreaterThan(0.9 * mebibyte);
    } finally {
      await holder.stdin.end();
      fs.rmdirSync(top);
    }
  });

  test.skipIf(!isLong)("many small files are copied without being reread", async () => {
    await using move = await moving();
    const count = rounds(0, 100_000);
    for (let at = 0; at < count; at += 1) {
      const directory = join(move.from, String(Math.floor(at / 1_000)));
      if (at % 1_000 === 0) fs.mkdirSync(directory);
      fs.writeFileSync(join(directory, String(at)), String(at));
    }
    await settle();
    await move.pass();
    expect(await move.finish()).toMatchObject({ files: count + count / 1_000, readBytes: 0 });
  });
});
