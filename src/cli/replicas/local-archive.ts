/** The local side of a copy: runs the system's tar, and moves the unpacked files into place. */
import { existsSync, lstatSync, readdirSync, renameSync, rmSync, statSync, unlinkSync } from "node:fs";
import { basename, dirname, resolve } from "node:path";
import { streamOf } from "../../client/bounded-input.ts";
import { CommandFailure } from "../../client/failures.ts";
import { errorCode } from "../../model/error-message.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { packWithTar, TarFailure, unpackWithTar } from "../archives/system-tar.ts";
import { sanitize, type SanitizeReport } from "./sanitize-archive.ts";
import {
  createStaging,
  enter,
  inDirectory,
  pinDirectory,
  resolveParentLinks,
  resolveTarget,
  type Directory,
} from "./safe-path.ts";

const stagingPrefix = ".muster-cp-";

/**
 * Packs a local file or directory into an archive with one top-level entry. `DIR/.` packs only the
 * directory's contents.
 */
export function packLocal(path: string): ReadableStream<Uint8Array> {
  const isContents = path === "." || path.endsWith("/.");
  if (!existsSync(path)) throw failure(`${path} does not exist`);
  const absolute = resolve(resolveParentLinks(path));
  const [directory, name] = isContents ? [absolute, "."] : [dirname(absolute), basename(absolute)];
  async function* pack(): AsyncGenerator<Uint8Array> {
    try {
      yield* packWithTar(directory, name, "files");
    } catch (error) {
      throw error instanceof TarFailure
        ? failure(`tar could not read all of ${path}: ${error.message}`)
        : error;
    }
  }
  return streamOf(pack());
}

export interface Unpacked extends SanitizeReport {
  /** The size of the received archive. */
  readonly bytes: number;
}

/**
 * Unpacks an archive with one top-level entry: into `path` if that is a directory, and otherwise as `path`.
 * With `isContents`, the contents of the archive's directory are merged into `path`.
 *
 * Files are unpacked into a temporary directory and moved once complete. A container may control the archive
 * and anything that an earlier copy left at `path`, so nothing is written through a symlink.
 */
export async function unpackLocal(
  archive: AsyncIterable<Uint8Array>,
  path: string,
  { isContents }: { readonly isContents: boolean },
): Promise<Unpacked> {
  const place = resolveTarget(path);
  const isDirectory = isDirectoryAt(place);
  if (!isDirectory && path.endsWith("/")) throw failure(`there is no directory ${path}`);
  // With a trailing slash, lstat reports the directory instead of the symlink.
  if (isDirectory && lstatSync(place).isSymbolicLink())
    throw new CommandFailure({
      code: "conflict",
      message: `${path} is a symlink, which an earlier copy may have created`,
      next: `write ${path}/ to copy into the directory that it points to, or remove the link`,
    });
  const parent = isDirectory ? place : dirname(place);
  if (!isDirectoryAt(parent)) throw failure(`there is no directory ${parent}`);
  const report: SanitizeReport = { skipped: [], setIdCleared: [] };
  const counted = { bytes: 0 };
  const directory = pinDirectory(parent);
  using held = inDirectory(directory, () => createStaging(stagingPrefix));
  const staging = held.path;
  try {
    await unpackWithTar(sanitize(count(archive, counted), report), staging, "files").catch(
      (error: unknown) => {
        if (!(error instanceof TarFailure)) throw error;
        throw failure(
          `cannot write ${path}: ${error.message}`,
          "to get a tar archive instead, use - as the target",
        );
      },
    );
    const [name, ...others] = readdirSync(staging, { encoding: "buffer" });
    if (others.length > 0) throw failure("the archive has more than one top-level entry");
    if (name === undefined && report.skipped.length === 0) throw failure("the archive is empty");
    if (name !== undefined)
      inDirectory(directory, () => {
        const from = childPath(staging, name);
        if (isDirectory && isContents) merge(from, path, directory);
        else moveIntoPlace(from, isDirectory ? name : Buffer.from(basename(place)), directory);
      });
  } finally {
    // `join` would remove the `..`, which the kernel must resolve.
    rmSync(`${staging}/../${held.name}`, { recursive: true, force: true });
  }
  return { ...report, ...counted };
}

async function* count(
  archive: AsyncIterable<Uint8Array>,
  counted: { bytes: number },
): AsyncGenerator<Uint8Array> {
  for await (const chunk of archive) {
    counted.bytes += chunk.length;
    yield chunk;
  }
}

/**
 * Moves one entry into `here`, which is the working directory, under `name`. An existing directory keeps its owner and mode, and the new
 * contents are merged into it. Any other existing entry, especially a symlink, is replaced. Names are bytes
 * and need not be UTF-8.
 */
function moveIntoPlace(from: Buffer, name: Buffer, here: Directory): void {
  const existing = lstatSync(name, { bigint: true, throwIfNoEntry: false });
  if (existing?.isDirectory() === true) {
    const inner = { path: childPath(here.path, name), dev: existing.dev, ino: existing.ino };
    enter(inner);
    merge(from, name.toString(), inner);
    return enter(here);
  }
  if (existing !== undefined && lstatSync(from).isDirectory()) unlinkSync(name);
  try {
    renameSync(from, name);
  } catch (error) {
    // EXDEV means that the target is on another file system, so copy instead of renaming.
    if (errorCode(error) !== "EXDEV") throw error;
    copyIntoPlace(from, name);
  }
}

/** `shown` is the working directory's name in error messages. */
function merge(from: Buffer, shown: string, here: Directory): void {
  if (!lstatSync(from).isDirectory()) throw failure(`${shown} is a directory, but the source is not`);
  for (const name of readdirSync(from, { encoding: "buffer" }))
    moveIntoPlace(childPath(from, name), name, here);
}

function copyIntoPlace(from: Buffer, name: Buffer): void {
  using near = createStaging(stagingPrefix);
  try {
    // With `.`, the child inherits the working directory itself instead of resolving its path again.
    const { success, stderr } = Bun.spawnSync(["cp", "-a", from.toString(), `${near.path}/copy`], {
      cwd: ".",
    });
    if (!success) throw failure(stderr.toString().trim());
    renameSync(`${near.path}/copy`, name);
  } finally {
    rmSync(near.name, { recursive: true, force: true });
  }
}

function childPath(directory: Buffer | string, name: Buffer): Buffer {
  return Buffer.concat([Buffer.from(directory), Buffer.from("/"), name]);
}

function isDirectoryAt(path: string): boolean {
  return statSync(path, { throwIfNoEntry: false })?.isDirectory() ?? false;
}

function failure(message: string, next?: string): CommandFailure {
  return new CommandFailure({ code: "invalid-request", message, ...omitUndefined({ next }) });
}
