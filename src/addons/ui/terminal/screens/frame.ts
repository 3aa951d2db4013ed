/** Renders the whole screen: the header with the fleet's summary, the current page, and the footer. */
import { formatAge } from "../../../../format/duration.ts";
import { counted } from "../../../../format/counting.ts";
import { justify, bad, bold, dim, paragraph, span, styled, widthOf, type Line } from "../line.ts";
import { logPage } from "../logs/log-page.ts";
import type { Frame, Size } from "../screen.ts";
import { namespacePromptLines } from "../namespaces.ts";
import { undoQuestion } from "../undo.ts";
import { releasesSheet, releaseUndoQuestion } from "./releases.ts";
import { releasedApplicationOf } from "../../state/groups.ts";
import { manifestSheet } from "./manifest.ts";
import { isChange, selectedRow, type Change, type State, type Undo } from "../state.ts";
import { deploymentBrief, deploymentInFull } from "./deployment.ts";
import { fleetTable } from "./fleet-table.ts";
import { withSeverity } from "./health.ts";
import { ingressSheet, keysSheet, machinesSheet, promisesSheet, type Sheet } from "./sheets.ts";

/** Returns the height of the header. A small screen omits its second line, and a tiny one omits the header. */
function rowsAbove({ rows }: Size): number {
  return rows >= 12 ? 2 : rows >= 4 ? 1 : 0;
}

export function bodySize(size: Size): Size {
  return {
    columns: size.columns,
    rows: Math.max(1, size.rows - rowsAbove(size) - (size.rows >= 12 ? 2 : 1)),
  };
}

export function frameOf(state: State, size: Size): Frame {
  const above = rowsAbove(size);
  const available = bodySize(size);
  const body = bodyOf(state, available);
  const shown = body.lines
    .slice(0, available.rows)
    .map((line) => (state.fleet.silence === undefined ? line : faded(line)));
  const all = [...[...headerOf(state, size.columns), []].slice(0, above), ...shown];
  const foot = footerOf(state, size.columns, body.hasMore === true).slice(-size.rows);
  const lines = [...Array.from({ length: size.rows - foot.length }, (_, row) => all[row] ?? []), ...foot];
  const cursor =
    state.prompt === undefined
      ? { ...body.cursor, row: above + body.cursor.row }
      : { row: size.rows - 1, column: widthOf(foot.at(-1) ?? []) };
  return { lines, cursor };
}

function faded(line: Line): Line {
  return styled(line, "dim");
}

function headerOf(
  { fleet: { viewModel, silence, self, namespace } }: State,
  columns: number,
): readonly Line[] {
  if (silence !== undefined)
    return [
      justify(
        [
          bad(`! No node has responded for ${formatAge(silence.forMs)}.`),
          span(" Showing the last known state."),
        ],
        [dim("retrying")],
        columns,
      ),
    ];
  const { serving, headline, unresponsiveText, runningText, attentionCount } = viewModel;
  const who = [
    ...(namespace === undefined ? [] : [`-n ${namespace}`]),
    ...(self.role === "operator" ? [] : [self.role]),
    `via ${viewModel.connectedNode ?? self.node}`,
  ];
  const right = [dim(who.join(", "))];
  const isAwayShown = unresponsiveText === "" || headline.includes(unresponsiveText);
  const summary = isAwayShown ? headline : `${headline} ${unresponsiveText}.`;
  const isTroubled = attentionCount > 0 || viewModel.hasStoreProblem || unresponsiveText !== "";
  const first =
    serving.length === 0
      ? [span(summary, isTroubled ? "bad" : "bold")]
      : serving.map(({ text, severity }, at) => withSeverity(at === 0 ? text : ` ${text}`, severity));
  const second =
    serving.length === 0
      ? []
      : [span(`${summary}  `, viewModel.hasStoreProblem ? "bad" : isTroubled ? undefined : "dim")];
  const fits = (line: Line): boolean => widthOf(line) + widthOf(right) + 2 <= columns;
  // The applications' states matter most, so a long first line moves the connection to the second line.
  if (!fits(first)) return [first, columns >= 60 ? justify(second, right, columns) : second];
  const more = [...second, dim(runningText)];
  const hasMore = viewModel.rows.length > 0 && viewModel.isSynced && widthOf(more) <= columns;
  return [justify(first, right, columns), hasMore ? more : second];
}

