/** A process that runs in a container with its standard streams connected to a caller. */

export interface TerminalSize {
  readonly columns: number;
  readonly rows: number;
}

export interface ExecRequest {
  readonly args: readonly string[];
  readonly env: readonly string[];
  /** If undefined, there is no terminal, and stdout and stderr are separate. */
  readonly terminal?: { readonly columns: number; readonly rows: number };
  readonly user?: string;
  readonly workingDirectory?: string;
  /** If false, standard input is closed from the start, as for a probe. */
  readonly hasInput?: false;
}

/** A process started inside a running container, or the container's main process for an attach. */
export interface ExecSession {
  /**
   * The process's output, in order. With a terminal, all output is `stdout`. The stream ends when the process
   * has exited.
   */
  readonly output: AsyncIterable<{
    readonly stream: "stdout" | "stderr";
    readonly data: Uint8Array;
  }>;
  write(data: Uint8Array): Promise<void>;
  /** Closes the process's standard input. */
  closeInput(): Promise<void>;
  /**
   * Makes a client's session stop receiving while much output is unread. `write` may then block until the
   * caller reads `output`.
   */
  enableBackpressure?(): void;
  resize(columns: number, rows: number): void;
  /**
   * Sends a signal to the process. Only sessions of a one-off run support signals; other sessions ignore the
   * call.
   */
  signal?(signal: number): void;
  /**
   * Sends SIGKILL to the process, unless it has exited. If `closeInput` has not been called, or if the agent
   * dies, the whole process group is killed, so that no child mistakes a broken session for a normal end of
   * input.
   */
  kill(): void;
  /**
   * The exit code, or 128 + the signal number if a signal killed the process. Rejects if the code is unknown,
   * as after `kill` of an attached session.
   */
  readonly exitCode: Promise<number>;
}
