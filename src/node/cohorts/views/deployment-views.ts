/** Pure functions that convert a cohort member's state into API views. */
import { formatDuration } from "../../../format/duration.ts";
import { leaseMs } from "../../../model/cohort/lease.ts";
import { advise } from "../../../model/problems/advice-text.ts";
import { addedPrivilegeOf } from "../../../model/permissions/confinement.ts";
import { heldUseFields } from "../../../model/permissions/additions.ts";
import { templateUseOf } from "../../../model/permissions/template-use.ts";
import { machineAccessOf } from "../../../model/permissions/machine-access.ts";
import { helpsField, type Advice } from "../../../model/problems/advice.ts";
import { pinsField } from "../../../model/images/pin.ts";
import type { GroupStatus } from "../raft/group-status.ts";
import { jobView } from "./run-views.ts";
import { unschedulableReasonsOf } from "./scheduling-reasons.ts";
import { isWantedSlot } from "../../../core/cohort/slots.ts";
import { isWaiting, hasFailedDependency } from "../../../core/cohort/dependencies.ts";
import { hasRun } from "../../../core/cohort/scheduling/data-nodes.ts";
import { isSpent } from "../../../core/cohort/run-once.ts";
import { isRunning, type CohortState, type PromiseRecord } from "../../../core/cohort/state.ts";
import type { PromiseEntryView } from "../../../core/supervisor/protocol.ts";
import { replicaAddress } from "../../../model/network/address.ts";
import { shortId, type NodeId } from "../../../model/ids.ts";
import type { MemberRecord } from "../../../model/fleet/member.ts";
import type { LabelsAndTaints } from "../../../model/fleet/labels-and-taints.ts";
import { withCurrentReplicaCount } from "../../../model/deployment/autoscaling.ts";
import { demandOf, limitsWithVolumes } from "../../../model/quota/quota.ts";
import { constraintParts, specMisfit } from "../../../model/scheduling/constraints.ts";
import type {
  CohortView,
  DeploymentView,
  FormerVersionView,
  Freshness,
  NodeView,
  PromiseView,
  ReplicaView,
  RolloutView,
} from "../../../model/views.ts";
import { configNamesOf } from "../../../model/storage/config.ts";
import { deploymentName, type ReplicaTemplate } from "../../../model/deployment/spec.ts";
import { usesLeases } from "../../../core/cohort/leader/leases.ts";
import { heldFor, waitingUpdate } from "../../../core/cohort/versions/held-update.ts";
import {
  formatImages,
  imagesOf,
  portsOf,
  requestOf,
  versionContents,
} from "../../../model/deployment/template.ts";
import { directAddresses } from "../../../model/fleet/relayed-address.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { desiredReplicas, isStopped } from "../../../model/deployment/replica-count.ts";
import { advertisedBy } from "../../../model/runtimes/advertised.ts";
import { copiesField } from "./copies-views.ts";
import { placementHintsOf } from "../../fleet/membership/fleet-state.ts";
import { staysThroughShutdown } from "../../../model/fleet/maintenance.ts";
import { rolledBack } from "../../../core/cohort/storage/spec-rules.ts";
import type { LeaderFacts } from "../../../core/cohort/machine.ts";
import { pausesRun } from "../../../model/jobs/job.ts";
import { activeTasks } from "../../../model/jobs/job-state.ts";
import { hasNewerData, hasOtherData } from "../../../core/cohort/versions/newer-data.ts";
import type { FormerVersion } from "../../../core/cohort/versions/versions.ts";
import { isOutdated } from "../../../core/cohort/versions/kept-versions.ts";
import { isTiedToData, unmountedPaths } from "../../../model/storage/replica-data.ts";
import { keptReachField } from "../../../model/network/kept-reach.ts";

/** This node's view of the fleet's membership, used to look up the names and statuses of nodes. */
export interface FleetView {
  readonly fleetPrefix: string;
  member(id: NodeId): MemberRecord | undefined;
  readonly isOff?: (id: NodeId) => boolean;
}

