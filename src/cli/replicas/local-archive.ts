/** The local side of a copy: runs the system's tar, and moves the unpacked files into place. */
import {
  existsSync,
  lstatSync,
  mkdtempSync,
  readdirSync,
  renameSync,
  rmSync,
  statSync,
  unlinkSync,
} from "node:fs";
import { basename, dirname, join, resolve } from "node:path";
import { runProgram } from "../../linux/run-program.ts";
import { CommandFailure } from "../../client/failures.ts";
import { errorCode } from "../../model/error-message.ts";
import { sanitize, type SanitizeReport } from "./sanitize-archive.ts";
import { inDirectory, resolveParentLinks } from "./safe-path.ts";

/**
 * Packs a local file or directory into an archive with one top-level entry. `DIR/.` packs only the
 * directory's contents.
 */
export function packLocal(path: string): ReadableStream<Uint8Array> {
  const isContents = path === "." || path.endsWith("/.");
  if (!existsSync(path)) throw failure(`${path} does not exist`);
  const absolute = resolve(resolveParentLinks(path));
  const [directory, name] = isContents ? [absolute, "."] : [dirname(absolute), basename(absolute)];
  const child = Bun.spawn(
    ["tar", "--create", "--file=-", "--numeric-owner", `--directory=${directory}`, "--", name],
    { stdio: ["ignore", "pipe", "pipe"] },
  );
  const errorOutput = new Response(child.stderr).text();
  const reader = child.stdout.getReader();
  return new ReadableStream<Uint8Array>({
    async pull(controller) {
      const { done, value } = await reader.read();
      if (!done) controller.enqueue(value);
      else if ((await child.exited) === 0) controller.close();
      else controller.error(failure(`tar could not read all of ${path}: ${(await errorOutput).trim()}`));
    },
    cancel() {
      child.kill("SIGKILL");
    },
  });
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
  const place = resolveParentLinks(path);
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
  await inDirectory(
    parent,
    async (directory) => {
      const staging = mkdtempSync(join(directory, ".muster-cp-"));
      try {
        await unpackInto(sanitize(count(archive, counted), report), staging);
        const [name, ...others] = readdirSync(staging, { encoding: "buffer" });
        if (others.length > 0) throw failure("the archive has more than one top-level entry");
        if (name === undefined && report.skipped.length === 0) throw failure("the archive is empty");
        if (name === undefined) return;
        const from = childPath(staging, name);
        if (isDirectory && isContents) await merge(from, directory, path);
        else await moveIntoPlace(from, directory, isDirectory ? name : Buffer.from(basename(place)));
      } finally {
        rmSync(staging, { recursive: true, force: true });
      }
    },
    isDirectory,
  );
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

async function unpackInto(archive: AsyncIterable<Uint8Array>, directory: string): Promise<void> {
  const child = Bun.spawn(["tar", "--extract", "--file=-", "--numeric-owner", `--directory=${directory}`], {
    stdio: ["pipe", "ignore", "pipe"],
  });
  const errorOutput = new Response(child.stderr).text();
  for await (const chunk of archive) {
    child.stdin.write(chunk);
    await child.stdin.flush();
  }
  await child.stdin.end();
  if ((await child.exited) !== 0) throw failure(`tar could not unpack: ${(await errorOutput).trim()}`);
}

/**
 * Moves one entry into a directory under `name`. An existing directory keeps its owner and mode, and the new
 * contents are merged into it. Any other existing entry, especially a symlink, is replaced. Names are bytes
 * and need not be UTF-8.
 */
async function moveIntoPlace(from: Buffer, directory: string, name: Buffer): Promise<void> {
  const to = childPath(directory, name);
  const existing = lstatSync(to, { throwIfNoEntry: false });
  if (existing?.isDirectory() === true)
    return inDirectory(to, (inner) => merge(from, inner, name.toString()));
  if (existing !== undefined && lstatSync(from).isDirectory()) unlinkSync(to);
  try {
    renameSync(from, to);
  } catch (error) {
    // EXDEV means that the target is on another file system, so copy instead of renaming.
    if (errorCode(error) !== "EXDEV") throw error;
    rmSync(to, { force: true });
    await copyRecursively(from.toString(), to.toString());
  }
}

/** `shown` is the directory's name in error messages. */
async function merge(from: Buffer, directory: string, shown: string): Promise<void> {
  if (!lstatSync(from).isDirectory()) throw failure(`${shown} is a directory, but the source is not`);
  for (const name of readdirSync(from, { encoding: "buffer" }))
    await moveIntoPlace(childPath(from, name), directory, name);
}

async function copyRecursively(from: string, to: string): Promise<void> {
  const { exitCode, stderr } = await runProgram(["cp", "--archive", "--no-target-directory", "--", from, to]);
  if (exitCode !== 0) throw failure(stderr.trim());
}

function childPath(directory: Buffer | string, name: Buffer): Buffer {
  return Buffer.concat([Buffer.from(directory), Buffer.from("/"), name]);
}

function isDirectoryAt(path: string): boolean {
  return statSync(path, { throwIfNoEntry: false })?.isDirectory() ?? false;
}

function failure(message: string): CommandFailure {
  return new CommandFailure({ code: "invalid-request", message });
}
