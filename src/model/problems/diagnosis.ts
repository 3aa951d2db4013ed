/**
 * Diagnoses a deployment's problems (`troubles` in the API). Tables, waits and metrics all use this one
 * diagnosis. A deployment is healthy if it has no problem. src/format/deployment-status.ts formats the problems
 * as text.
 */
import { isCause, parseExit } from "../causes/parse.ts";
import { showCause } from "../causes/show.ts";
import type { DeploymentName } from "../ids.ts";
import { loadImageCommand } from "../images/missing-image.ts";
import { unverifiedProblemOf } from "../ingress/verifiers.ts";
import { openRunOf } from "../jobs/open-run.ts";
import { problemsOfRuns } from "../jobs/job-problems.ts";
import { limitHitsOverMs } from "./limit-hits.ts";
import type { NetworkView } from "../network/network-views.ts";
import type { Obstacle } from "../scheduling/unschedulable.ts";
import { cycleThrough } from "../deployment/start-order.ts";
import { networkProblems } from "./network-diagnosis.ts";
import { outlineOf, type Outline } from "./template-outline.ts";
import { deploymentName } from "../deployment/spec.ts";
import { isPlannedEnd, isReadyOrDone } from "../cohort/promise.ts";
import type { ContainerView, DeploymentView, Freshness, ReplicaView } from "../views.ts";
import type { WatchedDeployment } from "../watch/stream.ts";
import { omitUndefined } from "../omit-undefined.ts";
import { copiesProblems, outdatedNodes } from "./copies-diagnosis.ts";
import {
  needs,
  type Need,
  type Help,
  type OfReplica,
  type Symptom,
  type DeploymentProblem,
} from "./deployment-problem.ts";
import { allPortsOf } from "../network/published-aliases.ts";
import { keptPortProblems } from "./kept-ports.ts";

/**
 * A deployment with its problems, as the API returns it. The API omits network problems, which the CLI adds.
 */
export interface DiagnosedDeployment extends DeploymentView {
  readonly troubles: readonly DeploymentProblem[];
}

export function withProblems(view: DeploymentView, around: DiagnosisContext): DiagnosedDeployment {
  const problems = problemsOf(view, around);
  // Beside work in progress, a lasting problem would be rated as an outage.
  const isShown = around.showsKeptPorts === true && problems[0]?.needs !== "time";
  return { ...view, troubles: isShown ? [...problems, ...keptPortProblems(view)] : problems };
}

/** Context for the diagnosis. Problems that depend on an omitted field are not reported. */
export interface DiagnosisContext {
  /** Wall-clock time in milliseconds since the Unix epoch. */
  readonly nowMs: number;
  readonly network?: NetworkView | undefined;
  /** Other deployments that the diagnosed deployment may wait for. */
  readonly others?: readonly Pick<Diagnosed, "namespace" | "name" | "awaits">[];
  /** The deployments whose data has off-site backups. */
  readonly backedUp?: ReadonlySet<DeploymentName>;
  /** Set by `ps` and `inspect` once all machines are upgraded. Such a port must raise no alert and fail no wait. */
  readonly showsKeptPorts?: boolean;
}

/**
 * How long a transitional state, such as starting, is rated `time`. After that, the state is rated
 * `attention`.
 */
const transitionGraceMs = 15_000;
/** A replica that is stopped for a restore waits for the slowest user of its volumes. */
const restoreGraceMs = 300_000;
/**
 * A restarted container is healthy again once it has run this long per restart, counting at most
 * `restartsCountedMax` restarts.
 */
const healthyAgainMs = 60_000;
const restartsCountedMax = 10;
/**
 * How long a scheduled job may wait for other deployments before it needs attention. The schedule is inactive
 * during the wait, so no missed run would alert the user.
 */
const scheduleWaitMs = 15 * 60_000;
/** The age of an update whose rollback is suggested for failing requests. A younger one may be the fix. */
const undoAgeMs = { min: 60_000, max: 24 * 3_600_000 };

