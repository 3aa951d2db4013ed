/** Formats a deployment's problems and suggested fixes. The diagnosis itself is in src/model/problems/diagnosis.ts. */
import { findCause, isCause, parseCause, parseField } from "../model/causes/parse.ts";
import type { Advice } from "../model/problems/advice.ts";
import { unreachable } from "../model/assert.ts";
import type { DeploymentName } from "../model/ids.ts";
import { formatOpenRun } from "../model/jobs/open-run.ts";
import { formatLimitHits } from "../model/problems/limit-hits.ts";
import { loadImageAdvice } from "../model/images/missing-image.ts";
import { formatWaitingForData } from "../model/scheduling/unschedulable.ts";
import { formatHostPort } from "../model/network/host-port.ts";
import { deploymentName } from "../model/deployment/spec.ts";
import type { DeploymentView } from "../model/views.ts";
import { formatCycle } from "../model/deployment/start-order.ts";
import { counted } from "./counting.ts";
import { formatAge } from "./duration.ts";
import { listed } from "./connectivity.ts";
import { formatJobStatus, formatActiveRun, formatRunWait } from "./job-status.ts";
import { formatReason, formatSchedulingReasons } from "./event-cause.ts";
import { formatHealthy } from "./sleep-status.ts";
import { formatDifference, formatOneCopy, formatOutdatedOn } from "./copies-status.ts";
import type { Symptom, Help, DeploymentProblem } from "../model/problems/deployment-problem.ts";
import {
  isHolderName,
  volumePrefix,
  wordedFor,
  asArgument,
  formatCommand,
  formatReplica,
  formatReplicaName,
  formatReplicaOn,
  formatSubject,
} from "./volume-names.ts";
import { formatFreeDisk, formatResourceSymptom } from "./resource-warnings.ts";
import { isShortId } from "../model/ids.ts";
import { formatWaysBack } from "./ways-back.ts";
import { closedPortsWarning } from "../model/deployment/closed-ports.ts";

type Key = Pick<DeploymentView, "namespace" | "name">;

/**
 * A suggested fix: either one from the diagnosis (`Help`), or one that `hintsOf` derives from the problem's
 * cause.
 */
export type SuggestedFix =
  | Help
  | { readonly kind: "raise-memory" | "read-past-logs" }
  | { readonly kind: "fix-dependency"; readonly name: string }
  | { readonly kind: "inspect-volume"; readonly volume: string };

/** Returns the problem's suggested fixes, made more specific where its message or cause allows. */
export function hintsOf(problem: DeploymentProblem): readonly SuggestedFix[] {
  if (problem.kind === "version-failed") {
    // No container has failed, so neither the events nor `logs --previous` have the reason.
    if (isCause(problem.cause, "requests-failed"))
      return problem.helps.map((help) => (help.kind === "read-events" ? { kind: "read-past-logs" } : help));
    const name = findCause(problem.cause, "dependency-failed", "dependency-rolled-back")?.fields.name;
    return problem.helps.map((help) =>
      help.kind === "apply-again" && name !== undefined ? { kind: "fix-dependency", name } : help,
    );
  }
  const causes =
    problem.kind === "no-place"
      ? parseField("causes", problem.reasons.join("; ")).map(({ text }) => text)
      : "message" in problem
        ? [problem.message]
        : [];
  const [volume] = causes.flatMap(
    (text) =>
      findCause(text, "volume-not-mounted", "volume-unavailable", "volume-converting")?.fields.volume ?? [],
  );
  if (volume !== undefined) return [{ kind: "inspect-volume", volume }];
  const isOomKill = "restarts" in problem && findCause(problem.message, "oom-killed") !== undefined;
  return isOomKill ? [{ kind: "raise-memory" }, ...problem.helps] : problem.helps;
}

/** Formats a problem and its hint. `next` is empty if there is nothing to do. */
export function formatProblem(
  key: Key,
  problem: DeploymentProblem,
): { readonly what: string; readonly next: string } {
  return {
    what: formatSymptom(problem, key.name),
    next: hintsOf(problem)
      .map((help) => formatHelp(key, help))
      .join("; "),
  };
}

/** Returns the first problem of each kind, with a count of the remaining problems of that kind. */
function summary(
  problems: readonly DeploymentProblem[],
  format: (one: Symptom) => string,
): readonly { readonly problem: DeploymentProblem; readonly what: string }[] {
  return [...Map.groupBy(problems, ({ kind }) => kind).values()].flatMap(([problem, ...alike]) => {
    const more = alike.length === 0 ? "" : `, and ${alike.length} more`;
    return problem === undefined ? [] : { problem, what: `${format(problem)}${more}` };
  });
}

