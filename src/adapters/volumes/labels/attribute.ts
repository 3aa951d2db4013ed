/** Stores a volume's label in an extended attribute of its directory. */
import { constants as fileConstants } from "node:fs";
import { open, opendir, type FileHandle } from "node:fs/promises";
import { constants } from "node:os";
import { join } from "node:path";
import { isErrno } from "../../../linux/files.ts";
import { cString, hasErrno, openLibc, SystemCallError } from "../../../linux/libc.ts";
import type { LabelledDirectory, VolumeLabel } from "../../../ports/volume-labels.ts";
import { formatLabel, labelAttribute, parseLabel } from "./label-text.ts";

const labelBytesMax = 1_024;
const { ENODATA, EOPNOTSUPP, EPERM, ERANGE } = constants.errno;

const openCalls = () =>
  openLibc({
    fgetxattr: { args: ["i32", "ptr", "ptr", "u64"], returns: "i64" },
    fsetxattr: { args: ["i32", "ptr", "ptr", "u64", "i32"], returns: "i32" },
    fremovexattr: { args: ["i32", "ptr"], returns: "i32" },
  });
let libc: ReturnType<typeof openCalls> | undefined;

export async function readLabels(
  parent: string,
  volumes: readonly string[],
): Promise<[string, LabelledDirectory][]> {
  const found: [string, LabelledDirectory][] = [];
  for (const volume of volumes) {
    const path = join(parent, volume);
    await using directory = await openDirectory(path).catch((error: unknown) => {
      if (!isErrno(error, "ENOENT", "ENOTDIR", "ELOOP")) throw error;
      return undefined;
    });
    if (directory === undefined) continue;
    const bytes = Buffer.alloc(labelBytesMax);
    const size = call(
      "fgetxattr",
      ({ fgetxattr }) => fgetxattr(directory.fd, cString(labelAttribute), bytes, bytes.length),
      [ENODATA, EOPNOTSUPP, ERANGE],
    );
    const label = parseLabel(bytes.toString("utf8", 0, size ?? 0));
    found.push([volume, { ...(label && { label }), hasFiles: await hasEntries(path) }]);
  }
  return found;
}

export async function writeLabels(
  parent: string,
  labels: Iterable<readonly [string, VolumeLabel]>,
): Promise<boolean> {
  for (const [volume, label] of labels) {
    await using directory = await openDirectory(join(parent, volume));
    const bytes = Buffer.from(formatLabel(label));
    const result = call(
      "fsetxattr",
      ({ fsetxattr }) => fsetxattr(directory.fd, cString(labelAttribute), bytes, bytes.length, 0),
      [EOPNOTSUPP, EPERM],
    );
    if (result === undefined) return false;
    await directory.sync();
  }
  return true;
}

/** Does not sync the directory. */
export async function removeLabel(path: string): Promise<void> {
  await using directory = await openDirectory(path);
  const remove = cString(labelAttribute);
  call("fremovexattr", ({ fremovexattr }) => fremovexattr(directory.fd, remove), [
    ENODATA,
    EOPNOTSUPP,
    EPERM,
  ]);
}

function openDirectory(path: string): Promise<FileHandle> {
  return open(path, fileConstants.O_RDONLY | fileConstants.O_DIRECTORY | fileConstants.O_NOFOLLOW);
}

async function hasEntries(path: string): Promise<boolean> {
  const directory = await opendir(path);
  try {
    return (await directory.read()) !== null;
  } finally {
    await directory.close();
  }
}

/** Returns the call's result, or undefined after an expected error. */
function call(
  name: string,
  run: (symbols: ReturnType<typeof openCalls>["symbols"]) => number | bigint,
  expected: readonly number[],
): number | undefined {
  libc ??= openCalls();
  const result = Number(run(libc.symbols));
  if (result >= 0) return result;
  const error = new SystemCallError(name, libc.errno());
  if (hasErrno(error, ...expected)) return undefined;
  throw error;
}
