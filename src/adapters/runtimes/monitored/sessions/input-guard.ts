/**
 * A watchdog that keeps a program from mistaking a broken stream for the end of its input.
 *
 * When the agent dies, the kernel closes the agent's descriptors, so a program restoring a database dump
 * would see a normal EOF and commit half of the dump. To prevent that, a shell holds a duplicate of the input
 * descriptor. If the agent dies or the session is aborted, the shell kills the program before closing the
 * duplicate.
 */
import { existsSync } from "node:fs";
import type { Subprocess } from "bun";

const shell = "/bin/sh";
/**
 * The watchdog's script: waits for EOF on standard input, then runs the kill command in its arguments. The
 * sleep keeps the input descriptor open until SIGKILL has reached every process of a PID namespace.
 */
const script = 'read -r _; "$@"; exec sleep 2';

/** Returns the command that kills a process and the process group that it leads. */
export function killGroupCommand(pid: number): readonly string[] {
  return ["kill", "-s", "KILL", "--", `-${pid}`, `${pid}`];
}

export class InputGuard {
  #child: Subprocess<"pipe", "ignore", "ignore"> | undefined;

  /**
   * `input` is the descriptor that the program's input is written to. On a machine without a shell, the
   * watchdog does nothing.
   */
  constructor(input: number, killCommand: readonly string[]) {
    if (!existsSync(shell)) return;
    this.#child = Bun.spawn([shell, "-c", script, "sh", ...killCommand], {
      stdio: ["pipe", "ignore", "ignore", input],
      env: { PATH: process.env["PATH"] ?? "/usr/bin:/bin" },
      cwd: "/",
      // Use a separate process group, so that Ctrl-C in the agent's terminal does not kill the watchdog.
      detached: true,
    });
    this.#child.unref();
  }

  /**
   * Stops the watchdog without killing the program. Call when the input is complete or the program has
   * exited.
   */
  release(): void {
    this.#child?.kill("SIGKILL");
    this.#child = undefined;
  }

  /**
   * Makes the watchdog kill the program. Returns false if no watchdog is running, for example after
   * `release`.
   */
  trigger(): boolean {
    const child = this.#child;
    this.#child = undefined;
    void child?.stdin.end();
    return child !== undefined;
  }
}