/**
 * Returns true if the node is alive or suspect. A suspect node counts, because its agent may only be slow.
 */
export function mayRespond(fleet: Pick<FleetView, "member">, id: NodeId): boolean {
  const status = fleet.member(id)?.status;
  return status === "alive" || status === "suspect";
}

/** Returns whether each voter may respond or is confirmed to be off, so that no confirmation is missing. */
export function areLostVotersOff(fleet: FleetView, voters: readonly NodeId[]): boolean {
  return voters.every((id) => mayRespond(fleet, id) || fleet.isOff?.(id) === true);
}

export function nodeNameOf(fleet: FleetView, id: NodeId): string {
  return fleet.member(id)?.name ?? shortId(id);
}

export function nodeView(member: MemberRecord, self: NodeId, own: LabelsAndTaints): NodeView {
  const { meta } = member;
  const { labels = {}, taints = [] } = member.id === self ? own : meta;
  return {
    id: member.id,
    name: member.name,
    status: member.status,
    addresses: directAddresses(member),
    version: meta.version ?? "unknown",
    protocol: meta.protocolVersions[1],
    ...omitUndefined({ life: meta.life }),
    architecture: meta.architecture ?? "unknown",
    capacity: { cpuMillis: 0, memoryBytes: 0 },
    ...placementHintsOf(meta),
    ...omitUndefined({ zone: meta.zone, outages: meta.outages }),
    labels,
    ...(taints.length === 0 ? {} : { taints }),
    self: member.id === self,
  };
}

/**
 * Returns a promise's API view. Its `assessment` is `late` while the replica is starting, restarting or not
 * ready, and otherwise `kept`.
 */
export function promiseView(
  { terms, report }: PromiseEntryView,
  node: { readonly id: NodeId; readonly name: string },
): PromiseView {
  const isUnready = report.phase === "running" && !report.ready;
  const isLate =
    isUnready || report.phase === "backoff" || report.phase === "starting" || report.phase === "admitted";
  return {
    promise: terms.id,
    namespace: terms.namespace,
    name: terms.name,
    replica: terms.replica,
    node: node.id,
    nodeName: node.name,
    phase: report.phase,
    assessment: isLate ? "late" : "kept",
    restarts: report.restarts,
    sinceMs: report.sinceMs,
    ...omitUndefined({ sleep: report.sleep, message: report.message }),
    resources: requestOf(terms.template),
  };
}

/**
 * Returns true if the promise's node is dead or has left, and the Raft log has not recorded that yet. Without
 * a leader, the log can lag for a long time.
 */
function isOfLostNode(state: CohortState, promise: PromiseRecord, fleet: FleetView): boolean {
  const status = fleet.member(promise.node)?.status;
  if (promise.stage === "broken") return false;
  // The promise of a run-once replica stays in the cohort's state even after the fleet's membership has
  // dropped its node, so an unknown node counts as dead too.
  if (isSpent(state, promise)) return promise.phase !== "completed" && !mayRespond(fleet, promise.node);
  return status === "dead" || status === "left";
}

/** Returns true if a running replica's node cannot write to its disk, and so cannot renew the lease or report that. */
function isLosingLease(state: CohortState, promise: PromiseRecord, fleet: FleetView): boolean {
  const condition = fleet.member(promise.node)?.meta.condition;
  return usesLeases(state) && isRunning(promise) && (condition === "stalled" || condition === "lost");
}

function misfitOf({ spec }: CohortState, member: MemberRecord | undefined): string | undefined {
  if (member === undefined) return undefined;
  const { zone, architecture, labels, taints = [] } = member.meta;
  return specMisfit(spec, {
    id: member.id,
    name: member.name,
    ...omitUndefined({ zone, architecture }),
    ...advertisedBy(member.meta),
    ...(labels === undefined ? {} : { labelsAndTaints: { labels, taints } }),
  });
}

