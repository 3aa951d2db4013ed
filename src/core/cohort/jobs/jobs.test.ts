/** Test harness that applies a job's log entries one at a time. */
import { expect, test } from "bun:test";
import { asCause } from "../../../model/causes/cause.ts";
import { defined } from "../../../model/assert.ts";
import { jobDefaults, type JobSpec } from "../../../model/jobs/job.ts";
import type { InstanceReport } from "../../../model/cohort/promise.ts";
import { applyCommand } from "../log/apply.ts";
import { recordWithDeclaration } from "../cohort-record.ts";
import type { LeaderChange, UserChange } from "../log/commands.ts";
import { endpointsOf } from "../endpoints.ts";
import { termsOf } from "../leader/pending-calls.ts";
import { initialCohortState } from "../bootstrap.ts";
import { declaredState } from "../lineages/declared-state.ts";
import { recoveredState } from "../lineages/recovered-state.ts";
import { decodeState, encodeState } from "../state-codec.ts";
import { isServing, type CohortState } from "../state.ts";
import { specOf } from "../testing/harness.ts";
import { termsOfTry } from "./tries.ts";

class Log {
  state: CohortState;

  constructor(settings: Partial<JobSpec>) {
    const spec = { ...specOf(1), job: { ...jobDefaults, ...settings } };
    const names = { group: "g", deployment: "d", epoch: 1, founder: "a", voters: ["a"], requestId: "r" };
    this.state = initialCohortState({ ...names, spec, templateHash: "h1", atMs: 0 });
  }

  get results(): readonly string[] {
    return this.state.job?.runs.map(({ result }) => result) ?? [];
  }

  get serving() {
    return [...this.state.promises.values()].filter(isServing);
  }

  write(change: LeaderChange | UserChange): void {
    const index = this.state.index + 1;
    const stamp = { atMs: index, actor: "a", proposal: index, requestId: `r${index}` };
    this.state = decodeState(encodeState(applyCommand(this.state, { ...change, ...stamp }, index).state));
  }

  award(replica = 0): void {
    const gone = [...this.state.promises.values()].filter((one) => !isServing(one)).map(({ id }) => id);
    this.write({ kind: "released", promises: gone, reason: asCause("") });
    const templateHash = this.state.job?.work?.templateHash ?? "";
    this.write({ kind: "award", templateHash, awards: [{ replica, node: "b" }], reason: asCause("") });
  }

  /** Reports that the try has exited or, without an exit code, that it is running. */
  report(exitCode?: number, lastEnd = `exited with ${exitCode}`): void {
    const { id: promise, seq } = defined(this.serving[0], "a try");
    const end = exitCode === undefined ? {} : { exitCode, lastEnd: asCause(lastEnd) };
    const how = {
      phase: exitCode === undefined ? "running" : "completed",
      ready: false,
      restarts: 0,
    } as const;
    const containers = [{ name: "main", isInit: false, ...how, ...end }];
    const report: InstanceReport = { promise, seq: seq + 1, sinceMs: 0, containers, ...how, ...end };
    this.write({ kind: "report", batches: [{ node: "b", reports: [report] }] });
  }

  attempt(exitCode?: number): void {
    this.award();
    this.report(exitCode);
  }

  due(wasMs: number | undefined, runMs = wasMs ?? 0): void {
    const times = wasMs === undefined ? {} : { wasMs, runMs };
    this.write({ kind: "due", schedule: "* UTC", ...times, nextMs: runMs + 100, nowMs: runMs + 50 });
  }

  meet({ state: { group, spec, templateHash, job } }: Log, flags: { keepsRuns?: true } = {}): void {
    const declared = { spec, templateHash, isDeleted: false, job: defined(job, "its runs") };
    this.write({
      kind: "met",
      node: "b",
      from: { group, specVersion: 1, line: [] },
      declared,
      held: [],
      ...flags,
    });
  }

