/** Renders the read-only pages: nodes, promises, ingress and key help. */
import { namesTable } from "../../../../client/ingress/cells.ts";
import { addIngressHint } from "../../../../client/ingress/problems.ts";
import { formatByteSize } from "../../../../format/bytes.ts";
import type { Share } from "../../state/view-model.ts";
import { bad, bold, dim, paragraph, span, table, widthOf, type Line } from "../line.ts";
import { listedRows, type State } from "../state.ts";

/** A scrolling page. `head` stays fixed while `lines` scroll. */
export interface Sheet {
  readonly head: readonly Line[];
  readonly lines: readonly Line[];
}

function tableSheet(titles: readonly string[], rows: readonly (readonly Line[])[]): Sheet {
  const all = table([titles.map((title) => [dim(title)]), ...rows]);
  return { head: all.slice(0, 1), lines: all.slice(1) };
}

function named(name: string, isWrong: boolean): Line {
  return [isWrong ? bad("! ") : span("  "), span(name)];
}

export function machinesSheet({ fleet: { viewModel, aimed: withTarget } }: State, columns: number): Sheet {
  const barWidth = columns < 100 ? 5 : 10;
  const bar = ({ used }: Share): Line => {
    if (used === undefined) return [];
    const full = Math.round(used * barWidth);
    return [
      span("━".repeat(full)),
      dim("─".repeat(barWidth - full)),
      span(`${Math.round(used * 100)} %`.padStart(6)),
    ];
  };
  const isWide = columns >= 120;
  const { head, lines } = tableSheet(
    [
      "  NODE",
      "STATUS",
      "CPU",
      "MEMORY",
      "REPLICAS",
      "VOTES",
      "LEADS",
      ...(isWide ? ["MEMORY PROMISED", "VERSION"] : []),
      "",
    ],
    viewModel.machines.map((one) => [
      named(one.name, one.isUnresponsive || one.warnings.length > 0),
      [span(one.status, one.isUnresponsive ? "bad" : undefined)],
      one.note === "" ? bar(one.cpuShare) : [dim(one.note)],
      bar(one.memoryShare),
      ...[one.replicas, one.votes, one.leads].map((count) => [span(`${count}`)]),
      ...(isWide
        ? [
            [
              span(
                `${formatByteSize(one.promised.memoryBytes)} of ${formatByteSize(one.capacity.memoryBytes)}`,
              ),
            ],
            [span(one.version)],
          ]
        : []),
      [
        dim(
          [one.outages, `${one.criticalText} ${one.relays}`.trim(), one.zone, ...one.labels, one.runtimes]
            .join(" ")
            .trim(),
        ),
      ],
    ]),
  );
  const warnings = viewModel.machines
    .flatMap((one) => one.warnings)
    .flatMap(({ what, next }) => [
      [],
      ...paragraph([bold("! ")], [bold(what)], columns),
      ...(next === "" ? [] : paragraph([span("→ ")], [span(withTarget(next))], columns)),
    ]);
  return { head, lines: [...lines, ...warnings] };
}

export function promisesSheet(state: State): Sheet {
  const listed = new Set(listedRows(state).map(({ name }) => name));
  const promises = state.fleet.viewModel.promises.filter(({ deployment }) => listed.has(deployment));
  if (promises.length === 0) return { head: [], lines: [[span("No node has promised to run a replica.")]] };
  return tableSheet(
    ["  NODE", "PROMISED", "PROMISE", "PHASE", "FOR", "RESTARTS", ""],
    promises.map((one) => [
      named(one.nodeName, one.mark === "fails"),
      [span(`${one.label}/${one.replica}`)],
      [span(one.assessment, one.mark === "fails" ? "bad" : undefined)],
      [span(one.phase)],
      [span(one.age)],
      [span(`${one.restarts}`)],
      [dim(one.message)],
    ]),
  );
}

