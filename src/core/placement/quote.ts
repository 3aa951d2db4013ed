/**
 * The node's side of scheduling. `quote` makes an offer and reserves nothing, and `admit` accepts an award
 * atomically. Both apply the same rules, so an award is never refused while its offer is still accurate.
 */
import { causeText, type Cause } from "../../model/causes/cause.ts";
import { formatMemory, formatBytes } from "../../format/bytes.ts";
import { formatCpu } from "../../format/cpu.ts";
import type { DeploymentId, DeploymentName, NodeId } from "../../model/ids.ts";
import {
  isApart,
  misfit,
  mostPerNode,
  preference,
  rankOf,
  type NodeAttributes,
  toleratesCordon,
} from "../../model/scheduling/constraints.ts";
import {
  closedRefusalOf,
  type OfferResponse,
  type PlacementRequest,
  type Refusal,
  type PortNeeds,
} from "../../model/scheduling/offers.ts";
import type { PromiseTerms } from "../../model/cohort/promise.ts";
import { portsConflict, placeOf, formatHostPort } from "../../model/network/host-port.ts";
import { policyRefusal } from "../../model/fleet/node-policy.ts";
import { deploymentName, type Resources } from "../../model/deployment/spec.ts";
import { displacedBy } from "./preemption.ts";
import { freeOf, isFixed, portsInUse, promisesMax, type PromiseTableSummary } from "./promise-table.ts";
import { needsOf } from "../../model/deployment/template.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { formatMissingRuntime, lacksRuntime } from "../../model/runtimes/advertised.ts";
import type { RuntimeKind } from "../../model/runtimes/runtime-table.ts";
import {
  countFitting,
  resourceFields,
  shortageOf,
  type ResourceName,
} from "../../model/scheduling/resources.ts";
import type { Place } from "../../model/scheduling/place.ts";

/**
 * Adds preemption details to a refusal: how many replicas would have to be evicted, their highest priority,
 * and which deployment preempted the requesting deployment earlier.
 */
function withDisplacement(table: PromiseTableSummary, refusal: Refusal, request: PlacementRequest): Refusal {
  if (refusal.free === undefined) return refusal;
  const gone = displacedBy(table, refusal, request);
  const madeRoomFor = table.preemptedFor?.get(request.deployment);
  return {
    ...refusal,
    ...(gone === undefined
      ? {}
      : { displaces: { count: gone.length, rank: Math.max(0, ...gone.map(({ place }) => rankOf(place))) } }),
    ...omitUndefined({ madeRoomFor }),
  };
}

interface Need extends PortNeeds {
  readonly deployment: DeploymentId;
  readonly name?: DeploymentName;
  readonly place?: Place;
  readonly resources: Resources;
  readonly images: readonly string[];
  readonly access?: readonly string[];
  readonly runtime?: RuntimeKind;
}

/**
 * Returns the response to a request for offers. `hasImages` is passed in because the promise table does not
 * track images.
 */
export function quote(
  table: PromiseTableSummary,
  request: PlacementRequest,
  hasImages: boolean,
): OfferResponse {
  const free = freeOf(table);
  const refusal =
    closedRefusal(table, request) ??
    unableRefusal(table, request.deployment, request.images) ??
    refusalOf(table, free, request);
  if (refusal !== undefined) return { kind: "refusal", refusal: withDisplacement(table, refusal, request) };
  const held = heldOf(table, request);
  const preferred = preference(request.place, nodeAttributesOf(table), request.runtime);
  const { zone } = table.attributes;
  return {
    kind: "offer",
    offer: {
      node: table.node,
      slots: Math.min(request.count, slotsFor(table, free, request)),
      held,
      promises: table.lines.length,
      free,
      capacity: table.capacity,
      hasImages,
      ...omitUndefined({ zone }),
      ...(preferred === 0 ? {} : { preferred }),
      ...(table.isUnreliable === true && { isUnreliable: true }),
    },
  };
}

/**
 * Returns a refusal, or undefined if the node accepts these terms or already has the promise. `place` has the
 * deployment's placement rules.
 */
export function admit(table: PromiseTableSummary, terms: PromiseTerms, place?: Place): Refusal | undefined {
  if (table.lines.some((line) => line.promise === terms.id)) return undefined;
  const refuse = (reason: Refusal["reason"], detail: Cause): Refusal => ({
    node: table.node,
    reason,
    detail,
  });
  if (table.released.has(terms.id))
    return refuse("stale-epoch", causeText("already-released", { id: terms.id }));
  for (const line of table.lines)
    if (line.deployment === terms.deployment && line.epoch > terms.epoch)
      return refuse(
        "stale-epoch",
        causeText("stale-epoch", { name: line.holder, epoch: line.epoch, awarded: terms.epoch }),
      );
  const needs = needsOf(terms.template);
  return (
    unableRefusal(table, terms.deployment, needs.images) ??
    refusalOf(table, freeOf(table, terms.id), {
      ...needs,
      deployment: terms.deployment,
      name: deploymentName(terms),
      ...omitUndefined({ place }),
    })
  );
}

function heldOf({ lines }: PromiseTableSummary, { deployment }: Need): number {
  return lines.filter((line) => line.deployment === deployment).length;
}

