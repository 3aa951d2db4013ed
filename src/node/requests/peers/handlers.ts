/** The handlers of RPCs from other nodes. */
import type { StandbyCopies } from "../../promises/admission/standby-copies.ts";
import type * as v from "valibot";
import { causeText } from "../../../model/causes/cause.ts";
import type { CohortRecord } from "../../../model/cohort/cohort-record.ts";
import { isFromLeader, type Message } from "../../../core/consensus/message.ts";
import { deploymentOf, epochOf, type GroupId, type NodeId } from "../../../model/ids.ts";
import type { PromiseView } from "../../../model/views.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { pause, type Clock } from "../../../ports/clock.ts";
import type { Logger } from "../../../ports/logger.ts";
import { methods } from "../../../wire/rpc/methods.ts";
import { eventsHeaderSchema, eventsMethod } from "../../../wire/rpc/streams.ts";
import { decodeAs, jsonOf } from "../../../wire/encoding/codec.ts";
import { groupMessagesSchema } from "../../../wire/cohort/consensus.ts";
import type { Duplex } from "../../../ports/transport.ts";
import type { PromiseTableDriver } from "../../promises/promise-table-driver.ts";
import { Offers, type OffersPorts } from "../../promises/admission/offers.ts";
import { snapshotDataOf } from "../../cohorts/raft/log-encoding.ts";
import {
  withInheritablePredecessors,
  heldOf,
  isForeign,
  runsForOthers,
} from "../../promises/lineage-handover.ts";
import { LateHandover } from "../../promises/late-handover.ts";
import { waitForSecondCopy } from "../../cohorts/raft/second-copy.ts";
import { followHistory } from "../../cohorts/history/history-stream.ts";
import type { Directory } from "../../fleet/directory/directory.ts";
import type { WitnessList } from "../../fleet/witnesses/witness-list.ts";
import type { Membership } from "../../fleet/membership/membership.ts";
import type { CohortMember } from "../../cohorts/cohort-member.ts";
import type { CohortMembers } from "../../cohorts/cohort-members.ts";
import { MessageStream } from "../../peers/message-stream.ts";
import type { Peers } from "../../peers/peers.ts";
import type { Ancestors } from "../../bootstrap/ancestors.ts";
import type { Recovery } from "../../bootstrap/recovery.ts";
import type { Reporter } from "../../promises/reporter.ts";
import type { Turn } from "../../turn/turn.ts";
import { cohortView, deploymentView, type FleetView } from "../../cohorts/views/deployment-views.ts";
import { serveStorageRequest } from "../../cohorts/leader/storage-requests.ts";
import { serveAppliedRequests } from "../../cohorts/routing/applied-requests.ts";
import type { Reservations } from "../../bootstrap/reservations.ts";
import { localCopies } from "../../cohorts/copy-survey.ts";
import { storedHistoryOf } from "../../../core/cohort/log/history-chain.ts";
import { confirmationMaxMs } from "../../cohorts/leader/confirmations.ts";
import { mayBeApplied, type Deadline } from "../../peers/deadlines.ts";
import { promiseViewsSchema } from "../../../wire/views/deployments.ts";

export interface HandlerPorts extends Omit<OffersPorts, "promiseTable"> {
  readonly peers: Peers;
  readonly turn: Turn;
  readonly promiseTable: PromiseTableDriver;
  readonly cohortMembers: CohortMembers;
  readonly directory: Pick<Directory, "held">;
  readonly witnessList: Pick<WitnessList, "absent" | "stopped" | "stored">;
  readonly reservations: Pick<Reservations, "add" | "of">;
  readonly reporter: Reporter;
  readonly view: FleetView;
  readonly logger: Logger;
  readonly ownPromises: () => Promise<readonly PromiseView[]>;
  readonly cohortRecordOf: (deployment: string) => Promise<CohortRecord | undefined>;
  readonly membership: OffersPorts["membership"] & Pick<Membership, "newcomer">;
  readonly ancestors: Ancestors;
  readonly standbyCopies: Pick<StandbyCopies, "keep">;
  readonly recovery: Pick<Recovery, "outranked">;
}

/** Registers the handlers of all RPC methods and streams. */
export function installHandlers(ports: HandlerPorts): void {
  installTableHandlers(ports);
  installCohortHandlers(ports);
  installViewHandlers(ports);
  serveAppliedRequests(ports);
}

