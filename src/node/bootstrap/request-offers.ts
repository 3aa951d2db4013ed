/**
 * The request for offers that precedes a new cohort. It finds the nodes that can be voters or run replicas.
 */
import { findCause } from "../../model/causes/parse.ts";
import type { Members } from "../../core/cohort/messages.ts";
import type { PlacementPolicy } from "../../core/cohort/scheduling/placement-policy.ts";
import { resourceRefusal } from "../../core/placement/quote.ts";
import { errorMessage } from "../../model/error-message.ts";
import type { DeploymentId, NodeId } from "../../model/ids.ts";
import { noOverlayTaint } from "../../model/fleet/labels-and-taints.ts";
import type { MemberRecord } from "../../model/fleet/member.ts";
import { isEligible } from "../../model/fleet/member-filter.ts";
import type { OfferResponse, Offer, PlacementRequest, Refusal } from "../../model/scheduling/offers.ts";
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { callNeedsOf } from "../../model/deployment/template.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import { methods } from "../../wire/rpc/methods.ts";
import { withEffectiveStatus } from "../fleet/membership/fleet-state.ts";
import type { Peers } from "../peers/peers.ts";
import { withTimeout } from "../turn/with-timeout.ts";
import { findNodes, isUseful, notSearched, type FindNodesPorts } from "../cohorts/find-nodes.ts";

export interface OfferRequestPorts extends FindNodesPorts {
  readonly peers: Peers;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly policy: PlacementPolicy;
  readonly fleet: () => Members;
}

export interface OfferResults {
  readonly offers: readonly Offer[];
  readonly refusals: readonly Refusal[];
  /** All nodes that responded, those with offers first. */
  readonly respondents: readonly NodeId[];
  /**
   * Names of machines that are down, unresponsive or outside the overlay, but would be suitable according to
   * their last gossip.
   */
  readonly awaited: readonly string[];
  /** The known members, including all respondents. */
  readonly members: readonly MemberRecord[];
  /** The error of the first call that failed. */
  readonly failure: string | undefined;
}

/**
 * The first timeout is short, because a single unresponsive machine delays every creation by the whole
 * timeout.
 */
const timeoutsMs = { first: 400, again: 3_200 };
/** A search waits for each dead node on its path in turn. After this time, the leader searches instead. */
const searchTimeoutMs = 2_000;

export function placementRequestFor(deployment: DeploymentId, spec: DeploymentSpec): PlacementRequest {
  // A CSI driver of the same apply or restore may still be starting, so its absence must not refuse the deployment.
  const { csi: _csi, ...needs } = callNeedsOf(spec);
  return { deployment, count: Math.max(1, spec.replicas), ...needs };
}

/** Resolves once every sampled node has responded or timed out. Never rejects, and reserves nothing. */
export async function requestOffers(
  ports: OfferRequestPorts,
  deployment: DeploymentId,
  spec: DeploymentSpec,
  isAgain = false,
): Promise<OfferResults> {
  const request = placementRequestFor(deployment, spec);
  const timeoutMs = isAgain ? timeoutsMs.again : timeoutsMs.first;
  const { first: near, rest } = ports.policy.sample(ports.fleet().alive, request);
  // A partial view only fills up the sample. Otherwise one API node would load all work onto its neighbours.
  const enough = spec.place === undefined ? spec.replicas : request.count;
  const { rows: found, coverage } = ports.discovery.isPartial
    ? await withTimeout(
        ports.clock,
        searchTimeoutMs + 2 * ports.peers.leewayMs,
        findNodes(ports, request, enough),
        () => new Error("timed out"),
      ).catch(() => notSearched)
    : { rows: [], coverage: 1 };
  const far = found.filter(({ status }) => status === "alive").map(({ id }) => id);
  const sampled = [...new Set([...far, ...near])].slice(0, Math.max(far.length, near.length));
  // Always include this node if the spec mounts a host directory, because the user usually means this
  // machine.
  const first = request.paths === undefined ? sampled : [...new Set([ports.peers.self, ...sampled])];
  const responses = new Map<NodeId, OfferResponse>();
  let failure: string | undefined;
  const asked = new Set<NodeId>();
  const ask = async (node: NodeId): Promise<void> => {
    asked.add(node);
    try {
      responses.set(node, await ports.peers.call(node, methods.call, request, timeoutMs));
    } catch (error) {
      failure ??= errorMessage(error);
      ports.logger.debug("no response to a request for offers", { node, error: String(error) });
    }
  };
  await Promise.all(first.map(ask));
  // Gossip does not show subnets or host directories, so the only suitable node may be outside the sample.
  // With a partial view, the search has already covered the fleet.
  if (!ports.discovery.isPartial && responses.size > 0 && !responses.values().some(isUseful))
    await Promise.all(rest.filter((node) => !asked.has(node)).map(ask));
  const offers: Offer[] = [];
  const refusals: Refusal[] = [];
  for (const result of responses.values()) {
    // Reset the node's count of this deployment's replicas. The deployment is new, so any counted replicas
    // belong to a deleted deployment of the same name and are being removed.
    if (result.kind === "offer") offers.push({ ...result.offer, held: 0 });
    else refusals.push(result.refusal);
  }
  // Sort the least loaded nodes first.
  offers.sort(
    (a, b) =>
      a.promises - b.promises || b.free.memoryBytes - a.free.memoryBytes || (a.node < b.node ? -1 : 1),
  );
  // With a full view, a published port is reserved on all machines. If one machine reports it as taken,
  // waiting for others cannot help.
  const isHopeless = !ports.discovery.isPartial && refusals.some(({ reason }) => reason === "port-taken");
  const lacksOverlay = (id: NodeId): boolean =>
    refusals.some(
      ({ node, detail }) => node === id && findCause(detail, "tainted")?.fields.taint === noOverlayTaint,
    );
  const members = [...new Map([...found, ...ports.discovery.sample()].map((one) => [one.id, one])).values()];
  const awaited = members
    .map((member) => withEffectiveStatus(member, ports.peers.self))
    .filter(
      ({ id, status }) => lacksOverlay(id) || (!responses.has(id) && (status !== "alive" || asked.has(id))),
    )
    .filter((member) => !isHopeless && wouldFit(member, request));
  return {
    members,
    awaited: [
      ...awaited.map(({ name }) => name).toSorted(),
      ...(coverage < 1 ? ["possibly a node that the search did not reach"] : []),
    ],
    offers,
    refusals,
    failure,
    respondents: [...offers.map(({ node }) => node), ...refusals.map(({ node }) => node).sort()],
  };
}

/**
 * Returns true if the node would be suitable once it is back. The check uses the node's full capacity,
 * because the replicas that it ran may have moved elsewhere by then.
 */
function wouldFit(member: MemberRecord, request: PlacementRequest): boolean {
  const { id, meta } = member;
  const capacity = {
    cpuMillis: meta.capacityCpuMillis ?? meta.freeCpuMillis,
    memoryBytes: meta.capacityMemoryBytes ?? meta.freeMemoryBytes,
    ...(meta.disk && { diskBytes: meta.disk[1] }),
  };
  return isEligible(member, request) && resourceRefusal(id, capacity, request.resources) === undefined;
}
