/** The pipe to the standard input of a command. Bun's own pipes hide the descriptor that an InputGuard needs. */
import { closeSync, constants } from "node:fs";
import { openLibc, SystemCallError } from "../../../../linux/libc.ts";

const closeOnExec = 0o2000000;
/** F_SETFL of fcntl(2). */
const setFlags = 4;

export interface InputPipe {
  /** The caller closes this descriptor after passing it to the command. */
  readonly readEnd: number;
  readonly writeEnd: number;
  write(data: Uint8Array): Promise<void>;
  /** Closes the write end. Later calls do nothing. */
  close(): Promise<void>;
}

export function openInputPipe(): InputPipe {
  const [readEnd, writeEnd] = pipe();
  return { readEnd, ...pipeWriter(writeEnd) };
}

/** Returns a writer that owns the non-blocking write end of a pipe or FIFO. */
export function pipeWriter(writeEnd: number): Omit<InputPipe, "readEnd"> {
  const sink = Bun.file(writeEnd).writer();
  let closed: Promise<void> | undefined;
  const close = async (): Promise<void> => {
    try {
      await sink.end();
    } finally {
      closeSync(writeEnd);
    }
  };
  return {
    writeEnd,
    write: async (data) => {
      if (closed !== undefined) return;
      await sink.write(data);
      await sink.flush();
    },
    close: () => (closed ??= close()),
  };
}

/** Creates a pipe. Only the write end is non-blocking, because programs expect a blocking standard input. */
function pipe(): readonly [readEnd: number, writeEnd: number] {
  const libc = openLibc({
    pipe2: { args: ["ptr", "i32"], returns: "i32" },
    fcntl: { args: ["i32", "i32", "i32"], returns: "i32" },
  });
  try {
    const ends = new Int32Array(2);
    if (libc.symbols.pipe2(ends, closeOnExec) !== 0)
      throw new SystemCallError("cannot create a pipe for the command's input", libc.errno());
    const [readEnd = -1, writeEnd = -1] = ends;
    libc.symbols.fcntl(writeEnd, setFlags, constants.O_NONBLOCK);
    return [readEnd, writeEnd];
  } finally {
    libc.close();
  }
}
