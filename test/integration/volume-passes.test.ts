/**
 * Tests of the copier's child processes on real filesystems. After the last pass the copy must equal the
 * volume, whatever happened before.
 */
import { describe, expect, test } from "bun:test";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createRng, type Rng } from "../../src/core/rng.ts";
import { runProgram } from "../../src/linux/run-program.ts";
import { nodeTypes, FileSyscalls } from "../../src/linux/file-syscalls.ts";
import { FileCalls } from "../../src/adapters/volumes/passes/file-calls.ts";
import { TreeSender } from "../../src/adapters/volumes/passes/tree-sender.ts";
import { jsonLine } from "../../src/adapters/volumes/json-lines.ts";
import { localMachine, type LocalMachine } from "../contract/local-copier-machine.ts";
import { streamPair } from "../contract/stream-pair.ts";
import { connect } from "../contract/volume-copier-suite.ts";
import { isLong, rounds, seeds } from "../rounds.ts";
import { canRun } from "./machine-needs.ts";

const data = {
  move: "m",
  owner: { deployment: "1".repeat(32), namespace: "shop", name: "db" },
  volume: "data",
};
const mebibyte = 1024 * 1024;
// The copier trusts a timestamp only once it is a second old.
const settle = (): Promise<void> => Bun.sleep(1_050);
const bytes = (path: string): Buffer => Buffer.from(path, "latin1");
const tree = new FileSyscalls();
const calls = new FileCalls("/");
const workingDirectory = process.cwd();

function within<T>(directory: string, use: (fd: number) => T): T {
  const fd = fs.openSync(bytes(directory), "r");
  try {
    return use(fd);
  } finally {
    fs.closeSync(fd);
    process.chdir(workingDirectory);
  }
}

/** Returns all paths as byte strings, root first, without following symlinks. */
function pathsIn(root: string): string[] {
  if (!fs.lstatSync(bytes(root)).isDirectory()) return [root];
  const names = fs.readdirSync(bytes(root), "buffer").map((name) => name.toString("latin1"));
  return [root, ...names.toSorted().flatMap((name) => pathsIn(`${root}/${name}`))];
}

/** Returns one line per path, with everything that must match. */
function linesOf(root: string): string[] {
  const firstNames = new Map<bigint, string>();
  return pathsIn(root).map((path) => {
    const status = fs.lstatSync(bytes(path), { bigint: true });
    const { ino, mode, uid, gid, mtimeNs, rdev, nlink } = status;
    const name = `.${path.slice(root.length)}`;
    firstNames.set(ino, firstNames.get(ino) ?? name);
    const content = status.isFile()
      ? `${status.size} ${Bun.hash(fs.readFileSync(bytes(path)))}`
      : status.isSymbolicLink() && fs.readlinkSync(bytes(path), "latin1");
    const attributes = within(root, (fd) => calls.attributesOf(fd, name))
      .map(String)
      .toSorted();
    return [
      name,
      firstNames.get(ino),
      nlink,
      mode.toString(8),
      uid,
      gid,
      mtimeNs,
      rdev,
      content,
      attributes,
    ].join(" ");
  });
}

/** An ACL in the kernel's format that gives UID 7 all permissions. */
const accessList = Buffer.from(
  "0200000001000700ffffffff020007000700000004000500ffffffff10000700ffffffff20000500ffffffff",
  "hex",
);

/** Makes one random change. There are few names, so that they get reused for other file types. */
function change(root: string, rng: Rng): void {
  const below = (count: number): number => Math.floor(rng.next() * count);
  const pick = <T>(items: readonly T[], none: T): T => items[below(items.length)] ?? none;
  const paths = pathsIn(root);
  const directory = pick(
    paths.filter((path) => fs.lstatSync(bytes(path)).isDirectory()),
    root,
  );
  const name = pick(["a", "b", "c", "\xff\xfe", 'new\n"line', "n".repeat(255)], "a");
  const place = bytes(`${directory}/${name}`);
  const any = bytes(pick(paths.slice(1), `${root}/a`));
  const file = bytes(
    pick(
      paths.filter((path) => fs.lstatSync(bytes(path)).isFile()),
      `${root}/file`,
    ),
  );
  const size = (): number => pick([0, 16_384, 32_768, below(100), below(200_000), below(6 * mebibyte)], 0);
  const noise = (length: number): Buffer => Buffer.alloc(length, String(rng.next()));
  const clear = (path: Buffer): void => {
    if (fs.lstatSync(path, { throwIfNoEntry: false }) === undefined) return;
    for (const one of pathsIn(path.toString("latin1")).map(bytes).toReversed())
      (fs.lstatSync(one).isDirectory() ? fs.rmdirSync : fs.unlinkSync)(one);
  };
  const inFile = (use: (fd: number) => void): void => {
    const fd = fs.openSync(file, fs.constants.O_RDWR | fs.constants.O_CREAT);
    use(fd);
    fs.closeSync(fd);
  };
  const anew = (make: () => void) => () => {
    clear(place);
    make();
  };
  const { fifo, socket, characterDevice } = nodeTypes;
  const setAttribute = (path: Buffer, key: string, value: Buffer): void =>
    within(root, (fd) => tree.setAttribute(fd, path.toString("latin1"), { name: key, value }));
  const changes = [
    anew(() => fs.writeFileSync(place, noise(size() % 300_000))),
    anew(() => fs.writeFileSync(place, noise(size() % 300_000))),
    anew(() => fs.mkdirSync(place)),
    anew(() => fs.symlinkSync(bytes(pick(["/nowhere", "../gone", "\xff"], "")), place)),
    anew(() =>
      within(directory, (fd) =>
        tree.makeNode(fd, name, { type: pick([fifo, socket, characterDevice], fifo), major: 1, minor: 3 }),
      ),
    ),
    anew(() => within(directory, (fd) => tree.link(fd, any.toString("latin1"), { directory: fd, name }))),
    anew(() => fs.linkSync(file, place)),
    () => clear(any),
    () => fs.renameSync(any, place),
    () => inFile((fd) => fs.writeSync(fd, noise(below(40_000) + 1), 0, undefined, size())),
    () => inFile((fd) => fs.ftruncateSync(fd, size())),
    () => inFile((fd) => calls.punchHole(fd, size() % 100_000, size() + 1)),
    () =>
      inFile((fd) => {
        const { atime, mtime } = fs.fstatSync(fd);
        fs.writeSync(fd, noise(20), 0, 20, 0);
        fs.futimesSync(fd, atime, mtime);
      }),
    () => fs.chmodSync(pick([file, bytes(directory)], file), below(0o10000)),
    () => fs.lchownSync(any, below(200_000), below(200_000)),
    () =>
      within(root, (fd) =>
        tree.setTimes(fd, any.toString("latin1"), BigInt(below(2e9) - 1e8) * 1_000_000_007n),
      ),
    () =>
      setAttribute(
        pick([file, bytes(directory)], file),
        pick(["user.a", "trusted.\xff"], ""),
        noise(below(40)),
      ),
    () => within(root, (fd) => calls.removeAttribute(fd, file.toString("latin1"), "user.a")),
    () => setAttribute(bytes(directory), "system.posix_acl_default", accessList),
  ];
  try {
    pick(changes, () => {})();
  } catch (error) {
    // Not every change is valid for the current tree.
    if (!/ENOENT|EISDIR|ENOTDIR|ENOTEMPTY|EINVAL|EPERM|ENODATA/.test(String(error))) throw error;
  }
}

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
        new TreeSender({ tree: changing, calls, out: out as never }).pass(fd, false);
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
