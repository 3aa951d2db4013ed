/**
 * The calls that a leader retries until the node responds: awards, releases and inquiries (requests for the
 * status of all replicas on a node). Pending awards and releases are derived from the replicated state on
 * each step. Only the send times are kept here, so a new leader simply resends everything.
 */
import { causeText } from "../../../model/causes/cause.ts";
import type { NodeId, PromiseId } from "../../../model/ids.ts";
import { pinsField } from "../../../model/images/pin.ts";
import type { PromiseTerms } from "../../../model/cohort/promise.ts";
import type { Instant } from "../../machine.ts";
import { forgetUnknownNodes, isUnknown, nodeName } from "../fleet.ts";
import { termsOfTry } from "../jobs/tries.ts";
import { isRunning, type CohortState, type PromiseRecord } from "../state.ts";
import { earlier, type LeaderStep } from "./leader-step.ts";
import { keptImages, lacksPins, pinsOfAward } from "../versions/pins.ts";
import { portWaitOf, requiredPortsOf } from "../versions/port-wait.ts";
import { reloadedConfigs } from "../../../model/storage/config.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { CohortCommand } from "../log/commands.ts";
import { ownConfigsBytesMax, reloadedOwnConfigs } from "../../../model/storage/own-config.ts";
import { silenceWaitMs } from "../../../model/jobs/run-wait.ts";
import { isOpenAttempt } from "./awaited-nodes.ts";
import { deathField } from "./returning-nodes.ts";
import { withCurrentSets } from "../../../model/storage/config-set.ts";

interface Sent {
  readonly firstAt: Instant;
  readonly dueAt: Instant;
}

interface Inquiry {
  readonly id: number;
  readonly dueAt: Instant;
  /**
   * The node's promises when the inquiry was first sent. The node no longer has any promise that its response
   * omits.
   */
  readonly expected: ReadonlySet<PromiseId>;
  readonly since: Instant;
}

export class PendingCalls {
  readonly #awards = new Map<PromiseId, Sent>();
  readonly #releases = new Map<PromiseId, Sent>();
  readonly #inquiries = new Map<NodeId, Inquiry>();
  readonly #toInquire = new Set<NodeId>();
  #nextInquiry = 1;
  #deadline: Instant | undefined;

  /**
   * Schedules a request for the status of all replicas on the node. The request also tells the node who the
   * leader is.
   */
  inquire(node: NodeId): void {
    this.#toInquire.add(node);
    this.#inquiries.delete(node);
  }

  /** Records that the awards of the initial state have been sent, so that they are only resent when overdue. */
  firstAwardsSent(step: LeaderStep): void {
    this.#due(step, this.#awards, [...step.state.promises.values()]);
  }

  isInquiring(node: NodeId): boolean {
    return this.#toInquire.has(node) || this.#inquiries.has(node);
  }

  get hasOpenInquiries(): boolean {
    return this.#toInquire.size > 0 || this.#inquiries.size > 0;
  }

  /**
   * Records that the node has accepted the release. From then on the release is resent only to check
   * progress.
   */
  releaseAccepted(promise: PromiseId, dueAt: Instant): void {
    const sent = this.#releases.get(promise);
    if (sent !== undefined) this.#releases.set(promise, { ...sent, dueAt });
  }

  /**
   * Restarts the award's timeout while the node preempts other replicas, because those replicas may take a
   * long time to stop.
   */
  preemptionStarted(promise: PromiseId, now: Instant): void {
    const sent = this.#awards.get(promise);
    if (sent !== undefined) this.#awards.set(promise, { ...sent, firstAt: now });
  }

  /**
   * Closes the inquiry and returns the promises that a complete response must list. Returns undefined if
   * `inquiry` is not the ID of the node's open inquiry.
   */
  completeInquiry(node: NodeId, inquiry: number): ReadonlySet<PromiseId> | undefined {
    const open = this.#inquiries.get(node);
    if (open?.id !== inquiry) return undefined;
    this.#inquiries.delete(node);
    return open.expected;
  }

  deadline(): Instant | undefined {
    return this.#deadline;
  }

  /**
   * Sends the calls that are due.
   * - `isSettling`: whether the promise's outcome is being decided or is not committed yet.
   * - `makesRoom`: whether the award may preempt replicas of lower priority.
   */
  advance(
    step: LeaderStep,
    {
      isSettling,
      makesRoom,
    }: {
      readonly isSettling: (promise: PromiseId) => boolean;
      readonly makesRoom: (promise: PromiseRecord) => boolean;
    },
  ): void {
    this.#deadline = undefined;
    this.#forgetGone(step);
    this.#sendInquiries(step);
    const awards = new Map<NodeId, PromiseRecord[]>();
    const releases = new Map<NodeId, PromiseRecord[]>();
    for (const promise of step.state.promises.values()) {
      if (promise.stage === "promised" || !step.fleet.alive.has(promise.node)) continue;
      if (isSettling(promise.id)) continue;
      const queue = promise.stage === "awarded" ? awards : releases;
      const ofNode = queue.get(promise.node);
      if (ofNode === undefined) queue.set(promise.node, [promise]);
      else ofNode.push(promise);
    }
    this.#sendAwards(step, awards, makesRoom);
    this.#sendReleases(step, releases);
  }

