/**
 * Reads the ignored signals and open files that this process has inherited, and passes them on to a child.
 * `Bun.spawn` would reset both.
 */
import { readdirSync, readFileSync, readlinkSync } from "node:fs";
import { constants } from "node:os";
import { isErrno } from "./files.ts";
import { cString, cStringArray, openLibc, SystemCallError } from "./libc.ts";

export interface Inheritance {
  /** Signal numbers. */
  readonly ignored: readonly number[];
  /** File descriptors above 2, in ascending order. */
  readonly fds: readonly number[];
}

const { SIGPIPE, SIGXFSZ, SIGCHLD } = constants.signals;
/**
 * Bun always ignores SIGPIPE and SIGXFSZ at startup, so it is unknown whether the parent process ignored them
 * too.
 */
const ignoredByBun = [SIGPIPE, SIGXFSZ];
/**
 * glibc's two internal signals. glibc's posix_spawn would leave them ignored in the child, so they are reset
 * explicitly. sigaddset rejects both numbers, so their bits are set directly.
 */
const libcSignals = [32, 33];
/** Constants from signal.h, fcntl.h, spawn.h and sys/wait.h. They are the same in glibc and musl. */
const [defaultHandler, ignoreHandler] = [0, 1];
const [setFdFlags, closeOnExec] = [2, 1];
const [spawnSetDefaults, spawnSetMask] = [4, 8];
const noHang = 1;
/** An upper bound on the sizes of `sigset_t`, `posix_spawnattr_t` and `posix_spawn_file_actions_t`. */
const structBytes = 512;

const openCalls = () =>
  openLibc({
    signal: { args: ["i32", "u64"], returns: "ptr" },
    fcntl: { args: ["i32", "i32", "i32"], returns: "i32" },
    waitpid: { args: ["i32", "ptr", "i32"], returns: "i32" },
    posix_spawnattr_init: { args: ["ptr"], returns: "i32" },
    posix_spawnattr_setflags: { args: ["ptr", "i16"], returns: "i32" },
    posix_spawnattr_setsigdefault: { args: ["ptr", "ptr"], returns: "i32" },
    posix_spawn_file_actions_init: { args: ["ptr"], returns: "i32" },
    posix_spawn_file_actions_adddup2: { args: ["ptr", "i32", "i32"], returns: "i32" },
    posix_spawn_file_actions_destroy: { args: ["ptr"], returns: "i32" },
    posix_spawnp: { args: ["ptr", "ptr", "ptr", "ptr", "ptr", "ptr"], returns: "i32" },
  });
let calls: ReturnType<typeof openCalls> | undefined;
const libc = () => (calls ??= openCalls()).symbols;

/**
 * Returns the ignored signals and open file descriptors that this process inherited. Call it before the
 * process installs a signal handler or opens a file.
 */
export function readInheritance(): Inheritance {
  const [, mask = "0"] = /^SigIgn:\s*(\w+)/m.exec(readFileSync("/proc/self/status", "latin1")) ?? [];
  const isIgnored = (signal: number) => ((BigInt(`0x${mask}`) >> BigInt(signal - 1)) & 1n) === 1n;
  // Leave out SIGCHLD, because a process that ignores it cannot read the exit codes of its children.
  const ignored = Array.from({ length: 31 }, (_, index) => index + 1).filter(
    (signal) => isIgnored(signal) && ![...ignoredByBun, SIGCHLD].includes(signal),
  );
  // The anon_inode descriptors belong to Bun's event loop, so they were not inherited.
  return { ignored, fds: openFds().filter((fd) => targetOf(fd)?.startsWith("anon_inode:") === false) };
}

function openFds(): readonly number[] {
  const fds = readdirSync("/proc/self/fd").map(Number);
  return fds.filter((fd) => fd > 2).toSorted((a, b) => a - b);
}

/**
 * Returns the path behind a descriptor, or undefined if the descriptor is closed. For example, the descriptor
 * used to list /proc/self/fd appears in that list but is closed afterwards.
 */