/**
 * Like `summary`, but lists each problem that a program reported and each kind of volume warning separately,
 * because they are unrelated to each other.
 */
export function details(
  problems: readonly DeploymentProblem[],
  format: (one: Symptom) => string = formatSymptom,
): ReturnType<typeof summary> {
  const groups = Map.groupBy(problems, (one) => {
    if (one.kind === "volume-warning") return `volume ${one.warning}`;
    if (one.kind === "volume-nearly-full") return `${one.resource} of ${one.volume}`;
    return one.kind === "reported" ? `reported ${one.id}` : one.kind;
  });
  return [...groups.values()].flatMap((group) => summary(group, format));
}

/** A conflict is a reported problem of no replica. */
export function isConflict(symptom: Symptom): boolean {
  return symptom.kind === "reported" && symptom.replicas.length === 0 && /^conflict(-\d+)?$/.test(symptom.id);
}

function labelOf(symptom: Symptom): string {
  return isConflict(symptom) ? "conflict" : "problem";
}

/** Returns key-value rows: each problem, followed by its hint. */
export function problemFacts(key: Key, problems: readonly DeploymentProblem[]): readonly [string, string][] {
  // A reported problem needs no prefix here, because the row has the label "problem".
  const format = (one: Symptom): string =>
    one.kind === "reported" ? one.message : formatSymptom(one, key.name);
  return details(problems, format).flatMap(({ problem, what }): [string, string][] => {
    if (problem.needs === "time") return [["in progress", what]];
    const { next } = formatProblem(key, problem);
    const row: [string, string] = [labelOf(problem), what];
    return next === "" ? [row] : [row, ["next", next]];
  });
}

/** Formats the error with which a wait fails, including the deployment's name. */
export function formatWaitFailure(key: Key, symptom: Symptom): string {
  const name = formatSubject(key);
  if (symptom.kind === "awaits") return `${name} cannot start: it ${formatSymptom(symptom)}`;
  if (symptom.kind === "cannot-start")
    return `${formatReplicaName(deploymentName(key), symptom.replica)} cannot start with this spec${symptom.message === undefined ? "" : `: ${formatReason(symptom.message)}`}`;
  if (symptom.kind !== "failed") return `${name}: ${formatSymptom(symptom, key.name)}`;
  const how = symptom.exitCode === undefined ? "with an unknown status" : `with code ${symptom.exitCode}`;
  return `${formatReplicaName(deploymentName(key), symptom.replica)} exited ${how}, and its restart policy does not restart it`;
}

/** Formats the one-line status. The line ends with `ok` only if nothing is wrong. */
export function formatStatus(
  view: Key & Pick<DeploymentView, "desired" | "running" | "job" | "replicas">,
  problems: readonly DeploymentProblem[],
  nowMs = Date.now(),
  format = formatSymptom,
): string {
  const [first, ...rest] = problems;
  if (first?.kind === "no-steward") {
    const formatLastKnown = (one: Symptom): string =>
      one.kind === "lost" ? formatLoss(view.name, one) : format(one, view.name);
    return `${formatSymptom(first)}; last known: ${rest.length === 0 && view.job === undefined ? "healthy" : formatStatus(view, rest, nowMs, formatLastKnown)}`;
  }
  if (view.job !== undefined && first?.kind !== "deleting")
    return (
      [...formatBriefProblems(view, problems, format), ...formatJobStatus(view.job, nowMs)].join("; ") ||
      "no run yet"
    );
  const warning = closedPortsWarning(view);
  const state = view.desired > 0 && view.running === 0 ? "completed" : formatHealthy(view.replicas);
  return [
    ...(problems.every(leavesReplicasHealthy) && warning === undefined ? [state] : []),
    ...formatBriefProblems(view, problems, format),
    ...(warning === undefined ? [] : [formatReason(warning)]),
  ].join("; ");
}

/** Formats a lost replica as a sentence, such as `replica 0 on n2 is lost (n2 is dead)`. */
function formatLoss(
  subject: string,
  { replica, nodeName, message }: Extract<Symptom, { readonly restarts: number }>,
): string {
  return `${formatReplica(subject, replica)} on ${nodeName} is lost${message === undefined ? "" : ` (${formatReason(message)})`}`;
}

/** Returns whether the problem concerns only the rollout or the clients of a port. */
function leavesReplicasHealthy(problem: DeploymentProblem): boolean {
  return (
    problem.kind === "paused" ||
    problem.kind === "held" ||
    (problem.kind === "reported" && problem.id === "kept-port") ||
    (problem.kind === "missing" && !problem.isStopped) ||
    (problem.kind === "version-failed" && problem.isTakenBack)
  );
}

