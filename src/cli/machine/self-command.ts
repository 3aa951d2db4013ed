import { existsSync } from "node:fs";

/**
 * Returns the command that starts Muster. A compiled binary embeds its sources, while a run from source needs
 * the entry file. Bun's own flags are included, because they stop Bun from loading settings and code from the
 * working directory (packaging/npm/muster).
 */
export function selfCommand(): readonly string[] {
  return Bun.main.startsWith("/$bunfs/")
    ? [process.execPath]
    : [process.execPath, ...process.execArgv, Bun.main];
}

/**
 * Like `selfCommand`, for child processes. Uses the executable that this process is running, even if the file
 * has since been replaced, so that parent and child run the same build. Without /proc, the result equals `selfCommand`.
 */
export function childCommand(): readonly string[] {
  const [path = "", ...args] = selfCommand();
  const running = `/proc/${process.pid}/exe`;
  return [existsSync(running) ? running : path, ...args];
}
