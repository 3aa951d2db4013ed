/** Who would take part in a cohort that is yet to be founded. */
import type { Members } from "../../core/cohort/messages.ts";
import type { PlacementPolicy } from "../../core/cohort/places/placement-policy.ts";
import { resourceRefusal } from "../../core/placement/quote.ts";
import { errorMessage } from "../../model/error-message.ts";
import type { DeploymentId, NodeId } from "../../model/ids.ts";
import type { MemberRecord } from "../../model/member.ts";
import { misfit } from "../../model/place.ts";
import type { CallAnswer, Offer, PlacementRequest, Refusal } from "../../model/placement.ts";
import type { DeploymentSpec } from "../../model/spec.ts";
import { callNeedsOf } from "../../model/template.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import { methods } from "../../wire/calls.ts";
import { judged } from "../fleet/fleet-picture.ts";
import type { Peers } from "../peers/peers.ts";

export interface VolunteersPorts {
  readonly peers: Peers;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly policy: PlacementPolicy;
  readonly fleet: () => Members;
  readonly membership: { everybody(): readonly MemberRecord[] };
}

export interface Volunteers {
  readonly offers: readonly Offer[];
  readonly refusals: readonly Refusal[];
  /** Who answered at all, offers first. */
  readonly answered: readonly NodeId[];
  /** Names of machines that are off or silent, and would do by what they said last. */
  readonly awaited: readonly string[];
  /** Why a node did not answer, the first one that failed. */
  readonly failure: string | undefined;
}

/** The first is short, because one silent machine delays every founding by it. */
const timeoutsMs = { first: 400, again: 3_200 };

export function callFor(deployment: DeploymentId, spec: DeploymentSpec): PlacementRequest {
  return { deployment, count: Math.max(1, spec.replicas), ...callNeedsOf(spec) };
}

/** Resolves when all asked have answered or have had their time. Never rejects, and reserves nothing. */
export async function callForVolunteers(
  ports: VolunteersPorts,
  deployment: DeploymentId,
  spec: DeploymentSpec,
  isAgain = false,
): Promise<Volunteers> {
  const request = callFor(deployment, spec);
  const timeoutMs = isAgain ? timeoutsMs.again : timeoutsMs.first;
  const { first: drawn } = ports.policy.sample(ports.fleet().alive, request);
  // Whoever names a folder of the machine mostly means the one where this is asked.
  const first = request.paths === undefined ? drawn : [...new Set([ports.peers.self, ...drawn])];
  const answers = new Map<NodeId, CallAnswer>();
  let failure: string | undefined;
  const pending = first.map(async (node) => {
    try {
      answers.set(node, await ports.peers.call(node, methods.call, request, timeoutMs));
    } catch (error) {
      failure ??= errorMessage(error);
      ports.logger.debug("no answer to a call", { node, error: String(error) });
    }
  });
  await Promise.all(pending);
  const offers: Offer[] = [];
  const refusals: Refusal[] = [];
  for (const answer of answers.values()) {
    // What a node still has of the name is its predecessor's, and on its way out.
    if (answer.kind === "offer") offers.push({ ...answer.offer, held: 0 });
    else refusals.push(answer.refusal);
  }
  // The nodes that will hold replicas come first, the freest of them at the head.
  offers.sort(
    (a, b) =>
      a.promises - b.promises || b.free.memoryBytes - a.free.memoryBytes || (a.node < b.node ? -1 : 1),
  );
  // A published port is taken on every machine.
  const isHopeless = refusals.some(({ reason }) => reason === "port-taken");
  const awaited = ports.membership
    .everybody()
    .map((member) => judged(member, ports.peers.self))
    .filter(({ id, status }) => !answers.has(id) && (status !== "alive" || first.includes(id)))
    .filter((member) => !isHopeless && wouldDo(member, request));
  return {
    awaited: awaited.map(({ name }) => name).toSorted(),
    offers,
    refusals,
    failure,
    answered: [...offers.map(({ node }) => node), ...refusals.map(({ node }) => node).sort()],
  };
}

/** All of its capacity counts: what it ran may be elsewhere when it is back. */
function wouldDo({ id, name, status, meta }: MemberRecord, { place, resources }: PlacementRequest): boolean {
  const { condition, labels, taints = [] } = meta;
  if (status === "left" || condition === "leaving" || condition === "cordoned" || condition === "draining")
    return false;
  const site = { ...meta, id, name, ...(labels === undefined ? {} : { marks: { labels, taints } }) };
  const capacity = {
    cpuMillis: meta.capacityCpuMillis ?? meta.freeCpuMillis,
    memoryBytes: meta.capacityMemoryBytes ?? meta.freeMemoryBytes,
  };
  return misfit(place, site) === undefined && resourceRefusal(id, capacity, resources) === undefined;
}