function wantedOnField({ spec }: CohortState): Pick<ReplicaView, "wantedOn"> {
  const named = spec.place?.on?.map(constraintParts).find((one) => one?.name === "node" && one.isWanted);
  return named?.value === undefined ? {} : { wantedOn: named.value };
}

function replicaView(state: CohortState, promise: PromiseRecord, fleet: FleetView): ReplicaView {
  if (isOfLostNode(state, promise, fleet)) {
    const { status, meta } = fleet.member(promise.node) ?? {};
    const fate =
      status === "left" ? "has left the fleet" : meta?.shutdown === undefined ? "is dead" : "has shut down";
    const cause = `${nodeNameOf(fleet, promise.node)} ${fate}`;
    const { template } = state.spec;
    const durationMs = promise.leaseDuration?.ms ?? leaseMs;
    const restart: Advice = { kind: "restart", deployment: deploymentName(state.spec) };
    const { next: message, helps } = isSpent(state, promise)
      ? advise`${cause}, and this run-once replica may have run there; use ${restart} to run it again`
      : status === "dead" && staysThroughShutdown(meta ?? {}, state.deployment) && !isTiedToData(state)
        ? advise`${cause}, and the replica waits for its unnamed volumes there; ${restart} discards them`
        : durationMs > leaseMs && (template.copies !== undefined || !isTiedToData(state))
          ? advise`${cause}, and the replica is replaced once its lease of ${formatDuration(durationMs)} has expired`
          : advise`${cause}`;
    return { ...replicaView(state, { ...promise, stage: "broken" }, fleet), message, ...helpsField(helps) };
  }
  if (isLosingLease(state, promise, fleet)) {
    const message = "its node cannot write to its disk, so the replica stops when its lease ends";
    return { ...replicaView(state, { ...promise, ready: false }, fleet), message };
  }
  const unfit = misfitOf(state, fleet.member(promise.node));
  const { stopTimeoutMs } = state.templates.get(promise.templateHash) ?? state.spec.template;
  return {
    replica: promise.replica,
    promise: promise.id,
    node: promise.node,
    nodeName: nodeNameOf(fleet, promise.node),
    phase: promise.stage === "promised" ? promise.phase : promise.stage,
    ready: isRunning(promise),
    ...(promise.stage === "promised" ? omitUndefined({ sleep: promise.sleep }) : {}),
    restarts: promise.restarts,
    ...omitUndefined({ exitCode: promise.exitCode, message: promise.message }),
    sinceMs: promise.sinceMs,
    templateHash: promise.templateHash,
    ...omitUndefined({ chosenPorts: promise.chosenPorts }),
    ...(promise.network === undefined ? {} : { ipv4: promise.network.ipv4 }),
    ...(unfit === undefined ? {} : { misfit: unfit, ...wantedOnField(state) }),
    ...(promise.templateHash !== state.templateHash && !isOutdated(state, promise) && { keepsVersion: true }),
    ...(stopTimeoutMs !== state.spec.template.stopTimeoutMs && { stopTimeoutMs }),
    ...omitUndefined({ stop: promise.stop }),
    ...omitUndefined({ problems: promise.problems, warnings: promise.warnings }),
    containers: promise.containers,
    address: replicaAddress(fleet.fleetPrefix, state.deployment, promise.replica),
  };
}

/**
 * Returns the promises to display. A broken promise explains why a replica is missing, so it is shown until
 * its slot has an unbroken promise.
 */
function shownPromises(state: CohortState): readonly PromiseRecord[] {
  const served = new Set<number>();
  for (const promise of state.promises.values()) if (promise.stage !== "broken") served.add(promise.replica);
  return [...state.promises.values()]
    .filter(
      (promise) =>
        promise.stage !== "broken" || (!served.has(promise.replica) && isWantedSlot(state, promise.replica)),
    )
    .sort((a, b) => a.replica - b.replica || (a.id < b.id ? -1 : 1));
}

