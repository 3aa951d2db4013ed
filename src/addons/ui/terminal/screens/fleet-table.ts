/**
 * Renders the table of deployments with their hosts, ports and volumes. If there is room, the matrix follows,
 * which shows the replicas, voters and leader on each node.
 */
import { formatByteSize } from "../../../../format/bytes.ts";
import { formatCpuPercent } from "../../../../format/cpu.ts";
import {
  type Cell,
  type DeploymentRow,
  type ReplicaRow,
  mountedVolumes,
  seriousProblemsOf,
} from "../../state/deployment-row.ts";
import { applicationKinds, groupHealth, formatGroupName, type Group } from "../../state/groups.ts";
import type { NodeRow } from "../../state/view-model.ts";
import { justify, bad, bold, dim, fit, gap, span, styled, widthOf, type Line, type Span } from "../line.ts";
import type { Frame, Size } from "../screen.ts";
import type { SortColumn } from "../sorting.ts";
import { selectedRow, listedGroups, listedRows, type State } from "../state.ts";
import { formatUsers } from "../../../../format/copies-status.ts";
import { formatSeverity } from "../../../../format/health.ts";
import { causeLines, signOf, withSeverity } from "./health.ts";

const dotsMax = 3;
const machineNameMax = 16;
/**
 * Minimum number of free columns for showing a deployment's problem next to the matrix. With fewer, the
 * problem is shown in place of the deployment's matrix cells.
 */
const statusColumnsMin = 36;
/** Minimum number of rows below the table for the selected deployment's details. */
const detailRows = 6;
const summaryColumnsMax = 48;

const marks: Readonly<Record<ReplicaRow["mark"], Span>> = {
  fails: bad("×"),
  starts: span("○"),
  runs: span("●"),
  sleeps: dim("z"),
  ends: dim("·"),
};

/**
 * Returns how many deployments and headings fit on the screen. The result does not depend on the selection, so the table
 * does not jump.
 */
export function tableCapacity(state: State, size: Size): number {
  const [{ page }, rows] = [state, size.rows - linesAbove(state, size).length];
  const fullHeight = Math.max(1, rows - 2);
  if (page === "matrix" || rows < 10) return fullHeight;
  return Math.max(3, Math.min(fullHeight - detailRows, Math.floor(rows * 0.6)));
}

function linesAbove({ page, fleet }: State, { rows }: Size): readonly Line[] {
  return page === "fleet" ? causeLines(fleet.viewModel, Math.floor(rows / 6)) : [];
}

interface Layout {
  readonly lead: readonly {
    readonly title: string;
    readonly sortedBy: SortColumn;
    readonly width: number;
    readonly of: (row: DeploymentRow) => string;
  }[];
  readonly leadWidth: number;
  /** The width of the summary column with its gap, or 0 if no row has a summary. */
  readonly summaryWidth: number;
  readonly dots: number;
  /** The column width of each node. */
  readonly widths: readonly number[];
}

/** Returns a deployment's hosts, ports, volumes and next run, such as `shop.example.org :8080`. */
function summaryOf(row: DeploymentRow): string {
  const { names, ports, job, volume } = row;
  if (volume !== undefined) return formatUsers(volume.users);
  return [
    ...names.map(({ name }) => name),
    ...ports.map((port) => (port.includes(":") ? port : `:${port}`)),
    ...mountedVolumes(row).map((name) => `volume ${name}`),
    ...(job?.next === undefined ? [] : [`next run ${job.next}`]),
  ].join(" ");
}

