/** The local end of an exec session: the OCI runtime's `exec` command with pipes or with a terminal. */
import { closeSync } from "node:fs";
import { assert } from "../../../../model/assert.ts";
import type { ExecRequest, ExecSession } from "../../../../model/container/exec.ts";
import { ChunkQueue, type OutputChunk } from "./chunk-queue.ts";
import { wakeRelay } from "./exec-relay.ts";
import { InputGuard } from "./input-guard.ts";
import { openInputPipe } from "./input-pipe.ts";

export interface LocalProcess extends Pick<ExecSession, "output" | "write" | "closeInput" | "resize"> {
  /** As the shell counts: 128 + signal for a death by signal. */
  readonly exited: Promise<number>;
  /** Ends the local command itself, for when the process in the container cannot be reached. */
  abandon(): void;
  /** Guards the input until it is closed or the command has exited. Returns undefined where there is no input pipe. */
  guardInput(killCommand: readonly string[]): InputGuard | undefined;
  readonly pid: number;
}

type PipedChild = Bun.Subprocess<number | "ignore", "pipe", "pipe">;

/** Terminal output that nobody takes is kept up to here; then the session ends rather than the agent's memory. */
const terminalBytesMax = 16 * 1024 * 1024;

/**
 * What a program leaves behind may keep its output open for good.
 * Once the program has ended, so many looks in a row or apart may find nothing to read; then the session ends without
 * them.
 * All that the program itself said is there by then.
 */
const emptyLooksMax = 10;
const lookIntervalMs = 100;
const endOfTransmission = Uint8Array.of(4);
/** OPOST of <termios.h>. */
const outputProcessing = 1;

export function spawnWithPipes(
  command: readonly string[],
  { hasInput }: Pick<ExecRequest, "hasInput">,
  /** For a command that may outlive the program it runs. */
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
    // A write that is still waiting fails when the command has exited.
    await input?.close().catch(() => undefined);
    guard?.release();
  };
  void child.exited.then(closeInput);
  return {
    output: mergeStreams(child, () => hasEnded(child) || hasProgramEnded()),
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
  /** The OCI runtime gives the process a terminal of its own, and this one only passes on what it says. */
  isPassedOn = true,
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
  assert(terminal !== undefined, "a spawn with a terminal has one");
  // The inner terminal already turns newlines into carriage return and newline; twice is once too often.
  if (isPassedOn) {
    terminal.setRawMode(true);
    // Raw mode here keeps output processing, which the OCI runtime turns off: whoever comes last must not turn it on
    // again.
    terminal.outputFlags = terminal.outputFlags & ~outputProcessing;
  }
  const endOutput = (): void => {
    output.end();
    terminal.close();
  };
  void child.exited.then(() => setTimeout(endOutput, emptyLooksMax * lookIntervalMs).unref());
  return {
    output,
    write: async (data) => {
      terminal.write(Uint8Array.from(data));
    },
    closeInput: async () => {
      terminal.write(endOfTransmission);
    },
    // A program with a terminal gets SIGHUP when the session breaks.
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

/** Whichever stream has something first; reads ahead at most one chunk of each. */
async function* mergeStreams(child: PipedChild, isOver: () => boolean): AsyncIterable<OutputChunk> {
  const readers = { stdout: child.stdout.getReader(), stderr: child.stderr.getReader() };
  const read = (stream: OutputChunk["stream"]) =>
    readers[stream].read().then(({ value }) => ({ stream, data: value }));
  const pending = new Map([
    ["stdout", read("stdout")],
    ["stderr", read("stderr")],
  ]);
  let emptyLooks = 0;
  const look = (): void => {
    if (!isOver()) return;
    emptyLooks += 1;
    if (emptyLooks !== emptyLooksMax) return;
    void readers.stdout.cancel();
    void readers.stderr.cancel();
    // More than once: what is cancelled is closed some time later, and until then it takes what the relay passes on.
    const waking = setInterval(() => {
      if (hasEnded(child)) clearInterval(waking);
      else wakeRelay(child.pid);
    }, lookIntervalMs);
  };
  while (pending.size > 0) {
    // Only while there is nothing to read: who takes it slowly loses nothing.
    const looking = setInterval(look, lookIntervalMs);
    const { stream, data } = await Promise.race(pending.values()).finally(() => clearInterval(looking));
    if (data === undefined) {
      pending.delete(stream);
      continue;
    }
    pending.set(stream, read(stream));
    yield { stream, data };
  }
}
