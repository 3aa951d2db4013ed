import { omitUndefined } from "../model/omit-undefined.ts";

/** Runs a host tool or a child of this binary to completion and captures its output. No shell is involved. */
export interface ProgramOptions {
  /** The complete standard input. */
  readonly input?: string;
  /** The program's whole environment, used instead of the environment of this process. */
  readonly env?: Readonly<Record<string, string | undefined>>;
  /**
   * The program is killed after `timeoutMs`, when `signal` aborts, or when its output exceeds
   * `outputBytesMax`.
   */
  readonly timeoutMs?: number;
  readonly signal?: AbortSignal;
  readonly outputBytesMax?: number;
  /** Runs the program in its own session, so that Ctrl-C in the terminal does not reach it. */
  readonly detached?: boolean;
}

export interface ProgramResult {
  /** The exit status, or 128 plus the signal number if a signal killed the program. */
  readonly exitCode: number;
  readonly isKilled: boolean;
  readonly stdout: string;
  readonly stderr: string;
}

/**
 * Runs a program and returns its exit code and output. Rejects only if the program cannot be started. The
 * process is spawned synchronously, so it inherits the caller's current namespaces.
 */
export async function runProgram(
  argv: readonly string[],
  options: ProgramOptions = {},
): Promise<ProgramResult> {
  const { input, timeoutMs, outputBytesMax, ...others } = options;
  const child = Bun.spawn([...argv], {
    ...others,
    stdio: [input === undefined ? "ignore" : Buffer.from(input), "pipe", "pipe"],
    killSignal: "SIGKILL",
    ...omitUndefined({ timeout: timeoutMs, maxBuffer: outputBytesMax }),
  });
  const [stdout, stderr, exitCode] = await Promise.all([
    child.stdout.text(),
    child.stderr.text(),
    child.exited,
  ]);
  return { exitCode, isKilled: child.signalCode === "SIGKILL", stdout, stderr };
}

/** Runs a program and returns its stdout. Rejects with the program's message unless it exits with 0. */
export async function programOutput(argv: readonly string[], options?: ProgramOptions): Promise<string> {
  const { exitCode, stdout, stderr } = await runProgram(argv, options);
  if (exitCode === 0) return stdout;
  throw new Error(stderr.trim().split("\n").slice(-3).join("; ") || `${argv[0]} exited with ${exitCode}`);
}
