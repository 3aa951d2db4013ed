/**
 * Continues the runs of a losing lineage in the winning one, so that a merge neither repeats nor stops an
 * attempt (rule J11 in docs/internals/protocols/jobs.md).
 */
import { asCause, causeText } from "../../../model/causes/cause.ts";
import { handoverPrefix, type HeldInstance } from "../../../model/cohort/ancestry.ts";
import type { GroupId, NodeId } from "../../../model/ids.ts";
import { runResults } from "../../../model/jobs/job.ts";
import { activeRuns, type ActiveRun, type KeptRun, type Task } from "../../../model/jobs/job-state.ts";
import type { OtherDeclaration } from "../log/commands.ts";
import { note, type Draft } from "../log/draft.ts";
import type { CohortState, PromiseRecord } from "../state.ts";
import { amendRun, closeRun, hasRoomForRun, isOpen, jobOf, revise, runOf, withActiveRuns } from "./runs.ts";
import { hasSucceeded, nodesMax } from "./tries.ts";

type Attempts = NonNullable<OtherDeclaration["attempts"]>;

interface Progress {
  readonly run: KeptRun;
  readonly work: ActiveRun;
}

export function joinRuns(
  draft: Draft,
  { job: other, attempts }: OtherDeclaration,
  from: GroupId,
  node: NodeId,
): void {
  if (other === undefined || attempts === undefined || draft.job === undefined) return;
  if (draft.spec.job === undefined || draft.status !== "active") return;
  for (const theirs of other.runs.filter((run) => run.isOfOtherSide !== true)) {
    const job = jobOf(draft);
    const [run, own] = [runOf(job, theirs.number), activeRuns(job).find(isOfRun(theirs))];
    const work = activeRuns(other).find(isOfRun(theirs));
    const isShared = run !== undefined && isOpen(run) && run.dueMs === theirs.dueMs;
    const isNew = theirs.number >= job.nextNumber && !job.runs.some(({ dueMs }) => dueMs === theirs.dueMs);
    // An attempt that goes on serves its template, whether or not its run can continue here.
    if (theirs.cause === "declared" && work?.templateHash === draft.templateHash && begunOf(work.tasks) > 0)
      revise(draft, { ...job, servedHash: draft.templateHash });
    if (own !== undefined && own.templateHash !== theirs.templateHash) continue;
    if (work === undefined) {
      if (isShared && settles(draft, theirs, run, own)) takeResult(draft, theirs);
    } else if (isShared && own !== undefined) {
      const { mayRunElsewhere: _frozen, ...thawed } = own;
      const knowsAll = work.mayRunElsewhere !== true && completesHandover(draft.base, from, node);
      put(draft, joined({ run, work: knowsAll ? thawed : own }, { run: theirs, work }), attempts);
    } else if ((isShared || isNew) && work.templateHash === draft.templateHash && hasRoom(draft, work))
      put(draft, { run: theirs, work }, attempts);
  }
}

/** Returns whether most voters of the group have handed it over, so that one of them knew each of its awards. */
function completesHandover(state: CohortState, group: GroupId, node: NodeId): boolean {
  const { voters = [node] } = state.relations?.line.find((one) => one.group === group) ?? {};
  return 2 * voters.filter((one) => one === node || hasHandedOver(state, one, group)).length > voters.length;
}

export function hasHandedOver({ requests }: CohortState, node: NodeId, group: GroupId): boolean {
  return requests.keys().some((id) => id.startsWith(handoverPrefix(node, group)));
}

function isOfRun({ number }: KeptRun): (work: ActiveRun) => boolean {
  return (work) => work.number === number;
}

function hasRoom(draft: Draft, { tasks }: ActiveRun): boolean {
  const taken = activeRuns(draft.job).flatMap((work) => work.tasks.map(({ slot }) => slot));
  return hasRoomForRun(draft) && !tasks.some(({ slot }) => taken.includes(slot));
}

/** Returns whether the other side's result covers this side's attempts. An attempt that it never knew goes on. */
function settles({ promises }: Draft, theirs: KeptRun, run: KeptRun, own: ActiveRun | undefined): boolean {
  const nodes = (own?.tasks ?? []).flatMap(({ promise = "" }) => promises.get(promise)?.node ?? []);
  if (isOpen(theirs) || theirs.tries < Math.max(1, theirs.result === "ok" ? 0 : run.tries)) return false;
  // The other side gives up on an attempt that it cannot reach.
  if (theirs.result === "lost") return nodes.length === 0 && theirs.tries > run.tries;
  return nodes.every((node) => theirs.nodes.includes(node));
}

