/**
 * The leader's decisions for one running primary and its secondary: when the secondary is replaced, and when
 * the two swap roles. A watch lasts as long as the primary's promise and the choice of the secondary.
 */
import { asCause, causeText, type Cause } from "../../../model/causes/cause.ts";
import type { NodeId } from "../../../model/ids.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { specMisfit, withOverlay } from "../../../model/scheduling/constraints.ts";
import type { Refusal } from "../../../model/scheduling/offers.ts";
import type { SlotCopies } from "../../../model/storage/replication.ts";
import type { Instant } from "../../machine.ts";
import { nodeName } from "../fleet.ts";
import { earlier, type LeaderStep } from "../leader/leader-step.ts";
import type { PreparationResponse } from "../messages.ts";
import { withFailoverVersion } from "../scheduling/filling.ts";
import { prepareEffect } from "../scheduling/preparation.ts";
import type { PromiseRecord } from "../state.ts";
import type { SecondaryStep } from "./apply-roles.ts";
import { hasLossyLink, hasUndecidedCopies } from "./records.ts";
import { detailLengthMax, SecondarySearch, type SearchPorts } from "./secondary-search.ts";
import { maintenanceGraceMs } from "../../../model/fleet/maintenance.ts";
import { canGroupSwap, groupSecondary } from "../shared-volumes/volume-group.ts";
import { userNeedsOf } from "../shared-volumes/volume-nodes.ts";

export interface WatchedSlot {
  readonly holder: PromiseRecord;
  readonly record: SlotCopies;
  /** Why the replica should move to its secondary, if it should. */
  readonly moveReason: Cause | undefined;
}

export class SecondaryWatch {
  readonly #ports: SearchPorts;
  search: SecondarySearch | undefined;
  #troubledSince: Instant | undefined;
  #wasLost = false;
  /** Identifies the latest `prepare` request. A swap needs a response from after it became possible. */
  #question = "";
  #templateHash = "";
  #askedAt: Instant = -Infinity;
  #response: PreparationResponse | undefined;
  #deadline: Instant | undefined;

  constructor(ports: SearchPorts) {
    this.#ports = ports;
  }

  deadline(): Instant | undefined {
    return this.#deadline;
  }

