/** A process that runs in a container with its standard streams connected to a caller. */

export interface TerminalSize {
  readonly columns: number;
  readonly rows: number;
}

export interface ExecRequest {
  readonly args: readonly string[];
  readonly env: readonly string[];
  /** Undefined: no terminal, stdout and stderr apart. */
  readonly terminal?: { readonly columns: number; readonly rows: number };
  readonly user?: string;
  readonly workingDirectory?: string;
  /** Standard input is empty from the start, as for a probe. */
  readonly hasInput?: false;
}

/** A process started inside a running container, or the container's own when one attaches to it. */
export interface ExecSession {
  /** Output in order; with a terminal all of it is `stdout`. Ends when the process has ended. */
  readonly output: AsyncIterable<{
    readonly stream: "stdout" | "stderr";
    readonly data: Uint8Array;
  }>;
  write(data: Uint8Array): Promise<void>;
  /** Ends its standard input. */
  closeInput(): Promise<void>;
  resize(columns: number, rows: number): void;
  /** Only a session with a one-off passes signals on; others drop them. */
  signal?(signal: number): void;
  /**
   * SIGKILL to the process; harmless when it ended. Before `closeInput` its process group is killed too, and so it is
   * when the agent dies: no program takes a broken session for the end of its input.
   */
  kill(): void;
  /** 128 + signal for a death by signal. Rejects when the code is unknown, as after `kill` of an attached session. */
  readonly exitCode: Promise<number>;
}
