/** The directory of one archived log: hard links to the container's `meta.json` and to its log files. */
import { existsSync, linkSync, mkdirSync, rmSync, statSync } from "node:fs";
import { basename, join } from "node:path";
import { logOwnerOf } from "../../../model/container/labels.ts";
import type { ArchivedLog } from "../../../ports/log-archive.ts";
import { readMeta } from "../monitored/bundle/layout.ts";
import { keptPath, logFiles, openLog, tickMs, type LogFile } from "../monitored/logs/log-files.ts";
import { LogLineReader } from "../monitored/logs/log-line.ts";
import type { LogPaths } from "../monitored/options.ts";

export interface ArchivedFiles {
  readonly log: ArchivedLog;
  /** Oldest first. */
  readonly files: readonly LogFile[];
}

export function pathsIn(directory: string): LogPaths {
  return { meta: join(directory, "meta.json"), log: join(directory, "log") };
}

/** Links a stopped container's log files into `directory`. Can be repeated after an interruption. */
export function linkFiles(from: LogPaths, directory: string): void {
  const to = pathsIn(directory);
  const files = logFiles(from.log);
  if (!files.some(({ path }) => path === keptPath(from.log))) rmSync(keptPath(from.log), { force: true });
  for (const { path, bytes } of files) {
    // A second link means that the archive or another run of the container has the file. Drop this link
    // now, so that the run that is removed last archives the file.
    if (statSync(path).nlink > 1) rmSync(path);
    else if (bytes > 0) {
      mkdirSync(directory, { recursive: true, mode: 0o700 });
      if (!existsSync(to.meta)) linkSync(from.meta, to.meta);
      linkSync(path, join(directory, basename(path)));
    }
  }
}

/** Returns undefined if the directory has no log file, or no valid metadata. */
export function readFiles(directory: string): ArchivedFiles | undefined {
  const paths = pathsIn(directory);
  const owner = logOwnerOf(readMeta(paths)?.labels ?? {});
  const files = logFiles(paths.log);
  if (owner === undefined || files[0] === undefined) return undefined;
  const oldest = openLog(files[0].path, new LogLineReader());
  try {
    const lastMs = Math.ceil(Math.max(...files.map(({ modifiedMs }) => modifiedMs))) + tickMs;
    return { log: { ...owner, id: basename(directory), firstMs: oldest?.firstMs() ?? 0, lastMs }, files };
  } finally {
    oldest?.close();
  }
}
