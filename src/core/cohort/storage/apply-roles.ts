/** Applies the log entries that choose a slot's secondary, and that make the secondary the primary. */
import { causeText, type Cause } from "../../../model/causes/cause.ts";
import { unreachable } from "../../../model/assert.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import type { NodeId } from "../../../model/ids.ts";
import { advise } from "../../../model/problems/advice-text.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import type { SlotCopies } from "../../../model/storage/replication.ts";
import { applyRelease } from "../log/release.ts";
import { note, type Draft } from "../log/draft.ts";
import { hasUndecidedCopies, holderOfSlot, setCopies } from "./records.ts";

export type SecondaryStep =
  | { readonly kind: "choose"; readonly node: NodeId }
  | ({ readonly kind: "explain" } & Pick<SlotCopies, "placementProblem" | "refusal">)
  /** Releases the primary's replica, so that the slot goes to the secondary. Both copies must be current. */
  | { readonly kind: "swap"; readonly reason: Cause }
  /** Cancels a move. */
  | { readonly kind: "stay"; readonly reason: Cause };

/** A decision of the leader. Ignored unless `basis` is still the slot's secondary. */
export interface SecondaryChange {
  readonly kind: "secondary";
  readonly replica: number;
  readonly basis?: NodeId;
  readonly step: SecondaryStep;
}

/** A user's `volume move`. Without `to`, cancels the move. */
export interface PrimaryMove {
  readonly kind: "move-primary";
  readonly replica: number;
  readonly to?: NodeId;
}

export function applySecondary(draft: Draft, { replica, basis, step }: SecondaryChange): void {
  const record = draft.copies.get(replica);
  if (record === undefined || record.secondary !== basis) return;
  switch (step.kind) {
    case "choose":
      return step.node === record.primary ? undefined : choose(draft, replica, record, step.node);
    case "explain": {
      const { placementProblem, refusal } = step;
      return setCopies(draft, replica, { ...record, placementProblem, refusal });
    }
    case "swap": {
      const holder = holderOfSlot(draft, replica);
      if (holder?.node !== record.primary || basis === undefined || !record.current.includes(basis)) return;
      setCopies(draft, replica, { ...record, moveTo: basis, failedOn: undefined });
      return applyRelease(draft, { promises: [holder.id], reason: step.reason });
    }
    case "stay":
      return cancelMove(draft, replica, step.reason);
    default:
      return unreachable(step);
  }
}

/** The former secondary's copy stays current until the primary has resynced the new one. */
function choose(draft: Draft, replica: number, record: SlotCopies, node: NodeId): void {
  setCopies(draft, replica, {
    ...record,
    secondary: node,
    moveTo: record.moveTo === node ? node : undefined,
    problem: undefined,
    placementProblem: undefined,
    refusal: undefined,
  });
  note(draft, { kind: "copies", node, cause: causeText("second-copy", { replica }) });
}

export function cancelMove(draft: Draft, replica: number, reason: Cause): void {
  const record = draft.copies.get(replica);
  if (record?.moveTo === undefined) return;
  setCopies(draft, replica, { ...record, moveTo: undefined });
  note(draft, {
    kind: "stayed",
    node: record.primary,
    cause: causeText("primary-move-failed", { replica, cause: reason }),
  });
}

/** Returns a problem if the move is refused. */
export function applyPrimaryMove(draft: Draft, { replica, to }: PrimaryMove): Problem | undefined {
  const record = draft.copies.get(replica);
  const holder = holderOfSlot(draft, replica);
  const deployment = deploymentName(draft.spec);
  const subject = `replica ${replica} of ${deployment}`;
  if (record === undefined || draft.spec.template.copies === undefined)
    return {
      code: "conflict",
      message: `the volumes of ${subject} are being converted, or have not been mounted yet`,
      next: "run the command again when the replica runs",
    };
  if (holder !== undefined && holder.node !== record.primary)
    return {
      code: "conflict",
      message: `${subject} is already starting on its other copy`,
      next: "run the command again when the replica runs",
    };
  if (to === undefined || to === record.primary)
    return void cancelMove(draft, replica, causeText("move-cancelled"));
  if (holder === undefined && !record.current.includes(to))
    return {
      code: "conflict",
      message: `${subject} does not run, and only a running replica can make a new copy`,
      ...advise`start it and run the command again; ${{ kind: "inspect", deployment }} shows its status`,
    };
  if (hasUndecidedCopies(record) && !record.current.includes(to))
    return {
      code: "conflict",
      message: `the two copies of ${subject} differ, and a move would outdate one of them`,
      ...advise`choose a copy first; ${{ kind: "inspect", deployment }} shows how`,
    };
  if (to === record.secondary) setCopies(draft, replica, { ...record, moveTo: to, failedOn: undefined });
  else choose(draft, replica, { ...record, moveTo: to }, to);
  if (holder === undefined) draft.homes = new Map(draft.homes).set(replica, to);
  note(draft, { kind: "moving", node: to, cause: causeText("primary-move-started", { replica }) });
  return undefined;
}
