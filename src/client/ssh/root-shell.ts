/** Scripts that run as root on a remote machine. Accounts other than root use `sudo -n`. */
import { assert } from "../../model/assert.ts";
import { AgentUnreachable, CommandFailure } from "../failures.ts";
import { formatSshCommand, type Host } from "./host.ts";
import type { Login, RunResult } from "./login.ts";

export interface ScriptResult {
  readonly ok: boolean;
  readonly out: string;
  /** The last lines of standard error. */
  readonly errors: string;
}

/** Marks the start of each stream, because an account's shell startup files may print before it. */
const mark = "-- muster begins --";
const prologue = `echo "${mark}"; echo "${mark}" >&2; cd /; umask 022; export PATH="$PATH:/usr/local/sbin:/usr/local/bin:/usr/sbin:/sbin"`;
const timeoutMsDefault = 120_000;
const bytesMax = 16 * 1024 * 1024;
const errorLinesMax = 15;
const sshFailed = 255;

export class RootShell {
  readonly host: Host;
  readonly #login: Pick<Login, "run">;
  #sudo = "";

  private constructor(login: Pick<Login, "run">, host: Host) {
    this.#login = login;
    this.host = host;
  }

  /** Rejects with CommandFailure if the account cannot run commands as root without a password. */
  static async open(login: Pick<Login, "run">, host: Host): Promise<RootShell> {
    const shell = new RootShell(login, host);
    const isRoot = '[ "$(id -u)" = 0 ]';
    if ((await shell.run(isRoot)).ok) return shell;
    shell.#sudo = "sudo -n ";
    const { ok, errors } = await shell.run(isRoot);
    if (ok) return shell;
    throw new CommandFailure({
      code: "forbidden",
      message: `${host.url} cannot run commands as root: ${errors}`,
      next: `log in as root, or allow sudo without a password; ${formatSshCommand(host)} sudo -n sh -c id has to work first`,
    });
  }

  get usesSudo(): boolean {
    return this.#sudo !== "";
  }

  /** Returns the command with which the user can run `command` as root on the machine. */
  hint(command: string): string {
    return `${formatSshCommand(this.host)} ${this.usesSudo ? "sudo " : ""}${command}`;
  }

  /** Runs a script, which appears on no command line. Rejects if the connection breaks or the time is up. */
  async run(script: string, timeoutMs = timeoutMsDefault): Promise<ScriptResult> {
    // The braces keep the shell from running a script that has arrived only in part.
    const text = `{ ${prologue}\n${script}\n} </dev/null\n`;
    return this.#resultOf(await this.#login.run(text, { timeoutMs, bytesMax }, `${this.#sudo}sh`), timeoutMs);
  }

  /** Runs a one-line script with `input` as its standard input. */
  async pipe(input: Blob, line: string, timeoutMs: number): Promise<ScriptResult> {
    assert(!/['\\!\n]/.test(line), "sh, fish and csh read the quoted line in the same way");
    const command = `${this.#sudo}sh -c '${prologue}; ${line}'`;
    return this.#resultOf(await this.#login.run(input, { timeoutMs, bytesMax }, command), timeoutMs);
  }

  #resultOf({ code, out, errors }: RunResult, timeoutMs: number): ScriptResult {
    const { url } = this.host;
    const next = "run the command again";
    if (code === sshFailed)
      throw new AgentUnreachable({
        code: "unreachable",
        message: `the connection to ${url} broke off`,
        next,
      });
    if (code === null) {
      const message = `a command on ${url} did not finish within ${timeoutMs / 1000} s`;
      throw new CommandFailure({ code: "timeout", message, next });
    }
    // A forced command, such as the "Please login as ubuntu" of cloud images, runs instead of the script.
    const hasBegun = out.includes(mark);
    const lines = (hasBegun ? afterMark(errors) : `${out}${errors}`.trim()).split("\n");
    return {
      ok: code === 0 && hasBegun,
      out: afterMark(out.toString()),
      errors: lines.slice(-errorLinesMax).join("\n") || `exit code ${code}`,
    };
  }
}

function afterMark(text: string): string {
  return (text.split(`${mark}\n`).at(-1) ?? "").trim();
}