/**
 * Formats problems without hints. Conflicts and problems with data keep their hint, because the fix is hard to guess.
 */
export function formatBriefProblems(
  key: Key,
  problems: readonly DeploymentProblem[],
  format = formatSymptom,
): readonly string[] {
  return summary(problems, (one) => format(one, key.name)).map(({ problem, what }) =>
    "volumes" in problem || "hasNewerData" in problem || isConflict(problem)
      ? `${what}; ${formatProblem(key, problem).next}`
      : what,
  );
}

/**
 * Like `formatSymptom`, but says "keeps restarting" instead of `backoff`, or "cannot start" if the image pull
 * failed. Used by the dashboards. `ps` keeps `backoff`, because scripts match it.
 */
export function formatPlainSymptom(symptom: Symptom, subject = ""): string {
  if (symptom.kind !== "backoff") return formatSymptom(symptom, subject);
  const isPullFailure = findCause(symptom.message, "image-pull-failed") !== undefined;
  return formatReplicaProblem(subject, isPullFailure ? "cannot start" : "keeps restarting", symptom);
}

/** `subject` may be omitted unless the symptom can be a volume's. */
export function formatSymptom(symptom: Symptom, subject = ""): string {
  const quoted = (text: string): string => wordedFor(subject, text);
  switch (symptom.kind) {
    case "no-member":
      return "no member of its cohort responds";
    case "no-steward":
      return "no leader responds";
    case "deleting":
    case "changing":
      return symptom.kind;
    case "paused":
      return "updates are paused";
    case "overloaded":
      return `overloaded: the load needs more replicas than scale.max (${symptom.max}) allows`;
    case "requests-failing":
      return `about ${symptom.percent}% of requests fail`;
    case "cannot-grow":
    case "volume-warning":
    case "verify-failed":
    case "copies-differ":
    case "new-copy":
      return formatCopySymptom(symptom, subject);
    case "one-copy":
      return formatOneCopy(symptom, subject);
    case "reported":
      return `${labelOf(symptom)}: ${symptom.message}`;
    case "run-failed":
    case "run-missed":
      return `run ${symptom.number} ${symptom.result}${symptom.reason === undefined ? "" : `: ${formatReason(symptom.reason)}`}`;
    case "run-open":
      return formatOpenRun(symptom);
    case "try-failed":
      return `an attempt of run ${symptom.number} failed: ${formatReason(symptom.reason)}`;
    case "run-waits":
      return formatRunWait(symptom.wait, symptom.nowMs);
    case "run-overdue":
      return formatActiveRun(symptom, symptom.nowMs);
    case "circle":
      return `dependency cycle: ${formatCycle(symptom.circle)}`;
    case "awaits":
      return formatSchedulingReasons(symptom.reasons);
    case "missing":
      return `${symptom.isStopped ? "" : "updates are "}waiting for ${symptom.missing}`;
    case "held":
      return `the update to ${symptom.images} ${formatSchedulingReasons(symptom.reasons)}`;
    case "no-place":
      return `not scheduled: ${quoted(formatSchedulingReasons(symptom.reasons))}`;
    case "no-image":
      return `the update is blocked, and the old replicas keep running; ${symptom.nodeName}: ${quoted(symptom.detail)}`;
    case "data-away":
      return `not scheduled: ${quoted(formatWaitingForData(symptom))}${formatVolumes(symptom)}${formatOutdatedOn(symptom)}`;
    case "data-refused":
      return `not scheduled: ${formatRefusedData(subject, symptom)}${formatVolumes(symptom)}${formatOutdatedOn(symptom)}`;
    case "moving":
      return `moving: ${formatReplica(subject, symptom.replica)} is stopped on ${symptom.nodeName} while its data moves`;
    case "misplaced":
      if (symptom.move !== undefined)
        return `misplaced: stays on ${symptom.nodeName}, which has its data; run ${formatCommand(symptom.move)}`;
      return `misplaced: ${formatReplica(subject, symptom.replica)} runs on ${symptom.nodeName}, which ${formatMisfit(symptom.misfit)}`;
    case "cut-off":
      return `its replicas on ${symptom.nodeName} are unreachable from ${listed(symptom.from)}`;
    case "updating":
      if (isHolderName(subject)) return `updating${symptom.updated === 0 ? ": not mounted again yet" : ""}`;
      return `updating: ${symptom.updated} of ${counted(symptom.desired, "replica")} up to date`;
    case "version-failed":
      return formatVersionFailure(subject, symptom);
    case "lost":
    case "backoff":
    case "failed":
    case "cannot-start":
    case "not-ready":
      return formatReplicaProblem(subject, symptom.kind.replace("-", " "), symptom);
    case "starting": {
      const pulls = symptom.pulls.length === 0 ? {} : { message: `pulling ${symptom.pulls.join(", ")}` };
      return formatReplicaProblem(subject, "starting", { ...pulls, ...symptom });
    }
    case "restarted":
      return formatReplicaProblem(subject, `restarted ${formatAge(symptom.agoMs)} ago`, symptom);
    case "limited":
      return formatReplicaProblem(subject, `hit a limit ${formatAge(symptom.agoMs)} ago`, {
        ...symptom,
        message: formatLimitHits(symptom),
      });
    case "throttled":
    case "volume-nearly-full":
      return formatResourceSymptom(symptom, subject);
    case "port-taken":
      return `port ${formatHostPort(symptom)} on ${symptom.nodeName} is in use by ${symptom.holder}`;
    case "firewall": {
      const { nodeName, chains, stopsIn, stopsOut } = symptom;
      const cut = [...(stopsIn ? ["published ports"] : []), ...(stopsOut ? ["outbound traffic"] : [])];
      return `a firewall on ${nodeName} blocks ${cut.join(" and ")} (${chains.join(", ")})`;
    }
    case "port-nowhere":
      return `port ${formatHostPort(symptom)} is not served: no reachable machine has this address`;
    default:
      return unreachable(symptom);
  }
}

