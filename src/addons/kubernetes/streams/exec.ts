/** `exec` and `attach` over `v5.channel.k8s.io`, in which the first byte of each message names a channel. */
import { addAbortListener } from "node:events";
import type { Status } from "kubernetes-types/meta/v1";
import * as v from "valibot";
import { sleep } from "../../../client/sleep.ts";
import type { ExecSession, TerminalSize } from "../../../model/container/exec.ts";
import { statusOf } from "../responses.ts";
import { afterInput, type MessageSocket } from "./message-socket.ts";

/** Version 4 lacks only the `close` channel. */
export const execProtocols = ["v5.channel.k8s.io", "v4.channel.k8s.io"];

const channels = { stdin: 0, stdout: 1, stderr: 2, status: 3, resize: 4, close: 255 } as const;
const firstSizeMs = 500;
const dimension = v.pipe(v.number(), v.integer(), v.minValue(1), v.maxValue(65_535));
const sizeSchema = v.pipe(v.string(), v.parseJson(), v.object({ Width: dimension, Height: dimension }));

export interface ExecOptions {
  readonly stdin: boolean;
  readonly stdout: boolean;
  readonly stderr: boolean;
  readonly tty: boolean;
  /** False for `attach`: kubectl would take an exit code for a failure to attach, and print the log again. */
  readonly reportsExitCode: boolean;
  /** Whether the protocol can end the input only by closing the socket, as a copy into a Pod then does. */
  readonly endsInputByClosing: boolean;
  open(terminal: TerminalSize | undefined): Promise<ExecSession>;
}

export async function runExec(socket: MessageSocket, options: ExecOptions): Promise<void> {
  const send = (channel: number, data: Uint8Array) => socket.send(Buffer.concat([Buffer.of(channel), data]));
  // The size follows the handshake, and a program may read it only once, at its start.
  const firstSize = Promise.withResolvers<TerminalSize>();
  const opened = options.tty
    ? Promise.race([firstSize.promise, sleep(firstSizeMs)]).then((size) =>
        options.open(size ?? { columns: 80, rows: 24 }),
      )
    : options.open(undefined);

  const lingers = options.endsInputByClosing && options.stdin && !options.tty;

  async function copyInput(): Promise<void> {
    for await (const message of socket.messages) {
      const [channel, data] = [message[0], message.subarray(1)];
      const size = channel === channels.resize ? parseSize(data) : undefined;
      if (size !== undefined) firstSize.resolve(size);
      const session = await opened;
      if (size !== undefined) session.resize(size.columns, size.rows);
      if (!options.stdin) continue;
      if (channel === channels.stdin) await session.write(data);
      if (channel === channels.close && data[0] === channels.stdin) await session.closeInput();
    }
    if (lingers) await (await opened).closeInput();
  }

  async function copyOutput(): Promise<number> {
    const session = await opened;
    session.enableBackpressure?.();
    if (lingers) afterInput(socket, () => session.kill());
    else addAbortListener(socket.closed, () => session.kill());
    for await (const { stream, data } of session.output)
      if (options[stream]) await send(channels[stream], data);
    const exitCode = await session.exitCode;
    return options.reportsExitCode ? exitCode : 0;
  }

  // A failure of the session also ends the output, which reports it.
  copyInput().catch(() => {});
  await send(channels.status, Buffer.from(JSON.stringify(await copyOutput().then(exitStatus, statusOf))));
}

function parseSize(data: Uint8Array): TerminalSize | undefined {
  const size = v.safeParse(sizeSchema, Buffer.from(data).toString());
  return size.success ? { columns: size.output.Width, rows: size.output.Height } : undefined;
}

function exitStatus(code: number): Status {
  if (code === 0) return { status: "Success" };
  const details = { causes: [{ reason: "ExitCode", message: String(code) }] };
  return {
    status: "Failure",
    reason: "NonZeroExitCode",
    message: `the command exited with code ${code}`,
    details,
  };
}
