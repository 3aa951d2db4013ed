/**
 * Data locality: `homes` maps each slot to the node that has its data. A slot that has written data
 * starts only on that node, because an empty directory of the same name would be mistaken for the data. While
 * that node is down, the slot waits.
 */
import { causeText, joinCauses } from "../../../model/causes/cause.ts";
import { helpsField } from "../../../model/problems/advice.ts";
import { defined } from "../../../model/assert.ts";
import type { NodeId } from "../../../model/ids.ts";
import {
  awayDataAdvice,
  formatWaitingForData,
  silentWriterAdvice,
} from "../../../model/scheduling/unschedulable.ts";
import type { InstancePhase } from "../../../model/cohort/promise.ts";
import type { Refusal } from "../../../model/scheduling/offers.ts";
import type { ReplicaTemplate } from "../../../model/deployment/spec.ts";
import { keepsData, keepsOwnData, sharedVolumesOf } from "../../../model/deployment/template.ts";
import { nodeName, type KnownFleet } from "../fleet.ts";
import { isServing, type CohortState, type PromiseRecord } from "../state.ts";
import { joined, noReasons, type Reasons } from "./reasons.ts";
import type { LeaderStep } from "../leader/leader-step.ts";
import { isTiedToData, sharesBinds } from "../../../model/storage/replica-data.ts";

export type DataNodes = ReadonlyMap<number, NodeId>;

export interface BoundSlot {
  readonly replica: number;
  readonly node: NodeId;
}

type DataState = Pick<CohortState, "homes" | "copies" | "spec" | "unnamedData">;

/**
 * Splits the slots into those bound to one node and those that may run anywhere. With `onlyVolumes`, other data
 * binds no slot, as in the logs of all releases.
 */
export function slotsByDataNode(
  state: DataState,
  slots: readonly number[],
  { onlyVolumes = false }: { readonly onlyVolumes?: boolean } = {},
): { readonly bound: readonly BoundSlot[]; readonly free: readonly number[] } {
  const { homes: dataNodes, copies, spec } = state;
  if (dataNodes.size === 0) return { bound: [], free: slots };
  const hasData = onlyVolumes ? keepsData(spec.template) : isTiedToData(state);
  if (!hasData && copies.size === 0) return { bound: [], free: slots };
  // Replicas that share a volume or a folder run on the same node.
  const isShared = sharedVolumesOf(spec).length > 0 || (!onlyVolumes && sharesBinds(spec));
  const common = isShared ? [...dataNodes.values()][0] : undefined;
  const bound: BoundSlot[] = [];
  const free: number[] = [];
  for (const replica of slots) {
    const node = hasData || copies.has(replica) ? (dataNodes.get(replica) ?? common) : undefined;
    if (node === undefined) free.push(replica);
    else bound.push({ replica, node });
  }
  return { bound, free };
}

/** Returns the free slots to schedule now. Replicas that share a folder wait until the first one has chosen its node. */
export function slotsToPlace({ spec, promises }: CohortState, free: readonly number[]): readonly number[] {
  if (free.length === 0 || !sharesBinds(spec)) return free;
  return promises.values().some((one) => isServing(one) && !hasRun(one.phase)) ? [] : free.slice(0, 1);
}

/**
 * Returns whether the replica's main containers have started. In earlier phases only init containers have
 * run, and those can run again on another node.
 */
export function hasRun(phase: InstancePhase): boolean {
  return phase === "running" || phase === "backoff" || phase === "completed";
}

/**
 * Returns `homes` after a refusal that names the node with the replica's shared volume. The slot is bound to
 * that node, unless the slot already has volume data of its own.
 */
export function dataNodesAfter(
  dataNodes: DataNodes,
  {
    replica,
    refusal,
    template,
  }: { readonly replica: number; readonly refusal: Refusal; readonly template: ReplicaTemplate },
): DataNodes {
  const { home: dataNode } = refusal;
  // Trust a report of moved data only from the node that had the slot's data.
  const stays =
    refusal.hasMoved === true
      ? (dataNodes.get(replica) ?? refusal.node) !== refusal.node
      : dataNodes.has(replica) && keepsOwnData(template);
  return dataNode === undefined || stays ? dataNodes : new Map([...dataNodes, [replica, dataNode]]);
}