  #sendAwards(
    step: LeaderStep,
    byNode: ReadonlyMap<NodeId, readonly PromiseRecord[]>,
    makesRoom: (promise: PromiseRecord) => boolean,
  ): void {
    for (const [to, waiting] of byNode) {
      const overdue = waiting.filter((promise) => {
        const sent = this.#awards.get(promise.id);
        const timeoutMs = isOpenAttempt(step.state, promise) ? silenceWaitMs : step.options.awardTimeoutMs;
        const isOverdue = sent !== undefined && step.now >= sent.firstAt + timeoutMs;
        return isOverdue && !step.isLeased(promise.id);
      });
      if (overdue.length > 0 && !step.isInFlight("break"))
        step.propose({
          kind: "break",
          promises: overdue.map((promise) => promise.id),
          reason: causeText("award-timeout", { node: nodeName(step.fleet, to) }),
        });
      const due = this.#due(step, this.#awards, waiting);
      for (const [isPressing, together] of Map.groupBy(due, makesRoom)) {
        const promises = together.map((one) => ({
          ...termsOf(step.state, one),
          ...portWaitOf(step, one),
          ...requiredPortsOf(step.state, one),
          ...(isRedundant(step, one) && { isRedundant: true as const }),
        }));
        const how = isPressing ? ({ makesRoom: true } as const) : {};
        for (const batch of inBatches(promises))
          step.emit({ kind: "award", to, promises: batch, cohort: step.cohort, ...how });
      }
    }
  }

  #sendReleases(step: LeaderStep, byNode: ReadonlyMap<NodeId, readonly PromiseRecord[]>): void {
    for (const [to, waiting] of byNode) {
      const due = this.#due(step, this.#releases, waiting);
      for (const stage of ["releasing", "broken"] as const) {
        const promises = due.filter((promise) => promise.stage === stage).map((promise) => promise.id);
        if (promises.length === 0) continue;
        const reason = stage === "broken" ? causeText("replaced") : causeText("not-needed");
        step.emit({ kind: "release", to, promises, reason, cohort: step.cohort });
      }
    }
  }

  #sendInquiries(step: LeaderStep): void {
    const { now, options, state } = step;
    for (const node of this.#toInquire) {
      const expected = new Set<PromiseId>();
      for (const promise of state.promises.values())
        if (promise.node === node && promise.stage !== "awarded") expected.add(promise.id);
      this.#inquiries.set(node, { id: this.#nextInquiry, dueAt: now, since: now, expected });
      this.#nextInquiry += 1;
    }
    this.#toInquire.clear();
    // A partial view drops its unknown nodes below, after they have had time to respond.
    if (step.fleet.partial === undefined) forgetUnknownNodes(this.#inquiries, step.fleet);
    for (const [to, inquiry] of this.#inquiries) {
      if (step.isLost(to)) this.#inquiries.delete(to);
      // A node with replicas of another lineage may never enter a partial view.
      const isStranger = step.fleet.partial !== undefined && isUnknown(step.fleet, to);
      if (isStranger && now > inquiry.since + options.unknownGraceMs) this.#inquiries.delete(to);
      if (!step.fleet.alive.has(to) && !(isStranger && this.#inquiries.has(to))) continue;
      let { dueAt } = inquiry;
      if (dueAt <= now) {
        dueAt = now + options.inquiryResendMs;
        this.#inquiries.set(to, { ...inquiry, dueAt });
        const { cohort } = step;
        const isAnew = lacksNetworks(step, to) || lacksPins(state, to) ? ({ isAnew: true } as const) : {};
        const copies = reloadedConfigs(state.spec.template);
        const ownConfigs = reloadedOwnConfigs(state.spec.template);
        const reloads = {
          ...(copies.length === 0 ? {} : { copies }),
          ...(ownConfigs.length === 0 ? {} : { ownConfigs }),
          ...omitUndefined({ configSets: state.spec.template.configSets }),
        };
        const death = deathField(state, step.fleet, to);
        step.emit({ kind: "inquire", to, inquiry: inquiry.id, cohort, ...isAnew, ...reloads, ...death });
      }
      this.#deadline = earlier(this.#deadline, dueAt);
    }
  }

  /** Returns the promises to send now, and marks them as sent. */
  #due(
    step: LeaderStep,
    sentById: Map<PromiseId, Sent>,
    waiting: readonly PromiseRecord[],
  ): readonly PromiseRecord[] {
    const { now, options } = step;
    return waiting.filter(({ id }) => {
      const sent = sentById.get(id);
      const isDue = sent === undefined || sent.dueAt <= now;
      const dueAt = isDue ? now + options.resendMs : sent.dueAt;
      if (isDue) sentById.set(id, { firstAt: sent?.firstAt ?? now, dueAt });
      this.#deadline = earlier(this.#deadline, dueAt);
      return isDue;
    });
  }

  #forgetGone({ state, fleet }: LeaderStep): void {
    for (const id of this.#awards.keys()) {
      const promise = state.promises.get(id);
      // An award's timeout starts again when its node returns, for example from an upgrade.
      if (promise?.stage !== "awarded" || !fleet.alive.has(promise.node)) this.#awards.delete(id);
    }
    for (const id of this.#releases.keys()) if (!state.promises.has(id)) this.#releases.delete(id);
  }
}

