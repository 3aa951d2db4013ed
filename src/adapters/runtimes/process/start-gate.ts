/**
 * Starts the program of a process-runtime container, by writing to the FIFO on which its launcher (launch.ts)
 * waits.
 */
import { closeSync, constants, openSync, writeSync } from "node:fs";
import { isErrno } from "../../../linux/files.ts";
import { type Clock, pause } from "../../../ports/clock.ts";

/** A launcher normally reaches the FIFO in about 20 ms, but takes longer on a busy machine. */
const gateTimeoutMs = 10_000;
const pauseMs = 2;

/**
 * Releases the launcher, and waits until `hasLeft` reports that the launcher has exec'd or exited. Returns
 * false on timeout.
 */
export async function openGate(path: string, hasLeft: () => boolean, clock: Clock): Promise<boolean> {
  const end = clock.now() + gateTimeoutMs;
  let isOpen = false;
  while (!hasLeft()) {
    if (clock.now() >= end) return false;
    if (!isOpen) isOpen = tryRelease(path);
    await pause(clock, pauseMs);
  }
  return true;
}

/** Writes to the FIFO. Returns false if the launcher has not opened it yet. */
function tryRelease(path: string): boolean {
  let fd: number;
  try {
    fd = openSync(path, constants.O_WRONLY | constants.O_NONBLOCK);
  } catch (error) {
    if (isErrno(error, "ENOENT", "ENXIO")) return false;
    throw error;
  }
  try {
    writeSync(fd, "1");
    return true;
  } finally {
    closeSync(fd);
  }
}