function takeResult(draft: Draft, theirs: KeptRun): void {
  const { number, result, reason } = theirs;
  const known = runResults.find((one) => one === result) ?? "failed";
  closeRun(draft, number, known, reason === undefined ? undefined : asCause(reason));
  amendRun(draft, number, () => theirs);
}

/** Returns a run with the completions of both sides, and with the later attempt of each open completion. */
function joined(own: Progress, theirs: Progress): Progress {
  const taskOf = ({ work }: Progress, completion: number): Task | undefined =>
    work.tasks.find((task) => task.completion === completion);
  const isFinished = (side: Progress, completion: number): boolean =>
    completion < side.work.nextCompletion && taskOf(side, completion) === undefined;
  const open = [
    ...own.work.tasks
      .filter(({ completion }) => !isFinished(theirs, completion))
      .map((task) => later(task, taskOf(theirs, task.completion))),
    ...theirs.work.tasks.filter(({ completion }) => completion >= own.work.nextCompletion),
  ];
  const slots = new Set([...own.work.tasks, ...theirs.work.tasks].map(({ slot }) => slot));
  // An attempt keeps its slot, and the waiting completions get the other slots.
  const tasks = open.filter(({ promise, slot }) => promise !== undefined && slots.delete(slot));
  const idle = open.filter((task) => !tasks.includes(task));
  let nextCompletion = Math.max(own.work.nextCompletion, theirs.work.nextCompletion);
  const { completions, completionMode } = own.work.settings;
  const isQueueEmpty = completionMode === "queue" && own.run.completed + theirs.run.completed > 0;
  for (const slot of slots) {
    const isNext = idle.length === 0 && nextCompletion < completions && !isQueueEmpty;
    const task = isNext ? { slot, completion: nextCompletion++, failed: 0 } : idle.shift();
    if (task === undefined) break;
    const { promise: _promise, isBegun: _isBegun, ...rest } = task;
    tasks.push({ ...rest, slot });
  }
  const givenUp = Math.max(
    ...[own, theirs].map(({ run, work }) => work.nextCompletion - work.tasks.length - run.completed),
  );
  const completed = nextCompletion - tasks.length - givenUp;
  const isTaken = (task: Task): boolean =>
    !own.work.tasks.includes(task) && (task.promise !== undefined || task.failed > 0);
  if (completed <= own.run.completed && !open.some(isTaken)) return own;
  const newFailures = open.reduce(
    (sum, { completion, failed }) => sum + failed - (taskOf(own, completion)?.failed ?? 0),
    0,
  );
  const tries =
    own.run.tries + newFailures + completed - own.run.completed + begunOf(tasks) - begunOf(own.work.tasks);
  const nodes = [...new Set([...own.run.nodes, ...theirs.run.nodes])].slice(-nodesMax);
  return {
    run: { ...own.run, ...theirs.run, completed, tries, nodes },
    work: { ...own.work, nextCompletion, tasks },
  };
}

function later(own: Task, theirs: Task | undefined): Task {
  // A try that is lost, and so has no backoff, may only have been out of the other side's reach.
  if (theirs === undefined || (theirs.promise === undefined && theirs.pauseMs === undefined)) return own;
  const isFirstAward =
    theirs.failed === own.failed && own.promise === undefined && theirs.promise !== undefined;
  return theirs.failed > own.failed || isFirstAward ? theirs : own;
}

function begunOf(tasks: readonly Task[]): number {
  return tasks.filter(({ isBegun }) => isBegun).length;
}

/** Stores an active run, and adds the promises of its attempts. */
function put(draft: Draft, { run, work }: Progress, attempts: Attempts): void {
  const job = jobOf(draft);
  const runs = runOf(job, run.number) === undefined ? [...job.runs, run] : job.runs;
  const active = [...activeRuns(job).filter(({ number }) => number !== run.number), work];
  const ordered = active.toSorted((a, b) => a.number - b.number);
  const served = run.cause === "declared" && run.templateHash === draft.templateHash;
  revise(draft, { ...withActiveRuns(job, ordered), runs, ...(served && { servedHash: draft.templateHash }) });
  amendRun(draft, run.number, () => run);
  for (const { slot: replica, promise: id, isBegun } of work.tasks) {
    const attempt = attempts.find(({ promise }) => promise === id);
    const known = draft.promises.get(id ?? "");
    if (known !== undefined) {
      const { isDetached: _isDetached, ...attached } = known;
      draft.promises.set(known.id, attached);
    }
    if (attempt === undefined || known !== undefined) continue;
    const promise = adoptedAttempt(attempt, {
      replica,
      isBegun,
      templateHash: work.templateHash,
      sinceMs: draft.atMs,
    });
    draft.promises.set(promise.id, promise);
    note(draft, { kind: "promised", cause: causeText("adopted") }, promise);
  }
  if (work.tasks.length > 0) return;
  const count = run.completions - run.completed;
  if (count === 0 || work.settings.failedCompletions === undefined) closeRun(draft, run.number, "ok");
  else closeRun(draft, run.number, "failed", causeText("completions-failed", { count }));
}

