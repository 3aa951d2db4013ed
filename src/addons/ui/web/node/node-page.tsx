/** The page of one node: its load, its connectivity, its replicas and its data. */
import { formatByteSize } from "../../../../format/bytes.ts";
import { counted } from "../../../../format/counting.ts";
import { sanitize } from "../../../../model/sanitize.ts";
import { type DeploymentRow, countRows } from "../../state/deployment-row.ts";
import { nodeRow, type NodeRow } from "../../state/view-model.ts";
import { Bar, formatShare } from "../fleet/nodes.tsx";
import type { Live } from "../live.ts";
import { NodeWarnings } from "../problem.tsx";
import { Replicas } from "../replicas.tsx";
import { hrefOf } from "../route.ts";
import { sentence } from "../sentences.ts";
import { Table } from "../table.tsx";
import { useAnswer } from "../use-answer.ts";
import { Labels, Name, NodeLink, ReadFailure } from "../widgets.tsx";
import { Data } from "./data.tsx";
import { DrainButtons, DrainProgress } from "./drain.tsx";

interface Props {
  readonly live: Live;
  readonly name: string;
}

const pollIntervalMs = 5_000;

export function NodePage({ live, name }: Props) {
  const machine = live.viewModel.machines.find(({ is }) => is.name === name);
  return machine === undefined ? (
    <UnwatchedNode live={live} name={name} />
  ) : (
    <KnownNode live={live} machine={machine} />
  );
}

/** With a partial view, the watch lists only some nodes, and the page polls any other node. */
function UnwatchedNode({ live, name }: Props) {
  const { nowMs } = live.viewModel;
  const { answer, problem } = useAnswer("node", { node: name }, Math.floor(nowMs / pollIntervalMs));
  if (answer !== undefined && problem === undefined)
    return <KnownNode live={live} machine={nodeRow(answer, -1, live.viewModel.rows, live.state, nowMs)} />;
  return (
    <>
      <h1 tabIndex={-1}>
        <Name text={name} />
      </h1>
      <ReadFailure problem={problem} />
    </>
  );
}

function KnownNode({
  live: { viewModel, onlooker },
  machine,
}: {
  readonly live: Live;
  readonly machine: NodeRow;
}) {
  const { id, is, name, status, note, zone, version, runtimes, outages, isUnresponsive } = machine;
  const replicas = viewModel.promises.filter(({ node }) => node === id);
  const isBad = isUnresponsive || ["stalled", "lost"].includes(status);
  return (
    <>
      <div class="title">
        <h1 tabIndex={-1}>
          <Name text={name} />{" "}
          <span class={isBad ? "bad" : "muted"}>
            is {is.status === "dead" && status !== "lost" && is.isShuttingDown !== true ? "dead" : status}
          </span>
        </h1>
        {onlooker.mayDrain && !isUnresponsive && <DrainButtons machine={machine} />}
      </div>
      <p class="muted lead">
        {[
          `Muster ${version} on ${sanitize(is.architecture)}`,
          zone && `zone ${zone}`,
          runtimes && `runtimes ${runtimes.replaceAll(",", ", ")}`,
          note,
        ]
          .filter((part) => part !== "")
          .join("; ")}
        . {outages !== "" && sentence(outages)}
      </p>
      {machine.warnings.length > 0 && (
        <section>
          <NodeWarnings warnings={machine.warnings} />
        </section>
      )}
      {status === "draining" && !isUnresponsive && (
        <DrainProgress
          node={is.name}
          revision={`${replicas.length} ${Math.floor(viewModel.nowMs / pollIntervalMs)}`}
          isPartial={!onlooker.seesAll}
        />
      )}
      <div class="two">
        <Load machine={machine} />
        <Connectivity machine={machine} />
      </div>
      <Replicas replicas={replicas} column="Deployment" />
      <Data machine={machine} viewModel={viewModel} />
      <Details machine={machine} rows={viewModel.rows} />
    </>
  );
}

function Load({
  machine: { is, capacity, cpuShare, memoryShare, isUnresponsive },
}: {
  readonly machine: NodeRow;
}) {
  const [disk, free] = [capacity.diskBytes, is.free.diskBytes];
  return (
    <section>
      <h2>Load</h2>
      {isUnresponsive ? (
        <p class="muted">The node does not respond.</p>
      ) : (
        <ul class="facts">
          <li>
            CPU <small>{formatShare(cpuShare, counted(capacity.cpuMillis / 1000, "core"))}</small>
            <Bar share={cpuShare} />
          </li>
          <li>
            Memory <small>{formatShare(memoryShare, formatByteSize(capacity.memoryBytes))}</small>
            <Bar share={memoryShare} />
          </li>
          {disk !== undefined && free !== undefined && (
            <li>
              Disk{" "}
              <small>
                {formatByteSize(free)} of {formatByteSize(disk)} available
              </small>
            </li>
          )}
        </ul>
      )}
    </section>
  );
}

function Connectivity({ machine: { is } }: { readonly machine: NodeRow }) {
  // The record of a dead node still lists its last relays.
  const relays = is.status === "dead" ? [] : (is.relays ?? []);
  return (
    <section>
      <h2>Network</h2>
      <ul class="facts">
        {is.addresses.map((address) => (
          <li key={address}>
            <Name text={address} /> <small>address</small>
          </li>
        ))}
        {relays.map((relay) => (
          <li key={relay}>
            <NodeLink name={relay} /> <small>relay</small>
          </li>
        ))}
      </ul>
      {is.relays !== undefined && (
        <p class="remark">
          The node is outbound-only, for example behind NAT.{" "}
          {relays.length === 0 ? "No relay is connected." : "Other nodes reach it through its relays."}
        </p>
      )}
    </section>
  );
}

function Details({
  machine: { id, name, labels, is },
  rows,
}: {
  readonly machine: NodeRow;
  readonly rows: readonly DeploymentRow[];
}) {
  const voting = rows.filter((row) => row.is?.voters?.includes(id));
  return (
    <details class="details">
      <summary>
        Details <small>leader and voter roles, labels</small>
      </summary>
      <Labels labels={[...labels, ...(is.taints ?? []).map((taint) => `taint ${taint}`)]} />
      <p>The node is a voter of {countRows(voting)}.</p>
      <Table heads={["Deployment", "Role"]} items={voting}>
        {(row) => (
          <tr key={row.name}>
            <th scope="row">
              <a href={hrefOf(row.name)}>
                <Name text={row.label} />
              </a>
            </th>
            <td class="figure">{row.leader === name ? "leader" : "voter"}</td>
          </tr>
        )}
      </Table>
    </details>
  );
}
