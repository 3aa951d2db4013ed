/**
 * Joins a container's own program by conmon's attach socket. conmon sends each piece of output as one packet, a
 * byte that names the stream before it, and takes packets of input as they are; the socket keeps packets apart.
 */
import { ptr } from "bun:ffi";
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
  /** Bun takes a descriptor and declares the options for it (FdSocketOptions), but not the function. */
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
/** conmon's own buffer for input. */
const packetBytesMax = 8_192;
const standardError = 3;
/** Output that nobody takes is kept up to here; then the session ends, and the program goes on. */
const outputBytesMax = 16 * 1024 * 1024;
/** From here on a reader from the start holds conmon up, whose writes block, and so the program. */
const pauseBytes = 1024 * 1024;
/** conmon closes the socket a little before it has written down how the program ended. */
const exitWaitMs = 30_000;
const exitPauseMs = 10;
const endOfTransmission = Uint8Array.of(4);

export interface AttachPorts {
  readonly clock: Clock;
  readonly status: () => ContainerStatus | undefined;
}

export interface AttachPlace {
  /** The container's directory; conmon's socket and its pipe for sizes are in there. */
  readonly directory: string;
  /** A terminal hears of the input's end by a key. */
  readonly terminal: TerminalSize | undefined;
  /** The program has not begun: it is held up for a slow reader, and hears of the end of the input. */
  readonly isFromStart?: true;
  /** The process to kill when the session breaks before its input is complete. */
  readonly guardedPid?: number | undefined;
}

export async function attachTo({ clock, status }: AttachPorts, place: AttachPlace): Promise<ExecSession> {
  const drained = { wake: () => {} };
  let isLetGo = false;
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
        if (isLetGo || isOverrun) guard?.trigger();
        else for (const packet of packetsLeft(spare)) take(packet);
        guard?.release();
        closeSync(spare);
        output.end();
        drained.wake();
      },
      // The close follows.
      error: () => {},
    },
  });
  const resize = (columns: number, rows: number): void => tellSize(place.directory, columns, rows);
  if (place.terminal !== undefined) resize(place.terminal.columns, place.terminal.rows);
  const exitCode = output.ended.then(async () => {
    if (isOverrun) throw new Error("its output was not read in time; the session ended, the program goes on");
    if (isLetGo) throw new Error("the session was closed before the program had exited");
    return exitCodeOf(status, clock);
  });
  // Who never asks for the code must not end the agent by that.
  exitCode.catch(() => undefined);
  const write = (data: Uint8Array): Promise<void> =>
    writePackets(socket, data, () => new Promise((resolve) => (drained.wake = resolve)));
  return {
    output,
    write,
    closeInput: async () => {
      if (place.terminal !== undefined) await write(endOfTransmission);
      else if (place.isFromStart === true && socket.readyState === 1) endWriting(spare);
      guard?.release();
    },
    resize,
    kill: () => {
      isLetGo = true;
      socket.terminate();
    },
    exitCode,
  };
}

/** Bun closes a socket whose other end has gone, also while it is paused or packets wait in it. */
function* packetsLeft(fd: number): Generator<Uint8Array> {
  for (;;) {
    const packet = new Uint8Array(1 + packetBytesMax);
    try {
      const length = readSync(fd, packet);
      if (length === 0) return;
      yield packet.subarray(0, length);
    } catch (error) {
      // Told once, before the packets, when conmon has left input unread.
      if (!isErrno(error, "ECONNRESET")) return;
    }
  }
}

/** conmon takes it for the end of the input, and goes on sending. */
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
      // A packet is taken whole or not at all.
      if (socket.write(piece) === piece.length) break;
      await drain;
    }
  }
}

/** Throws when the monitor has recorded no exit code. */
async function exitCodeOf(status: () => ContainerStatus | undefined, clock: Clock): Promise<number> {
  const end = clock.now() + exitWaitMs;
  while (clock.now() < end) {
    const now = status();
    if (now?.exitCode !== undefined) return now.exitCode;
    if (now === undefined || now.phase === "unknown") break;
    await pause(clock, exitPauseMs);
  }
  throw new Error("the program's exit code is unknown: its container or its monitor is gone");
}

function tellSize(directory: string, columns: number, rows: number): void {
  try {
    const fd = openSync(join(directory, "ctl"), constants.O_WRONLY | constants.O_NONBLOCK);
    try {
      writeSync(fd, `1 ${rows} ${columns}\n`);
    } finally {
      closeSync(fd);
    }
  } catch (error) {
    // Without a monitor there is no terminal to tell.
    if (!isErrno(error, "ENOENT", "ENXIO", "EPIPE")) throw error;
  }
}

/** A connected, non-blocking socket of packets, which node:net has no way to make. `spare` is the same socket, and outlasts Bun's close. */
function connectPackets(directory: string): { readonly fd: number; readonly spare: number } {
  const libc = openLibc({
    socket: { args: ["i32", "i32", "i32"], returns: "i32" },
    fcntl: { args: ["i32", "i32", "i32"], returns: "i32" },
    connect: { args: ["i32", "ptr", "u32"], returns: "i32" },
  });
  // A path longer than an address has room for is reached by an open directory.
  const directoryFd = openSync(directory, constants.O_RDONLY | constants.O_DIRECTORY);
  try {
    const path = Buffer.from(`/proc/self/fd/${directoryFd}/attach\0`);
    const address = Buffer.alloc(addressBytes);
    address.writeUInt16LE(unixFamily, 0);
    path.copy(address, 2);
    const fd = libc.symbols.socket(unixFamily, seqPacket | closeOnExec | nonBlocking, 0);
    if (fd === -1) throw new SystemCallError("a socket for the container's output", libc.errno());
    const isConnected = libc.symbols.connect(fd, ptr(address), 2 + path.length) === 0;
    const spare = isConnected ? libc.symbols.fcntl(fd, duplicateCloseOnExec, 0) : -1;
    if (spare !== -1) return { fd, spare };
    const errno = libc.errno();
    closeSync(fd);
    throw new SystemCallError("the container's monitor does not take the connection", errno);
  } finally {
    closeSync(directoryFd);
    libc.close();
  }
}
