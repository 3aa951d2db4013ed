/** Formats severities, causes, and the sentences that say whether applications serve. All texts are sanitized. */
import { isShortId, type DeploymentName } from "../model/ids.ts";
import { ingressProgram } from "../model/ingress/site.ts";
import { groupByCause, type ApplicationHealth, type CauseGroup } from "../model/problems/health-groups.ts";
import { needsAttention, severities, type Health, type RatedDeployment } from "../model/problems/health.ts";
import { sanitize } from "../model/sanitize.ts";
import { shortList } from "../model/short-list.ts";
import { joined } from "./counting.ts";
import { formatName } from "./volume-names.ts";
import { formatPlainSymptom, isConflict } from "./deployment-status.ts";

/** Returns a label such as `down` or `serving, at risk`. */
export function formatSeverity({ severity, serving }: Health): string {
  if (severity === "in-progress") return "in progress";
  if (severity !== "at-risk") return severity;
  return serving === "yes" ? "serving, at risk" : "needs attention";
}

const blockers = {
  missing: { state: "does not exist", next: "apply it again, or remove the dependency" },
  stopped: { state: "is stopped", next: "start it with muster scale, or remove the dependency" },
} as const;

/** Returns why a deployment with ready replicas does not serve, such as `needs shop/db, which is not serving`. */
export function formatBlocked({ blockedBy, blocker, serving }: Health): string | undefined {
  const state = serving === "unknown" ? "whose state is unknown" : "which is not serving";
  const text = blocker === undefined ? state : `which ${blockers[blocker].state}: ${blockers[blocker].next}`;
  return blockedBy && `needs ${shortName(blockedBy)}, ${text}`;
}

/** Returns the heading of a group, such as `machine n2 is down`. Names in `namespace` are shown without it. */
export function formatCause({ cause, members, severity }: CauseGroup, namespace?: string): string {
  if (cause.kind === "node")
    return `machine ${sanitize(cause.name)} is down${isShortId(cause.name) ? " or no longer exists" : ""}`;
  if (cause.kind === "disk") return `the disk of ${sanitize(cause.name)} is nearly full`;
  const name = shortName(cause.name, namespace);
  const blocker = members.find(({ health }) => health.blocker !== undefined)?.health.blocker;
  if (blocker !== undefined) return `${name} ${blockers[blocker].state}`;
  const root = members.find((one) => one.name === cause.name);
  if (root !== undefined) return `${name} ${formatFault(root)}`;
  if (severity === "unknown") return `${name} has no leader`;
  return `${name} ${severity === "down" ? "is not serving" : "has blocked an update"}`;
}

function formatFault({ view, problems, health }: RatedDeployment): string {
  const kinds = new Set(problems.map(({ kind }) => kind));
  if (view === undefined || kinds.has("no-steward")) return "has no leader";
  if (
    health.severity === "down" &&
    view.replicas.some(({ restarts }) => restarts > 0) &&
    (kinds.has("backoff") || kinds.has("restarted"))
  )
    return "keeps restarting";
  if (kinds.has("requests-failing")) return "has failing requests";
  if (health.severity === "down") return view.running === 0 ? "has no ready replica" : "is unreachable";
  if (kinds.has("run-failed") || (kinds.has("failed") && health.serving === "idle")) return "has failed";
  if (kinds.has("version-failed")) return "has a failed update";
  if (health.serving === "yes" && view.running < view.desired)
    return `has ${view.running} of ${view.desired} replicas ready`;
  if (problems.some((one) => one.kind === "volume-warning" && one.warning === "full"))
    return view.outline.isHolder === true ? "is full" : "has a full volume";
  if (kinds.has("volume-nearly-full"))
    return view.outline.isHolder === true ? "is nearly full" : "has a nearly full volume";
  if (kinds.has("throttled")) return "is throttled";
  if (kinds.has("one-copy")) return "has only one current copy";
  const [worst] = problems;
  if (worst === undefined) return "has a problem";
  if (isConflict(worst)) return "has a conflict";
  const symptom = worst.kind === "reported" ? worst.message : formatPlainSymptom(worst, view.name);
  // The deployment's own status has the details and the advice.
  return `has a problem: ${sanitize(symptom).split("; ")[0]}`;
}

