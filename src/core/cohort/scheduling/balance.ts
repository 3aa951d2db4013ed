/**
 * Rebalancing. When a node joins or returns, leaders move replicas to it from busier nodes. Each leader waits
 * for its own staggered delay and checks again before moving a replica. A leader thus sees the earlier moves
 * of other leaders, and makes no needless move. Every move reduces the imbalance, which prevents flapping.
 */
import { causeText, type Cause } from "../../../model/causes/cause.ts";
import type { NodeId, PromiseId } from "../../../model/ids.ts";
import {
  isEverywhere,
  specMisfit,
  mostPerNode,
  specPreference,
  isPacked,
} from "../../../model/scheduling/constraints.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import { canOverlap, stopsBeforeMoving, requestOf } from "../../../model/deployment/template.ts";
import type { Instant } from "../../machine.ts";
import type { Candidate } from "../messages.ts";
import { heldInZones } from "./misplaced.ts";
import { wantedSlots } from "../slots.ts";
import { isRunning, isServing, type CohortState, type PromiseRecord } from "../state.ts";
import type { LeaderStep } from "../leader/leader-step.ts";
import { lacksRuntime, neededRuntime } from "../../../model/runtimes/advertised.ts";
import { shortageOf } from "../../../model/scheduling/resources.ts";
import { withinHolderLimit } from "./fleet-search.ts";
import { forbidsMoves } from "../../../model/deployment/disruption.ts";
import { forgetUnknownNodes, outdatedNodeNames } from "../fleet.ts";
import { cdiDevicesOf } from "../../../model/container/cdi.ts";
import { isTiedToData } from "../../../model/storage/replica-data.ts";

export interface Move {
  readonly promise: PromiseId;
  readonly from: NodeId;
  readonly to: NodeId;
  readonly reason: Cause;
}

/**
 * A move is worthwhile if the source node has at least `surplusMin` more promises than the target, and the
 * difference is at least `surplusShare` of the source's promises.
 */
const surplusMin = 3;
const surplusShare = 0.2;

export class Balance {
  #unevenSince: Instant | undefined;
  #move: Move | undefined;
  /** Nodes that were the target of a move and did not accept the replica. */
  readonly #avoided = new Set<NodeId>();
  #deadline: Instant | undefined;

  deadline(): Instant | undefined {
    return this.#deadline;
  }

  /** Whether a move is pending, so that the leader needs updates on the nodes' promise counts. */
  get isWatching(): boolean {
    return this.#unevenSince !== undefined;
  }