type Diagnosed = Omit<WatchedDeployment, "images" | "labels">;

/** Returns the problems, most severe first. The list is empty for a healthy deployment. */
export function problemsOf(view: DeploymentView, around: DiagnosisContext): readonly DeploymentProblem[] {
  const { template, programs = {} } = view.spec;
  return problemsOfWatched(
    { ...view, programs, outline: outlineOf(template), ports: allPortsOf(view.spec) },
    view.freshness.source,
    around,
  );
}

/**
 * Returns one problem for each id, oldest first. The text comes from the replica that reported the problem
 * first.
 */
function problemsOfReports(
  deployment: DeploymentName,
  replicas: readonly ReplicaView[],
): readonly DeploymentProblem[] {
  const reports = replicas
    .flatMap(({ replica, problems = [] }) => problems.map((problem) => ({ replica, problem })))
    .toSorted((a, b) => a.problem.sinceMs - b.problem.sinceMs);
  return [...Map.groupBy(reports, ({ problem }) => problem.id).values()].flatMap(
    (same): DeploymentProblem[] => {
      const [first] = same;
      if (first === undefined) return [];
      const { problem, replica } = first;
      return [
        {
          kind: "reported",
          ...problem,
          replicas: [...new Set(same.map((one) => one.replica))].toSorted((a, b) => a - b),
          // Never use `person` (user action required), because that would make `apply --wait` fail.
          needs: "attention",
          helps: [
            problem.next === undefined
              ? { kind: "read-logs", deployment, replica }
              : { kind: "follow-program", text: problem.next },
          ],
        },
      ];
    },
  );
}

/** Like `problemsOf`, for a deployment without its spec. `source` says where the state came from. */
export function problemsOfWatched(
  view: Diagnosed,
  source: Freshness["source"],
  around: DiagnosisContext,
): readonly DeploymentProblem[] {
  const deployment = deploymentName(view);
  if (source === "charter")
    return [problem({ kind: "no-member" }, "attention", { kind: "recover", deployment })];
  const leaderless =
    source === "steward"
      ? []
      : [problem({ kind: "no-steward" }, "attention", { kind: "recover", deployment })];
  if (view.status !== "active") return [...leaderless, problem({ kind: "deleting" }, "time")];
  const isSurplus = view.replicas.filter((one) => one.phase !== "broken").length > view.desired;
  const { job } = view;
  const ofReplicas = view.replicas.flatMap(
    (replica) => ofReplica(view, replica, { nowMs: around.nowMs, isSurplus }) ?? [],
  );
  // For a job, exits are reported as problems of the run, so only start problems are taken from the replicas.
  // A job's container is never restarted in place, so `backoff` always means a failed start.
  const ofWork =
    job === undefined
      ? [...ofReplicas, ...rolloutProblems(view)]
      : [
          ...ofReplicas.filter(({ kind }) => ["starting", "cannot-start", "backoff"].includes(kind)),
          ...view.replicas.flatMap((replica) => ofOpenRun(deployment, replica)),
          ...rolloutProblems(view).filter(({ kind }) => kind !== "updating"),
          ...problemsOfRuns(deployment, job, around.nowMs),
        ];
  const waits: readonly DeploymentProblem[] =
    view.wait === undefined
      ? []
      : [
          problem(
            { kind: "run-waits", wait: view.wait, nowMs: around.nowMs },
            view.wait.kind === "merge" ? "time" : "attention",
          ),
        ];
  const own = [...waits, ...startProblems(view, around), ...ofWork];
  const isExplained =
    job !== undefined ||
    own.some(({ kind }) => !["restarted", "misplaced", "version-failed", "paused", "held"].includes(kind));
  const ofCopies = copiesProblems(deployment, view, around.nowMs);
  const full = ofCopies.flatMap((one) =>
    one.kind === "volume-warning" && one.warning === "full" ? one.replica : [],
  );
  const all = [
    ...missingProblems(view),
    ...requestProblems(view, around.nowMs),
    ...own,
    ...(isExplained || isComplete(view) ? [] : [problem({ kind: "changing" }, "time")]),
    ...ofCopies,
    ...problemsOfReports(deployment, view.replicas.filter(mayReport)),
    ...hostProblems(view, around.nowMs),
    ...conflictProblems(view),
    ...view.replicas.flatMap((replica) => limitProblems(replica, around.nowMs)),
    ...view.replicas
      .filter(mayReport)
      .flatMap(resourceProblems)
      .filter((one) => one.kind !== "volume-nearly-full" || one.isNodeDisk || !full.includes(one.replica)),
    ...(view.scale?.isOverloaded === true
      ? [problem({ kind: "overloaded", max: view.scale.max }, "attention", { kind: "raise-max" })]
      : []),
    ...(around.network === undefined ? [] : networkProblems(view, around.network)),
  ];
  // Problems of a one-off run never need attention: the run's caller sees the error, and the leader cleans
  // up.
  if (view.outline.isOneOff === true) return [...leaderless, ...all.map((one) => problem(one, "time"))];
  return [...leaderless, ...all.toSorted((a, b) => needs.indexOf(b.needs) - needs.indexOf(a.needs))];
}