  /** Like `meet`, with the field that makes this lineage continue the other's runs. */
  join({ state: { group, spec, templateHash, job }, serving }: Log): void {
    const attempts = serving.map(({ id, node }) => ({ promise: id, node }));
    const declared = { spec, templateHash, isDeleted: false, job: defined(job, "its runs"), attempts };
    this.write({ kind: "met", node: "b", from: { group, specVersion: 1, line: [] }, declared, held: [] });
  }

  fork(): Log {
    return Object.assign(new Log({}), { state: recoveredState(this.state, recovered) });
  }

  declare(templateHash: string): void {
    this.write({ kind: "declare", spec: this.state.spec, templateHash, createOnly: false });
  }
}

function scheduled(settings: Partial<JobSpec> = {}): Log {
  const log = new Log({ schedule: "*", ...settings });
  log.due(undefined);
  return log;
}

const recovered = {
  group: "g2",
  epoch: 2,
  founder: "a",
  voters: ["a"],
  lead: "a",
  atMs: 150,
  cause: asCause(""),
};

test("a job runs once per template, and only the current template's run determines its progress", () => {
  const log = new Log({});
  log.attempt(0);
  log.declare("h1");
  expect([log.results, log.serving, endpointsOf(log.state).progress]).toEqual([["ok"], [], "ended"]);
  log.declare("h2");
  expect([log.results, endpointsOf(log.state).progress]).toEqual([["ok", "working"], undefined]);
});

test("a new template waits for a started try, but not for its retries", () => {
  const log = new Log({});
  log.attempt();
  log.declare("h2");
  expect(log.results).toEqual(["working", "waiting"]);
  log.report(1);
  expect(log.results).toEqual(["ended", "working"]);
});

test("the backoff between tries grows, and a lost machine counts as a try", () => {
  const log = new Log({ tries: 4 });
  const pauses = [7, 7].map((code) => (log.attempt(code), log.state.job?.work?.tasks[0]?.pauseMs));
  expect(pauses).toEqual([10_000, 60_000]);
  log.award();
  log.write({ kind: "break", promises: log.serving.map(({ id }) => id), reason: asCause("b is dead") });
  log.attempt(7);
  expect(log.state.job?.runs).toMatchObject([{ result: "failed", tries: 4, exitCode: 7 }]);
  expect(endpointsOf(log.state).progress).toBe("failed");
});

test("a try that its node stopped counts as failed, even with exit code 0", () => {
  const log = new Log({ tries: 1 });
  log.award();
  log.report(0, "reached its time limit of 1 s");
  expect(log.results).toEqual(["failed"]);
});

test("each completion is awarded once and receives its index", () => {
  const log = new Log({ completions: 5, parallel: 2 });
  const reported: unknown[] = [];
  while (log.state.job?.work !== undefined) {
    for (const { slot } of log.state.job.work.tasks) log.award(slot);
    reported.push(
      termsOf(log.state, defined(log.serving[0], "a try")).template.containers[0]?.env["MUSTER_COMPLETION"],
    );
    log.report(0);
  }
  expect([reported, log.results]).toEqual([["0", "1", "2", "3", "4"], ["ok"]]);
});

test.each([
  ["skip", ["working", "skipped"]],
  ["wait", ["working", "waiting", "skipped"]],
  ["replace", ["ended", "missed", "working"]],
] as const)("overlap %s: a duplicate entry is ignored", (overlap, results) => {
  const log = scheduled({ overlap });
  log.due(100);
  log.attempt();
  for (const wasMs of [100, 200, 200, 300, 100]) log.due(wasMs);
  expect(log.results).toEqual([...results]);
});

test("only the latest missed time is made up, and only within startWithin", () => {
  const [late, tooLate] = [scheduled(), scheduled({ startWithinMs: 10 })];
  for (const log of [late, tooLate]) log.due(100, 900);
  expect(late.state.job?.runs).toMatchObject([
    { result: "missed", dueMs: 100, untilMs: 899 },
    { dueMs: 900 },
  ]);
  expect(tooLate.state.job?.runs).toMatchObject([{ result: "missed", dueMs: 100, untilMs: 900 }]);
});

