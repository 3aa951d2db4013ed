/**
 * `muster internal-mount mount|abort|unmount DIRECTORY`: the system calls that may wait for a file server. The
 * source of `mount` comes on stdin, because its options may hold a password.
 */
import { openSync } from "node:fs";
import { cString, errnoName, openLibc } from "../../linux/libc.ts";
import { errorMessage } from "../../model/error-message.ts";
import { mountCallOf } from "./mount-call.ts";

/** MNT_FORCE, MNT_DETACH and O_PATH. */
const force = 1;
const detach = 2;
const pathOnly = 0o10000000;

const unreachable = "the server is unreachable from this machine";
const denied =
  "the server denied access: check the user and password, or the addresses that the export allows";
const wrongVersion = "the server or the kernel does not support this protocol version: set the option vers";
const explanations: Readonly<Record<string, string>> = {
  ENODEV: "this machine's kernel lacks the file system type: install its kernel module",
  // An NFS 4 server hides an export from the clients that may not use it.
  ENOENT:
    "the server has no such export, share or directory: check the path, and the addresses that the export allows",
  EACCES: denied,
  EPERM: denied,
  EINVAL: "the kernel rejected an option: dmesg on this machine may name it",
  ECONNREFUSED: "the connection was refused: check that the server runs, and offers this protocol version",
  EPROTONOSUPPORT: wrongVersion,
  ENOTSUP: wrongVersion,
  EOPNOTSUPP: wrongVersion,
  EHOSTUNREACH: unreachable,
  ENETUNREACH: unreachable,
  ETIMEDOUT: unreachable,
  EINPROGRESS: unreachable,
};

/** Entry point. Returns the exit status. Tests replace `callOf` to mount another type of file system. */
export async function mountMain(
  [operation, directory = ""]: readonly string[],
  callOf = mountCallOf,
): Promise<number> {
  const libc = openLibc({
    mount: { args: ["ptr", "ptr", "ptr", "u64", "ptr"], returns: "i32" },
    umount2: { args: ["ptr", "i32"], returns: "i32" },
  });
  const { mount, umount2 } = libc.symbols;
  const target = cString(directory);
  const expectErrno = (expected: string): void => {
    const name = errnoName(libc.errno());
    if (name !== expected) throw new Error(`umount2 failed (${name})`);
  };
  try {
    if (operation === "mount") {
      const { type, device, flags, data } = await callOf(await Bun.stdin.json());
      if (mount(cString(device), target, cString(type), flags, cString(data)) === 0) return 0;
      const name = errnoName(libc.errno());
      throw new Error(`${explanations[name] ?? "mount failed"} (${name})`);
    }
    if (operation === "abort") {
      // The descriptor keeps the mount in place, so that the abort can be repeated for later requests.
      openSync(directory, pathOnly);
      if (umount2(target, force) !== 0) expectErrno("EBUSY");
    } else if (operation === "unmount") {
      // The child of a killed agent may have added a second mount.
      while (umount2(target, detach) === 0);
      expectErrno("EINVAL");
    } else throw new Error("internal-mount is an internal command that only the agent may run");
    return 0;
  } catch (error) {
    await Bun.stderr.write(`${errorMessage(error)}\n`);
    return 1;
  }
}
