/**
 * The view model of the ingress, shared by both dashboards. Each ingress problem is shown on the deployment
 * in which it has to be fixed.
 */
import {
  declarerOf,
  nameRows,
  notesOf,
  type Declarer,
  type NameRow,
} from "../../../client/ingress/overview.ts";
import { ingressProblems, type IngressProblem } from "../../../client/ingress/problems.ts";
import { ingressName } from "../../../model/ingress/status.ts";
import { worstOf, type Health } from "../../../model/problems/health.ts";
import type { WatchedDeployment } from "../../../model/watch/stream.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { DeploymentRow, ProblemRow } from "./deployment-row.ts";
import type { DashboardState } from "./dashboard-state.ts";

export interface IngressViewModel {
  readonly names: readonly NameRow[];
  readonly notes: readonly string[];
  readonly problems: readonly IngressProblem[];
}

/** Caches the parsed hosts of each deployment state across redraws. */
const declarerCache = new WeakMap<WatchedDeployment, Declarer | undefined>();

/**
 * Returns the ingress view model, or undefined if neither the ingress nor a deployment with hosts is visible.
 */
export function ingressViewModel(
  { deployments, entrance: ingress }: DashboardState,
  nowMs: number,
): IngressViewModel | undefined {
  const declarers: Declarer[] = [];
  for (const is of deployments.values()) {
    if (is.programs === undefined) continue;
    if (!declarerCache.has(is)) declarerCache.set(is, declarerOf(is));
    const declarer = declarerCache.get(is);
    if (declarer !== undefined) declarers.push(declarer);
  }
  if (declarers.length === 0 && deployments.get(ingressName)?.status !== "active") return undefined;
  const names = nameRows(declarers, ingress);
  return { names, notes: notesOf(ingress), problems: ingressProblems(declarers, names, ingress, nowMs) };
}

/**
 * Kinds of ingress problem that only mean that replicas are missing. They are skipped, because the
 * deployment's own row already reports missing replicas, and can tell whether they are merely starting.
 */
const reportedByRow: ReadonlySet<IngressProblem["kind"]> = new Set(["no-replica", "no-feeder"]);

export function withIngress(
  rows: readonly DeploymentRow[],
  ingress: IngressViewModel | undefined,
): readonly DeploymentRow[] {
  if (ingress === undefined) return rows;
  const names = Map.groupBy(ingress.names, ({ deployment }) => deployment);
  const problems = Map.groupBy(
    ingress.problems.filter(({ kind }) => !reportedByRow.has(kind)),
    ({ deployment }) => deployment,
  );
  return rows.map((row) => {
    const named = { ...row, names: names.get(row.name) ?? [] };
    const more = problemRows(problems.get(row.name) ?? []);
    if (more.length === 0) return named;
    const parts = more.map(({ what }) => what);
    const health = healthOf(named, more);
    if (row.needsAttention)
      return {
        ...named,
        health,
        problems: [...row.problems, ...more],
        status: [row.status, ...parts].join("; "),
      };
    const all = [...more, ...row.problems];
    return {
      ...named,
      health,
      needsAttention: true,
      needs: "attention",
      problems: all,
      status: parts.join("; "),
    };
  });
}

/** A deployment is down if it publishes no port, and its hosts are all taken or have no ingress. */
function healthOf({ name, health, names, ports }: DeploymentRow, problems: readonly ProblemRow[]): Health {
  const cause = { kind: "deployment", name } as const;
  const isUnrouted =
    problems.some(({ kind }) => kind === "entrance-no-entrance") ||
    (names.length > 0 && names.every(({ takenBy }) => takenBy !== undefined));
  return isUnrouted && ports.length === 0 && health.serving === "yes"
    ? { severity: "down", serving: "no", cause }
    : { cause, ...health, severity: worstOf([health.severity, "at-risk"]) };
}

/** Returns one row per kind of problem, which shows the first problem and counts the others. */
function problemRows(problems: readonly IngressProblem[]): readonly ProblemRow[] {
  return [...Map.groupBy(problems, ({ kind }) => kind).values()].flatMap(([first, ...alike]) => {
    if (first === undefined) return [];
    const { kind, what, next, command } = first;
    return {
      kind: `entrance-${kind}`,
      needs: "attention",
      what: alike.length === 0 ? what : `${what}, and ${alike.length} more`,
      next,
      helps: [],
      ...omitUndefined({ command }),
    } as const;
  });
}
