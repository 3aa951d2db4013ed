/** Watches a directory with `fs.watch`, and guarantees that the callback runs after the last change. */
import { watch } from "node:fs";

/**
 * Bun's `watch` drops an event that closely follows another one, so the callback is called once more after
 * this delay.
 */
const repeatMs = 20;

/** Calls `notice` after changes in the directory, and when the watch fails. Returns a function that ends the watch. */
export function watchDirectory(directory: string, notice: () => void): () => void {
  let repeat: Timer | undefined;
  const watcher = watch(directory, () => {
    clearTimeout(repeat);
    repeat = setTimeout(notice, repeatMs);
    notice();
  });
  watcher.on("error", notice);
  return () => {
    watcher.close();
    clearTimeout(repeat);
  };
}
