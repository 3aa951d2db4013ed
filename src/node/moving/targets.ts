/** Which machine takes the replicas of a move, asked as a steward would ask. */
import { commandName } from "../../model/advice-words.ts";
import { errorMessage } from "../../model/error-message.ts";
import type { NodeId } from "../../model/ids.ts";
import { pinsField } from "../../model/images/pin.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import type { Offer } from "../../model/placement.ts";
import { deploymentName } from "../../model/spec.ts";
import { callNeedsOf } from "../../model/template.ts";
import type { DeploymentView } from "../../model/views.ts";
import { pause, type Clock } from "../../ports/clock.ts";
import { methods } from "../../wire/calls.ts";
import type { Peers } from "../peers/peers.ts";
import type { Plan } from "./planning.ts";

export interface TargetPorts {
  readonly peers: Peers;
  readonly clock: Clock;
}

export const askTimeoutMs = 3_000;
const pullPauseMs = 500;

/** The node's offers, one for each party; or why it does not take them all, in words for people. */
export async function offersOf(
  { peers }: TargetPorts,
  node: NodeId,
  plan: Plan,
): Promise<Outcome<readonly Offer[], string>> {
  const offers: Offer[] = [];
  const needed = { cpuMillis: 0, memoryBytes: 0 };
  for (const view of plan.views) {
    const { slots = [] } = plan.cargo.parties.find(({ deployment }) => deployment === view.id) ?? {};
    const running = view.replicas.filter(
      ({ replica, phase }) => slots.includes(replica) && phase !== "completed",
    );
    const request = { ...needsAmong(view, plan), deployment: view.id, count: Math.max(1, running.length) };
    const answer = await peers.call(node, methods.call, request, askTimeoutMs).catch(errorMessage);
    const whose = plan.views.length === 1 ? "" : `for ${view.name}: `;
    if (typeof answer === "string") return refused(answer);
    if (answer.kind === "refusal") return refused(`${whose}${answer.refusal.detail}`);
    const { slots: room, free } = answer.offer;
    if (room < request.count) return refused(`${whose}has room for ${room} of ${request.count} replicas`);
    needed.cpuMillis += request.resources.cpuMillis * running.length;
    needed.memoryBytes += request.resources.memoryBytes * running.length;
    if (needed.cpuMillis > free.cpuMillis) return refused("has too little CPU free for all of them together");
    if (needed.memoryBytes > free.memoryBytes)
      return refused("has too little memory free for all of them together");
    offers.push(answer.offer);
  }
  return ok(offers);
}

/** As the target will be asked when the volumes and the other parties are there. */
function needsAmong({ spec }: DeploymentView, { views }: Plan) {
  const { volumes: _volumes, place, ...needs } = callNeedsOf(spec);
  if (place?.on === undefined) return { ...needs, ...(place === undefined ? {} : { place }) };
  const { on, ...rest } = place;
  const left = on.filter((constraint) => !views.some((one) => constraint === `runs=${deploymentName(one)}`));
  return { ...needs, place: left.length === 0 ? rest : { ...rest, on: left } };
}

/** Less is better: the machine that the deployments prefer, with the fewest of their replicas, with their images, with the fewest promises. */
export function compareOffers(a: readonly Offer[], b: readonly Offer[]): number {
  const by = (measure: (offer: Offer) => number): number =>
    a.reduce((sum, one) => sum + measure(one), 0) - b.reduce((sum, one) => sum + measure(one), 0);
  return (
    by(({ preferred = 0 }) => -preferred) ||
    by(({ held }) => held) ||
    by(({ hasImages }) => -Number(hasImages)) ||
    by(({ promises }) => promises)
  );
}

/** Resolves when the node has all images; with why it cannot get one. */
export async function bringImages(
  { peers, clock }: TargetPorts,
  node: NodeId,
  plan: Plan,
  signal: AbortSignal,
): Promise<string | undefined> {
  for (const view of plan.views) {
    const { name, place } = needsAmong(view, plan);
    const request = {
      ...{ deployment: view.id, template: view.spec.template, ...pinsField(view.pins) },
      // No promise has the number 0, so no room counts as free.
      replaces: `${view.id}.0.00000000/0`,
      ...(name === undefined ? {} : { name }),
      ...(place === undefined ? {} : { place }),
    };
    while (!signal.aborted) {
      const answer = await peers.call(node, methods.prepare, request, askTimeoutMs);
      if (answer.kind === "ready") break;
      if (answer.kind === "refusal") return answer.refusal.detail;
      if (answer.kind === "fault")
        return `${answer.detail}; ${commandName("load-image")} there brings an image without a registry`;
      await pause(clock, pullPauseMs, signal);
    }
  }
  return undefined;
}
