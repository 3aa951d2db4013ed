/** Groups the overview's deployments by namespace and application. */
import { sanitize } from "../../../../model/sanitize.ts";
import type { Application, Applications } from "../../state/dashboard-state.ts";
import { byName, type DeploymentRow, countRows } from "../../state/deployment-row.ts";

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

/** Sorts by name only, so that a row does not move from under the pointer or the focus when its health changes. */
export function groupsOf(rows: readonly DeploymentRow[], applications: Applications): readonly Group[] {
  const groups = new Map<string, Group & { readonly rows: DeploymentRow[] }>();
  for (const row of rows.toSorted(
    (a, b) => Number(a.volume !== undefined) - Number(b.volume !== undefined) || byName(a.name, b.name),
  )) {
    const [{ namespace }, application] = [row.key, applications[row.name]];
    const key = [namespace, application?.name, application?.kind].join(" ");
    const group = groups.get(key) ?? { key, namespace, application, rows: [] };
    group.rows.push(row);
    groups.set(key, group);
  }
  return [...groups.values()].toSorted((a, b) => byName(a.key, b.key));
}

export function formatGroupHealth(group: Group): string {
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
