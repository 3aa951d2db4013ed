/**
 * The agent's client for the copy process: streams archives to and from it, and converts its failures to
 * RuntimeError.
 */
import { isErrno } from "../../../linux/files.ts";
import { RuntimeError } from "../../../ports/container-runtime.ts";
import { parseJson } from "../../../wire/encoding/json.ts";
import { copyFailureSchema, type CopyRequest } from "./copy-request.ts";

export interface CopyTarget {
  /** Command line that starts the child. The request is appended to it. */
  readonly command: readonly string[];
  readonly id: string;
  readonly root: string;
  readonly path: string;
  /** Name of the archive's top-level directory if `path` is `/`. Empty for the default, `rootfs`. */
  readonly name: string;
  readonly ownerBase: number;
}

/** Flush threshold, so that headers and small files are batched. */
const writtenBytesMax = 256 * 1024;

export async function copyOut(target: CopyTarget): Promise<AsyncIterable<Uint8Array>> {
  const child = Bun.spawn(argvOf(target, "out"), { stdio: ["ignore", "pipe", "pipe"], env: {} });
  const failure = new Response(child.stderr).text();
  const chunks = child.stdout.values();
  const first = await chunks.next();
  if (first.done === true) throw failureOf(target, await failure);
  return rest();
  async function* rest(): AsyncGenerator<Uint8Array> {
    try {
      for (let next = first; next.done !== true; next = await chunks.next()) yield next.value;
      if ((await child.exited) !== 0) throw failureOf(target, await failure);
    } finally {
      child.kill("SIGKILL");
    }
  }
}

export async function copyIn(target: CopyTarget, archive: AsyncIterable<Uint8Array>): Promise<void> {
  const child = Bun.spawn(argvOf(target, "in"), { stdio: ["pipe", "ignore", "pipe"], env: {} });
  const failure = new Response(child.stderr).text();
  let hasEnded = false;
  let waiting = 0;
  const ended = Promise.withResolvers<void>();
  void child.exited.then(() => {
    hasEnded = true;
    ended.resolve();
  });
  try {
    try {
      for await (const chunk of archive) {
        if (hasEnded) break;
        child.stdin.write(chunk);
        waiting += chunk.length;
        if (waiting < writtenBytesMax) continue;
        waiting = 0;
        await Promise.race([child.stdin.flush(), ended.promise]);
      }
      if (!hasEnded) await child.stdin.end();
    } catch (error) {
      // EPIPE means that the child failed. The reason is read from the child's stderr below.
      if (!isErrno(error, "EPIPE")) throw error;
    }
    if ((await child.exited) !== 0) throw failureOf(target, await failure);
  } finally {
    // On SIGTERM the child removes its incomplete files.
    child.kill("SIGTERM");
  }
}

function argvOf(
  { command, root, path, name, ownerBase }: CopyTarget,
  direction: CopyRequest["direction"],
): string[] {
  const request: CopyRequest = { direction, root, path, name, ownerBase };
  return [...command, JSON.stringify(request)];
}

function failureOf({ id, path }: CopyTarget, stderr: string): RuntimeError {
  const { isBadPath, detail } = parseJson(copyFailureSchema, stderr) ?? {
    isBadPath: false,
    detail: stderr.trim() || "the copy process exited without an error message",
  };
  const message = `cannot copy ${path} in container ${id}: ${detail}`;
  return isBadPath
    ? new RuntimeError(message, { code: "bad-path", id, path, detail })
    : new RuntimeError(message, { code: "failed", id, detail });
}
