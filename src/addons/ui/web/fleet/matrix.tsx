/** The matrix of deployments by nodes, grouped by namespace and application. A dot is a replica. */
import { useMemo, useState } from "preact/hooks";
import { formatByteSize } from "../../../../format/bytes.ts";
import { counted } from "../../../../format/counting.ts";
import { formatCpuPercent } from "../../../../format/cpu.ts";
import { byName, type DeploymentRow, type ReplicaRow, countRows } from "../../state/deployment-row.ts";
import { formatSeverity, shortName } from "../../../../format/health.ts";
import type { HealthViewModel, Statement } from "../../state/health.ts";
import { hrefOf, nodeHref } from "../route.ts";
import { More, Name, ReleasesLink } from "../widgets.tsx";
import {
  applicationKinds,
  byKindAndName,
  groupHealth,
  formatGroupName,
  groupsOf,
  type Group,
} from "../../state/groups.ts";
import type { Column, Layout } from "./layout.ts";
import { Meters, nodeTitle } from "./nodes.tsx";

interface Props extends Pick<HealthViewModel, "applications"> {
  readonly rows: readonly DeploymentRow[];
  readonly layout: Layout;
  readonly find: string;
  readonly onFind: (find: string) => void;
}

/** With more deployments than this, the groups start collapsed. An open group shows this many at first. */
const rowsFew = 100;

export function Matrix({ rows, applications, layout, find, onFind }: Props) {
  const wanted = find.trim().toLowerCase();
  const found = rows.filter(({ name, application, images, labels, on, names }) =>
    [name, application?.name ?? "", ...images, ...labels, ...on, ...names.map((one) => one.name)].some(
      (one) => one.toLowerCase().includes(wanted),
    ),
  );
  // Sort by name only, so that a row does not move from under the pointer or the focus when its health changes.
  const groups = groupsOf(found.toSorted(byKindAndName)).toSorted((a, b) => byName(a.key, b.key));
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
                  aria-label="Find by name, application, image, label or node"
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
          {groups.map((group) => (
            <GroupRows
              key={`${group.key} ${wanted}`}
              group={group}
              health={groupHealth(group, applications)}
              layout={layout}
              isSearch={wanted !== ""}
              startsOpen={found.length <= rowsFew || groups.length === 1}
            />
          ))}
        </table>
      </div>
      <p role="status" class={found.length === 0 ? "muted" : "unseen"}>
        {wanted === "" ? "" : `Found ${countRows(found)}.`}
      </p>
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
      </p>
    </>
  );
}

interface GroupProps {
  readonly group: Group;
  readonly health: Statement;
  readonly layout: Layout;
  readonly startsOpen: boolean;
  readonly isSearch: boolean;
}

/** The prefix of the sessionStorage keys that keep a group open or closed during a visit to another page. */
const groupStoragePrefix = "muster.group ";

function GroupRows({ group, health, layout, startsOpen, isSearch }: GroupProps) {
  const { key, application, rows } = group;
  const [choice, setChoice] = useState(() =>
    isSearch ? null : sessionStorage.getItem(groupStoragePrefix + key),
  );
  const [isAll, setAll] = useState(false);
  const isOpen = choice === null ? startsOpen : choice === "open";
  // A phone hides the two usage columns, so the header must not span them.
  const span = layout.columns.length + 1;
  function toggle(): void {
    const next = isOpen ? "closed" : "open";
    if (!isSearch) sessionStorage.setItem(groupStoragePrefix + key, next);
    setChoice(next);
  }
  return (
    <tbody>
      <tr class="group">
        <th scope="rowgroup" colSpan={span}>
          <button type="button" data-row={isOpen ? undefined : true} aria-expanded={isOpen} onClick={toggle}>
            <Name text={formatGroupName(group)} />{" "}
            <small>
              {application !== undefined && `${applicationKinds[application.kind]}, `}
              <span class={health.severity}>{health.text}</span>
            </small>
          </button>
          <ReleasesLink row={rows[0]} />
        </th>
        <td class="figure" colSpan={2} />
      </tr>
      {isOpen &&
        rows
          .slice(0, isAll ? undefined : rowsFew)
          .map((row) => <Row key={row.name} row={row} layout={layout} />)}
      {isOpen && rows.length > rowsFew && (
        <tr>
          <td colSpan={span}>
            <More count={rows.length} few={rowsFew} isAll={isAll} onChange={setAll} />
          </td>
        </tr>
      )}
    </tbody>
  );
}

function Head({ column: { name, members }, layout }: { readonly column: Column; readonly layout: Layout }) {
  const away = members.filter(({ machine }) => machine.isUnresponsive).length;
  const machine = members[0]?.machine;
  return (
    <th scope="col" class={away === members.length ? "bad" : undefined}>
      <b title={layout.by === "machine" && machine !== undefined ? nodeTitle(machine) : name}>
        {layout.by === "machine" ? (
          <a class="node" href={nodeHref(name)}>
            {name}
          </a>
        ) : (
          name
        )}
      </b>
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
  const { blockedBy } = row.health;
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
            <Name text={row.volume?.name ?? row.key.name} />
          </a>
          <small class={row.health.severity}>
            {row.volume === undefined ? (row.sleep ?? row.runs) : "volume"}
            {row.listedWith !== undefined && ", add-on"}
            {row.replicas.some(({ vm }) => vm !== "") && " VM"}
            {row.needsAttention && `, ${formatSeverity(row.health).replace("serving, ", "")}`}
            {row.needsAttention &&
              blockedBy !== undefined &&
              `: needs ${shortName(blockedBy, row.key.namespace)}`}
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

/** A deployment's replicas and data on the nodes of one column. */
interface CellModel {
  readonly marks: readonly Mark[];
  readonly words: string;
}

function cellModelOf(row: DeploymentRow, { members }: Column, { by }: Layout): CellModel {
  const cells = members.flatMap(({ at }) => row.cells[at] ?? []).filter(({ words }) => words !== "");
  // With a partial view, a replica's node may have no cell.
  const replicas = by === "fleet" ? row.replicas : cells.flatMap((cell) => cell.replicas);
  const awaited = cells.filter(hasOnlyData);
  const marks = [...replicas.map(({ mark }) => mark), ...awaited.map((): Mark => "data")];
  return {
    marks: marks.length > 0 ? marks : cells.flatMap(({ copy }) => copy ?? []),
    words: [
      ...replicas.map(({ nodeName, replica, phase }) => `${nodeName}: replica ${replica} ${phase}`),
      ...awaited.map(({ nodeName }) => `${nodeName}: has the data`),
      ...cells.flatMap(({ nodeName, copy }) => (copy === undefined ? [] : `${nodeName}: ${copy} copy`)),
    ].join("; "),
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

function Cell({ seat: { marks, words }, dotsMax }: { readonly seat: CellModel; readonly dotsMax: number }) {
  if (words === "") return <td />;
  const isCounted = marks.length > dotsMax;
  const drawn = isCounted
    ? mostSevereFirst.filter((mark) => marks.includes(mark)).slice(0, dotsMax - 1)
    : marks;
  return (
    <td title={words}>
      <span class="seat" role="img" aria-label={words}>
        {drawn.map((mark, at) => (
          <span key={at}>
            <i class={`dot ${mark}`} />
            {isCounted && marks.filter((one) => one === mark).length}
          </span>
        ))}
      </span>
    </td>
  );
}
