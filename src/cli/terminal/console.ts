import type { MusterClient } from "../../client/muster-client.ts";
import type { FarCommand } from "../../client/ssh/far-muster.ts";

/** The caller's terminal, files and signals, as commands see them. */
export interface Console {
  /** To standard output. Rejects when nobody reads any more. */
  write(data: string | Uint8Array): Promise<void>;
  /** To standard error. */
  complain(data: string | Uint8Array): Promise<void>;
  input(): AsyncIterable<Uint8Array>;
  /** Aborts at the first SIGINT or SIGTERM. */
  readonly interrupted: AbortSignal;
  /** Until the returned function is called, these signals go to `listener` and abort nothing. Undefined: the console has no signals. */
  readonly divertSignals?: ((listener: (signal: "SIGINT" | "SIGTERM") => void) => () => void) | undefined;
  /** Undefined when standard input and output are not both a terminal. */
  readonly terminal: ConsoleTerminal | undefined;
  /** Whatever standard input is. Absent: as `terminal` says. */
  readonly isOutputTerminal?: boolean;
}

export interface ConsoleTerminal {
  size(): { readonly columns: number; readonly rows: number };
  /** Keys go through as they are typed, unechoed. The returned function undoes it. */
  raw(): () => void;
  onResize(listener: () => void): () => void;
}

/** What every command is given besides its own options. */
export interface CliContext {
  readonly console: Console;
  readonly env: Readonly<Record<string, string | undefined>>;
  /** What the process ends with; a failure that is thrown comes before it. */
  exitCode: number;
  /** Set for `muster lock`: the signals that the caller ignores, and its open files above standard error. */
  readonly inherited?: { readonly ignored: readonly number[]; readonly fds: readonly number[] };
  /** Set before a command begins that goes to other machines. */
  remote?: Remote;
  /** Set where `--host` or `--context` was typed: gives that flag to the commands that a text advises. */
  aim?: { readonly output: (text: string) => string; readonly advice: (text: string) => string };
}

export interface Remote {
  readonly client: MusterClient;
  /** Runs the machine's own `muster`. */
  ask<T>(command: FarCommand<T>): Promise<T>;
  /** Whether a request would go out without a login. */
  isOpen(): boolean;
  /** For a command that takes the whole screen: later logins ask nothing, and say nothing. */
  keepOffTerminal(): void;
  close(): Promise<void>;
}
