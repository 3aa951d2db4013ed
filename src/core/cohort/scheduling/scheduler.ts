/**
 * The leader's scheduler for empty slots. A slot with volume data on a node goes to that node
 * (`data-node-scheduler.ts`). For all other slots together, the scheduler requests offers, in one round at a
 * time.
 *
 * A round's unused offers briefly serve as fallbacks. A node that refuses an award gets a backoff. A
 * scheduling failure is logged once and retried.
 */
import { causeText, type Cause } from "../../../model/causes/cause.ts";
import { helpsField, type Advice } from "../../../model/problems/advice.ts";
import { defined } from "../../../model/assert.ts";
import type { NodeId } from "../../../model/ids.ts";
import {
  type OfferResponse,
  type Offer,
  type PlacementRequest,
  type Refusal,
} from "../../../model/scheduling/offers.ts";
import type { Instant } from "../../machine.ts";
import { OfferRound } from "./offer-round.ts";
import { DataNodeScheduler } from "./data-node-scheduler.ts";
import { awaited, slotsByDataNode, slotsToPlace, type BoundSlot } from "./data-nodes.ts";
import { areLogged, joined, noPlace, noReasons, type Reasons } from "./reasons.ts";
import {
  forgetUnknownNodes,
  hintsImproved,
  supportsProtocol,
  nodeName,
  type KnownFleet,
  isCordonTolerated,
} from "../fleet.ts";
import type { Candidate } from "../messages.ts";
import { awaitsOwnSlot } from "./everywhere.ts";
import { heldInZones, unreachableHolders } from "./misplaced.ts";
import type { CohortOptions } from "../options.ts";
import type { PlacementPolicy } from "./placement-policy.ts";
import { isOccupying, isServing, type CohortState, type PromiseRecord } from "../state.ts";
import { isNearOthers, isPacked, specMisfit } from "../../../model/scheduling/constraints.ts";
import { protocolOfReplica } from "../../../model/fleet/protocol.ts";
import { earlier, type LeaderStep } from "../leader/leader-step.ts";
import { callNeedsOf } from "../../../model/deployment/template.ts";
import { snapshotMountsOf } from "../../../model/storage/snapshot-mount.ts";
import { isGuest } from "../../../model/storage/guest.ts";
import { matchSlots, pauseLimitMs, withFirst, withSlots, countOf, leftOf } from "./slot-offers.ts";
import { isPackedSuccessor, packedNodes } from "./packing.ts";
import { failoverField, likelyStandbys } from "../standby/standby-nodes.ts";
import { isViewTooSmall, mayTakeTime, withinHolderLimit } from "./fleet-search.ts";
import { backoffMs } from "../../../model/backoff.ts";
import { withClosedNodes } from "./closed-nodes.ts";
import {
  userNeedsOf,
  followedPrimary,
  isFollowedUnknown,
  lacksOnlyVolume,
} from "../shared-volumes/volume-nodes.ts";

interface Spare {
  readonly callId: number;
  readonly templateHash: string;
  readonly offers: readonly Offer[];
  readonly until: Instant;
}

interface Backoff {
  readonly until: Instant;
  readonly attempt: number;
  readonly refusal: Refusal;
}

export class Scheduler {
  readonly #policy: PlacementPolicy;
  readonly #options: CohortOptions;
  readonly #dataNodes: DataNodeScheduler;
  #nextCallId = 1;
  #round: OfferRound | undefined;
  #spare: Spare | undefined;
  readonly #backoffs = new Map<NodeId, Backoff>();
  /** Set while a slot cannot be scheduled: the time of the next round, and the number of failed rounds. */
  #retry: { at: Instant; readonly attempt: number } | undefined;
  #lastClosedAt: Instant | undefined;
  #volumeDueAt: Instant | undefined;
  /** By slot, the node that is prepared to run the next replica once the old one has stopped. */
  readonly #expected = new Map<number, NodeId>();
  /** By slot, the node that is to preempt replicas of lower priority. */
  readonly #preempting = new Map<number, NodeId>();
  /** The reasons why the last round failed. */
  #refused: Reasons | undefined;
  #awaitsVolume = false;
  /** The search is for a node that serves a floating IP better than the current node, which can keep it. */
  #mustServe = false;
  #deadline: Instant | undefined;

