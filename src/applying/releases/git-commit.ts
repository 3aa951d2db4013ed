/**
 * Reads the commit of a Git working tree from its files. Running `git` would execute commands from the
 * repository's configuration, and `apply` often runs as root in another user's repository.
 */
import {
  closeSync,
  constants,
  existsSync,
  fstatSync,
  lstatSync,
  openSync,
  readFileSync,
  realpathSync,
} from "node:fs";
import { dirname, join, resolve } from "node:path";
import type { GitCommit } from "../../model/deployment/release.ts";

const fileBytesMax = 64 * 1024 * 1024;

/** Returns undefined outside a repository, and for a repository that cannot be read. */
export function gitCommitOf(path: string): GitCommit | undefined {
  const link = join(path, ".git");
  if (!existsSync(link)) return dirname(path) === path ? undefined : gitCommitOf(dirname(path));
  const text = (...parts: string[]): string =>
    readRegularFile(join(...parts))
      ?.toString()
      .trim() ?? "";
  const own = resolve(path, /^gitdir: (.+)$/.exec(text(link))?.[1] ?? link);
  const common = resolve(own, text(own, "commondir"));
  const head = text(own, "HEAD");
  const ref = /^ref: (refs\/(?!.*\.\.).+)$/.exec(head)?.[1];
  const packed = (): string =>
    text(common, "packed-refs")
      .split("\n")
      .find((line) => line.endsWith(` ${ref}`)) ?? "";
  const [id = ""] = (ref === undefined ? head : text(common, ref) || packed()).split(" ");
  if (!/^[\da-f]{40}$/.test(id)) return undefined;
  try {
    return { id, isDirty: differsFromIndex(path, readRegularFile(join(own, "index"))) };
  } catch {
    return { id };
  }
}

/** Follows no symlink, because the owner of the repository could point one at a file that only root may read. */
function readRegularFile(path: string): Buffer | undefined {
  try {
    const stat = lstatSync(path);
    if (!stat.isFile() || stat.size > fileBytesMax || realpathSync(path) !== path) return undefined;
    const file = openSync(path, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK);
    try {
      return fstatSync(file).ino === stat.ino ? readFileSync(file) : undefined;
    } finally {
      closeSync(file);
    }
  } catch {
    return undefined;
  }
}

/** Reads versions 2 and 3 of gitformat-index(5). Returns undefined for others, and throws for a truncated index. */
function differsFromIndex(root: string, index: Buffer | undefined): boolean | undefined {
  if (index === undefined || index.readUInt32BE(4) > 3) return undefined;
  let at = 12;
  for (let left = index.readUInt32BE(8); left > 0; left--) {
    const entry = index.subarray(at);
    const isExtended = (entry.readUInt16BE(60) & 0x4000) !== 0;
    const end = entry.indexOf(0, isExtended ? 64 : 62);
    const path = join(root, entry.toString("utf8", isExtended ? 64 : 62, end));
    if (!path.startsWith(`${root}/`)) return undefined;
    at += (end + 8) & ~7;
    // Skip symlinks, submodules, and the files outside a sparse checkout.
    if (isExtended || (entry.readUInt32BE(24) & constants.S_IFMT) !== constants.S_IFREG) continue;
    const stat = lstatSync(path, { bigint: true, throwIfNoEntry: false });
    if (stat?.mtimeNs === BigInt(entry.readUInt32BE(8)) * 10n ** 9n + BigInt(entry.readUInt32BE(12)))
      continue;
    const content = readRegularFile(path);
    const id =
      content && new Bun.CryptoHasher("sha1").update(`blob ${content.length}\0`).update(content).digest();
    if (id?.equals(entry.subarray(40, 60)) !== true) return true;
  }
  // Staging a change invalidates the root of the cached tree.
  return /^TREE.{5}-1 /s.test(index.toString("latin1", at, at + 12));
}
