/**
 * A temporary directory for the local ends of forwarded sockets. A detached shell (the sweeper) waits for EOF
 * on a pipe that only this process holds, then kills ssh and removes the directory. Cleanup therefore happens
 * even after SIGKILL.
 */
import { randomBytes } from "node:crypto";
import { accessSync, constants, mkdirSync } from "node:fs";
import { join } from "node:path";
import { isPlainPath } from "./host.ts";

/** A shell command that prints the children of `$pid`. macOS has no /proc, and a minimal Linux has no pgrep. */
export const listChildren = "cat /proc/$pid/task/$pid/children || pgrep -P $pid";

/**
 * The sweeper's script. Each input line replaces the pid to kill, and an empty line clears the pid. The
 * children of ssh, which are its proxy commands, are killed too.
 */
const sweep = `
trap '' HUP INT TERM
while read -r line; do pid=$line; done
[ -z "$pid" ] || kill $pid $(${listChildren})
rm -rf -- "$1"`;

/**
 * Maximum length of the parent directory. Socket paths are limited to 103 bytes on macOS, and ssh first creates its
 * control socket under a name that is 17 characters longer.
 */
const parentLengthMax = 54;
/** How long `remove` waits after the sweeper's SIGTERM before it sends SIGKILL. */
const graceMs = 1_000;

type Child = Pick<Bun.Subprocess, "pid" | "exited" | "kill">;

export class PrivateDirectory {
  readonly path: string;
  readonly #sweeper: Bun.Subprocess<"pipe", "ignore", "ignore">;
  #child: Child | undefined;
  #isRemoved = false;

  constructor(env: Readonly<Record<string, string | undefined>>) {
    const parent = [env["XDG_RUNTIME_DIR"], env["TMPDIR"]].find(isFit) ?? "/tmp";
    this.path = join(parent, `muster-ssh-${randomBytes(6).toString("hex")}`);
    mkdirSync(this.path, { mode: 0o700 });
    this.#sweeper = Bun.spawn(["/bin/sh", "-c", sweep, "muster-sweeper", this.path], {
      cwd: "/",
      stdio: ["pipe", "ignore", "ignore"],
      detached: true,
    });
  }

  /** Registers a process to be killed when the directory is removed. */
  hold(child: Child): void {
    this.#child = child;
    this.#sendToSweeper(`${child.pid}`);
    // Clear the pid after the exit, because it may soon be reused.
    void child.exited.then(() => this.#sendToSweeper(""));
  }

  /**
   * Removes the directory, and waits for the process registered with `hold` to exit. The sweeper only sends
   * SIGTERM and does not wait.
   */
  async remove(): Promise<void> {
    if (!this.#isRemoved) void this.#sweeper.stdin.end();
    this.#isRemoved = true;
    await this.#sweeper.exited;
    const timer = setTimeout(() => this.#child?.kill("SIGKILL"), graceMs);
    await this.#child?.exited;
    clearTimeout(timer);
  }

  #sendToSweeper(line: string): void {
    if (this.#isRemoved || this.#sweeper.killed) return;
    void this.#sweeper.stdin.write(`${line}\n`);
    void this.#sweeper.stdin.flush();
  }
}

function isFit(directory: string | undefined): boolean {
  if (directory === undefined || directory.length > parentLengthMax || !isPlainPath(directory)) return false;
  try {
    accessSync(directory, constants.W_OK);
    return true;
  } catch {
    return false;
  }
}
