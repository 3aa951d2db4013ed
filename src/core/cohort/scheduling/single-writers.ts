/**
 * Keeps the slot of a single writer empty while an earlier instance may still run. The promise on a silent node is
 * broken as usual, so the replica leaves the endpoints, and is reinstated if the node returns.
 */
import { bootstrapIndex } from "../../../model/cohort/cohort-record.ts";
import type { HistoryEvent } from "../../../model/cohort/event.ts";
import type { NodeId, PromiseId } from "../../../model/ids.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import { silentWriterAdvice } from "../../../model/scheduling/unschedulable.ts";
import { hasMovableWriters, hasSingleWriters } from "../../../model/storage/single-writer.ts";
import type { Instant } from "../../machine.ts";
import { isKnownOff, isUnknown, nodeName, type KnownFleet } from "../fleet.ts";
import { earlier, type LeaderStep } from "../leader/leader-step.ts";
import { isOccupying, isServing, type CohortState, type PromiseRecord } from "../state.ts";
import { slotsByDataNode, writerReasons, type BoundSlot } from "./data-nodes.ts";
import { noReasons, type Reasons } from "./reasons.ts";

/** After a partition, the other side's lineage may run the slot on any of its nodes. The merge takes seconds. */
const mergeMs = 15_000;

interface Wait {
  /** The nodes that were silent during the wait. */
  readonly nodes: ReadonlySet<NodeId>;
  /** Undefined while one of them is silent. */
  readonly endsAt: Instant | undefined;
}

export class SingleWriters {
  #slotWaits: ReadonlyMap<number, Wait> = new Map();
  /** The wait of the slots that a recovered cohort has never run. */
  #lineageWait: Wait | undefined;
  #hasBegun = false;
  #deadline: Instant | undefined;

  deadline(): Instant | undefined {
    return this.#deadline;
  }

