/** The diagnosis of replicated volumes that lack a second current copy, or cannot grow. */
import { omitUndefined } from "../omit-undefined.ts";
import { growthProblemPrefix, type CopiesView } from "../storage/replication.ts";
import type { DeploymentView } from "../views.ts";
import type { DeploymentProblem, Help } from "./diagnosis.ts";

export type ViewWithCopies = Pick<DeploymentView, "copies" | "desired" | "replicas">;
export type CopyView = CopiesView["copies"][number];

export interface OneCopySymptom {
  readonly kind: "one-copy";
  readonly replica: number;
  /** The node of the only current copy that is up. */
  readonly nodeName: string;
  /** The copy that is most likely to become current next. */
  readonly second?: CopyView;
  readonly cause?: string;
}

export interface GrowthSymptom {
  readonly kind: "cannot-grow";
  readonly replica: number;
  /** The primary's node. */
  readonly nodeName: string;
  readonly message: string;
}

/** Every start of a replica includes a resync, so a resync needs attention only after this time. */
const resyncGraceMs = 60_000;

export function availableCopies({ copies, isUnusable }: CopiesView): readonly CopyView[] {
  if (isUnusable === true) return [];
  return copies.filter(({ state, isNodeUp }) => state === "current" && isNodeUp);
}

/** Returns false for a slot that only keeps its data after a stop or a scale-down. */
export function isActiveSlot({ desired, replicas }: ViewWithCopies, replica: number): boolean {
  return replica < desired || replicas.some((one) => one.replica === replica);
}

/** Returns the active slots whose state a leader has confirmed. */
export function activeCopies(view: ViewWithCopies): readonly CopiesView[] {
  return (view.copies ?? []).filter(
    ({ replica, isStale }) => isStale !== true && isActiveSlot(view, replica),
  );
}

/** Returns the names of the nodes that have an outdated copy of one of these replicas. */
export function outdatedNodes(
  { copies = [] }: ViewWithCopies,
  replicas: readonly number[],
): readonly string[] {
  const all = copies.filter(({ replica }) => replicas.includes(replica)).flatMap((slot) => slot.copies);
  return all
    .filter(({ state }) => state !== "current" && state !== "unknown")
    .map(({ nodeName }) => nodeName);
}

/** A slot without any available copy is not reported here, because its replica is lost or waits for its data. */
export function copiesProblems(view: ViewWithCopies, nowMs: number): readonly DeploymentProblem[] {
  return activeCopies(view).flatMap((slot): readonly DeploymentProblem[] => {
    const [only, another] = availableCopies(slot);
    if (only === undefined) return [];
    if (another !== undefined) return growthProblems(slot);
    const { replica, copies, problem: cause } = slot;
    const second = copies.find(({ state }) => state === "syncing") ?? copies.find((one) => one !== only);
    const outdatedMs = copies.flatMap(({ outdatedSinceMs }) => outdatedSinceMs ?? []);
    const startedMs = view.replicas.find((one) => one.replica === replica)?.sinceMs ?? nowMs;
    const sinceMs = outdatedMs.length === 0 ? startedMs : Math.max(...outdatedMs);
    const helps = helpsFor(slot, second);
    const isStuck = slot.lacksNode === true || second?.isNodeUp === false;
    // Never `person`, which would fail `apply --wait` although the replica runs.
    const needs = isStuck || Math.abs(nowMs - sinceMs) >= resyncGraceMs ? "attention" : "time";
    return [
      {
        kind: "one-copy",
        replica,
        nodeName: only.nodeName,
        ...omitUndefined({ second, cause }),
        needs,
        helps,
      },
    ];
  });
}

export function growthProblems({
  replica,
  copies,
  problem: message,
}: CopiesView): readonly DeploymentProblem[] {
  const nodeName = copies.find(({ isPrimary }) => isPrimary)?.nodeName;
  if (nodeName === undefined || message?.startsWith(growthProblemPrefix) !== true) return [];
  return [{ kind: "cannot-grow", replica, nodeName, message, needs: "attention", helps: [] }];
}

function helpsFor({ lacksNode }: CopiesView, second: CopyView | undefined): readonly Help[] {
  if (second?.isNodeUp === false) return [{ kind: "start-node", nodeName: second.nodeName }];
  return second === undefined || lacksNode === true ? [{ kind: "add-copy-node" }] : [];
}

/** Returns the names of the nodes whose loss alone would stop a replica that has an available copy. */
export function criticalNodes(view: ViewWithCopies): readonly string[] {
  const available = activeCopies(view).filter((slot) => availableCopies(slot).length > 0);
  return [...new Set(available.flatMap(({ stopsWithout }) => stopsWithout))].toSorted();
}
