/** Renders one deployment: its problems and hints, replicas, ports, hosts, volumes, voters and timeline. */
import { formatByteSize } from "../../../../format/bytes.ts";
import { counted } from "../../../../format/counting.ts";
import { formatCpuPercent } from "../../../../format/cpu.ts";
import { formatOffset, formatElapsed } from "../../../../format/duration.ts";
import { trafficTitles } from "../../../../format/traffic.ts";
import type { Incident } from "../../../../format/timeline/incident.ts";
import type { SuggestedFix } from "../../../../format/deployment-status.ts";
import { type DeploymentRow, type ProblemRow, mountedVolumes } from "../../state/deployment-row.ts";
import type { JobRow } from "../../state/job-row.ts";
import { formatTimeOrDate } from "../format-time.ts";
import { signOf, withSeverity } from "./health.ts";
import { sideBySide, bold, dim, gap, paragraph, span, table, type Line } from "../line.ts";
import type { Size } from "../screen.ts";
import { formatApplication, selectedReplica, enterable, type State } from "../state.ts";
import { formatRunState } from "../../state/run-state.ts";
import { formatCheckedBackup, isBackupFailing } from "../../../../format/backup-summary.ts";

/** Minimum width at which the timeline is shown next to the replicas. */
const twoColumnsMin = 150;

/** Returns as much of a deployment's details as fits below the table, with its problems first. */
export function deploymentBrief(state: State, row: DeploymentRow, { columns, rows }: Size): readonly Line[] {
  const isWide = columns >= twoColumnsMin;
  const half = Math.floor(columns * 0.45);
  const width = isWide ? half - 3 : columns;
  const head = [titleOf(row), ...problemLines(state, row, width)];
  const facts = factLines(state, row, width);
  const left = rows - head.length - facts.length;
  const top = [
    ...head,
    ...replicaLines(
      state,
      row,
      Math.max(2, isWide ? left - 1 : Math.max(Math.min(left, 4), Math.floor(left / 2))),
    ),
    ...facts,
    ...paragraph([], [dim(row.cohortText)], width),
  ];
  if (isWide) return sideBySide(top, timelineLines(state, row, { columns: columns - half, rows }), half);
  return [...top, [], ...timelineLines(state, row, { columns, rows: rows - top.length - 1 })];
}

/** Returns all details of a deployment, for the scrolling page. */
export function deploymentInFull(state: State, row: DeploymentRow, columns: number): readonly Line[] {
  const messages = row.replicas.filter(
    ({ message }) => message !== "" && !row.problems.some(({ what }) => what.includes(message)),
  );
  return [
    [
      bold(row.label),
      span(
        `  ${row.job?.state ?? row.sleep ?? (row.volume === undefined ? `${row.runs} running` : formatRunState(row))}`,
      ),
    ],
    ...problemLines(state, row, columns),
    ...replicaLines(state, row, Infinity),
    ...messages.flatMap(({ replica, message }) =>
      paragraph([dim(`  replica ${replica}: `)], [span(message)], columns),
    ),
    ...factLines(state, row, columns),
    ...fact("images", row.images, columns),
    ...fact(
      "version",
      row.is?.rollout === undefined || row.volume !== undefined ? [] : [`${row.is.rollout.version}`],
      columns,
    ),
    ...fact("labels", row.labels, columns),
    ...paragraph([], [dim(row.cohortText)], columns),
    [],
    ...timelineLines(state, row, { columns, rows: Infinity }),
  ];
}

function titleOf({ label, images, is, volume }: DeploymentRow): Line {
  const version = is?.rollout === undefined || volume !== undefined ? "" : `  version ${is.rollout.version}`;
  return [bold(label), span(`  ${images.join(" ")}`), dim(version)];
}

function fact(name: string, values: readonly string[], columns: number): readonly Line[] {
  return values.length === 0 ? [] : paragraph([dim(name.padEnd(9))], [span(values.join(", "))], columns);
}

function factLines({ fleet }: State, row: DeploymentRow, columns: number): readonly Line[] {
  const { job, ports, names, volume, dataText } = row;
  const application = formatApplication(row);
  return [
    ...(job === undefined ? [] : jobLines(job, columns)),
    ...fact("ports", ports, columns),
    ...fact(
      "hosts",
      names.map(({ name }) => name),
      columns,
    ),
    ...fact(
      "traffic",
      row.traffic.map((text, at) => `${text} ${trafficTitles[at]}`),
      columns,
    ),
    ...fact("volumes", mountedVolumes(row), columns),
    ...backupLines(row, fleet.viewModel.nowMs, columns),
    ...fact("used by", volume?.users ?? [], columns),
    ...(dataText === undefined ? [] : paragraph([], [span(dataText)], columns)),
    ...fact("part of", application === undefined ? [] : [application], columns),
  ];
}

function backupLines({ backup }: DeploymentRow, nowMs: number, columns: number): readonly Line[] {
  if (backup === undefined) return [];
  const text = span(formatCheckedBackup(backup, nowMs), isBackupFailing(backup) ? "bad" : undefined);
  return paragraph([dim("backup".padEnd(9))], [text], columns);
}

