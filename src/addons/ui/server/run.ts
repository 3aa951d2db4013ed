/**
 * The command `muster ui --web`. The command does not open a browser, because the login link would be in the
 * browser's arguments, which all users of the machine can see.
 */
import { CommandFailure } from "../../../client/failures.ts";
import { textLines } from "../../../client/streams/text-lines.ts";
import { pageFiles } from "./page-files.ts";
import { servePage, type PageServer } from "./page-server.ts";
import type { PageAccess } from "./page-access.ts";

export interface PageOptions extends PageAccess {
  /** The port to listen on, or 0 for any free port. */
  readonly port: number;
  readonly signal: AbortSignal;
  /** Each input line requests a new login link. */
  readonly input: AsyncIterable<Uint8Array>;
  /** Prints only the links, one per line. */
  readonly write: (text: string) => Promise<void>;
  readonly note: (text: string) => Promise<void>;
}

export async function runWebDashboard({
  port,
  signal,
  input,
  write,
  note,
  ...access
}: PageOptions): Promise<void> {
  const files = await pageFiles();
  let server: PageServer;
  try {
    server = servePage(access, files, port);
  } catch (error) {
    const isTaken = error instanceof Error && "code" in error && error.code === "EADDRINUSE";
    throw new CommandFailure({
      code: "conflict",
      message: `cannot listen on 127.0.0.1:${port}: ${isTaken ? "the port is in use" : String(error)}`,
      next: "choose another port, or omit --port to use any free one",
    });
  }
  try {
    await write(`${server.newLink()}\n`);
    await note(
      "Open this link in a browser; it works once. Press Enter for a new link, or Ctrl-C to quit.\n",
    );
    const printLinks = async (): Promise<void> => {
      for await (const _line of textLines(input)) await write(`${server.newLink()}\n`);
    };
    // Keep serving the open pages if stdin or stdout is closed.
    printLinks().catch(() => {});
    if (!signal.aborted) await new Promise((resolve) => signal.addEventListener("abort", resolve));
  } finally {
    await server.stop();
  }
}
