/**
 * The view model of the ingress, shared by both dashboards. Each ingress problem is shown on the deployment
 * whose owner has to fix it.
 */
import {
  declarerOf,
  nameRows,
  notesOf,
  type Declarer,
  type NameRow,
} from "../../../client/entrance/overview.ts";
import { entranceTroubles, type EntranceTrouble } from "../../../client/entrance/troubles.ts";
import { entranceName } from "../../../model/entrance/status.ts";
import type { WatchedDeployment } from "../../../model/watch.ts";
import type { DeploymentRow, TroubleRow } from "./deployment-row.ts";
import type { Picture } from "./picture.ts";

export interface EntranceSight {
  readonly names: readonly NameRow[];
  readonly notes: readonly string[];
  readonly troubles: readonly EntranceTrouble[];
}

/** Caches the parsed hosts of each deployment state across redraws. */
const read = new WeakMap<WatchedDeployment, Declarer | undefined>();

/**
 * Returns the ingress view model, or undefined if neither the ingress nor a deployment with hosts is visible.
 */
export function entranceSight({ deployments, entrance }: Picture, nowMs: number): EntranceSight | undefined {
  const declarers: Declarer[] = [];
  for (const is of deployments.values()) {
    if (is.programs === undefined) continue;
    if (!read.has(is)) read.set(is, declarerOf(is));
    const declarer = read.get(is);
    if (declarer !== undefined) declarers.push(declarer);
  }
  if (declarers.length === 0 && deployments.get(entranceName)?.status !== "active") return undefined;
  const names = nameRows(declarers, entrance);
  return { names, notes: notesOf(entrance), troubles: entranceTroubles(declarers, names, entrance, nowMs) };
}

/** Problems to skip. A row already reports missing replicas, and knows whether they are only starting. */
const toldAnyway: ReadonlySet<EntranceTrouble["kind"]> = new Set(["no-replica", "no-feeder"]);

export function withEntrance(
  rows: readonly DeploymentRow[],
  entrance: EntranceSight | undefined,
): readonly DeploymentRow[] {
  if (entrance === undefined) return rows;
  const names = Map.groupBy(entrance.names, ({ deployment }) => deployment);
  const troubles = Map.groupBy(
    entrance.troubles.filter(({ kind }) => !toldAnyway.has(kind)),
    ({ deployment }) => deployment,
  );
  return rows.map((row) => {
    const named = { ...row, names: names.get(row.name) ?? [] };
    const more = troubleRows(troubles.get(row.name) ?? []);
    if (more.length === 0) return named;
    const words = more.map(({ what }) => what);
    if (row.needsYou)
      return { ...named, troubles: [...row.troubles, ...more], status: [row.status, ...words].join("; ") };
    const all = [...more, ...row.troubles];
    return { ...named, needsYou: true, needs: "attention", troubles: all, status: words.join("; ") };
  });
}

/** Returns one row per kind of problem, which shows the first problem and counts the others. */
function troubleRows(troubles: readonly EntranceTrouble[]): readonly TroubleRow[] {
  return [...Map.groupBy(troubles, ({ kind }) => kind).values()].flatMap(([first, ...alike]) => {
    if (first === undefined) return [];
    const { kind, what, next, command } = first;
    return {
      kind: `entrance-${kind}`,
      needs: "attention",
      what: alike.length === 0 ? what : `${what}, and ${alike.length} more`,
      next,
      helps: [],
      ...(command === undefined ? {} : { command }),
    } as const;
  });
}
