/**
 * `muster internal-copy`: copies between an archive and a container's file tree, in a process of its own that has
 * changed its root into that tree before it looks at the first name: wherever links and `..` lead, and whatever
 * the program inside does to them meanwhile, they lead to what the program itself can reach.
 *
 * An image need not hold a `tar` to run inside, and the machine's own would follow the container's links to the
 * machine's files.
 * Resolving each name in the agent would need every call that takes a path done without one.
 * Devices and pipes are told of on the way out and refused on the way in; extended attributes are not copied.
 *
 * Argument: a CopyRequest as JSON. `out` writes the archive to standard output, `in` reads it from standard input.
 * A failure is one line of JSON on standard error, and exit status 1.
 */
import { writeSync } from "node:fs";
import * as v from "valibot";
import { openLibc, SystemCallError } from "../../../linux/libc.ts";
import { ArchiveError, TarReader } from "../../../linux/tar-reader.ts";
import { errorMessage } from "../../../model/error-message.ts";
import { copyRequestSchema, PathRefusal, type CopyFailure } from "./copy-request.ts";
import { packTree } from "./pack-tree.ts";
import { TreeWriter } from "./tree-writer.ts";

/** Entry of the child process. Returns the exit status. */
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
      isBadPath: error instanceof PathRefusal || error instanceof ArchiveError,
      detail: errorMessage(error),
    };
    writeSync(2, `${JSON.stringify(failure)}\n`);
    return 1;
  }
}

async function unpack(writer: TreeWriter): Promise<void> {
  const reader = new TarReader(writer);
  // Whoever copies gave up: half an archive may look whole, so its end must not be waited for.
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

/** prctl(2) PR_SET_SECUREBITS, and capabilities(7) SECBIT_NO_SETUID_FIXUP: privileges stay when the user changes. */
const setSecureBits = 28;
const keepPrivileges = 1 << 2;

/**
 * Afterwards no library can be found; the answer is what is needed of one in there: it makes a named pipe.
 * What is made from then on belongs to `owner`: mounts of a user namespace take nothing that is of no user of theirs.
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
  check(symbols.chroot(Buffer.from(`${root}\0`)), "the container's file tree cannot be entered");
  process.chdir("/");
  if (owner !== 0) {
    check(symbols.prctl(setSecureBits, keepPrivileges), "privileges cannot be kept");
    symbols.setfsgid(owner);
    symbols.setfsuid(owner);
  }
  return (path) =>
    check(symbols.mkfifo(Buffer.concat([path, Buffer.alloc(1)]), 0o600), `no pipe at ${path.toString()}`);
}
