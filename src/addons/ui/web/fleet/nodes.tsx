/** Meters for each node's CPU and memory: how much is used, and how much is reserved for replicas. */
import { formatByteSize } from "../../../../format/bytes.ts";
import type { NodeRow, Share } from "../../state/view-model.ts";

/** The node list, shown below the matrix if the matrix's column headers are too narrow for meters. */
export function Machines({ machines }: { readonly machines: readonly NodeRow[] }) {
  return (
    <section class="machines">
      <h2>Nodes</h2>
      <ul>
        {machines.map((machine) => (
          <li key={machine.id} class={machine.isUnresponsive ? "bad" : undefined}>
            <b title={nodeTitle(machine)}>
              {machine.name} <small>{machine.zone}</small>
            </b>
            <Meters machine={machine} />
          </li>
        ))}
      </ul>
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
  share: { used, promised },
  total,
}: {
  readonly name: string;
  readonly share: Share;
  readonly total: string;
}) {
  const text = `${name}: ${used === undefined ? "" : `${percent(used)} % used, `}${percent(promised)} % of ${total} promised`;
  return (
    <span class="meter" role="img" aria-label={text} title={text}>
      <span>{name}</span>
      <i class="bar">
        <i style={{ width: `${percent(promised)}%` }} />
        {used !== undefined && <i style={{ width: `${percent(used)}%` }} />}
      </i>
    </span>
  );
}