export function sheetOf(state: State, { columns, rows }: Size): Sheet {
  if (state.page === "releases") return releasesSheet(state, { columns, rows });
  if (state.page === "keys") return keysSheet(columns);
  if (state.page === "manifest") return manifestSheet(state, columns);
  if (state.page === "machines") return machinesSheet(state, columns);
  if (state.page === "promises") return promisesSheet(state);
  if (state.page === "entrance") return ingressSheet(state, columns);
  const row = selectedRow(state);
  const lines = row === undefined ? [] : deploymentInFull(state, row, columns);
  return { head: lines.slice(0, 1), lines: lines.slice(1) };
}

function bodyOf(state: State, size: Size): Frame & { readonly hasMore?: boolean } {
  const { page, logs } = state;
  const cursor = { row: 0, column: 0 };
  if (logs !== undefined && page !== "keys") return logPage(logs, size);
  if (page !== "fleet" && page !== "matrix") {
    const { head, lines } = sheetOf(state, size);
    const available = Math.max(1, size.rows - head.length);
    const from = Math.max(0, Math.min(state.firstLine, lines.length - available));
    return {
      lines: [...head, ...lines.slice(from, from + available)],
      cursor,
      hasMore: from + available < lines.length,
    };
  }
  if (!state.fleet.viewModel.isSynced) return { lines: [], cursor };
  const row = selectedRow(state);
  if (row === undefined) return { lines: emptyLines(state, size.columns), cursor };
  const table = fleetTable(state, size);
  if (size.rows < 2) return { lines: table.lines.slice(1), cursor };
  if (page === "matrix") return table;
  const top = size.rows >= 24 ? [...table.lines, []] : table.lines;
  return {
    ...table,
    lines: [...top, ...deploymentBrief(state, row, { ...size, rows: size.rows - top.length })],
  };
}

function emptyLines({ fleet, find }: State, columns: number): readonly Line[] {
  if (find !== "")
    return paragraph(
      [],
      [span(`No deployment has "${find}" in its name, images, labels or nodes.`)],
      columns,
    );
  const where = fleet.namespace === undefined ? "" : ` -n ${fleet.namespace}`;
  return [
    [
      span(
        `The fleet has ${counted(fleet.viewModel.nodeCount, "node")}; press n to list them. To create a deployment:`,
      ),
    ],
    [],
    [span(`  ${fleet.aimed(`muster run nginx --name web --replicas 2${where}`)}`)],
    [span(`  ${fleet.aimed(`muster apply -f compose.yaml${where}`)}`)],
  ];
}

/**
 * Returns the footer. A long notice is wrapped over up to six rows instead of being truncated, because a
 * notice usually ends with the suggested fix.
 */
function footerOf(state: State, columns: number, hasMore: boolean): readonly Line[] {
  const { prompt, notice, logs, find, fleet } = state;
  if (prompt?.kind === "load") return [[span("Loading…")]];
  if (prompt?.kind === "namespace") return namespacePromptLines(prompt, state, columns);
  if (prompt?.kind === "undo-release")
    return paragraph([], releaseUndoQuestion(prompt, hasMore), columns - 1);
  if (isChange(prompt)) {
    const parts =
      prompt.kind === "undo"
        ? [[dim("─".repeat(columns - 1))], ...undoQuestion(prompt, fleet.viewModel.nowMs)]
        : [confirmationOf(prompt)];
    const lines = parts.flatMap((part) => paragraph([], part, columns - 1));
    return [...lines.slice(0, -1), [...(lines.at(-1) ?? []), span(" ")]];
  }
  if (prompt !== undefined) return [[span(`/${prompt.kind === "find" ? find : logs?.search}`)]];
  if (notice !== undefined)
    return (
      notice.isBad
        ? paragraph([bad("! ")], [bad(notice.text)], columns)
        : paragraph([], [span(notice.text)], columns)
    ).slice(0, 6);
  const hints = hintsOf(state, hasMore);
  const last = ["? keys", "q quit"];
  const lineOf = (count: number): Line => [dim([...hints.slice(0, count), ...last].join("   "))];
  const count = hints.findLastIndex((_, at) => widthOf(lineOf(at + 1)) <= columns) + 1;
  const reason =
    fleet.silence?.reason ?? (logs !== undefined && logs.entries.length > 0 ? logs.problem : undefined);
  return [...(reason === undefined ? [] : [[span(reason)]]), lineOf(count)];
}

