/**
 * Keeps a deployment's images on the node that would take over, so that a failover needs no registry. An earlier
 * copy is released only once its replacement is ready. Nodes report changes, so a ready copy is only renewed.
 */
import { backoffMs } from "../../../model/backoff.ts";
import { callNeedsOf, imagesOf } from "../../../model/deployment/template.ts";
import { withoutDocument } from "../../../model/deployment/template-document.ts";
import type { NodeId } from "../../../model/ids.ts";
import { standbyKeptMs, type ImageCopies, type StandbyResponse } from "../../../model/images/image-copies.ts";
import { referenceWith } from "../../../model/images/pin.ts";
import type { Instant } from "../../machine.ts";
import { earlier, type Controller, type LeaderStep } from "../leader/leader-step.ts";
import type { Candidate, CohortInput } from "../messages.ts";
import { standbyCandidates, standbyNeedOf, type StandbyNeed } from "./standby-nodes.ts";

/** The latest request to one node. */
interface Copy {
  /** Identifies the images, and the run of the node's agent. */
  readonly key: string;
  readonly specVersion: number;
  readonly request: number;
  response: StandbyResponse;
  askAt: Instant;
  unanswered: number;
}

/** The delay after a change, which keeps copies out of the way of an apply or a failover. */
const settleMs = 2_000;
/** The interval of requests for a copy in progress, in case a message is lost. */
const pollMs = 10_000;
const retryMs = { min: 10_000, max: 10 * 60_000 };
/** This many requests in a row without a response count as a refusal. */
const unansweredMax = 3;
const holdersMax = 3;

export class StandbyController implements Controller {
  readonly #copies = new Map<NodeId, Copy>();
  #seen: readonly unknown[] = [];
  #dueAt: Instant | undefined;
  #retryAt: Instant | undefined;
  #retries = 0;
  #requests = 0;

  deadline(): Instant | undefined {
    return this.#dueAt;
  }

  handleResponse(
    { node, request, response }: Extract<CohortInput, { kind: "standby-answer" }>,
    now: Instant,
  ): void {
    const copy = this.#copies.get(node);
    if (copy?.request !== request) return;
    // A copy that is evicted again and again must not shorten the backoff.
    if (copy.response.kind === "ready" && response.kind === "ready") this.#retries = 0;
    [copy.response, copy.unanswered] = [response, 0];
    if (response.kind === "ready") copy.askAt = now + standbyKeptMs / 2;
    this.#dueAt = now;
  }

  askAgain(node: NodeId, now: Instant): void {
    const copy = this.#copies.get(node);
    if (copy === undefined || isRefusal(copy.response)) return;
    copy.response = { kind: "copying" };
    copy.askAt = this.#dueAt = now;
  }

