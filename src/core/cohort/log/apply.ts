/**
 * The cohort's Raft state machine. `applyCommand` is the only function that changes the replicated state. The
 * function is deterministic and accepts every entry.
 */
import { causeText, joinCauses, type Cause } from "../../../model/causes/cause.ts";
import { applyGap } from "./number-gap.ts";
import { applyLocks } from "../locks/apply-locks.ts";
import { helpsField } from "../../../model/problems/advice.ts";
import { unreachable } from "../../../model/assert.ts";
import type { HistoryEvent } from "../../../model/cohort/event.ts";
import { shortId, type NodeId } from "../../../model/ids.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import {
  applyResponse,
  applyAward,
  applyBreak,
  applyReinstated,
  applyReleased,
  applyReports,
} from "./apply-promises.ts";
import { applyHeldUpdate, applyRequest } from "./apply-request.ts";
import { applyFailed, applySettled } from "../versions/apply-rollout.ts";
import type { CohortCommand, LeaderChange } from "./commands.ts";
import { applyDue, settleJob } from "../jobs/apply-job.ts";
import { closeDraft, note, openDraft, type Draft } from "./draft.ts";
import { applyEverywhereSlots } from "../scheduling/everywhere.ts";
import { applyReached } from "../dependencies.ts";
import { applyKept, applyReplace, applyReplaced } from "../versions/replacements.ts";
import type { CohortState } from "../state.ts";
import { applyAwaited } from "../versions/held-update.ts";
import { applySized } from "../load/apply-sized.ts";
import { applySecondary } from "../storage/apply-roles.ts";
import { applyRelease } from "./release.ts";
import type { Sha256 } from "../../../model/history/chain.ts";
import { appended, withChain } from "./history-chain.ts";
import { applyTimeouts } from "../jobs/timeouts.ts";

export interface Applied {
  readonly state: CohortState;
  /** History events added by this entry. */
  readonly history: readonly HistoryEvent[];
}

/**
 * Returns the state after applying `command` at `index`. An index that was already applied changes nothing.
 * `sha256` is required once the history has a hash chain.
 */
export function applyCommand(
  state: CohortState,
  command: CohortCommand,
  index: number,
  sha256?: Sha256,
): Applied {
  if (index <= state.index) return { state, history: [] };
  const chain = command.kind === "steward" ? command.chain : undefined;
  const base = chain === undefined || sha256 === undefined ? state : withChain(state, chain, sha256);
  const draft = openDraft(base, index, command);
  switch (command.kind) {
    case "declare":
    case "scale":
    case "restart":
    case "forget-data":
    case "restore-data":
    case "move":
    case "move-primary":
    case "verify-copies":
    case "keep-copy":
    case "replace-replica":
    case "reserve-stop":
    case "confirmed":
    case "storage":
    case "configs":
    case "undo":
    case "pause":
    case "resume":
    case "met":
    case "hold":
    case "begin-run":
    case "end-run":
    case "store":
    case "delete":
      applyRequest(draft, command);
      break;
    default:
      applyLeader(draft, command);
  }
  settleJob(draft, command.kind === "report" ? command.batches.flatMap(({ reports }) => reports) : []);
  draft.history = appended(base, draft.history, sha256);
  return { state: closeDraft(draft), history: draft.history };
}

/** Returns the history event for a new leader. */
export function leaderEvent(
  node: NodeId,
  term: number,
): { readonly kind: "steward"; readonly node: NodeId; readonly cause: Cause } {
  return { kind: "steward", node, cause: causeText("elected", { term }) };
}

function applyLeader(draft: Draft, change: LeaderChange): void {
  switch (change.kind) {
    case "steward":
      if (change.term <= draft.stewardTerm) return;
      draft.steward = change.node;
      draft.stewardTerm = change.term;
      if (change.gap !== undefined) applyGap(draft, change.gap);
      return note(draft, leaderEvent(change.node, change.term));
    case "award":
      return applyAward(draft, change);
    case "answer":
      return applyResponse(draft, change);
    case "report":
      return applyReports(draft, change);
    case "break":
      return applyBreak(draft, change);
    case "gone-on":
      return applyReinstated(draft, change);
    case "release":
      return applyRelease(draft, change);
    case "replace":
      return applyReplace(draft, change);
    case "replaced":
      return applyReplaced(draft, change);
    case "kept":
      return applyKept(draft, change);
    case "failed":
      return applyFailed(draft, change);
    case "settled":
      return applySettled(draft, change);
    case "sized":
      return applySized(draft, change);
    case "secondary":
      return applySecondary(draft, change);
    case "fitted":
      return applyEverywhereSlots(draft, change);
    case "released":
      return applyReleased(draft, change);
    case "unplaceable":
      return applyUnplaced(draft, change);
    case "placeable":
      return applyUnplaced(draft, { key: "", reasons: [] });
    case "job-timeout":
      return applyTimeouts(draft, change);
    case "due":
    case "too-late":
      return applyDue(draft, change);
    case "locks":
      draft.locks = applyLocks(draft.locks, change, draft);
      return;
    case "hand-over":
      return note(draft, { kind: "handing-over", node: change.to, cause: change.reason });
    case "reached":
      return applyReached(draft, change.seen, change.versions);
    case "awaited":
      return applyHeldUpdate(draft, applyAwaited(draft, change));
    case "voters-changed":
      return applyVoters(draft, change.voters);
    default:
      return unreachable(change);
  }
}

function applyUnplaced(draft: Draft, { key, reasons, obstacles, helps }: CohortState["unplaced"]): void {
  const hasChanged = draft.unplaced.key !== key;
  if (draft.status !== "active" || (!hasChanged && obstacles === undefined)) return;
  draft.unplaced = {
    key,
    reasons: [...reasons],
    ...omitUndefined({ obstacles }),
    ...helpsField(helps),
  };
  if (!hasChanged) return;
  if (reasons.length === 0) note(draft, { kind: "placeable", cause: causeText("all-scheduled") });
  else note(draft, { kind: "unplaceable", cause: joinCauses(reasons), helps });
}

function applyVoters(draft: Draft, voters: readonly NodeId[]): void {
  const added = voters.filter((node) => !draft.voters.includes(node));
  const removed = draft.voters.filter((node) => !voters.includes(node));
  if (added.length === 0 && removed.length === 0) return;
  draft.voters = [...voters];
  draft.charterVersion += 1;
  for (const node of added)
    note(draft, {
      kind: "voter-added",
      node,
      cause: causeText("voter-added", { node: shortId(node), count: voters.length }),
    });
  for (const node of removed)
    note(draft, {
      kind: "voter-removed",
      node,
      cause: causeText("voter-removed", { node: shortId(node), count: voters.length }),
    });
}
