/** Shows a deployment's leader, voters and replicas. */
import { useState } from "preact/hooks";
import { formatByteSize } from "../../../../format/bytes.ts";
import { counted } from "../../../../format/counting.ts";
import { formatCpuPercent } from "../../../../format/cpu.ts";
import type { DeploymentRow } from "../../state/deployment-row.ts";
import type { NodeRow } from "../../state/view-model.ts";
import { hrefOf } from "../route.ts";
import { sentence } from "../sentences.ts";
import { More } from "../widgets.tsx";

export function Cohort({
  row,
  machines,
}: {
  readonly row: DeploymentRow;
  readonly machines: readonly NodeRow[];
}) {
  const styleOf = (voter: string): string =>
    machines.some(({ name, isUnresponsive }) => isUnresponsive && name === voter)
      ? "away"
      : voter === row.leader
        ? "leads"
        : "";
  return (
    <section>
      <h2>Leader and voters</h2>
      <p class="voters" aria-hidden="true">
        {row.voters.map((voter) => (
          <span key={voter} class={`voter ${styleOf(voter)}`}>
            {voter}
          </span>
        ))}
      </p>
      <p>{row.cohortText}.</p>
      {row.dataText !== undefined && <p>{sentence(row.dataText)}</p>}
    </section>
  );
}

const replicasFew = 12;
const heads = ["Replica", "Node", "State", "CPU", "Memory"];

export function Replicas({ row }: { readonly row: DeploymentRow }) {
  const [isAll, setAll] = useState(false);
  const replicas = row.replicas.toSorted(
    (a, b) => Number(b.mark === "fails") - Number(a.mark === "fails") || a.replica - b.replica,
  );
  return (
    <section>
      <h2>Replicas</h2>
      {replicas.length === 0 ? (
        <p class="muted">No replicas.</p>
      ) : (
        <table class="plain">
          <thead>
            <tr>
              {heads.map((head) => (
                <th key={head} scope="col">
                  <span class="unseen">{head}</span>
                </th>
              ))}
            </tr>
          </thead>
          <tbody>
            {replicas.slice(0, isAll ? undefined : replicasFew).map((one) => (
              <tr key={one.promise}>
                <th scope="row">
                  <a href={hrefOf(row.name, "logs", one)} aria-label={`Logs of replica ${one.replica}`}>
                    <i class={`dot ${one.mark}`} />
                    {one.replica}
                  </a>
                </th>
                <td class="whole">{one.nodeName}</td>
                <td>
                  <span class={one.mark === "fails" ? "bad" : undefined}>{one.phase}</span>{" "}
                  <small>
                    {[one.age, one.vm, one.restarts > 0 ? counted(one.restarts, "restart") : "", one.message]
                      .filter((part) => part !== "")
                      .join(", ")}
                  </small>
                </td>
                <td class="figure">{formatCpuPercent(one.cpuMillis)}</td>
                <td class="figure">{formatByteSize(one.memoryBytes)}</td>
              </tr>
            ))}
          </tbody>
        </table>
      )}
      <More count={replicas.length} few={replicasFew} isAll={isAll} onChange={setAll} />
    </section>
  );
}
