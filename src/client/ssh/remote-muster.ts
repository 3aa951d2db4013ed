/**
 * Runs the remote machine's own `muster` over ssh, for work that needs its disk or kernel. The command has
 * the permissions of the login account.
 */
import { basename, dirname } from "node:path";
import * as v from "valibot";
import { AgentUnreachable, CommandFailure } from "../failures.ts";
import { formatSshCommand, type Host } from "./host.ts";
import type { Login, RunResult } from "./login.ts";
import { shellQuote } from "../../format/shell-quote.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";

export interface RemoteCommand<T> {
  /** The arguments after `muster`. */
  readonly words: readonly string[];
  /** The command's standard input, which appears on no command line. */
  readonly input?: string;
  /** The arguments to suggest after `sudo muster` if the account lacks permission. */
  readonly bySudo: string;
  /** Parses the output. Returns undefined if the output is not from this command. */
  readonly read: (out: Buffer) => T | undefined;
}

/** Limits for a remote command. The size limit must fit a backup, which is the largest output. */
const limits = { timeoutMs: 120_000, bytesMax: 160 * 1024 * 1024 };
/** Marks the start of the output, because an account's shell startup files may print before it. */
const mark = "-- muster begins --";
const notFound = 127;
const sshFailed = 255;

const placeSchema = v.object({
  file: v.exactOptional(v.string()),
  line: v.exactOptional(v.number()),
  column: v.exactOptional(v.number()),
  path: v.exactOptional(v.string()),
  message: v.string(),
});
export const failureSchema = v.pipe(
  v.string(),
  v.parseJson(),
  v.object({
    problem: v.object({
      code: v.string(),
      message: v.string(),
      places: v.exactOptional(v.array(placeSchema)),
      next: v.exactOptional(v.string()),
    }),
  }),
);

/**
 * Runs the command and returns its parsed output. Throws CommandFailure or AgentUnreachable if `read` cannot
 * parse the output.
 */
export async function runRemoteMuster<T>(
  login: Pick<Login, "run">,
  host: Host,
  command: RemoteCommand<T>,
): Promise<T> {
  const args = ["--json", ...agentFlags(host), ...command.words].map(shellQuote).join(" ");
  // Setting MUSTER_DATA_DIR overrides the remote account's current context.
  const script = `unset MUSTER_HOST MUSTER_CONTEXT
    export MUSTER_DATA_DIR="\${MUSTER_DATA_DIR:-/var/lib/muster}"
    echo '${mark}'
    printf %s ${shellQuote(command.input ?? "")} | muster ${args}\n`;
  const ran = await login.run(script, limits);
  const at = ran.out.indexOf(`${mark}\n`);
  const out = ran.out.subarray(at < 0 ? ran.out.length : at + mark.length + 1);
  const response = out.length === 0 || ran.code === sshFailed ? undefined : command.read(out);
  if (response !== undefined) return response;
  throw failureOf({ ...ran, hasBegun: at >= 0 }, host, command);
}

/**
 * Returns the flags that select the agent. A socket named `muster.sock` identifies the agent's data
 * directory, unless the socket is in `people/`, the directory of per-user sockets.
 */
function agentFlags({ socketPath }: Host): readonly string[] {
  if (socketPath === undefined) return [];
  const directory = dirname(socketPath);
  const isInData = basename(socketPath) === "muster.sock" && basename(directory) !== "people";
  return isInData ? ["--data-dir", directory] : ["--socket", socketPath];
}

function failureOf(
  { code, errors, hasBegun }: RunResult & { readonly hasBegun: boolean },
  host: Host,
  { words: [name], bySudo }: RemoteCommand<unknown>,
): Error {
  const ssh = formatSshCommand(host);
  const what = `muster ${name} on ${host.url}`;
  const failed = (message: string, next: string): Error =>
    new CommandFailure({ code: "failed", message, next });
  const last = errors.trim().split("\n").at(-1) ?? "";
  if (code === null)
    return new CommandFailure({
      code: "timeout",
      message: `${what} took more than ${limits.timeoutMs / 1000} s, or printed more than ${limits.bytesMax / 2 ** 20} MiB`,
      next: `run it on that machine: ${ssh}`,
    });
  if (code === sshFailed)
    return new AgentUnreachable({
      code: "unreachable",
      message: `${what} did not finish: the connection broke off, or sshd allows no commands`,
      next: `run the command again; check that ${ssh} true works`,
    });
  if (!hasBegun)
    return failed(
      `${name} must run on the machine, but the account of ${host.url} cannot run commands`,
      "use an account with a shell",
    );
  if (code === notFound)
    return failed(
      `${name} must run on the machine, but ${host.url} has no muster in its PATH`,
      `install it there; ${ssh} 'echo $PATH' shows the search path`,
    );
  const parsed = v.safeParse(failureSchema, last);
  if (!parsed.success)
    return failed(
      `${what} exited with code ${code} and unreadable output${last === "" ? "" : `: ${last}`}`,
      `run it on that machine: ${ssh}`,
    );
  const { problem } = parsed.output;
  const message = `${host.url}: ${problem.message}`;
  if (problem.code === "forbidden")
    return new CommandFailure({
      code: "forbidden",
      message,
      next: `log in as root, or use sudo there: ${ssh} sudo muster ${bySudo}`,
    });
  // Rewrite the hint, because `--data-dir` cannot be combined with `--host`.
  const next = problem.next?.replace(
    /(data )?directory with --data-dir$/,
    "socket in the host: ssh://USER@MACHINE/DATA-DIR/muster.sock",
  );
  const reworded = { ...problem, message, ...omitUndefined({ next }) };
  if (problem.code === "unreachable") return new AgentUnreachable({ ...reworded, code: "unreachable" });
  return new CommandFailure({ ...reworded, code: problem.code === "usage" ? "usage" : "failed" });
}
