/** Copies between a tar archive and a running guest, with the guest's own busybox, so the image needs no `tar`. */
import { posix } from "node:path";
import { ArchiveError } from "../../../../linux/tar-reader.ts";
import type { Clock } from "../../../../ports/clock.ts";
import { RuntimeError } from "../../../../ports/container-runtime.ts";
import { asRuntimeError } from "../../monitored/runtime-failure.ts";
import { guestTimeoutMs, printable } from "../guest/control-channel.ts";
import { programPidFile } from "../guest/program-lines.ts";
import { quote, sh } from "../guest/shell.ts";
import { checkedArchive } from "./checked-archive.ts";
import type { GuestSession } from "./guest-session.ts";
import type { SessionPool } from "./session-pool.ts";

export interface GuestPath {
  readonly id: string;
  readonly path: string;
}

/** Descriptor 9 is the guest's /bin, which is outside the container's root. */
const busybox = "/proc/self/fd/9/busybox";

export async function copyFromGuest(
  sessions: SessionPool,
  target: GuestPath,
  clock: Pick<Clock, "at" | "now">,
): Promise<AsyncIterable<Uint8Array>> {
  const { path, parent, name } = partsOf(target);
  const script = `${sh`[ -e ${path} ] || [ -L ${path} ] || { echo there is no ${path} >&2; exit 1; }`}
exec ${busybox} ${sh`tar c -C ${parent} ./${name}`}`;
  const session = await openInside(sessions, script, false);
  const rules = { name: name || "rootfs", isRoot: name === "", allowsDevices: true };
  const chunks = checkedArchive(outputOf(session, target), rules);
  const fail = (error: unknown): never => {
    throw copyFailure(target, error);
  };
  const first = await chunks.next().catch(fail);
  // A caller may drop the archive unread, which would hold one of the VM's few sessions forever.
  const cancelExpiry = clock.at(clock.now() + guestTimeoutMs, () => session.abort());
  void session.exitCode.then(cancelExpiry);
  async function* all(): AsyncGenerator<Uint8Array> {
    cancelExpiry();
    try {
      for (let next = first; next.done !== true; next = await chunks.next().catch(fail)) yield next.value;
    } finally {
      session.abort();
    }
  }
  return all();
}

export async function copyToGuest(
  sessions: SessionPool,
  target: GuestPath,
  archive: AsyncIterable<Uint8Array>,
): Promise<void> {
  const { path, parent, name } = partsOf(target);
  const needed = target.path.endsWith("/") ? path : parent;
  // The script first prints whether the path is a directory. A bind-mounted file can only be overwritten.
  const script = `${sh`[ -d ${needed} ] || { echo there is no directory ${needed} >&2; exit 1; }`}
${sh`if [ -d ${path} ]; then cd ${path} && printf d; else cd ${parent} && printf f; fi || exit`}
${sh`[ -f ${path} ] && ${busybox} grep -qF ${` ${path} `} /proc/self/mountinfo && overwrite=--overwrite`}
exec ${busybox} tar x --numeric-owner $overwrite`;
  const session = await openInside(sessions, script, true);
  const output = outputOf(session, target);
  try {
    const first = await output.next();
    const isDirectory = first.done !== true && Buffer.from(first.value).toString() === "d";
    let hasEnded = false;
    const ended = output.next().finally(() => (hasEnded = true));
    ended.catch(() => undefined);
    for await (const chunk of checkedArchive(archive, {
      name: isDirectory ? undefined : name,
      allowsDevices: false,
    })) {
      if (hasEnded) break;
      await session.write(chunk);
    }
    await session.closeInput();
    if ((await ended).done !== true) throw new Error("the VM's guest sent unexpected output");
  } catch (error) {
    throw copyFailure(target, error);
  } finally {
    session.abort();
  }
}

export function badPath({ id, path }: GuestPath, detail: string): RuntimeError {
  return new RuntimeError(`cannot copy ${path} in container ${id}: ${detail}`, {
    code: "bad-path",
    id,
    path,
    detail,
  });
}

function copyFailure(target: GuestPath, error: unknown): RuntimeError {
  return error instanceof ArchiveError
    ? badPath(target, printable(error.message))
    : asRuntimeError(target.id, "copy in", error);
}

function partsOf(target: GuestPath): {
  readonly path: string;
  readonly parent: string;
  readonly name: string;
} {
  if (!target.path.startsWith("/") || target.path.includes("\0"))
    throw badPath(target, `${target.path} is not an absolute path`);
  const path = posix.resolve(target.path);
  return { path, parent: posix.dirname(path), name: posix.basename(path) };
}

/** Runs a script with the container's root and mounts, so that symlinks resolve as they do for the program. */
function openInside(sessions: SessionPool, inner: string, hasInput: boolean): Promise<GuestSession> {
  // The file `ended` makes the session skip the wait for a pid. The script is in the session's process group.
  const script = `: >ended; read -r pid <${programPidFile}
nsenter -t $pid -m -p -r -w ${busybox} sh -c ${quote(inner)} 9</bin`;
  return sessions.open({ script, hasInput });
}

/** Yields the session's stdout. Throws with the end of its stderr if the script fails. */
async function* outputOf(session: GuestSession, target: GuestPath): AsyncGenerator<Uint8Array, void> {
  let errors = "";
  try {
    for await (const { stream, data } of session.output)
      if (stream === "stdout") yield data;
      else errors = (errors + Buffer.from(data).toString()).slice(-1_000);
    if ((await session.exitCode) === 0) return;
    throw errors === "" ? new Error("the connection to the VM was lost") : badPath(target, printable(errors));
  } finally {
    session.abort();
  }
}
