/**
 * Prepares a node before an update stops a replica. The node pulls the images and confirms that it has
 * capacity, counting the old replica's resources as free. The old replica keeps running until a node has
 * confirmed.
 *
 * Nodes are ranked by the deployment's placement preference, then by the fewest other replicas in their zone
 * and on the node, so that replicas spread out again. A tie goes to the old replica's node. If a node lacks
 * capacity, the next node is asked. If the images cannot be pulled, no other node is asked, because the user
 * must fix the spec.
 */
import { causeText } from "../../../model/causes/cause.ts";
import type { NodeId, PromiseId } from "../../../model/ids.ts";
import { storedWaitingUpdateText } from "../../../model/scheduling/unschedulable.ts";
import { pinsField } from "../../../model/images/pin.ts";
import type { Refusal } from "../../../model/scheduling/offers.ts";
import { isEverywhere, specMisfit, specPreference, isPacked } from "../../../model/scheduling/constraints.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import { callNeedsOf, keepsOwnData, sharedVolumesOf } from "../../../model/deployment/template.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { Instant } from "../../machine.ts";
import { nodeName, isCordonTolerated } from "../fleet.ts";
import type { PreparationResponse, CohortEffect } from "../messages.ts";
import { heldInZones, isFull } from "./misplaced.ts";
import { noPlace, noReasons, refusedData, type Reasons } from "./reasons.ts";
import { isOccupying, isServing, type PromiseRecord, type CohortState } from "../state.ts";
import type { LeaderStep } from "../leader/leader-step.ts";
import { cannotRun } from "../../../model/runtimes/advertised.ts";
import { storageNeedOf } from "../../../model/storage/replication.ts";
import { withoutDocument } from "../../../model/deployment/template-document.ts";
import { compareReliability } from "../../../model/fleet/outages.ts";
import { withinHolderLimit } from "./fleet-search.ts";
import { followedPrimary } from "../shared-volumes/volume-nodes.ts";
import { findCause } from "../../../model/causes/parse.ts";
import { heldVolumesOf } from "../../../model/storage/guest.ts";
import { isResourceName } from "../../../model/scheduling/resources.ts";

interface PrepareRequest {
  readonly promise: PromiseId;
  readonly replica: number;
  readonly templateHash: string;
  readonly node: NodeId;
  /** The refusals of the current round. A new round starts after a backoff, because refusals can end. */
  readonly refusedBy: ReadonlyMap<NodeId, Refusal>;
  /** The refusals of the last complete round, which the status shows until the current round ends. */
  readonly lastRound?: ReadonlyMap<NodeId, Refusal>;
  /** Reason why the images cannot be pulled. */
  readonly fault?: Extract<PreparationResponse, { readonly kind: "fault" }> | undefined;
  /** A user request has arrived since the last pull failure or refusal, which may therefore be outdated. */
  readonly isDoubted?: boolean;
  readonly requestAt: Instant;
}

/** Maximum number of nodes to ask before backing off. */
const nodesMax = 5;

export class Preparation {
  #request: PrepareRequest | undefined;
  #response: PreparationResponse | undefined;

  /** Cancels the preparation, because no replica needs replacing. */
  cancel(): void {
    this.#request = undefined;
  }

  handleResponse(node: NodeId, replaces: PromiseId, hash: string, response: PreparationResponse): void {
    const request = this.#request;
    if (request?.node === node && request.promise === replaces && request.templateHash === hash)
      this.#response = response;
  }

