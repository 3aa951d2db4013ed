/**
 * Derives the health of each node, deployment and store for the notify add-on, with the same wording as the CLI and
 * dashboards. No I/O.
 */
import { isFuture } from "../../model/future-time.ts";
import { formatMissingVoters, missingVotersAdvice } from "../../format/store-status.ts";
import { storeName, type StoreView } from "../../model/storage/store.ts";
import { details, formatPlainSymptom, formatProblem, hintsOf } from "../../format/deployment-status.ts";
import { counted } from "../../format/counting.ts";
import { shortId, type DeploymentName, type NodeId } from "../../model/ids.ts";
import { isDeath } from "../../format/timeline/causes.ts";
import { problemsOfWatched } from "../../model/problems/diagnosis.ts";
import { outcomeOfDeath } from "../../format/timeline/incidents.ts";
import type { NodeView } from "../../model/views.ts";
import type { FleetState } from "./fleet-state.ts";
import type { DeploymentProblem } from "../../model/problems/deployment-problem.ts";
import { mayBeRebooting } from "../../model/fleet/maintenance.ts";
import { isHolderName, formatName } from "../../format/volume-names.ts";
import { volumeOfHolderName } from "../../model/storage/guest-volume.ts";
import { isOverdue } from "../../client/queries/backup-status.ts";
import { shortList } from "../../model/short-list.ts";
import { formatData } from "../../model/storage/snapshot.ts";
import { commandOf } from "../../model/problems/advice-text.ts";
import { formatBlocked } from "../../format/health.ts";
import { formatNodeWarning } from "../../format/resource-warnings.ts";
import {
  isStoppedService,
  rateDeployments,
  type Health,
  type RatedDeployment,
} from "../../model/problems/health.ts";
import { hasFailed } from "../../model/jobs/job-problems.ts";
import {
  isClockWarning,
  isPacketLoss,
  warningKey,
  type ResourceWarning,
} from "../../model/usage/warnings.ts";
import { formatEndedBackups } from "../../format/backup-advice.ts";

export interface Finding {
  readonly about: "machine" | "deployment" | "volume" | "store";
  readonly name: string;
  /**
   * `well` is healthy and `unwell` is unhealthy. `unsettled` means that a change is in progress, so the
   * health is not known yet.
   */
  readonly state: "well" | "unsettled" | "unwell";
  /**
   * Coarse identifiers of the problems. For example, all phases of a crash loop share one identifier. An
   * identifier that has not been reported yet triggers a notification.
   */
  readonly marks: readonly string[];
  /**
   * Whether the finding is a one-time event, such as a failed job run. Such an event is reported even if it
   * is over before the notification is sent.
   */
  readonly isIncident: boolean;
  /** Set if the subject of an alert no longer exists. */
  readonly isGone?: true;
  readonly headline: string;
  readonly details: readonly string[];
  /** Set for a deployment or a volume. */
  readonly health?: Health;
  /** The deployments affected by a node's death. */
  readonly hit?: readonly DeploymentName[];
}

/**
 * A replica that is running again is reported only after this many restarts. One or two restarts need no
 * attention.
 */
const restartsReportedMin = 3;

/**
 * Prefix in `Finding.marks` for a problem that can last for weeks while the deployment serves, such as one that
 * a program reports about itself. The ledger stores the value.
 */
export const backgroundMark = "reported ";

/** Marks a deployment whose only problem is a dependency. */
export const dependencyMark = `${backgroundMark}dependency`;

export const requestsMark = `${backgroundMark}requests-failing`;

const noProblem = { marks: [], isIncident: false, details: [] } as const;

/** Prefix of a store's key among the findings, because a deployment may have the same name. */
export const storeSubjectPrefix = "store ";

/**
 * Returns the findings, keyed by deployment name or node ID. The callback `sinceMs` returns the time up to
 * which a node's deaths have already been reported.
 */