function installTableHandlers(ports: HandlerPorts): void {
  const { peers, promiseTable, reporter } = ports;
  const offers = new Offers(ports);
  const handover = new LateHandover(ports);
  peers.handle(methods.call, async (_from, request) => offers.quote(request));
  peers.handle(methods.prepare, (_from, request) => offers.prepare(request));
  peers.handle(methods.keepImages, async (from, request) =>
    ports.standbyCopies.keep(from, request, await offers.objection(request.needs)),
  );
  peers.handle(methods.award, async (from, { cohort, promises, makesRoom }) => {
    reporter.learnLeader(cohort.group, from);
    return promiseTable.awards.take(promises, cohort, makesRoom);
  });
  peers.handle(methods.release, async (from, { cohort: sent, promises, reason }) => {
    const cohort = await withInheritablePredecessors(ports, sent);
    reporter.learnLeader(cohort.group, from);
    const own = promises.filter((promise) => !isForeign(promiseTable, cohort, promise));
    // A promise that has stopped for another lineage will never report to this one.
    const gone = promises.filter((id) => {
      const entry = promiseTable.get(id);
      return entry?.report.phase === "stopped" && entry.terms.group !== cohort.group;
    });
    const { accepted, unknown } = promiseTable.release(own, reason, cohort);
    return { accepted, unknown: [...unknown, ...gone] };
  });
  peers.handle(
    methods.inquire,
    async (from, { cohort: sent, isAnew = false, copies, ownConfigs, configSets, declaredDeadMs }) => {
      if (declaredDeadMs !== undefined)
        promiseTable.outages.declaredDead(sent.group, declaredDeadMs, promiseTable.entries());
      const cohort = await withInheritablePredecessors(ports, sent);
      reporter.learnLeader(cohort.group, from);
      promiseTable.cohortChanged(cohort);
      // If the config contents in the request could not be applied, mark the response as partial. A partial
      // response makes the leader repeat the request, with the config contents.
      const isBehind =
        (copies ?? ownConfigs ?? configSets) !== undefined &&
        !(await promiseTable.reloads.take(cohort, {
          copies: copies ?? [],
          ownConfigs: ownConfigs ?? [],
          configSets,
        }));
      const reports = await Promise.all(
        (await promiseTable.reportsOf(cohort.group, isAnew)).map(promiseTable.withOutput),
      );
      return isBehind || runsForOthers(promiseTable, cohort)
        ? ({ reports, isPartial: true } as const)
        : { reports };
    },
  );
  peers.handle(methods.acknowledge, async (from, { cohort: sent, acked, unknown }) => {
    const cohort = await withInheritablePredecessors(ports, sent);
    reporter.learnLeader(cohort.group, from);
    promiseTable.cohortChanged(cohort);
    const accepted = acked.filter(({ promise }) => promiseTable.hasAuthority(cohort, promise));
    if (accepted.length > 0) promiseTable.acknowledged(accepted);
    const unwanted = unknown.filter((promise) => promiseTable.hasAuthority(cohort, promise));
    // Another lineage may have inherited the promise since its report.
    const own = unwanted.filter((promise) => !isForeign(promiseTable, cohort, promise));
    const released = own.filter((promise) => !handover.delaysRelease(from, cohort, promise));
    if (released.length > 0) promiseTable.release(released, causeText("not-in-deployment"), cohort);
    if (unwanted.length < unknown.length) ports.recovery.outranked(from, cohort);
    return {};
  });
}