function layoutOf({ fleet: { viewModel }, page, sort }: State, { columns }: Size): Layout {
  const most = (measure: (row: DeploymentRow) => number, least: number): number =>
    viewModel.rows.reduce((widest, row) => Math.max(widest, measure(row)), least);
  const hasFigures = page === "fleet" && columns >= 64;
  const lead: Layout["lead"] = [
    {
      title: "DEPLOYMENT",
      sortedBy: "name",
      width: Math.min(
        most(({ label }) => label.length, sort === undefined ? 10 : 11),
        Math.floor(columns / 3),
        48,
      ),
      of: (row: DeploymentRow) => row.label,
    },
    {
      title: "RUNS",
      sortedBy: "runs",
      width: most(({ runs }) => runs.length, sort === undefined ? 4 : 5),
      of: (row: DeploymentRow) => row.runs,
    },
    ...(hasFigures
      ? [
          {
            title: "CPU",
            sortedBy: "cpu" as const,
            width: 6,
            of: (row: DeploymentRow) => formatCpuPercent(row.cpuMillis),
          },
          {
            title: "MEMORY",
            sortedBy: "memory" as const,
            width: 8,
            of: (row: DeploymentRow) => formatByteSize(row.memoryBytes),
          },
        ]
      : []),
  ];
  const fullest = most(
    ({ cells }) => cells.reduce((count, one) => Math.max(count, one.replicas.length), 0),
    1,
  );
  const dots = fullest <= dotsMax ? fullest : Math.max(dotsMax, `${fullest}`.length + 1);
  const leadWidth = lead.reduce((sum, { width }) => sum + width + 2, 3);
  const longest = page === "fleet" ? most((row) => summaryOf(row).length, 0) : 0;
  // Round up, so that the matrix does not move with every second of a job's countdown.
  const wanted = Math.min(summaryColumnsMax, Math.ceil(longest / 8) * 8);
  return {
    lead,
    leadWidth,
    summaryWidth: wanted === 0 ? 0 : wanted + 1,
    dots,
    widths: viewModel.machines.map(
      ({ name }) => Math.max(dots + 3, Math.min(machineNameMax, name.length + 1)) + 1,
    ),
  };
}

/** Returns how many of these columns fit. */
function countFitting(widths: readonly number[], available: number): number {
  let sum = 0;
  return widths.filter((width) => (sum += width) <= available + 1).length;
}

export function lastFirstMachine(state: State, size: Size): number {
  const { widths, leadWidth } = layoutOf(state, size);
  return widths.length - Math.max(1, countFitting(widths.toReversed(), size.columns - leadWidth));
}

