/** Hands the terminal over to `sh` in a replica, and restores the dashboard afterwards. */
import type { MusterClient } from "../../../client/muster-client.ts";
import { span } from "./line.ts";
import type { Effect } from "./state.ts";
import type { Device, Guest, Tty } from "./tty.ts";

type Session = Awaited<ReturnType<MusterClient["exec"]>>;

export interface ShellPorts {
  readonly client: MusterClient;
  readonly tty: Tty;
  readonly device: Device;
  readonly signal: AbortSignal;
}

const interruptByte = 3;

/**
 * Resolves with the shell's exit code, or with undefined if the shell was cancelled. Rejects if the shell
 * cannot start or the connection breaks.
 */
export async function runShell(
  { client, tty, device, signal }: ShellPorts,
  { key, replica, title }: Extract<Effect, { kind: "shell" }>,
): Promise<number | undefined> {
  const cancelled = Promise.withResolvers<undefined>();
  const opened = Promise.withResolvers<Session>();
  let session: Session | undefined;
  let typed = opened.promise;
  const cancel = (): void => {
    cancelled.resolve(undefined);
    void opened.promise.then((one) => one.kill());
  };
  const guest: Guest = {
    type(bytes) {
      if (session === undefined && bytes.includes(interruptByte)) cancel();
      typed = typed.then((one) => one.write(bytes).then(() => one));
    },
    resize: ({ columns, rows }) => session?.resize(columns, rows),
  };
  const runSession = async (): Promise<number> => {
    await device.write(`\r\n${span(title).text}. Type "exit" to return to the dashboard.\r\n`);
    // Use TERM=xterm, because every image with a terminfo database has an entry for xterm.
    session = await client.exec(
      key,
      { replica },
      { args: ["sh"], env: ["TERM=xterm"], terminal: device.size() },
    );
    opened.resolve(session);
    for await (const { data } of session.output) await device.write(data);
    return session.exitCode;
  };
  signal.addEventListener("abort", cancel);
  try {
    return await tty.lend(guest, () => Promise.race([runSession(), cancelled.promise]));
  } finally {
    signal.removeEventListener("abort", cancel);
  }
}
