/**
 * The matrix of deployments by nodes. A dot is a replica, a shaded cell is a voter, and an underline marks
 * the leader.
 */
import { useMemo, useState } from "preact/hooks";
import { formatByteSize } from "../../../../format/bytes.ts";
import { counted } from "../../../../format/counting.ts";
import { formatCpuPercent } from "../../../../format/cpu.ts";
import { byName, type DeploymentRow, type ReplicaRow } from "../../state/deployment-row.ts";
import { hrefOf } from "../route.ts";
import { More } from "../widgets.tsx";
import type { Column, Layout } from "./layout.ts";
import { Meters, nodeTitle } from "./nodes.tsx";

interface Props {
  readonly rows: readonly DeploymentRow[];
  readonly layout: Layout;
  readonly find: string;
  readonly onFind: (find: string) => void;
}

const rowsFew = 100;

export function Matrix({ rows, layout, find, onFind }: Props) {
  const [isAll, setAll] = useState(false);
  const wanted = find.trim().toLowerCase();
  // Sort by name only, so that a row does not move from under the pointer or the focus when its health
  // changes.
  const found = rows
    .filter(({ label, images, labels, on, names }) =>
      [label, ...images, ...labels, ...on, ...names.map(({ name }) => name)].some((one) =>
        one.toLowerCase().includes(wanted),
      ),
    )
    .toSorted((a, b) => byName(a.label, b.label));
  return (
    <>
      <div class="scrolls">
        <table
          class={`matrix ${layout.width} by-${layout.by}`}
          style={{ "--columns": layout.columns.length }}
        >
          <caption class="unseen">Deployments by node</caption>
          <thead>
            <tr>
              <td>
                <input
                  type="search"
                  placeholder="Find"
                  aria-label="Find by name, image, label or node"
                  value={find}
                  onInput={({ currentTarget }) => onFind(currentTarget.value)}
                />
              </td>
              {layout.columns.map((column) => (
                <Head key={column.name} column={column} layout={layout} />
              ))}
              <th scope="col" class="figure">
                CPU
              </th>
              <th scope="col" class="figure">
                Memory
              </th>
            </tr>
          </thead>
          <tbody>
            {found.slice(0, isAll ? undefined : rowsFew).map((row) => (
              <Row key={row.name} row={row} layout={layout} />
            ))}
          </tbody>
        </table>
      </div>
      <p role="status" class={found.length === 0 ? "muted" : "unseen"}>
        {wanted === "" ? "" : `Found ${counted(found.length, "deployment")}.`}
      </p>
      <More count={found.length} few={rowsFew} isAll={isAll} onChange={setAll} />
      <p class="legend" aria-hidden="true">
        <span>
          <i class="dot" /> running
        </span>
        <span>
          <i class="dot starts" /> starting
        </span>
        <span>
          <i class="dot fails" /> failed
        </span>
        {rows.some(({ replicas }) => replicas.some(({ mark }) => mark === "sleeps")) && (
          <span>
            <i class="dot sleeps" /> asleep
          </span>
        )}
        {rows.some(({ cells }) => cells.some(hasOnlyData)) && (
          <span>
            <i class="dot data" /> has the data
          </span>
        )}
        {["current", "outdated", "unknown"]
          .filter((state) => rows.some(({ cells }) => cells.some(({ copy }) => copy === state)))
          .map((state) => (
            <span key={state}>
              <i class={`dot ${state}`} /> {state} copy
            </span>
          ))}
        {layout.by !== "fleet" && (
          <>
            <span>
              <i class="seat votes" /> voter
            </span>
            <span>
              <i class="seat votes leads" /> leader
            </span>
          </>
        )}
      </p>
    </>
  );
}

function Head({ column: { name, members }, layout }: { readonly column: Column; readonly layout: Layout }) {
  const away = members.filter(({ machine }) => machine.isUnresponsive).length;
  const machine = members[0]?.machine;
  return (
    <th scope="col" class={away === members.length ? "bad" : undefined}>
      <b title={layout.by === "machine" && machine !== undefined ? nodeTitle(machine) : name}>{name}</b>
      {layout.hasMeters && machine !== undefined ? (
        <Meters machine={machine} />
      ) : (
        <small class={layout.width === "many" ? "unseen" : undefined}>
          {layout.by === "zone" && counted(members.length, "node")}{" "}
          {away > 0 && <span class="bad">{layout.by === "machine" ? machine?.status : `${away} down`}</span>}
        </small>
      )}
    </th>
  );
}

