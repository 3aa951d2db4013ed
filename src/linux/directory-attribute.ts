/** Extended attributes of a directory. The functions follow no symlink, and reject if the path is no directory. */
import { constants as fileConstants } from "node:fs";
import { open, type FileHandle } from "node:fs/promises";
import { constants } from "node:os";
import { cString, openLibc, SystemCallError } from "./libc.ts";

const valueBytesMax = 1_024;
const { ENODATA, EOPNOTSUPP, EPERM, ERANGE } = constants.errno;

const openCalls = () =>
  openLibc({
    fgetxattr: { args: ["i32", "ptr", "ptr", "u64"], returns: "i64" },
    fsetxattr: { args: ["i32", "ptr", "ptr", "u64", "i32"], returns: "i32" },
    fremovexattr: { args: ["i32", "ptr"], returns: "i32" },
  });
let libc: ReturnType<typeof openCalls> | undefined;

/** Returns the empty string for a missing attribute, and for a value above 1 KiB. */
export async function readAttribute(path: string, name: string): Promise<string> {
  await using directory = await openDirectory(path);
  const bytes = Buffer.alloc(valueBytesMax);
  const size = call("fgetxattr", [ENODATA, EOPNOTSUPP, ERANGE], ({ fgetxattr }) =>
    fgetxattr(directory.fd, cString(name), bytes, bytes.length),
  );
  return bytes.toString("utf8", 0, size ?? 0);
}

/** Sets the attribute durably. Returns false if the file system or this process cannot set it. */
export async function writeAttribute(path: string, name: string, value: string): Promise<boolean> {
  await using directory = await openDirectory(path);
  const bytes = Buffer.from(value);
  const result = call("fsetxattr", [EOPNOTSUPP, EPERM], ({ fsetxattr }) =>
    fsetxattr(directory.fd, cString(name), bytes, bytes.length, 0),
  );
  if (result !== undefined) await directory.sync();
  return result !== undefined;
}

/** Does not sync the directory. */
export async function removeAttribute(path: string, name: string): Promise<void> {
  await using directory = await openDirectory(path);
  call("fremovexattr", [ENODATA, EOPNOTSUPP, EPERM], ({ fremovexattr }) =>
    fremovexattr(directory.fd, cString(name)),
  );
}

function openDirectory(path: string): Promise<FileHandle> {
  return open(path, fileConstants.O_RDONLY | fileConstants.O_DIRECTORY | fileConstants.O_NOFOLLOW);
}

/** Returns the call's result, or undefined after an expected error. */
function call(
  name: string,
  expected: readonly number[],
  run: (symbols: ReturnType<typeof openCalls>["symbols"]) => number | bigint,
): number | undefined {
  libc ??= openCalls();
  const result = Number(run(libc.symbols));
  if (result >= 0) return result;
  if (expected.includes(libc.errno())) return undefined;
  throw new SystemCallError(name, libc.errno());
}