export function deploymentView(
  state: CohortState,
  fleet: FleetView,
  leader: NodeId | undefined,
  freshness: Freshness,
  { loadPercent, isOnFirstTrial = false, trialsLeftMs, ...facts }: LeaderFacts = {},
): DeploymentView {
  const promises = [...state.promises.values()];
  const { obstacles, helps } = state.unplaced;
  const unnamedData = unmountedPaths(state.spec.template, state.unnamedData ?? []);
  return {
    id: state.deployment,
    namespace: state.spec.namespace,
    name: state.spec.name,
    spec: state.spec,
    templateHash: state.templateHash,
    ...pinsField(state.pins.get(state.templateHash)),
    status: state.status,
    running: promises.filter(
      (promise) =>
        isRunning(promise) && !isOfLostNode(state, promise, fleet) && !isLosingLease(state, promise, fleet),
    ).length,
    desired: desiredOf(state),
    ...omitUndefined({ steward: leader }),
    voters: state.voters,
    tolerates: Math.max(0, voterMarginOf(state.voters, fleet, freshness).spare),
    epoch: state.epoch,
    replicas: shownPromises(state).map((promise) => ({
      ...replicaView(state, promise, fleet),
      ...omitUndefined({ trialLeftMs: trialsLeftMs?.get(promise.id) }),
    })),
    ...dataNodesField(state, fleet),
    ...(unnamedData.length > 0 && { unnamedData }),
    ...copiesField(state, freshness, {
      nameOf: (node) => nodeNameOf(fleet, node),
      isUp: (node) => mayRespond(fleet, node),
    }),
    // The remaining facts are fields of the view.
    ...omitUndefined({ ...facts, conflicts: state.conflicts }),
    ...(state.unconfirmedIndex !== undefined && { isUnconfirmed: true }),
    unplaced: state.unplaced.reasons,
    ...(obstacles === undefined ? {} : { obstacles, why: unschedulableReasonsOf(state, obstacles, fleet) }),
    ...helpsField(helps),
    rollout: { ...rolloutView(state, isOnFirstTrial), ...heldFailure(state) },
    ...heldUpdateField(state),
    ...(isWaiting(state) ? { awaits: state.awaits } : {}),
    ...(state.job === undefined
      ? {}
      : { job: jobView(state.job, state.spec, (node) => nodeNameOf(fleet, node)) }),
    ...(hasFailedDependency(state) ? { awaitsInVain: true } : {}),
    ...scaleField(state, loadPercent),
    freshness,
  };
}

function heldUpdateField(state: CohortState): Pick<DeploymentView, "heldUpdate"> {
  const update = waitingUpdate(state);
  if (update === undefined) return {};
  const { templateHash, declaredMs, reasons, spec } = update;
  const about = {
    images: formatImages(spec.template),
    desired: withCurrentReplicaCount(state.spec, spec).replicas,
    ...((spec.scale ?? spec.job) === undefined ? {} : { peak: demandOf({ ...spec, replicas: 1 }).replicas }),
    limits: limitsWithVolumes(spec),
    ...usesOf(spec.template),
    ...heldUseFields(spec),
    ...pinsField(update.pins),
  };
  return { heldUpdate: { templateHash, declaredMs, ...about, awaits: heldFor(state), reasons } };
}

/** Returns a `failure` for a held update that was cancelled before it started. */
function heldFailure({ heldUpdate }: CohortState): Pick<RolloutView, "failure"> {
  if (heldUpdate?.failure === undefined) return {};
  return { failure: { ...heldUpdate.failure, templateHash: heldUpdate.templateHash, wasHeld: true } };
}