  constructor(policy: PlacementPolicy, options: CohortOptions) {
    this.#policy = policy;
    this.#options = options;
    this.#dataNodes = new DataNodeScheduler(options);
  }

  handleResponse(callId: number, node: NodeId, response: OfferResponse, now: Instant): void {
    this.#dataNodes.handleResponse(callId, node, response, now);
    if (this.#round?.id === callId) this.#round.handleResponse(node, response);
    const spare = this.#spare;
    if (spare?.callId !== callId || response.kind === "refusal") return;
    if (spare.offers.some((offer) => offer.node === node)) return;
    this.#spare = { ...spare, offers: [...spare.offers, response.offer] };
  }

  /** Returns an ID for a request for offers that is unique for this leader. */
  nextCallId(): number {
    return this.#nextCallId++;
  }

  /** Clears the backoff of a node that accepted its award. */
  awardAccepted(node: NodeId): void {
    this.#backoffs.delete(node);
    this.#dataNodes.awardAccepted(node);
  }

  awardRefused(node: NodeId, refusal: Refusal, now: Instant): void {
    this.#dataNodes.awardRefused(node, refusal, now);
    const attempt = (this.#backoffs.get(node)?.attempt ?? -1) + 1;
    this.#backoffs.set(node, {
      until: now + this.#pauseMs(attempt),
      attempt,
      refusal,
    });
  }

