/**
 * Streams the output of a job's run. Asks each node that executed the run for its list of attempts, then
 * reads each attempt like a replica's log. If a node does not respond, falls back to the last few KiB of
 * output, which are stored in the job's replicated state.
 */
import type { LogQuery, ReplicaLogLine } from "../../api/containers.ts";
import type { DeploymentKey } from "../../api/deployments.ts";
import { advise } from "../../model/problems/advice-text.ts";
import { joined } from "../../format/counting.ts";
import type { NodeId, PromiseId } from "../../model/ids.ts";
import { hasFailed } from "../../model/jobs/job-problems.ts";
import { outputBytesKept, type RunsView, type RunView } from "../../model/jobs/job.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import type { Problem } from "../../model/problems/problem.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import type { DeploymentView } from "../../model/views.ts";
import { pause } from "../../ports/clock.ts";
import { methods } from "../../wire/rpc/methods.ts";
import type { HeldTry } from "../../wire/rpc/run-outputs.ts";
import { queryTimeoutMs } from "../peers/query-members.ts";
import { runBytesMax } from "../promises/output/run-outputs.ts";
import { LogPosition } from "../../model/container/log-position.ts";
import { isScheduledJob } from "../../model/deployment/workload.ts";
import {
  rangeOf,
  type CurrentQuery,
  type Holder,
  type LogStreams,
  type LogStreamsPorts,
} from "./log-streams.ts";

export interface RunLogsPorts extends LogStreamsPorts {
  readonly runs: (key: DeploymentKey) => Promise<Outcome<RunsView, Problem>>;
}

/** Poll interval, and thus the longest delay before a followed log shows a new line. */
const pollIntervalMs = 500;
/** Maximum number of lines buffered for `tail`. */
const tailMax = 65_536;

type Try = HeldTry & Holder;

/** How far one client has read the output of one run. */
interface ReadProgress {
  readonly positions: Map<PromiseId, LogPosition>;
  /** Attempts that have finished and have been read completely. */
  readonly done: Set<PromiseId>;
  last?: PromiseId;
  lastNode?: NodeId;
}

export class RunLogs {
  readonly #ports: RunLogsPorts;
  readonly #streams: LogStreams;

  constructor(ports: RunLogsPorts, streams: LogStreams) {
    this.#ports = ports;
    this.#streams = streams;
    const { peers, promiseTable } = ports;
    peers.handle(methods.runTries, (_from, key) => ({
      tries: [...promiseTable.outputs.tries(key, promiseTable.entries())],
    }));
  }

