/** The shell scripts that start and control the container's program in the guest. */
import type { TerminalSize } from "../../../../model/container/exec.ts";
import { guestCgroup } from "./guest-config.ts";
import { portDevice, ports, programTerminal } from "./ports.ts";
import { printBytes, quote, sh } from "./shell.ts";

export const programPidFile = "/run/pid";
/** Sleeps briefly without starting a process, which is expensive under emulation. */
export const nap = "read -r -t 0.02 _ <>/run/never";

/**
 * Lets the program's output flow. Send this after the reply to `startScript`: an attached client reads only
 * after the start, and until then its unread output could block QEMU.
 */
export const releaseScript = "exec 7<>/run/released";

/** Stores crun's configuration, and the script that runs the program and then stops the guest. */
export function programLines(config: string, input: "none" | "pipe" | "terminal"): readonly string[] {
  const crun = `crun --log /run/error run --no-pivot --pid-file ${programPidFile} -b /b program`;
  const stdin = {
    none: "/dev/null",
    pipe: `<(exec cat ${portDevice(ports.stdin)} 2>&- 3>&-)`,
    terminal: programTerminal,
  };
  // The program gets pipes, because a port can be opened only once, which would break /dev/stdout.
  const script = `relay() { : </run/released; exec cat >$1; }
{
  { ${crun} < ${stdin[input]} 2>&1 >&3 3>&-; echo $? >/run/code; } | relay ${portDevice(ports.stderr)}
} 3>&1 | relay ${portDevice(ports.stdout)}
read -r code </run/code
while read -r name kills && [ $name != oom_kill ]; do :; done </sys/fs/cgroup${guestCgroup}/memory.events
echo $code $kills >${portDevice(ports.code)}
# Closed TCP sockets may still have data to send.
end=$((EPOCHSECONDS + 5))
while [ $EPOCHSECONDS -lt $end ] && grep -qE ':.... (04|09|0B) ' /proc/net/tcp /proc/net/tcp6; do ${nap}; done
echo 0 >/proc/sys/kernel/printk
reboot -nf`;
  return [`${printBytes(config)} >/b/config.json`, `${printBytes(script)} >/b/run`];
}

/** Starts the program unless it has been started. Fails with crun's message if the program cannot run. */
export const startScript: string = `[ "$started" ] || { started=1; . /b/run >/dev/null 2>&1 8>&- & }
until [ -s ${programPidFile} ] || [ -s /run/code ]; do ${nap}; done
[ -s ${programPidFile} ] || ! cat /run/error`;

export function signalScript(signal: number): string {
  return sh`read -r pid <${programPidFile}; kill -${signal} $pid`;
}

export function resizeScript({ columns, rows }: TerminalSize): string {
  const size = JSON.stringify({ height: rows, width: columns });
  return `if [ -s ${programPidFile} ]; then
  read -r pid <${programPidFile}; ${sh`stty -F /proc/$pid/root/dev/console rows ${rows} cols ${columns}`}
else sed -i ${quote(`s/"consoleSize":{[^}]*}/"consoleSize":${size}/`)} /b/config.json; fi`;
}
