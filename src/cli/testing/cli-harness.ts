/**
 * Test harness: runs one command line against the agent at a socket, and captures its output and exit code.
 */
import type { CliContext, ConsoleTerminal } from "../terminal/console.ts";
import { runCli } from "../run-cli.ts";

export interface CliResult {
  readonly code: number;
  readonly out: string;
  readonly errors: string;
}

/**
 * Runs the command with `input` as its standard input. After each write to standard output, `wrote` is called
 * with all output so far. `wroteError` does the same for standard error.
 */
export async function runAgainst(
  socketPath: string,
  args: readonly string[],
  input = "",
  {
    interrupted = new AbortController().signal,
    wrote,
    wroteError,
    env = {},
    terminal,
    platform = process.platform,
  }: {
    readonly platform?: NodeJS.Platform;
    readonly env?: CliContext["env"];
    readonly terminal?: ConsoleTerminal;
    readonly interrupted?: AbortSignal;
    readonly wrote?: (out: string) => void;
    readonly wroteError?: (errors: string) => void;
  } = {},
): Promise<CliResult> {
  let out = "";
  let errors = "";
  const text = (data: string | Uint8Array): string =>
    typeof data === "string" ? data : Buffer.from(data).toString();
  const context: CliContext = {
    env: { ...env, MUSTER_SOCKET: socketPath },
    platform,
    exitCode: 0,
    console: {
      write: async (data) => {
        out += text(data);
        wrote?.(out);
      },
      writeError: async (data) => {
        errors += text(data);
        wroteError?.(errors);
      },
      input: async function* () {
        yield Buffer.from(input);
      },
      interrupted,
      terminal,
    },
  };
  const code = await runCli(args, context);
  return { code, out, errors };
}
