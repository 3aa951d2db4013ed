import type { MusterClient } from "../../client/muster-client.ts";
import type { RemoteCommand } from "../../client/ssh/remote-muster.ts";

/** The interface through which commands access the terminal, the standard streams and signals. */
export interface Console {
  /** Writes to standard output. Rejects if the reader has closed the pipe. */
  write(data: string | Uint8Array): Promise<void>;
  /** Writes to standard error. */
  writeError(data: string | Uint8Array): Promise<void>;
  input(): AsyncIterable<Uint8Array>;
  /** Aborts at the first SIGINT or SIGTERM. */
  readonly interrupted: AbortSignal;
  /**
   * Sends SIGINT and SIGTERM to `listener` instead of aborting `interrupted`, until the returned function is
   * called. Undefined if the console has no signals.
   */
  readonly divertSignals?: ((listener: (signal: "SIGINT" | "SIGTERM") => void) => () => void) | undefined;
  /** Undefined when standard input and output are not both a terminal. */
  readonly terminal: ConsoleTerminal | undefined;
  /**
   * Whether standard output is a terminal, regardless of standard input. If absent, callers assume a terminal
   * when `terminal` is defined.
   */
  readonly isOutputTerminal?: boolean;
}

export interface ConsoleTerminal {
  size(): { readonly columns: number; readonly rows: number };
  /**
   * Switches to raw mode: keys are delivered immediately and without echo. Returns a function that restores
   * the previous mode.
   */
  raw(): () => void;
  onResize(listener: () => void): () => void;
}

/** The context that every command receives in addition to its own options. */
export interface CliContext {
  readonly console: Console;
  readonly env: Readonly<Record<string, string | undefined>>;
  /** The operating system of this computer. Defaults to `process.platform`. */
  readonly platform?: NodeJS.Platform;
  /** The exit code of the process. A thrown failure overrides it. */
  exitCode: number;
  /**
   * Set for `muster lock`: the signals that the parent process ignored, and the inherited file descriptors
   * above standard error.
   */
  readonly inherited?: { readonly ignored: readonly number[]; readonly fds: readonly number[] };
  /** Set before the command runs if it connects to a remote machine. */
  remote?: Remote;
  /** Set before the command runs: whether the user gave `--timeout` and `--json`. */
  hasTimeoutFlag?: boolean;
  hasJsonFlag?: boolean;
  /** Set before a reading command runs. Prints the note about a stale answer. */
  onStale?: () => void;
  /**
   * Set if the user gave `--host` or `--context`. The two functions add the user's flag to each `muster ...`
   * command that is suggested in normal output (`output`) or in a hint (`advice`).
   */
  aim?: { readonly output: (text: string) => string; readonly advice: (text: string) => string };
}

export interface Remote {
  readonly client: MusterClient;
  /** Runs the `muster` binary on the remote machine. */
  run<T>(command: RemoteCommand<T>): Promise<T>;
  /** Returns whether the SSH or HTTPS connection is still open, so that a request need not reconnect. */
  isOpen(): boolean;
  /** Prevents prompts and terminal output when the connection is reopened. Full-screen commands call this. */
  keepOffTerminal(): void;
  close(): Promise<void>;
}
