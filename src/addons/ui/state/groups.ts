/** Groups deployments by namespace and application. */
import { formatServing } from "../../../format/health.ts";
import { worstOf } from "../../../model/problems/health.ts";
import { sanitize } from "../../../model/sanitize.ts";
import type { Application } from "./dashboard-state.ts";
import { byName, type DeploymentRow, countRows } from "./deployment-row.ts";
import type { HealthViewModel, Statement } from "./health.ts";

export interface Group {
  readonly key: string;
  readonly namespace: string;
  readonly application: Application | undefined;
  readonly rows: readonly DeploymentRow[];
}

export const applicationKinds = {
  files: "application",
  helm: "Helm release",
  gitops: "GitOps source",
} as const;

export function formatApplication({ kind, name }: Application): string {
  return `${applicationKinds[kind]} ${sanitize(name)}`;
}

/** Returns the row's application if Muster records its releases. Helm keeps its own history. */
export function releasedApplicationOf({
  key,
  listedWith,
  application = listedWith,
}: DeploymentRow): DeploymentRow["key"] | undefined {
  return application === undefined || application.kind === "helm"
    ? undefined
    : { ...key, name: application.name };
}

/**
 * Lists each add-on with the application that has its name, as a GitOps source has, or else with the one that has
 * the namespace's name, or else with the one that contains the whole namespace.
 */
export function withAddOnsListed(rows: readonly DeploymentRow[]): readonly DeploymentRow[] {
  const isLoose = ({ addOn, application }: DeploymentRow) => addOn !== undefined && application === undefined;
  const byNamespace = Map.groupBy(rows, ({ key }) => key.namespace);
  return rows.map((row) => {
    if (!isLoose(row)) return row;
    const all = (byNamespace.get(row.key.namespace) ?? [])
      .filter((one) => !isLoose(one) && one.is !== undefined && one.is.outline.isOneOff !== true)
      .map(({ application }) => application);
    const listedWith =
      all.find((one) => one?.name === row.key.name) ??
      all.find((one) => one?.name === row.key.namespace) ??
      (all.every((one) => one?.name === all[0]?.name) ? all[0] : undefined);
    return { ...row, listedWith };
  });
}

/** Orders services before add-ons, and add-ons before volumes. */
export function byKindAndName(a: DeploymentRow, b: DeploymentRow): number {
  const rank = ({ volume, addOn }: DeploymentRow) => (volume !== undefined ? 2 : Number(addOn !== undefined));
  return rank(a) - rank(b) || byName(a.name, b.name);
}

/** Keeps the order of the rows. The groups are in the order of their first rows. */
export function groupsOf(rows: readonly DeploymentRow[]): readonly Group[] {
  const groups = new Map<string, Group & { readonly rows: DeploymentRow[] }>();
  for (const row of rows) {
    const [{ namespace }, application] = [row.key, row.application ?? row.listedWith];
    const key = [namespace, application?.name, application?.kind].join(" ");
    const group = groups.get(key) ?? { key, namespace, application, rows: [] };
    group.rows.push(row);
    groups.set(key, group);
  }
  return [...groups.values()];
}

export function formatGroupName({ namespace, application }: Group): string {
  return sanitize(
    application === undefined || application.name === namespace
      ? namespace
      : `${namespace} / ${application.name}`,
  );
}

/** Says whether the whole application serves, even if a filter hides some of its rows. */
export function groupHealth(group: Group, applications: HealthViewModel["applications"]): Statement {
  const health = applications.find(
    ({ namespace, application, addOn }) =>
      namespace === group.namespace && application === group.application?.name && addOn === undefined,
  );
  return health === undefined || health.serving === "idle"
    ? { text: formatCounts(group), severity: worstOf(group.rows.map((row) => row.health.severity)) }
    : { text: formatServing(health), severity: health.severity };
}

function formatCounts(group: Group): string {
  const troubled = group.rows.filter(({ needsAttention }) => needsAttention);
  if (troubled.some(({ volume }) => volume !== undefined))
    return `${countRows(troubled)} ${troubled.length === 1 ? "needs" : "need"} attention`;
  const rows = group.rows.filter(({ volume }) => volume === undefined);
  if (rows.length === 0) return countRows(group.rows);
  const needing = rows.filter(({ needsAttention }) => needsAttention).length;
  if (needing > 0) return `${needing} of ${rows.length} ${needing === 1 ? "needs" : "need"} attention`;
  const changing = rows.filter(({ needs }) => needs === "time").length;
  if (changing > 0) return `${changing} of ${rows.length} changing`;
  const stopped = rows.filter(({ is }) =>
    is?.job === undefined ? is?.desired === 0 : is.job.isStopped,
  ).length;
  return stopped > 0 ? `${stopped} of ${rows.length} stopped` : `${rows.length} healthy`;
}
