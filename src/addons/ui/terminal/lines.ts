/**
 * The line-oriented dashboard, which prints one line per change. It is for screen readers and for output that
 * is not a terminal.
 */
import { dayWords, leadsToWords } from "../../../client/entrance/cells.ts";
import type { NameRow } from "../../../client/entrance/overview.ts";
import { formatElapsed } from "../../../format/duration.ts";
import { resultWords } from "../../../format/run-words.ts";
import { hasFailed } from "../../../model/jobs/job-trouble.ts";
import type { JobView } from "../../../model/jobs/job.ts";
import { harmless } from "../../../model/unseen.ts";
import type { DeploymentRow } from "../picture/deployment-row.ts";
import { clockWords } from "./clock-words.ts";
import type { Fleet } from "./state.ts";
import { Watching, type Subject } from "./watching.ts";

export interface LinesOptions extends Subject {
  readonly signal: AbortSignal;
  readonly write: (text: string) => Promise<void>;
}

/**
 * Prints changes until the signal aborts. A slow reader gets the newest state and skips intermediate ones.
 */
export async function showLines(options: LinesOptions): Promise<void> {
  const watching = new Watching(options);
  const teller = new Teller();
  const failed = Promise.withResolvers<never>();
  const over = new AbortController();
  let isWriting = false;
  const look = (): void => {
    const lines = isWriting ? [] : teller.news(watching.fleet());
    if (lines.length === 0) return;
    isWriting = true;
    const time = clockWords(Date.now());
    options
      .write(lines.map((line) => `${time} ${line}\n`).join(""))
      .then(() => (isWriting = false), failed.reject);
  };
  try {
    const signal = AbortSignal.any([options.signal, over.signal]);
    await Promise.race([watching.run(["deployment", "node", "event"], signal, look), failed.promise]);
  } finally {
    over.abort();
  }
}

/**
 * One statement about a subject. `words` is printed again only if `gist` changes, which excludes ages and
 * restart counts.
 */
interface Fact {
  readonly gist: string;
  readonly words: string;
  /** Printed when the subject disappears. */
  readonly goodbye?: string;
}

/** Compares each view model with the previous one, and returns the changes as lines. No I/O. */
export class Teller {
  #told: ReadonlyMap<string, Fact> | undefined;
  #isSilent = false;

  news(fleet: Fleet): readonly string[] {
    const wasSilent = this.#isSilent;
    this.#isSilent = fleet.silence !== undefined;
    if (fleet.silence !== undefined)
      return wasSilent ? [] : [harmless(`No node responds: ${fleet.silence.reason}. Retrying.`)];
    if (!fleet.viewModel.isSynced) return [];
    const told = this.#told;
    const facts = factsOf(fleet);
    this.#told = facts;
    const isNews = (subject: string, { gist }: Fact): boolean =>
      told === undefined
        ? !subject.startsWith("episode ")
        : told.get(subject)?.gist !== gist || (wasSilent && subject === "answering");
    return [
      ...[...facts].flatMap(([subject, fact]) => (isNews(subject, fact) ? [fact.words] : [])),
      ...[...(told ?? [])].flatMap(([subject, { goodbye }]) => (facts.has(subject) ? [] : (goodbye ?? []))),
    ];
  }
}

function factsOf({ viewModel, stories, aimed }: Fleet): ReadonlyMap<string, Fact> {
  const plain = (words: string): Fact => ({ gist: words, words });
  const facts = new Map([
    ["headline", plain(viewModel.headline)],
    ["answering", plain(`Connected to ${viewModel.answering}.`)],
  ]);
  for (const { id, name, status } of viewModel.machines)
    facts.set(`machine ${id}`, {
      ...plain(`Node ${name} is ${status}.`),
      goodbye: `Node ${name} has left.`,
    });
  for (const row of viewModel.rows) {
    facts.set(`deployment ${row.name}`, deploymentFact(row, aimed));
    const [incident] = stories.timeline(row.name);
    if (incident === undefined) continue;
    const took = incident.tookMs === undefined ? "" : `, in ${formatElapsed(incident.tookMs)}`;
    const gist = `${incident.key} ${incident.times > 1 ? "again" : `${incident.headline}${took}`}`;
    facts.set(`episode ${row.name}`, { gist, words: `${row.label}: ${incident.headline}${took}.` });
  }
  for (const row of viewModel.entrance?.names ?? [])
    facts.set(`name ${row.name} ${row.deployment}`, nameFact(row));
  const untold = viewModel.entrance?.troubles.filter(
    (one) => !viewModel.rows.some(({ name }) => name === one.deployment),
  );
  for (const { kind, what, next } of untold ?? [])
    facts.set(`entrance ${kind}`, {
      gist: kind,
      words: `The ingress needs attention: ${what}. Next: ${aimed(next)}.`,
      goodbye: "An ingress problem is resolved.",
    });
  return facts;
}

/** Describes a host. Traffic figures are omitted, because they would change with each reading. */
function nameFact(row: NameRow): Fact {
  const { name, deployment, certificate } = row;
  const endMs = certificate?.served?.notAfterMs;
  const secured =
    endMs === undefined ? "; its certificate is pending" : `; its certificate expires on ${dayWords(endMs)}`;
  const where = leadsToWords(row);
  const words = `${name} routes ${where.startsWith("nowhere ") ? "" : "to "}${where}${certificate === undefined ? "" : secured}.`;
  return { gist: words, words, goodbye: `${name} is no longer a host of ${deployment}.` };
}

function deploymentFact(row: DeploymentRow, aimed: Fleet["aimed"]): Fact {
  const { label, is, job, on, needsYou, troubles: problems, dataWords } = row;
  const leadWords = dataWords === undefined ? row.leadWords : `${dataWords}; ${row.leadWords}`;
  const goodbye = `${label} was deleted.`;
  const where = is === undefined || is.running === 0 ? "" : ` on ${on.join(", ")}`;
  const runs =
    is === undefined
      ? []
      : is.job === undefined
        ? [`${is.running} of ${is.desired} running${where}`]
        : [...jobFacts(is.job, where), ...(job?.schedule === undefined ? [] : [`schedule ${job.schedule}`])];
  if (!needsYou) {
    const words = `${label}: ${[...runs, leadWords].join("; ")}.`;
    return { gist: words, words, goodbye };
  }
  const wrong = problems.filter(({ needs }) => needs !== "time");
  const reasons = wrong.map(({ what, next }) => (next === "" ? what : `${what}. Next: ${aimed(next)}`));
  // A crash loop cycles through these kinds, so they count as one.
  const kinds = new Set(
    wrong.map(({ kind, id = "" }) =>
      kind === "restarted" || kind === "not-ready" ? "backoff" : `${kind}${id}`,
    ),
  );
  const gist = `${[...kinds].join()} ${kinds.has("backoff") ? is?.desired : row.runs} ${is?.job?.last?.number} ${is?.job?.unmet?.number} ${leadWords}`;
  return {
    gist,
    words: `${label} needs attention: ${[...reasons, ...runs, leadWords].join(". ")}.`,
    goodbye,
  };
}

/**
 * Describes a job. Ages are omitted, because they change every second. A failed run is reported as a problem
 * instead.
 */
function jobFacts({ working, last, isStopped }: JobView, where: string): readonly string[] {
  if (working !== undefined) return [`run ${working.number} is in progress${where}`];
  if (isStopped === true) return ["a stopped job"];
  if (last === undefined) return ["a job that has not run yet"];
  return hasFailed(last) ? [] : [`run ${last.number} ${harmless(resultWords(last))}`];
}
