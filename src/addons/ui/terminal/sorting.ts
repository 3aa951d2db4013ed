/** The sort orders of the deployment list. */
import { byName, type DeploymentRow } from "../state/deployment-row.ts";

export type SortColumn = "name" | "runs" | "cpu" | "memory";

export interface Sort {
  readonly column: SortColumn;
  readonly isDescending: boolean;
}

/** The keys are those of k9s. The first press puts the busiest or least ready deployment first. */
export const sortKeys: Readonly<Record<string, Sort>> = {
  N: { column: "name", isDescending: false },
  R: { column: "runs", isDescending: false },
  C: { column: "cpu", isDescending: true },
  M: { column: "memory", isDescending: true },
};

/** Returns the order after a sort key. A second press reverses it, and a third restores the default order. */
export function nextSort(current: Sort | undefined, pressed: Sort): Sort | undefined {
  if (current?.column !== pressed.column) return pressed;
  return current.isDescending === pressed.isDescending
    ? { ...pressed, isDescending: !pressed.isDescending }
    : undefined;
}

const measures: Readonly<Record<Exclude<SortColumn, "name">, (row: DeploymentRow) => number | undefined>> = {
  runs: ({ is }) => (is === undefined || is.desired === 0 ? undefined : is.running / is.desired),
  cpu: ({ cpuMillis }) => cpuMillis,
  memory: ({ memoryBytes }) => memoryBytes,
};

/** Returns the rows in this order. Rows without a value come last in both directions. */
export function sorted(rows: readonly DeploymentRow[], sort: Sort | undefined): readonly DeploymentRow[] {
  if (sort === undefined) return rows;
  const sign = sort.isDescending ? -1 : 1;
  if (sort.column === "name") return rows.toSorted((a, b) => sign * byName(a.label, b.label));
  const measure = measures[sort.column];
  const rank = (row: DeploymentRow): number => sign * (measure(row) ?? sign * Number.MAX_SAFE_INTEGER);
  return rows.toSorted((a, b) => rank(a) - rank(b));
}
