/** Renders the log page. */
import { counted } from "../../../../format/counting.ts";
import { justify, bad, bold, dim, paragraph, span, type Line } from "../line.ts";
import type { Frame, Size } from "../screen.ts";
import type { Logs } from "../state.ts";
import { pagerOf } from "./log-keys.ts";

export function logPage(logs: Logs, size: Size): Frame {
  const { source, search, found, top, problem } = logs;
  const pager = pagerOf(logs, size);
  const { lines, foundRow, below } = pager.page();
  const all = pager.matches();
  const at = all.findIndex((id) => id === found);
  const count = at < 0 ? counted(all.length, "line") : `${at + 1} of ${all.length}`;
  const finds =
    search === "" ? [] : [span(`  /${search}`), all.length === 0 ? bad("  not found") : dim(`  ${count}`)];
  const what = source.isEnded ? "last failed run" : "logs";
  const title = [
    bold(source.label),
    span(`  ${what}${source.container === undefined ? "" : ` of ${source.container}`}`),
    ...(source.version === undefined ? [] : [span(`, version ${source.version}`)]),
    ...finds,
  ];
  const following = source.isEnded ? "" : "following";
  const place = top === undefined ? following : below > 0 ? `${counted(below, "line")} below` : "paused";
  const status =
    problem === undefined || lines.length === 0
      ? dim(problem === undefined ? place : "")
      : bad("! disconnected");
  const body = lines.length > 0 ? lines : emptyLines(logs, size.columns);
  const head = [justify(title, [status], size.columns)];
  if (logs.warning !== "") head.push(justify([bad(`! ${logs.warning}`)], [], size.columns));
  const row = foundRow ?? (top === undefined ? body.length - 1 : 0);
  return {
    lines: [...head, ...body],
    cursor: { row: head.length + row, column: 0 },
  };
}

function emptyLines({ isLoading, problem, entries, source }: Logs, columns: number): readonly Line[] {
  if (isLoading) return [[dim("Loading…")]];
  if (entries.length > 0) return [];
  const nothing = source.isEnded ? "That run produced no output." : "No output yet.";
  const other = source.isEnded
    ? "Press e to return to the current replicas."
    : "Press e to see the last failed run.";
  return [[], ...paragraph([], [span(problem ?? nothing)], columns), [dim(other)]];
}
