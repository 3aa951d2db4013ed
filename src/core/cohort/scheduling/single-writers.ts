/**
 * Keeps the slot of a single writer empty while an earlier instance may still run. The promise on a silent node is
 * broken as usual, so the replica leaves the endpoints, and is reinstated if the node returns.
 */
import { bootstrapIndex } from "../../../model/cohort/cohort-record.ts";
import type { HistoryEvent } from "../../../model/cohort/event.ts";
import type { NodeId } from "../../../model/ids.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import { silentWriterAdvice } from "../../../model/scheduling/unschedulable.ts";
import { hasMovableWriters, hasSingleWriters } from "../../../model/storage/single-writer.ts";
import type { Instant } from "../../machine.ts";
import { nodeName, type KnownFleet } from "../fleet.ts";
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
  #waits: ReadonlyMap<number, Wait> = new Map();
  #deadline: Instant | undefined;

  deadline(): Instant | undefined {
    return this.#deadline;
  }

  /** Returns those of the empty slots that must wait, and why. */
  check(
    step: LeaderStep,
    empty: readonly number[],
  ): { readonly slots: ReadonlySet<number>; readonly reasons: Reasons } {
    const { state, fleet, now } = step;
    const [before, waits] = [this.#waits, new Map<number, Wait>()];
    this.#waits = waits;
    this.#deadline = undefined;
    const slots = new Set<number>();
    if (empty.length === 0 || !hasSingleWriters(state.spec)) return { slots, reasons: noReasons };
    const { bound } = slotsByDataNode(state, empty);
    const awaited: BoundSlot[] = [];
    for (const replica of empty) {
      const nodes = new Set([...earlierNodes(step, replica), ...otherLineageNodes(step, replica)]);
      // A node starts a replica only after the previous one in that slot has stopped.
      const dataNode = bound.find((slot) => slot.replica === replica)?.node;
      if (dataNode !== undefined) nodes.delete(dataNode);
      const silent = [...nodes].filter((node) => !fleet.alive.has(node));
      awaited.push(...silent.filter(step.isLost).map((node) => ({ replica, node })));
      const last = before.get(replica);
      const wait = {
        nodes: new Set([...(last?.nodes ?? []), ...silent].filter((node) => !isKnownOff(fleet, node))),
        endsAt: silent.length > 0 ? undefined : (last?.endsAt ?? now + mergeMs),
      };
      const isWaiting = wait.nodes.size > 0 && now < (wait.endsAt ?? Infinity);
      if (isWaiting) {
        waits.set(replica, wait);
        this.#deadline = earlier(this.#deadline, wait.endsAt);
      }
      // The data node's scheduler reports the wait for a lost data node.
      if ((isWaiting || nodes.size > 0) && (dataNode === undefined || !step.isLost(dataNode)))
        slots.add(replica);
    }
    const shown = awaited.filter(({ replica }) => slots.has(replica));
    return { slots, reasons: writerReasons(shown, fleet) };
  }
}

/** Refuses a deletion while a silent node may run a writer, because a new deployment of that name would not wait. */
export function writerDeletionProblem(state: CohortState, fleet: KnownFleet): Problem | undefined {
  if (!hasMovableWriters(state)) return undefined;
  const silent = [...state.promises.values()]
    .filter((one) => !fleet.alive.has(one.node) && mayStillRun(state, fleet, one))
    .map(({ node }) => nodeName(fleet, node));
  if (silent.length === 0) return undefined;
  const names = [...new Set(silent)].toSorted().join(", ");
  return {
    code: "conflict",
    message: `${deploymentName(state.spec)} was not deleted: it must not run twice, and may still be running on ${names}`,
    ...silentWriterAdvice(names),
  };
}

function mayStillRun(state: CohortState, fleet: KnownFleet, promise: PromiseRecord): boolean {
  return !isKnownOff(fleet, promise.node) && !hasSuccessor(state, promise);
}

/** Returns whether the node runs no replica: it has left or shut down, or an operator vouches for it. */
function isKnownOff(fleet: KnownFleet, id: NodeId): boolean {
  const node = fleet.dead.get(id) ?? fleet.shutDown?.find((one) => one.id === id);
  return node?.shutdown !== undefined || [node?.isOff, node?.hasLeft, node?.isForgotten].includes(true);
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

/**
 * Returns the silent voters of a recovered cohort's ancestors, unless this cohort has itself run the slot. Those
 * voters may have filled it, or may know of an instance that the recovered state lacks.
 */
function otherLineageNodes({ state, fleet }: LeaderStep, slot: number): readonly NodeId[] {
  const { line = [], met = [] } = state.relations ?? {};
  const nodes = line.flatMap(({ group, voters = [] }) => {
    const silent = voters.filter((node) => !fleet.alive.has(node) && !isKnownOff(fleet, node));
    const mayLead = 2 * silent.length >= voters.length && !met.some((one) => one.group === group);
    return mayLead || state.historyOrigin === "directory-record" ? silent : [];
  });
  const hasRun = (): boolean =>
    state.history.some(
      ({ kind, index, replica }) =>
        index > bootstrapIndex && ownSlotEvents.has(kind) && isSameWriter(state, replica, slot),
    );
  return nodes.length === 0 || hasRun() ? [] : nodes;
}