/** Returns one line for each severity among the members, worst first, such as `down: shop/db, shop/web`. */
export function formatAffected({ members }: CauseGroup): readonly string[] {
  const sorted = severities
    .toReversed()
    .flatMap((one) => members.filter(({ health }) => health.severity === one));
  return [...Map.groupBy(sorted, ({ health }) => formatSeverity(health))].map(
    ([label, same]) => `${label}: ${formatNames(same, 8)}`,
  );
}

function formatApplicationName({ namespace, application, addOn, isRest }: ApplicationHealth): string {
  if (addOn !== undefined)
    return `${namespace}/${addOn}` === ingressProgram
      ? "the ingress"
      : sanitize(`the ${addOn} add-on in ${namespace}`);
  if (application === undefined) return sanitize(`the ${isRest ? "rest of the " : ""}namespace ${namespace}`);
  return sanitize(application === namespace ? application : `${namespace}/${application}`);
}

/** Returns the words that follow "is", such as `partly down` or `serving, at risk`. */
export function formatServing({ serving, severity }: ApplicationHealth): string {
  if (serving === "unknown") return "in an unknown state";
  if (serving === "idle") return "idle";
  if (serving === "no") return severity === "down" ? "down" : "not serving yet";
  if (severity === "down") return "partly down";
  if (severity === "unknown") return "in an unknown state";
  if (serving === "partly") return "partly serving";
  return needsAttention(severity) ? "serving, at risk" : "serving";
}

/** Returns a sentence such as `shop is serving, at risk: machine n2 is down`. */
export function formatApplicationHealth(application: ApplicationHealth): string {
  const { members, namespace, serving, severity } = application;
  const causes = groupByCause(members)
    .filter((group) => group.severity === severity)
    .map((group) => formatCause(group, namespace));
  const stopped = serving === "partly" ? members.filter(({ health }) => health.serving === "no") : [];
  const which = stopped.length === 0 ? "" : ` (not serving: ${formatNames(stopped, 3, namespace)})`;
  const why = causes.length === 0 ? "" : `: ${shortList(causes, 3)}`;
  return `${formatApplicationName(application)} is ${formatServing(application)}${which}${why}`;
}

/** Returns whether a summary names the group. Healthy add-ons are omitted, and Muster's own unless they are down. */
export function isInSummary({ serving, severity, namespace, addOn }: ApplicationHealth): boolean {
  if (serving === "idle") return false;
  if (ingressProgram.startsWith(`${namespace}/`)) return severity === "down";
  return addOn === undefined || needsAttention(severity);
}

/** Returns a sentence such as `shop is down; blog and wiki are serving`, or undefined if nothing is meant to serve. */
export function formatFleetHealth(applications: readonly ApplicationHealth[]): string | undefined {
  const parts = [...Map.groupBy(applications.filter(isInSummary), formatServing)].map(
    ([state, same]) =>
      `${joined(same.map(formatApplicationName))} ${same.length === 1 ? "is" : "are"} ${state}`,
  );
  return parts.join("; ") || undefined;
}

function formatNames(members: readonly RatedDeployment[], max: number, namespace?: string): string {
  const names = members.map(({ name }) => shortName(name, namespace));
  return shortList(names.toSorted(), max);
}

export function shortName(name: DeploymentName, namespace?: string): string {
  if (name === ingressProgram) return "the ingress";
  const isLocal = namespace !== undefined && name.startsWith(`${namespace}/`);
  return sanitize(formatName(isLocal ? name.slice(namespace.length + 1) : name));
}
