/** The diagnosis of replicated volumes that lack a second current copy. */
import { omitUndefined } from "../omit-undefined.ts";
import type { CopiesView } from "../storage/replication.ts";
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

/** Every start of a replica includes a resync, so a resync needs attention only after this time. */
export const resyncGraceMs = 60_000;

export function availableCopies({ copies }: CopiesView): readonly CopyView[] {
  return copies.filter(({ state, isNodeUp }) => state === "current" && isNodeUp);
}

/** Leaves out the slots that only keep their data after a stop or a scale-down. */
export function activeCopies({ copies = [], desired, replicas }: ViewWithCopies): readonly CopiesView[] {
  return copies.filter(({ replica }) => replica < desired || replicas.some((one) => one.replica === replica));
}

/** A slot without any available copy is not reported here, because its replica is lost or waits for its data. */
export function copiesProblems(view: ViewWithCopies, nowMs: number): readonly DeploymentProblem[] {
  return activeCopies(view).flatMap((slot): readonly DeploymentProblem[] => {
    const [only, another] = availableCopies(slot);
    if (only === undefined || another !== undefined) return [];
    const { replica, copies, problem: cause } = slot;
    const second = copies.find(({ state }) => state === "syncing") ?? copies.find((one) => one !== only);
    const outdatedMs = copies.flatMap(({ outdatedSinceMs }) => outdatedSinceMs ?? []);
    const startedMs = view.replicas.find((one) => one.replica === replica)?.sinceMs ?? nowMs;
    const sinceMs = outdatedMs.length === 0 ? startedMs : Math.max(...outdatedMs);
    const helps = helpsFor(second);
    const isStuck = second === undefined ? cause !== undefined : !second.isNodeUp;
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

function helpsFor(second: CopyView | undefined): readonly Help[] {
  if (second === undefined) return [{ kind: "add-copy-node" }];
  return second.isNodeUp ? [] : [{ kind: "start-node", nodeName: second.nodeName }];
}

/** Returns the names of the nodes whose loss alone would stop a replica that has copies. */
export function criticalNodes(view: ViewWithCopies): readonly string[] {
  return [...new Set(activeCopies(view).flatMap(({ stopsWithout }) => stopsWithout))].toSorted();
}