/** Derives `homes` from the promises, for a state written by a release that did not store `homes`. */
export function dataNodesBySlot(
  promises: Iterable<PromiseRecord>,
  templates: CohortState["templates"],
): Map<number, NodeId> {
  const dataNodes = new Map<number, NodeId>();
  for (const { replica, node, phase, templateHash } of promises) {
    const template = templates.get(templateHash);
    if (hasRun(phase) && template !== undefined && keepsData(template)) dataNodes.set(replica, node);
  }
  return dataNodes;
}

/**
 * Assigns the slots of a new deployment to nodes that still have data of an earlier deployment with the same
 * name. `places` is ordered newest first. Each slot goes to the node that last had the slot's data. Data
 * without a slot number goes to the next unassigned slot.
 */
export function dataNodesAmong(
  places: readonly { readonly node: NodeId; readonly replica?: number }[],
  replicas: number,
): DataNodes {
  const dataNodes = new Map<number, NodeId>();
  for (const { node, replica } of places)
    if (replica !== undefined && replica < replicas && !dataNodes.has(replica)) dataNodes.set(replica, node);
  const rest = places.filter(
    ({ node, replica }) => replica === undefined && ![...dataNodes.values()].includes(node),
  );
  for (let slot = 0; slot < replicas && rest.length > 0; slot++)
    if (!dataNodes.has(slot)) dataNodes.set(slot, defined(rest.shift(), "a node with data").node);
  return dataNodes;
}

/** Returns one reason for each node whose data is awaited. */
export function waitingReasons(waiting: readonly BoundSlot[], fleet: KnownFleet, name: string): Reasons {
  const nodes = [...Map.groupBy(waiting, ({ node }) => node)].toSorted(([a], [b]) => (a < b ? -1 : 1));
  return joined(
    ...nodes.map(([node, slots]) => {
      const where = nodeName(fleet, node);
      const obstacle = {
        kind: "data-away",
        nodeName: where,
        replicas: slots.map(({ replica }) => replica),
      } as const;
      const { next, helps } = awayDataAdvice(name, where);
      const line = joinCauses([formatWaitingForData(obstacle), next]);
      return {
        key: `data:${node}:${slots.length}`,
        lines: [line],
        ...helpsField(helps),
        obstacles: [obstacle],
      };
    }),
  );
}

/** Returns one reason for each silent node that may still run a single writer. */
export function writerReasons(waiting: readonly BoundSlot[], fleet: KnownFleet): Reasons {
  const nodes = [...Map.groupBy(waiting, ({ node }) => node)].toSorted(([a], [b]) => (a < b ? -1 : 1));
  return joined(
    ...nodes.map(([node, slots]) => {
      const replicas = slots.map(({ replica }) => replica);
      const obstacle = {
        kind: "data-away",
        nodeName: nodeName(fleet, node),
        replicas,
        isWriter: true,
      } as const;
      const { next, helps } = silentWriterAdvice(obstacle.nodeName);
      const lines = [joinCauses([formatWaitingForData(obstacle), next])];
      return { key: `writer:${node}:${slots.length}`, lines, ...helpsField(helps), obstacles: [obstacle] };
    }),
  );
}

/**
 * Returns a reason that names the dead nodes on which the deployment ran, because those nodes have the host
 * paths that the deployment mounts.
 */
export function awaited({ state, fleet, isLost }: LeaderStep): Reasons {
  const nodes = new Set<NodeId>();
  for (const { node, phase } of state.promises.values()) if (isLost(node) && hasRun(phase)) nodes.add(node);
  const names = [...nodes].map((node) => nodeName(fleet, node)).toSorted();
  if (names.length === 0) return noReasons;
  return {
    ...noReasons,
    key: `away:${names.join()}`,
    lines: [causeText("awaiting-nodes", { nodes: names.join(" or ") })],
  };
}
