/**
 * Renders the table of deployments and the matrix next to it, which shows the replicas, voters and leader on
 * each node.
 */
import { formatByteSize } from "../../../../format/bytes.ts";
import { formatCpuPercent } from "../../../../format/cpu.ts";
import type { Cell, DeploymentRow, ReplicaRow } from "../../state/deployment-row.ts";
import type { NodeRow } from "../../state/view-model.ts";
import { justify, bad, bold, dim, fit, gap, span, styled, widthOf, type Line, type Span } from "../line.ts";
import type { Frame, Size } from "../screen.ts";
import { selectedRow, listedRows, type State } from "../state.ts";

const dotsMax = 3;
const machineNameMax = 16;
/**
 * Minimum number of free columns for showing a deployment's problem next to the matrix. With fewer, the
 * problem is shown in place of the deployment's matrix cells.
 */
const statusColumnsMin = 36;
/** Number of rows below the table for the selected deployment's details. */
const detailRows = 12;

const marks: Readonly<Record<ReplicaRow["mark"], Span>> = {
  fails: bad("×"),
  starts: span("○"),
  runs: span("●"),
  sleeps: dim("z"),
  ends: dim("·"),
};

/**
 * Returns how many deployments fit on the screen. The result does not depend on the selection, so the table
 * does not jump.
 */
export function tableCapacity({ page }: State, { rows }: Size): number {
  const fullHeight = Math.max(1, rows - 2);
  if (page === "matrix" || rows < 10) return fullHeight;
  return Math.max(3, Math.min(fullHeight - detailRows, Math.floor(rows * 0.6)));
}

interface Layout {
  readonly lead: readonly {
    readonly title: string;
    readonly width: number;
    readonly of: (row: DeploymentRow) => string;
  }[];
  readonly leadWidth: number;
  readonly dots: number;
  /** The column width of each node. */
  readonly widths: readonly number[];
}

function layoutOf({ fleet: { viewModel }, page }: State, { columns }: Size): Layout {
  const most = (measure: (row: DeploymentRow) => number, least: number): number =>
    viewModel.rows.reduce((widest, row) => Math.max(widest, measure(row)), least);
  const hasFigures = page === "fleet" && columns >= 64;
  const lead = [
    {
      title: "DEPLOYMENT",
      width: Math.min(
        most(({ label }) => label.length, 10),
        Math.floor(columns / 3),
        48,
      ),
      of: (row: DeploymentRow) => row.label,
    },
    { title: "RUNS", width: most(({ runs }) => runs.length, 4), of: (row: DeploymentRow) => row.runs },
    ...(hasFigures
      ? [
          { title: "CPU", width: 6, of: (row: DeploymentRow) => formatCpuPercent(row.cpuMillis) },
          { title: "MEMORY", width: 8, of: (row: DeploymentRow) => formatByteSize(row.memoryBytes) },
        ]
      : []),
  ];
  const fullest = most(
    ({ cells }) => cells.reduce((count, one) => Math.max(count, one.replicas.length), 0),
    1,
  );
  const dots = fullest <= dotsMax ? fullest : Math.max(dotsMax, `${fullest}`.length + 1);
  return {
    lead,
    leadWidth: lead.reduce((sum, { width }) => sum + width + 2, 3),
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
  const { lead, leadWidth, dots, widths } = layoutOf(state, size);
  const isMatrixPage = state.page === "matrix";
  const first = isMatrixPage ? Math.max(0, Math.min(state.firstMachine, lastFirstMachine(state, size))) : 0;
  const count = Math.max(isMatrixPage ? 1 : 0, countFitting(widths.slice(first), size.columns - leadWidth));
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
  const statusColumns = size.columns - leadWidth - widthOf(heading) - 2;

  const restOf = (row: DeploymentRow): Line => {
    const text = row.needsAttention
      ? bad(row.status)
      : dim(row.needs === undefined ? (row.sleep ?? "") : row.status);
    if (row.needsAttention && !isMatrixPage && (!hasMatrix || statusColumns < statusColumnsMin))
      return [text];
    const where = hasMatrix ? matrix(row.cells, (cell) => cellOf(cell, dots)) : [span(row.on.join(" "))];
    const hasStatus = text.text !== "" && (!hasMatrix || statusColumns >= 10);
    return [
      ...(row.isUnsure ? styled(where, "dim") : where),
      ...(hasStatus ? [gap(widthOf(where) === 0 ? 0 : 2), text] : []),
    ];
  };

  const rows = listedRows(state);
  const chosen = selectedRow(state);
  const available = tableCapacity(state, size);
  const at = Math.max(
    0,
    rows.findIndex((row) => row === chosen),
  );
  // Scroll by whole pages, so that moving the selection usually redraws only two rows. Small redraws matter
  // on a slow connection.
  const from = Math.max(0, Math.min(at - (at % available), rows.length - available));
  const lines = rows.slice(from, from + available).map((row) => {
    const own = leadOf((column) => column.of(row));
    const sign = row.needsAttention ? bad("! ") : gap(2);
    return [sign, ...(row === chosen ? styled(own, "chosen") : own), gap(2), ...restOf(row)];
  });
  const places = [
    ...(rows.length > available ? [`${at + 1} of ${rows.length}`] : []),
    ...(hasMatrix && count < machines.length
      ? [`←→ nodes ${first + 1}-${first + count} of ${machines.length}`]
      : []),
  ];
  const legend = dim(hasMatrix ? "● replica  [ ] voter  * leader" : "m shows voters and leaders");
  const foot = [gap(2), dim(places.join("   "))];
  const fits = Math.max(widthOf(foot) + 3, leadWidth) + widthOf([legend]) <= size.columns;
  return {
    lines: [
      [
        gap(2),
        ...styled(
          leadOf(({ title }) => title),
          "dim",
        ),
        gap(2),
        ...heading,
      ],
      ...lines,
      fits
        ? [...fit(foot, Math.max(widthOf(foot) + 3, leadWidth)), legend]
        : places.length > 0
          ? foot
          : justify([], [legend], size.columns),
    ],
    cursor: { row: 1 + at - from, column: 1 },
  };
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