function problem(symptom: Symptom, need: Need, ...helps: readonly Help[]): DeploymentProblem {
  return { ...symptom, needs: need, helps };
}

/** Returns whether an update has yet to replace the replica. */
export function awaitsUpdate(
  { templateHash }: Pick<DeploymentView, "templateHash">,
  replica: ReplicaView,
): boolean {
  return replica.templateHash !== templateHash && replica.keepsVersion !== true;
}

/** Returns whether the replica is being removed, and so does not count towards its deployment. */
export function isBeingRemoved({ phase }: ReplicaView): boolean {
  return phase === "releasing" || phase === "stopping" || phase === "stopped";
}

/**
 * Returns whether the replica's reported problems still count. They do not count once the replica is being
 * removed, has exited permanently or is on a dead node.
 */
function mayReport(replica: ReplicaView): boolean {
  return !isBeingRemoved(replica) && replica.phase !== "broken" && replica.phase !== "completed";
}

/** Returns whether the deployment has exactly the desired number of replicas. */
function isComplete({ replicas, desired }: Diagnosed): boolean {
  return replicas.length === desired && !replicas.some(isBeingRemoved);
}

function missingProblems({ outline: { missing }, job, desired }: Diagnosed): readonly DeploymentProblem[] {
  if (missing === undefined) return [];
  const isStopped = job === undefined ? desired === 0 : job.isStopped === true;
  return [problem({ kind: "missing", missing, isStopped }, "attention", { kind: "apply-missing" })];
}

/** Never needs `person`, which would fail the wait for the fix. Without a ready replica, another problem says why. */
function requestProblems(view: Diagnosed, nowMs: number): readonly DeploymentProblem[] {
  const { failingPercent: percent, running, rollout } = view;
  if (percent === undefined || running === 0) return [];
  const deployment = deploymentName(view);
  const helps: Help[] = [{ kind: "read-logs", deployment }];
  const back = rollout?.former.findLast(({ outcome }) => outcome === "ran");
  const ageMs = rollout?.status === "done" && !rollout.failure ? nowMs - rollout.declaredMs : 0;
  if (
    ageMs > undoAgeMs.min &&
    ageMs < undoAgeMs.max &&
    back !== undefined &&
    !back.hasNewerData &&
    !back.hasOtherData
  )
    helps.push({ kind: "undo", deployment, version: back.version });
  return [problem({ kind: "requests-failing", percent }, "attention", ...helps)];
}

