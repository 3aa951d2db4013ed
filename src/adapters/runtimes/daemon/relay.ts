/**
 * The relay: a shell that represents a daemon's container to conmon, which can monitor only its own children.
 * The relay copies the standard streams between conmon and FIFOs in the bundle. When the agent writes the
 * program's exit code to a further FIFO, the relay copies the remaining output and exits with that code.
 */
import { closeSync, constants, openSync, writeSync } from "node:fs";
import { join } from "node:path";
import { isErrno } from "../../../linux/files.ts";
import { readPid, type BundlePaths } from "../monitored/bundle/layout.ts";
import type { ConmonResult } from "../monitored/conmon.ts";
import type { NewContainer } from "../monitored/container-kind.ts";

export type StreamName = "stdin" | "stdout" | "stderr";

/**
 * The script that conmon runs as `runtime create`. Opening a FIFO for both reading and writing does not block,
 * and keeps `cat` from seeing EOF while the FIFO has no other writer.
 */
const script = `cd "$0" && mkfifo -m 600 stdin stdout stderr code || exit
exec 3<&0 4<>stdin 5<stdin 6>stdin 4<&-
[ "$1" = false ] || cat <&3 >&6 2>/dev/null 5<&- &
exec 3<>code 4<>stdout 6<>stderr 7<stdout 8<stderr
{
  cat <&7 4>&- 6>&- &
  cat <&8 >&2 4>&- 6>&- &
  read -r code <&3
  exec 4>&- 6>&-
  wait
  exit "$code"
} &
printf %s "$!" >relay.pid`;

export function startRelay({ paths, spec, monitor }: NewContainer): Promise<ConmonResult> {
  // The path of the config identifies the relay as a process of this container (`isProcessOf`).
  const runtimeArgs = ["-c", script, paths.directory, String(spec.stdin === true), paths.config];
  return monitor({ runtimePath: "/bin/sh", runtimeArgs, terminal: false, pidFile: pidFile(paths) }).create();
}

export function relayPid(paths: BundlePaths): number | undefined {
  return readPid(pidFile(paths));
}

function pidFile({ directory }: BundlePaths): string {
  return join(directory, "relay.pid");
}

/** Opens a FIFO for non-blocking writes. Throws ENXIO if the FIFO has no reader. */
export function openFifo(directory: string, name: StreamName | "code"): number {
  return openSync(join(directory, name), constants.O_WRONLY | constants.O_NONBLOCK);
}

/** Makes the relay exit with `code`. Only the first call has an effect. */
export function endRelay({ directory }: BundlePaths, code: number): void {
  let fd: number | undefined;
  try {
    fd = openFifo(directory, "code");
    writeSync(fd, `${code >= 0 && code < 255 ? code : 255}\n`);
  } catch (error) {
    if (!isErrno(error, "ENOENT", "ENXIO", "EPIPE")) throw error;
  } finally {
    if (fd !== undefined) closeSync(fd);
  }
}