function formatCopySymptom(
  symptom: Symptom & {
    readonly kind: "cannot-grow" | "volume-warning" | "verify-failed" | "copies-differ" | "new-copy";
  },
  subject: string,
): string {
  const which = isHolderName(subject) ? "" : ` (replica ${symptom.replica})`;
  if (symptom.kind === "copies-differ") return `${formatDifference(symptom.difference)}${which}`;
  if (symptom.kind === "new-copy")
    return `the new copy on ${symptom.nodeName} is not current yet: ${wordedFor(subject, symptom.cause)}${which}`;
  const start = symptom.kind === "verify-failed" ? "the copies could not be compared: " : "";
  return `${start}${wordedFor(subject, symptom.message)} (${formatReplicaOn(subject, symptom)})`;
}

function formatVersionFailure(
  subject: string,
  symptom: Extract<Symptom, { readonly kind: "version-failed" }>,
): string {
  const cause = wordedFor(subject, formatReason(symptom.cause));
  if (symptom.wasHeld === true) return `update to version ${symptom.version} cancelled: ${cause}`;
  if (symptom.hasNewerData === true)
    return `version ${symptom.version} failed and ${symptom.isRetried === true ? "was not rolled back, because it may have changed the data" : "is paused, and may have changed the data"}: ${cause}`;
  if (symptom.isRetried === true)
    return `version ${symptom.version} failed and is still being tried: ${cause}`;
  return `version ${symptom.version} failed and ${symptom.isTakenBack ? "was rolled back" : "is paused"}: ${cause}`;
}

/**
 * Formats why the node that has a replica's data refuses the replica. The wording is for display;
 * `storedRefusedDataText` produces the text that is stored in the cohort's state.
 */
function formatRefusedData(
  subject: string,
  { replicas, nodeName, detail, isLasting }: Extract<Symptom, { readonly kind: "data-refused" }>,
): string {
  const who =
    replicas.length === 1
      ? `${formatReplica(subject, replicas[0] ?? 0)} has its`
      : `${replicas.length} replicas have their`;
  const why = isLasting
    ? formatMisfit(detail)
    : `refuses: ${wordedFor(subject, formatSchedulingReasons([detail]))}`;
  return `${who} data on ${nodeName}, which ${why}`;
}

/** Turns a result of `misfit`, such as `without disk=ssd`, into a phrase whose subject is the node. */
function formatMisfit(misfit: string): string {
  const cause = parseCause(misfit);
  if (cause.code === "label-missing") return `does not have ${cause.fields.label}`;
  if (cause.code === "label-present") return `has ${cause.fields.label}`;
  return cause.code === "tainted" ? `has the taint ${cause.fields.taint}` : `is ${misfit}`;
}

function formatVolumes({ volumes = [] }: { readonly volumes?: readonly string[] }): string {
  return volumes.length === 0 ? "" : ` (${volumes.length === 1 ? "volume" : "volumes"} ${listed(volumes)})`;
}

