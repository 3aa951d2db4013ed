/** Reads and writes the records of replicated volumes in the cohort's state. */
import type { NodeId } from "../../../model/ids.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { SlotCopies } from "../../../model/storage/replication.ts";
import type { Draft } from "../log/draft.ts";
import { isOccupying, type CohortState, type PromiseRecord } from "../state.ts";

/** Maximum number of outdated copies in one record. The oldest are dropped. */
const outdatedMax = 8;

/** A record in which undefined clears an optional field. */
type Edited = {
  readonly [Field in keyof SlotCopies]: undefined extends SlotCopies[Field]
    ? SlotCopies[Field] | undefined
    : SlotCopies[Field];
};

/** Stores the record, and keeps the slot's data node on a current copy. */
export function setCopies(draft: Pick<Draft, "copies" | "homes">, slot: number, edited: Edited): void {
  const { generation, stored, primary, current, outdated, ...optional } = edited;
  const record = { generation, stored, primary, current, outdated, ...omitUndefined(optional) };
  draft.copies = new Map(draft.copies).set(slot, record);
  draft.homes = new Map(draft.homes).set(slot, current.includes(primary) ? primary : (current[0] ?? primary));
}

export function deleteCopies(draft: Pick<Draft, "copies">, slot: number): void {
  draft.copies = new Map([...draft.copies].filter(([other]) => other !== slot));
}

/** Returns the record in which exactly `current` are current. `outdated` is ordered newest first. */
export function withCurrent(record: SlotCopies, current: readonly NodeId[], atMs: number): SlotCopies {
  const outdated = [...record.current.map((node) => ({ node, sinceMs: atMs })), ...record.outdated]
    .filter(({ node }) => !current.includes(node))
    .slice(0, outdatedMax);
  return { ...record, current, outdated };
}

/** Returns whether both current copies differ, so that a user can still choose either without losing a write. */
export function hasUndecidedCopies({ difference, current }: SlotCopies): boolean {
  return difference?.nodes.every((node) => current.includes(node)) === true;
}

export function holderOfSlot(
  { promises }: Pick<CohortState, "promises">,
  slot: number,
): PromiseRecord | undefined {
  return promises.values().find((promise) => promise.replica === slot && isOccupying(promise));
}

/** Returns whether any volume is replicated. That remains true for a while after `copies` is removed. */
export function hasCopies({ copies, templates }: Pick<CohortState, "copies" | "templates">): boolean {
  return copies.size > 0 || templates.values().some((template) => template.copies !== undefined);
}

/** Returns the record with which the next replica continues from whatever consistent copy `node` has. */
export function forcedOn(node: NodeId, before?: SlotCopies): SlotCopies {
  const generation = before?.generation ?? { lineage: "unknown", number: 0 };
  const outdated = before?.outdated.filter((copy) => copy.node !== node) ?? [];
  return { generation, stored: generation, primary: node, current: [node], outdated, isForced: true };
}

/** Returns whether the primary asks for another secondary, because the link to this one loses packets. */
export function hasLossyLink({ warnings = [] }: SlotCopies): boolean {
  return warnings.some(({ kind }) => kind === "packet-loss");
}