function installCohortHandlers(ports: HandlerPorts): void {
  const { peers, cohortMembers, turn, directory } = ports;
  peers.handle(methods.cohortOf, async (_from, { deployment, witnesses: wanted, reserve }) => {
    if (reserve !== undefined) await ports.reservations.add(reserve);
    const reservations = [...ports.reservations.of(deployment)];
    const record = directory.held(deployment);
    const isNew = ports.membership.newcomer.isNew ? ({ isNew: true } as const) : {};
    const known = record === undefined || record.deleted ? {} : { group: record.group };
    const witnesses = wanted && (wanted === "all" ? ports.witnessList.stored() : ports.witnessList.absent());
    const reserved = reservations.length === 0 ? {} : { reservations };
    const stopped = wanted === "absent" ? { stopped: ports.witnessList.stopped() } : {};
    return { ...known, ...isNew, ...reserved, ...stopped, ...(witnesses && { witnesses: [...witnesses] }) };
  });
  peers.handle(methods.report, async (from, { group, reports }) => {
    const member = await cohortMembers.joined(group);
    if (member === undefined) return { kind: "unknown-group" } as const;
    if (!member.isLeader) return notLeader(member);
    member.reported(from, reports);
    return { kind: "taken" } as const;
  });
  peers.handle(methods.lease, async (node, { group, ...renewal }) => {
    const member = await cohortMembers.joined(group);
    if (member === undefined) return { kind: "unknown-group" } as const;
    if (!member.isCurrentLeader) return notLeader(member);
    const { promises, durations } = await member.leases.request({ node, ...renewal });
    return { kind: "granted", promises, ...(durations && { durations }) } as const;
  });
  peers.handle(methods.storage, async (node, { group, promise, request }) => {
    const member = await cohortMembers.joined(group);
    if (member === undefined) return { kind: "unknown-group" } as const;
    const value = await serveStorageRequest(member, { kind: "storage", node, promise, request });
    return value === undefined ? notLeader(member) : ({ kind: "done", value } as const);
  });
  peers.handle(methods.imagesChanged, (node, { group }) => {
    cohortMembers.get(group)?.feed({ kind: "standby-changed", node });
    return {};
  });
  peers.handle(methods.foundCopies, async (_from, { deployment }) => localCopies(ports.disks, deployment));
  peers.handle(methods.claimLock, async (_from, { group, claim, isWaiting }) => {
    const member = await cohortMembers.joined(group);
    if (member === undefined) return { kind: "unknown-group" } as const;
    if (!member.isCurrentLeader) return notLeader(member);
    return (await member.locks.request(claim, isWaiting)) ?? notLeader(member);
  });
  peers.handle(methods.leaveLock, async (_from, { group, leaving }) => {
    const member = await cohortMembers.joined(group);
    if (member === undefined) return { kind: "unknown-group" } as const;
    if (!member.isCurrentLeader) return notLeader(member);
    member.feed({ kind: "lock-left", leaving });
    return { kind: "left" } as const;
  });
  peers.handle(methods.change, async (_from, request, deadline) => {
    const { group, requestId, change, by } = request;
    const member = await cohortMembers.joined(group);
    // Refuse changes while this lineage is being merged into one that supersedes it, because the merge would
    // discard them.
    if (member === undefined || member.standing.kind === "yielding")
      return { kind: "unknown-group" } as const;
    if (!member.isLeader) return relayed(ports, member, request, deadline);
    const outcome = await turn.unlessStoreFails(() => member.change(requestId, change, by, deadline));
    // A deleted cohort records no conflict. The other lineage keeps its spec, and decides when it sees the tombstone.
    if (change.kind === "met" && change.declared?.isDeleted === false && member.state?.status !== "active")
      return {
        kind: "problem",
        problem: { code: "conflict", message: "the deployment is deleted" },
      } as const;
    if (outcome.ok) {
      const isUp = (node: NodeId): boolean => ports.view.member(node)?.status === "alive";
      await waitForSecondCopy({ clock: ports.clock, isUp }, member, outcome.value.index);
      return { kind: "receipt", receipt: outcome.value } as const;
    }
    if (outcome.error.code === "no-steward") return notLeader(member);
    return { kind: "problem", problem: outcome.error } as const;
  });
  peers.handle(methods.found, async (_from, { charter: record, snapshot, lead }) => {
    await turn.unlessStoreFails(() => cohortMembers.bootstrap(record, snapshot, lead));
    return {};
  });
  peers.handle(methods.abandon, async (from, { group }) => {
    // Keep the group if another node has published its cohort record in the meantime, because a user may
    // have been told that the deployment exists.
    const isPublished = ports.directory.held(deploymentOf(group))?.group === group;
    if (!isPublished || from === peers.self) await cohortMembers.abandon(group, from);
    return {};
  });
  peers.handle(methods.remains, async (from, { deployment, group }) => {
    const highest = await cohortMembers.createdOf(deployment);
    const member = (group === undefined ? undefined : cohortMembers.get(group)) ?? highest;
    if (member !== undefined && member.id === (group ?? member.id)) ports.ancestors.queried(member, from);
    const left = member?.remains();
    const held = [...heldOf(ports.promiseTable, deployment)];
    if (group !== undefined && cohortMembers.isQuarantined(group))
      return { held, isQuarantined: true } as const;
    if (member === undefined || left === undefined) return { held };
    const sole = omitUndefined({ soleVoter: member.soleVoter });
    return { held, newest: { group: member.id, ...left, ...sole, state: snapshotDataOf(left.state) } };
  });
  peers.handle(methods.lead, async (_from, { group }) => {
    await (await cohortMembers.joined(group))?.lead();
    return {};
  });
}

