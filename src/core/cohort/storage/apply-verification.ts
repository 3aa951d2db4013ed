/** Applies the log entries about the comparison of a slot's copies, and about the choice between them. */
import { causeText } from "../../../model/causes/cause.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import type { NodeId } from "../../../model/ids.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { ok, refused, type Outcome } from "../../../model/outcome.ts";
import { advise } from "../../../model/problems/advice-text.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import type { CopiesRequest, SlotCopies } from "../../../model/storage/replication.ts";
import { noCopiesProblem } from "../../../model/storage/copies-conflicts.ts";
import { applyRelease } from "../log/release.ts";
import { note, type Draft } from "../log/draft.ts";
import { isServing, type PromiseRecord } from "../state.ts";
import { cancelMove } from "./apply-roles.ts";
import { hasUndecidedCopies, holderOfSlot, setCopies, withCurrent } from "./records.ts";

/** A user's `volume verify`. */
export interface VerifyCopies {
  readonly kind: "verify-copies";
  readonly replicas: readonly number[];
}

/** A user's `volume verify --keep`. */
export interface KeepCopy {
  readonly kind: "keep-copy";
  readonly replica: number;
  readonly node: NodeId;
  /** The user knows that the copy is not current. */
  readonly mayLoseWrites?: true;
}

/** Requests a comparison for all of the slots, or for none. Returns whether anything changed. */
export function applyVerifyCopies(draft: Draft, { replicas }: VerifyCopies): Outcome<boolean, Problem> {
  const [problem] = replicas.flatMap((replica) => verifyProblem(draft, replica) ?? []);
  if (problem !== undefined) return refused(problem);
  const slots = [...draft.copies].filter(
    ([replica, record]) => replicas.includes(replica) && record.verification?.isRequested !== true,
  );
  for (const [replica, record] of slots) {
    const verification = { ...record.verification, round: nextRound(record), isRequested: true } as const;
    setCopies(draft, replica, { ...record, verification });
  }
  return ok(slots.length > 0);
}

function verifyProblem(draft: Draft, replica: number): Problem | undefined {
  const record = draft.copies.get(replica);
  if (record === undefined) return noCopiesProblem(draft.spec, replica);
  const deployment = deploymentName(draft.spec);
  const holder = holderOfSlot(draft, replica);
  if (holder === undefined || !isServing(holder) || holder.phase === "completed")
    return {
      code: "conflict",
      message: `replica ${replica} of ${deployment} does not run, and only a running replica can compare its copies`,
      ...advise`start it and run the command again; ${{ kind: "inspect", deployment }} shows its status`,
    };
  if (record.current.length > 1) return undefined;
  return {
    code: "conflict",
    message: `replica ${replica} of ${deployment} has only one current copy, and a comparison needs two`,
    ...advise`${{ kind: "inspect", deployment }} shows why`,
  };
}

/** Makes the chosen copy the only current one. Its next `begin` starts a new lineage. */
export function applyKeepCopy(
  draft: Draft,
  { replica, node, mayLoseWrites }: KeepCopy,
): Outcome<boolean, Problem> {
  const record = draft.copies.get(replica);
  if (record === undefined) return refused(noCopiesProblem(draft.spec, replica));
  const isCurrent = record.current.includes(node);
  if (!isCurrent && mayLoseWrites !== true)
    return refused({
      code: "conflict",
      message: `the chosen copy of replica ${replica} of ${deploymentName(draft.spec)} is no longer current, so keeping it would lose writes`,
      next: "run the command again to see what would be lost; an API request needs mayLoseWrites",
    });
  const { generation, stored, current, outdated, primary, secondary, warnings } = withCurrent(
    record,
    [node],
    draft.atMs,
  );
  setCopies(draft, replica, {
    generation,
    stored,
    current,
    outdated,
    primary: node,
    secondary: [primary, ...record.current, secondary].find((other) => other !== node),
    isForced: true,
    warnings: primary === node ? warnings : undefined,
    // A comparison that is still running must not record the difference again.
    verification: { round: nextRound(record) },
  });
  const cause = causeText(isCurrent ? "copy-kept" : "outdated-copy-kept", { replica });
  note(draft, { kind: "copies", node, cause });
  const holder = holderOfSlot(draft, replica);
  if (holder !== undefined && holder.node !== node)
    applyRelease(draft, { promises: [holder.id], reason: causeText("other-copy-kept") });
  return ok(true);
}

function nextRound({ verification }: SlotCopies): number {
  return (verification?.round ?? 0) + 1;
}

/** Returns whether anything changed. */
export function applyVerified(
  draft: Draft,
  holder: PromiseRecord,
  record: SlotCopies,
  { node, round, difference: found, error }: Extract<CopiesRequest, { kind: "verified" }>,
): boolean {
  if (round !== (record.verification?.round ?? 0)) return false;
  // A third copy is made from one of the two that differ, so a comparison with it settles nothing.
  const isSamePair = record.difference?.nodes.every((one) => one === holder.node || one === node) ?? true;
  const difference = isSamePair && error === undefined ? found : record.difference;
  const verification = { round: round + 1, endedMs: draft.atMs, ...omitUndefined({ error }) };
  const after = { ...record, verification, difference };
  // A third copy would replace one of the two that the user can choose.
  const endsMove =
    hasUndecidedCopies(omitUndefined(after)) && record.current.includes(node) && record.secondary !== node;
  setCopies(draft, holder.replica, endsMove ? { ...after, secondary: node } : after);
  if (endsMove) cancelMove(draft, holder.replica, causeText("copies-differ"));
  if ((difference === undefined) !== (record.difference === undefined)) {
    const cause = difference === undefined ? causeText("copies-equal") : causeText("copies-differ");
    note(draft, { kind: "copies", cause }, holder);
  }
  return true;
}