const unconfirmedProblem = {
  id: "unconfirmed",
  message: "an ingress has not confirmed the restrictions of the hosts, and may admit requests without them",
  next: "apply again, which names the machine",
};

function hostProblems(view: Diagnosed, nowMs: number): readonly DeploymentProblem[] {
  const found = view.isUnconfirmed === true ? unconfirmedProblem : unverifiedProblemOf(view);
  if (found === undefined) return [];
  const symptom = {
    kind: "reported",
    ...found,
    sinceMs: view.rollout?.declaredMs ?? nowMs,
    replicas: [],
  } as const;
  return [problem(symptom, "attention", { kind: "follow-program", text: found.next })];
}

/** A conflict never needs `person`, which would fail the waits of other commands. */
function conflictProblems({ conflicts = [] }: Diagnosed): readonly DeploymentProblem[] {
  return conflicts.map(({ atMs, cause, helps }, at) => {
    const id = at === 0 ? "conflict" : `conflict-${at + 1}`;
    const message = showCause(parseExit(cause));
    const symptom = { kind: "reported", id, message, sinceMs: atMs, replicas: [] } as const;
    const text = `${helps.length > 0 ? "or " : ""}apply the current spec again to keep it`;
    return problem(symptom, "attention", ...helps, { kind: "follow-program", text });
  });
}

function startProblems(
  view: Diagnosed,
  { others = [], nowMs, backedUp }: DiagnosisContext,
): readonly DeploymentProblem[] {
  const { awaits, unplaced: reasons } = view;
  if (awaits === undefined) {
    const untold: readonly Obstacle[] =
      reasons.length === 0 ? [] : [{ kind: "no-place", reasons, isLasting: false }];
    return (view.obstacles ?? untold).map((obstacle) => obstacleProblem(view, obstacle, backedUp));
  }
  const awaited = new Map([...others, view].map((one) => [deploymentName(one), one.awaits ?? {}]));
  const circle = cycleThrough(deploymentName(view), (name) => Object.keys(awaited.get(name) ?? {}));
  if (circle !== undefined) return [problem({ kind: "circle", circle }, "person", { kind: "declare-anew" })];
  const waitedMs = nowMs - (view.rollout?.declaredMs ?? nowMs);
  const isOverdue = view.job?.schedule !== undefined && waitedMs > scheduleWaitMs;
  return [
    view.awaitsInVain === true
      ? problem({ kind: "awaits", reasons }, "person", { kind: "mend-awaited", names: Object.keys(awaits) })
      : problem({ kind: "awaits", reasons }, isOverdue ? "attention" : "time"),
  ];
}

function obstacleProblem(
  view: Diagnosed,
  obstacle: Obstacle,
  backedUp: DiagnosisContext["backedUp"],
): DeploymentProblem {
  if (obstacle.kind === "no-place")
    return problem(obstacle, obstacle.isLasting ? "person" : "attention", { kind: "make-room" });
  if (obstacle.kind === "no-image")
    return problem(obstacle, "person", { kind: "declare-anew" }, ...loadImageHelp(view, obstacle.image));
  const { nodeName } = obstacle;
  const deployment = deploymentName(view);
  if (obstacle.kind === "data-away" && obstacle.isWriter === true)
    return problem(
      { ...obstacle, volumes: [] },
      "attention",
      { kind: "start-node", nodeName },
      { kind: "confirm-off" },
    );
  const outdatedOn = outdatedNodes(view, obstacle.replicas);
  const found = {
    ...obstacle,
    volumes: view.outline.dataVolumes,
    ...(outdatedOn.length === 0 ? {} : { outdatedOn }),
  };
  if (found.kind === "data-away")
    return problem(
      found,
      "attention",
      { kind: "start-node", nodeName },
      ...(backedUp?.has(deployment) === true ? [restoreHelp(view, found.replicas)] : []),
      { kind: "forget-data", deployment, nodeName },
    );
  const need = found.isLasting ? "person" : "attention";
  if (found.volumes.length === 0 && view.homes !== undefined)
    return problem(
      found,
      need,
      { kind: "fit-node", nodeName },
      { kind: "forget-data", deployment, nodeName },
    );
  const move = view.homes === undefined ? [] : [{ kind: "move-data", deployment } as const];
  return problem(found, need, { kind: "fit-node", nodeName }, ...move, { kind: "remove-data", nodeName });
}

