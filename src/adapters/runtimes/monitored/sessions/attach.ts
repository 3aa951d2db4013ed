/**
 * Attaches to a container's main process through conmon's SOCK_SEQPACKET attach socket. Each output packet
 * starts with a byte that identifies the stream. Input packets are raw data.
 */
import { closeSync, constants, openSync, readSync, writeSync } from "node:fs";
import { join } from "node:path";
import type { Socket } from "bun";
import { isErrno } from "../../../../linux/files.ts";
import { openLibc, SystemCallError } from "../../../../linux/libc.ts";
import type { ExecSession, TerminalSize } from "../../../../model/container/exec.ts";
import type { ContainerStatus } from "../../../../ports/container-runtime.ts";
import { type Clock, pause } from "../../../../ports/clock.ts";
import { ChunkQueue } from "./chunk-queue.ts";
import { InputGuard, killGroupCommand } from "./input-guard.ts";

declare module "bun" {
  /** Bun can connect with a file descriptor and declares `FdSocketOptions`, but lacks this overload. */
  function connect(options: FdSocketOptions): Promise<Socket>;
}

const unixFamily = 1;
const seqPacket = 5;
const closeOnExec = 0o2000000;
const nonBlocking = 0o4000;
const shutWrite = 1;
const duplicateCloseOnExec = 1_030;
const pathBytesMax = 108;
const addressBytes = 2 + pathBytesMax;
/** The size of conmon's input buffer. */
const packetBytesMax = 8_192;
const standardError = 3;
/**
 * Limit on unread output. Exceeding it ends the session. The container's process keeps running, unless
 * `guardedPid` is set and the input is incomplete.
 */
const outputBytesMax = 16 * 1024 * 1024;
/**
 * In a session attached before the start (`isFromStart`), reading from the socket pauses at this much unread
 * output. The pause blocks conmon, which in turn blocks the program.
 */
const pauseBytes = 1024 * 1024;
/** Time to wait for the exit code, which conmon records shortly after closing the socket. */
const exitWaitMs = 30_000;
const exitPauseMs = 10;
const endOfTransmission = Uint8Array.of(4);

export interface AttachPorts {
  readonly clock: Clock;
  readonly status: () => ContainerStatus | undefined;
}

export interface AttachTarget {
  /** The bundle directory, which holds conmon's attach socket and its FIFO for terminal resizes. */
  readonly directory: string;
  /** With a terminal, end of input is sent as Ctrl-D. */
  readonly terminal: TerminalSize | undefined;
  /**
   * True if the session is attached before the program starts. In such a session, a slow reader blocks the
   * program, and closing the input sends EOF to the program.
   */
  readonly isFromStart?: true;
  /** If set, closing the input sends EOF to a program that was already running too. */
  readonly hasOneCaller?: true | undefined;
  /** The process to kill when the session breaks before its input is complete. */
  readonly guardedPid?: number | undefined;
}

export async function attachTo({ clock, status }: AttachPorts, place: AttachTarget): Promise<ExecSession> {
  const drained = { wake: () => {} };
  let isDetached = false;
  let isOverrun = false;
  let isPaused = false;
  const output = new ChunkQueue(() => {
    if (isPaused && output.bytes === 0 && socket.readyState === 1) socket.resume();
    isPaused &&= output.bytes > 0;
  });
  const take = (packet: Uint8Array): void =>
    output.push({ stream: packet[0] === standardError ? "stderr" : "stdout", data: packet.slice(1) });
  const { fd, spare } = connectPackets(place.directory);
  const { guardedPid } = place;
  const guard = guardedPid === undefined ? undefined : new InputGuard(spare, killGroupCommand(guardedPid));
  const socket: Socket = await Bun.connect({
    fd,
    socket: {
      data: (self, packet: Uint8Array) => {
        take(packet);
        if (place.isFromStart === true && output.bytes > pauseBytes && !isPaused) {
          isPaused = true;
          self.pause();
        }
        if (output.bytes <= outputBytesMax) return;
        isOverrun = true;
        self.terminate();
      },
      drain: () => drained.wake(),
      close: () => {
        if (isDetached || isOverrun) guard?.trigger();
        else for (const packet of packetsLeft(spare)) take(packet);
        guard?.release();
        closeSync(spare);
        output.end();
        drained.wake();
      },
      // A close event always follows an error.
      error: () => {},
    },
  });
  const resize = (columns: number, rows: number): void => sendResize(place.directory, columns, rows);
  if (place.terminal !== undefined) resize(place.terminal.columns, place.terminal.rows);
  const exitCode = output.ended.then(async () => {
    if (isOverrun)
      throw new Error(
        "the client did not read the output in time; the session was closed and the container's process keeps running",
      );
    if (isDetached) throw new Error("the session was closed before the program had exited");
    return exitCodeOf(status, clock);
  });
  // Avoid an unhandled rejection if the caller ignores the exit code.
  exitCode.catch(() => undefined);
  const write = (data: Uint8Array): Promise<void> =>
    writePackets(socket, data, () => new Promise((resolve) => (drained.wake = resolve)));
  return {
    output,
    write,
    closeInput: async () => {
      if (place.terminal !== undefined) await write(endOfTransmission);
      else if ((place.isFromStart ?? place.hasOneCaller) && socket.readyState === 1) endWriting(spare);
      guard?.release();
    },
    resize,
    kill: () => {
      isDetached = true;
      socket.terminate();
    },
    exitCode,
  };
}