test("the last ten runs and the last successful run are kept", () => {
  const log = scheduled({ tries: 1 });
  for (let run = 1; run <= 20; run++) {
    log.due(100 * run);
    log.attempt(run === 2 ? 0 : 1);
  }
  expect(log.state.job?.runs.map(({ number }) => number)).toEqual([
    2, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20,
  ]);
});

test("a user can start and end runs, and stopping the job suspends the schedule", () => {
  const log = scheduled();
  for (const kind of ["begin-run", "begin-run", "end-run", "begin-run"] as const) log.write({ kind });
  log.write({ kind: "scale", replicas: 0 });
  log.due(100);
  expect([log.results, log.state.job?.plan]).toEqual([["ended", "ended"], undefined]);
});

test("after recovery from the cohort record, a finished job stays finished, and a single-try job skips a time that may have run", () => {
  const [once, timed] = [new Log({}), scheduled({ tries: 1 })];
  once.attempt(0);
  for (const log of [once, timed]) {
    log.state = recoveredState(
      defined(declaredState(recordWithDeclaration(log.state)), "a state"),
      recovered,
    );
    log.due(100);
  }
  expect([once.results, timed.results]).toEqual([["ok"], ["missed"]]);
});

test("the runs of both sides of a partition are listed once after the merge", () => {
  const [one, other] = [scheduled(), scheduled()];
  one.state = recoveredState(one.state, recovered);
  for (const log of [one, other]) log.due(100);
  one.attempt(0);
  other.award();
  other.attempt(0);
  one.meet(other);
  one.meet(other);
  expect(one.state.job?.runs).toMatchObject([{ dueMs: 100, isOfOtherSide: true }, { dueMs: 100 }]);
});

test.each([
  [{}, 10],
  [{ keepsRuns: true }, 12],
] as const)("a merge with the flags %j keeps %i runs of four losing sides", (flags, count) => {
  const winner = scheduled();
  for (let side = 0; side < 4; side++) {
    const other = scheduled();
    other.state = { ...recoveredState(other.state, recovered), group: `side ${side}` };
    for (const dueMs of [100, 200, 300]) {
      other.due(dueMs);
      other.attempt(0);
    }
    const job = defined(other.state.job, "its runs");
    other.state = {
      ...other.state,
      job: { ...job, runs: job.runs.map((run) => ({ ...run, begunMs: side })) },
    };
    winner.meet(other, flags);
  }
  winner.due(400);
  expect(winner.state.job?.runs.filter((run) => run.isOfOtherSide)).toHaveLength(count);
});

test("a merge lists the run of a side that was recovered again after that run, and no shared run", () => {
  const [winner, other] = [scheduled(), scheduled()];
  winner.due(100);
  winner.attempt(0);
  other.state = recoveredState(winner.state, recovered);
  other.due(200);
  other.attempt(0);
  other.state = recoveredState(other.state, { ...recovered, group: "g3", epoch: 3 });
  const { group, spec, templateHash, job, relations } = other.state;
  const declared = { spec, templateHash, isDeleted: false, job: defined(job, "its runs") };
  const from = { group, specVersion: 1, line: relations?.line ?? [] };
  winner.write({ kind: "met", node: "b", from, declared, held: [], keepsRuns: true });
  expect(winner.state.job?.runs).toMatchObject([
    { dueMs: 200, result: "ok", isOfOtherSide: true },
    { dueMs: 100 },
  ]);
});

test.each([0, 86_400_000])(
  "J3: the recovering node's clock (%d) does not decide which times may have run",
  (atMs) => {
    const log = scheduled({ tries: 1 });
    log.state = recoveredState(log.state, { ...recovered, atMs });
    for (const wasMs of [100, 200]) log.due(wasMs);
    expect(log.results).toEqual(["missed", "working"]);
  },
);

test("J3: a yielding side whose clock was ahead does not delay the schedule", () => {
  const [one, other] = [scheduled(), scheduled()];
  other.state = recoveredState(other.state, recovered);
  other.due(100, 86_400_000);
  one.meet(other);
  expect(one.state.job?.plan?.nextMs).toBe(100);
});