  /** Returns those of the empty slots that must wait, and why. */
  check(
    step: LeaderStep,
    empty: readonly number[],
  ): { readonly slots: ReadonlySet<number>; readonly reasons: Reasons } {
    const { state, fleet } = step;
    const [before, waits] = [this.#slotWaits, new Map<number, Wait>()];
    this.#slotWaits = waits;
    this.#deadline = undefined;
    const slots = new Set<number>();
    if (!hasSingleWriters(state.spec)) return { slots, reasons: noReasons };
    // A new leader does not know whether a partition has just healed.
    if (!this.#hasBegun) this.#lineageWait = { nodes: new Set(ancestorQuorums(step)), endsAt: undefined };
    this.#hasBegun = true;
    const rivals = silentAncestorVoters(step);
    this.#lineageWait = this.#continued(step, this.#lineageWait, rivals);
    const { bound } = slotsByDataNode(state, empty);
    const awaited: BoundSlot[] = [];
    for (const replica of empty) {
      const dataNode = bound.find((slot) => slot.replica === replica)?.node;
      // A node starts a replica only after the previous one in that slot has stopped.
      const nodes = earlierNodes(step, replica).filter((node) => node !== dataNode);
      const silent = nodes.filter((node) => !fleet.alive.has(node));
      const wait = this.#continued(step, before.get(replica), silent);
      if (wait !== undefined) waits.set(replica, wait);
      const isForeign =
        this.#lineageWait !== undefined && dataNode === undefined && !hasRunSlot(state, replica);
      // The data node's scheduler reports the wait for a lost data node.
      if (dataNode !== undefined && step.isLost(dataNode)) continue;
      if (nodes.length > 0 || wait !== undefined || isForeign) slots.add(replica);
      const lost = silent.filter((node) => step.isLost(node) || isUnknown(fleet, node));
      const shown = silent.length === 0 && isForeign ? rivals : lost;
      awaited.push(...[...new Set(shown)].map((node) => ({ replica, node })));
    }
    for (const { id, replica } of state.promises.values())
      if (this.withholds(step, id)) awaited.push(...[...new Set(rivals)].map((node) => ({ replica, node })));
    return { slots, reasons: writerReasons(awaited, fleet) };
  }

  /** Returns whether an inherited award must wait. The ancestor may have dropped it, and filled the slot elsewhere. */
  withholds(step: LeaderStep, id: PromiseId): boolean {
    const { state } = step;
    const promise = state.promises.get(id);
    if (promise?.stage !== "awarded" || !hasSingleWriters(state.spec)) return false;
    const mayHaveRival = this.#lineageWait !== undefined || silentAncestorVoters(step).length > 0;
    return mayHaveRival && !hasRunSlot(state, promise.replica);
  }

  /** Returns the wait for the nodes that are `silent` now or were so before, or undefined once it is over. */
  #continued(
    { fleet, now }: LeaderStep,
    last: Wait | undefined,
    silent: readonly NodeId[],
  ): Wait | undefined {
    const nodes = new Set([
      ...(last?.nodes.values().filter((node) => !runsNothing(fleet, node)) ?? []),
      ...silent,
    ]);
    const endsAt = silent.length > 0 ? undefined : (last?.endsAt ?? now + mergeMs);
    if (nodes.size === 0 || now >= (endsAt ?? Infinity)) return undefined;
    this.#deadline = earlier(this.#deadline, endsAt);
    return { nodes, endsAt };
  }
}

/** Refuses a deletion while a silent node may run a writer, because a new deployment of that name would not wait. */
export function writerDeletionProblem(state: CohortState, fleet: KnownFleet): Problem | undefined {
  if (!hasMovableWriters(state)) return undefined;
  const silent = [...state.promises.values()]
    .filter((one) => !fleet.alive.has(one.node) && mayStillRun(state, fleet, one))
    .map(({ node }) => node);
  if (silent.length === 0) return undefined;
  const names = [...new Set(silent)]
    .map((node) => nodeName(fleet, node))
    .toSorted()
    .join(", ");
  const isBrief = silent.every((node) => fleet.suspect.has(node));
  return {
    code: "conflict",
    message: `${deploymentName(state.spec)} was not deleted: it must not run twice, and may still be running on ${names}`,
    ...(isBrief ? { next: `try again once ${names} responds` } : silentWriterAdvice(names)),
  };
}

function mayStillRun(state: CohortState, fleet: KnownFleet, promise: PromiseRecord): boolean {
  return !runsNothing(fleet, promise.node) && !hasSuccessor(state, promise);
}

/**
 * A machine that boots after a shutdown starts no writer before it has reached a leader. A minority cannot rely on
 * that, because the other side may elect its own.
 */
function runsNothing(fleet: KnownFleet, id: NodeId): boolean {
  const node = fleet.dead.get(id) ?? fleet.shutDown?.find((one) => one.id === id);
  return (node?.shutdown !== undefined && fleet.isMinority !== true) || isKnownOff(node);
}

/** Without `ordinals`, the only replica may come back in another slot, so all slots count as one. */
function isSameWriter({ spec }: CohortState, a: number | undefined, b: number): boolean {
  return a === b || (a !== undefined && spec.ordinals === undefined);
}

/** Returns the nodes of the slot's promises that have not been reported as stopped. */
function earlierNodes({ state, fleet, isLost }: LeaderStep, slot: number): readonly NodeId[] {
  return [...state.promises.values()]
    .filter((one) => isSameWriter(state, one.replica, slot) && (!isServing(one) || isLost(one.node)))
    .filter((one) => mayStillRun(state, fleet, one))
    .map(({ node }) => node);
}

/** Returns whether a broken promise was already replaced, for example during a confirmation that has since ended. */
function hasSuccessor(state: CohortState, promise: PromiseRecord): boolean {
  if (isOccupying(promise)) return false;
  const { history } = state;
  const brokenAt = history.findLastIndex((event) => event.kind === "broken" && event.promise === promise.id);
  return history.some(
    ({ kind, replica, promise: id }, at) =>
      at > brokenAt &&
      (kind === "promised" || kind === "releasing") &&
      id !== promise.id &&
      isSameWriter(state, replica, promise.replica),
  );
}

const ownSlotEvents: ReadonlySet<HistoryEvent["kind"]> = new Set(["awarded", "running", "releasing"]);

function hasRunSlot(state: CohortState, slot: number): boolean {
  return state.history.some(
    ({ kind, index, replica }) =>
      index > bootstrapIndex && ownSlotEvents.has(kind) && isSameWriter(state, replica, slot),
  );
}

/** Returns the silent voters of the ancestors that may fill slots, or may know an instance that this cohort lacks. */
function silentAncestorVoters({ state, fleet }: LeaderStep): readonly NodeId[] {
  return (state.relations?.line ?? []).flatMap(({ voters = [] }) => {
    const silent = voters.filter((node) => !fleet.alive.has(node) && !isKnownOff(fleet.dead.get(node)));
    const mayLead = 2 * silent.length >= voters.length;
    return mayLead || state.historyOrigin === "directory-record" ? silent : [];
  });
}

/** Returns the live voters of the ancestors that have a majority of live voters. */
function ancestorQuorums({ state, fleet }: LeaderStep): readonly NodeId[] {
  return (state.relations?.line ?? []).flatMap(({ voters = [] }) => {
    const live = voters.filter((node) => fleet.alive.has(node));
    return 2 * live.length > voters.length ? live : [];
  });
}