/**
 * Returns whether another replica is running, or has an earlier pending award. Replicas that are being replaced
 * do not count, because the node keeps the result for later reboots.
 */
function isRedundant({ state, fleet }: LeaderStep, promise: PromiseRecord): boolean {
  let isEarlier = true;
  return state.promises.values().some((other) => {
    isEarlier &&= other.id !== promise.id;
    if (other.templateHash !== promise.templateHash || state.replacements.has(other.replica)) return false;
    return fleet.alive.has(other.node) && (isRunning(other) || (isEarlier && other.stage === "awarded"));
  });
}

/** Splits an award so that each part fits into a message, although every promise carries its own configs. */
function inBatches(promises: readonly PromiseTerms[]): readonly (readonly PromiseTerms[])[] {
  let length = 0;
  const batches = Map.groupBy(promises, ({ template }) => {
    for (const { content } of template.ownConfigs ?? []) length += content.length;
    return Math.floor(length / ownConfigsBytesMax);
  });
  return [...batches.values()];
}

const kindsThatChangeConfigs: ReadonlySet<string> = new Set([
  "configs",
  "declare",
  "awaited",
  "met",
  "answer",
  "report",
]);

/**
 * Returns the nodes that need an inquiry after this entry, because an inquiry also delivers the contents of
 * configs that are reloaded without a restart. A node that has just accepted an award is included, because
 * the award may have carried older contents. A status report can take the place of the response to an award.
 */
export function nodesToReload(
  { spec, promises }: CohortState,
  command: CohortCommand,
  before: CohortState,
): readonly NodeId[] {
  const mayChange = kindsThatChangeConfigs.has(command.kind);
  // A rollback restores the own configs of the earlier version.
  const mayChangeOwn = mayChange || command.kind === "undo" || command.kind === "failed";
  const isNeeded =
    (mayChange && reloadedConfigs(spec.template).length > 0) ||
    (mayChangeOwn &&
      (spec.template.configSets !== undefined || reloadedOwnConfigs(spec.template).length > 0));
  if (!isNeeded) return [];
  const isAccepted = ({ id, stage }: PromiseRecord): boolean =>
    command.kind === "answer"
      ? command.promised.includes(id)
      : stage === "promised" && before.promises.get(id)?.stage === "awarded";
  return [...promises.values()]
    .filter((promise) => (command.kind !== "answer" && command.kind !== "report") || isAccepted(promise))
    .map(({ node }) => node);
}

/**
 * Returns whether the logged status of a replica on `node` lacks the replica's network addresses. The
 * addresses are missing in old stored reports.
 */
function lacksNetworks({ state }: LeaderStep, node: NodeId): boolean {
  return [...state.promises.values()].some(
    (promise) => promise.node === node && promise.stage === "promised" && promise.network === undefined,
  );
}

/**
 * Builds the terms of an award (the template, pins and identity of the replica) from the promise's replicated
 * record.
 */
export function termsOf(state: CohortState, promise: PromiseRecord): PromiseTerms {
  const template = withCurrentSets(
    state.templates.get(promise.templateHash) ?? state.spec.template,
    state.spec.template,
  );
  const kept = keptImages(state, promise.templateHash);
  return {
    id: promise.id,
    group: state.group,
    deployment: state.deployment,
    namespace: state.spec.namespace,
    name: state.spec.name,
    epoch: state.epoch,
    replica: promise.replica,
    templateHash: promise.templateHash,
    template,
    ...termsOfTry(state, promise, template),
    ...pinsField(pinsOfAward(state, promise.templateHash, template)),
    ...(template.copies === undefined && state.hadCopies === true ? { mustExport: true } : {}),
    ...(kept.length === 0 ? {} : { keptImages: kept }),
    ...omitUndefined({
      guarantee: template.copies === undefined ? state.spec.guarantee : ("exclusive" as const),
    }),
  };
}