test("a due time that ran on three sides is listed three times", () => {
  const [one, ...others] = [scheduled(), scheduled(), scheduled()];
  for (const [at, other] of others.entries())
    other.state = recoveredState(other.state, { ...recovered, group: `side${at}` });
  for (const [at, log] of [one, ...others].entries()) {
    log.due(100);
    for (let awards = 0; awards < 2 * at; awards++) log.award();
    log.attempt(0);
  }
  for (const other of [...others, ...others]) one.meet(other);
  expect(one.results).toEqual(["ok", "ok", "ok"]);
});

test("a try that the yielding side awarded is listed, even if neither side saw it start", () => {
  const [one, other] = [scheduled(), scheduled()];
  other.state = recoveredState(other.state, recovered);
  for (const log of [one, other]) log.due(100);
  other.award();
  one.meet(other);
  expect(one.results).toEqual(["lost", "working"]);
});

test.each([
  [false, ["working"]],
  [true, ["lost", "working"]],
])(
  "a run from before the partition is listed twice only if the other side retried: %p",
  (hasTried, results) => {
    const [one, other] = [scheduled(), scheduled()];
    for (const log of [one, other]) {
      log.due(100);
      log.attempt();
    }
    other.state = recoveredState(other.state, recovered);
    for (const log of hasTried ? [one, other] : [one]) {
      log.report(1);
      log.attempt();
    }
    one.meet(other);
    expect(one.results).toEqual(results);
  },
);

function change(log: Log, job: JobSpec): void {
  log.write({ kind: "declare", spec: { ...log.state.spec, job }, templateHash: "h1", createOnly: false });
}

test("a paused schedule keeps its active run, and runs the last due time when it resumes", () => {
  const log = scheduled();
  log.due(100);
  log.attempt();
  change(log, { ...jobDefaults, schedule: "*", paused: true });
  log.due(200);
  expect([log.results, log.serving.length]).toEqual([["working"], 1]);
  log.report(0);
  change(log, { ...jobDefaults, schedule: "*" });
  log.due(200, 400);
  expect(log.results).toEqual(["ok", "skipped", "working"]);
});

test("a paused run keeps its completions, and counts neither a failure nor its deadline", () => {
  const settings = { ...jobDefaults, completions: 2, failureLimit: 1, deadlineMs: 1_000 };
  const log = new Log(settings);
  log.attempt(0);
  log.attempt();
  change(log, { ...settings, paused: true });
  log.write({ kind: "job-timeout", nowMs: 9_000 });
  expect(log.serving).toEqual([]);
  change(log, settings);
  log.attempt(0);
  expect(log.state.job?.runs).toMatchObject([{ result: "ok", tries: 2 }]);
});

test("concurrent runs have their own replicas and templates, and a further run waits", () => {
  const log = scheduled({ concurrentRuns: 2, overlap: "wait" });
  log.due(100);
  log.attempt();
  log.declare("h2");
  log.due(200);
  log.award(1);
  log.due(300);
  expect(log.results).toEqual(["working", "working", "waiting"]);
  expect(log.serving.map(({ templateHash }) => templateHash)).toEqual(["h1", "h2"]);
  log.report(0);
  expect(log.results).toEqual(["ok", "working", "working"]);
  log.write({ kind: "end-run", run: 2, expires: true });
  expect([log.results, log.serving]).toEqual([["ok", "ended", "working"], []]);
});

test("backoff doubles up to six minutes", () => {
  const log = new Log({ tries: 9, backoffMs: 10_000 });
  for (const seconds of [10, 20, 40, 80, 160, 320, 360]) {
    log.attempt(1);
    expect(log.state.job?.work?.tasks[0]?.pauseMs).toBe(seconds * 1_000);
  }
});

test.each<[string, Partial<JobSpec>, number[], number]>([
  ["failureLimit counts over all completions", { failureLimit: 2 }, [1, 0, 1], 1],
  ["failedCompletions lets the other completions run", { tries: 1, failedCompletions: 1 }, [1, 0, 0], 2],
  ["a run ends when it exceeds failedCompletions", { tries: 1, failedCompletions: 1 }, [1, 1], 0],
])("%s", (_name, settings, exitCodes, completed) => {
  const log = new Log({ completions: 3, ...settings });
  for (const exitCode of exitCodes) log.attempt(exitCode);
  expect(log.state.job?.runs).toMatchObject([{ result: "failed", completed, tries: exitCodes.length }]);
});

