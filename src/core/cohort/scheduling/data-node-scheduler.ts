/**
 * Awards a slot that has volume data on a node directly to that node. After a refusal, the node is polled
 * with requests for offers, which add nothing to the log. The node gets another award once its response
 * changes. A slot with two current copies goes to the other copy in the meantime.
 */
import { causeText } from "../../../model/causes/cause.ts";
import type { NodeId } from "../../../model/ids.ts";
import type { OfferResponse, Refusal } from "../../../model/scheduling/offers.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import type { Instant } from "../../machine.ts";
import type { CohortOptions } from "../options.ts";
import { earlier, type LeaderStep } from "../leader/leader-step.ts";
import { waitingReasons, type BoundSlot } from "./data-nodes.ts";
import { joined, refusedData, type Reasons } from "./reasons.ts";
import { pollMs } from "./slot-offers.ts";
import { dataNodesOf, outdatedReasons } from "../storage/copy-choice.ts";
import { backoffMs } from "../../../model/backoff.ts";
import { forgetUnknownNodes } from "../fleet.ts";

interface Refused {
  readonly refusal: Refusal;
  /** Number of consecutive refusals before this one. */
  readonly attempt: number;
  /**
   * Time of the next poll. After the poll is sent, the time at which the award is retried without a response.
   */
  readonly dueAt: Instant;
  readonly callId?: number;
  /** Something has changed since the refusal, so the refusal may be outdated. */
  readonly isDoubted?: true;
}

/** Requests an offer for `count` replicas from a node, and returns the request's ID. */
type Call = (node: NodeId, count: number) => number;

export class DataNodeScheduler {
  readonly #options: CohortOptions;
  readonly #refused = new Map<NodeId, Refused>();

  constructor(options: CohortOptions) {
    this.#options = options;
  }

  awardAccepted(node: NodeId): void {
    this.#refused.delete(node);
  }

  awardRefused(node: NodeId, refusal: Refusal, now: Instant): void {
    this.#backOff(node, refusal, now, this.#options.backoffMaxMs);
  }

  /** Only a refused award adds to the log, so a refused poll is repeated sooner. */
  #backOff(node: NodeId, refusal: Refusal, now: Instant, limitMs: number): void {
    const attempt = (this.#refused.get(node)?.attempt ?? -1) + 1;
    const dueAt = now + backoffMs(this.#options.backoffMinMs, limitMs, attempt);
    this.#refused.set(node, { refusal, attempt, dueAt });
  }

  handleResponse(callId: number, node: NodeId, response: OfferResponse, now: Instant): void {
    const before = this.#refused.get(node);
    if (before?.callId !== callId) return;
    if (response.kind === "refusal" && refusesAward(response.refusal, before.refusal))
      this.#backOff(node, response.refusal, now, pollMs);
    else this.#refused.set(node, { ...before, dueAt: now });
  }

  /** Marks all refusals as possibly outdated, so that their nodes are polled immediately. */
  reconsider(now: Instant): void {
    for (const [node, { refusal, attempt }] of this.#refused)
      this.#refused.set(node, { refusal, attempt, dueAt: now, isDoubted: true });
  }

  /**
   * Proposes awards, and returns the reasons why slots wait and the time of the next check. `uncleared` are
   * nodes that must first stop the replica of a broken promise.
   */
  advance(
    step: LeaderStep,
    bound: readonly BoundSlot[],
    { uncleared, call }: { readonly uncleared: ReadonlySet<NodeId>; readonly call: Call },
  ): { readonly reasons: Reasons; readonly againAt: Instant | undefined } {
    forgetUnknownNodes(this.#refused, step.fleet);
    const choices = bound.flatMap((slot) => dataNodesOf(step, slot));
    const willing = new Set<NodeId>();
    const reasons: Reasons[] = [];
    let againAt: Instant | undefined;
    const reachable = choices.filter(({ node }) => !step.isLost(node));
    // One copy's refusal is not reported while the slot's other copy has yet to be asked.
    const hopeful = new Set(
      reachable.filter(({ node }) => !this.#refused.has(node)).map(({ replica }) => replica),
    );
    for (const [node, slots] of Map.groupBy(reachable, (slot) => slot.node)) {
      const refused = this.#poll(step, node, () => call(node, slots.length));
      const replicas = slots.map(({ replica }) => replica).filter((replica) => !hopeful.has(replica));
      if (refused !== undefined && replicas.length > 0) {
        const reason = refusedData(step, { node, replicas, refusal: refused.refusal });
        reasons.push(refused.isDoubted === true ? { ...reason, obstacles: undefined } : reason);
      }
      if (refused !== undefined && refused.dueAt > step.now) againAt = earlier(againAt, refused.dueAt);
      else if (canRespond(step, node) && !uncleared.has(node)) willing.add(node);
    }
    // A node that has just failed waits for the poll of a copy whose refusal may be long out of date, and
    // for an old primary that has returned and is stopping its replica.
    const awaited = reachable.filter(({ node }) => {
      const refused = this.#refused.get(node);
      return uncleared.has(node) || (refused?.callId !== undefined && refused.dueAt > step.now);
    });
    const waits = ({ node, replica }: BoundSlot): boolean =>
      step.state.copies.get(replica)?.failedOn === node && awaited.some((other) => other.replica === replica);
    const open = choices.filter((slot) => willing.has(slot.node) && !waits(slot));
    const awarded = Map.groupBy(open, ({ replica }) => replica);
    const awards = [...awarded.values()].flatMap((nodes) => nodes.slice(0, 1));
    const { templateHash, spec } = step.state;
    if (awards.length > 0 && !step.isInFlight("award"))
      step.propose({ kind: "award", templateHash, awards, reason: causeText("has-data") });
    const away = choices.filter(({ node, replica }) => step.isLost(node) && !awarded.has(replica));
    reasons.push(...away.map((slot) => outdatedReasons(step, slot)));
    return { reasons: joined(waitingReasons(away, step.fleet, deploymentName(spec)), ...reasons), againAt };
  }

  #poll({ now }: LeaderStep, node: NodeId, call: () => number): Refused | undefined {
    const refused = this.#refused.get(node);
    if (refused === undefined || refused.dueAt > now || refused.callId !== undefined) return refused;
    const retry = { ...refused, callId: call(), dueAt: now + this.#options.callTimeoutMaxMs };
    this.#refused.set(node, retry);
    return retry;
  }
}

/**
 * Returns whether the node would refuse an award again. A node that makes no offer still accepts an award if
 * the only obstacle is a cordon, or if the node can preempt other replicas.
 */
function refusesAward(latest: Refusal, before: Refusal): boolean {
  const isSame = latest.reason === before.reason && latest.home === before.home;
  return isSame && latest.displaces === undefined && latest.isClosed !== true;
}

/** A job's try is lost if its award gets no response, so a node that is shutting down gets none. */
function canRespond({ state, fleet }: LeaderStep, id: NodeId): boolean {
  const node = fleet.alive.get(id);
  return node !== undefined && (state.job === undefined || node.shutdown === undefined);
}
