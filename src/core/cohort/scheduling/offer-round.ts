/** One round of requests for offers. */
import { causeText } from "../../../model/causes/cause.ts";
import type { NodeId } from "../../../model/ids.ts";
import type { OfferResponse, Offer, PlacementRequest, Refusal } from "../../../model/scheduling/offers.ts";
import type { Instant } from "../../machine.ts";
import { isVm } from "../../../model/runtimes/advertised.ts";
import { isPacked } from "../../../model/scheduling/constraints.ts";

/**
 * Number of responses to wait for beyond the number of replicas. Without extra offers to choose from, the
 * nodes that respond fastest would win every award.
 */
const choiceMin = 2;

export class OfferRound {
  readonly id: number;
  readonly request: PlacementRequest;
  readonly templateHash: string;
  readonly #offers = new Map<NodeId, Offer>();
  readonly #refusals = new Map<NodeId, Refusal>();
  readonly #queried = new Set<NodeId>();
  #rest: readonly NodeId[];
  #closesAt: Instant;

  constructor(
    call: {
      readonly id: number;
      readonly request: PlacementRequest;
      readonly templateHash: string;
      readonly first: readonly NodeId[];
      readonly rest: readonly NodeId[];
    },
    closesAt: Instant,
  ) {
    this.id = call.id;
    this.request = call.request;
    this.templateHash = call.templateHash;
    for (const node of call.first) this.#queried.add(node);
    this.#rest = call.rest;
    this.#closesAt = closesAt;
  }

  get closesAt(): Instant {
    return this.#closesAt;
  }

  get queriedCount(): number {
    return this.#queried.size;
  }

  /** Whether every queried node has responded. */
  get isComplete(): boolean {
    return this.#offers.size + this.#refusals.size === this.#queried.size;
  }

  get offers(): readonly Offer[] {
    return [...this.#offers.values()];
  }

  /**
   * Records a response. A repeated response replaces the earlier one, and a node that was not queried is
   * ignored.
   */
  handleResponse(node: NodeId, response: OfferResponse): void {
    if (!this.#queried.has(node)) return;
    this.#offers.delete(node);
    this.#refusals.delete(node);
    if (response.kind === "offer") this.#offers.set(node, response.offer);
    else this.#refusals.set(node, response.refusal);
  }

  /**
   * Returns `close` once the offers cover all replicas and `choiceMin` extra nodes have responded. Otherwise
   * returns `wait` until all queried nodes respond or the round times out. After that, returns `widen` if
   * more capacity is needed and unqueried nodes remain, and otherwise `close`.
   */
  verdict(now: Instant): "wait" | "widen" | "close" {
    const responseCount = this.#offers.size + this.#refusals.size;
    let slots = 0;
    for (const offer of this.#offers.values()) slots += offer.slots;
    const { count } = this.request;
    const hasEnough = slots >= count;
    // A VM waits for all responses, because the last one may come from the only node with KVM.
    // Packing waits likewise for the fullest node.
    const needsAll = isVm(this.request.runtime) || isPacked(this.request.place) || this.#awaitsImages();
    const wanted = needsAll ? Infinity : count + choiceMin;
    if (hasEnough && responseCount >= Math.min(wanted, this.#queried.size)) return "close";
    if (responseCount < this.#queried.size && now < this.#closesAt) return "wait";
    return hasEnough || this.#rest.length === 0 ? "close" : "widen";
  }

  /** Returns whether a failover has no offer yet from a node that has the images and no replica. */
  #awaitsImages(): boolean {
    const isStandby = ({ hasImages, held }: Offer): boolean => hasImages && held === 0;
    return this.request.failoverImages !== undefined && !this.#offers.values().some(isStandby);
  }

  /** Returns the additional nodes to query. */
  widen(closesAt: Instant): readonly NodeId[] {
    const more = this.#rest;
    for (const node of more) this.#queried.add(node);
    this.#rest = [];
    this.#closesAt = closesAt;
    return more;
  }

  /** Returns the refusals, including one for each node that did not respond. */
  refusals(): readonly Refusal[] {
    const unresponsive: Refusal[] = [];
    for (const node of this.#queried)
      if (!this.#offers.has(node) && !this.#refusals.has(node))
        unresponsive.push({
          node,
          reason: "unreachable",
          detail: causeText("no-response"),
        });
    return [...this.#refusals.values(), ...unresponsive];
  }
}