  /** Returns the current move, from the decision to move until the old replica has gone. */
  check(step: LeaderStep): Move | undefined {
    const { state, fleet, now, options } = step;
    this.#deadline = undefined;
    if (this.#move !== undefined) {
      if (isUnderWay(state, this.#move)) return this.#move;
      const { promise, to } = this.#move;
      if (state.promises.get(promise)?.stage === "promised") this.#avoided.add(to);
      this.#move = undefined;
    }
    forgetUnknownNodes(this.#avoided, fleet);
    const open = withinHolderLimit(step, [...fleet.alive.values()], ({ id }) => id).filter(
      ({ id }) => !this.#avoided.has(id),
    );
    const move = isSteady(state) && !isPacked(state.spec.place) ? bestMove(step, open) : undefined;
    // The state does not show which replicas have data until all nodes support protocol 7.
    if (move === undefined || outdatedNodeNames(fleet, 7).length > 0) {
      this.#unevenSince = undefined;
      return undefined;
    }
    this.#unevenSince ??= now;
    const dueAt = this.#unevenSince + options.balanceMs * (1 + staggerOf(state.deployment));
    if (now < dueAt) {
      this.#deadline = dueAt;
      return undefined;
    }
    this.#unevenSince = undefined;
    this.#move = move;
    return move;
  }
}

/**
 * Returns whether the move is still in progress. A move ends when the deployment is no longer active, the old
 * replica no longer serves, or the replacement was awarded to a node other than `to`.
 */
function isUnderWay({ promises, replacements, status }: CohortState, { promise, to }: Move): boolean {
  const old = promises.get(promise);
  if (status !== "active" || old === undefined || !isServing(old)) return false;
  const successor = replacements.get(old.replica);
  const next = [...promises.values()].find((one) => one.replica === successor && isServing(one));
  return next === undefined || next.node === to;
}

/** Returns whether all replicas run as specified and a replica may overlap with its replacement. */
function isSteady(state: CohortState): boolean {
  const { status, spec, promises, replacements, templateHash, unplaced } = state;
  if (status !== "active" || replacements.size > 0 || unplaced.key !== "") return false;
  // A `runs` constraint in `place.on` is an affinity to another deployment. Such replicas are not rebalanced,
  // because the leader does not know where that deployment runs.
  const isBound = isEverywhere(spec.place) || (spec.place?.on ?? []).some((one) => one.startsWith("runs"));
  if (isBound || spec.guarantee === "exclusive" || !canOverlap(spec.template)) return false;
  if (isTiedToData(state) || spec.ordinals !== undefined || forbidsMoves(spec.disruption)) return false;
  if (spec.update?.strategy === "recreate") return false;
  if (stopsBeforeMoving(spec.template, spec.update?.order)) return false;
  // Moving a floating IP breaks every connection to it.
  if (spec.template.floatingIp !== undefined) return false;
  // A move skips the offers, and only a node itself knows the names of its devices.
  if (cdiDevicesOf(spec.template).length > 0) return false;
  const running = [...promises.values()].filter((one) => isRunning(one) && one.templateHash === templateHash);
  return running.length === promises.size && running.length === wantedSlots(state).length;
}

function bestMove({ state, fleet }: LeaderStep, open: readonly Candidate[]): Move | undefined {
  const { spec, promises } = state;
  const needs = requestOf(spec.template);
  const zones = heldInZones(state, fleet);
  const held = (id: NodeId): number => [...promises.values()].filter(({ node }) => node === id).length;
  const most = mostPerNode(spec.place, deploymentName(spec));
  const targets = open.filter(
    (node) =>
      node.isLeaving !== true &&
      node.isClosed !== true &&
      specMisfit(spec, node) === undefined &&
      !lacksRuntime(node, neededRuntime(spec.template)) &&
      held(node.id) < most &&
      node.isUnreliable !== true &&
      shortageOf(node.free, needs) === undefined,
  );
  let best: { readonly move: Move; readonly gain: number } | undefined;
  for (const promise of highestOfEachNode(promises.values())) {
    const from = fleet.alive.get(promise.node);
    if (from?.promises === undefined) continue;
    for (const to of targets) {
      if (to.id === from.id || to.promises === undefined) continue;
      const spread = held(from.id) - held(to.id);
      const isWorseSpread = to.zone !== from.zone && (zones.get(from.zone) ?? 0) <= (zones.get(to.zone) ?? 0);
      const isWorse = specPreference(spec, to) < specPreference(spec, from);
      if (spread < 1 || isWorseSpread || isWorse) continue;
      const surplus = from.promises - to.promises;
      const isSurplus = surplus >= Math.max(surplusMin, from.promises * surplusShare);
      // Without a surplus on the source, move only to spread this deployment's replicas, and only to a node
      // that is no busier than the source.
      if (!isSurplus && (spread < 2 || surplus < 0)) continue;
      const gain = spread * 1_000 + surplus;
      if (best !== undefined && best.gain >= gain) continue;
      best = {
        gain,
        move: {
          promise: promise.id,
          from: from.id,
          to: to.id,
          reason: causeText("rebalanced", { node: to.name }),
        },
      };
    }
  }
  return best?.move;
}

function highestOfEachNode(promises: Iterable<PromiseRecord>): Iterable<PromiseRecord> {
  const highest = new Map<NodeId, PromiseRecord>();
  for (const promise of promises)
    if ((highest.get(promise.node)?.replica ?? -1) < promise.replica) highest.set(promise.node, promise);
  return highest.values();
}

/** Returns a stable number from 0 to 4 for the deployment, which is used to stagger delays. */
export function staggerOf(deployment: string): number {
  return (Number.parseInt(deployment.slice(0, 6), 16) / 0xff_ff_ff) * 4;
}