function restoreHelp(view: Diagnosed, [replica = 0]: readonly number[]): Help {
  const { namespace, outline, homes = [] } = view;
  const data =
    outline.isHolder === true
      ? `${namespace}/volume:${outline.dataVolumes[0]}`
      : `${deploymentName(view)}${homes.length > 1 ? `/${replica}` : ""}`;
  return { kind: "restore-backup", data };
}

/**
 * Suggests loading the image from an archive. Suggests nothing with `pull: always`, or for an image given by
 * digest, because `docker save` writes such an image without its name.
 */
function loadImageHelp(
  { namespace, outline: { images } }: Diagnosed,
  image: string | undefined,
): readonly Help[] {
  if (image === undefined || image.includes("@") || images.length === 0) return [];
  return images.some((one) => one.image === image && one.isAlwaysPulled)
    ? []
    : [loadImageCommand(image, namespace)];
}

function rolloutProblems(view: Diagnosed): readonly DeploymentProblem[] {
  const { rollout, replicas, templateHash, desired } = view;
  const deployment = deploymentName(view);
  const staying = replicas.filter((one) => !isBeingRemoved(one) && one.phase !== "broken");
  const fresh = staying.filter((one) => one.templateHash === templateHash);
  const isMixed = staying.some((one) => awaitsUpdate(view, one));
  const updated = fresh.filter(isReadyOrDone).length;
  const found: DeploymentProblem[] = [];
  const failure = rollout?.failure;
  const isTakenBack = failure?.templateHash !== templateHash;
  if (failure !== undefined) {
    const isRetried = !isTakenBack && failure.wasHeld !== true && rollout?.status === "under-way";
    const back = rollout?.former.findLast(({ outcome }) => outcome === "ran");
    const hasNewerData = !isTakenBack && back?.hasNewerData === true;
    found.push(
      problem(
        {
          kind: "version-failed",
          ...failure,
          isTakenBack,
          ...(isRetried && { isRetried }),
          ...(hasNewerData && { hasNewerData }),
        },
        "person",
        { kind: failure.wasHeld === true ? "apply-again" : "declare-working" },
        ...(hasNewerData && back.hasOtherData !== true ? [{ kind: "go-back" } as const] : []),
        { kind: "read-events", deployment },
      ),
    );
  }
  if (view.heldUpdate !== undefined) {
    const { images, reasons } = view.heldUpdate;
    found.push(problem({ kind: "held", images, reasons }, "time"));
  }
  // A pause blocks the update only if some new replicas are still missing. Old replicas that already have a
  // replacement are stopped despite the pause.
  const isHeld = isMixed && fresh.length < desired;
  if (rollout?.status === "paused" && isTakenBack)
    found.push(problem({ kind: "paused" }, isHeld ? "person" : "attention", { kind: "resume", deployment }));
  if (isMixed) found.push(problem({ kind: "updating", updated, desired }, "time"));
  return found;
}

/**
 * Returns the problem of one replica, if any. `isSurplus` means that the deployment has more replicas than
 * desired.
 */
