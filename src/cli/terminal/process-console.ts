/** The `Console` implementation for the current process. */
import { isatty } from "node:tty";
import type { Console, ConsoleTerminal } from "./console.ts";

export function processConsole(): Console {
  const out = Bun.stdout.writer();
  const errors = Bun.stderr.writer();
  const interruption = new AbortController();
  const signals = ["SIGINT", "SIGTERM"] as const;
  const interrupt = (): void => {
    // Restore the default handlers, so that a second signal kills the process without waiting for a graceful
    // shutdown.
    for (const signal of signals) process.off(signal, interrupt);
    interruption.abort();
  };
  for (const signal of signals) process.on(signal, interrupt);
  return {
    write: (data) => writeOut(out, data),
    writeError: (data) => writeOut(errors, data),
    input: () => Bun.stdin.stream(),
    interrupted: interruption.signal,
    divertSignals(listener) {
      for (const signal of signals) process.on(signal, listener).off(signal, interrupt);
      return () => {
        for (const signal of signals) process.on(signal, interrupt).off(signal, listener);
      };
    },
    get isOutputTerminal() {
      return isatty(1);
    },
    get terminal() {
      return process.stdin.isTTY && process.stdout.isTTY ? processTerminal() : undefined;
    },
  };
}

/**
 * Writes and flushes. Both calls are awaited, because either may be the only one that reports a closed pipe,
 * synchronously or later.
 */
async function writeOut(sink: Bun.FileSink, data: string | Uint8Array): Promise<void> {
  await sink.write(data);
  await sink.flush();
}

function processTerminal(): ConsoleTerminal {
  return {
    // A terminal whose size was never set reports 0.
    size: () => ({
      columns: process.stdout.columns || 80,
      rows: process.stdout.rows || 24,
    }),
    raw() {
      process.stdin.setRawMode(true);
      // Raw mode leaves output processing on, which turns each newline into CR LF and breaks the layout of
      // full-screen programs. Turn output processing off.
      if (Bun.which("stty") !== null) Bun.spawnSync(["stty", "-opost"], { stdin: "inherit" });
      return () => process.stdin.setRawMode(false);
    },
    onResize(listener) {
      process.on("SIGWINCH", listener);
      return () => process.off("SIGWINCH", listener);
    },
  };
}
