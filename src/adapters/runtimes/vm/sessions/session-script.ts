/**
 * The guest's side of an exec or copy session.
 *
 * QEMU does not tell the host when a guest closes a port, so the output is framed by markers. The host sends
 * commands back through the output ports. A closed input port counts as EOF only once the host confirms it,
 * and a lost connection kills the process, so no program mistakes a dead agent for the end of its input.
 */
import type { TerminalSize } from "../../../../model/container/exec.ts";
import { portDevice, type Slot } from "../guest/ports.ts";
import { nap } from "../guest/program-lines.ts";
import { printBytes, sh } from "../guest/shell.ts";

export interface SessionCommand {
  /** Runs in an empty directory, and writes the ID of the process to the file `pid` there. */
  readonly script: string;
  readonly hasInput: boolean;
  readonly terminal?: TerminalSize | undefined;
}

/** Returns the bytes that precede and follow a stream. Three digits of the exit code come last. */
export function markerOf(tag: string): Buffer {
  // The first byte never occurs in UTF-8, so text is never held back as a possible marker.
  return Buffer.from(`\u00F5${tag}`, "latin1");
}

export function sessionScript(
  slot: Slot,
  tag: string,
  { script, hasInput, terminal }: SessionCommand,
): string {
  const mark = printBytes(markerOf(tag));
  const directory = `/run/session-${tag}`;
  const input =
    terminal === undefined
      ? hasInput
        ? `open 6 ${portDevice(slot.stdin ?? 0)}; echo >&6; exec < <(cat <&6; read -r _ <&5 || read -r _ <>/run/never)`
        : ""
      : `exec <>${slot.terminal}; ${sh`stty raw -echo rows ${terminal.rows} cols ${terminal.columns}`}`;
  // The slot's previous session misses a disconnection that a new connection follows at once, so the new
  // session ends it and waits for the ports. A write blocks until the host has connected.
  const session = `open() { until eval "command exec $1<>$2"; do ${nap}; done; }
running() { until [ -s pid ] || [ -e ended ]; do ${nap}; done; [ ! -e ended ] && { read -r pid <pid || :; }; }
stop() { running && kill -9 -$pid $pid; }
finish() { [ ! "$launched" ] || stop; rm -r ${directory} $0; kill -9 0; }
trap finish TERM
mkdir ${directory} && cd ${directory} || exit
read -r leader previous </run/slot-${slot.stdout} && [ -d $previous ] && kill $leader
echo $$ $PWD >/run/slot-${slot.stdout}
open 4 ${portDevice(slot.stdout)}; open 5 ${portDevice(slot.stderr)}
${input}
${mark} >&4; ${mark} >&5
exec 7<&0
{
  exec <&7 > >(exec cat >&4) 2> >(exec cat >&5) 4>&- 5>&- 6>&- 7>&-
  ${script}
  code=$?; : >ended
  ${mark}; printf %03d $code; ${mark} >&2; printf %03d $code >&2
} &
launched=1
while read -r command rows columns; do
  case $command in
    kill) stop ;;
    resize) running && stty -F /proc/$pid/fd/0 rows $rows cols $columns ;;
  esac
done <&4
finish`;
  // `jobs` makes the shell forget finished sessions. The script is in a file, because arguments are limited.
  return `${printBytes(session)} >${directory}.sh
setsid sh ${directory}.sh </dev/null >/dev/null 2>&1 8>&- & jobs >/dev/null`;
}

/** Returns the script that runs an OCI process in the container. `process` is its JSON text. */
export function execScript(process: string, hasTerminal: boolean): string {
  return `${printBytes(process)} >process.json
crun --log error exec ${hasTerminal ? "--tty" : ""} --process process.json --pid-file pid program
code=$?
if [ ! -s pid ]; then
  grep -qiE 'not found|no such file' error && code=127 || code=126
fi
status() { return $code; }; status`;
}
