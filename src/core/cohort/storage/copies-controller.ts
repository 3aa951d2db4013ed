/** The leader's controller for replicated volumes. It runs one `SecondaryWatch` for each running primary. */
import { causeText } from "../../../model/causes/cause.ts";
import type { NodeId, PromiseId } from "../../../model/ids.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { OfferResponse } from "../../../model/scheduling/offers.ts";
import type { Instant } from "../../machine.ts";
import { hintsImproved, nodeName, type KnownFleet } from "../fleet.ts";
import { earlier, type Controller, type LeaderStep } from "../leader/leader-step.ts";
import type { PreparationResponse } from "../messages.ts";
import { Evictions } from "../scheduling/misplaced.ts";
import type { PlacementPolicy } from "../scheduling/placement-policy.ts";
import type { Scheduler } from "../scheduling/scheduler.ts";
import { SecondaryWatch, type WatchedSlot } from "./secondary-watch.ts";
import { groupMoveReason } from "../shared-volumes/volume-group.ts";
import type { Disruptions } from "../scheduling/disruptions.ts";

export class CopiesController implements Controller {
  readonly #policy: PlacementPolicy;
  readonly #scheduler: Scheduler;
  readonly #disruptions: Disruptions;
  readonly #evictions = new Evictions();
  #watches = new Map<string, SecondaryWatch>();
  /** By slot, the last swap. If the replica comes back to the same node, a drain does not stop it again at once. */
  readonly #swaps = new Map<
    number,
    { readonly from: NodeId; readonly promise: PromiseId; readonly at: Instant }
  >();
  #deadline: Instant | undefined;

  constructor(policy: PlacementPolicy, scheduler: Scheduler, disruptions: Disruptions) {
    this.#disruptions = disruptions;
    this.#policy = policy;
    this.#scheduler = scheduler;
  }

  deadline(): Instant | undefined {
    return this.#deadline;
  }

  handleOfferResponse(callId: number, node: NodeId, response: OfferResponse): void {
    for (const { search } of this.#watches.values()) search?.handleResponse(callId, node, response);
  }

  handlePrepareResponse(
    node: NodeId,
    replaces: PromiseId,
    hash: string,
    response: PreparationResponse,
  ): void {
    this.#watches.get(keyOf(replaces, node))?.handlePrepareResponse(hash, response);
  }

  fleetChanged(before: KnownFleet | undefined, after: KnownFleet): void {
    if (this.#watches.size === 0 || hintsImproved(before, after, false) !== "node") return;
    for (const { search } of this.#watches.values()) search?.retryNow();
  }

  advance(step: LeaderStep): void {
    this.#deadline = undefined;
    if (step.state.status !== "active" || step.state.spec.template.copies === undefined)
      return this.#watches.clear();
    if (step.isInFlight("secondary")) return;
    const before = this.#watches;
    this.#watches = new Map();
    const ports = { policy: this.#policy, nextCallId: () => this.#scheduler.nextCallId() };
    for (const slot of this.#slots(step)) {
      const { id, replica, node } = slot.holder;
      const { secondary } = slot.record;
      const watch = before.get(keyOf(id, secondary)) ?? new SecondaryWatch(ports);
      this.#watches.set(keyOf(id, secondary), watch);
      const next = watch.advance(step, slot);
      this.#deadline = earlier(this.#deadline, watch.deadline());
      if (next === undefined) continue;
      if (next.kind === "swap" && secondary !== undefined) {
        // Only a budget delays a move that a user has requested.
        const isPaced = slot.record.moveTo === undefined || step.state.spec.disruption !== undefined;
        if (isPaced && !this.#disruptions.mayStop(step, slot.holder)) continue;
        this.#swaps.set(replica, { from: node, promise: id, at: step.now });
        // The secondary has just agreed to run the replica, so its earlier refusals no longer count.
        this.#scheduler.awardAccepted(secondary);
      }
      step.propose({ kind: "secondary", replica, ...omitUndefined({ basis: secondary }), step: next });
    }
  }

  *#slots(step: LeaderStep): Iterable<WatchedSlot> {
    const { state, fleet, now, options } = step;
    const toGo = this.#evictions.check(step);
    this.#deadline = this.#evictions.deadline();
    for (const holder of state.promises.values()) {
      const record = state.copies.get(holder.replica);
      if (holder.stage !== "promised" || record?.primary !== holder.node || step.isLost(holder.node))
        continue;
      if (this.#swaps.get(holder.replica)?.from !== holder.node) this.#swaps.delete(holder.replica);
      const last = this.#swaps.get(holder.replica);
      const pausedUntil =
        last === undefined || last.promise === holder.id ? now : last.at + options.secondaryGraceMs;
      if (now < pausedUntil) this.#deadline = earlier(this.#deadline, pausedUntil);
      const staysPut =
        now < pausedUntil || holder.phase === "completed" || state.spec.template.restart === "never";
      const eviction = staysPut ? undefined : (toGo.get(holder.id) ?? groupMoveReason(step, record));
      const moveReason =
        record.moveTo === undefined
          ? eviction
          : causeText("primary-moves", { node: nodeName(fleet, record.moveTo) });
      yield { holder, record, moveReason };
    }
  }
}

function keyOf(promise: PromiseId, secondary: NodeId | undefined): string {
  return `${promise} ${secondary}`;
}
