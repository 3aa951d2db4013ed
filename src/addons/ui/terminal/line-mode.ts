/**
 * The line-oriented dashboard, which prints one line per change, for screen readers and for output that is
 * not a terminal.
 */
import { formatDay, formatTarget } from "../../../client/ingress/cells.ts";
import type { NameRow } from "../../../client/ingress/overview.ts";
import { formatElapsed } from "../../../format/duration.ts";
import { formatSeverity } from "../../../format/health.ts";
import { formatRunResult } from "../../../format/job-status.ts";
import { hasFailed } from "../../../model/jobs/job-problems.ts";
import type { JobView } from "../../../model/jobs/job.ts";
import { causeKey } from "../../../model/problems/health.ts";
import { sanitize } from "../../../model/sanitize.ts";
import { type DeploymentRow, mountedVolumes, seriousProblemsOf } from "../state/deployment-row.ts";
import { formatTimeOfDay } from "./format-time.ts";
import { formatApplication, type Fleet } from "./state.ts";
import { FleetWatcher, type WatchOptions } from "./fleet-watcher.ts";
import { formatUsers } from "../../../format/copies-status.ts";

export interface LinesOptions extends WatchOptions {
  readonly signal: AbortSignal;
  readonly write: (text: string) => Promise<void>;
}

/**
 * Prints changes until the signal aborts. If the output is consumed slowly, intermediate states are skipped.
 */
export async function showLines(options: LinesOptions): Promise<void> {
  const watching = new FleetWatcher(options);
  const reporter = new ChangeReporter();
  const failed = Promise.withResolvers<never>();
  const stopped = new AbortController();
  let isWriting = false;
  const printChanges = (): void => {
    const lines = isWriting ? [] : reporter.changes(watching.fleet());
    if (lines.length === 0) return;
    isWriting = true;
    const time = formatTimeOfDay(Date.now());
    options
      .write(lines.map((line) => `${time} ${line}\n`).join(""))
      .then(() => (isWriting = false), failed.reject);
  };
  try {
    const signal = AbortSignal.any([options.signal, stopped.signal]);
    await Promise.race([watching.run(["deployment", "node", "event"], signal, printChanges), failed.promise]);
  } finally {
    stopped.abort();
  }
}

/**
 * One statement about a node, deployment or host. `text` is printed again only if `key` changes. `key` omits
 * ages and restart counts, so that a change in those values prints nothing.
 */
interface Fact {
  readonly key: string;
  readonly text: string;
  /** Printed when the subject disappears. */
  readonly removalText?: string;
}

/** Compares each view model with the previous one, and returns the changes as lines. No I/O. */
export class ChangeReporter {
  #previous: ReadonlyMap<string, Fact> | undefined;
  #isDisconnected = false;

  changes(fleet: Fleet): readonly string[] {
    const wasDisconnected = this.#isDisconnected;
    this.#isDisconnected = fleet.silence !== undefined;
    if (fleet.silence !== undefined)
      return wasDisconnected ? [] : [sanitize(`No node responds: ${fleet.silence.reason}. Retrying.`)];
    if (!fleet.viewModel.isSynced) return [];
    const previous = this.#previous;
    const facts = factsOf(fleet);
    this.#previous = facts;
    const hasChanged = (subject: string, { key }: Fact): boolean =>
      previous === undefined
        ? !subject.startsWith("episode ")
        : previous.get(subject)?.key !== key || (wasDisconnected && subject === "answering");
    return [
      ...[...facts].flatMap(([subject, fact]) => (hasChanged(subject, fact) ? [fact.text] : [])),
      ...[...(previous ?? [])].flatMap(([subject, { removalText }]) =>
        facts.has(subject) ? [] : (removalText ?? []),
      ),
    ];
  }
}

function factsOf(fleet: Fleet): ReadonlyMap<string, Fact> {
  const { viewModel, stories, aimed: withTarget } = fleet;
  const plain = (text: string): Fact => ({ key: text, text });
  const facts = new Map([
    ["headline", plain([...viewModel.serving.map(({ text }) => text), viewModel.headline].join(" "))],
    ["answering", plain(`Connected to ${viewModel.connectedNode}.`)],
  ]);
  for (const { id, name, status } of viewModel.machines)
    facts.set(`machine ${id}`, {
      ...plain(`Node ${name} is ${status}.`),
      removalText: `Node ${name} has left.`,
    });
  for (const { what, next } of viewModel.machines.flatMap(({ warnings }) => warnings))
    facts.set(`warning ${what}`, {
      ...plain(next === "" ? `${what}.` : `${what}. Next: ${withTarget(next)}.`),
      removalText: `No longer reported: ${what}.`,
    });
  for (const { cause, text, rows } of viewModel.causes.filter(({ isShared }) => isShared)) {
    const affected = rows.map(({ label, health }) => `${label} (${formatSeverity(health)})`);
    facts.set(`cause ${causeKey(cause)}`, plain(`${text}. Affected: ${affected.join(", ")}.`));
  }
  for (const row of viewModel.rows) {
    facts.set(`deployment ${row.name}`, deploymentFact(row, withTarget));
    const application = formatApplication(row);
    if (application !== undefined)
      facts.set(`application ${row.name}`, plain(`${row.label} is part of ${sanitize(application)}.`));
    const [incident] = stories.timeline(row.name);
    if (incident === undefined) continue;
    const elapsed = incident.tookMs === undefined ? "" : ` (took ${formatElapsed(incident.tookMs)})`;
    const key = `${incident.key} ${incident.times > 1 ? "again" : `${incident.headline}${elapsed}`}`;
    facts.set(`episode ${row.name}`, { key, text: `${row.label}: ${incident.headline}${elapsed}.` });
  }
  for (const row of viewModel.entrance?.names ?? [])
    facts.set(`name ${row.name} ${row.deployment}`, nameFact(row));
  const withoutRow = viewModel.entrance?.problems.filter(
    (one) => !viewModel.rows.some(({ name }) => name === one.deployment),
  );
  for (const { kind, what, next } of withoutRow ?? [])
    facts.set(`entrance ${kind}`, {
      key: kind,
      text: `The ingress needs attention: ${what}. Next: ${withTarget(next)}.`,
      removalText: "An ingress problem is resolved.",
    });
  return facts;
}

