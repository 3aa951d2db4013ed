/**
 * Writes a directory in the kubelet's layout, which reloaders expect: `NAME -> ..data/NAME`, and `..data ->
 * ..TIME`. An update renames a new link over `..data`, and then deletes the old files. Containers mount the
 * directory read-only, so all of its symlinks are the agent's.
 */
import * as fs from "node:fs";
import { basename, dirname, join, relative } from "node:path";
import { bytesOfContent } from "../../model/container/file-content.ts";
import type { AtomicDirectory } from "../../ports/scratch-store.ts";
import { sha256Hex } from "../../wire/encoding/digest.ts";

/** Returns the directory of the current files. The next call completes an interrupted one. */
export function writeAtomicDirectory(root: string, directory: AtomicDirectory): string {
  const { files, group, mountPoints } = directory;
  const [data, marker, digest] = [
    join(root, "..data"),
    `${root}.digest`,
    sha256Hex(JSON.stringify(directory)),
  ];
  if (fs.existsSync(marker) && fs.readFileSync(marker, "utf8") === digest) return fs.realpathSync(data);
  if (files.some(({ path }) => /^\.\.|^\/|\/\.\.(\/|$)/.test(path)))
    throw new Error("a file of a config set has a path outside its directory");
  const setAccess = (path: string, mode: number): void => {
    if (group !== 0) fs.chownSync(path, 0, group);
    fs.chmodSync(path, mode);
  };
  const makeDirectory = (path: string): void => {
    if (fs.existsSync(path)) return;
    makeDirectory(dirname(path));
    fs.mkdirSync(path);
    setAccess(path, 0o755);
  };
  const removeOldVersions = (): void => {
    const kept = fs.existsSync(data) ? ["..data", fs.readlinkSync(data)] : [];
    for (const name of fs.readdirSync(root))
      if (name.startsWith("..") && !kept.includes(name)) fs.rmSync(join(root, name), { recursive: true });
  };
  fs.rmSync(marker, { force: true });
  const parents = new Set(["", ...mountPoints.flatMap((path) => prefixesOf(path).slice(0, -1))]);
  for (const parent of parents) makeDirectory(join(root, parent));
  removeOldVersions();

  const time = new Date().toISOString().slice(0, 19).replaceAll(/\D/g, "_");
  const current = fs.mkdtempSync(join(root, `..${time}.`));
  setAccess(current, 0o755);
  for (const file of files) {
    const path = join(current, file.path);
    makeDirectory(dirname(path));
    fs.writeFileSync(path, bytesOfContent(file), { mode: 0o600 });
    setAccess(path, file.mode);
  }
  fs.symlinkSync(basename(current), `${data}_tmp`);
  fs.renameSync(`${data}_tmp`, data);

  const links = new Set(files.flatMap(({ path }) => prefixesOf(path).find((one) => !parents.has(one)) ?? []));
  for (const link of links.difference(new Set(mountPoints))) {
    const path = join(root, link);
    if (!fs.existsSync(path)) fs.symlinkSync(relative(dirname(path), join(data, link)), path);
  }
  for (const parent of parents)
    for (const name of fs.readdirSync(join(root, parent)))
      // The link of a removed file dangles.
      if (!fs.existsSync(join(root, parent, name))) fs.unlinkSync(join(root, parent, name));
  removeOldVersions();
  fs.writeFileSync(marker, digest);
  return current;
}

/** Returns `a` and `a/b` for `a/b`. */
function prefixesOf(path: string): readonly string[] {
  return [...path.matchAll(/\/|$/g)].map(({ index }) => path.slice(0, index));
}
