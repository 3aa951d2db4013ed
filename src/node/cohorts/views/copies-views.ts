/** Converts the records of replicated volumes into API views. Pure. */
import type { CohortState } from "../../../core/cohort/state.ts";
import { holderOfSlot } from "../../../core/cohort/storage/records.ts";
import type { NodeId } from "../../../model/ids.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { CopiesView, SlotCopies } from "../../../model/storage/replication.ts";
import type { DeploymentView, Freshness } from "../../../model/views.ts";
import { commandOf } from "../../../model/problems/advice-text.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";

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
  const { current, secondary, outdated, moveTo } = record;
  const primary = state.homes.get(replica) ?? record.primary;
  const isRunning = holderOfSlot(state, replica)?.node === primary && isUp(primary);
  // Former secondaries matter only while the second copy is missing.
  const former = current.length > 1 ? [] : outdated.map(({ node }) => node);
  const shown = new Set([primary, ...current, secondary ?? primary, ...former]);
  return {
    replica,
    copies: [...shown].map((node) => ({
      node,
      nodeName: nameOf(node),
      isPrimary: node === primary,
      state: current.includes(node)
        ? "current"
        : node === secondary && isUp(node) && isRunning
          ? "syncing"
          : "outdated",
      isNodeUp: isUp(node),
      ...omitUndefined({ outdatedSinceMs: outdated.find((copy) => copy.node === node)?.sinceMs }),
    })),
    stopsWithout: indispensable(state.voters, record, isUp).map(nameOf).toSorted(),
    ...omitUndefined({ problem: problemOf(state, record, nodes), moveTo }),
    ...(record.placementProblem === undefined ? {} : { lacksNode: true }),
    ...(record.failure === undefined ? {} : { isUnusable: true }),
  };
}

function indispensable(
  voters: readonly NodeId[],
  { current, secondary, refusal }: SlotCopies,
  isUp: Nodes["isUp"],
): readonly NodeId[] {
  const usable = current.filter((node) => node !== secondary || refusal === undefined);
  const able = usable.some(isUp) ? usable.filter(isUp) : usable;
  const liveVoters = voters.filter(isUp);
  const hasSpareVoter = liveVoters.length - 1 > voters.length / 2;
  return [...new Set([...(able.length === 1 ? able : []), ...(hasSpareVoter ? [] : liveVoters)])];
}

function problemOf({ spec }: CohortState, record: SlotCopies, { nameOf }: Nodes): string | undefined {
  const { current, secondary, failure, problem, refusal, placementProblem } = record;
  if (failure !== undefined) {
    const nodeName = current.map(nameOf).join();
    const forget = commandOf({ kind: "forget-data", deployment: deploymentName(spec), nodeName });
    return `the only current copy, on ${nodeName}, is unusable: ${failure}; repair it, or abandon it with ${forget}`;
  }
  const parts =
    secondary === undefined
      ? [placementProblem]
      : [problem, refusal && `${nameOf(secondary)} could not take over: ${refusal}`, placementProblem];
  return parts.filter((part) => part !== undefined).join("; ") || undefined;
}
