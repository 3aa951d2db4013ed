/** A job's runs as Jobs and Pods, and the status of a CronJob. */
import { formatReason } from "../../../../format/event-cause.ts";
import type { KubernetesObject } from "../../../../kubernetes/object.ts";
import { withDefaults } from "../../../../kubernetes/schema/defaults.ts";
import { mapAt, valueAt } from "../../../../kubernetes/schema/json.ts";
import { pausesRun, type RunView } from "../../../../model/jobs/job.ts";
import { omitUndefined } from "../../../../model/omit-undefined.ts";
import { condition, ownedBy, referenceTo, timestampOf, uidOf } from "./metadata.ts";
import type { Instance } from "./pod-status.ts";
import { podObject, type ReplicaPod } from "./pods.ts";
import { activeReplicas, findVersion, type Version, type Workload } from "./workload.ts";
import { completionIndexLabel } from "../../../../kubernetes/translate/workload.ts";
import { isCause } from "../../../../model/causes/parse.ts";

export interface WorkloadObjects {
  readonly objects: readonly KubernetesObject[];
  readonly pods: readonly ReplicaPod[];
}

export function jobObjectsOf(workload: Workload): WorkloadObjects {
  const { view, object, blocked } = workload;
  const { waiting, working, last, isStopped } = view.job ?? {};
  // The result of an earlier template says nothing about this Job, and a suspended Job has not failed.
  const isRelevant =
    last?.templateHash === view.templateHash && !blocked && !(isStopped && last.result === "ended");
  return runObjects(workload, object, working ?? waiting ?? (isRelevant ? last : undefined));
}

export function cronJobObjectsOf(workload: Workload): WorkloadObjects {
  const { view, object, blocked } = workload;
  const { waiting, working, earlier = [], last, recent = [] } = view.job ?? {};
  const runs = [waiting, working, ...earlier, last, ...recent.filter(({ number }) => number !== last?.number)]
    .filter((run) => run !== undefined)
    .filter(({ result }) => result !== "skipped" && result !== "missed");
  const jobOf = ({ number, dueMs }: RunView): KubernetesObject => {
    const metadata = {
      ...mapAt(object, "spec", "jobTemplate", "metadata"),
      namespace: view.namespace,
      name: `${view.name}-${number}`,
      uid: uidOf(object.metadata.uid, number),
      creationTimestamp: timestampOf(dueMs),
      ownerReferences: ownedBy(object),
    };
    return withDefaults({
      apiVersion: "batch/v1",
      kind: "Job",
      metadata,
      spec: mapAt(object, "spec", "jobTemplate", "spec"),
    });
  };
  const [scheduled, succeeded] = [
    runs.find(({ cause }) => cause === "schedule"),
    runs.find(({ result }) => result === "ok"),
  ];
  const status = {
    active: runs.filter(isOpen).map((run) => referenceTo(jobOf(run))),
    lastScheduleTime: scheduled && timestampOf(scheduled.dueMs),
    lastSuccessfulTime: succeeded && timestampOf(succeeded.endedMs ?? succeeded.dueMs),
    // kstatus reads this condition on any kind.
    conditions: blocked && [condition("Reconciling", true, undefined, blocked)],
  };
  const limited = (key: string, isSuccess: boolean): readonly RunView[] =>
    runs
      .filter((run) => !isOpen(run) && (run.result === "ok") === isSuccess)
      .filter(
        ({ result, isExpired, reason }) =>
          result !== "ended" || !(isExpired || isCause(reason, "run-replaced")),
      )
      .slice(0, Number(valueAt(object, "spec", key) ?? Infinity))
      .filter(({ isExpired }) => !isExpired);
  const history = [
    ...limited("successfulJobsHistoryLimit", true),
    ...limited("failedJobsHistoryLimit", false),
  ];
  const jobs = [...runs.filter(isOpen), ...history].map((run) =>
    runObjects({ ...workload, blocked: undefined }, jobOf(run), run),
  );
  return {
    objects: [{ ...object, status }, ...jobs.flatMap(({ objects }) => objects)],
    pods: jobs.flatMap(({ pods }) => pods),
  };
}

function isOpen({ result }: RunView): boolean {
  return result === "working" || result === "waiting";
}

