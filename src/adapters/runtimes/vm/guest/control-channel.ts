/**
 * The channel to the guest's shell: two FIFOs that QEMU keeps open.
 *
 * Each write is a complete command of at most PIPE_BUF bytes, which the kernel writes atomically. An agent
 * that is killed therefore never leaves the shell inside a command. Replies carry a random tag, so later
 * requests skip stale output. The agent reads only while it awaits a reply, and at a bounded rate.
 */
import { randomBytes } from "node:crypto";
import { closeSync, constants, openSync, readSync, writeSync } from "node:fs";
import { join } from "node:path";
import { isErrno } from "../../../../linux/files.ts";
import { type Clock, pause } from "../../../../ports/clock.ts";
import { quote } from "./shell.ts";

/** The FIFOs to and from the guest. */
export const controlFifos = ["control.in", "control.out"] as const;

const atomicBytes = 4_096;
const replyBytesMax = 64 * 1024;
const errorLengthMax = 500;
const pollMaxMs = 25;
/** Generous, because an emulated guest may get a small share of a core. */
export const guestTimeoutMs = 120_000;

/** A script that the guest ran, and that failed. The message is the end of its output. */
export class ScriptError extends Error {
  override readonly name = "ScriptError";
}

export class ControlChannel {
  readonly #directory: string;
  readonly #clock: Clock;
  /** The awaited replies by tag. */
  readonly #replies = new Map<string, { readonly output: string; readonly isOk: boolean } | undefined>();
  #received = "";
  #isClosed = false;

  constructor(directory: string, clock: Clock) {
    this.#directory = directory;
    this.#clock = clock;
  }

  /** Runs a script and returns its output. Rejects if the script fails, QEMU has exited or the time is up. */
  async run(script: string, timeoutMs = guestTimeoutMs): Promise<string> {
    const tag = randomTag();
    const end = this.#clock.now() + timeoutMs;
    this.#replies.set(tag, undefined);
    try {
      await this.post(`echo "<${tag}"; { ${script}\n} </dev/null; echo ">${tag} $?"`, timeoutMs);
      await this.#poll(end, () => this.#replies.get(tag) !== undefined || this.#receive(tag));
      const { output = "", isOk = false } = this.#replies.get(tag) ?? {};
      if (isOk) return output;
      throw new ScriptError(printable(output) || "a command failed in the guest");
    } finally {
      this.#replies.delete(tag);
    }
  }

  /** Queues a script without waiting for the guest, which runs it even if the agent has died meanwhile. */
  async post(script: string, timeoutMs = guestTimeoutMs): Promise<void> {
    const end = this.#clock.now() + timeoutMs;
    for (const command of atomicCommands(script, `/tmp/muster-${randomTag()}`))
      await this.#poll(end, () => this.#write(command));
  }

  /** Returns whether QEMU has the channel open. */
  get isConnected(): boolean {
    try {
      return this.#write("");
    } catch {
      return false;
    }
  }

  /** Rejects all pending and later calls. */
  close(): void {
    this.#isClosed = true;
  }

  async #poll(end: number, isDone: () => boolean): Promise<void> {
    for (let pauseMs = 2; !isDone(); pauseMs = Math.min(pauseMs + 1, pollMaxMs)) {
      if (this.#clock.now() >= end) throw new Error("the VM's guest did not respond in time");
      await pause(this.#clock, pauseMs);
    }
  }

  #write(command: string): boolean {
    if (this.#transfer(controlFifos[0], constants.O_WRONLY, (fd) => writeSync(fd, command)) !== undefined)
      return true;
    // The shell may be blocked on replies that nobody awaits any more.
    this.#receive("");
    return false;
  }

  /** Reads once, and returns whether the reply for `awaited` is complete. */
  #receive(awaited: string): boolean {
    const length = this.#transfer(controlFifos[1], constants.O_RDONLY, (fd) => readSync(fd, readBuffer));
    if (length === undefined) return false;
    if (length === 0) throw stopped();
    const text = this.#received + readBuffer.toString("latin1", 0, length);
    for (const tag of this.#replies.keys()) {
      const last = new RegExp(`>${tag} (\\d{1,3})\n`).exec(text);
      if (last === null || this.#replies.get(tag) !== undefined) continue;
      const first = text.indexOf(`<${tag}\n`);
      const output = Buffer.from(text.slice(first + tag.length + 2, last.index), "latin1").toString();
      this.#replies.set(tag, first === -1 ? tooLong : { output, isOk: last[1] === "0" });
    }
    this.#received = text.slice(-replyBytesMax);
    return this.#replies.get(awaited) !== undefined;
  }

  /** Returns the number of bytes transferred, or undefined if the FIFO is not ready. */
  #transfer(name: string, mode: number, use: (fd: number) => number): number | undefined {
    if (this.#isClosed) throw new Error("the channel to the VM is closed");
    let fd: number | undefined;
    try {
      fd = openSync(join(this.#directory, name), mode | constants.O_NONBLOCK | constants.O_NOFOLLOW);
      return use(fd);
    } catch (error) {
      if (isErrno(error, "EAGAIN")) return undefined;
      throw isErrno(error, "ENXIO", "ENOENT", "EPIPE") ? stopped() : error;
    } finally {
      if (fd !== undefined) closeSync(fd);
    }
  }
}

const readBuffer = Buffer.alloc(replyBytesMax);
const tooLong = { output: "the reply of the VM's guest is too long", isOk: false };

function stopped(): Error {
  return new Error("the VM has stopped");
}

export function randomTag(): string {
  return randomBytes(8).toString("hex");
}

/** Returns the end of a guest's output as one line without control characters. */
export function printable(output: string): string {
  return output
    .slice(-errorLengthMax)
    .replaceAll(/[\p{Cc}\p{Cf}]+/gu, " ")
    .trim();
}

/** Splits a script into atomic writes. A long script is collected in the guest's `file`, and runs last. */
export function atomicCommands(script: string, file: string): readonly string[] {
  // `command` keeps the shell alive after an error in a special builtin.
  const whole = `command eval ${quote(script)}\n`;
  if (Buffer.byteLength(whole) <= atomicBytes) return [whole];
  // A quoted character takes at most four bytes.
  const pieces = script.match(/.{1,1000}/gsu) ?? [];
  return [
    ...pieces.map((piece) => `printf %s ${quote(piece)} >>${file}\n`),
    `command . ${file}; rm ${file}\n`,
  ];
}
