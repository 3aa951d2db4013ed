/**
 * Where the near end of a forwarding lies. A shell in a session of its own waits for the end of a pipe that only this process
 * holds, then ends ssh and removes the directory: so nothing stays behind after SIGKILL either.
 */
import { randomBytes } from "node:crypto";
import { accessSync, constants, mkdirSync } from "node:fs";
import { join } from "node:path";
import { isPlainPath } from "./host.ts";

/** Each line names the process that is to end, or none. The children of ssh are its proxies. */
const sweep = `
trap '' HUP INT TERM
while read -r line; do pid=$line; done
[ -z "$pid" ] || kill $pid $(cat /proc/$pid/task/$pid/children)
rm -rf -- "$1"`;

/** ssh makes its control socket under a name that is 17 characters longer. */
const parentLengthMax = 60;
/** A process that outlives the sweeper's SIGTERM by so long gets SIGKILL. */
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

  /** The process ends with the directory. */
  hold(child: Child): void {
    this.#child = child;
    this.#tell(`${child.pid}`);
    // Its number may soon be that of another process.
    void child.exited.then(() => this.#tell(""));
  }

  /** Resolves when the process has ended, too: the sweeper only sends the signal. */
  async remove(): Promise<void> {
    if (!this.#isRemoved) void this.#sweeper.stdin.end();
    this.#isRemoved = true;
    await this.#sweeper.exited;
    const timer = setTimeout(() => this.#child?.kill("SIGKILL"), graceMs);
    await this.#child?.exited;
    clearTimeout(timer);
  }

  #tell(line: string): void {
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
