/**
 * Log rotation for an agent started with `--detach`, whose log file is not managed by anything else. At the
 * size limit, the log is copied to `NAME.1`, replacing the previous copy, and truncated.
 *
 * Renaming the file would not work: standard error stays open for the life of the process, so the agent and
 * its child processes would keep appending to the renamed file.
 */
import { copyFileSync, fstatSync, ftruncateSync, readlinkSync, realpathSync, rmSync } from "node:fs";
import { dirname } from "node:path";

const standardError = { descriptor: 2, bytesMax: 16 * 1024 * 1024 };

/**
 * Wraps `write`, which appends whole lines to the log, with rotation. Only a file in the agent's `directory`
 * is rotated, because standard error may also be a terminal or belong to a service manager.
 */
export function boundedLog(
  write: (line: string) => void,
  directory: string,
  { descriptor, bytesMax } = standardError,
): (line: string) => void {
  const path = readlinkSync(`/proc/self/fd/${descriptor}`);
  if (dirname(path) !== realpathSync(directory)) return write;
  let size = fstatSync(descriptor).size;
  return (line) => {
    if (size > bytesMax) {
      rotate(descriptor, path);
      size = 0;
    }
    size += Buffer.byteLength(line);
    write(line);
  };
}

function rotate(descriptor: number, path: string): void {
  const earlier = `${path}.1`;
  try {
    copyFileSync(path, earlier);
  } catch {
    // If the disk is full, freeing space matters more than keeping old lines.
    rmSync(earlier, { force: true });
  }
  ftruncateSync(descriptor, 0);
}
