/** Runs a program to its end, for what it says: a tool of the machine, or a child of this program. Never by a shell. */
export interface ProgramOptions {
  /** All of its standard input. */
  readonly input?: string;
  /** In place of this process's environment. */
  readonly env?: Readonly<Record<string, string | undefined>>;
  /** The program is killed after this time, at the signal, or when it has written more than this. */
  readonly timeoutMs?: number;
  readonly signal?: AbortSignal;
  readonly outputBytesMax?: number;
  /** In a session of its own, out of reach of the terminal's Ctrl-C. */
  readonly detached?: boolean;
}

export interface ProgramEnd {
  /** 128 and the signal's number when a signal ended it. */
  readonly exitCode: number;
  readonly isKilled: boolean;
  readonly stdout: string;
  readonly stderr: string;
}

/**
 * Rejects only when the program cannot be started.
 * The program has begun when the call returns, so it is in the namespaces that the caller is in.
 */
export async function runProgram(
  words: readonly string[],
  options: ProgramOptions = {},
): Promise<ProgramEnd> {
  const { input, timeoutMs, outputBytesMax, ...others } = options;
  const child = Bun.spawn([...words], {
    ...others,
    stdio: [input === undefined ? "ignore" : Buffer.from(input), "pipe", "pipe"],
    killSignal: "SIGKILL",
    ...(timeoutMs === undefined ? {} : { timeout: timeoutMs }),
    ...(outputBytesMax === undefined ? {} : { maxBuffer: outputBytesMax }),
  });
  const [stdout, stderr, exitCode] = await Promise.all([
    child.stdout.text(),
    child.stderr.text(),
    child.exited,
  ]);
  return { exitCode, isKilled: child.signalCode === "SIGKILL", stdout, stderr };
}