test("a queue waits for its running workers after a success, and replaces none", () => {
  const log = new Log({ completions: 3, parallel: 3, completionMode: "queue" });
  log.award(0);
  log.award(1);
  log.report(0);
  expect(log.results).toEqual(["working"]);
  log.report(1);
  expect(log.results).toEqual(["ok"]);
});

test("updateRun gives the active run more replicas, fewer replicas and a deadline", () => {
  const settings = { ...jobDefaults, completions: 9, updateRun: true } as const;
  const log = new Log(settings);
  change(log, { ...settings, parallel: 3 });
  change(log, { ...settings, deadlineMs: 1_000 });
  log.attempt(0);
  log.write({ kind: "job-timeout", nowMs: 999 });
  expect(log.state.job?.work?.tasks.map(({ completion }) => completion)).toEqual([1, 2]);
  log.write({ kind: "job-timeout", nowMs: 1_000 });
  expect(log.results).toEqual(["failed"]);
});

test("an indexed attempt has the host name of its completion", () => {
  const log = new Log({ completions: 2, completionMode: "indexed" });
  log.attempt(0);
  log.attempt();
  const { state, serving } = log;
  expect(termsOfTry(state, defined(serving[0], "a try"), state.spec.template).template?.hostname).toBe(
    `${state.spec.name}-1`,
  );
});

test("a job expires after its result, but not while it is stopped or runs again", () => {
  const log = new Log({ expireAfterMs: 1_000 });
  const statusLater = (): string => {
    log.write({ kind: "job-timeout", nowMs: 9_000 });
    return log.state.status;
  };
  log.write({ kind: "scale", replicas: 0 });
  expect(statusLater()).toBe("active");
  log.write({ kind: "scale", replicas: 1 });
  log.attempt(0);
  log.write({ kind: "begin-run" });
  expect(statusLater()).toBe("active");
  log.attempt(0);
  expect(statusLater()).toBe("deleting");
});

test("a merge takes the other lineage's result only with `attempts`", () => {
  const log = new Log({});
  log.attempt();
  const other = log.fork();
  other.report(0);
  log.meet(other);
  expect(log.results).toEqual(["ok", "working"]);
  log.join(other);
  expect([log.state.job?.work, log.results.at(-1)]).toEqual([undefined, "ok"]);
});

test("a merge lets an attempt of no run finish only with `keepsAttempts`", () => {
  const log = scheduled();
  const report = {
    promise: "g2/1",
    seq: 1,
    phase: "running",
    ready: true,
    restarts: 0,
    sinceMs: 0,
    containers: [],
  } as const;
  const held = [{ replica: 0, templateHash: "h1", report }];
  const met = { kind: "met", node: "b", from: { group: "g2", specVersion: 0, line: [] }, held } as const;
  log.write(met);
  expect(log.serving).toEqual([]);
  log.write({ ...met, keepsAttempts: true });
  expect(log.serving).toMatchObject([{ id: "g2/1", isDetached: true }]);
});

test("a merge adopts a run that only the other lineage has started, and repeating it changes nothing", () => {
  const log = scheduled();
  const other = log.fork();
  other.due(100);
  other.attempt();
  for (const _ of [1, 2]) {
    log.join(other);
    expect(log.state.job?.runs).toMatchObject([{ result: "working", tries: 1 }]);
    expect(log.serving.map(({ id }) => id)).toEqual(other.serving.map(({ id }) => id));
  }
  log.report(0);
  expect(log.results).toEqual(["ok"]);
});

test("a merge keeps an attempt that the other lineage has only lost sight of", () => {
  const log = new Log({});
  log.attempt();
  const [other, promises] = [log.fork(), log.serving.map(({ id }) => id)];
  other.write({ kind: "break", promises, reason: asCause("") });
  log.join(other);
  expect(log.state.job?.work?.tasks).toMatchObject([{ promise: promises[0], failed: 0 }]);
});