function scaleField(
  { spec, isOverloaded }: CohortState,
  loadPercent: number | undefined,
): Pick<DeploymentView, "scale"> {
  if (spec.scale === undefined) return {};
  const load = loadPercent === undefined ? {} : { loadPercent };
  return { scale: { ...spec.scale, ...(isOverloaded === true ? { isOverloaded } : {}), ...load } };
}

function dataNodesField(state: CohortState, fleet: FleetView): Pick<DeploymentView, "homes"> {
  const { homes: dataNodes } = state;
  if (dataNodes.size === 0 || !isTiedToData(state)) return {};
  const all = [...dataNodes].map(([replica, node]) => ({ replica, node, nodeName: nodeNameOf(fleet, node) }));
  return { homes: all.toSorted((a, b) => a.replica - b.replica) };
}

/** Returns the desired replica count. A job has replicas only during a run. */
function desiredOf(state: CohortState): number {
  const { status, job } = state;
  if (pausesRun(state.spec.job)) return 0;
  return status === "active" && job !== undefined ? activeTasks(job).length : desiredReplicas(state);
}

/**
 * Returns true if no replica of the first version has run yet. The first version has no rollout state, so the
 * answer comes from the event history. Returns false if that history is truncated. Also returns false for a
 * job, whose status is shown by its runs.
 */
function hasYetToStart({ spec, job, promises, history, historyCount }: CohortState): boolean {
  return (
    job === undefined &&
    !isStopped(spec) &&
    historyCount === history.length &&
    !history.some(({ kind }) => kind === "running" || kind === "ready") &&
    ![...promises.values()].some(({ phase }) => hasRun(phase))
  );
}

function rolloutView(state: CohortState, isOnFirstTrial: boolean): RolloutView {
  const { rollout, declaredMs, pins } = state;
  if (rollout === undefined)
    return {
      version: 1,
      declaredMs,
      status: isOnFirstTrial || hasYetToStart(state) ? "under-way" : "done",
      former: [],
    };
  const {
    isPaused,
    isUnderWay,
    hasRun: _hasRun,
    isRecovered: _isRecovered,
    aroundCopies: _aroundCopies,
    former,
    failure,
    ...rest
  } = rollout;
  // The update policy may leave every replica on an earlier version.
  const isIdle =
    state.promises.size > 0 &&
    state.promises.size >= state.spec.replicas &&
    state.promises
      .values()
      .every((one) => one.templateHash !== state.templateHash && !isOutdated(state, one));
  return {
    ...rest,
    ...(failure === undefined || failure.isOver === true ? {} : { failure }),
    status:
      isPaused === true ? "paused" : isUnderWay && !isIdle && !isStopped(state.spec) ? "under-way" : "done",
    former: former.map(({ template, ...one }) => ({
      ...one,
      ...dataSince(state, { template, ...one }),
      images: formatImages(template),
      ...(template.configs === undefined ? {} : { contents: versionContents(template) }),
      ...usesOf(template),
      ...publishedField(template),
      ...templateUseOf(template),
      ...omitUndefined({ addedPrivilege: addedPrivilegeOf({ ...state.spec, template }, state.spec) }),
      limits: limitsWithVolumes(rolledBack(state, template)),
      reserved: requestOf(template),
      ...pinsField(pins.get(one.templateHash)),
    })),
  };
}

function dataSince(
  state: CohortState,
  former: FormerVersion,
): Pick<FormerVersionView, "hasNewerData" | "hasOtherData"> {
  return {
    ...(hasNewerData(state, former) && { hasNewerData: true }),
    ...(hasOtherData(state, former) && { hasOtherData: true }),
  };
}

function usesOf(
  template: ReplicaTemplate,
): Pick<FormerVersionView, "allImages" | "machineAccess" | "configNames" | "keepsReach"> {
  const [machineAccess, configNames] = [machineAccessOf(template), configNamesOf(template)];
  const allImages = imagesOf(template);
  return {
    ...(allImages.length > 1 ? { allImages } : {}),
    ...keptReachField(template),
    ...(machineAccess.length === 0 ? {} : { machineAccess }),
    ...(configNames.length === 0 ? {} : { configNames }),
  };
}

