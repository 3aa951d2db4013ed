/** The sessions of one guest. A VM's ports are fixed at its start, so each session takes a free slot. */
import { closeSync, openSync } from "node:fs";
import { connect, type Socket } from "node:net";
import type { Clock } from "../../../../ports/clock.ts";
import { type ControlChannel, randomTag } from "../guest/control-channel.ts";
import { portName, slots, type Slot } from "../guest/ports.ts";
import { GuestSession } from "./guest-session.ts";
import { markerOf, sessionScript, type SessionCommand } from "./session-script.ts";

export class SessionPool {
  readonly #directory: string;
  readonly #control: ControlChannel;
  readonly #clock: Clock;
  readonly #sessions = new Map<Slot, GuestSession>();

  /** `directory` holds the sockets of the ports. */
  constructor(directory: string, control: ControlChannel, clock: Clock) {
    this.#directory = directory;
    this.#control = control;
    this.#clock = clock;
  }

  async open(command: SessionCommand): Promise<GuestSession> {
    const { terminal, hasInput } = command;
    const isTerminal = terminal !== undefined;
    const slot = this.#freeSlot(command);
    const tag = randomTag();
    // The full paths may be too long for socket addresses.
    const directoryFd = openSync(this.#directory, "r");
    // A close event follows every error.
    const socket = (port: number): Socket =>
      connect(`/proc/self/fd/${directoryFd}/${portName(port)}`).on("error", () => {});
    const stdin = slot.stdin !== undefined && (hasInput || isTerminal) ? socket(slot.stdin) : undefined;
    const sockets = { stdin, stdout: socket(slot.stdout), stderr: socket(slot.stderr) };
    const session = new GuestSession(sockets, this.#clock, { marker: markerOf(tag), isTerminal });
    this.#sessions.set(slot, session);
    void session.exitCode.then(() => this.#sessions.delete(slot));
    try {
      await this.#control.post(sessionScript(slot, tag, command));
      if (!(await session.accepted)) throw new Error("the VM's guest did not accept the session");
    } catch (error) {
      session.abort();
      throw error;
    } finally {
      closeSync(directoryFd);
    }
    if (isTerminal) session.resize(terminal.columns, terminal.rows);
    return session;
  }

  close(): void {
    for (const session of this.#sessions.values()) session.abort();
  }

  #freeSlot({ terminal, hasInput }: SessionCommand): Slot {
    const suitable = slots.filter((slot) =>
      terminal === undefined
        ? !hasInput || (slot.stdin !== undefined && slot.terminal === undefined)
        : slot.terminal !== undefined,
    );
    const free = suitable.find((slot) => !this.#sessions.has(slot));
    if (free !== undefined) return free;
    const kind = terminal === undefined ? "exec and cp" : "terminal";
    throw new Error(`a VM allows ${suitable.length} ${kind} sessions at a time; end one and try again`);
  }
}
