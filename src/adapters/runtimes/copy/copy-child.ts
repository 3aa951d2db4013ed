/**
 * `muster internal-copy`: copies between a tar archive and a container's filesystem. The child process
 * chroots into the container's root first, so symlinks and `..` can reach only what the container can, even
 * if the container changes them concurrently.
 *
 * The alternatives do not work: an image may have no `tar`, the host's `tar` would follow the container's
 * symlinks to host files, and resolving paths in the agent would need a descriptor-based form of every path
 * system call.
 *
 * Device nodes are archived without content when copying out, and rejected when copying in. FIFOs are copied
 * without content. Extended attributes are not copied.
 *
 * Takes a CopyRequest as a JSON argument. The direction `out` writes the archive to stdout, and `in` reads it
 * from stdin. On failure, prints one line of JSON to stderr and exits with 1.
 */
import { writeSync } from "node:fs";
import * as v from "valibot";
import { openLibc, SystemCallError } from "../../../linux/libc.ts";
import { ArchiveError, TarReader } from "../../../linux/tar-reader.ts";
import { errorMessage } from "../../../model/error-message.ts";
import { copyRequestSchema, BadPathError, type CopyFailure } from "./copy-request.ts";
import { packTree } from "./pack-tree.ts";
import { TreeWriter } from "./tree-writer.ts";

/** Entry point of the child process. Returns the exit status. */
export async function copyMain(args: readonly string[]): Promise<number> {
  try {
    const { direction, root, path, name, ownerBase } = v.parse(copyRequestSchema, JSON.parse(args[0] ?? ""));
    process.umask(0);
    const makePipe = changeRoot(root, ownerBase);
    if (direction === "out") await packTree({ path, name }, ownerBase, Bun.stdout.writer());
    else await unpack(new TreeWriter(path, ownerBase, makePipe));
    return 0;
  } catch (error) {
    const failure: CopyFailure = {
      isBadPath: error instanceof BadPathError || error instanceof ArchiveError,
      detail: errorMessage(error),
    };
    writeSync(2, `${JSON.stringify(failure)}\n`);
    return 1;
  }
}

async function unpack(writer: TreeWriter): Promise<void> {
  const reader = new TarReader(writer);
  // SIGTERM means that the copy was cancelled. Do not wait for EOF, because a truncated archive may look
  // complete.
  process.once("SIGTERM", () => {
    writer.close();
    process.kill(process.pid, "SIGKILL");
  });
  try {
    for await (const chunk of Bun.stdin.stream()) reader.push(chunk);
    reader.end();
    writer.finish();
  } finally {
    writer.close();
  }
}

/**
 * PR_SET_SECUREBITS in prctl(2), and SECBIT_NO_SETUID_FIXUP in capabilities(7), which keeps capabilities
 * across a uid change.
 */
const setSecureBits = 28;
const keepPrivileges = 1 << 2;

/**
 * Chroots into `root`. Returns a `mkfifo` function, which must be loaded here because libc cannot be opened
 * after the chroot. New files will belong to the host uid `owner`, because a filesystem mounted in a user
 * namespace refuses to create files for a uid that the namespace does not map.
 */
function changeRoot(root: string, owner: number): (path: Buffer) => void {
  const { symbols, errno } = openLibc({
    chroot: { args: ["ptr"], returns: "i32" },
    prctl: { args: ["i32", "u64"], returns: "i32" },
    setfsuid: { args: ["u32"], returns: "i32" },
    setfsgid: { args: ["u32"], returns: "i32" },
    mkfifo: { args: ["ptr", "u32"], returns: "i32" },
  });
  const check = (result: number, what: string): void => {
    if (result !== 0) throw new SystemCallError(what, errno());
  };
  check(symbols.chroot(Buffer.from(`${root}\0`)), "cannot chroot into the container's filesystem");
  process.chdir("/");
  if (owner !== 0) {
    check(
      symbols.prctl(setSecureBits, keepPrivileges),
      "cannot keep capabilities while switching to the container's user",
    );
    symbols.setfsgid(owner);
    symbols.setfsuid(owner);
  }
  return (path) =>
    check(
      symbols.mkfifo(Buffer.concat([path, Buffer.alloc(1)]), 0o600),
      `cannot create the FIFO ${path.toString()}`,
    );
}