function publishedField(template: ReplicaTemplate): Pick<FormerVersionView, "ports"> {
  const ports = portsOf(template).filter(({ published }) => published !== undefined);
  return ports.length === 0 ? {} : { ports };
}

export function cohortView(
  state: CohortState,
  status: GroupStatus,
  fleet: FleetView,
  freshness: Freshness,
): CohortView {
  const holders = new Set<NodeId>();
  for (const promise of state.promises.values()) if (promise.stage !== "broken") holders.add(promise.node);
  const ids = [...new Set([...status.voters, ...status.learners, ...holders])].sort();
  const { down, spare } = voterMarginOf(status.voters, fleet, freshness);
  const tolerates = Math.max(0, spare);
  const note = spare > 0 ? undefined : faultToleranceNote(state.spec, status.voters, down, spare, fleet);
  return {
    deployment: state.deployment,
    namespace: state.spec.namespace,
    name: state.spec.name,
    group: state.group,
    epoch: state.epoch,
    term: status.term,
    ...omitUndefined({ steward: status.leader }),
    members: ids.map((id) => {
      const match = status.match.get(id);
      return {
        node: id,
        name: nodeNameOf(fleet, id),
        roles: rolesOf(id, status, holders),
        status: fleet.member(id)?.status ?? "unknown",
        ...omitUndefined({ match }),
      };
    }),
    commitIndex: status.commitIndex,
    tolerates,
    ...omitUndefined({ note }),
    freshness,
  };
}

/** `spare` is the number of live voters beyond a quorum. It is negative if there is no quorum. */
function voterMarginOf(
  voters: readonly NodeId[],
  fleet: FleetView,
  { source }: Freshness,
): { readonly down: readonly NodeId[]; readonly spare: number } {
  // Without a leader, count only nodes known to be alive: a node that has just started does not know yet
  // which others are up.
  const down = voters.filter(
    (id) => !(source === "steward" ? mayRespond(fleet, id) : fleet.member(id)?.status === "alive"),
  );
  const quorum = Math.floor(voters.length / 2) + 1;
  return { down, spare: voters.length - down.length - quorum };
}

function rolesOf(
  id: NodeId,
  status: GroupStatus,
  holders: ReadonlySet<NodeId>,
): CohortView["members"][number]["roles"] {
  const roles: ("steward" | "voter" | "learner" | "holder" | "witness")[] = [];
  if (id === status.leader) roles.push("steward");
  if (status.voters.includes(id)) roles.push("voter");
  if (status.learners.includes(id)) roles.push("learner");
  if (holders.has(id)) roles.push("holder");
  else if (status.voters.includes(id)) roles.push("witness");
  return roles;
}

function faultToleranceNote(
  { guarantee }: CohortState["spec"],
  voters: readonly NodeId[],
  down: readonly NodeId[],
  spare: number,
  fleet: FleetView,
): string {
  const namesOf = (ids: readonly NodeId[]): string => ids.map((id) => nodeNameOf(fleet, id)).join(" and ");
  const isExclusive = guarantee === "exclusive";
  const verb = down.length === 1 ? "is" : "are";
  if (spare < 0) {
    const needed = -spare < down.length ? `${-spare} of ${namesOf(down)}` : namesOf(down);
    return isExclusive
      ? `changes are blocked: ${needed} must come back; existing replicas keep running`
      : `changes are blocked until ${namesOf(down)} ${verb} back or declared lost; existing replicas keep running`;
  }
  const howLong = isExclusive ? "until a voter is back" : "for a few seconds";
  if (down.length > 0)
    return `${namesOf(down)} ${verb} down: losing one more voter blocks changes ${howLong}`;
  return `losing one voter blocks changes ${howLong}: the log is on ${namesOf(voters)}; three nodes are needed to survive a failure without a pause`;
}