function confirmationOf(change: Exclude<Change, Undo>): Line {
  if (change.kind === "restart")
    return [bold(`Restart ${change.label}, one replica at a time?`), span(" y/n")];
  const { label, from, to } = change;
  const question =
    to === 0
      ? `Scale ${label} from ${from} to 0, stopping all its replicas?`
      : `Scale ${label} from ${from} to ${counted(to, "replica")}?`;
  return [bold(question), dim(" (+ and - adjust)"), span(" y/n")];
}

/** Returns the key hints, most useful first, because the last ones are dropped on a narrow screen. */
function hintsOf(state: State, hasMore: boolean): readonly string[] {
  const { page, logs, find, fleet, manifest } = state;
  const actions = ["viewer", "deployer"].includes(fleet.self.role)
    ? []
    : ["r restart", "u undo", "s shell", "+- scale"];
  const scrolling = hasMore ? ["↓ more"] : [];
  if (page === "keys" || page === "machines" || page === "entrance") return ["esc back", ...scrolling];
  if (logs !== undefined) {
    const following = logs.top === undefined ? [] : ["G follow"];
    if (logs.search !== "")
      return ["esc end search", "n N next", logs.isFiltered ? "f all lines" : "f only matches", ...following];
    const containers = logs.containers.length > 1 ? ["c container"] : [];
    return [
      "esc back",
      ...following,
      "/ search",
      ...actions.slice(0, 1),
      logs.source.isEnded ? "e current logs" : "e failed run",
      ...containers,
      ...(logs.versions.length > 1 ? ["v version"] : []),
      "↑↓ scroll",
    ];
  }
  if (page === "manifest") {
    const values = manifest?.isRevealed === true ? "x hide values" : "x show values";
    return ["esc back", ...scrolling, ...(actions.length === 0 ? [] : [values, "u undo"]), "y reload"];
  }
  if (page === "releases")
    return [
      "esc back",
      ...(actions.length === 0 ? [] : ["u undo the last", "enter return to the selected"]),
      "↑↓ select",
    ];
  const row = selectedRow(state);
  const history = row !== undefined && releasedApplicationOf(row) !== undefined ? ["h releases"] : [];
  const finding = find === "" ? [] : [`/${find}`];
  if (page === "promises") return [...finding, "esc back", ...scrolling, "/ find"];
  if (page === "deployment" && row?.volume !== undefined) return ["esc back", ...scrolling, "y manifest"];
  if (page === "deployment")
    return ["esc back", ...scrolling, "l logs", ...history, "y manifest", ...actions];
  if (page === "matrix") return [...finding, "esc back", "↑↓ select", "enter details", "l logs", "/ find"];
  if (fleet.viewModel.rows.length === 0) return ["n nodes", ": namespace"];
  const first = find === "" ? ["enter details"] : [...finding, "esc all"];
  const ingress = fleet.viewModel.entrance === undefined ? [] : ["e ingress"];
  return [
    ...first,
    "l logs",
    ...history,
    "y manifest",
    ": namespace",
    "/ find",
    ...actions,
    "N R C M sort",
    ...ingress,
    "m matrix",
    "n nodes",
    "p promises",
  ];
}
