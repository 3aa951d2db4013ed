/**
 * Deployments with `everywhere` run one replica on each eligible node. The leader adds a
 * slot when a node arrives. When the node goes, the leader removes the slot, so that the replica is not
 * rescheduled elsewhere.
 */
import { isCordonTolerated } from "../fleet.ts";
import { causeText } from "../../../model/causes/cause.ts";
import type { NodeId, PromiseId } from "../../../model/ids.ts";
import { isEverywhere, misfit } from "../../../model/scheduling/constraints.ts";
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import { desiredReplicas, isStopped } from "../../../model/deployment/replica-count.ts";
import { keepsOwnData } from "../../../model/deployment/template.ts";
import { unknownDataNode } from "../../../model/storage/unknown-data-node.ts";
import type { LeaderChange } from "../log/commands.ts";
import { note, slotsWithout, type Draft } from "../log/draft.ts";
import type { Candidate } from "../messages.ts";
import { closedExcept, isWantedSlot, wantedSlots } from "../slots.ts";
import { isOccupying, type CohortState, type PromiseRecord } from "../state.ts";
import type { LeaderStep } from "../leader/leader-step.ts";
import { cannotRun, neededRuntime } from "../../../model/runtimes/advertised.ts";
import type { RuntimeChoice } from "../../../model/runtimes/runtime-table.ts";
import type { DeviceUsers } from "../../../model/container/cdi.ts";

/** Without `template`, as in a quota, nodes count whatever their runtimes. */
export type Spread = Pick<DeploymentSpec, "place" | "replicas"> & {
  readonly template?: RuntimeChoice & DeviceUsers;
};

/** Returns the nodes that are known to be eligible. */
function nodesFor({ place, template = {} }: Spread, alive: Iterable<Candidate>): readonly Candidate[] {
  const runtime = neededRuntime(template);
  return [...alive]
    .filter((node) => (node.isLeaving !== true && node.isClosed !== true) || isCordonTolerated(node, place))
    .filter((node) => node.labelsAndTaints !== undefined && misfit(place, node, runtime) === undefined)
    .filter((node) => !cannotRun(node, template))
    .toSorted((a, b) => (a.id < b.id ? -1 : 1));
}

/**
 * Sets the initial replica count, which the user does not specify, to the current number of eligible nodes.
 */
export function spreadOver<Spec extends Spread>(spec: Spec, alive: Iterable<Candidate>): Spec {
  if (!isEverywhere(spec.place) || isStopped(spec)) return spec;
  return { ...spec, replicas: Math.max(1, nodesFor(spec, alive).length) };
}

/**
 * Returns the desired slots, or undefined if they are unchanged.
 * - `toGo`: promises that must leave their nodes.
 * - `back`: broken promises that may be reinstated.
 */
export function slotsEverywhere(
  { state, fleet, isLost }: Pick<LeaderStep, "state" | "fleet" | "isLost">,
  toGo: ReadonlyMap<PromiseId, string>,
  back: readonly PromiseRecord[],
): readonly number[] | undefined {
  const { spec, promises } = state;
  if (!isEverywhere(spec.place) || desiredReplicas(state) === 0) return undefined;
  const wanted = wantedSlots(state);
  const slots = new Map<NodeId, number>();
  for (const { id, node, replica, stage } of promises.values())
    if (stage !== "broken" && wanted.includes(replica) && !isLost(node) && !toGo.has(id) && !slots.has(node))
      slots.set(node, replica);
  const used = new Set(slots.values());
  // A node may return after the removal of its slot, but before its promise is broken.
  const unbroken = promises
    .values()
    .filter(({ id, node, stage }) => stage === "promised" && !isLost(node) && !toGo.has(id));
  for (const { node, replica } of [...back, ...unbroken]) {
    if (slots.has(node) || used.has(replica)) continue;
    slots.set(node, replica);
    used.add(replica);
  }
  for (const { id } of nodesFor(spec, fleet.alive.values())) {
    if (slots.has(id)) continue;
    const slot = slotFor(state, id, used);
    slots.set(id, slot);
    used.add(slot);
  }
  if (used.size === 0) {
    // Keep one empty slot without an eligible node, so that the scheduling failure is reported.
    const leaving = new Set(toGo.keys().map((id) => promises.get(id)?.replica));
    // The next eligible node fills this slot, so it must not be that of a lost replica, unless data binds it.
    const isFree = (slot: number): boolean =>
      state.homes.has(slot) || !promises.values().some(({ replica }) => replica === slot);
    used.add(wanted.find((slot) => !leaving.has(slot) && isFree(slot)) ?? slotFor(state, undefined, used));
  }
  const next = [...used].toSorted((a, b) => a - b);
  return next.join() === wanted.join() && state.replacements.size === 0 ? undefined : next;
}

/**
 * Returns the slot whose data is on the node, or else a slot that waits for its backup after a fleet restore, or
 * else the lowest slot without data or a replica elsewhere.
 * A lost node keeps its slot, because its replica may still run when the node returns.
 */
function slotFor(
  { homes: dataNodes, promises }: CohortState,
  node: NodeId | undefined,
  used: ReadonlySet<number>,
): number {
  for (const wanted of [node, unknownDataNode])
    for (const [slot, dataNode] of dataNodes) if (dataNode === wanted && !used.has(slot)) return slot;
  const elsewhere = new Set(
    promises
      .values()
      .filter((one) => one.node !== node)
      .map(({ replica }) => replica),
  );
  let slot = 0;
  while (used.has(slot) || dataNodes.has(slot) || elsewhere.has(slot)) slot++;
  return slot;
}

/**
 * Returns whether the node has the data of a removed slot. The slot returns once gossip shows the node as
 * eligible. The node's offer may arrive earlier, but another slot would get empty `perReplica` volumes.
 */
export function awaitsOwnSlot(state: CohortState, node: NodeId): boolean {
  if (!isEverywhere(state.spec.place) || !keepsOwnData(state.spec.template)) return false;
  return state.homes.entries().some(([slot, dataNode]) => dataNode === node && !isWantedSlot(state, slot));
}

export function applyEverywhereSlots(
  draft: Draft,
  { slots }: Extract<LeaderChange, { readonly kind: "fitted" }>,
): void {
  const { spec } = draft;
  if (!isEverywhere(spec.place) || desiredReplicas(draft) === 0 || slots.length === 0) return;
  const before = new Set(wantedSlots(draft));
  draft.spec = { ...spec, replicas: slots.length };
  draft.closed = closedExcept(slots);
  draft.replacements = new Map();
  const opened = slots.filter((slot) => !before.has(slot)).length;
  draft.emptyOtherwise = Math.min(slotsWithout(draft, isOccupying), draft.emptyOtherwise + opened);
  note(draft, {
    kind: "scaled",
    cause: causeText("scaled-to-nodes", { from: spec.replicas, to: slots.length }),
  });
}