const reportPollIntervalMs = 5;

async function waitForReports(clock: Clock, member: CohortMember): Promise<void> {
  while (member.isAwaitingReports) await pause(clock, reportPollIntervalMs);
}

function installViewHandlers({ peers, cohortMembers, view, ownPromises, logger, clock }: HandlerPorts): void {
  peers.handle(methods.traffic, (_from, { group, report }) => {
    cohortMembers.get(group)?.feed({ kind: "traffic", report });
    return {};
  });
  peers.handle(methods.clock, (_from, { group }) => {
    const wallMs = Math.max(0, Math.round(clock.wallMs()));
    if (group === undefined) return { wallMs };
    const states = cohortMembers.allOf(deploymentOf(group)).flatMap(({ state }) => state ?? []);
    return { wallMs, hasRival: states.some((one) => one.group !== group && one.status === "active") };
  });
  peers.handle(methods.view, async (_from, { group, what, confirmMs }) => {
    const member = await cohortMembers.joined(group);
    if (what === "deployment" && member !== undefined) await waitForReports(clock, member);
    // A poll for the group's leader needs no confirmation.
    const isConfirmed =
      confirmMs === undefined || (await member?.confirmRead(Math.min(confirmMs, confirmationMaxMs)));
    const state = member?.state;
    // A cohort member that is still waiting for its first snapshot also reports the group as unknown.
    if (member === undefined || state === undefined) return { kind: "unknown-group" } as const;
    if (!member.servesReads) return notLeader(member);
    if (isConfirmed !== true) return { kind: "unconfirmed" } as const;
    const freshness = { source: "steward", node: peers.self, index: state.index } as const;
    const response =
      what === "deployment"
        ? deploymentView(state, view, member.leader, freshness, member.leaderFacts)
        : cohortView(state, member.status(), view, freshness);
    return { kind: "view", json: JSON.stringify(response) } as const;
  });
  peers.handle(methods.history, async (_from, { deployment }) => {
    const member = await cohortMembers.createdOf(deployment);
    return member?.state === undefined ? {} : { history: storedHistoryOf(member.state, member.status()) };
  });
  peers.handle(methods.runs, async (_from, { group }) => {
    const member = await cohortMembers.joined(group);
    const isConfirmed = (await member?.confirmRead()) === true;
    const job = member?.state?.job;
    if (member === undefined || job === undefined) return { kind: "unknown-group" } as const;
    return isConfirmed ? ({ kind: "runs", job } as const) : notLeader(member);
  });
  peers.handle(methods.promises, async () => ({ json: jsonOf(promiseViewsSchema, await ownPromises()) }));
  peers.handleStream(
    eventsMethod,
    (_from, header, stream) => void serveEvents(cohortMembers, logger, header, stream),
  );
}

async function serveEvents(
  cohortMembers: CohortMembers,
  logger: Logger,
  header: Uint8Array,
  duplex: Duplex,
): Promise<void> {
  const abort = new AbortController();
  try {
    const { group, ...query } = decodeAs(eventsHeaderSchema, header);
    const member = await cohortMembers.joined(group);
    if (member === undefined) {
      duplex.abort();
      return;
    }
    const stream = new MessageStream(duplex);
    for await (const event of followHistory(member, { ...query, signal: abort.signal }))
      await stream.send(event);
    await stream.finish();
  } catch (error) {
    logger.debug("event stream ended", { error: String(error) });
    abort.abort();
    duplex.abort();
  }
}

/** Shorter than the caller's timeout for one node, so that a relayed response still arrives in time. */
const relayTimeoutMs = 400;

