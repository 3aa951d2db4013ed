/** `muster ui --web` from its start to its end. It starts no browser: all users of a machine see a program's arguments. */
import { CommandFailure } from "../../../client/failures.ts";
import { textLines } from "../../../client/text-lines.ts";
import { pageFiles } from "./page-files.ts";
import { servePage, type PageServer } from "./page-server.ts";
import type { Reach } from "./reach.ts";

export interface PageOptions extends Reach {
  /** 0: any free one. */
  readonly port: number;
  readonly signal: AbortSignal;
  /** Each line asks for another link. */
  readonly input: AsyncIterable<Uint8Array>;
  /** Gets the links and nothing else, a line each. */
  readonly write: (text: string) => Promise<void>;
  readonly note: (text: string) => Promise<void>;
}

export async function showPage({ port, signal, input, write, note, ...reach }: PageOptions): Promise<void> {
  const files = await pageFiles();
  let server: PageServer;
  try {
    server = servePage(reach, files, port);
  } catch (error) {
    const isTaken = error instanceof Error && "code" in error && error.code === "EADDRINUSE";
    throw new CommandFailure({
      code: "conflict",
      message: `cannot listen on 127.0.0.1:${port}: ${isTaken ? "the port is taken" : String(error)}`,
      next: "name another port, or leave --port out for any free one",
    });
  }
  try {
    await write(`${server.newLink()}\n`);
    await note("Open this link in a browser; it works once. Enter prints another one, and Ctrl-C ends.\n");
    const printLinks = async (): Promise<void> => {
      for await (const _line of textLines(input)) await write(`${server.newLink()}\n`);
    };
    // The open pages go on without input or output.
    printLinks().catch(() => {});
    if (!signal.aborted) await new Promise((resolve) => signal.addEventListener("abort", resolve));
  } finally {
    await server.stop();
  }
}
