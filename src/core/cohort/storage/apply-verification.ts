/** Applies the log entries about the comparison of a slot's copies. */
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { CopiesRequest, SlotCopies } from "../../../model/storage/replication.ts";
import { note, type Draft } from "../log/draft.ts";
import type { PromiseRecord } from "../state.ts";
import { setCopies } from "./records.ts";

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
  setCopies(draft, holder.replica, { ...record, verification, difference });
  if ((difference === undefined) !== (record.difference === undefined)) {
    const cause = difference === undefined ? "its two copies are equal again" : "its two copies differ";
    note(draft, { kind: "copies", cause }, holder);
  }
  return true;
}
