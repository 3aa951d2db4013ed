/**
 * The endpoint list that a cohort sends to subscribers of its deployment: the addresses at which its replicas
 * accept connections.
 */
import { causeText, joinCauses, truncateCause } from "../../model/causes/cause.ts";
import { isCause } from "../../model/causes/parse.ts";
import { callersOf } from "../../model/deployment/programs.ts";
import type { ContainerReport } from "../../model/cohort/promise.ts";
import { replicasMax } from "../../model/deployment/spec.ts";
import type { DeploymentEndpoints, ReplicaEndpoint } from "../../model/network/endpoints.ts";
import { reachOf } from "../../model/network/reach.ts";
import { heldVolumesOf } from "../../model/storage/guest.ts";
import { isOccupying, isRunning, isServing, type CohortState, type PromiseRecord } from "./state.ts";
import { listedCauseMax, type ListedVersion } from "../../model/deployment/update-order.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { isStopped } from "../../model/deployment/replica-count.ts";
import { causeOfRun, progressOfJob, runOfTemplate } from "./jobs/progress.ts";
import { hasFailedDependency } from "./dependencies.ts";
import { portsClaimedField } from "./port-claims.ts";
import { waitingUpdate } from "./versions/held-update.ts";
import { volumeNodesOf } from "./shared-volumes/volume-nodes.ts";
import { machineAccessOf } from "../../model/permissions/machine-access.ts";
import { allPortsOf } from "../../model/network/published-aliases.ts";
import { documentAliasFields } from "../../model/storage/document-cohort.ts";
import { withCommonPorts, withUnready } from "./versions/renumbered-ports.ts";
import { isOutdated } from "./versions/kept-versions.ts";
import { hasFailedByTraffic, mayFail } from "./versions/versions.ts";
import { trialMsOf } from "../../model/deployment/trial.ts";

/**
 * Returns the endpoint list. Replicas that are being released or deleted are omitted, so that clients stop
 * using them before they stop.
 */
export function endpointsOf(actual: CohortState, awaitsTraffic = false): DeploymentEndpoints {
  const state = withCommonPorts(withFailedUnready(actual));
  const { deployment, group, epoch, index, declaredMs, spec, status } = state;
  const replicas: ReplicaEndpoint[] = [];
  if (status === "active")
    for (const promise of state.promises.values())
      if (isRunning(promise) || isHandingBack(state, promise)) replicas.push(endpointOf(promise, state));
  return {
    deployment,
    namespace: spec.namespace,
    name: spec.name,
    group,
    epoch,
    index,
    declaredMs,
    ports: allPortsOf(spec),
    ...portsClaimedField(actual),
    ...reachOf(spec),
    ...documentAliasFields(spec),
    ...forPrograms(state),
    ...forAliasMaps(state),
    ...(machineAccessOf(spec.template).length > 0 && { hasHostAccess: true }),
    ...waitOf(state),
    ...omitUndefined({ failover: spec.failover, floatingIp: spec.template.floatingIp?.address }),
    ...(heldVolumesOf(spec.template).length > 0 && { followsVolume: true }),
    ...(status === "active" && replicas.length === 0 ? progressOf(state) : {}),
    version: listedVersion(actual, awaitsTraffic),
    ...omitUndefined({ volumeNodes: volumeNodesOf(state) }),
    replicas: replicas.sort((a, b) => a.replica - b.replica),
  };
}

/** A version that has failed by its requests counts as unready while as many other replicas can take them. */
function withFailedUnready(state: CohortState): CohortState {
  if (!hasFailedByTraffic(state.rollout, state.templateHash)) return state;
  const ready = [...state.promises.values()].filter(isRunning);
  const failed = ready.filter((one) => one.templateHash === state.templateHash);
  return 2 * failed.length > ready.length ? state : withUnready(state, (one) => failed.includes(one));
}

/**
 * Returns whether the last log entry has cancelled this ready replacement. The next entry reinstates the original,
 * and clients would be refused in between.
 */
function isHandingBack({ history, index }: CohortState, { id, stage, ready }: PromiseRecord): boolean {
  // A recovered cohort has its whole history at the first index.
  if (stage !== "broken" || !ready || history.at(-1)?.kind !== "broken") return false;
  const event = history.findLast((one) => one.index !== index || one.promise === id);
  return event?.index === index && isCause(event.cause, "original-returned");
}

/**
 * Returns the startup progress of the current template's replicas. Replicas of older templates are ignored,
 * because their exit says nothing about the new version.
 */
function progressOf({
  promises,
  spec,
  templateHash,
  job,
}: CohortState): Pick<DeploymentEndpoints, "progress"> {
  if (job !== undefined) return progressOfJob(job, templateHash);
  const current = [...promises.values()].filter(
    (promise) => promise.stage === "promised" && promise.templateHash === templateHash,
  );
  const ended = current.filter(({ phase }) => phase === "completed");
  if (ended.some(({ containers }) => containers.some(hasFailed))) return { progress: "failed" };
  if (ended.length > 0 && ended.length >= spec.replicas) return { progress: "ended" };
  return current.some(hasStarted) ? { progress: "started" } : {};
}

function listedVersion(state: CohortState, awaitsTraffic: boolean): ListedVersion {
  const { templateHash, requests } = state;
  let writeIndex = 0;
  for (const response of requests.values()) if (response.ok) writeIndex = response.value.index;
  const standing = standingOf(state, awaitsTraffic);
  const heldHash = waitingUpdate(state)?.templateHash;
  const failure = failureOf(state, standing);
  return {
    templateHash,
    standing,
    writeIndex,
    ...omitUndefined({ heldHash }),
    ...(failure === undefined
      ? {}
      : {
          failure: {
            templateHash: failure.templateHash,
            cause: truncateCause(failure.cause, listedCauseMax),
          },
        }),
  };
}