  /** Asks the node again immediately, because the user may have fixed the problem. */
  reconsider(now: Instant): void {
    if (this.#request !== undefined) this.#request = { ...this.#request, isDoubted: true, requestAt: now };
  }

  deadline(): Instant | undefined {
    return this.#request?.requestAt;
  }

  /**
   * Returns the node that is prepared to run this replica's replacement, or undefined if there is none yet.
   */
  check(step: LeaderStep, outdated: PromiseRecord): NodeId | undefined {
    const { id, replica } = outdated;
    const node = isOccupying(outdated) ? outdated.node : first(step, outdated);
    const { state, fleet, now, options } = step;
    const { templateHash } = state;
    const before = this.#request;
    const isThere = before !== undefined && (before.node === node || fleet.alive.has(before.node));
    const isSame = isThere && before.promise === id && before.templateHash === templateHash;
    let request: PrepareRequest = isSame
      ? before
      : {
          promise: id,
          replica,
          templateHash,
          node: first(step, outdated),
          refusedBy: new Map(),
          requestAt: now,
        };
    const response = isSame ? this.#response : undefined;
    this.#response = undefined;
    if (response?.kind === "ready") {
      this.#request = undefined;
      return request.node;
    }
    if (response?.kind === "fault")
      request = { ...request, fault: response, isDoubted: false, requestAt: now + options.backoffMaxMs };
    if (response?.kind === "refusal") {
      const refusedBy = new Map([...request.refusedBy, [request.node, response.refusal]]);
      const next = dataNodeOf(step, refusedBy, response.refusal) ?? nextOf(step, outdated, refusedBy);
      request = { ...request, fault: undefined };
      const needs = { deployment: state.deployment, count: 1, ...callNeedsOf(state.spec) };
      const isSearching =
        next === undefined &&
        !state.homes.has(replica) &&
        step.search.widen(step, needs, [...refusedBy.values()]);
      request =
        next === undefined
          ? {
              ...request,
              node,
              refusedBy: new Map(),
              ...(isSearching ? {} : { lastRound: refusedBy }),
              isDoubted: false,
              requestAt: now + (isSearching ? options.resendMs : options.backoffMaxMs),
            }
          : { ...request, node: next, refusedBy, requestAt: now };
    }
    if (request.requestAt <= now) {
      request = { ...request, requestAt: now + options.resendMs };
      step.emit(prepareEffect(state, request.node, outdated));
    }
    this.#request = request;
    return undefined;
  }

  /** Whether every node has refused, and at least one for a lack of resources. */
  get lacksRoom(): boolean {
    return this.#request?.lastRound?.values().some(({ reason }) => isResourceName(reason)) === true;
  }

  /** Returns the reasons why the update is blocked. */
  reasons(step: LeaderStep): Reasons {
    const request = this.#request;
    const reasons = request === undefined ? noReasons : reasonsOf(step, request);
    return request?.isDoubted === true && reasons.key !== "" ? { ...reasons, obstacles: undefined } : reasons;
  }
}

/** Returns the request with which a node prepares to run the desired template in place of a promise. */
export function prepareEffect(
  { deployment, spec, pins, templateHash }: CohortState,
  to: NodeId,
  { id, replica }: PromiseRecord,
): Extract<CohortEffect, { readonly kind: "prepare" }> {
  const volumes = sharedVolumesOf(spec);
  return {
    kind: "prepare",
    to,
    replaces: id,
    templateHash,
    deployment,
    template: withoutDocument(spec.template),
    ...pinsField(pins.get(templateHash)),
    ...(volumes.length === 0 ? {} : { volumes }),
    name: deploymentName(spec),
    ...omitUndefined({ place: spec.place }),
    ...storageNeedOf(spec, replica),
  };
}

function reasonsOf(step: LeaderStep, request: PrepareRequest): Reasons {
  const { node, replica, fault } = request;
  const refusedBy = request.lastRound ?? request.refusedBy;
  const { fleet, state } = step;
  if (fault !== undefined) {
    const { kind: _kind, ...what } = fault;
    const obstacle = { kind: "no-image", nodeName: nodeName(fleet, node), ...what } as const;
    const line = storedWaitingUpdateText([
      causeText("named", { name: obstacle.nodeName, cause: fault.detail }),
    ]);
    return { key: "update:image", lines: [line], obstacles: [obstacle] };
  }
  if (refusedBy.size === 0) return noReasons;
  // The import of a shared volume waits for this reason (node/replication/plain-users.ts).
  const unmounted = findCause(refusedBy.get(followedPrimary(step) ?? "")?.detail, "volume-not-mounted");
  if (unmounted !== undefined)
    return {
      ...noReasons,
      key: "update:volume",
      lines: [causeText("update-awaits-volume", unmounted.fields)],
    };
  const refusal = refusedBy.get(state.homes.get(replica) ?? "");
  // A node that cannot reach a registry refuses with the reason `policy`. Do not report that as a problem
  // with the slot's data.
  if (refusal !== undefined && refusal.reason !== "policy")
    return refusedData(step, { node: refusal.node, replicas: [replica], refusal });
  const details = [...refusedBy].map(([id, { detail }]) =>
    causeText("named", { name: nodeName(fleet, id), cause: detail }),
  );
  if (fleet.partial !== undefined && request.lastRound === undefined) return noReasons;
  return noPlace(step, { key: `update:${details.length}`, lines: [storedWaitingUpdateText(details)] });
}

function first(step: LeaderStep, outdated: PromiseRecord): NodeId {
  const { node } = outdated;
  // The export of a shared replicated volume waits for a request to the volume's node.
  const old = step.state.templates.get(outdated.templateHash);
  if (old !== undefined && heldVolumesOf(old).length > 0 && sharedVolumesOf(step.state.spec).length > 0)
    return node;
  const mayMove = step.fleet.alive.has(node) || !isOccupying(outdated);
  return mayMove ? (nextOf(step, outdated, new Map()) ?? node) : node;
}

/** Returns the node that has the replacement's shared volume, if that node can be asked. */
function dataNodeOf(
  { fleet, state }: LeaderStep,
  refusedBy: ReadonlyMap<NodeId, Refusal>,
  { home: dataNode }: Refusal,
): NodeId | undefined {
  const isOpen = dataNode !== undefined && fleet.alive.has(dataNode) && !refusedBy.has(dataNode);
  return isOpen && !keepsOwnData(state.spec.template) ? dataNode : undefined;
}

function nextOf(
  step: LeaderStep,
  outdated: PromiseRecord,
  refusedBy: ReadonlyMap<NodeId, Refusal>,
): NodeId | undefined {
  if (refusedBy.size >= nodesMax) return undefined;
  const { fleet, state } = step;
  const primary = state.spec.holder === undefined ? followedPrimary(step) : undefined;
  if (primary !== undefined) return refusedBy.has(primary) ? undefined : primary;
  const { id, node: own, replica } = outdated;
  const { place } = state.spec;
  const others = [...state.promises.values()].filter((promise) => promise.id !== id && isServing(promise));
  const heldIn = heldInZones(state, fleet, outdated);
  const isBound = state.homes.has(replica) || isEverywhere(place);
  // If the old replica's node is at its limit for this deployment, the old replica would have to stop first,
  // so prefer other nodes.
  const isLast = isFull(state, own);
  // The other current copy is asked only after the primary has refused.
  const copies = refusedBy.has(own) ? (state.copies.get(replica)?.current ?? []) : [];
  const beside = (node: NodeId): number => others.filter((promise) => promise.node === node).length;
  // A node refuses with `policy` if the image lacks its architecture. After two such refusals, the rest of that
  // architecture is asked last.
  const refusing = [...refusedBy].flatMap(([node, { reason }]) =>
    reason === "policy" ? (fleet.alive.get(node) ?? []) : [],
  );
  return withinHolderLimit(step, [...fleet.alive.values()], (one) => one.id)
    .filter((one) => !refusedBy.has(one.id) && (one.isLeaving !== true || isCordonTolerated(one, place)))
    .filter((one) => (isBound ? one.id === own || copies.includes(one.id) : one.isClosed !== true))
    .filter((one) => specMisfit(state.spec, one) === undefined)
    .map((one) => ({
      ...one,
      // A node without the runtime is still asked last, so that its refusal explains the wait.
      isLacking: Number(cannotRun(one, state.spec.template)),
      isUnlikely: Number(
        refusing.filter(({ architecture }) => architecture === one.architecture).length >= 2,
      ),
      preferred: specPreference(state.spec, one),
      inZone: heldIn.get(one.zone) ?? 0,
      beside: beside(one.id),
      isOther: Number((one.id !== own) !== isLast),
    }))
    .toSorted(
      (a, b) =>
        a.isLacking - b.isLacking ||
        a.isUnlikely - b.isUnlikely ||
        b.preferred - a.preferred ||
        (isPacked(place)
          ? compareReliability(a, b) || a.isOther - b.isOther || a.free.memoryBytes - b.free.memoryBytes
          : a.inZone - b.inZone ||
            Math.sign(a.beside) - Math.sign(b.beside) ||
            compareReliability(a, b) ||
            a.beside - b.beside ||
            a.isOther - b.isOther ||
            b.free.memoryBytes - a.free.memoryBytes) ||
        (a.id < b.id ? -1 : 1),
    )[0]?.id;
}
