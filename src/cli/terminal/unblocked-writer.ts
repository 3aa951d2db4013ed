import { constants, openSync, writeSync } from "node:fs";
import { sleep } from "../../client/sleep.ts";
import type { Console } from "./console.ts";

const retryMs = 10;

/**
 * Writes to the terminal of standard output, one call after the other. A usual write to a terminal that takes nothing stops the
 * whole process, with its handlers of signals. The terminal is opened anew, because the shell shares the flags of standard output.
 * Undefined where that is forbidden, as after `su`.
 */
export function unblockedWriter(): Console["write"] | undefined {
  let descriptor: number;
  try {
    descriptor = openSync("/dev/stdout", constants.O_WRONLY | constants.O_NONBLOCK | constants.O_NOCTTY);
  } catch {
    return undefined;
  }
  async function writeAll(bytes: Uint8Array): Promise<void> {
    for (let at = 0; at < bytes.length;) {
      try {
        at += writeSync(descriptor, bytes, at);
      } catch (error) {
        if (!(error instanceof Error && "code" in error && error.code === "EAGAIN")) throw error;
        await sleep(retryMs);
      }
    }
  }
  let last = Promise.resolve();
  return (data) => (last = last.then(() => writeAll(typeof data === "string" ? Buffer.from(data) : data)));
}
