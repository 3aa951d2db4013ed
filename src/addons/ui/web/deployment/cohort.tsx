/** The details section of a deployment's page: its leader, voters and labels. */
import type { DeploymentRow } from "../../state/deployment-row.ts";
import type { NodeRow } from "../../state/view-model.ts";
import { sentence } from "../sentences.ts";
import { Labels } from "../widgets.tsx";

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
    <details class="details">
      <summary>
        Details <small>leader, voters, labels</small>
      </summary>
      <p class="voters" aria-hidden="true">
        {row.voters.map((voter) => (
          <span key={voter} class={`voter ${styleOf(voter)}`}>
            {voter}
          </span>
        ))}
      </p>
      <p>{sentence(row.cohortText)}</p>
      <Labels labels={row.labels} />
    </details>
  );
}
