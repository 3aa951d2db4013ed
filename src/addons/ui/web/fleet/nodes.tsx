/** Meters for each node's CPU and memory: how much is used, and how much is reserved for replicas. */
import { useState } from "preact/hooks";
import { formatByteSize } from "../../../../format/bytes.ts";
import type { FleetViewModel, NodeRow, Share } from "../../state/view-model.ts";
import { More, NodeLink } from "../widgets.tsx";

const nodesFew = 48;

/** The node list, shown below the matrix if the matrix's column headers are too narrow for meters. */
export function Machines({ machines, nodeCount }: Pick<FleetViewModel, "machines" | "nodeCount">) {
  const [isAll, setAll] = useState(false);
  return (
    <section class="machines">
      <h2>Nodes</h2>
      <ul>
        {machines
          .filter(({ isUnresponsive }, at) => isAll || isUnresponsive || at < nodesFew)
          .map((machine) => (
            <li key={machine.id} class={machine.isUnresponsive ? "bad" : undefined}>
              <b title={nodeTitle(machine)}>
                <NodeLink name={machine.name} /> <small>{machine.zone}</small>
              </b>
              <Meters machine={machine} />
            </li>
          ))}
      </ul>
      <More count={machines.length} few={nodesFew} isAll={isAll} onChange={setAll} />
      {nodeCount > machines.length && (
        <p class="remark">
          The connected node has a partial view: it lists {machines.length} of about {nodeCount} nodes.
        </p>
      )}
    </section>
  );
}

export function nodeTitle({ name, runtimes, relays, criticalText }: NodeRow): string {
  const node = relays === "" ? name : `${name} (${relays})`;
  const title = criticalText === "" ? node : `${node}: ${criticalText}`;
  return runtimes === "" ? title : `${title}\nRuntimes: ${runtimes.replaceAll(",", ", ")}`;
}

export function Meters({ machine }: { readonly machine: NodeRow }) {
  const { status, note, isUnresponsive, capacity } = machine;
  if (isUnresponsive)
    return (
      <small class="state">
        {status}
        {note !== "" && <span>, {note}</span>}
      </small>
    );
  return (
    <>
      {status !== "alive" && <small class="state">{status}</small>}
      <Meter name="CPU" share={machine.cpuShare} total={`${capacity.cpuMillis / 1000} cores`} />
      <Meter name="Memory" share={machine.memoryShare} total={formatByteSize(capacity.memoryBytes)} />
      {machine.relays !== "" && <small class="state">{machine.relays}</small>}
      {machine.outages !== "" && (
        <small class="state" title={machine.outages}>
          {machine.outages}
        </small>
      )}
    </>
  );
}

const percent = (share: number): number => Math.round(share * 100);

function Meter({
  name,
  share,
  total,
}: {
  readonly name: string;
  readonly share: Share;
  readonly total: string;
}) {
  const text = `${name}: ${formatShare(share, total)}`;
  return (
    <span class="meter" role="img" aria-label={text} title={text}>
      <span>{name}</span>
      <Bar share={share} />
    </span>
  );
}

export function formatShare({ used, promised }: Share, total: string): string {
  return `${used === undefined ? "" : `${percent(used)} % used, `}${percent(promised)} % of ${total} reserved`;
}

export function Bar({ share: { used, promised } }: { readonly share: Share }) {
  return (
    <i class="bar">
      <i style={{ width: `${percent(promised)}%` }} />
      {used !== undefined && <i style={{ width: `${percent(used)}%` }} />}
    </i>
  );
}