function ofReplica(
  view: Diagnosed,
  replica: ReplicaView,
  { nowMs, isSurplus }: { readonly nowMs: number; readonly isSurplus: boolean },
): DeploymentProblem | undefined {
  if (isBeingRemoved(replica)) return undefined;
  const { phase, containers, nodeName } = replica;
  const deployment = deploymentName(view);
  // Use the absolute value, so that a clock that is hours ahead does not keep a past problem alive for hours.
  const agoMs = Math.abs(nowMs - replica.sinceMs);
  const graceMs = isCause(replica.message, "stopped-for-restore") ? restoreGraceMs : transitionGraceMs;
  const need = agoMs < graceMs && replica.sleep !== "timed-out" ? "time" : "attention";
  const isAwaited = view.obstacles?.some((one) => one.kind === "data-away" && one.nodeName === nodeName);
  if (phase === "broken" && isAwaited === true) return undefined;
  if (phase === "broken")
    return problem({ kind: "lost", ...about(replica) }, "attention", { kind: "start-node", nodeName });
  if (containers.some((one) => one.phase !== "running" && isCause(one.message, "stopped-for-move")))
    return problem({ kind: "moving", ...about(replica) }, need, { kind: "read-events", deployment });
  // A replica that is about to be replaced, or may be surplus, never needs user action.
  const finalNeed = replica.templateHash === view.templateHash && !isSurplus ? "person" : "attention";
  const unfit = containers.find(({ needsChange }) => needsChange);
  if (unfit !== undefined) {
    const { image } = view.outline.images.find(({ container }) => container === unfit.name) ?? {};
    const load = unfit.imageDigest === undefined ? loadImageHelp(view, image) : [];
    return problem(
      { kind: "cannot-start", ...about(replica, unfit) },
      finalNeed,
      { kind: "declare-anew" },
      ...load,
    );
  }
  const failed = containers.find((one) => one.phase === "completed" && one.exitCode !== 0);
  if (failed !== undefined) {
    const end = failed.exitCode === undefined ? {} : { exitCode: failed.exitCode };
    const symptom = { kind: "failed", ...about(replica, failed), ...end } as const;
    return problem(symptom, finalNeed, logsOf(deployment, replica, failed), { kind: "restart", deployment });
  }
  if (phase === "completed") return undefined;
  const ended = containers.find(hasEndedByItself);
  if (phase === "backoff") {
    const help =
      replica.exitCode === undefined
        ? ({ kind: "read-events", deployment } as const)
        : logsOf(deployment, replica, ended);
    return problem({ kind: "backoff", ...about(replica) }, "attention", help);
  }
  if (phase === "running" && !replica.ready) {
    const symptom = { kind: "not-ready", ...about(replica) } as const;
    return problem(symptom, ended === undefined ? need : "attention", logsOf(deployment, replica));
  }
  if (ended !== undefined && agoMs < healthyAgainMs * Math.min(ended.restarts || 1, restartsCountedMax)) {
    const end = ended.lastEnd === undefined ? {} : { message: ended.lastEnd };
    const symptom = { kind: "restarted", ...about(replica, ended), ...end, agoMs } as const;
    return problem(symptom, "attention", logsOf(deployment, replica, ended));
  }
  if (phase === "running") return misplacementProblem(view, replica);
  const symptom = { kind: "starting", ...about(replica), pulls: pullsOf(view.outline, replica) } as const;
  return problem(symptom, need, { kind: "read-events", deployment });
}

/**
 * Reports a job attempt in which one container has exited while others run. Only a failed exit needs
 * attention, because a container that succeeded may just have finished before the others.
 */
function ofOpenRun(deployment: DeploymentName, replica: ReplicaView): readonly DeploymentProblem[] {
  const open = openRunOf(replica);
  if (open === undefined) return [];
  return [problem(open, open.exitCode === 0 ? "time" : "attention", { kind: "end-run", deployment })];
}

/** Returns the recent limit hits of containers that are still running. */
function limitProblems(replica: ReplicaView, nowMs: number): readonly DeploymentProblem[] {
  if (isBeingRemoved(replica) || replica.phase === "broken") return [];
  return replica.containers.flatMap((container) => {
    if (container.limitHits === undefined) return [];
    const { atMs, ...counts } = container.limitHits;
    const agoMs = Math.abs(nowMs - atMs);
    const symptom = { kind: "limited", ...about(replica, container), ...counts, agoMs } as const;
    return agoMs < limitHitsOverMs ? [problem(symptom, "attention", { kind: "raise-limit" })] : [];
  });
}

