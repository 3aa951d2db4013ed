/**
 * Evaluates candidate target nodes for a volume move, by requesting offers as a deployment leader would, and
 * makes the chosen node pull the images.
 */
import { commandName } from "../../model/problems/advice-text.ts";
import { errorMessage } from "../../model/error-message.ts";
import type { NodeId } from "../../model/ids.ts";
import { pinsField } from "../../model/images/pin.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import type { Offer } from "../../model/scheduling/offers.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { callNeedsOf } from "../../model/deployment/template.ts";
import type { DeploymentView } from "../../model/views.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { pause, type Clock } from "../../ports/clock.ts";
import { methods } from "../../wire/rpc/methods.ts";
import type { Peers } from "../peers/peers.ts";
import type { Plan } from "./planning.ts";
import type { MemberRecord } from "../../model/fleet/member.ts";
import { findNodes, type FindNodesPorts } from "../cohorts/find-nodes.ts";

export interface TargetPorts {
  readonly peers: Peers;
  readonly clock: Clock;
}

export const offerTimeoutMs = 3_000;
const pullPollIntervalMs = 500;

/** Returns the members to choose from. With a partial view, they fit at least the move's first deployment. */
export async function candidatesFor(
  ports: FindNodesPorts,
  plan: Pick<Plan, "views">,
): Promise<readonly MemberRecord[]> {
  const [view] = plan.views;
  if (!ports.discovery.isPartial || view === undefined) return ports.discovery.sample();
  return (await findNodes(ports, { ...needsAmong(view, plan), deployment: view.id, count: 2 })).rows;
}

/**
 * Returns the node's offers, one per deployment in the move, or a user-facing reason why the node cannot run
 * all the replicas.
 */
export function offersOf(
  ports: TargetPorts,
  node: NodeId,
  plan: Plan,
): Promise<Outcome<readonly Offer[], string>> {
  const loads = plan.views.map((view) => {
    const { slots = [] } = plan.cargo.parties.find(({ deployment }) => deployment === view.id) ?? {};
    const running = view.replicas.filter(
      ({ replica, phase }) => slots.includes(replica) && phase !== "completed",
    );
    return { view, count: running.length };
  });
  return offersFor(ports, node, loads);
}

/** A deployment, and the number of its replicas that follow some data to a node. */
export interface Load {
  readonly view: DeploymentView;
  readonly count: number;
}

/** Like `offersOf`, for any deployments that must run together. */
export async function offersFor(
  { peers }: TargetPorts,
  node: NodeId,
  loads: readonly Load[],
): Promise<Outcome<readonly Offer[], string>> {
  const views = loads.map(({ view }) => view);
  const offers: Offer[] = [];
  const needed = { cpuMillis: 0, memoryBytes: 0, diskBytes: 0 };
  for (const { view, count } of loads) {
    const request = { ...needsAmong(view, { views }), deployment: view.id, count: Math.max(1, count) };
    const response = await peers.call(node, methods.call, request, offerTimeoutMs).catch(errorMessage);
    const whose = views.length === 1 || view.spec.holder !== undefined ? "" : `for ${view.name}: `;
    if (typeof response === "string") return refused(response);
    if (response.kind === "refusal") return refused(`${whose}${response.refusal.detail}`);
    const { slots: freeSlots, free } = response.offer;
    if (freeSlots < request.count)
      return refused(`${whose}has capacity for only ${freeSlots} of ${request.count} replicas`);
    needed.cpuMillis += request.resources.cpuMillis * count;
    needed.memoryBytes += request.resources.memoryBytes * count;
    if (needed.cpuMillis > free.cpuMillis) return refused("has too little free CPU for all the replicas");
    if (needed.memoryBytes > free.memoryBytes)
      return refused("has too little free memory for all the replicas");
    needed.diskBytes += (request.resources.diskBytes ?? 0) * count;
    if (needed.diskBytes > (free.diskBytes ?? Infinity))
      return refused("has too little free disk for all the replicas");
    offers.push(response.offer);
  }
  return ok(offers);
}

/**
 * Returns a deployment's scheduling requirements, without the two that the move itself satisfies: the
 * location of the deployment's volumes, and co-location with the other moving deployments.
 */
function needsAmong({ spec }: DeploymentView, { views }: Pick<Plan, "views">) {
  const { volumes: _volumes, guestVolumes, place, ...own } = callNeedsOf(spec);
  const hasOwner = guestVolumes?.some(({ name }) => views.some((one) => one.name === name)) === true;
  const needs = { ...own, ...omitUndefined({ guestVolumes: hasOwner ? undefined : guestVolumes }) };
  if (place?.on === undefined) return { ...needs, ...omitUndefined({ place }) };
  const { on, ...rest } = place;
  const left = on.filter((constraint) => !views.some((one) => constraint === `runs=${deploymentName(one)}`));
  return { ...needs, place: left.length === 0 ? rest : { ...rest, on: left } };
}

/**
 * Orders candidate nodes, best first: by placement preference, then fewest replicas of these deployments,
 * then reliability, then images already present, then fewest promises.
 */
export function compareOffers(a: readonly Offer[], b: readonly Offer[]): number {
  const by = (measure: (offer: Offer) => number): number =>
    a.reduce((sum, one) => sum + measure(one), 0) - b.reduce((sum, one) => sum + measure(one), 0);
  return (
    by(({ preferred = 0 }) => -preferred) ||
    by(({ held }) => held) ||
    by(({ isUnreliable }) => Number(isUnreliable === true)) ||
    by(({ hasImages }) => -Number(hasImages)) ||
    by(({ promises }) => promises)
  );
}

/** Makes the node pull all images. Resolves with undefined on success, or with the reason for a failure. */
export async function pullImages(
  { peers, clock }: TargetPorts,
  node: NodeId,
  plan: Plan,
  signal: AbortSignal,
): Promise<string | undefined> {
  for (const view of plan.views) {
    const { name, place } = needsAmong(view, plan);
    const request = {
      deployment: view.id,
      template: view.spec.template,
      ...pinsField(view.pins),
      // A `prepare` request must name a promise to replace. Use a promise ID that cannot exist (sequence
      // number 0), so that the node does not count the resources of a real promise as free.
      replaces: `${view.id}.0.00000000/0`,
      ...omitUndefined({ name, place }),
    };
    while (!signal.aborted) {
      const response = await peers.call(node, methods.prepare, request, offerTimeoutMs);
      if (response.kind === "ready") break;
      if (response.kind === "refusal") return response.refusal.detail;
      if (response.kind === "fault")
        return `${response.detail}; without a registry, run ${commandName("load-image")} on that node`;
      await pause(clock, pullPollIntervalMs, signal);
    }
  }
  return undefined;
}
