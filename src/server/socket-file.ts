/**
 * Helpers for Unix socket files: check whether a process is listening on a socket, and remove stale sockets.
 */
import { existsSync, lstatSync, unlinkSync } from "node:fs";
import { ProblemError } from "../model/problems/problem.ts";
import { errorCode } from "../model/error-message.ts";

/** sun_path holds 108 bytes, the last of them NUL (unix(7)). */
const pathBytesMax = 107;

export function checkSocketPath(path: string): void {
  if (Buffer.byteLength(path) > pathBytesMax)
    throw new ProblemError({
      code: "invalid-request",
      message: `the socket's path is longer than ${pathBytesMax} bytes: ${path}`,
      next: "choose a shorter --data-dir, or set another socket path with --socket",
    });
}

/**
 * Returns whether a process is listening at `path`, even if the process is too busy to accept connections.
 */
export async function isListening(path: string): Promise<boolean> {
  if (!existsSync(path)) return false;
  try {
    const socket = await Bun.connect({ unix: path, socket: { data() {} } });
    socket.end();
    return true;
  } catch (error) {
    return !["ECONNREFUSED", "ENOENT", "ENOTDIR"].includes(String(errorCode(error)));
  }
}

/** Removes a stale socket at `path`. Throws `conflict` if a process is still listening there. */
export async function clearSocketFile(path: string): Promise<void> {
  checkSocketPath(path);
  if (await isListening(path))
    throw new ProblemError({
      code: "conflict",
      message: `an agent is already listening on ${path}`,
      next: "stop it first (muster down --keep), or give this agent its own --data-dir",
    });
  try {
    const found = lstatSync(path);
    if (!found.isSocket())
      throw new ProblemError({
        code: "conflict",
        message: `${path} exists and is not a socket`,
        next: "move it away, or choose another path with --socket",
      });
    unlinkSync(path);
  } catch (error) {
    if (errorCode(error) !== "ENOENT") throw error;
  }
}
