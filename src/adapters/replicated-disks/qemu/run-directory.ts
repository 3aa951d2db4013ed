/**
 * The volatile state of a mount, server or snapshot: its processes, sockets, keys and markers. The directory is a
 * tmpfs, so it is writable on a full disk, keeps keys off the disk, and is empty after a reboot. Processes run
 * in it and use relative paths, because socket paths are short and QEMU splits its options at commas.
 */
import { closeSync, existsSync, mkdirSync, openSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { readdir, stat } from "node:fs/promises";
import { join } from "node:path";
import { readIfExists } from "../../../linux/files.ts";
import { openLibc } from "../../../linux/libc.ts";
import { hasThreads, sendSignal, SIGKILL } from "../../../linux/processes.ts";
import { withoutControlChars } from "../../../model/sanitize.ts";
import { detachMount, runTool, toolCommand } from "./tools.ts";

const pollMs = 5;
const waitMsMax = 60_000;
/** The span of an image of 1 MiB. */
const imageBytesMin = 16 * 2 ** 20;
const PR_SET_IO_FLUSHER = 57;

const recordProcess = `read -r stat </proc/self/stat && echo "$stat" >"$0.stat" || exit`;
const temporaryLauncher = `${recordProcess}; exec "$@"`;

/**
 * The process dies with the agent until it is recorded, so the next agent finds every survivor. The priorities
 * need capabilities that an agent in a container may lack. With autogroups, a nice value counts only within a
 * session (sched(7)).
 */
const lastingLauncher = `${recordProcess}
{ echo -1000 >/proc/self/oom_score_adj; renice -n -15 -p $$; echo -15 >/proc/self/autogroup; } >/dev/null 2>&1
exec setpriv --pdeathsig clear "$@"`;

/** The file descriptors 0, 1 and 3 of a new process. */
export interface Descriptors {
  readonly stdin?: number;
  readonly stdout?: number;
  readonly socket?: number;
}

export class RunDirectory {
  readonly path: string;
  readonly #launcher: string;
  #imageDescriptor = "";

  /** The processes outlive the agent and have a high priority, unless `isTemporary` is set. */
  constructor(path: string, { isTemporary } = { isTemporary: false }) {
    this.path = path;
    this.#launcher = isTemporary ? temporaryLauncher : lastingLauncher;
  }

  get exists(): boolean {
    return this.has("created");
  }

  async create(): Promise<void> {
    await this.destroy();
    await runTool("mount", "-t", "tmpfs", "-o", "mode=700,nosuid,nodev,noexec", "tmpfs", this.path);
    this.write("created");
  }

  destroy(): Promise<void> {
    return detachMount(this.path);
  }

  at(name: string): string {
    return join(this.path, name);
  }

  has(name: string): boolean {
    return existsSync(this.at(name));
  }

  read(name: string): string | undefined {
    return readIfExists(this.at(name));
  }

  /** Replaces a file atomically. */
  write(name: string, text = ""): void {
    writeFileSync(this.at("part"), text, { mode: 0o600 });
    renameSync(this.at("part"), this.at(name));
  }

  makeDirectory(name: string): void {
    mkdirSync(this.at(name), { recursive: true });
  }

  delete(...names: readonly string[]): void {
    for (const name of names) rmSync(this.at(name), { force: true });
  }

  /** Returns the last line that a process wrote to stderr, or the empty string. */
  lastError(name: string): string {
    return withoutControlChars(this.read(`${name}.log`)?.slice(-500).trim().split("\n").at(-1) ?? "");
  }

  /**
   * Starts a process, and resolves once `isReady`, by default when the file
   * `NAME.ready` exists. The caller can close the descriptors as soon as this method returns its promise.
   */
  async start(
    name: string,
    argv: readonly string[],
    options: Descriptors & { readonly isReady?: () => boolean } = {},
  ): Promise<void> {
    const {
      stdin = "ignore",
      stdout = "ignore",
      socket = "ignore",
      isReady = () => this.has(`${name}.ready`),
    } = options;
    this.delete(`${name}.ready`, `${name}.log`);
    const log = openSync(this.at(`${name}.log`), "a");
    // Children inherit this flag. Without it, reclaiming memory for them can wait for their own device.
    const libc = openLibc({ prctl: { args: ["i32", "u64", "u64", "u64", "u64"], returns: "i32" } });
    let child: Bun.Subprocess;
    try {
      libc.symbols.prctl(PR_SET_IO_FLUSHER, 1, 0, 0, 0);
      child = Bun.spawn([...toolCommand("sh", "-c", this.#launcher, name, ...argv)], {
        cwd: this.path,
        env: { PATH: process.env["PATH"] },
        stdio: [stdin, stdout, log, socket],
        detached: true,
      });
    } finally {
      libc.symbols.prctl(PR_SET_IO_FLUSHER, 0, 0, 0, 0);
      libc.close();
      closeSync(log);
    }
    child.unref();
    await poll(() => isReady() || child.exitCode !== null || child.signalCode !== null);
    if (isReady()) return;
    child.kill("SIGKILL");
    throw new Error(`${argv[0]} did not start: ${this.lastError(name) || "no message"}`);
  }

  /** Returns the pid of a process that still runs. The start time tells it from a later process. */
  pidOf(name: string): number | undefined {
    const recorded = this.read(`${name}.stat`);
    if (!recorded) return undefined;
    const pid = Number.parseInt(recorded);
    const current = readIfExists(`/proc/${pid}/stat`);
    return current && startTime(current) === startTime(recorded) && hasThreads(pid) ? pid : undefined;
  }

  isRunning(name: string): boolean {
    return this.pidOf(name) !== undefined;
  }

  /** Returns whether a process is stopped, or waits in the kernel without being interruptible. */
  isBlocked(name: string): boolean {
    return isTaskBlocked(`/proc/${this.pidOf(name)}`);
  }

  /** Like `isBlocked`, for any thread of the process. */
  async hasBlockedThread(name: string): Promise<boolean> {
    const tasks = `/proc/${this.pidOf(name)}/task`;
    return (await readdir(tasks).catch(() => [])).some((thread) => isTaskBlocked(join(tasks, thread)));
  }

  /** Returns a path of the image that a process has open, which is its only large file outside this directory. */
  async imageOf(name: string): Promise<string | undefined> {
    const pid = this.pidOf(name);
    if (pid === undefined) return undefined;
    const pathOf = (descriptor: string): string => `/proc/${pid}/fd/${descriptor}`;
    const { dev } = await stat(this.path);
    const isImage = (descriptor: string): Promise<boolean> =>
      stat(pathOf(descriptor)).then(
        (file) => file.dev !== dev && file.size >= imageBytesMin,
        () => false,
      );
    if (await isImage(this.#imageDescriptor)) return pathOf(this.#imageDescriptor);
    for (const descriptor of await readdir(pathOf("")).catch(() => []))
      if (await isImage(descriptor)) return pathOf((this.#imageDescriptor = descriptor));
    return undefined;
  }

  /** Kills processes, and waits for all their threads. The kernel finishes their asynchronous I/O first. */
  async kill(...names: readonly string[]): Promise<void> {
    for (const name of names) {
      const pid = this.pidOf(name);
      if (pid !== undefined) sendSignal(pid, SIGKILL);
    }
    for (const name of names)
      if (!(await poll(() => !this.isRunning(name))))
        throw new Error(`process ${this.pidOf(name)} does not exit after SIGKILL; check this machine's disk`);
  }
}

function isTaskBlocked(directory: string): boolean {
  const current = readIfExists(`${directory}/stat`) ?? "";
  return /^\) [DTt]/.test(current.slice(current.lastIndexOf(")")));
}

function startTime(stat: string): string | undefined {
  return stat.slice(stat.lastIndexOf(")") + 2).split(" ")[19];
}

/** Returns whether the condition became true in time. */
export async function poll(condition: () => boolean): Promise<boolean> {
  for (let waitedMs = 0; waitedMs < waitMsMax; waitedMs += pollMs) {
    if (condition()) return true;
    await Bun.sleep(pollMs);
  }
  return false;
}