function targetOf(fd: number): string | undefined {
  try {
    return readlinkSync(`/proc/self/fd/${fd}`);
  } catch (error) {
    if (isErrno(error, "ENOENT")) return undefined;
    throw error;
  }
}

/** Ignores the signals in this process, in place of any handler. */
export function ignoreSignals(signals: readonly number[]): void {
  for (const signal of signals) libc().signal(signal, ignoreHandler);
}

/** Terminates this process with the signal's default action. */
export function terminateWithSignal(signal: "SIGINT"): void {
  libc().signal(constants.signals[signal], defaultHandler);
  process.kill(process.pid, signal);
}

/** A child process that inherits the signals which this process ignores. */
export class InheritingChild {
  readonly pid: number;
  #exitCode: number | undefined;

  /**
   * Starts the command as execvp(3) would. This process's descriptors 3, 4 and so on become the child's `fds`.
   * Throws a SystemCallError if the command cannot be run.
   */
  constructor(command: readonly string[], env: NodeJS.ProcessEnv, fds: readonly number[]) {
    for (const fd of openFds()) libc().fcntl(fd, setFdFlags, closeOnExec);
    const lines = Object.entries(env).map(([name, value = ""]) => `${name}=${value}`);
    let { pid, errno } = spawn(command, lines, fds);
    // A script without a `#!` line is run by the shell. The command is passed as arguments, so the shell
    // never parses it.
    if (errno === constants.errno.ENOEXEC)
      ({ pid, errno } = spawn(["/bin/sh", "-c", 'exec "$0" "$@"', ...command], lines, fds));
    if (errno !== 0) throw new SystemCallError(`${JSON.stringify(command[0])} cannot be run`, errno);
    this.pid = pid;
  }

  /** Returns the exit code, 128 + the number of the signal that ended the child, or undefined while it runs. */
  poll(): number | undefined {
    const status = new Int32Array(1);
    if (this.#exitCode !== undefined || libc().waitpid(this.pid, status, noHang) !== this.pid)
      return this.#exitCode;
    const [word = 0] = status;
    this.#exitCode = (word & 0x7f) === 0 ? (word >> 8) & 0xff : 128 + (word & 0x7f);
    return this.#exitCode;
  }

  /** Signals the child. Does nothing if the child has exited or has switched to another user. */
  kill(signal: NodeJS.Signals): void {
    try {
      if (this.poll() === undefined) process.kill(this.pid, signal);
    } catch (error) {
      if (!isErrno(error, "EPERM")) throw error;
    }
  }
}

function spawn(command: readonly string[], env: readonly string[], fds: readonly number[]) {
  const struct = () => new BigUint64Array(structBytes / 8);
  const [attributes, actions, defaults] = [struct(), struct(), struct()];
  defaults[0] = [...ignoredByBun, ...libcSignals].reduce(
    (set, signal) => set | (1n << BigInt(signal - 1)),
    0n,
  );
  libc().posix_spawnattr_init(attributes);
  libc().posix_spawnattr_setsigdefault(attributes, defaults);
  // A newly initialised attribute has an empty signal mask, so the child starts with no signal blocked.
  libc().posix_spawnattr_setflags(attributes, spawnSetDefaults | spawnSetMask);
  libc().posix_spawn_file_actions_init(actions);
  // Descriptor 3 + index moves to the same or a higher number. Going in descending order therefore never
  // overwrites a descriptor that is yet to be moved.
  for (const [index, fd] of [...fds.entries()].toReversed())
    libc().posix_spawn_file_actions_adddup2(actions, 3 + index, fd);
  const pid = new Int32Array(1);
  const file = cString(command[0] ?? "");
  const errno = libc().posix_spawnp(pid, file, actions, attributes, cStringArray(command), cStringArray(env));
  libc().posix_spawn_file_actions_destroy(actions);
  return { pid: pid[0] ?? 0, errno };
}