type ChangeResponse = v.InferOutput<typeof methods.change.response>;

/**
 * Forwards a change to the leader, for at most one hop. The caller may be partitioned from the leader while
 * this node can still reach the leader.
 */
async function relayed(
  { peers, logger }: HandlerPorts,
  member: CohortMember,
  request: v.InferOutput<typeof methods.change.request>,
  deadline: Deadline,
): Promise<ChangeResponse> {
  const { leader } = member;
  const unproposed = () => ({ ...notLeader(member), isUnproposed: true }) as const;
  if (request.isRelayed || leader === undefined || leader === peers.self) return unproposed();
  try {
    return await peers.call(
      leader,
      methods.change,
      { ...request, isRelayed: true },
      relayTimeoutMs,
      deadline,
    );
  } catch (error) {
    logger.debug("failed to forward a change to the leader", { steward: leader, error: String(error) });
    return mayBeApplied(error) ? notLeader(member) : unproposed();
  }
}

function notLeader(member: CohortMember): { kind: "not-steward"; steward?: NodeId } {
  return { kind: "not-steward", ...omitUndefined({ steward: member.leader }) };
}

/**
 * Minimum interval between directory lookups for an unknown group. `endedGroupPauseMs` applies if the group is
 * known to have ended.
 */
const unknownGroupPauseMs = 1_000;
const endedGroupPauseMs = 10_000;

/**
 * The receiver of Raft messages. A leader's message for a group that is unknown here means that the group has
 * added this node. The node joins if the directory confirms that the group is the deployment's current
 * lineage.
 */
export class ConsensusInbox {
  readonly #ports: HandlerPorts & { readonly now: () => number };
  /**
   * The earliest time of the next lookup for each unknown group. `isOver` is true if the last lookup found
   * that the group was deleted or superseded by another lineage.
   */
  readonly #unknownGroups = new Map<GroupId, { readonly at: number; readonly isOver: boolean }>();

  constructor(ports: HandlerPorts & { readonly now: () => number }) {
    this.#ports = ports;
  }

  receive(from: NodeId, payload: Uint8Array): void {
    const { group, messages } = decodeAs(groupMessagesSchema, payload);
    this.deliver(from, group, messages);
  }

  deliver(from: NodeId, group: GroupId, messages: readonly Message[]): void {
    const { cohortMembers } = this.#ports;
    const member = cohortMembers.get(group);
    if (member !== undefined) member.receive(from, messages);
    else if (cohortMembers.isCreating(group))
      void cohortMembers.joined(group).then(
        (createdMember) => createdMember?.receive(from, messages),
        () => undefined,
      );
    else if (messages.some(isFromLeader))
      this.#joinIfCurrent(group, from).catch((error: unknown) =>
        this.#ports.logger.debug("failed to join a group", { group, error: String(error) }),
      );
  }

  async #joinIfCurrent(group: GroupId, leader: NodeId): Promise<void> {
    const now = this.#ports.now();
    const known = this.#unknownGroups.get(group);
    const deployment = deploymentOf(group);
    // Look up the group without waiting for the interval if it seemed to have ended, but the local cohort
    // record names it again. A group that was replaced in a recovery can still take precedence over its
    // replacement.
    const held = this.#ports.directory.held(deployment);
    const isBack = known?.isOver === true && held?.group === group && !held.deleted;
    if (known !== undefined && now < known.at && !isBack) return;
    if (this.#unknownGroups.size > 1_000) this.#unknownGroups.clear();
    this.#unknownGroups.set(group, { at: now + unknownGroupPauseMs, isOver: false });
    const record = await this.#ports.cohortRecordOf(deployment);
    if (record === undefined) return;
    if (record.group !== group || record.deleted) {
      if (record.epoch >= epochOf(group))
        this.#unknownGroups.set(group, { at: now + endedGroupPauseMs, isOver: true });
      return;
    }
    // Ignore a leader that the cohort record does not list as a voter, because former voters may have
    // elected a second leader among themselves (invariant L4 in docs/internals/protocols/bootstrap.md).
    if (!record.voters.includes(leader)) return;
    await this.#ports.cohortMembers.addLearner(record);
    this.#unknownGroups.delete(group);
  }
}
