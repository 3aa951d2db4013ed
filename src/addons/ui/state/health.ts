/** The view model of the fleet's health: which applications serve, and the causes of the problems. */
import { formatCause, formatFleetHealth, formatServing } from "../../../format/health.ts";
import {
  groupByApplication,
  groupByCause,
  type ApplicationHealth,
} from "../../../model/problems/health-groups.ts";
import {
  worstOf,
  type RatedDeployment,
  type RootCause,
  type Severity,
} from "../../../model/problems/health.ts";
import type { DeploymentRow } from "./deployment-row.ts";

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
  /** Sentences such as `shop is down.`, most severe first. Empty if nothing is meant to serve. */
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
    serving: [...Map.groupBy(applications, formatServing).values()].flatMap((same) => {
      const text = formatFleetHealth(same)?.replace(/^the /, "The ");
      return text === undefined
        ? []
        : { text: `${text}.`, severity: worstOf(same.map(({ severity }) => severity)) };
    }),
    causes: groupByCause(all).map((group) => ({
      cause: group.cause,
      severity: group.severity,
      text: formatCause(group, "default").replace(/^(machine|the) /, capitalized),
      rows: group.members.flatMap(({ name }) => byName.get(name) ?? []),
      isShared: group.members.some(({ name }) => name !== group.cause.name),
    })),
  };
}

export function capitalized(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1);
}
