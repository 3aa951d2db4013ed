/** Converts the records of replicated volumes into API views. Pure. */
import { causeText } from "../../../model/causes/cause.ts";
import { isCause } from "../../../model/causes/parse.ts";
import type { CohortState } from "../../../core/cohort/state.ts";
import { holderOfSlot } from "../../../core/cohort/storage/records.ts";
import type { NodeId } from "../../../model/ids.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { CopiesView, SlotCopies } from "../../../model/storage/replication.ts";
import type { DeploymentView, Freshness } from "../../../model/views.ts";
import { commandOf, manualCommand } from "../../../model/problems/advice-text.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import type { CopiesDifference, DifferenceView } from "../../../model/storage/verification.ts";

interface Nodes {
  readonly nameOf: (node: NodeId) => string;
  readonly isUp: (node: NodeId) => boolean;
}

export function copiesField(
  state: CohortState,
  { source }: Freshness,
  nodes: Nodes,
): Pick<DeploymentView, "copies"> {
  if (state.copies.size === 0) return {};
  const slots = [...state.copies].toSorted(([a], [b]) => a - b);
  const views = slots.map(([replica, record]) => copiesView(state, replica, record, nodes));
  return { copies: source === "steward" ? views : views.map(asStale) };
}

/**
 * A member without a leader may not have applied the entry that made a copy current, especially after a reboot.
 * The last known current copies keep their state, because a backup must record where the data is.
 */
function asStale(view: CopiesView): CopiesView {
  const copies = view.copies.map(({ outdatedSinceMs: _sinceMs, ...copy }) =>
    copy.state === "current" ? copy : { ...copy, state: "unknown" },
  );
  return { ...view, copies, isStale: true };
}

function copiesView(state: CohortState, replica: number, record: SlotCopies, nodes: Nodes): CopiesView {
  const { nameOf, isUp } = nodes;
  const { current, secondary, outdated, moveTo, difference, failure } = record;
  const primary = state.homes.get(replica) ?? record.primary;
  const isRunning = holderOfSlot(state, replica)?.node === primary && isUp(primary);
  // Former secondaries matter only while the second copy is missing.
  const former = current.length > 1 ? [] : outdated.map(({ node }) => node);
  const differing: readonly NodeId[] = difference?.nodes ?? [];
  // `volume forget` relies on the order of the outdated copies.
  const fresh = secondary === undefined || former.includes(secondary) ? [] : [secondary];
  const shown = new Set([primary, ...current, ...fresh, ...former, ...differing]);
  // A copy with differing blocks still receives the writes that it has missed.
  const mayCatchUp = difference?.kind === "blocks" && record.problem === undefined;
  const isSyncing = (node: NodeId): boolean =>
    node === secondary &&
    isUp(node) &&
    isRunning &&
    failure === undefined &&
    (mayCatchUp || !differing.includes(node));
  return {
    replica,
    copies: [...shown].map((node) => ({
      node,
      nodeName: nameOf(node),
      isPrimary: node === primary,
      state: current.includes(node) ? "current" : isSyncing(node) ? "syncing" : "outdated",
      isNodeUp: isUp(node),
      ...omitUndefined({ outdatedSinceMs: outdated.find((copy) => copy.node === node)?.sinceMs }),
    })),
    stopsWithout: indispensable(state.voters, record, isUp).map(nameOf).toSorted(),
    ...omitUndefined({
      problem: problemOf(state, replica, record, nodes),
      moveTo,
      growthProblem: growthProblemOf(record),
      replacement: isRunning ? replacementOf(state, record, nodes) : undefined,
      warnings: isRunning && primary === record.primary ? record.warnings : undefined,
      imageBytes: record.imageBytes,
      verification: verificationOf(record),
      difference: difference && differenceView(difference, nodes),
    }),
    ...(record.placementProblem === undefined ? {} : { lacksNode: true }),
    ...(failure === undefined ? {} : { isUnusable: true }),
  };
}

function growthProblemOf({ problem, failure }: SlotCopies): string | undefined {
  return failure === undefined && isCause(problem, "cannot-grow") ? problem : undefined;
}

function replacementOf(
  { history }: CohortState,
  { current, secondary }: SlotCopies,
  { nameOf }: Nodes,
): CopiesView["replacement"] {
  if (current.length < 2 || secondary === undefined || current.includes(secondary)) return undefined;
  const chosen = history.findLast(({ kind, node }) => kind === "copies" && node === secondary) ?? history[0];
  return { nodeName: nameOf(secondary), sinceMs: chosen?.atMs ?? 0 };
}

function verificationOf({ verification }: SlotCopies): CopiesView["verification"] {
  if (verification === undefined) return undefined;
  const { round: _round, ...view } = verification;
  return view;
}

function differenceView(difference: CopiesDifference, { nameOf }: Nodes): DifferenceView {
  const nodeNames = [nameOf(difference.nodes[0]), nameOf(difference.nodes[1])] as const;
  return difference.kind === "blocks"
    ? { kind: "blocks", nodeNames, bytes: difference.bytes, differingFiles: difference.files }
    : { kind: "history", nodeNames, restoredMs: difference.restoredMs, laterMs: difference.laterMs };
}

function indispensable(
  voters: readonly NodeId[],
  { current, secondary, refusal, failedOn }: SlotCopies,
  isUp: Nodes["isUp"],
): readonly NodeId[] {
  const unable = failedOn ?? (refusal === undefined ? undefined : secondary);
  const usable = current.filter((node) => node !== unable);
  const able = usable.some(isUp) ? usable.filter(isUp) : usable;
  const liveVoters = voters.filter(isUp);
  const hasSpareVoter = liveVoters.length - 1 > voters.length / 2;
  return [...new Set([...(able.length === 1 ? able : []), ...(hasSpareVoter ? [] : liveVoters)])];
}

function problemOf(
  { spec, copies }: CohortState,
  replica: number,
  record: SlotCopies,
  { nameOf }: Nodes,
): string | undefined {
  const { current, secondary, failure, problem, refusal, placementProblem } = record;
  if (failure !== undefined) {
    const nodeName = current.map(nameOf).join();
    const target = { deployment: deploymentName(spec), nodeName };
    const keep = commandOf({ kind: "keep-copy", ...target, ...(copies.size > 1 ? { replica } : {}) });
    const forget = commandOf({ kind: "forget-data", ...target });
    const next = `repair it (see "Repair an image" in ${manualCommand("guides/repair-volumes")}) and run ${keep}, or abandon it with ${forget}`;
    return causeText("last-copy-unusable", { node: nodeName, error: failure, next });
  }
  const parts =
    secondary === undefined
      ? [growthProblemOf(record), placementProblem]
      : [problem, refusal && `${nameOf(secondary)} could not take over: ${refusal}`, placementProblem];
  return parts.filter((part) => part !== undefined).join("; ") || undefined;
}