/**
 * Yields the packets still queued on `fd`. Bun closes its socket when the peer exits, even if the socket is
 * paused or has unread packets.
 */
function* packetsLeft(fd: number): Generator<Uint8Array> {
  for (;;) {
    const packet = new Uint8Array(1 + packetBytesMax);
    try {
      const length = readSync(fd, packet);
      if (length === 0) return;
      yield packet.subarray(0, length);
    } catch (error) {
      // If conmon exited with unread input, the first read fails with ECONNRESET and later reads return the
      // packets.
      if (!isErrno(error, "ECONNRESET")) return;
    }
  }
}

/** Half-closes the socket. conmon treats that as end of input and keeps sending output. */
function endWriting(fd: number): void {
  const libc = openLibc({ shutdown: { args: ["i32", "i32"], returns: "i32" } });
  libc.symbols.shutdown(fd, shutWrite);
  libc.close();
}

async function writePackets(socket: Socket, data: Uint8Array, nextDrain: () => Promise<void>): Promise<void> {
  for (let start = 0; start < data.length; start += packetBytesMax) {
    const piece = data.slice(start, start + packetBytesMax);
    while (socket.readyState === 1) {
      const drain = nextDrain();
      // A packet is written completely or not at all.
      if (socket.write(piece) === piece.length) break;
      await drain;
    }
  }
}

/** Waits for conmon to record the container's exit code, and returns it. Throws if none is recorded. */
export async function exitCodeOf(status: () => ContainerStatus | undefined, clock: Clock): Promise<number> {
  const end = clock.now() + exitWaitMs;
  while (clock.now() < end) {
    const now = status();
    if (now?.exitCode !== undefined) return now.exitCode;
    if (now === undefined || now.phase === "unknown") break;
    await pause(clock, exitPauseMs);
  }
  throw new Error(
    "the exit code of the container's process is unknown: the container was removed, or its conmon process is gone",
  );
}

function sendResize(directory: string, columns: number, rows: number): void {
  try {
    const fd = openSync(join(directory, "ctl"), constants.O_WRONLY | constants.O_NONBLOCK);
    try {
      writeSync(fd, `1 ${rows} ${columns}\n`);
    } finally {
      closeSync(fd);
    }
  } catch (error) {
    // conmon has exited, so there is no terminal to resize.
    if (!isErrno(error, "ENOENT", "ENXIO", "EPIPE")) throw error;
  }
}

/**
 * Connects a non-blocking SOCK_SEQPACKET socket, which node:net cannot create. `spare` is a duplicate
 * descriptor that stays open after Bun closes `fd`.
 */
function connectPackets(directory: string): { readonly fd: number; readonly spare: number } {
  const libc = openLibc({
    socket: { args: ["i32", "i32", "i32"], returns: "i32" },
    fcntl: { args: ["i32", "i32", "i32"], returns: "i32" },
    connect: { args: ["i32", "ptr", "u32"], returns: "i32" },
  });
  // Go through a directory descriptor, because the full path may be too long for a socket address.
  const directoryFd = openSync(directory, constants.O_RDONLY | constants.O_DIRECTORY);
  try {
    const path = Buffer.from(`/proc/self/fd/${directoryFd}/attach\0`);
    const address = Buffer.alloc(addressBytes);
    address.writeUInt16LE(unixFamily, 0);
    path.copy(address, 2);
    const fd = libc.symbols.socket(unixFamily, seqPacket | closeOnExec | nonBlocking, 0);
    if (fd === -1)
      throw new SystemCallError("cannot create a socket to attach to the container", libc.errno());
    const isConnected = libc.symbols.connect(fd, address, 2 + path.length) === 0;
    const spare = isConnected ? libc.symbols.fcntl(fd, duplicateCloseOnExec, 0) : -1;
    if (spare !== -1) return { fd, spare };
    const errno = libc.errno();
    closeSync(fd);
    throw new SystemCallError("cannot connect to the container's conmon process", errno);
  } finally {
    closeSync(directoryFd);
    libc.close();
  }
}
