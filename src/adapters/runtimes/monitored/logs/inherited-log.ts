/**
 * Carries the logs of a container's earlier runs over to its replacement, so that the logs show the reason
 * for the restart. The files are hard-linked, so they also stay readable in the old container until that
 * container is removed.
 */
import { appendFileSync, closeSync, fstatSync, linkSync, openSync, readSync, statSync } from "node:fs";
import type { LogLimits } from "../../../../model/deployment/spec.ts";
import { logFiles, numberedPath } from "./log-files.ts";
import { unfinishedStreams } from "./log-line.ts";

export interface InheritedLogLimits extends LogLimits {
  /** The container's ephemeral storage limit; 0 means no limit. */
  readonly ephemeralBytes: number;
}

/** Maximum share of a container's storage limit that inherited logs may use. */
const diskShare = 0.25;
const tailBytes = 64 * 1024;

/**
 * Links the old container's log files into the new container's directory, within `limits`. `from` and `to`
 * are the paths of their current log files.
 */
export function inheritLog(from: string, to: string, limits: InheritedLogLimits): void {
  const files = logFiles(from).toReversed();
  const newest = files[0];
  if (newest === undefined) return;
  const newestBytes = statSync(newest.path).size;
  // Append to the newest file only if it is at most half full. conmon's size limit is reduced by the size of
  // that file, and the reduced limit applies to all later files too.
  const isContinued = newestBytes <= limits.fileBytes / 2;
  let leftBytes = limits.ephemeralBytes > 0 ? limits.ephemeralBytes * diskShare : Infinity;
  let number = isContinued ? 0 : 1;
  for (const { path } of files) {
    leftBytes -= statSync(path).size;
    if (leftBytes < 0 || number >= limits.files) break;
    if (path === newest.path) finishLines(path);
    linkSync(path, number === 0 ? to : numberedPath(to, number));
    number += 1;
  }
}

/** Terminates any partial lines, so that the next run's output starts on a new line. */
function finishLines(path: string): void {
  const tail = tailOf(path);
  const cut = tail === "" || tail.endsWith("\n") ? "" : "\n";
  const ends = unfinishedStreams(tail).map(({ time, stream }) => `${time} ${stream} F \n`);
  if (cut !== "" || ends.length > 0) appendFileSync(path, cut + ends.join(""));
}

function tailOf(path: string): string {
  const fd = openSync(path, "r");
  try {
    const { size } = fstatSync(fd);
    const data = Buffer.alloc(Math.min(size, tailBytes));
    return data.toString("utf8", 0, readSync(fd, data, 0, data.length, size - data.length));
  } finally {
    closeSync(fd);
  }
}