export function fleetTable(state: State, size: Size): Frame {
  const { machines } = state.fleet.viewModel;
  const { lead, leadWidth, summaryWidth, dots, widths } = layoutOf(state, size);
  const nodeColumns = size.columns - leadWidth - summaryWidth;
  const isMatrixPage = state.page === "matrix";
  const first = isMatrixPage ? Math.max(0, Math.min(state.firstMachine, lastFirstMachine(state, size))) : 0;
  const count = Math.max(isMatrixPage ? 1 : 0, countFitting(widths.slice(first), nodeColumns));
  const hasMatrix = isMatrixPage || count === machines.length;
  const matrix = <T>(all: readonly T[], draw: (one: T) => Line): Line =>
    all
      .slice(first, first + count)
      .flatMap((one, at) =>
        fit(draw(one), (widths[first + at] ?? 0) - 1).concat(at === count - 1 ? [] : gap(1)),
      );
  const leadOf = (text: (column: Layout["lead"][number]) => string): Line =>
    lead.flatMap((column, at) => [
      ...fit([span(at < 2 ? text(column) : text(column).padStart(column.width))], column.width),
      gap(at === lead.length - 1 ? 1 : 2),
    ]);
  const heading = hasMatrix ? matrix(machines, machineHeading) : [dim("ON")];
  const statusColumns = nodeColumns - widthOf(heading) - 2;
  const withSummary = (summary: Span, nodes: Line): Line => {
    if (summaryWidth === 0) return nodes;
    return hasMatrix || nodeColumns >= 5
      ? [...fit([summary], summaryWidth - 1), gap(1), ...nodes]
      : [summary];
  };
  const arrow = state.sort?.isDescending === true ? "↓" : "↑";

  const restOf = (row: DeploymentRow): Line => {
    const text = row.needsAttention
      ? withSeverity(
          `${formatSeverity(row.health)}: ${seriousProblemsOf(row)
            .map(({ what }) => what)
            .join("; ")}`,
          row.health.severity,
        )
      : dim(row.needs === undefined ? (row.sleep ?? "") : row.status);
    if (row.needsAttention && !isMatrixPage && (!hasMatrix || statusColumns < statusColumnsMin))
      return [text];
    const where = hasMatrix ? matrix(row.cells, (cell) => cellOf(cell, dots)) : [span(row.on.join(" "))];
    const hasStatus =
      text.text !== "" && (summaryWidth > 0 ? statusColumns >= 20 : !hasMatrix || statusColumns >= 10);
    // Without room after the nodes, a status such as `asleep` takes the place of the summary.
    return withSummary(text.text === "" || hasStatus ? span(summaryOf(row)) : text, [
      ...(row.isUnsure ? styled(where, "dim") : where),
      ...(hasStatus ? [gap(widthOf(where) === 0 ? 0 : 2), text] : []),
    ]);
  };

  const rows = listedRows(state);
  const chosen = selectedRow(state);
  const available = tableCapacity(state, size);
  const entries = listedGroups(state)?.flatMap((group) => [group, ...group.rows]) ?? rows;
  const at = Math.max(
    0,
    entries.findIndex((entry) => entry === chosen),
  );
  // Scroll by whole pages, so that moving the selection usually redraws only two rows. Small redraws matter
  // on a slow connection.
  const from = Math.max(0, Math.min(at - (at % available), entries.length - available));
  const lines = entries.slice(from, from + available).map((row) => {
    if ("rows" in row) return groupHeading(row, state);
    const own = leadOf((column) => column.of(row));
    const sign = signOf(row.health.severity);
    return [sign, ...(row === chosen ? styled(own, "chosen") : own), gap(2), ...restOf(row)];
  });
  const places = [
    ...(entries.length > available
      ? [`${rows.findIndex((row) => row === chosen) + 1} of ${rows.length}`]
      : []),
    ...(hasMatrix && count < machines.length
      ? [`←→ nodes ${first + 1}-${first + count} of ${machines.length}`]
      : []),
  ];
  const legend = dim(hasMatrix ? "● replica  [ ] voter  * leader" : "m shows voters and leaders");
  const foot = [gap(2), dim(places.join("   "))];
  const fits = Math.max(widthOf(foot) + 3, leadWidth) + widthOf([legend]) <= size.columns;
  const above = linesAbove(state, size);
  return {
    lines: [
      ...above,
      [
        gap(2),
        ...styled(
          leadOf(({ title, sortedBy }) => (sortedBy === state.sort?.column ? `${title}${arrow}` : title)),
          "dim",
        ),
        gap(2),
        ...withSummary(dim("SUMMARY"), heading),
      ],
      ...lines,
      fits
        ? [...fit(foot, Math.max(widthOf(foot) + 3, leadWidth)), legend]
        : places.length > 0
          ? foot
          : justify([], [legend], size.columns),
    ],
    cursor: { row: above.length + 1 + at - from, column: 1 },
  };
}

function groupHeading(group: Group, { fleet }: State): Line {
  const { application } = group;
  const { text, severity } = groupHealth(group, fleet.viewModel.applications);
  return [
    bold(formatGroupName(group)),
    dim(application === undefined ? "  " : `  ${applicationKinds[application.kind]}, `),
    withSeverity(text, severity),
  ];
}

function machineHeading({ name, isUnresponsive }: NodeRow): Line {
  return [isUnresponsive ? bad(`!${name}`) : dim(` ${name}`)];
}

/**
 * Renders a matrix cell. Characters carry all the information, so nothing is lost without colours and styles.
 */
function cellOf({ replicas, votes, leads, hasAwaitedData, copy }: Cell, dots: number): Line {
  const mostSevere = Object.entries(marks).find(([mark]) => replicas.some((one) => one.mark === mark))?.[1];
  const replicaSymbols: Line =
    replicas.length > dotsMax && mostSevere !== undefined
      ? [mostSevere, span(`${replicas.length}`)]
      : replicas.map(({ mark }) => marks[mark]);
  const symbols =
    replicas.length > 0 || copy === undefined
      ? replicaSymbols
      : [copy === "outdated" ? bad("~") : span(copy === "current" ? "=" : "?")];
  const inner = fit(hasAwaitedData ? [bad("◆")] : symbols, dots);
  if (leads) return [span("["), ...inner, span("]"), bold("*")];
  return votes ? [dim("["), ...inner, dim("]")] : [gap(1), ...inner];
}
