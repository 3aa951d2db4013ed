/**
 * Slots whose data is on a node are awarded there without asking others. A node that has refused one is asked by a call from
 * then on, which leaves nothing in the log, and gets the next award when it answers otherwise.
 */
import type { NodeId } from "../../../model/ids.ts";
import type { CallAnswer, Refusal } from "../../../model/placement.ts";
import { deploymentName } from "../../../model/spec.ts";
import type { Instant } from "../../machine.ts";
import type { CohortOptions } from "../options.ts";
import { earlier, type StewardStep } from "../steward-step.ts";
import { waitingReasons, type BoundSlot } from "./homes.ts";
import { joined, refusedData, type Reasons } from "./reasons.ts";

interface Refused {
  readonly refusal: Refusal;
  /** Refusals in a row before this one. */
  readonly attempt: number;
  /** When it is asked again; once it was, when it is awarded to without an answer. */
  readonly dueAt: Instant;
  readonly callId?: number;
  /** Something has changed since it refused. */
  readonly isDoubted?: true;
}

/** Asks a node for a place for so many replicas; the answer is the id of the call. */
type Call = (node: NodeId, count: number) => number;

export class HomeDesk {
  readonly #options: CohortOptions;
  readonly #refused = new Map<NodeId, Refused>();

  constructor(options: CohortOptions) {
    this.#options = options;
  }

  awardKept(node: NodeId): void {
    this.#refused.delete(node);
  }

  awardRefused(node: NodeId, refusal: Refusal, now: Instant): void {
    const attempt = (this.#refused.get(node)?.attempt ?? -1) + 1;
    const { backoffMinMs, backoffMaxMs } = this.#options;
    const dueAt = now + Math.min(backoffMinMs * 2 ** Math.min(attempt, 30), backoffMaxMs);
    this.#refused.set(node, { refusal, attempt, dueAt });
  }

  answer(callId: number, node: NodeId, answer: CallAnswer, now: Instant): void {
    const before = this.#refused.get(node);
    if (before?.callId !== callId) return;
    if (answer.kind === "refusal" && refusesAward(answer.refusal, before.refusal))
      this.awardRefused(node, answer.refusal, now);
    else this.#refused.set(node, { ...before, dueAt: now });
  }

  /** What nodes have said may not hold any more: they are asked at once. */
  reconsider(now: Instant): void {
    for (const [node, { refusal, attempt }] of this.#refused)
      this.#refused.set(node, { refusal, attempt, dueAt: now, isDoubted: true });
  }

  /** Says why slots wait, and when to look again. `uncleared`: nodes that take nothing yet. */
  advance(
    step: StewardStep,
    bound: readonly BoundSlot[],
    { uncleared, call }: { readonly uncleared: ReadonlySet<NodeId>; readonly call: Call },
  ): { readonly reasons: Reasons; readonly againAt: Instant | undefined } {
    const awards: BoundSlot[] = [];
    const reasons: Reasons[] = [];
    let againAt: Instant | undefined;
    const there = bound.filter(({ node }) => !step.isLost(node));
    for (const [node, slots] of Map.groupBy(there, (slot) => slot.node)) {
      const refused = this.#look(step, node, () => call(node, slots.length));
      if (refused !== undefined) {
        const replicas = slots.map(({ replica }) => replica);
        const told = refusedData(step, { node, replicas, refusal: refused.refusal });
        reasons.push(refused.isDoubted === true ? { ...told, obstacles: undefined } : told);
      }
      if (refused !== undefined && refused.dueAt > step.now) againAt = earlier(againAt, refused.dueAt);
      else if (step.fleet.alive.has(node) && !uncleared.has(node)) awards.push(...slots);
    }
    const { templateHash, spec } = step.state;
    if (awards.length > 0 && !step.isInFlight("award"))
      step.propose({ kind: "award", templateHash, awards, reason: "its data is there" });
    const away = bound.filter(({ node }) => step.isLost(node));
    return { reasons: joined(waitingReasons(away, step.fleet, deploymentName(spec)), ...reasons), againAt };
  }

  #look({ now }: StewardStep, node: NodeId, call: () => number): Refused | undefined {
    const refused = this.#refused.get(node);
    if (refused === undefined || refused.dueAt > now || refused.callId !== undefined) return refused;
    const asked = { ...refused, callId: call(), dueAt: now + this.#options.callTimeoutMaxMs };
    this.#refused.set(node, asked);
    return asked;
  }
}

/** A node takes awards that it would not volunteer for: when it is cordoned, and when less important replicas can make room. */
function refusesAward(said: Refusal, before: Refusal): boolean {
  const isSame = said.reason === before.reason && said.home === before.home;
  return isSame && said.displaces === undefined && said.isClosed !== true;
}
