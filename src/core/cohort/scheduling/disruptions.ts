/**
 * Decides when a replica that must leave its node may stop before its successor runs. The leader decides alone,
 * unless other deployments share the budget. Such stops, volume moves and evictions are first reserved in the log.
 */
import { budgetRefusal, type ReserveStop } from "../../../model/deployment/disruption.ts";
import { usesData } from "../../../model/deployment/template.ts";
import { parallelOf, readyWithinMsDefault } from "../../../model/deployment/update-policy.ts";
import type { PromiseId } from "../../../model/ids.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { Instant } from "../../machine.ts";
import { earlier, type Controller, type LeaderStep } from "../leader/leader-step.ts";
import type { Draft } from "../log/draft.ts";
import { isOwnSlot, isWantedSlot } from "../slots.ts";
import { isAvailable, isOccupying, isServing, type CohortState, type PromiseRecord } from "../state.ts";
import { staggerOf } from "./balance.ts";
import { crashLoopRestarts } from "../../../model/deployment/crash-loop.ts";

/** A reservation ends after this time, because its requester may have died. */
const reservationMs = 30_000;
const askAgainMs = 2_000;

/** Returns the reason for a refusal, if there is one. */
export function applyReserveStop(draft: Draft, { promises, stop }: ReserveStop): string | undefined {
  const { disruption, replicas } = draft.spec;
  const stopping = promises.flatMap((id) => draft.promises.get(id) ?? []);
  if (stop === "granted" && disruption !== undefined) {
    const staying = [...draft.promises.values()].filter(
      (one) => isServing(one) && isWantedSlot(draft, one.replica),
    );
    const refusal =
      disruption.with === undefined ? budgetRefusal(disruption, replicas, staying, stopping) : undefined;
    if (refusal !== undefined) return refusal;
    if (disruption.with && stopping.some((one) => one.stop === undefined))
      return "the reservation has expired";
  }
  for (const { stop: _stop, ...promise } of stopping)
    draft.promises.set(promise.id, { ...promise, ...omitUndefined({ stop }) });
  return undefined;
}

/** Returns whether a proposal may stop a replica that the state still shows as ready. */
export function isStopInFlight({ isInFlight }: LeaderStep): boolean {
  return (["release", "replaced", "secondary", "replace-replica", "reserve-stop"] as const).some(isInFlight);
}

/** Advances after the controllers that call `mayStop`. */
export class Disruptions implements Controller {
  #reservedAt: ReadonlyMap<PromiseId, Instant> = new Map();
  /** The replicas that had to wait in this pass, and the start of the wait. */
  #waiting: PromiseRecord[] = [];
  #waitingSince: Instant | undefined;
  #askAt: Instant = -Infinity;
  #deadline: Instant | undefined;

  deadline(): Instant | undefined {
    return this.#deadline;
  }

  /** After true, the caller proposes the stop in the same step, before it asks for another replica. */
  mayStop(step: LeaderStep, promise: PromiseRecord): boolean {
    const { state, fleet, now } = step;
    const { disruption, replicas, update = {}, template, ordinals } = state.spec;
    if (!isWantedSlot(state, promise.replica)) return ordinals !== "ordered";
    const isShutdown = fleet.alive.get(promise.node)?.shutdown !== undefined;
    if (disruption === undefined && (isShutdown || !isAvailable(promise))) return true;
    let isAllowed: boolean;
    if (disruption === undefined)
      isAllowed =
        recoveringSlots(state) < parallelOf(update, { replicas, keepsData: usesData(template) }) ||
        now >= this.#patienceEnd(step);
    // The machine stops the replica in any case, so waiting helps only while another replica recovers.
    else if (
      isShutdown &&
      recoveringSlots(state) === 0 &&
      (!disruption.with || now >= this.#patienceEnd(step))
    )
      isAllowed = true;
    else if (disruption.with !== undefined) isAllowed = promise.stop === "granted";
    else {
      const staying = [...state.promises.values()].filter(
        (one) => isServing(one) && isWantedSlot(state, one.replica) && fleet.alive.has(one.node),
      );
      isAllowed = budgetRefusal(disruption, replicas, staying, [promise]) === undefined;
    }
    isAllowed &&= !isStopInFlight(step);
    if (isAllowed) this.#waitingSince = undefined;
    else this.#waiting.push(promise);
    return isAllowed;
  }

  advance(step: LeaderStep): void {
    const { state, now } = step;
    const [next] = this.#waiting.splice(0).sort((a, b) => Number(a.ready) - Number(b.ready));
    this.#waitingSince = next && (this.#waitingSince ?? now);
    this.#deadline = next && now < this.#patienceEnd(step) ? this.#patienceEnd(step) : undefined;
    if (next !== undefined && state.spec.disruption?.with !== undefined) {
      if (now >= this.#askAt) {
        // The stagger separates two leaders whose reservations have cancelled each other.
        this.#askAt = now + askAgainMs * (1 + staggerOf(state.deployment) / 4);
        if (next.stop === undefined) step.emit({ kind: "reserve-stop", promise: next.id });
      }
      this.#deadline = earlier(this.#deadline, this.#askAt);
    }
    const reserved = state.promises
      .values()
      .filter(({ stop }) => stop !== undefined && state.status === "active");
    this.#reservedAt = new Map(reserved.map(({ id }) => [id, this.#reservedAt.get(id) ?? now]));
    for (const [id, at] of this.#reservedAt)
      if (now < at + reservationMs) this.#deadline = earlier(this.#deadline, at + reservationMs);
      else if (!step.isInFlight("reserve-stop"))
        step.propose({
          kind: "reserve-stop",
          promises: [id],
          requestId: `expire/${state.epoch}/${state.index}`,
        });
  }

  /** Returns the end of a wait that no budget enforces: that of a drain without a budget, or of a shutdown. */
  #patienceEnd({ state: { spec }, now }: LeaderStep): Instant {
    const waitMs =
      spec.disruption === undefined ? (spec.update?.readyWithinMs ?? readyWithinMsDefault) : reservationMs;
    return (this.#waitingSince ?? now) + waitMs;
  }
}

/** Counts the slots that are down but expected back. Crash loops and slots that were unschedulable before do not count. */
function recoveringSlots(state: CohortState): number {
  const held = [...state.promises.values()].filter(
    (one) => isOccupying(one) && isOwnSlot(state, one.replica),
  );
  const starting = held.filter(
    (one) =>
      !isServing(one) || (!isAvailable(one) && one.phase !== "completed" && one.restarts < crashLoopRestarts),
  );
  const tolerated = state.unplaced.key === "" ? 0 : state.emptyOtherwise;
  return (
    starting.length +
    Math.max(0, (state.startedSlots?.length ?? state.spec.replicas) - held.length - tolerated)
  );
}
