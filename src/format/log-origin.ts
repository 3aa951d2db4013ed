/** Formats the run, version and day that a log line came from. */

export interface LogOrigin {
  readonly run?: number;
  readonly version?: number;
  readonly templateHash?: string;
}

/** Returns `run 7`, `v3`, the start of the template hash for a version that has no number, or "". */
export function formatLogOrigin({ run, version, templateHash = "" }: LogOrigin): string {
  if (run !== undefined) return `run ${run}`;
  if (version !== undefined) return `v${version}`;
  // Two builds of one template differ only in the suffix.
  return templateHash.slice(0, 7) + (/\+\d+/.exec(templateHash)?.[0] ?? "");
}

/** Returns the dashboards' label of a line, such as `0 v3`. */
export function formatLogSource(
  line: LogOrigin & { readonly replica: number; readonly isNote?: true },
): string {
  return line.isNote === true ? "note:" : `${line.replica} ${formatLogOrigin(line)}`.trimEnd();
}

/** Returns a prefix for the time of day, such as `Jan 31 `, or "" on the local day of `nowMs`. */
export function formatLogDay(atMs: number, nowMs: number): string {
  const day = new Date(atMs).toDateString();
  return day === new Date(nowMs).toDateString() ? "" : day.slice(4, 11);
}

/** Returns whether a line is a note about missing nodes. A job's own notes name their deployment. */
export function isLogWarning({ isNote, name }: { readonly isNote?: true; readonly name?: string }): boolean {
  return isNote === true && name === undefined;
}
