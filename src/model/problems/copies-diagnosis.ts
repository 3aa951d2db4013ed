/** The diagnosis of replicated volumes and their copies. */
import { omitUndefined } from "../omit-undefined.ts";
import type { CopiesView } from "../storage/replication.ts";
import type { DeploymentView } from "../views.ts";
import type { DeploymentName } from "../ids.ts";
import type { DeploymentProblem, Help, CopyView } from "./deployment-problem.ts";

export type ViewWithCopies = Pick<DeploymentView, "copies" | "desired" | "replicas">;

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

/**
 * No problem needs a `person`, which would fail `apply --wait` although the replica runs. A slot without any
 * available copy reports only a difference, because its replica is lost or waits for its data.
 */
export function copiesProblems(
  deployment: DeploymentName,
  view: ViewWithCopies,
  nowMs: number,
): readonly DeploymentProblem[] {
  const available = activeCopies(view).filter((slot) => availableCopies(slot).length > 0);
  return [
    ...differenceProblems(deployment, view),
    ...available.flatMap((slot) => [
      ...primaryProblems(slot),
      ...oneCopyProblems(view, slot, nowMs),
      ...newCopyProblems(slot, nowMs),
    ]),
  ];
}

function differenceProblems(
  deployment: DeploymentName,
  { copies: slots = [] }: ViewWithCopies,
): readonly DeploymentProblem[] {
  return slots.flatMap(({ replica, difference, copies, isStale }) => {
    if (difference === undefined || isStale === true) return [];
    const target = { deployment, ...(slots.length > 1 ? { replica } : {}) };
    const differing = copies.filter(({ nodeName }) => difference.nodeNames.includes(nodeName));
    const other = differing.find(
      ({ isPrimary, state, isNodeUp }) => !isPrimary && state === "current" && isNodeUp,
    );
    const helps: Help[] = difference.nodeNames.map((nodeName) => ({
      kind: "keep-copy",
      ...target,
      nodeName,
    }));
    if (difference.kind === "blocks")
      helps.unshift({
        kind: "check-data",
        ...(other && { swap: { kind: "move-data", ...target, to: other.nodeName } }),
      });
    return { kind: "copies-differ", replica, difference, needs: "attention", helps };
  });
}

function primaryProblems(slot: CopiesView): readonly DeploymentProblem[] {
  const { replica, copies, verification, warnings = [] } = slot;
  const nodeName = copies.find(({ isPrimary }) => isPrimary)?.nodeName;
  if (nodeName === undefined) return [];
  const common = { replica, nodeName, needs: "attention", helps: [] } as const;
  const problems = warnings.map(({ kind, message }): DeploymentProblem => ({
    kind: "volume-warning",
    warning: kind,
    message,
    ...common,
  }));
  const growth = slot.growthProblem;
  if (growth !== undefined) problems.push({ kind: "cannot-grow", message: growth, ...common });
  if (verification?.error !== undefined)
    problems.push({
      kind: "verify-failed",
      message: verification.error,
      ...common,
      helps: [{ kind: "verify-again" }],
    });
  return problems;
}

function oneCopyProblems(
  view: ViewWithCopies,
  slot: CopiesView,
  nowMs: number,
): readonly DeploymentProblem[] {
  const [only, another] = availableCopies(slot);
  if (only === undefined || another !== undefined) return [];
  const { replica, copies } = slot;
  const second = copies.find(({ state }) => state === "syncing") ?? copies.find((one) => one !== only);
  const outdatedMs = copies.flatMap(({ outdatedSinceMs }) => outdatedSinceMs ?? []);
  const startedMs = view.replicas.find((one) => one.replica === replica)?.sinceMs ?? nowMs;
  const sinceMs = outdatedMs.length === 0 ? startedMs : Math.max(...outdatedMs);
  const isStuck = slot.lacksNode === true || second?.isNodeUp === false;
  return [
    {
      kind: "one-copy",
      replica,
      nodeName: only.nodeName,
      ...omitUndefined({ second, cause: secondCopyProblem(slot) }),
      needs: isStuck ? "attention" : needOfResync(sinceMs, nowMs),
      helps: helpsFor(slot, second),
    },
  ];
}

function newCopyProblems(slot: CopiesView, nowMs: number): readonly DeploymentProblem[] {
  const { replica, replacement } = slot;
  const cause = secondCopyProblem(slot);
  if (replacement === undefined || cause === undefined || availableCopies(slot).length < 2) return [];
  const { nodeName, sinceMs } = replacement;
  return [{ kind: "new-copy", replica, nodeName, cause, needs: needOfResync(sinceMs, nowMs), helps: [] }];
}

function needOfResync(sinceMs: number, nowMs: number): DeploymentProblem["needs"] {
  return Math.abs(nowMs - sinceMs) >= resyncGraceMs ? "attention" : "time";
}

/** Returns `problem` without its part about growth. */
export function secondCopyProblem(slot: CopiesView): string | undefined {
  const growth = slot.growthProblem;
  return growth === undefined ? slot.problem : slot.problem?.slice(`${growth}; `.length) || undefined;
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