function Row({ row, layout }: { readonly row: DeploymentRow; readonly layout: Layout }) {
  const seats = layout.columns.map((column) => cellModelOf(row, column, layout));
  // Memoized, because usage values change every two seconds but the thousands of cells rarely do.
  const cells = useMemo(
    () => (
      <>
        {seats.map((seat, at) => (
          <Cell key={at} seat={seat} dotsMax={dotsMax[layout.width]} />
        ))}
      </>
    ),
    [JSON.stringify(seats), layout.width],
  );
  return (
    <tr class={row.isUnsure ? "unsure" : undefined}>
      <th scope="row">
        <div>
          <a data-row href={hrefOf(row.name)} title={row.label}>
            {row.label}
          </a>
          <small class={row.needsAttention ? "bad" : undefined}>
            {row.sleep ?? row.runs}
            {row.needsAttention && <span class="unseen">, needs attention</span>}
          </small>
        </div>
      </th>
      {cells}
      <td class="figure">{formatCpuPercent(row.cpuMillis)}</td>
      <td class="figure">{formatByteSize(row.memoryBytes)}</td>
    </tr>
  );
}

type Mark = ReplicaRow["mark"] | "data" | "current" | "outdated" | "unknown";

const hasOnlyData = ({ hasAwaitedData, replicas }: DeploymentRow["cells"][number]): boolean =>
  hasAwaitedData && replicas.length === 0;

/** A deployment's replicas and roles on the nodes of one column. */
interface CellModel {
  readonly style: string;
  readonly marks: readonly Mark[];
  readonly words: string;
  /**
   * The name of the deployment's leader. If a single column holds all nodes, the name replaces the underline
   * that otherwise marks the leader.
   */
  readonly leader: string | undefined;
}

function cellModelOf(row: DeploymentRow, { members }: Column, { by }: Layout): CellModel {
  const cells = members.flatMap(({ at }) => row.cells[at] ?? []).filter(({ words }) => words !== "");
  const voting = members.filter(({ at }) => row.cells[at]?.votes === true);
  const style = [
    voting.length > 0 && "votes",
    voting.every(({ machine }) => machine.isUnresponsive) && "away",
    cells.some(({ leads }) => leads) && "leads",
  ];
  const marks = cells.flatMap((cell): readonly Mark[] =>
    hasOnlyData(cell) ? ["data"] : cell.replicas.map(({ mark }) => mark),
  );
  return {
    style: by === "fleet" ? "" : style.filter((one) => one !== false).join(" "),
    marks: marks.length > 0 ? marks : cells.flatMap(({ copy }) => copy ?? []),
    words: cells.map(({ nodeName, words }) => `${nodeName}: ${words}`).join("; "),
    leader: by === "fleet" ? row.leader : undefined,
  };
}

/** Maximum number of dots in a cell. More replicas are shown as a count. */
const dotsMax = { few: 6, several: 4, many: 2 } as const;
const mostSevereFirst: readonly Mark[] = [
  "fails",
  "data",
  "starts",
  "runs",
  "sleeps",
  "ends",
  "outdated",
  "unknown",
  "current",
];

function Cell({
  seat: { style, marks, words, leader },
  dotsMax,
}: {
  readonly seat: CellModel;
  readonly dotsMax: number;
}) {
  if (words === "") return <td />;
  const isCounted = marks.length > dotsMax;
  const drawn = isCounted
    ? mostSevereFirst.filter((mark) => marks.includes(mark)).slice(0, dotsMax - 1)
    : marks;
  return (
    <td title={words}>
      <span class={`seat ${style}`} role="img" aria-label={words}>
        {drawn.map((mark, at) => (
          <span key={at}>
            <i class={`dot ${mark}`} />
            {isCounted && marks.filter((one) => one === mark).length}
          </span>
        ))}
        {leader !== undefined && <small>{leader} leads</small>}
      </span>
    </td>
  );
}
