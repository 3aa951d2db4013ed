/** The replicas of a deployment or of a node, with failing replicas first. */
import { counted } from "../../../format/counting.ts";
import { formatCpuPercent } from "../../../format/cpu.ts";
import { byName, type ReplicaRow } from "../state/deployment-row.ts";
import { hrefOf } from "./route.ts";
import { Table } from "./table.tsx";
import { formatMemory } from "./usage.tsx";
import { Name, NodeLink } from "./widgets.tsx";

interface Props {
  readonly replicas: readonly ReplicaRow[];
  /** The column that tells the replicas apart, besides their numbers. */
  readonly column: "Node" | "Deployment";
  /** The errors that the page has shown already. */
  readonly shown?: readonly string[];
}

export function Replicas({ replicas, column, shown = [] }: Props) {
  const sorted = replicas.toSorted(
    (a, b) =>
      Number(b.mark === "fails") - Number(a.mark === "fails") ||
      byName(a.label, b.label) ||
      a.replica - b.replica,
  );
  return (
    <section>
      <h2>Replicas</h2>
      {sorted.length === 0 && <p class="muted">No replicas.</p>}
      <Table heads={["Replica", column, "State", "CPU", "Memory"]} items={sorted}>
        {(one) => (
          <tr key={one.promise}>
            <th scope="row" class="number">
              <a href={hrefOf(one.deployment, "logs", one)} aria-label={`Logs of replica ${one.replica}`}>
                <i class={`dot ${one.mark}`} />
                {one.replica}
              </a>
            </th>
            <td>
              {column === "Node" ? (
                <NodeLink name={one.nodeName} />
              ) : (
                <a data-row href={hrefOf(one.deployment)}>
                  <Name text={one.label} />
                </a>
              )}
            </td>
            <td>
              <span class={one.mark === "fails" ? "bad" : undefined}>{one.phase}</span>{" "}
              <small>
                {[
                  one.age,
                  one.vm && `VM (${one.vm})`,
                  one.restarts > 0 ? counted(one.restarts, "restart") : "",
                  shown.some((text) => text.includes(one.message)) ? "" : one.message,
                ]
                  .filter((part) => part !== "")
                  .join(", ")}
              </small>
            </td>
            <td class="figure">{formatCpuPercent(one.cpuMillis)}</td>
            <td class="figure">{formatMemory(one)}</td>
          </tr>
        )}
      </Table>
    </section>
  );
}