export function findingsOf(
  state: FleetState,
  nowMs: number,
  sinceMs: (subject: string) => number,
): ReadonlyMap<string, Finding> {
  const found = new Map<string, Finding>();
  for (const rated of rateFleet(state, nowMs)) {
    const { name, view } = rated;
    if (view?.outline.isOneOff === true) continue;
    const own = deploymentFinding(rated);
    if (own.state !== "unwell" && view?.status !== "active") continue;
    const one = own.state === "well" && state.isStoppedBackup(name) ? withOverdue(own, state, nowMs) : own;
    const isVolume = view === undefined ? isHolderName(name) : view.outline.isHolder;
    found.set(name, isVolume ? asVolumeFinding(one) : one);
  }
  const deaths = [...state.histories.values()].flatMap((history) => history.filter(isDeath));
  const byNode = Map.groupBy(deaths, ({ node }) => node);
  for (const machine of state.machines.values()) {
    // A death with a future time would stay new after each report.
    const newDeaths = (byNode.get(machine.id) ?? []).filter(
      ({ atMs }) => atMs > sinceMs(machine.id) && !isFuture(atMs, nowMs),
    );
    found.set(
      machine.id,
      nodeFinding(machine, [...new Set(newDeaths.map(({ deployment }) => deployment))], nowMs),
    );
    if (machine.status === "left") continue;
    for (const topic of topics) found.set(`${topic} ${machine.id}`, warningFinding(machine, topic));
  }
  for (const store of state.stores ?? [])
    found.set(storeSubjectPrefix + storeName(store), storeFinding(store));
  for (const ended of state.endedBackups) {
    const [name, { what, next }] = [storeName(ended.addOn), formatEndedBackups(ended)];
    const problem = { marks: [`${backgroundMark}ended`], headline: what, details: [`next: ${next}`] };
    const finding = { ...noProblem, ...problem, about: "store", name, state: "unwell" } as const;
    found.set(`${storeSubjectPrefix}${name} backups`, finding);
  }
  return found;
}

/** Returns the finding that resolves an alert whose subject `findingsOf` no longer has. */
export function goneFinding(subject: string, nodeName: string | undefined, state: FleetState): Finding {
  const [first = "", key = first, backups] = subject.split(" ");
  const name = nodeName ?? key;
  const gone = { ...noProblem, name, state: "well", isIncident: true, isGone: true } as const;
  const left = state.fleetSize === undefined ? "was removed from the fleet" : "has no known problem";
  if (!key.includes("/")) return { ...gone, about: "machine", headline: `${name} ${left}` };
  const end = state.isWanted(name) ? "was deleted" : "is no longer monitored";
  if (backups) return { ...gone, about: "store", headline: `the ended backups of ${name} need no action` };
  if (name !== subject) return { ...gone, about: "store", headline: `the store ${name} ${end}` };
  const finding = { ...gone, about: "deployment", headline: `${formatName(name)} ${end}` } as const;
  return isHolderName(name) ? asVolumeFinding(finding) : finding;
}

/** Rates the deployments of the reported namespaces. */
export function rateFleet(state: FleetState, nowMs: number): readonly RatedDeployment[] {
  const { deployments, unsure } = state.unfiltered;
  const others = [...deployments.values()];
  const inputs = [...new Set([...deployments.keys(), ...unsure])].map((name) => {
    const view = deployments.get(name);
    const problems: readonly DeploymentProblem[] =
      view === undefined
        ? [{ kind: "no-member", needs: "attention", helps: [{ kind: "recover", deployment: name }] }]
        : problemsOfWatched(view, unsure.has(name) ? "member" : "steward", { nowMs, others });
    return { name, view, problems };
  });
  const rated = rateDeployments(inputs, [...state.machines.values()], (name) => state.isWatched(name));
  return [...rated.values()].filter(({ name }) => state.deployments.has(name) || state.unsure?.has(name));
}

const topics = ["disk", "load", "clock", "copies", "network", "paths", "limits", "conflict"] as const;
type Topic = (typeof topics)[number];

function topicOf(warning: ResourceWarning): Topic {
  if (isClockWarning(warning)) return "clock";
  if (isPacketLoss(warning)) return "network";
  if (warning.kind === "no-path" || warning.kind === "unencrypted") return "paths";
  if (warning.kind === "diverged-copy") return "copies";
  if (warning.kind === "discarded-change") return "conflict";
  if (warning.kind === "missing-cgroup") return "limits";
  return ["space", "inodes"].includes(warning.kind) ? "disk" : "load";
}

