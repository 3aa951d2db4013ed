import { constants, openSync, writeSync } from "node:fs";
import { sleep } from "../../client/sleep.ts";
import { errorCode } from "../../model/error-message.ts";
import type { Console } from "./console.ts";

const retryMs = 10;

/**
 * Returns a function that writes to the terminal in order and without blocking. A normal write to a stalled
 * terminal blocks the whole process, including its signal handlers.
 *
 * The terminal is reopened, because setting O_NONBLOCK on standard output would also affect the shell.
 * The path comes from tty(1): on macOS, opening /dev/stdout only duplicates the descriptor (fd(4)).
 * Returns undefined if reopening is not permitted, for example after `su`.
 */
export function nonBlockingWriter(): Console["write"] | undefined {
  let descriptor: number;
  try {
    // Bun refuses to pass standard output as a child's standard input.
    const { stderr } = Bun.spawnSync(["/bin/sh", "-c", "tty <&1 >&2"], { stdout: "inherit" });
    const device = stderr.toString().trim();
    if (!device.startsWith("/dev/")) return undefined;
    descriptor = openSync(device, constants.O_WRONLY | constants.O_NONBLOCK | constants.O_NOCTTY);
  } catch {
    return undefined;
  }
  async function writeAll(bytes: Uint8Array): Promise<void> {
    for (let at = 0; at < bytes.length;) {
      try {
        at += writeSync(descriptor, bytes, at);
      } catch (error) {
        if (errorCode(error) !== "EAGAIN") throw error;
        await sleep(retryMs);
      }
    }
  }
  let last = Promise.resolve();
  return (data) => (last = last.then(() => writeAll(typeof data === "string" ? Buffer.from(data) : data)));
}