  handlePrepareResponse(templateHash: string, response: PreparationResponse): void {
    if (templateHash === this.#templateHash) this.#response = response;
  }

  /** Returns the next step to log, if any. */
  advance(step: LeaderStep, slot: WatchedSlot): SecondaryStep | undefined {
    const { holder, record, moveReason } = slot;
    const { secondary, current, moveTo } = record;
    this.#deadline = undefined;
    const maySwap =
      moveReason !== undefined &&
      record.isPending !== true &&
      current.some((node) => node === secondary) &&
      canGroupSwap(step, record);
    this.#prepare(step, slot, maySwap);
    const refusal = this.#refusal(record);
    const isReplaced = secondary === undefined || this.#isReplacementDue(step, slot, secondary);
    if (moveTo !== undefined && (isReplaced || step.isLost(moveTo)))
      return {
        kind: "stay",
        reason: causeText("named", {
          name: nodeName(step.fleet, moveTo),
          cause: asCause(refusal ?? record.problem ?? causeText("target-unavailable")),
        }),
      };
    const target = step.fleet.alive.get(secondary ?? "");
    const isReady = this.#response?.kind === "ready" && target !== undefined && target.isLeaving !== true;
    if (maySwap && isReady && !isReplaced) return { kind: "swap", reason: moveReason };
    const wanted = isReplaced ? undefined : groupSecondary(step, record);
    const needsOther = isReplaced || (wanted ?? secondary) !== secondary;
    const isHeld = needsOther && hasUndecidedCopies(record);
    this.search = needsOther && !isHeld ? (this.search ?? new SecondarySearch(this.#ports)) : undefined;
    const node = this.search?.advance(step, holder.replica, record, wanted);
    this.#deadline = earlier(this.#deadline, this.search?.deadline());
    if (node !== undefined) return { kind: "choose", node };
    const placementProblem = isHeld
      ? "the second copy stays until you choose one of the two copies that differ"
      : this.search && (this.search.problem ?? record.placementProblem);
    if (placementProblem === record.placementProblem && refusal === record.refusal) return undefined;
    return { kind: "explain", ...omitUndefined({ placementProblem, refusal }) };
  }

  /** Makes the secondary pull the images, and checks regularly that it could still run the replica. */
  #prepare(step: LeaderStep, { holder, record, moveReason }: WatchedSlot, maySwap: boolean): void {
    const { fleet, now, options } = step;
    const node = fleet.alive.get(record.secondary ?? "");
    if (node === undefined) return;
    // A swap starts the desired version, even while the update is blocked.
    const state = moveReason === undefined ? withFailoverVersion(step.state, holder) : step.state;
    this.#templateHash = state.templateHash;
    // A former primary refuses while its old replica still has the ports or the capacity.
    const hasOldReplica = step.state.promises
      .values()
      .some((promise) => promise.node === node.id && promise.replica === holder.replica);
    const question = [state.specVersion, state.templateHash, node.life, maySwap, hasOldReplica].join();
    if (question !== this.#question)
      [this.#question, this.#response, this.#askedAt] = [question, undefined, -Infinity];
    const { kind = "pulling" } = this.#response ?? {};
    const pauseMs = kind === "pulling" ? options.resendMs : options.secondaryCheckMs;
    if (now >= this.#askedAt + pauseMs) {
      this.#askedAt = now;
      // The users of a volume that is mounted there already run there, and take up room.
      const isJoining = step.volumes.values().some(({ primary }) => primary === node.id);
      const userNeeds = isJoining ? undefined : userNeedsOf(state.spec);
      step.emit({ ...prepareEffect(state, node.id, holder), ...omitUndefined({ userNeeds }) });
    }
    this.#deadline = this.#askedAt + pauseMs;
  }

  /** Keeps the logged text of a refusal, because the amounts in it change all the time. */
  #refusal({ refusal }: SlotCopies): string | undefined {
    const response = this.#response;
    if (response === undefined || response.kind === "pulling") return refusal;
    if (response.kind === "ready" || (response.kind === "refusal" && acceptsAward(response.refusal)))
      return undefined;
    return (
      refusal ?? (response.kind === "fault" ? response : response.refusal).detail.slice(0, detailLengthMax)
    );
  }

  #isReplacementDue(step: LeaderStep, slot: WatchedSlot, secondary: NodeId): boolean {
    const graceMs = this.#graceMs(step, slot, secondary);
    // A node that returns gets the whole time for its resync.
    if (this.#wasLost && !step.isLost(secondary)) this.#troubledSince = undefined;
    this.#wasLost = step.isLost(secondary);
    if (graceMs === undefined) {
      this.#troubledSince = undefined;
      return false;
    }
    const dueAt = (this.#troubledSince ??= step.now) + graceMs;
    if (step.now < dueAt) this.#deadline = earlier(this.#deadline, dueAt);
    return step.now >= dueAt;
  }

  /** Returns how long the secondary's present trouble is tolerated, or undefined if it has none. */
  #graceMs(
    { state, fleet, options, isLost }: LeaderStep,
    { holder, record, moveReason }: WatchedSlot,
    secondary: NodeId,
  ): number | undefined {
    const attributes = fleet.alive.get(secondary);
    const { hasLeft, isForgotten, keepsCopies } = fleet.dead.get(secondary) ?? {};
    const isDrained = attributes?.isLeaving === true && attributes.keepsCopies !== true;
    if (isDrained || hasLeft === true || isForgotten === true) return 0;
    // Replication uses the connections between agents, and so needs no overlay.
    if (attributes !== undefined && specMisfit(state.spec, withOverlay(attributes)) !== undefined)
      return options.unfitGraceMs;
    const kind = this.#response?.kind;
    // A shutdown does not wait for a new copy, so it is no reason to give up this one.
    const needsTarget =
      record.moveTo !== undefined ||
      (moveReason !== undefined && fleet.alive.get(holder.node)?.shutdown === undefined);
    if (needsTarget && (kind === "refusal" || attributes?.isClosed === true || isLost(secondary))) return 0;
    // No other node could pull a faulty image either, so that only ends a move.
    if (record.moveTo !== undefined && kind === "fault") return 0;
    if (keepsCopies === true) return maintenanceGraceMs;
    // The search for a better node must not hold up a swap.
    if (hasLossyLink(record) && moveReason === undefined && !isLost(secondary))
      return options.packetLossGraceMs;
    const refuses = this.#response?.kind === "refusal" && lacksRoom(this.#response.refusal);
    const isFailing = record.problem !== undefined && !record.current.includes(secondary);
    return isLost(secondary) || isFailing || refuses ? options.secondaryGraceMs : undefined;
  }
}

/** A node accepts the replica of its own data even if it has to preempt other replicas. */
function acceptsAward({ displaces }: Refusal): boolean {
  return displaces !== undefined;
}

/** Excludes `policy`, which includes a registry that is down. That is no reason to give up a current copy. */
function lacksRoom(refusal: Refusal): boolean {
  return refusal.reason !== "policy" && !acceptsAward(refusal);
}
