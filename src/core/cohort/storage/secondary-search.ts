/** Finds a node for one slot's second copy, in rounds of requests for offers. */
import { callNeedsOf } from "../../../model/deployment/template.ts";
import { protocolOfReplica } from "../../../model/fleet/protocol.ts";
import type { NodeId } from "../../../model/ids.ts";
import type { OfferResponse, Offer } from "../../../model/scheduling/offers.ts";
import { storageNeedOf, type SlotCopies } from "../../../model/storage/replication.ts";
import type { Instant } from "../../machine.ts";
import { nodeName, supportsProtocol } from "../fleet.ts";
import type { LeaderStep } from "../leader/leader-step.ts";
import { OfferRound } from "../scheduling/offer-round.ts";
import type { PlacementPolicy } from "../scheduling/placement-policy.ts";
import { backoffMs } from "../../../model/backoff.ts";
import { userNeedsOf } from "../shared-volumes/volume-nodes.ts";
import { hasLossyLink } from "./records.ts";
import { groupSecondary } from "../shared-volumes/volume-group.ts";

export interface SearchPorts {
  readonly policy: PlacementPolicy;
  readonly nextCallId: () => number;
}

/** Maximum number of refusals that a problem quotes, and the length of each. */
const quotedMax = 3;
export const detailLengthMax = 500;

export class SecondarySearch {
  readonly #ports: SearchPorts;
  #round: OfferRound | undefined;
  #retryAt: Instant = 0;
  #attempt = 0;
  #failure: { readonly key: string; readonly text: string } | undefined;

  constructor(ports: SearchPorts) {
    this.#ports = ports;
  }

  /** Why the last round failed. The text stays the same while only the amounts in the refusals change. */
  get problem(): string | undefined {
    return this.#failure?.text;
  }

  deadline(): Instant {
    return this.#round?.closesAt ?? this.#retryAt;
  }

  retryNow(): void {
    this.#retryAt = 0;
    this.#attempt = 0;
  }

  handleResponse(callId: number, node: NodeId, response: OfferResponse): void {
    if (this.#round?.id === callId) this.#round.handleResponse(node, response);
  }

  /** Returns the best node once a round has ended with an offer. With `only`, no other node is asked. */
  advance(step: LeaderStep, slot: number, record: SlotCopies, only?: NodeId): NodeId | undefined {
    const { now, options } = step;
    if (this.#round === undefined && now < this.#retryAt) return undefined;
    const round = (this.#round ??= this.#open(step, slot, record, only));
    // The choice is costly to change, so the fastest nodes must not decide it.
    if (!round.isComplete && now < round.closesAt) return undefined;
    if (round.verdict(now) === "widen")
      return void requestOffers(step, round, round.widen(now + options.callTimeoutMaxMs));
    this.#round = undefined;
    this.#retryAt = now + backoffMs(options.backoffMinMs, options.backoffMaxMs, this.#attempt++);
    const zone = step.fleet.alive.get(record.primary)?.zone;
    const healthy = preferring(
      round.offers,
      (offer) => step.fleet.alive.get(offer.node)?.losesPackets !== true,
    );
    const grouped = preferring(healthy, (offer) => offer.node === groupSecondary(step, record));
    const apart = preferring(grouped, (offer) => offer.zone !== zone);
    const [node] = this.#ports.policy.assign(
      preferring(apart, (offer) => offer.hasCopy === true),
      round.request,
    );
    if (node === undefined && !step.search.widen(step, round.request)) this.#recordFailure(step, round);
    return node;
  }

  #open(step: LeaderStep, slot: number, record: SlotCopies, only?: NodeId): OfferRound {
    const { primary, secondary, outdated, current } = record;
    const { deployment, spec, templateHash } = step.state;
    const old = step.fleet.alive.get(secondary ?? "");
    const isWorking = old !== undefined && old.isLeaving !== true && current.includes(old.id);
    // A copy on a node that cannot run a shared volume's users is better than none, but replaces no working copy.
    const userNeeds = isWorking || this.#attempt % 2 === 0 ? userNeedsOf(spec) : undefined;
    const request = {
      deployment,
      count: 1,
      ...callNeedsOf(spec),
      ...userNeeds,
      ...storageNeedOf(spec, slot, step.state.copies.get(slot)),
    };
    const candidates = [...step.fleet.alive.values()]
      .filter(
        ({ id, isLeaving, isClosed }) =>
          id !== primary && id !== secondary && isLeaving !== true && isClosed !== true,
      )
      // A copy on a lossy node is better than none, but no cure for a lossy link, and no reason to regroup copies.
      .filter(({ losesPackets }) => losesPackets !== true || !(hasLossyLink(record) || only !== undefined))
      .filter((node) => node.id === (only ?? node.id) && supportsProtocol(node, protocolOfReplica(spec)));
    const zone = step.fleet.alive.get(primary)?.zone;
    const { policy, nextCallId } = this.#ports;
    const sample = policy.sample(candidates, request);
    const first = new Set([
      ...candidates.filter(({ id }) => outdated.some(({ node }) => node === id)).map(({ id }) => id),
      ...policy.sample(
        candidates.filter((node) => node.zone !== zone),
        request,
      ).first,
      ...sample.first,
    ]);
    const rest = sample.rest.filter((node) => !first.has(node));
    const round = new OfferRound(
      { id: nextCallId(), request, templateHash, first: [...first], rest },
      step.now + step.options.callTimeoutMaxMs,
    );
    requestOffers(step, round, first);
    return round;
  }

  #recordFailure({ fleet }: LeaderStep, round: OfferRound): void {
    const refusals = round
      .refusals()
      .toSorted((a, b) => (a.node < b.node ? -1 : 1))
      .slice(0, quotedMax);
    const details = refusals.map(
      ({ node, detail }) => `${nodeName(fleet, node)}: ${detail.slice(0, detailLengthMax)}`,
    );
    const text =
      details.length === 0
        ? "no other machine is available for the second copy: add a machine"
        : `no other machine fits the second copy: ${details.join("; ")}`;
    const key = refusals.map(({ node, reason }) => `${node} ${reason}`).join();
    if (this.#failure?.key !== key) this.#failure = { key, text };
  }
}

function requestOffers({ emit }: LeaderStep, { id, request }: OfferRound, nodes: Iterable<NodeId>): void {
  for (const to of nodes) emit({ kind: "call", callId: id, to, request });
}

function preferring(offers: readonly Offer[], isBetter: (offer: Offer) => boolean): readonly Offer[] {
  return offers.some(isBetter) ? offers.filter(isBetter) : offers;
}