function runObjects(workload: Workload, job: KubernetesObject, run: RunView | undefined): WorkloadObjects {
  const { name, uid = "" } = job.metadata;
  const version = findVersion(workload, run?.templateHash);
  const matchLabels = { "batch.kubernetes.io/controller-uid": uid };
  const labels = {
    ...version.template.metadata?.labels,
    ...matchLabels,
    "controller-uid": uid,
    "job-name": name,
    "batch.kubernetes.io/job-name": name,
  };
  const { tasks, firstReplica = 0 } = run ?? {};
  const isOwn = ({ replica }: { readonly replica: number }): boolean =>
    tasks?.some(({ slot }) => slot === replica) ?? true;
  const live = run?.result === "working" ? activeReplicas(workload.view).filter(isOwn) : [];
  const slots = new Set(live.map(({ replica }) => replica));
  // A finished try has no replica, so its Pod is made from the run. Completions share a slot's Pod and log.
  const isPaused = pausesRun(workload.view.spec.job) && run !== undefined && isOpen(run);
  const hasUnfinished =
    !isPaused &&
    live.length === 0 &&
    (run === undefined ? workload.blocked !== undefined : run.result !== "ok");
  const idle = (workload.view.spec.job?.parallel ?? 1) - live.length - Number(hasUnfinished);
  const finished = Math.min(idle, run?.completed ?? 0);
  for (let replica = firstReplica; slots.size < live.length + finished + Number(hasUnfinished); replica++)
    slots.add(replica);
  const pods = [...slots].map((replica, at): ReplicaPod => {
    const instance = live.find((one) => one.replica === replica);
    const shown = instance ?? (run && endedTry(run, version, at < live.length + finished));
    const task = tasks?.find(({ slot }) => slot === replica);
    const completion = task?.completion ?? replica - firstReplica;
    // A try keeps its uid after its end, so that clients do not print its log again.
    const ended = task?.failed ?? (run?.completions === 1 ? run.tries : 0);
    // A deleted Pod counts as lost, and kubectl waits until its uid is gone.
    const isLost = isCause(run?.reason, "partly-run");
    const attempt = instance === undefined ? (isLost ? -1 : Math.max(0, ended - 1)) : task?.failed;
    const isIndexed = valueAt(job, "spec", "completionMode") === "Indexed";
    const metadata = {
      name: `${name}-${replica - firstReplica}`,
      uid: uidOf(uid, run?.number, completion, attempt),
      labels: { ...labels, ...(isIndexed && { [completionIndexLabel]: `${completion}` }) },
      ownerReferences: ownedBy(job),
    };
    return { object: podObject(workload, version, shown, metadata), replica, instance, run: run?.number };
  });
  const status = {
    ...(run && !(isPaused && run.tries === 0) && runStatus(run, live.length)),
    ready: live.filter(({ ready }) => ready).length,
    conditions: conditionsOf(workload, job, run),
  };
  const spec = mapAt(job, "spec");
  const selector = spec["manualSelector"] === true ? spec["selector"] : { matchLabels };
  return { objects: [{ ...job, spec: { ...spec, selector }, status }], pods };
}

/** Returns undefined if no try has failed or succeeded. */
function endedTry(
  run: RunView,
  { template: { spec } }: Version,
  hasSucceeded: boolean,
): Instance | undefined {
  const isRetried = !hasSucceeded && isOpen(run);
  if (isRetried && run.reason === undefined) return undefined;
  const phase = isRetried ? "backoff" : "completed";
  const exit = hasSucceeded
    ? { exitCode: 0 }
    : omitUndefined({ exitCode: run.exitCode || undefined, lastEnd: run.reason, message: run.reason });
  const idle = { ready: false, restarts: 0 };
  return {
    phase,
    ready: false,
    sinceMs: run.endedMs ?? run.begunMs ?? run.dueMs,
    nodeName: run.nodeNames.at(-1) ?? "",
    containers: [
      ...(spec?.initContainers ?? []).map(
        ({ name }) => ({ ...idle, name, isInit: true, phase: "completed", exitCode: 0 }) as const,
      ),
      ...(spec?.containers ?? []).map(
        ({ name }) =>
          ({ ...idle, name, isInit: false, phase, restarts: run.restarts ?? 0, ...exit }) as const,
      ),
    ],
  };
}

function runStatus(
  { result, dueMs, begunMs = dueMs, endedMs = begunMs, completed, tries }: RunView,
  active: number,
): object {
  return {
    startTime: timestampOf(begunMs),
    completionTime: result === "ok" ? timestampOf(endedMs) : undefined,
    active: active || undefined,
    succeeded: completed || undefined,
    failed: Math.max(0, tries - completed - active) || undefined,
  };
}

function conditionsOf(
  { blocked, current }: Workload,
  job: KubernetesObject,
  run: RunView | undefined,
): readonly object[] {
  if (blocked) return [condition("Complete", false, current.declaredMs, blocked)];
  if (run === undefined || isOpen(run))
    return valueAt(job, "spec", "suspend") === true
      ? [condition("Suspended", true, current.declaredMs, { reason: "JobSuspended" })]
      : [];
  if (run.result === "ok")
    return ["SuccessCriteriaMet", "Complete"].map((type) =>
      condition(type, true, run.endedMs, { reason: "CompletionsReached" }),
    );
  const limit = isCause(run.reason, "completions-failed") ? "FailedIndexes" : "BackoffLimitExceeded";
  const cause = {
    reason:
      run.result === "ended" ? "Stopped" : isCause(run.reason, "run-deadline") ? "DeadlineExceeded" : limit,
    message: formatReason(run.reason ?? run.result),
  };
  return ["FailureTarget", "Failed"].map((type) => condition(type, true, run.endedMs, cause));
}