function formatReplicaProblem(
  subject: string,
  word: string,
  {
    message,
    container,
    replica,
    nodeName,
    isTimedOut,
  }: Omit<Extract<Symptom, { readonly restarts: number }>, "kind">,
): string {
  const which = `${container === undefined ? "" : `${container} of `}${formatReplicaOn(subject, { replica, nodeName })}`;
  const timeout = `${word === "not ready" ? "" : ", not ready"} within scale.wait`;
  return `${word}${isTimedOut === true ? timeout : ""}${message === undefined ? "" : `: ${wordedFor(subject, formatReason(message))}`} (${which})`;
}

export function formatHelp(key: Key, help: SuggestedFix): string {
  const name = asArgument(deploymentName(key));
  const isVolume = isHolderName(key.name);
  switch (help.kind) {
    case "declare-anew":
      return "fix the spec and apply it again";
    case "declare-working":
      return "apply a version that works";
    case "go-back":
      return formatWaysBack(key);
    case "apply-again":
      return "fix the dependency, then apply both deployments again";
    case "apply-missing":
      return "apply what is missing, or remove the reference to it";
    case "fix-dependency":
      return `fix ${help.name}, then apply both deployments again`;
    case "inspect-volume":
      return `muster inspect ${key.namespace}/${volumePrefix}${help.volume} shows the state of the volume`;
    case "raise-memory":
      return "raise the container's memory limit and apply again";
    case "read-past-logs":
      return `muster logs ${name} --since 1h shows the output of both versions`;
    case "follow-program":
      return help.text;
    case "make-room":
      return `add or change a machine so that the ${isVolume ? "volume" : "replica"} fits, or change the spec`;
    case "add-copy-node":
      return "add or change a machine so that it can keep the second copy; muster doctor on a machine shows what it lacks";
    case "verify-again":
      return `fix the cause, and run muster volume verify ${name}`;
    case "check-data":
      // A restart of the users leaves a shared volume mounted, but a swap mounts it again.
      if (isVolume)
        return help.swap === undefined
          ? "check the data"
          : `swap the roles with ${formatCommand(help.swap)} and check the data, then swap back and check it again (until a swap, the page cache can hide damage)`;
      return `check the data after muster restart ${name} (the page cache can hide damage)${help.swap === undefined ? "" : `, swap the roles with ${formatCommand(help.swap)}, and check it again`}`;
    case "raise-max":
      return "raise scale.max, or give each replica more CPU";
    case "raise-limit":
      return `muster stats ${name} shows its usage; raise the limit and apply again`;
    case "free-disk":
      return formatFreeDisk(help.nodeName);
    case "free-volume":
      return "delete files in the volume, or enlarge it";
    case "start-node":
      return `start ${help.nodeName} again${isShortId(help.nodeName) ? " if it still exists" : ""}`;
    case "restore-backup":
      return `or restore its backup: muster volume restore ${help.data} --backup latest --forget-lost`;
    case "fit-node":
      return `change ${help.nodeName} or the spec so that they match`;
    case "mend-awaited":
      return `fix ${help.names.join(" and ")} and apply again; this deployment then starts automatically`;
    default:
      return formatAdvice(deploymentName(key), help);
  }
}

function formatAdvice(deployment: DeploymentName, advice: Advice): string {
  const command = formatCommand(advice);
  const machine = ("nodeName" in advice ? advice.nodeName : undefined) ?? "that machine";
  switch (advice.kind) {
    case "read-logs":
      return `${command} shows its output`;
    case "read-events":
      return `${command} shows what happened`;
    case "undo":
      return `if the last update is the cause, run ${command}`;
    case "load-image":
      return loadImageAdvice(advice.image, advice.namespace).next;
    case "remove-data":
      return `or abandon the data: ${formatCommand({ kind: "list-volumes" })} lists it, and ${command}${isHolderName(deployment) ? " --copy" : ""} on ${machine} removes it`;
    case "move-data":
      return `${command} moves the data`;
    case "forget-data":
      return `or abandon the data: ${command}`;
    case "confirm-off":
      return `or, if the lost machines are off: ${command}`;
    case "keep-copy":
      return `if ${machine} has the right data, run ${command}`;
    case "list-runs":
      return `${command} lists its runs`;
    case "end-run":
      return `${command} stops the run`;
    case "begin-run":
    case "restart":
      return `${command} runs it again`;
    case "resume":
      return `${command} resumes updates`;
    case "recover":
      return `${formatCommand({ kind: "show-cohort", deployment })} shows which voters are missing; ${command} recovers without them (for an exclusive deployment, they must be powered off)`;
    case "look-at-network":
      return `${command} shows each machine's network status`;
    case "run-doctor":
      return `${command} on ${machine} prints the commands that allow the traffic`;
    default:
      return command;
  }
}
