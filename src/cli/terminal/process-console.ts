/** The Console of the running process. */
import { isatty } from "node:tty";
import type { Console, ConsoleTerminal } from "./console.ts";

export function processConsole(): Console {
  const out = Bun.stdout.writer();
  const errors = Bun.stderr.writer();
  const interruption = new AbortController();
  const signals = ["SIGINT", "SIGTERM"] as const;
  const interrupt = (): void => {
    // Whoever asks twice does not want to wait for the goodbye: the second one takes its usual course.
    for (const signal of signals) process.off(signal, interrupt);
    interruption.abort();
  };
  for (const signal of signals) process.on(signal, interrupt);
  return {
    write: (data) => writeOut(out, data),
    complain: (data) => writeOut(errors, data),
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

/** Either step may be the one that finds nobody reading any more, at once or later; the other then knows nothing of it. */
async function writeOut(sink: Bun.FileSink, data: string | Uint8Array): Promise<void> {
  await sink.write(data);
  await sink.flush();
}

function processTerminal(): ConsoleTerminal {
  return {
    // A terminal that nobody has told its size says 0.
    size: () => ({
      columns: process.stdout.columns || 80,
      rows: process.stdout.rows || 24,
    }),
    raw() {
      process.stdin.setRawMode(true);
      // Raw mode keeps output processing: each newline of a full-screen program would return to the first column.
      if (Bun.which("stty") !== null) Bun.spawnSync(["stty", "-opost"], { stdin: "inherit" });
      return () => process.stdin.setRawMode(false);
    },
    onResize(listener) {
      process.on("SIGWINCH", listener);
      return () => process.off("SIGWINCH", listener);
    },
  };
}