  /**
   * Streams the output of `query.run`. The default is the latest started run, or with `previous` the latest
   * failed run. Following a scheduled job without a run number also streams later runs.
   */
  async logs(
    view: DeploymentView,
    query: CurrentQuery,
  ): Promise<Outcome<AsyncIterable<ReplicaLogLine>, Problem>> {
    const listed = await this.#ports.runs(view);
    if (!listed.ok) return listed;
    const { runs } = listed.value;
    const fits = query.previous === true ? hasFailed : hasOutput;
    const chosen = runs.filter((run) => (query.run === undefined ? fits(run) : run.number === query.run));
    const [newest] = chosen;
    if (newest === undefined && !(query.follow && query.run === undefined))
      return refused(noRun(view, query));
    if (query.follow) return ok(this.#follow(view, newest, query));
    // Several runs can have the requested number, if both sides of a network partition started one. Show them
    // all.
    return ok(this.#readAll(view, query.run === undefined ? chosen.slice(0, 1) : chosen, query));
  }

  async *#readAll(
    view: DeploymentView,
    runs: readonly RunView[],
    query: CurrentQuery,
  ): AsyncGenerator<ReplicaLogLine> {
    for (const run of runs) yield* lastOf(this.#unreadLines(view, run, query, newProgress()), query.tail);
  }

  async *#follow(
    view: DeploymentView,
    first: RunView | undefined,
    query: CurrentQuery,
  ): AsyncGenerator<ReplicaLogLine> {
    const followsLaterRuns = query.run === undefined && isScheduledJob(view.spec);
    let [run, progress, tail, lastFinished] = [
      first,
      newProgress(),
      first === undefined ? undefined : query.tail,
      0,
    ];
    while (!query.signal.aborted) {
      if (run !== undefined) yield* lastOf(this.#unreadLines(view, run, query, progress), tail);
      tail = undefined;
      if (run !== undefined && isOver(run)) {
        if (!followsLaterRuns) return;
        [lastFinished, run, progress] = [run.number, undefined, newProgress()];
      }
      await pause(this.#ports.clock, pollIntervalMs, query.signal);
      const listed = await this.#ports.runs(view);
      if (!listed.ok && listed.error.code === "not-found") return;
      if (!listed.ok) continue;
      const before: RunView | undefined = run;
      run = listed.value.runs.findLast((one) =>
        before === undefined
          ? one.number > lastFinished && hasOutput(one)
          : one.number === before.number && one.dueMs === before.dueMs,
      );
      if (before !== undefined && run === undefined) run = { ...before, result: "ended", nodes: [] };
    }
  }

  /** Yields the lines that this client has not received yet, one attempt after another. */
  async *#unreadLines(
    view: DeploymentView,
    run: RunView,
    query: CurrentQuery,
    progress: ReadProgress,
  ): AsyncGenerator<ReplicaLogLine> {
    const { tries, silent } = await this.#triesOf(view, run);
    const note = (text: string, replica = 0): ReplicaLogLine => ({
      replica,
      stream: "stderr",
      atMs: run.begunMs ?? run.dueMs,
      text,
      isNote: true,
    });
    for (const one of tries) {
      if (progress.done.has(one.promise) || (query.replica ?? one.replica) !== one.replica) continue;
      const position = progress.positions.get(one.promise) ?? new LogPosition();
      progress.positions.set(one.promise, position);
      const range = position.resume(rangeOf({ ...query, follow: false, tail: undefined }, one.node));
      const origin = query.history === true ? { run: run.number, nodeName: one.nodeName } : {};
      try {
        for await (const line of this.#streams.linesOf(one, range, query.signal)) {
          if (position.isKnown(line)) continue;
          position.passed(line);
          const heading = progress.last === one.promise ? undefined : headingOf(run, one);
          if (heading !== undefined) yield { ...note(heading, one.replica), atMs: line.atMs };
          [progress.last, progress.lastNode] = [one.promise, one.node];
          yield { ...line, replica: one.replica, ...origin };
        }
        if (one.isOver) progress.done.add(one.promise);
      } catch {
        silent.push(one.nodeName);
      }
    }
    if (query.signal.aborted || (query.follow && !isOver(run))) return;
    const isLastRead = tries.some((one) => one.node === run.nodes.at(-1) && !silent.includes(one.nodeName));
    const end = isLastRead || progress.lastNode === run.nodes.at(-1) ? "" : (run.output ?? "");
    const missingNote = missingOutputNote(run, { silent, isAnyKept: tries.length > 0, hasEnd: end !== "" });
    if (missingNote !== undefined) yield note(missingNote);
    else if (query.replica !== undefined && !tries.some(({ replica }) => replica === query.replica))
      yield note(
        `run ${run.number} has no output from replica ${query.replica}; omit the replica to see all output`,
      );
    const atMs = run.endedMs ?? run.dueMs;
    if (end !== "" && atMs >= (query.sinceMs ?? 0))
      for (const text of end.replace(/\n$/, "").split("\n"))
        yield { replica: 0, stream: "stdout", atMs, text };
  }

  async #triesOf(view: DeploymentView, run: RunView): Promise<{ tries: readonly Try[]; silent: string[] }> {
    const key = { deployment: view.id, number: run.number, dueMs: run.dueMs };
    const silent: string[] = [];
    const machines = new Map(run.nodes.map((node, at) => [node, run.nodeNames[at] ?? node]));
    const pending = [...machines].map(async ([node, nodeName]): Promise<readonly Try[]> => {
      const response = await this.#ports.peers
        .call(node, methods.runTries, key, queryTimeoutMs)
        .catch(() => undefined);
      if (response === undefined) silent.push(nodeName);
      return (response?.tries ?? []).map((one) => ({ ...one, node, nodeName }));
    });
    const tries = (await Promise.all(pending)).flat();
    return { tries: tries.toSorted((a, b) => a.completion - b.completion || a.try - b.try), silent };
  }
}

function newProgress(): ReadProgress {
  return { positions: new Map(), done: new Set() };
}

function isOver({ result }: RunView): boolean {
  return result !== "waiting" && result !== "working";
}

function hasOutput({ result, nodes }: RunView): boolean {
  return result === "working" || nodes.length > 0;
}

/**
 * Returns the heading for an attempt's lines, or undefined if the run has one attempt and its output is
 * complete.
 */
function headingOf({ number, tries, completions }: RunView, one: Try): string | undefined {
  if (tries <= 1 && !one.isCut) return undefined;
  const completion = completions > 1 ? `completion ${one.completion}, ` : "";
  const cut = one.isCut ? `; only its last ${runBytesMax / 1024 / 1024} MiB are kept` : "";
  return `run ${number}, ${completion}attempt ${one.try} on ${one.nodeName}${cut}`;
}

function missingOutputNote(
  run: RunView,
  { silent, isAnyKept, hasEnd }: { silent: readonly string[]; isAnyKept: boolean; hasEnd: boolean },
): string | undefined {
  const end = hasEnd ? `; showing only the last ${outputBytesKept / 1024} KiB of its last attempt` : "";
  if (silent.length > 0)
    return `no response from ${joined(silent)}, where output of run ${run.number} is stored${end}`;
  if (isAnyKept) return undefined;
  // The run's process may never have started.
  if (run.nodes.length > 0 && hasFailed(run) && !hasEnd)
    return `no node has output of run ${run.number}, which ${run.result === "lost" ? "was lost" : "failed"}: ${run.reason ?? "reason unknown"}`;
  if (run.nodes.length > 0 && isOver(run)) return `no node has the output of run ${run.number}${end}`;
  return isOver(run)
    ? `run ${run.number} never started: ${run.reason ?? run.result}`
    : `run ${run.number} has not started yet`;
}

/**
 * Yields the last `tail` lines. Muster's own explanatory lines (`isNote`) do not count toward `tail`, and
 * only the last such note is yielded.
 */
async function* lastOf(
  lines: AsyncIterable<ReplicaLogLine>,
  tail: number | undefined,
): AsyncGenerator<ReplicaLogLine> {
  if (tail === undefined) return yield* lines;
  const count = Math.min(tail, tailMax);
  let kept: ReplicaLogLine[] = [];
  let note: ReplicaLogLine | undefined;
  for await (const line of lines) {
    if (line.isNote === true) note = line;
    else if (kept.push(line) > 2 * count) kept = kept.slice(kept.length - count);
  }
  if (note !== undefined) yield note;
  yield* kept.slice(Math.max(0, kept.length - count));
}

function noRun(view: DeploymentView, { run, previous }: LogQuery): Problem {
  const deployment = deploymentName(view);
  return {
    code: "not-found",
    message: `${deployment} ${run === undefined ? (previous === true ? "has no retained failed run" : "has not run yet") : `has no retained run ${run}`}`,
    ...advise`${{ kind: "list-runs", deployment }} lists its runs`,
  };
}