/** The topics are separate findings, so that lasting saturation does not hide a disk that fills again. */
function warningFinding({ name, status, warnings = [] }: NodeView, topic: Topic): Finding {
  const own = warnings.filter((one) => topicOf(one) === topic);
  const plain = { ...noProblem, about: "machine", name } as const;
  const [first, ...rest] = own.map((one) => formatNodeWarning(name, one));
  const headline = {
    disk: `the disks of ${name} have room again`,
    load: `${name} is no longer saturated`,
    clock: `the clock of ${name} no longer has a warning`,
    copies: `${name} no longer has a diverged copy`,
    network: `${name} no longer reports packet loss`,
    paths: `${name} no longer reports a blocked or unencrypted path`,
    conflict: `${name} no longer reports a conflict`,
    limits: `the kernel of ${name} enforces all limits`,
  }[topic];
  if (status !== "alive") return { ...plain, state: "unsettled", headline };
  if (first === undefined) return { ...plain, state: "well", headline };
  const lines = [...rest.map(({ what }) => what), `next: ${first.next}`];
  return { ...plain, state: "unwell", marks: own.map(warningKey), headline: first.what, details: lines };
}

/** Adds the overdue backups to the finding of a stopped backup add-on. */
function withOverdue(finding: Finding, { stoppedBackups }: FleetState, nowMs: number): Finding {
  const { name } = finding;
  const overdue = stoppedBackups.get(name)?.data.filter((entry) => isOverdue(entry, nowMs)) ?? [];
  if (overdue.length === 0) return stoppedBackups.has(name) ? finding : { ...finding, state: "unsettled" };
  const data = overdue.map(({ of }) => formatData(of));
  const headline = `${name} is stopped, and these backups are overdue: ${shortList(data, 8)}`;
  const details = [`next: ${commandOf({ kind: "scale", deployment: name, replicas: 1 })}`];
  return { ...finding, state: "unwell", marks: [`${backgroundMark}stopped`], headline, details };
}

function asVolumeFinding({ name, ...finding }: Finding): Finding {
  const [namespace, holder = ""] = name.split("/");
  return { ...finding, about: "volume", name: `${namespace}/${volumeOfHolderName(holder)}` };
}

function storeFinding(store: StoreView): Finding {
  const name = storeName(store);
  const plain = { ...noProblem, about: "store", name } as const;
  const headline = formatMissingVoters([store]);
  return headline === undefined
    ? { ...plain, state: "well", headline: `the store ${name} has enough voters again` }
    : { ...plain, state: "unwell", marks: ["voters"], headline, details: [`next: ${missingVotersAdvice}`] };
}

/** The leader reports failing requests only after they have lasted, so they need no further wait. */
const incidents = ["run-failed", "run-missed", "version-failed", "requests-failing"];

function deploymentFinding(rated: RatedDeployment): Finding {
  const { name: deployment, problems: all, health } = rated;
  const problems = all
    .filter((one) => !(one.kind === "paused" && one.needs === "attention"))
    .filter((one) => !(one.kind === "version-failed" && isStoppedService(rated)));
  const serious = problems.filter(
    (one) => one.needs !== "time" && !(one.kind === "restarted" && one.restarts < restartsReportedMin),
  );
  const plain = { ...noProblem, about: "deployment", name: deployment, health } as const;
  const [first, ...rest] = details(serious, (one) => formatPlainSymptom(one, deployment));
  const subject = formatName(deployment);
  const isOut = health.severity === "down" || health.severity === "unknown";
  const blocked = isOut ? formatBlocked(health) : undefined;
  // A deleted or stopped dependency needs another action, so it is new even during a reported outage.
  const removal = health.blocker && `${dependencyMark} ${health.blockedBy} ${health.blocker}`;
  if (first === undefined && blocked !== undefined)
    return {
      ...plain,
      state: "unwell",
      marks: [removal ?? dependencyMark],
      headline: `${subject} ${blocked}`,
    };
  if (first === undefined)
    return {
      ...plain,
      state: problems.length > 0 || health.serving === "no" || isRetrying(rated) ? "unsettled" : "well",
      headline: formatRecovery(rated),
    };
  const [namespace = "", name = ""] = deployment.split("/");
  const hintsFor = (problem: DeploymentProblem): string[] =>
    hintsOf(problem).length === 0 ? [] : [`next: ${formatProblem({ namespace, name }, problem).next}`];
  return {
    ...plain,
    state: "unwell",
    marks: [...new Set(serious.flatMap(marksOf).concat(removal ?? []))],
    isIncident: serious.some(({ kind }) => incidents.includes(kind)),
    headline: blocked === undefined ? `${subject}: ${first.what}` : `${subject} ${blocked}`,
    details: [
      ...(blocked === undefined ? [] : [first.what]),
      ...hintsFor(first.problem),
      ...rest.flatMap(({ what, problem }) => [what, ...hintsFor(problem)]),
    ],
  };
}