function resourceProblems(view: ReplicaView): readonly DeploymentProblem[] {
  const { replica, nodeName, containers, warnings = [] } = view;
  return warnings.flatMap(({ kind, subject = "", isNodeDisk = false }) => {
    if (kind === "throttled") {
      const container = containers.length > 1 && { container: subject };
      return problem({ kind: "throttled", replica, nodeName, ...container }, "attention", {
        kind: "raise-limit",
      });
    }
    const resource = (["space", "inodes"] as const).find((one) => one === kind);
    if (resource === undefined) return [];
    return problem(
      { kind: "volume-nearly-full", replica, nodeName, volume: subject, resource, isNodeDisk },
      "attention",
      isNodeDisk ? { kind: "free-disk", nodeName } : { kind: "free-volume" },
    );
  });
}

/**
 * Reports a replica whose node no longer matches the placement rules. The replica moves automatically only if
 * two of its instances may briefly run at once. Otherwise the user must act.
 */
function misplacementProblem(view: Diagnosed, replica: ReplicaView): DeploymentProblem | undefined {
  const { outline, homes = [] } = view;
  const { misfit, nodeName, wantedOn } = replica;
  if (misfit === undefined) return undefined;
  const symptom = { kind: "misplaced", ...about(replica), misfit } as const;
  // Only volumes can move.
  if (outline.dataVolumes.length > 0 && homes.some((home) => home.replica === replica.replica)) {
    const which = homes.every(({ node }) => node === replica.node) ? {} : { replica: replica.replica };
    const to = wantedOn === undefined ? {} : { to: wantedOn };
    const move = { kind: "move-data", deployment: deploymentName(view), ...which, ...to } as const;
    return problem({ ...symptom, move }, "attention", move, { kind: "fit-node", nodeName });
  }
  return problem(symptom, outline.canOverlap && homes.length === 0 ? "time" : "attention", {
    kind: "fit-node",
    nodeName,
  });
}

/**
 * Returns whether the container exited on its own and is being restarted. An exit without a known code does
 * not count, because the node, not the container, caused it.
 */
function hasEndedByItself({ phase, isInit, exitCode, lastEnd }: ContainerView): boolean {
  return (
    !isInit &&
    phase !== "completed" &&
    exitCode !== undefined &&
    !isCause(lastEnd, "restart-requested", "other-build") &&
    !isPlannedEnd(lastEnd)
  );
}

function about(replica: ReplicaView, container?: ContainerView): OfReplica {
  const { nodeName, restarts } = replica;
  const message = container?.message ?? replica.message;
  return {
    replica: replica.replica,
    nodeName,
    restarts,
    ...named(replica, container),
    ...omitUndefined({ message }),
    ...(replica.sleep === "timed-out" ? { isTimedOut: true } : {}),
  };
}

function named({ containers }: ReplicaView, container?: ContainerView): { readonly container?: string } {
  return container === undefined || containers.length < 2 ? {} : { container: container.name };
}

function logsOf(deployment: DeploymentName, replica: ReplicaView, container?: ContainerView): Help {
  return { kind: "read-logs", deployment, replica: replica.replica, ...named(replica, container) };
}

/** Returns the images that a starting replica is still waiting for, according to its node's report. */
export function pullsOf({ images }: Outline, replica: ReplicaView): readonly string[] {
  if (replica.phase !== "starting") return [];
  const isHere = new Map(replica.containers.map((one) => [one.name, one.imageDigest !== undefined]));
  return [
    ...new Set(images.filter(({ container }) => isHere.get(container) === false).map(({ image }) => image)),
  ];
}
