/** Changes directory trees at random, and compares them. */
import * as fs from "node:fs";
import { FileCalls } from "../../src/adapters/volumes/passes/file-calls.ts";
import type { Rng } from "../../src/core/rng.ts";
import { nodeTypes, FileSyscalls } from "../../src/linux/file-syscalls.ts";

const mebibyte = 1024 * 1024;
export const bytes = (path: string): Buffer => Buffer.from(path, "latin1");
export const tree = new FileSyscalls();
export const calls = new FileCalls("/");
const workingDirectory = process.cwd();

export function within<T>(directory: string, use: (fd: number) => T): T {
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
export function linesOf(root: string): string[] {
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
export function change(root: string, rng: Rng): void {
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
    if (!/ENOENT|EISDIR|ENOTDIR|ENOTEMPTY|EEXIST|EINVAL|EPERM|ENODATA/.test(String(error))) throw error;
  }
}