/** The diagnosis hides a failure during a retry, which may fail too: of a job, a migration, or a version on trial. */
function isRetrying({ view, health }: RatedDeployment): boolean {
  if (view?.job === undefined)
    return (health.serving === "idle" || view?.rollout?.status === "under-way") && (view?.running ?? 0) > 0;
  const { working, last } = view.job;
  return working !== undefined && last !== undefined && hasFailed(last);
}

function formatRecovery(rated: RatedDeployment): string {
  const [deployment, job] = [formatName(rated.name), rated.view?.job];
  if (isStoppedService(rated) || job?.isStopped === true) return `${deployment} was stopped`;
  if (job === undefined) return `${deployment} is healthy again`;
  const run = job.last?.result === "ok" ? `: run ${job.last.number} succeeded` : "";
  return `${deployment} has recovered${run}`;
}

function marksOf(problem: DeploymentProblem): string | readonly string[] {
  // A volume that is no longer full stays "nearly full" for a while, which is not a new problem.
  if (problem.kind === "volume-warning" && problem.warning === "full")
    return [`${backgroundMark}volume full`, `${backgroundMark}volume-nearly-full`];
  if (problem.kind === "run-failed" || problem.kind === "run-missed") return `run ${problem.number}`;
  if (problem.kind === "requests-failing") return requestsMark;
  if (problem.kind === "reported") return `${backgroundMark}${problem.id}`;
  if (problem.kind === "version-failed") return `version ${problem.version}`;
  if (problem.kind === "volume-warning") return `${backgroundMark}volume ${problem.warning}`;
  if (
    [
      "one-copy",
      "new-copy",
      "cannot-grow",
      "copies-differ",
      "verify-failed",
      "throttled",
      "volume-nearly-full",
    ].includes(problem.kind)
  )
    return `${backgroundMark}${problem.kind}`;
  return problem.needs;
}

export const death = { state: "unwell", marks: ["dead"], isIncident: true } as const;

function nodeFinding(node: NodeView, affected: readonly DeploymentName[], nowMs: number): Finding {
  const { name, status, condition } = node;
  const plain = { ...noProblem, about: "machine", name, hit: affected } as const;
  if (status === "dead" && node.isShuttingDown === true) {
    const headline = `${name} has shut down, and has not come back`;
    return mayBeRebooting(node, nowMs)
      ? { ...plain, state: "unsettled", headline }
      : { ...plain, ...death, headline };
  }
  if (status === "dead") {
    const headline =
      condition === "lost" ? `${name} is considered lost: its disk is not writable` : `${name} died`;
    return { ...plain, ...death, headline };
  }
  const headline = status === "left" ? `${name} has left the fleet` : `${name} is back`;
  return { ...plain, state: status === "suspect" ? "unsettled" : "well", headline };
}

/**
 * Describes what happened to a dead node's replicas, such as `1 replica moved to n1`. Deployments with the
 * same outcome share a line.
 */
export function replicaOutcomesOf(
  state: FleetState,
  node: NodeId,
  affected: readonly DeploymentName[],
): readonly string[] {
  const names = (id: NodeId): string => state.machines.get(id)?.name ?? shortId(id);
  const outcomes = affected.toSorted().flatMap((deployment) => {
    const fate = outcomeOfDeath(state.histories.get(deployment) ?? [], node, names);
    return fate === undefined ? [] : { deployment, fate };
  });
  return [...Map.groupBy(outcomes, ({ fate }) => fate)].map(([fate, group]) => {
    const named = group.slice(0, 8).map(({ deployment }) => formatName(deployment));
    const more = group.length > named.length ? ` and ${counted(group.length - named.length, "other")}` : "";
    return `${named.join(", ")}${more}${group.length > 1 ? " (each)" : ""}: ${fate}`;
  });
}
