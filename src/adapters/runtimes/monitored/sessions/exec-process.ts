/** The local end of an exec session: the OCI runtime's `exec` command with pipes or with a terminal. */
import { closeSync } from "node:fs";
import { assert } from "../../../../model/assert.ts";
import type { ExecRequest, ExecSession } from "../../../../model/container/exec.ts";
import { ChunkQueue, type OutputChunk } from "./chunk-queue.ts";
import { wakeRelay } from "./exec-relay.ts";
import { InputGuard } from "./input-guard.ts";
import { openInputPipe } from "./input-pipe.ts";

export interface LocalProcess extends Pick<ExecSession, "output" | "write" | "closeInput" | "resize"> {
  /** The exit code, or 128 + the signal number, as in a shell. */
  readonly exited: Promise<number>;
  /** Kills the local command, as a fallback if the process in the container cannot be signalled. */
  abandon(): void;
  /**
   * Starts an InputGuard, which runs `killCommand` if the session breaks before the input is complete.
   * Returns undefined if there is no input pipe.
   */
  guardInput(killCommand: readonly string[]): InputGuard | undefined;
  readonly pid: number;
}

type PipedChild = Bun.Subprocess<number | "ignore", "pipe", "pipe">;

/**
 * Limit on unread terminal output. If the limit is exceeded, the session ends, to protect the agent's memory.
 */
const terminalBytesMax = 16 * 1024 * 1024;

/**
 * Number of empty polls after the program's exit at which the session ends. The program's own output has
 * arrived by that time. Waiting for EOF is not possible, because background children may keep the output open
 * forever.
 */
const emptyPollsMax = 10;
const pollIntervalMs = 100;
const endOfTransmission = Uint8Array.of(4);
/** OPOST of <termios.h>. */
const outputProcessing = 1;

export function spawnWithPipes(
  command: readonly string[],
  { hasInput }: Pick<ExecRequest, "hasInput">,
  /**
   * Reports whether the program in the container has exited. Needed if `command`, such as `runc exec`, may
   * outlive the program.
   */
  hasProgramEnded: () => boolean = () => false,
): LocalProcess {
  const input = hasInput === false ? undefined : openInputPipe();
  let child: PipedChild;
  try {
    child = Bun.spawn([...command], { stdio: [input?.readEnd ?? "ignore", "pipe", "pipe"] });
  } catch (error) {
    void input?.close();
    throw error;
  } finally {
    if (input !== undefined) closeSync(input.readEnd);
  }
  let guard: InputGuard | undefined;
  const closeInput = async (): Promise<void> => {
    // Ignore the failure of a pending write, which means that the command has exited.
    await input?.close().catch(() => undefined);
    guard?.release();
  };
  void child.exited.then(closeInput);
  return {
    output: mergeStreams(
      child,
      () => hasEnded(child) || hasProgramEnded(),
      () => endRelay(child),
    ),
    write: async (data) => input?.write(data),
    closeInput,
    guardInput: (killCommand) =>
      input === undefined || hasEnded(child)
        ? undefined
        : (guard = new InputGuard(input.writeEnd, killCommand)),
    pid: child.pid,
    resize: () => {},
    exited: child.exited,
    abandon: () => child.kill("SIGKILL"),
  };
}

export function spawnWithTerminal(
  command: readonly string[],
  size: { readonly columns: number; readonly rows: number },
  /**
   * True if the OCI runtime gives the process its own terminal inside the container, so that the terminal
   * created here only relays data.
   */
  isRelay = true,
): LocalProcess {
  const output = new ChunkQueue();
  const child = Bun.spawn([...command], {
    terminal: {
      cols: size.columns,
      rows: size.rows,
      data: (_terminal, data) => {
        output.push({ stream: "stdout", data });
        if (output.bytes > terminalBytesMax) child.kill("SIGKILL");
      },
      exit: () => output.end(),
    },
  });
  const terminal = child.terminal;
  assert(terminal !== undefined, "a process spawned with a terminal has one");
  // The inner terminal already converts LF to CRLF, which must not happen twice.
  if (isRelay) {
    terminal.setRawMode(true);
    // Bun's raw mode leaves output processing (OPOST) on, while the OCI runtime turns it off. Bun may
    // configure the terminal after the OCI runtime does, so clear the flag here too.
    terminal.outputFlags = terminal.outputFlags & ~outputProcessing;
  }
  const endOutput = (): void => {
    output.end();
    terminal.close();
  };
  void child.exited.then(() => setTimeout(endOutput, emptyPollsMax * pollIntervalMs).unref());
  return {
    output,
    write: async (data) => {
      terminal.write(Uint8Array.from(data));
    },
    closeInput: async () => {
      terminal.write(endOfTransmission);
    },
    // No InputGuard is needed, because a program with a terminal gets SIGHUP when the session breaks.
    guardInput: () => undefined,
    pid: child.pid,
    resize: (columns, rows) => terminal.resize(columns, rows),
    exited: child.exited,
    abandon: () => child.kill("SIGKILL"),
  };
}

function hasEnded({ exitCode, signalCode }: Bun.Subprocess): boolean {
  return exitCode !== null || signalCode !== null;
}

function endRelay(child: PipedChild): void {
  // Make `runc exec` exit by failing its next write (exec-relay.ts). Repeat until runc has exited, because
  // a cancelled stream still accepts writes for a while.
  const waking = setInterval(() => {
    if (hasEnded(child)) clearInterval(waking);
    else wakeRelay(child.pid);
  }, pollIntervalMs);
}

/**
 * Merges stdout and stderr in arrival order, reading at most one chunk ahead on each. Cancels streams that stay
 * open and idle after `isOver` has become true.
 */
export async function* mergeStreams(
  child: Readonly<Record<OutputChunk["stream"], ReadableStream<Uint8Array>>>,
  isOver: () => boolean,
  onCancel?: () => void,
): AsyncIterable<OutputChunk> {
  const readers = { stdout: child.stdout.getReader(), stderr: child.stderr.getReader() };
  // `Promise.race` would keep every chunk in memory for as long as the other stream is silent.
  const finished: Promise<{
    readonly stream: OutputChunk["stream"];
    readonly data: Uint8Array | undefined;
  }>[] = [];
  let wake = (): void => {};
  const read = (stream: OutputChunk["stream"]): void => {
    const reading = readers[stream].read().then(({ value }) => ({ stream, data: value }));
    const finish = (): void => {
      finished.push(reading);
      wake();
    };
    reading.then(finish, finish);
  };
  read("stdout");
  read("stderr");
  let emptyPolls = 0;
  const poll = (): void => {
    if (!isOver()) return;
    emptyPolls += 1;
    if (emptyPolls !== emptyPollsMax) return;
    void readers.stdout.cancel();
    void readers.stderr.cancel();
    onCancel?.();
  };
  for (let open = 2; open > 0;) {
    const next = finished.shift();
    if (next === undefined) {
      // Poll only while there is nothing to read, so that a slow reader loses no output.
      const polling = setInterval(poll, pollIntervalMs);
      await new Promise<void>((resolve) => (wake = resolve));
      clearInterval(polling);
      continue;
    }
    const { stream, data } = await next;
    if (data === undefined) open -= 1;
    else {
      read(stream);
      yield { stream, data };
    }
  }
}
