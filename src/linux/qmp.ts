/** A client of QEMU's machine protocol, for one short conversation. QEMU is not trusted, so its output is bounded. */
import { closeSync, openSync } from "node:fs";
import { connect } from "node:net";
import { createInterface } from "node:readline";
import * as v from "valibot";
import { withoutControlChars } from "../model/sanitize.ts";

export const qmpArguments: readonly string[] = ["-qmp", "unix:qmp,server=on,wait=off"];

const timeoutMs = 120_000;
const outputBytesMax = 4 * 2 ** 20;
const pollMs = 5;
const textLengthMax = 1_000;
const statusSchema = v.object({ status: v.optional(v.string(), "") });
const messageSchema = v.object({
  id: v.optional(v.string()),
  return: v.optional(v.unknown()),
  error: v.optional(v.object({ desc: v.string() })),
});

export interface Qmp {
  /** A path of QEMU's working directory that is short enough for socket addresses. */
  readonly directory: string;
  /** Runs a command, and returns its result. */
  execute(command: string, args?: object): Promise<unknown>;
}

/** Connects to the QEMU that runs in `run`, and disconnects after `converse`. */
export async function withQmp<T>(run: string, converse: (qmp: Qmp) => Promise<T>): Promise<T> {
  const fd = openSync(run, "r");
  const directory = `/proc/self/fd/${fd}`;
  const socket = connect(`${directory}/qmp`).on("error", () => {});
  const timer = setTimeout(() => socket.destroy(), timeoutMs);
  const reader = createInterface({ input: socket }).on("error", () => {});
  const lines = reader[Symbol.asyncIterator]();
  socket
    .on("data", () => socket.bytesRead > outputBytesMax && socket.destroy())
    .on("close", () => reader.close());
  const execute: Qmp["execute"] = async (command, args = {}) => {
    const id = crypto.randomUUID();
    socket.write(`${JSON.stringify({ id, execute: command, arguments: args })}\n`);
    for (;;) {
      const line = await lines.next().catch(() => undefined);
      if (line === undefined || line.done === true) throw new Error(`QEMU did not respond to ${command}`);
      const message = v.parse(messageSchema, JSON.parse(line.value));
      if (message.id !== id) continue;
      if (message.error !== undefined)
        throw new Error(`QEMU refused ${command}: ${printable(message.error.desc)}`);
      return message.return;
    }
  };
  try {
    await execute("qmp_capabilities");
    return await converse({ directory, execute });
  } finally {
    clearTimeout(timer);
    socket.destroy();
    closeSync(fd);
  }
}

/** Repeats a query until its status is none of `transient`, and returns that status. */
export async function settledStatus(qmp: Qmp, query: string, transient: readonly string[]): Promise<string> {
  for (;;) {
    const { status } = v.parse(statusSchema, await qmp.execute(query));
    if (!transient.includes(status)) return printable(status);
    await Bun.sleep(pollMs);
  }
}

function printable(text: string): string {
  return withoutControlChars(text.slice(-textLengthMax));
}
