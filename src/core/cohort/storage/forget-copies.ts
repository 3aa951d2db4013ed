/** Applies `forget-data` to replicated volumes. */
import { causeText } from "../../../model/causes/cause.ts";
import type { NodeId } from "../../../model/ids.ts";
import type { SlotCopies } from "../../../model/storage/replication.ts";
import { applyRelease } from "../log/release.ts";
import { note, type Draft } from "../log/draft.ts";
import type { CohortState } from "../state.ts";
import { deleteCopies, forcedOn, holderOfSlot, setCopies } from "./records.ts";

/** A user's decision for a slot whose latest data is lost: the copy to continue from, or none to start empty. */
export interface CopyFallback {
  readonly replica: number;
  readonly node?: NodeId;
}

export function isReplicatedSlot(
  { copies, spec }: Pick<CohortState, "copies" | "spec">,
  slot: number,
): boolean {
  return copies.has(slot) || spec.template.copies !== undefined;
}

/** Returns the nodes whose copies can be forgotten without losing a write. */
export function dispensableNodes(
  state: Pick<CohortState, "promises">,
  slot: number,
  record: SlotCopies,
): readonly NodeId[] {
  const { current, secondary, outdated } = record;
  const holder = holderOfSlot(state, slot)?.node;
  return [
    ...current,
    ...(secondary === undefined ? [] : [secondary]),
    ...outdated.map(({ node }) => node),
  ].filter((node) => node !== holder && current.some((other) => other !== node));
}

/**
 * Removes `lost` from all records, and returns whether anything changed. A slot's last current copy is
 * forgotten only with a fallback, so the leader never discards data by itself.
 */
export function forgetCopies(
  draft: Draft,
  lost: NodeId,
  fallbacks: readonly CopyFallback[],
  onlySlot?: number,
): boolean {
  const eventCount = draft.history.length;
  for (const [slot, record] of draft.copies) {
    if (slot !== (onlySlot ?? slot) || !dispensableNodes(draft, slot, record).includes(lost)) continue;
    const differs = record.difference?.nodes.includes(lost) === true;
    setCopies(draft, slot, {
      ...record,
      current: record.current.filter((node) => node !== lost),
      outdated: record.outdated.filter(({ node }) => node !== lost),
      ...(record.secondary === lost ? { secondary: undefined, moveTo: undefined, refusal: undefined } : {}),
      ...(differs ? { difference: undefined } : {}),
    });
    note(draft, {
      kind: "copies",
      node: lost,
      cause: causeText(differs ? "differing-copy-forgotten" : "copy-forgotten", { replica: slot }),
    });
  }
  for (const fallback of fallbacks) {
    const { current = [] } = draft.copies.get(fallback.replica) ?? {};
    if (isReplicatedSlot(draft, fallback.replica) && current.every((node) => node === lost))
      fallBack(draft, fallback);
  }
  return draft.history.length > eventCount;
}

function fallBack(draft: Draft, { replica, node }: CopyFallback): void {
  const holder = holderOfSlot(draft, replica);
  if (holder !== undefined)
    applyRelease(draft, { promises: [holder.id], reason: causeText("latest-data-abandoned") });
  if (node !== undefined) {
    setCopies(draft, replica, forcedOn(node, draft.copies.get(replica)));
    return note(draft, {
      kind: "copies",
      node,
      cause: causeText("copy-forced", { replica }),
    });
  }
  deleteCopies(draft, replica);
  draft.homes = new Map([...draft.homes].filter(([slot]) => slot !== replica));
  note(draft, {
    kind: "copies",
    cause: causeText("no-usable-copy", { replica }),
  });
}
