/** Hands the terminal to `sh` in a replica, and takes it back. */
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

/** Resolves with its exit code, or with undefined when it was given up. Rejects when it cannot begin, or breaks off. */
export async function runShell(
  { client, tty, device, signal }: ShellPorts,
  { key, replica, title }: Extract<Effect, { kind: "shell" }>,
): Promise<number | undefined> {
  const givenUp = Promise.withResolvers<undefined>();
  const opened = Promise.withResolvers<Session>();
  let session: Session | undefined;
  let typed = opened.promise;
  const giveUp = (): void => {
    givenUp.resolve(undefined);
    void opened.promise.then((one) => one.kill());
  };
  const guest: Guest = {
    type(bytes) {
      if (session === undefined && bytes.includes(interruptByte)) giveUp();
      typed = typed.then((one) => one.write(bytes).then(() => one));
    },
    resize: ({ columns, rows }) => session?.resize(columns, rows),
  };
  const visit = async (): Promise<number> => {
    await device.write(`\r\n${span(title).text}. "exit" returns to the view.\r\n`);
    // Every image has this description of a terminal, if it has any.
    session = await client.exec(
      key,
      { replica },
      { args: ["sh"], env: ["TERM=xterm"], terminal: device.size() },
    );
    opened.resolve(session);
    for await (const { data } of session.output) await device.write(data);
    return session.exitCode;
  };
  signal.addEventListener("abort", giveUp);
  try {
    return await tty.lend(guest, () => Promise.race([visit(), givenUp.promise]));
  } finally {
    signal.removeEventListener("abort", giveUp);
  }
}