function problemLines(state: State, row: DeploymentRow, columns: number): readonly Line[] {
  return row.problems.flatMap((problem) => {
    if (problem.needs === "time") return paragraph([], [span(problem.what)], columns);
    const next = formatHint(problem, state);
    return [
      ...paragraph([signOf(row.health.severity)], [withSeverity(problem.what, row.health.severity)], columns),
      ...(next === "" ? [] : paragraph([span("→ ")], [span(next)], columns)),
    ];
  });
}

function jobLines({ schedule, next, runs }: JobRow, columns: number): readonly Line[] {
  const plan = [
    ...(schedule === undefined ? [] : [`schedule ${schedule}`]),
    ...(next === undefined ? [] : [`next run ${next}`]),
  ];
  const results = runs.map(({ number, due, result, isBad }) => [
    [span(`  run ${number}`)],
    [dim(due)],
    [span(result, isBad ? "bad" : undefined)],
  ]);
  return [...(plan.length === 0 ? [] : paragraph([], [span(plan.join("; "))], columns)), ...table(results)];
}

const helpKeys: Readonly<Partial<Record<SuggestedFix["kind"], string>>> = {
  "read-logs": "l for its logs",
  "read-events": "enter for its timeline",
  restart: "r to run it again",
};

/**
 * Returns the hint for a problem. If every suggested action has a key binding, the hint names those keys
 * instead of a command.
 */
function formatHint({ helps, next }: ProblemRow, { fleet, page }: State): string {
  const keys = helps.flatMap(({ kind }) => helpKeys[kind] ?? []);
  if (keys.length === 0 || keys.length < helps.length) return fleet.aimed(next);
  const useful = keys.filter((text) => page !== "deployment" || text !== helpKeys["read-events"]);
  return useful.length === 0 ? "" : `press ${useful.join("; ")}`;
}

function replicaLines(state: State, row: DeploymentRow, availableRows: number): readonly Line[] {
  const chosen = enterable(row).length > 1 ? selectedReplica(state, row) : undefined;
  const count = row.replicas.length <= availableRows ? row.replicas.length : Math.max(0, availableRows - 1);
  const hasPriority = (one: DeploymentRow["replicas"][number]): boolean =>
    one === chosen || one.mark === "fails";
  // If not all replicas fit, the selected and failing ones take priority.
  const kept = new Set(
    row.replicas
      .toSorted(
        (a, b) =>
          Number(b === chosen) - Number(a === chosen) || Number(hasPriority(b)) - Number(hasPriority(a)),
      )
      .slice(0, count),
  );
  const lines = table(
    row.replicas
      .filter((one) => kept.has(one))
      .map((one) => [
        [span(`${one === chosen ? "›" : " "} ${one.replica}`)],
        [span(one.nodeName), ...(one.vm === "" ? [] : [dim(` (${one.vm})`)])],
        [span(one.phase, one.mark === "fails" ? "bad" : undefined)],
        [span(one.age.padStart(4))],
        [dim(formatCpuPercent(one.cpuMillis))],
        [dim(formatByteSize(one.memoryBytes))],
        [span(one.restarts === 0 ? "" : counted(one.restarts, "restart"))],
        [dim(one.message)],
      ]),
  );
  const more = row.replicas.length - count;
  return more === 0 ? lines : [...lines, [dim(`  and ${more} more`)]];
}

/** Returns the timeline: the steps of the newest incident, and as much of the older ones as fits. */
function timelineLines({ fleet }: State, row: DeploymentRow, { columns, rows }: Size): readonly Line[] {
  const incidents = fleet.stories.timeline(row.name);
  const isUnlimited = rows === Infinity;
  const layOut = (lead: Line, line: Line): readonly Line[] =>
    isUnlimited ? paragraph(lead, line, columns) : [[...lead, ...line]];
  const lines: Line[] = [];
  for (const [at, incident] of incidents.entries()) {
    if (lines.length >= rows) break;
    const isWrongNow = at === 0 && incident.isBad && row.needsAttention;
    lines.push(
      ...layOut(
        [span(`${formatTimeOrDate(incident.atMs, fleet.viewModel.nowMs)}  `)],
        headlineOf(incident, isWrongNow),
      ),
    );
    const steps = incident.steps.map(({ afterMs, words: text }) =>
      layOut([dim(`${formatOffset(afterMs).padStart(8)}  `)], [dim(text)]),
    );
    const availableRows = rows - lines.length;
    const later = incidents.length - at - 1;
    if (steps.length <= (at === 0 ? availableRows : availableRows - later)) lines.push(...steps.flat());
    else if (at === 0 && availableRows >= 3) {
      // Show the first and last steps, and omit the middle.
      const last = Math.floor(availableRows / 2);
      const left = [gap(10), dim(`${counted(steps.length - availableRows + 1, "more step")}; press enter`)];
      lines.push(...steps.slice(0, availableRows - 1 - last).flat(), left, ...steps.slice(-last).flat());
    }
  }
  return fleet.stories.hasGap(row.name)
    ? [...lines, [dim("Some events were missed while no node responded.")]]
    : lines;
}

function headlineOf({ headline, tookMs }: Incident, isWrongNow: boolean): Line {
  return [
    span(headline, isWrongNow ? "bad" : undefined),
    ...(tookMs === undefined ? [] : [dim(`  ${formatElapsed(tookMs)}`)]),
  ];
}
