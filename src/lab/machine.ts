/**
 * A lab machine: its own network, PID, mount, UTS and IPC namespaces, a private /run, and a directory as its
 * disk. Killing the machine's init process (PID 1) instantly kills all of the machine's processes, including
 * containers, and removes the machine's mounts. The disk is preserved, as after a power cut.
 */
import { readFileSync } from "node:fs";
import { processesByContainer, thawCgroups } from "./cgroups.ts";
import { LabError } from "./errors.ts";
import { allPids, argumentsOf, isAlive, killProcess, parentOf, pidNamespace } from "./processes.ts";

export interface MachineOptions {
  readonly name: string;
  /** A command-line argument by which later commands find the init process. Contains `LAB/NAME`. */
  readonly mark: string;
  readonly networkNamespace: string;
}

const bootWaitMs = 10_000;
const pollMs = 2;
/** A scan of all processes is too slow for every poll. */
const pollsPerScan = 50;

// The script of the machine's init process. PID 1 must reap daemonized processes such as conmon, and a shell
// does that while it waits for `sleep`.
const bootScript = [
  "mount -t tmpfs -o mode=755 tmpfs /run",
  'hostname "$1"',
  "echo booted",
  "exec >/dev/null 2>&1",
  "while :; do sleep 86400; done",
].join("\n");

/** Returns a marker argument that only this machine's boot processes have. */
export function machineMark(lab: string, name: string): string {
  return `muster-machine=${lab}/${name}`;
}

/**
 * Boots the machine and resolves with the host pid of its init process. A failed boot leaves nothing behind.
 */
export async function boot(options: MachineOptions): Promise<number> {
  const outer = Bun.spawn(
    [
      ...["nsenter", `--net=/run/netns/${options.networkNamespace}`, "--"],
      ...["unshare", "--mount", "--pid", "--uts", "--ipc", "--fork", "--kill-child=SIGKILL", "--mount-proc"],
      ...["--", "sh", "-ec", bootScript, options.mark, options.name],
    ],
    // Use a new session, so that terminal signals do not reach the machine.
    { cwd: "/", stdin: "ignore", stdout: "pipe", stderr: "pipe", detached: true },
  );
  const reader = outer.stdout.getReader();
  const timer = setTimeout(() => outer.kill("SIGKILL"), bootWaitMs);
  const first = new TextDecoder().decode((await reader.read()).value);
  clearTimeout(timer);
  const pid = childOf(outer.pid);
  if (!first.startsWith("booted") || pid === undefined) {
    outer.kill("SIGKILL");
    const complaint = (await outer.stderr.text()).trim();
    throw new LabError(`machine ${options.name} did not boot: ${complaint}`, {
      code: "command-failed",
      command: "unshare",
      output: complaint,
    });
  }
  await reader.cancel();
  await outer.stderr.cancel();
  outer.unref();
  return pid;
}

function childOf(pid: number): number | undefined {
  try {
    const [first = ""] = readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8").split(" ");
    return first === "" ? undefined : Number(first);
  } catch {
    return undefined;
  }
}

/** Returns whether `pid` is still the init process that `boot` returned. */
export function isMachine(pid: number, mark: string): boolean {
  return isAlive(pid) && argumentsOf(pid)?.includes(mark) === true;
}

/** Sends SIGSTOP to all processes of the machines, including those of their containers. */
export function suspend(machines: readonly { readonly pid: number; readonly cgroup: string }[]): void {
  const namespaces = new Set(machines.flatMap(({ pid }) => pidNamespace(pid) ?? []));
  const pids = [
    ...allPids().filter((pid) => namespaces.has(pidNamespace(pid) ?? "")),
    ...machines.flatMap(({ cgroup }) => [...processesByContainer(cgroup).values()].flat()),
  ];
  for (const pid of pids) killProcess(pid, "SIGSTOP");
}

/**
 * Cuts the power, killing all of the machine's processes simultaneously. Resolves when the last process has
 * exited, including the `unshare` process that held the machine's namespaces. `cgroup` is the parent cgroup
 * of the machine's containers.
 */
export async function powerOff(pid: number, cgroup: string): Promise<void> {
  const outer = parentOf(pid);
  killProcess(pid);
  killNsenters(pid);
  await untilExited(pid, cgroup);
  if (outer === undefined || outer <= 1) return;
  while (argumentsOf(outer)?.[0] === "unshare" && isAlive(outer)) {
    // `unshare` would wait forever for an init process that zombies block.
    if (isAlive(pid)) killProcess(outer);
    await Bun.sleep(pollMs);
  }
}

/**
 * Returns the pids of the processes, except this one, that have a command-line argument for which `isMark` is
 * true.
 */
export function findMarked(isMark: (argument: string) => boolean): readonly number[] {
  return allPids().filter((pid) => pid !== process.pid && argumentsOf(pid)?.some(isMark) === true);
}

/**
 * Kills all processes that have a machine's marker argument (see `machineMark`), including those of
 * half-booted machines. Resolves with the count of killed processes.
 */
export async function powerOffMarked(isMark: (argument: string) => boolean, cgroup: string): Promise<number> {
  const found = findMarked(isMark);
  for (const pid of found) killProcess(pid);
  for (const pid of found) killNsenters(pid);
  for (const pid of found) await untilExited(pid, cgroup);
  return found.length;
}

/**
 * Waits for a killed init process, which exits only after all other processes in its PID namespace have. The
 * thaw is repeated, because the agent can freeze a container until the agent itself dies.
 */
async function untilExited(pid: number, cgroup: string): Promise<void> {
  for (let polls = 1; isAlive(pid); polls++) {
    if (polls % pollsPerScan === 0 && isBlockedByZombies(pid) && processesByContainer(cgroup).size === 0)
      return;
    await Bun.sleep(pollMs);
    thawCgroups(cgroup);
  }
}

/**
 * Returns whether only zombies keep a killed init process from exiting. The host's PID 1 inherits the commands of a
 * killed nsenter, and never reaps them in a container that runs `sleep infinity`.
 */
function isBlockedByZombies(init: number): boolean {
  const namespace = pidNamespace(init);
  if (namespace === undefined) return false;
  const others = allPids().filter((pid) => pid !== init && pidNamespace(pid) === namespace);
  return others.length > 0 && !others.some(isAlive);
}

/**
 * Kills the nsenter processes that wait on the host for a command inside the machine. If such a command is
 * suspended, its nsenter suspends itself too, and would never reap the killed command. The power-off would
 * then hang, because the machine's init process cannot exit until all of the machine's processes are reaped.
 */
function killNsenters(machine: number): void {
  const entry = inMachine(machine, []);
  const isEntry = (args: readonly string[]): boolean => entry.every((word, at) => args[at] === word);
  for (const pid of allPids()) if (isEntry(argumentsOf(pid) ?? [])) killProcess(pid);
}

/** Returns the host's path to an absolute path in the machine's mount namespace. */
export function pathInMachine(pid: number, path: string): string {
  return `/proc/${pid}/root${path}`;
}

/** Returns the command line that runs `args` inside the machine. */
export function inMachine(pid: number, args: readonly string[]): string[] {
  return ["nsenter", "-t", String(pid), "-m", "-p", "-u", "-i", "-n", "--", ...args];
}