export function ingressSheet({ fleet: { viewModel, aimed: withTarget } }: State, columns: number): Sheet {
  const { entrance: ingress, nowMs } = viewModel;
  const how = "No deployment has a host. Add one to a manifest with hosts: [shop.example.org]";
  if (ingress === undefined)
    return {
      head: [],
      lines: paragraph(
        [],
        [span(`${how}. If the fleet has no ingress, ${withTarget(addIngressHint.next)}`)],
        columns,
      ),
    };
  const problems = ingress.problems.flatMap(({ what, next }) => [
    ...paragraph([bad("! ")], [bad(what)], columns),
    ...paragraph([span("→ ")], [span(withTarget(next))], columns),
  ]);
  if (ingress.names.length === 0)
    return { head: [], lines: [...paragraph([], [span(`${how}.`)], columns), [], ...problems] };
  const { titles, figureTitles, rows } = namesTable(ingress.names, nowMs);
  const troubled = new Set(ingress.problems.map(({ deployment, host }) => `${deployment} ${host}`));
  const sheetOf = (
    heads: readonly string[],
    cellsOf: (one: (typeof rows)[number]) => readonly string[],
  ): Sheet =>
    tableSheet(
      ["  NAME", ...heads.map((title) => title.toUpperCase())],
      rows.map((one) => [
        named(
          one.row.name,
          one.row.kind === "closed" || troubled.has(`${one.row.deployment} ${one.row.host}`),
        ),
        ...cellsOf(one).map((cell) => [span(cell)]),
      ]),
    );
  const below = [[], ...ingress.notes.flatMap((note) => paragraph([], [dim(note)], columns)), ...problems];
  const fullSheet = sheetOf([...titles.slice(1), ...figureTitles], (one) => [
    ...one.words.slice(1),
    ...one.figures,
  ]);
  if (figureTitles.length === 0 || fullSheet.head.every((line) => widthOf(line) <= columns))
    return { ...fullSheet, lines: [...fullSheet.lines, ...below] };
  // On a narrow screen, the traffic figures go in a separate table.
  const parts = [
    sheetOf(titles.slice(1), ({ words }) => words.slice(1)),
    sheetOf(figureTitles, ({ figures }) => figures),
  ];
  return {
    head: [],
    lines: [...parts.flatMap(({ head, lines }) => [[], ...head, ...lines]).slice(1), ...below],
  };
}

const keys: readonly (readonly [title: string, keys: readonly (readonly [key: string, words: string])[]])[] =
  [
    [
      "Deployments",
      [
        ["↑ ↓  j k", "select a deployment; PgUp, PgDn, g and G jump further"],
        ["enter  d", "show its details and full timeline"],
        ["y  h", "show its manifest; show or undo its application's releases"],
        ["l", "show the logs of all its replicas"],
        ["s", "open a shell in the replica marked ›; ← and → select another"],
        ["+ -  r  u", "scale up, scale down, restart, undo an update; y confirms"],
        ["N R C M", "sort by name, ready replicas, CPU, memory; repeat to reverse"],
        [":  0", "switch to a namespace; show all namespaces"],
        ["/", "filter by name, application, image, label, node or host"],
      ],
    ],
    [
      "The fleet",
      [
        ["m", "matrix: ● running z asleep ○ starting × failed · ending"],
        ["", "volumes: ◆ needed data = current copy ~ outdated copy ? unknown"],
        ["", "[ ] the node is a voter  * the node is the leader"],
        ["n  p  e", "nodes, promises, ingress hosts"],
      ],
    ],
    [
      "Logs",
      [
        ["/  n N  f", "search; older and newer match; show only matching lines"],
        ["↑ ↓  G", "scroll; resume following"],
        ["e  c  v", "failed run; container; version"],
      ],
    ],
  ];

export function keysSheet(columns: number): Sheet {
  const lines = keys.flatMap(([title, rows]) => [
    [bold(title)],
    ...rows.flatMap(([key, words]) => paragraph([span(`  ${key.padEnd(11)}`)], [span(words)], columns)),
  ]);
  return { head: [], lines };
}