/**
 * Describes an ingress host. Traffic figures are omitted, because they would cause a new line after every
 * poll.
 */
function nameFact(row: NameRow): Fact {
  const { name, deployment, certificate } = row;
  const endMs = certificate?.served?.notAfterMs;
  const certificateText =
    endMs === undefined ? "; its certificate is pending" : `; its certificate expires on ${formatDay(endMs)}`;
  const isRouted = row.takenBy === undefined && row.kind !== "closed";
  const text = `${name} routes ${isRouted ? "to " : ""}${formatTarget(row)}${certificate === undefined ? "" : certificateText}.`;
  return { key: text, text, removalText: `${name} is no longer a host of ${deployment}.` };
}

/** Gives a date, because an age would cause a new line every minute. */
function backupFacts({ backup }: DeploymentRow): readonly string[] {
  if (backup === undefined) return [];
  const { state, atMs, isOffSite, checkedAtMs } = backup;
  const check = checkedAtMs === undefined ? ", never checked" : `, checked on ${formatDay(checkedAtMs)}`;
  return [
    `backup ${state}${atMs === undefined ? "" : `, last on ${formatDay(atMs)}`}${isOffSite === false ? ", local only" : ""}${backup.isLive ? ", live files" : ""}${backup.hasChanged ? ", data replaced" : ""}${isOffSite === true ? check : ""}`,
  ];
}

function deploymentFact(row: DeploymentRow, aimed: Fleet["aimed"]): Fact {
  const { label, is, job, on, needsAttention, health, dataText } = row;
  const version = is?.rollout?.version ?? 1;
  const details = [
    ...(version > 1 ? [`version ${version}`] : []),
    ...row.ports.map((port) => `port ${port}`),
    ...mountedVolumes(row).map((name) => `volume ${sanitize(name)}`),
    ...(dataText === undefined ? [] : [dataText]),
    ...backupFacts(row),
    row.cohortText,
  ].join("; ");
  const removalText = `${label} was deleted.`;
  const where = is === undefined || is.running === 0 || on.length === 0 ? "" : ` on ${on.join(", ")}`;
  const runs =
    is === undefined
      ? []
      : row.volume !== undefined
        ? [formatUsers(row.volume.users)]
        : is.job === undefined
          ? [`${is.running} of ${is.desired} ${row.sleep ?? "running"}${where}`]
          : [
              ...jobFacts(is.job, where),
              ...(job?.schedule === undefined ? [] : [`schedule ${job.schedule}`]),
            ];
  if (!needsAttention) {
    const text = `${label}: ${[...runs, details].join("; ")}.`;
    return { key: text, text, removalText };
  }
  const detailsSentence = details.charAt(0).toUpperCase() + details.slice(1);
  const seriousProblems = seriousProblemsOf(row);
  const reasons = seriousProblems.map(({ what, next }) =>
    next === "" ? what : `${what}. Next: ${aimed(next)}`,
  );
  // A crash loop cycles through `restarted`, `not-ready` and `backoff`. The three count as one kind, so that
  // the loop is printed only once.
  const kinds = new Set(
    seriousProblems.map(({ kind, id = "" }) =>
      kind === "restarted" || kind === "not-ready" ? "backoff" : `${kind}${id}`,
    ),
  );
  const state =
    health.severity === "down" || health.serving === "yes"
      ? `is ${formatSeverity(health)}`
      : "needs attention";
  const key = `${[...kinds].join()} ${kinds.has("backoff") ? is?.desired : `${row.runs} ${state}`} ${is?.job?.last?.number} ${is?.job?.unmet?.number} ${details}`;
  return {
    key,
    text: `${label} ${state}: ${[...reasons, ...runs, detailsSentence].join(". ")}.`,
    removalText,
  };
}

/**
 * Describes a job. Ages are omitted, because they change every second. A failed run is omitted too, because
 * it is already among the deployment's problems.
 */
function jobFacts(
  { working, last, isStopped, isPaused, schedule }: JobView,
  where: string,
): readonly string[] {
  if (isPaused && (working === undefined || schedule === undefined)) return ["a paused job"];
  if (working !== undefined) return [`run ${working.number} is in progress${where}`];
  if (isStopped === true) return ["a stopped job"];
  if (last === undefined) return ["a job that has not run yet"];
  return hasFailed(last) ? [] : [`run ${last.number} ${sanitize(formatRunResult(last))}`];
}