  /** Retries immediately, because a released replica or a new request may have made scheduling possible. */
  retryNow(now: Instant): void {
    if (this.#retry !== undefined) this.#retry.at = now;
  }

  /** Discards the responses so far, because a volume has changed machines or the request has changed. */
  restart(now: Instant): void {
    this.#round = this.#spare = undefined;
    this.#retry &&= { at: now, attempt: -1 };
  }

  /** Retries after a user request, because the user may have fixed the problem. */
  reconsider(now: Instant): void {
    this.retryNow(now);
    this.#dataNodes.reconsider(now);
    if (this.#refused !== undefined) this.#refused = { ...this.#refused, obstacles: undefined };
  }

  fleetChanged(before: KnownFleet | undefined, { state, fleet: after, now }: LeaderStep): void {
    if (this.#retry === undefined && state.unplaced.key === "") return;
    const improved = hintsImproved(before, after, isNearOthers(state.spec.place));
    if (improved === "node") this.#dataNodes.reconsider(now);
    if (this.#retry === undefined) return;
    if (improved === "node") this.#retry.at = now;
    if (improved === "free") {
      const soonest = (this.#lastClosedAt ?? now) + this.#options.hintPauseMs;
      this.#retry.at = Math.min(this.#retry.at, Math.max(now, soonest));
    }
  }

  /** Whether any slot is still unscheduled. */
  get isSearching(): boolean {
    return this.#round !== undefined || this.#retry !== undefined;
  }

  /** Whether the last round found too few placements. */
  get hasFailed(): boolean {
    return this.#refused !== undefined;
  }

  /** Returns whether the last round has failed, and nothing has happened since that calls for another. */
  isBackingOff(now: Instant): boolean {
    return this.hasFailed && this.#round === undefined && now < (this.#retry?.at ?? now);
  }

  /** Whether the last round failed only because no node was ready with the replica's shared replicated volume. */
  get awaitsVolume(): boolean {
    return this.hasFailed && this.#awaitsVolume;
  }

  deadline(): Instant | undefined {
    return this.#deadline;
  }

  /**
   * Reserves a slot that is about to become free for `node`, which is prepared to run the slot's next
   * replica.
   */
  expect(replica: number, node: NodeId): void {
    this.#expected.set(replica, node);
  }

  isExpected(replica: number): boolean {
    return this.#expected.has(replica);
  }

  /**
   * Returns whether the award may preempt replicas of lower priority, because no other node has the capacity
   * or the data.
   */
  makesRoom({ homes: dataNodes, copies }: CohortState, { replica, node }: PromiseRecord): boolean {
    return this.#preempting.get(replica) === node || dataNodes.get(replica) === node || copies.has(replica);
  }

  /** Advances the scheduling of the missing slots by one step. */
  advance(step: LeaderStep, missing: readonly number[], update: Reasons = noReasons): void {
    forgetUnknownNodes(this.#backoffs, step.fleet);
    const { bound, free: unbound } = slotsByDataNode(step.state, missing);
    const free = slotsToPlace(step.state, unbound);
    this.#awardExpected(step, free);
    const dataNode = this.#dataNodes.advance(step, bound, {
      uncleared: nodesToClear(step.state),
      call: (to, count) => {
        const callId = this.#nextCallId++;
        step.emit({ kind: "call", callId, to, request: { ...requestFor(step.state, count), hasData: true } });
        return callId;
      },
    });
    if (free.length === 0) this.#rest();
    else if (!step.isInFlight("award")) this.#search(step, free);
    this.#logReasons(step, missing, joined(dataNode.reasons, update));
    // No deadline is needed while an award is in flight, because its commit or drop triggers the next step.
    this.#deadline = step.isInFlight("award")
      ? undefined
      : earlier(
          dataNode.againAt,
          this.#round?.closesAt ?? (step.search.isPending ? undefined : this.#retry?.at),
        );
  }

  /**
   * Awards slots to the nodes that are prepared for them. If such a node has become unavailable, its slot is
   * scheduled normally.
   */
  #awardExpected(step: LeaderStep, free: readonly number[]): void {
    if (step.isInFlight("award")) return;
    const awards: BoundSlot[] = [];
    for (const replica of free) {
      const node = isPackedSuccessor(step.state, replica) ? undefined : this.#expected.get(replica);
      if (node !== undefined && step.fleet.alive.has(node) && !this.#isBackedOff(node, step))
        awards.push({ replica, node });
      this.#expected.delete(replica);
    }
    const { templateHash } = step.state;
    if (awards.length > 0)
      step.propose({ kind: "award", templateHash, awards, reason: causeText("replacement") });
  }

  /** Logs once why slots cannot be scheduled, and once when all are scheduled. */
  #logReasons(step: LeaderStep, missing: readonly number[], waiting: Reasons): void {
    const { key, lines, obstacles, helps } = joined(waiting, this.#refused ?? noReasons);
    const { key: before, obstacles: logged } = step.state.unplaced;
    if (key !== "" && !step.isInFlight("unplaceable")) {
      const hasObstacles = obstacles !== undefined;
      if (key !== before || (hasObstacles && !areLogged(obstacles, logged)))
        step.propose({
          kind: "unplaceable",
          key,
          reasons: lines,
          ...(hasObstacles ? { obstacles, ...helpsField(helps) } : {}),
        });
    }
    if (key === "" && missing.length === 0 && before !== "" && !step.isInFlight("placeable"))
      step.propose({ kind: "placeable" });
  }

  #search(step: LeaderStep, missing: readonly number[]): void {
    const mustServe =
      unreachableHolders(step.state).length > 0 && missing.every((slot) => isStillServed(step, slot));
    if (mustServe !== this.#mustServe) this.restart(step.now);
    this.#mustServe = mustServe;
    if (this.#round !== undefined && this.#round.templateHash !== step.state.templateHash)
      this.#round = undefined;
    if (this.#round === undefined && !this.#awardFromSpare(step, missing)) this.#open(step, missing);
    this.#follow(step, missing);
  }

  #rest(): void {
    this.#round = undefined;
    this.#retry = undefined;
    this.#refused = undefined;
  }

  #open(step: LeaderStep, missing: readonly number[]): void {
    if (this.#retry !== undefined && (step.now < this.#retry.at || step.search.isPending)) return;
    // If no node fits a shared volume's users, the volume still starts, and their status gives the reason.
    const userNeeds = this.hasFailed ? undefined : userNeedsOf(step.state.spec);
    const request = {
      ...withSlots(requestFor(step.state, missing.length), missing),
      ...failoverField(step, missing),
      ...userNeeds,
      ...(this.#mustServe && { mustServe: true as const }),
    };
    const candidates = this.#candidates(step);
    // The volume that a new volume follows is probably being created too.
    this.#volumeDueAt ??= step.now + this.#options.callTimeoutMaxMs;
    if (step.now < this.#volumeDueAt && isFollowedUnknown(step)) {
      this.#retry = { at: this.#volumeDueAt, attempt: -1 };
      return;
    }
    if (isViewTooSmall(step, candidates, missing) && step.search.widen(step, request)) return;
    const known = [...packedNodes(step.state), ...(request.failoverImages ? likelyStandbys(step) : [])];
    const { first, rest } = withFirst(this.#policy.sample(candidates, request), known);
    const call = { id: this.nextCallId(), request, templateHash: step.state.templateHash, first, rest };
    this.#round = new OfferRound(call, step.now + this.#timeoutMs());
    this.#requestOffers(step, this.#round, first);
  }

  #requestOffers(step: LeaderStep, round: OfferRound, nodes: readonly NodeId[]): void {
    for (const to of nodes) step.emit({ kind: "call", callId: round.id, to, request: round.request });
  }

  #follow(step: LeaderStep, missing: readonly number[]): void {
    const round = this.#round;
    if (round === undefined) return;
    // The nodes from a search have no connection yet, and would lose against the faster neighbours.
    if (mayTakeTime(step, missing) && !round.isComplete && step.now < round.closesAt) return;
    const verdict = round.verdict(step.now);
    if (verdict === "widen") this.#requestOffers(step, round, round.widen(step.now + this.#timeoutMs()));
    if (verdict !== "close") return;
    this.#round = undefined;
    this.#lastClosedAt = step.now;
    const taken = this.#award(step, missing, {
      callId: round.id,
      templateHash: round.templateHash,
      offers: round.offers,
      until: step.now + this.#options.offerFreshMs,
      reason: causeText("best-offer", { offers: round.offers.length, nodes: round.queriedCount }),
    });
    const left = missing.slice(countOf(taken));
    // Neither preempt nor report a failure while a node outside a partial view may have capacity.
    if (left.length > 0 && step.search.widen(step, round.request, round.refusals()))
      this.#retry = { at: step.now, attempt: this.#retry?.attempt ?? -1 };
    else if (left.length === 0 || this.#displace(step, left, round)) this.#retry = undefined;
    else this.#recordFailure(step, round);
  }

  /**
   * Tries preemption when all nodes have responded and none has capacity. Any remaining slots go into another
   * round.
   */
  #displace(step: LeaderStep, missing: readonly number[], round: OfferRound): boolean {
    if (step.search.coverage === 0) return false;
    const refusals = awardable(step, round.refusals());
    if ((this.#retry?.attempt ?? -1) < 0 && refusals.some(({ reason }) => reason === "unreachable"))
      return false;
    // Nodes in backoff were not queried, and may have capacity by now.
    const isUnqueried = ([node, { until, refusal }]: readonly [NodeId, Backoff]): boolean =>
      until > step.now && refusal.free !== undefined && step.fleet.alive.has(node);
    if ([...this.#backoffs].some(isUnqueried)) return false;
    const slots = missing.filter((slot) => !isStillServed(step, slot));
    const nodes =
      slots.length === 0 ? [] : this.#policy.displace(refusals, requestFor(step.state, slots.length));
    if (nodes.length === 0) return false;
    const awards = nodes.map((node, position) => ({
      replica: defined(slots[position], "a missing slot for each node"),
      node,
    }));
    for (const { replica, node } of awards) this.#preempting.set(replica, node);
    const { templateHash } = round;
    step.propose({ kind: "award", templateHash, awards, reason: causeText("preempts") });
    return true;
  }

  #recordFailure(step: LeaderStep, round: OfferRound): void {
    const attempt = (this.#retry?.attempt ?? -1) + 1;
    let refusals = [...round.refusals()];
    const isSilence = attempt === 0 && refusals.some(({ reason }) => reason === "unreachable");
    const pauseMs = isSilence ? this.#options.silenceRetryMs : this.#pauseMs(attempt);
    const limitMs = pauseLimitMs(round.request, followedPrimary(step) !== undefined);
    this.#retry = { at: step.now + Math.min(pauseMs, limitMs), attempt };
    if (isSilence) return;
    for (const [node, backoff] of this.#backoffs) {
      if (backoff.until <= step.now) continue;
      this.#retry.at = Math.min(this.#retry.at, backoff.until);
      if (step.fleet.alive.has(node)) refusals.push(backoff.refusal);
    }
    for (const node of nodesToClear(step.state))
      if (step.fleet.alive.has(node))
        refusals.push({
          node,
          reason: "busy",
          detail: causeText("stale-replicas"),
        });
    for (const node of step.fleet.alive.values())
      if (!supportsProtocol(node, protocolOfReplica(step.state.spec)))
        refusals.push({
          node: node.id,
          reason: "policy",
          detail: causeText("older-release"),
        });
    refusals = withClosedNodes(refusals, step.fleet);
    const offers = withinHolderLimit(step, round.offers, ({ node }) => node);
    const detail = causeText("node-limit", { count: step.options.holdersMax });
    for (const offer of round.offers)
      if (!offers.includes(offer)) refusals.push({ node: offer.node, reason: "policy", detail });
    const explained = this.#policy.explain(refusals, offers, round.request);
    const helps = refusals
      .filter(({ isClosed }) => isClosed)
      .map(({ node }): Advice => ({ kind: "uncordon", nodeName: nodeName(step.fleet, node) }));
    // A guest follows the volume's owner, so it does not wait for a lost node.
    const lacksPath = !isGuest(step.state.spec.template) && refusals.some(({ reason }) => reason === "path");
    this.#awaitsVolume = lacksOnlyVolume(step, refusals);
    this.#refused = noPlace(
      step,
      joined(lacksPath ? awaited(step) : noReasons, { ...noReasons, ...explained, helps }),
      explained.refusals,
    );
  }

  #awardFromSpare(step: LeaderStep, missing: readonly number[]): boolean {
    const spare = this.#spare;
    this.#spare = undefined;
    if (spare === undefined || step.now > spare.until || spare.templateHash !== step.state.templateHash)
      return false;
    if (isViewTooSmall(step, this.#candidates(step), missing)) return false;
    const offers = spare.offers.filter(
      (offer) => step.fleet.alive.has(offer.node) && !this.#isBackedOff(offer.node, step),
    );
    const taken = this.#award(step, missing, {
      ...spare,
      offers,
      reason: causeText("next-offer"),
    });
    return taken.size > 0;
  }

  /** Proposes awards for the best offers, and returns the number of replicas that each node got. */
  #award(
    step: LeaderStep,
    missing: readonly number[],
    from: Spare & { readonly reason: Cause },
  ): ReadonlyMap<NodeId, number> {
    const held = heldByNode(step.state);
    // Add the logged awards that had not reached the node's promise table when it made its offer.
    const offers = awardable(step, from.offers).map((offer) => {
      const more = Math.max(0, (held.get(offer.node) ?? 0) - offer.held);
      return {
        ...offer,
        held: offer.held + more,
        promises: offer.promises + more,
      };
    });
    const [failover, zones] = [failoverField(step, missing), heldInZones(step.state, step.fleet)];
    const awards = matchSlots(missing, offers, (some, count) =>
      this.#policy.assign(some, { ...requestFor(step.state, count), ...failover }, zones),
    );
    const taken = new Map<NodeId, number>();
    for (const { node } of awards) taken.set(node, (taken.get(node) ?? 0) + 1);
    if (awards.length > 0) {
      for (const { replica } of awards) this.#preempting.delete(replica);
      const { templateHash, reason } = from;
      step.propose({ kind: "award", templateHash, awards, reason });
      // The unused offers come from emptier nodes, although the chosen node may have more capacity than it offered.
      if (!isPacked(step.state.spec.place)) this.#spare = { ...from, offers: leftOf(from.offers, taken) };
    }
    return taken;
  }

  /**
   * Returns the live nodes that are not leaving or cordoned, support the template, are not in backoff, and
   * have no broken promise of this deployment left to stop.
   */
  #candidates(step: LeaderStep): readonly Candidate[] {
    const primary = followedPrimary(step);
    const tainted = nodesToClear(step.state);
    const { template, place } = step.state.spec;
    const protocol = protocolOfReplica(step.state.spec);
    return [...step.fleet.alive.values()].filter(
      (node) =>
        (primary === undefined
          ? node.isLeaving !== true || isCordonTolerated(node, place)
          : node.id === primary) &&
        (node.isClosed !== true ||
          isCordonTolerated(node, place) ||
          isGuest(template) ||
          snapshotMountsOf(template).length > 0) &&
        supportsProtocol(node, protocol) &&
        !tainted.has(node.id) &&
        !this.#isBackedOff(node.id, step),
    );
  }

  #isBackedOff(node: NodeId, step: LeaderStep): boolean {
    const backoff = this.#backoffs.get(node);
    return backoff !== undefined && backoff.until > step.now;
  }

  /**
   * Returns the round's timeout. It grows with each attempt, so that slow nodes eventually respond in time.
   */
  #timeoutMs(): number {
    const attempts = (this.#retry?.attempt ?? -1) + 1;
    const { callTimeoutMs, callTimeoutMaxMs } = this.#options;
    return backoffMs(callTimeoutMs, callTimeoutMaxMs, attempts);
  }

  #pauseMs(attempt: number): number {
    const { backoffMinMs, backoffMaxMs } = this.#options;
    return backoffMs(backoffMinMs, backoffMaxMs, attempt);
  }
}

/** Returns the responses of the nodes that may get a slot without data. */
function awardable<Response extends Offer | Refusal>(
  step: LeaderStep,
  responses: readonly Response[],
): readonly Response[] {
  return withinHolderLimit(step, responses, ({ node }) => node).filter(
    ({ node }) => !awaitsOwnSlot(step.state, node),
  );
}

/**
 * Returns whether the slot is for the replacement of a replica that can keep serving. Such a slot does not
 * justify preemption.
 */
function isStillServed({ state, fleet }: LeaderStep, successor: number): boolean {
  const old = [...state.promises.values()].find(
    (one) => isServing(one) && state.replacements.get(one.replica) === successor,
  );
  const attributes = old === undefined ? undefined : fleet.alive.get(old.node);
  return (
    attributes !== undefined &&
    attributes.isLeaving !== true &&
    specMisfit(state.spec, attributes) === undefined
  );
}

function requestFor({ deployment, spec }: CohortState, count: number): PlacementRequest {
  return { deployment, count, ...callNeedsOf(spec) };
}

function heldByNode(state: CohortState): ReadonlyMap<NodeId, number> {
  const held = new Map<NodeId, number>();
  for (const promise of state.promises.values())
    if (isOccupying(promise)) held.set(promise.node, (held.get(promise.node) ?? 0) + 1);
  return held;
}

/** Returns the nodes that may still run the replica of one of this deployment's broken promises. */
function nodesToClear(state: CohortState): ReadonlySet<NodeId> {
  const nodes = new Set<NodeId>();
  for (const promise of state.promises.values()) if (!isOccupying(promise)) nodes.add(promise.node);
  return nodes;
}
