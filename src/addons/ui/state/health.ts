/** The view model of the fleet's health: which applications serve, and the causes of the problems. */
import { formatCause, formatFleetHealth, formatServing, isInSummary } from "../../../format/health.ts";
import {
  groupByApplication,
  groupByCause,
  type ApplicationHealth,
} from "../../../model/problems/health-groups.ts";
import {
  needsAttention,
  worstOf,
  type RatedDeployment,
  type RootCause,
  type Severity,
} from "../../../model/problems/health.ts";
import type { DeploymentRow } from "./deployment-row.ts";
import { isUpdating } from "./run-state.ts";

export interface Statement {
  readonly text: string;
  readonly severity: Severity;
}

export interface CauseRow extends Statement {
  readonly cause: RootCause;
  /** The affected deployments, most severe first. */
  readonly rows: readonly DeploymentRow[];
  /** False if the cause is a deployment that affects only itself. */
  readonly isShared: boolean;
}

export interface HealthViewModel {
  readonly applications: readonly ApplicationHealth[];
  /**
   * Sentences such as `shop is down.`, most severe first. Healthy applications are named only if all are healthy.
   * Empty if nothing is meant to serve.
   */
  readonly serving: readonly Statement[];
  readonly causes: readonly CauseRow[];
}

export function healthViewModel(
  rows: readonly DeploymentRow[],
  rated: ReadonlyMap<string, RatedDeployment>,
): HealthViewModel {
  const byName = new Map(rows.map((row) => [row.name, row]));
  // A row's health also reflects the problems that the ingress reports.
  const all = rows.map(({ name, is, health }) => ({
    name,
    view: is,
    health,
    problems: rated.get(name)?.problems ?? [],
  }));
  const applications = groupByApplication(all, ({ name }) => byName.get(name)?.application?.name);
  return {
    applications,
    serving: statementsOf(applications.filter(isInSummary)),
    causes: groupByCause(all).map((group) => ({
      cause: group.cause,
      severity: group.severity,
      text: formatCause(group, "default").replace(/^(machine|the) /, capitalized),
      rows: group.members.flatMap(({ name }) => byName.get(name) ?? []),
      isShared: group.members.some(({ name }) => name !== group.cause.name),
    })),
  };
}

function statementsOf(applications: readonly ApplicationHealth[]): readonly Statement[] {
  const troubled = applications.filter(
    ({ serving, severity }) => serving !== "yes" || needsAttention(severity),
  );
  // An update explains an outage only if the worst problems all start in deployments that are updating.
  const suffixOf = ({ members, severity }: ApplicationHealth): string => {
    const causes = members.flatMap(({ health }) =>
      health.severity === severity ? (health.cause ?? []) : [],
    );
    const updating = members.flatMap(({ name, view }) => (isUpdating(view) ? name : []));
    const isExplained = causes.every(({ kind, name }) => kind === "deployment" && updating.includes(name));
    return troubled.length > 0 && updating.length > 0 && isExplained ? " during an update" : "";
  };
  const shown = troubled.length > 0 ? troubled : applications;
  return [...Map.groupBy(shown, (one) => formatServing(one) + suffixOf(one)).values()].map((same) => ({
    text: `${formatFleetHealth(same)?.replace(/^the /, "The ")}${same[0] && suffixOf(same[0])}.`,
    severity: worstOf(same.map(({ severity }) => severity)),
  }));
}

export function capitalized(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1);
}
