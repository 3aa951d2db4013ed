/**
 * Workaround for `runc exec`, which relays a program's output until all writers have closed the pipe. A
 * background child of the program therefore keeps runc running, which delays the exit code.
 */
import { closeSync, constants, lstatSync, openSync, readdirSync, readlinkSync, writeSync } from "node:fs";

const standardStreams = 3;
const ownerMayWrite = 0o200;

/**
 * Makes the `runc exec` process `pid` exit, after the agent has closed its end of that process's output.
 * Writes a byte to each pipe that runc reads from; runc then fails to forward the byte, and exits. Does
 * nothing if the process is gone.
 */
export function wakeRelay(pid: number): void {
  const directory = `/proc/${pid}/fd`;
  for (const name of namesIn(directory)) if (Number(name) >= standardStreams) wake(`${directory}/${name}`);
}

function namesIn(directory: string): readonly string[] {
  try {
    return readdirSync(directory);
  } catch {
    return [];
  }
}

function wake(path: string): void {
  try {
    // The symlink's mode shows the descriptor's access mode. Skip writable pipes, which are the program's
    // input.
    if ((lstatSync(path).mode & ownerMayWrite) !== 0 || !readlinkSync(path).startsWith("pipe:")) return;
    const fd = openSync(path, constants.O_WRONLY | constants.O_NONBLOCK);
    try {
      writeSync(fd, "\n");
    } finally {
      closeSync(fd);
    }
  } catch {
    // Either the pipe is closed, or it is full and runc has data to forward anyway. At worst, runc lives as
    // long as the program's background child.
  }
}
