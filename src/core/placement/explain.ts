/** Explains a scheduling failure, with the nodes counted by reason. */
import { causeText, joinCauses, truncateCause, type Cause } from "../../model/causes/cause.ts";
import { mostPerNode } from "../../model/scheduling/constraints.ts";
import type { CommonRefusal } from "../../model/scheduling/unschedulable.ts";
import type { Offer, PlacementRequest, Refusal } from "../../model/scheduling/offers.ts";
import { isFixed } from "./promise-table.ts";
import { resourceRefusal, formatShortage, mostOf } from "./quote.ts";
import { isResourceName, subtract } from "../../model/scheduling/resources.ts";

export interface Explanation {
  /** Identifies the reasons and their node counts, ignoring amounts that change constantly. */
  readonly key: string;
  /**
   * One line per reason, most frequent first, with resource amounts and the names of whatever occupies a
   * port.
   */
  readonly lines: readonly Cause[];
  /** The same reasons as data, with node IDs. */
  readonly refusals: readonly CommonRefusal[];
}

/** Maximum number of distinct details to list for one reason. The rest are only counted. */
const detailsMax = 3;
/** Maximum length of a line, in characters. */
const lineMax = 500;

export function explain(refusals: readonly Refusal[], request: PlacementRequest): Explanation {
  if (refusals.length === 0) return { key: "none", lines: [causeText("no-nodes")], refusals: [] };
  const groups = new Map<Refusal["reason"], Refusal[]>();
  for (const refusal of refusals) {
    const group = groups.get(refusal.reason);
    if (group === undefined) groups.set(refusal.reason, [refusal]);
    else group.push(refusal);
  }
  const ordered = [...groups].sort(
    ([reasonA, a], [reasonB, b]) => b.length - a.length || (reasonA < reasonB ? -1 : 1),
  );
  return {
    key: ordered.map(([reason, group]) => `${reason}:${group.length}`).join(","),
    lines: ordered.map(([, group]) =>
      truncateCause(
        causeText("nodes-refused", {
          count: group.length,
          nodes: group.length === 1 ? "node" : "nodes",
          reasons: detailOf(group, request),
        }),
        lineMax,
      ),
    ),
    refusals: ordered.map(([reason, group]) => ({
      reason,
      nodes: group.map(({ node }) => node),
      ...amountsOf(group, request),
      detail: detailOf(group, request).slice(0, lineMax),
    })),
  };
}

function amountsOf(
  group: readonly Refusal[],
  { resources }: PlacementRequest,
): Pick<CommonRefusal, "needs" | "most"> {
  const reason = group[0]?.reason ?? "";
  if (!isResourceName(reason)) return {};
  const free = group.map((refusal) => refusal.free);
  return { needs: mostOf(reason, [resources]), most: mostOf(reason, free) };
}

function detailOf(group: readonly Refusal[], { resources }: PlacementRequest): Cause {
  const reason = group[0]?.reason ?? "";
  if (!isResourceName(reason)) return joinCauses(firstFew(group.map((refusal) => refusal.detail)));
  const free = group.map((refusal) => refusal.free);
  return joinCauses([formatShortage(reason, resources, free), ...preemptionCauses(group)]);
}

function preemptionCauses(group: readonly Refusal[]): readonly Cause[] {
  const names = group.flatMap(({ madeRoomFor }) => madeRoomFor ?? []);
  const isFirst = group.some(({ displaces }) => displaces !== undefined);
  return [
    ...(isFirst ? [causeText("can-preempt")] : []),
    ...(names.length === 0 ? [] : [causeText("was-preempted", { others: firstFew(names).join("; ") })]),
  ];
}

/** Returns the first few distinct texts, and counts the rest. */
function firstFew<Text extends string>(texts: readonly Text[]): readonly (Text | Cause)[] {
  const all = [...new Set(texts)].sort();
  const more = all.length - detailsMax;
  const first = all.slice(0, detailsMax);
  return more > 0 ? [...first, causeText("more", { count: more })] : first;
}

/** Returns the reason why a node that offered capacity for some replicas did not offer more. */
export function exhaustion(offer: Offer, request: PlacementRequest): Refusal {
  const free = subtract(offer.free, request.resources, offer.slots);
  const short = resourceRefusal(offer.node, free, request.resources);
  if (short !== undefined) return short;
  if (offer.held + offer.slots >= mostPerNode(request.place, request.name ?? ""))
    return {
      node: offer.node,
      reason: "place",
      detail: causeText("per-node-limit"),
    };
  const port = request.ports.find((spec) => isFixed(spec.published));
  if (port !== undefined)
    return {
      node: offer.node,
      reason: "port-taken",
      detail: causeText("port-limit", { port: `${port.published}/${port.protocol}` }),
    };
  if (request.holdsPorts === true)
    return {
      node: offer.node,
      reason: "port-taken",
      detail: causeText("host-network-limit"),
    };
  return {
    node: offer.node,
    reason: "busy",
    detail: causeText("replica-limit", { count: offer.promises + offer.slots }),
  };
}
