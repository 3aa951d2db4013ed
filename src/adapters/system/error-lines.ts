/**
 * A non-blocking line writer for standard error. A slow or closed reader neither blocks nor crashes the
 * agent. `process.stderr` is avoided because loading Node's streams would exceed the agent's startup time
 * budget.
 */

/** Maximum number of characters buffered for a slow reader. Further lines are dropped. */
const heldMax = 2 ** 20;

/** Returns a function that writes a line to `sink`, which is normally `Bun.stderr.writer()`. */
export function errorLines(sink: Pick<Bun.FileSink, "write" | "flush">): (line: string) => void {
  let held = 0;
  return (line) => {
    if (held + line.length > heldMax) return;
    try {
      void sink.write(line);
      const flushed = sink.flush();
      if (!(flushed instanceof Promise)) return;
      held += line.length;
      const settled = (): void => {
        held -= line.length;
      };
      flushed.then(settled, settled);
    } catch {
      // The reader has gone, so drop the line.
    }
  };
}