  advance(step: LeaderStep): void {
    const seen = [step.state, step.fleet, step.volumes];
    const hasChanged = seen.some((one, at) => one !== this.#seen[at]);
    this.#seen = seen;
    if (hasChanged && (this.#copies.size > 0 || standbyNeedOf(step.state)?.isEarly === false))
      this.#dueAt = earlier(this.#dueAt, step.now + settleMs);
    if (step.now < (this.#dueAt ?? Infinity)) return;
    this.#dueAt = undefined;
    const need = standbyNeedOf(step.state);
    if (need === undefined) this.#releaseExcept(step, []);
    else if (!need.isEarly) this.#reconcile(step, need);
  }

  status(step: LeaderStep): ImageCopies | undefined {
    const need = standbyNeedOf(step.state);
    if (need === undefined) return undefined;
    const candidates = standbyCandidates(step, need).map((node) => ({
      node,
      ...this.#responseOf(need, node),
    }));
    const nodes = candidates.flatMap(({ node, kind }) => (kind === "ready" ? node.name : [])).toSorted();
    const hasSpares = candidates.length === 0 && new Set(need.replicas.map(({ node }) => node)).size > 1;
    if (nodes.length >= need.count || hasSpares) return { nodes, state: "ready" };
    const chosen = this.#choose(step, need);
    if (chosen.some((node) => this.#responseOf(need, node).kind === "copying"))
      return { nodes, state: "copying" };
    const refusals = candidates.flatMap((one) =>
      one.kind === "refusal" ? `${one.node.name}: ${one.detail}` : [],
    );
    if (refusals.length === 0 && candidates.some(({ kind }) => kind === "off"))
      return { nodes, state: "off" };
    return {
      nodes,
      state: "missing",
      detail: refusals.slice(0, 3).join("; ") || "no other machine could run it",
    };
  }

  #reconcile(step: LeaderStep, need: StandbyNeed): void {
    const { fleet, now, state } = step;
    const isRetry = now >= (this.#retryAt ?? Infinity);
    for (const [id, copy] of this.#copies) {
      if (copy.unanswered >= unansweredMax && now >= copy.askAt)
        copy.response = { kind: "refusal", detail: "does not respond to the request for a copy" };
      const node = fleet.alive.get(id);
      const isOutdated =
        node === undefined || copy.key !== keyOf(need, node) || copy.specVersion !== state.specVersion;
      if (isRefusal(copy.response) ? isRetry || isOutdated : fleet.dead.has(id)) this.#copies.delete(id);
    }
    const chosen = this.#choose(step, need);
    for (const node of chosen) this.#dueAt = earlier(this.#dueAt, this.#ask(step, need, node));
    const isShort =
      chosen.length < need.count && this.#copies.values().some(({ response }) => response.kind === "refusal");
    if (isRetry || !isShort) this.#retryAt = undefined;
    if (isShort) this.#retryAt ??= now + backoffMs(retryMs.min, retryMs.max, this.#retries++);
    this.#dueAt = earlier(this.#dueAt, this.#retryAt);
    const isReady = (node: Candidate): boolean => this.#responseOf(need, node).kind === "ready";
    // A copy in progress has no value yet, but a ready one protects the deployment until the new one is ready.
    const bridging = chosen.every(isReady) ? [] : [...fleet.alive.values()].filter(isReady);
    this.#releaseExcept(step, [...chosen, ...bridging]);
  }

  #choose(step: LeaderStep, need: StandbyNeed): readonly Candidate[] {
    return standbyCandidates(step, need)
      .filter((node) => !isRefusal(this.#responseOf(need, node)))
      .slice(0, need.count);
  }

  /** Returns the node's latest response about the present images. A node that has given none counts as `copying`. */
  #responseOf(need: StandbyNeed, node: Candidate): StandbyResponse {
    const copy = this.#copies.get(node.id);
    return copy?.key === keyOf(need, node) ? copy.response : { kind: "copying" };
  }

  /** Sends a request if one is due, and returns the time of the next. */
  #ask(step: LeaderStep, need: StandbyNeed, node: Candidate): Instant {
    const { spec, specVersion, group, deployment, pins, templateHash } = need.version;
    const [before, key] = [this.#copies.get(node.id), keyOf(need, node)];
    if (before?.key === key && before.specVersion === specVersion && step.now < before.askAt)
      return before.askAt;
    const [request, askAt] = [++this.#requests, step.now + pollMs];
    const holders = [...need.replicas.map((one) => one.node), ...step.state.voters].filter((id) =>
      step.fleet.alive.has(id),
    );
    const [response, unanswered] = [this.#responseOf(need, node), (before?.unanswered ?? 0) + 1];
    this.#copies.set(node.id, { key, specVersion, request, askAt, response, unanswered });
    step.emit({
      kind: "keep-images",
      to: node.id,
      request,
      group,
      needs: { deployment, count: 1, ...callNeedsOf(spec) },
      template: withoutDocument(spec.template),
      pins: pins.get(templateHash) ?? [],
      holders: [...new Set(holders)].slice(0, holdersMax),
      ...(need.followsVolume && { isRequired: true }),
    });
    return askAt;
  }

  /** Keeps the refusals while a copy is wanted, so that their nodes are not asked again. */
  #releaseExcept(step: LeaderStep, kept: readonly Candidate[]): void {
    const isWanted = standbyNeedOf(step.state) !== undefined;
    for (const [to, { response }] of this.#copies) {
      if (kept.some(({ id }) => id === to) || (isWanted && isRefusal(response))) continue;
      this.#copies.delete(to);
      if (!isRefusal(response)) step.emit({ kind: "release-images", to, deployment: step.state.deployment });
    }
  }
}

function isRefusal({ kind }: StandbyResponse): boolean {
  return kind === "refusal" || kind === "off";
}

function keyOf({ version: { spec, pins, templateHash } }: StandbyNeed, { life }: Candidate): string {
  return [
    life,
    ...imagesOf(spec.template).map((image) => referenceWith(pins.get(templateHash), image)),
  ].join();
}