/**
 * Returns the status of the current version. The status is `idle` or `paused` while replicas of another
 * version still serve, because clients then reach both versions and the update may still fail.
 */
function standingOf(state: CohortState, awaitsTraffic: boolean): ListedVersion["standing"] {
  const { spec, rollout, templateHash } = state;
  if (isStopped(spec)) return "stopped";
  const { progress = "idle" } = progressOf(state);
  if (state.job !== undefined) return progress;
  const serving = [...state.promises.values()].filter(isServing);
  if (progress === "failed" && !serving.some((one) => one.templateHash === templateHash && isRunning(one)))
    return progress;
  if (serving.some((one) => isOutdated(state, one))) return rollout?.isPaused === true ? "paused" : "idle";
  // A dependent is not updated against a version that its trial may still roll back.
  const isOnTrial = mayFail(rollout) && (awaitsTraffic || trialMsOf(spec) > 0);
  return serving.some(isRunning) && !isOnTrial ? "ready" : progress;
}

function failureOf(state: CohortState, standing: ListedVersion["standing"]): ListedVersion["failure"] {
  const { heldUpdate, rollout, templateHash, promises, unplaced } = state;
  if (heldUpdate?.failure !== undefined)
    return { ...heldUpdate.failure, templateHash: heldUpdate.templateHash };
  if (rollout?.failure !== undefined && rollout.failure.isOver !== true) return rollout.failure;
  if (hasFailedDependency(state))
    return {
      templateHash,
      cause: causeText("dependency-blocked", { reasons: joinCauses(unplaced.reasons) }),
    };
  if (standing !== "failed") return undefined;
  const run = state.job && runOfTemplate(state.job, templateHash);
  if (run !== undefined) return { templateHash, cause: causeOfRun(run) };
  const ended = [...promises.values()]
    .filter((one) => one.templateHash === templateHash)
    .flatMap(({ containers }) => containers)
    .find(hasFailed);
  if (ended === undefined) return undefined;
  const how =
    ended.exitCode === undefined
      ? causeText("ended-without-code")
      : causeText("exited", { code: ended.exitCode });
  return { templateHash, cause: ended.lastEnd ?? how };
}

/**
 * A container that ended without an exit code, as in a power cut, counts as failed because its work may be
 * incomplete.
 */
function hasFailed({ phase, exitCode }: ContainerReport): boolean {
  return exitCode === undefined ? phase === "completed" : exitCode !== 0;
}

function hasStarted({ phase, restarts, exitCode }: PromiseRecord): boolean {
  return phase === "running" || phase === "completed" || restarts > 0 || exitCode !== undefined;
}

function waitOf({
  spec,
  status,
  promises,
}: CohortState): Pick<DeploymentEndpoints, "waitMs" | "clientsWait"> {
  if (spec.sleep === undefined || status !== "active") return {};
  const { waitMs } = spec.sleep;
  const hasTimedOut = [...promises.values()].some((one) => isServing(one) && one.sleep === "timed-out");
  return isStopped(spec) || hasTimedOut ? { waitMs } : { waitMs, clientsWait: true };
}

function forPrograms(
  state: CohortState,
): Pick<DeploymentEndpoints, "allow" | "programs" | "hasApi" | "draining"> {
  const { spec, status } = state;
  if (spec.programs === undefined || status !== "active") return {};
  const api = spec.template.api === undefined ? {} : ({ hasApi: true } as const);
  return { allow: callersOf(spec) ?? [], programs: spec.programs, ...api, draining: drainingOf(state) };
}

function forAliasMaps(state: CohortState): Pick<DeploymentEndpoints, "draining" | "unready" | "hostname"> {
  const { aliasMaps, allow, allowPorts, private: isPrivate, template } = state.spec;
  if ((aliasMaps ?? allowPorts) === undefined || state.status !== "active") return {};
  return omitUndefined({
    // A node updates its access rules before its load balancer, so the rules must outlast a backend.
    draining: (allow ?? allowPorts ?? isPrivate) && drainingOf(state),
    unready: aliasMaps?.some(({ unready }) => unready) === true ? unreadyOf(state) : undefined,
    hostname: aliasMaps && template.hostname,
  });
}

function unreadyOf(state: CohortState): readonly ReplicaEndpoint[] {
  return [...state.promises.values()]
    .filter((one) => isServing(one) && !isRunning(one) && one.network !== undefined)
    .filter(({ phase }) => phase === "starting" || phase === "running" || phase === "backoff")
    .slice(0, replicasMax)
    .map((one) => endpointOf(one, state));
}

function drainingOf(state: CohortState): readonly ReplicaEndpoint[] {
  return [...state.promises.values()]
    .filter(
      (one) => isOccupying(one) && !isRunning(one) && (one.phase === "running" || one.phase === "stopping"),
    )
    .slice(0, replicasMax)
    .map((one) => endpointOf(one, state));
}

function endpointOf({ id, replica, node, network }: PromiseRecord, { spec }: CohortState): ReplicaEndpoint {
  const endpoint = network === undefined ? { replica, node } : { replica, node, network };
  return spec.programs === undefined ? endpoint : { ...endpoint, instance: instanceOf(id) };
}

/** Returns a promise's name in routes: the lineage that awarded the promise, and its number in that lineage. */
export function instanceOf(id: PromiseRecord["id"]): string {
  return id.slice(id.lastIndexOf(".") + 1).replace("/", "-");
}
