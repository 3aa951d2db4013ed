/**
 * Rebuilds the records of replicated volumes in a recovery after quorum loss. The surviving log may lack the
 * last generations, so no record is kept. A slot either continues from a surviving copy, as the user has
 * allowed, or has no record, so that its node must first compare its copy with the other one.
 */
import { causeText } from "../../../model/causes/cause.ts";
import type { NodeId } from "../../../model/ids.ts";
import { latestCopy, type FoundCopy, type RegisteredPlace } from "../../../model/storage/found-copies.ts";
import type { SlotCopies } from "../../../model/storage/replication.ts";
import { closeDraft, note, openDraft } from "../log/draft.ts";
import { applyRelease } from "../log/release.ts";
import type { CohortState } from "../state.ts";
import { deleteCopies, forcedOn, holderOfSlot, setCopies } from "./records.ts";

export interface Survey {
  readonly found: readonly FoundCopy[];
  readonly places: readonly RegisteredPlace[];
  readonly survivors: readonly NodeId[];
  /** False if the state was rebuilt from the cohort record. */
  readonly hasLog: boolean;
}

export type SlotRecovery = { readonly replica: number } & (
  | { readonly kind: "complete"; readonly copy: FoundCopy }
  /** The node `lost` may have later writes. */
  | { readonly kind: "forced"; readonly copy: FoundCopy; readonly lost: NodeId }
  /** `copy` is known to be outdated. */
  | { readonly kind: "waits"; readonly copy: FoundCopy | undefined; readonly lost: NodeId }
);

export function recoverCopies(
  state: CohortState,
  survey: Survey,
  stamp: { readonly atMs: number; readonly actor: NodeId },
): { readonly state: CohortState; readonly slots: readonly SlotRecovery[] } {
  const replicas = new Set(survey.hasLog ? state.copies.keys() : survey.found.map(({ replica }) => replica));
  const slots = [...replicas].flatMap((replica) => decide(replica, state.copies.get(replica), survey) ?? []);
  const draft = openDraft(state, state.index + 1, stamp);
  for (const slot of slots) {
    const { replica } = slot;
    const node = slot.kind === "waits" ? slot.lost : slot.copy.node;
    const holder = holderOfSlot(draft, replica);
    if (holder !== undefined)
      applyRelease(draft, { promises: [holder.id], reason: causeText("stopped-for-recovery") });
    deleteCopies(draft, replica);
    draft.homes = new Map(draft.homes).set(replica, node);
    if (slot.kind !== "forced") continue;
    setCopies(draft, replica, forcedOn(node, state.copies.get(replica)));
    note(draft, {
      kind: "copies",
      node,
      cause: causeText("copy-forced", { replica }),
    });
  }
  return { state: closeDraft(draft), slots };
}

function decide(
  replica: number,
  record: SlotCopies | undefined,
  { found, places, survivors }: Survey,
): SlotRecovery | undefined {
  const copy = latestCopy(found, places, replica);
  if (record !== undefined && (copy === undefined || isOutdated(copy, record)))
    return { replica, kind: "waits", copy, lost: record.current[0] ?? record.primary };
  if (copy === undefined) return undefined;
  const lost = [copy.peer, ...(record?.current ?? [])].find(
    (node) => node !== undefined && !survivors.includes(node),
  );
  return lost === undefined ? { replica, kind: "complete", copy } : { replica, kind: "forced", copy, lost };
}

function isOutdated({ node, generation }: FoundCopy, record: SlotCopies): boolean {
  const isAhead =
    generation.lineage === record.generation.lineage && generation.number >= record.generation.number;
  return !record.current.includes(node) && !isAhead;
}