function nodeAttributesOf({ node, attributes, lines }: PromiseTableSummary): NodeAttributes {
  // A node does not promise KVM before its trial has succeeded.
  const { runtimes = [] } = attributes;
  return {
    ...attributes,
    runtimes: runtimes.includes("kvm") ? runtimes : [...runtimes, "emulated"],
    id: node,
    runs: (deployment) => lines.some(({ holder }) => holder === deployment),
  };
}

/**
 * Returns a refusal if the node violates the placement rules or runs a replica with an anti-affinity to this
 * deployment. The replica that came first stays.
 */
function placeRefusal(table: PromiseTableSummary, need: Need): Refusal | undefined {
  const refuse = (detail: Cause): Refusal => ({ node: table.node, reason: "place", detail });
  const { name = "", place } = need;
  const why = misfit(place, nodeAttributesOf(table), need.runtime);
  if (why !== undefined) return refuse(why);
  const other = table.lines.find((line) => line.deployment !== need.deployment && isApart(line.place, name));
  if (other !== undefined) return refuse(causeText("anti-affinity", { other: other.holder, name }));
  const most = mostPerNode(place, name);
  return heldOf(table, need) < most ? undefined : refuse(causeText("per-node-limit"));
}

function closedRefusal(
  { node, isClosed }: PromiseTableSummary,
  { place }: PlacementRequest,
): Refusal | undefined {
  return isClosed === true && !toleratesCordon(place) ? closedRefusalOf(node) : undefined;
}

/** A failure does not count against other images, with which the user may have fixed it. */
function unableRefusal(
  { node, unable }: PromiseTableSummary,
  deployment: DeploymentId,
  images: readonly string[],
): Refusal | undefined {
  const failure = unable.get(deployment);
  return failure?.images.join() === images.join()
    ? { node, reason: "policy", detail: failure.reason }
    : undefined;
}

function slotsFor(table: PromiseTableSummary, free: Resources, need: Need): number {
  let slots = (table.promisesMax ?? promisesMax) - table.lines.length;
  slots = Math.min(slots, mostPerNode(need.place, need.name ?? "") - heldOf(table, need));
  slots = Math.min(slots, countFitting(free, need.resources));
  const isForwarded = table.sharesPorts || need.ports.every((port) => !isFixed(port.published));
  if (!isForwarded || need.holdsPorts === true) slots = Math.min(slots, 1);
  return slots;
}

function refusalOf(table: PromiseTableSummary, free: Resources, need: Need): Refusal | undefined {
  const { node } = table;
  if (table.isStopping) return { node, reason: "stopping", detail: causeText("node-stopping") };
  if (!table.hasDisk) return { node, reason: "busy", detail: causeText("disk-full") };
  const namespace = need.name?.split("/")[0] ?? "";
  const objection =
    table.policy && policyRefusal(table.policy, { ...need, namespace }, table.attributes.runtimes);
  if (objection !== undefined) return { node, reason: "policy", detail: objection };
  // A refused award enters the Raft log, so a reason of its own would need a new protocol version.
  if (need.runtime !== undefined && lacksRuntime(table.attributes, need.runtime))
    return { node, reason: "policy", detail: formatMissingRuntime(need.runtime) };
  const unfit = placeRefusal(table, need);
  if (unfit !== undefined) return unfit;
  const port = portRefusal(table, need);
  if (port !== undefined) return port;
  const short = resourceRefusal(node, free, need.resources);
  if (short !== undefined) return short;
  if (table.lines.length >= (table.promisesMax ?? promisesMax))
    return {
      node,
      reason: "busy",
      detail: causeText("replica-limit", { count: table.lines.length }),
    };
  return undefined;
}

/** Returns a refusal if `free` does not cover `needs`. A need of 0 always fits. */
export function resourceRefusal(node: NodeId, free: Resources, needs: Resources): Refusal | undefined {
  const reason = shortageOf(free, needs);
  if (reason === undefined) return undefined;
  return { node, reason, free, detail: formatShortage(reason, needs, [free]) };
}

/** Describes the shortage of a resource on nodes that have these free amounts. */
export function formatShortage(
  name: ResourceName,
  needs: Resources,
  free: readonly (Resources | undefined)[],
): Cause {
  const label = name === "cpu" ? "CPU" : name;
  const format = { cpu: formatCpu, memory: formatMemory, disk: formatBytes }[name];
  const bound = free.length > 1 ? "at most " : "";
  return causeText("shortage", {
    resource: label,
    needs: format(mostOf(name, [needs])),
    free: bound + format(mostOf(name, free)),
  });
}

/** Returns the largest amount of one resource, and at least 0. */
export function mostOf(name: ResourceName, amounts: readonly (Resources | undefined)[]): number {
  return Math.max(0, ...amounts.map((one) => one?.[resourceFields[name]] ?? 0));
}

function portRefusal(table: PromiseTableSummary, need: Need): Refusal | undefined {
  const inUse = portsInUse(table, need);
  for (const port of need.ports) {
    const taken = inUse.find((used) => portsConflict(used, placeOf(port)));
    if (taken !== undefined)
      return {
        node: table.node,
        reason: "port-taken",
        detail: causeText("port-taken", { port: formatHostPort(taken), other: taken.holder }),
      };
  }
  // A second replica would bind the same host ports, including undeclared ones.
  const sibling = table.lines.find((line) => line.holdsPorts === true && line.deployment === need.deployment);
  return need.holdsPorts === true && sibling !== undefined
    ? {
        node: table.node,
        reason: "port-taken",
        detail: causeText("host-ports-taken", { other: sibling.holder }),
      }
    : undefined;
}