/** Adopts the attempts of `node` that no run has, so that they are not stopped halfway. */
export function keepAttempts(draft: Draft, node: NodeId, held: readonly HeldInstance[]): void {
  // The attempt of an exclusive job ends with its lease.
  if (draft.spec.guarantee !== undefined) return;
  for (const one of held.filter((it) => isUnknown(draft, it))) {
    const promise = heldAttempt(node, one);
    const { phase, containers } = one.report;
    draft.promises.set(promise.id, { ...promise, phase, containers, isDetached: true });
    note(draft, { kind: "promised", cause: causeText("adopted") }, promise);
  }
}

/** Adds the new success of a detached attempt to the run that the merge has listed as lost. */
export function countDetached(
  draft: Draft,
  { id, node, phase, templateHash, containers }: PromiseRecord,
): void {
  if (phase !== "completed" || (draft.base.promises.get(id)?.phase ?? phase) === phase) return;
  const job = jobOf(draft);
  const run = job.runs.findLast(
    (one) =>
      one.isOfOtherSide &&
      one.result === "lost" &&
      one.templateHash === templateHash &&
      one.nodes.includes(node),
  );
  if (run === undefined || !containers.every(hasSucceeded)) return;
  const { reason: _reason, ...counted } = { ...run, completed: run.completed + 1, endedMs: draft.atMs };
  const next: KeptRun =
    counted.completed < run.completions ? { ...run, ...counted } : { ...counted, result: "ok" };
  revise(draft, { ...job, runs: job.runs.with(job.runs.indexOf(run), next) });
}

function isUnknown({ promises, history }: Draft | CohortState, { report }: HeldInstance): boolean {
  return !promises.has(report.promise) && !history.some((line) => line.promise === report.promise);
}

function heldAttempt(node: NodeId, { report: { promise, sinceMs }, ...held }: HeldInstance): PromiseRecord {
  return adoptedAttempt({ promise, node }, { ...held, isBegun: true, sinceMs });
}

/**
 * Returns a recovered state with the attempts that `node` runs. The surviving state may lack their promises, and
 * the new leader would then stop them.
 */
export function withHeldAttempts(
  state: CohortState,
  node: NodeId,
  held: readonly HeldInstance[],
): CohortState {
  if (state.job === undefined) return state;
  const promises = new Map(state.promises);
  const unknown = held.filter((one) => isUnknown(state, one));
  const active = activeRuns(state.job).map((work) => {
    const tasks = work.tasks.map((task): Task => {
      const found = unknown.find(
        ({ replica, templateHash, completion = task.completion }) =>
          replica === task.slot && templateHash === work.templateHash && completion === task.completion,
      );
      if (found === undefined || promises.has(task.promise ?? "")) return task;
      const { promise } = found.report;
      promises.set(promise, heldAttempt(node, found));
      return { ...task, promise };
    });
    return { ...work, tasks };
  });
  return { ...state, promises, job: withActiveRuns(state.job, active) };
}

/** The node's next report fills in the remaining fields. */
function adoptedAttempt(
  { promise: id, node }: Attempts[number],
  {
    replica,
    templateHash,
    sinceMs,
    isBegun,
  }: Pick<PromiseRecord, "replica" | "templateHash" | "sinceMs"> & { readonly isBegun: true | undefined },
): PromiseRecord {
  const status = isBegun
    ? ({ stage: "promised", phase: "running" } as const)
    : ({ stage: "awarded", phase: "admitted" } as const);
  return {
    id,
    node,
    replica,
    templateHash,
    sinceMs,
    ...status,
    ready: false,
    seq: 0,
    restarts: 0,
    containers: [],
  };
}
