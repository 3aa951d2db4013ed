/** Finds the slow steps that a spec allows: a job's run, a stop within its grace period, and a long start. */
import { formatAge, formatDuration } from "../../format/duration.ts";
import { formatReplicaOn, formatSubject } from "../../format/volume-names.ts";
import { startupAllowanceMs } from "../../model/container/probe.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { isScheduledJob } from "../../model/deployment/workload.ts";
import { awaitsUpdate, isBeingRemoved } from "../../model/problems/diagnosis.ts";
import { ignoreRefusal } from "../../model/problems/problem.ts";
import type { DeploymentView, ReplicaView } from "../../model/views.ts";
import type { MusterClient } from "../muster-client.ts";
import type { PollHistory } from "./poll-history.ts";
import { readyWithinMsDefault } from "../../model/deployment/update-policy.ts";
import { isOnTrial } from "./working.ts";

/** A step that does not count against a default timeout. */
export interface Allowance {
  readonly step: "job" | "stop" | "start";
  /** Names the replica and its limit. Absent if the status already names the step, as for a job or a dependency. */
  readonly text?: string;
}

/** Returns the deployment's present step, unless it has exceeded its limit. `polls` must have observed `view`. */
export function allowanceOf(view: DeploymentView, polls: PollHistory): Allowance | undefined {
  const [stop] = stoppingReplicas(view).flatMap(
    (one) => stopAllowance(view, one, polls.elapsedMs(one, "stoppingMs")) ?? [],
  );
  if (stop !== undefined) return stop;
  const isWorking = view.job?.working?.begunMs !== undefined && view.freshness.source === "steward";
  if (isWorking && !isScheduledJob(view.spec)) return { step: "job" };
  const isWatched = (one: ReplicaView): boolean => isOnTrial(one) && polls.restartsOf(one) === 0;
  if (view.spec.update?.watchMs !== undefined && view.replicas.some(isWatched)) return { step: "start" };
  const unready = view.replicas.filter(
    (one) => one.phase === "running" && !one.ready && !awaitsUpdate(view, one) && !polls.isCrashLooping(one),
  );
  // As on the leader, `readyWithin` begins when the start period of the image ends.
  const readyWithinMs = view.spec.update?.readyWithinMs ?? readyWithinMsDefault;
  if (unready.some((one) => polls.elapsedMs(one, "inStartPeriodMs") < readyWithinMs))
    return { step: "start" };
  const limitMs = startLimitMs(view);
  const starting = unready.find((one) => polls.elapsedMs(one, "startedMs") < limitMs);
  if (starting === undefined) return undefined;
  const text = `${formatReplicaOn(view.name, starting)} may take ${formatAge(limitMs)} to become ready`;
  return { step: "start", text };
}

/** Like `allowanceOf`, but a deployment that waits for others also gets their time. */
export async function findAllowance(
  client: Pick<MusterClient, "inspect">,
  view: DeploymentView,
  polls: PollHistory,
): Promise<Allowance | undefined> {
  const own = allowanceOf(view, polls);
  if (own !== undefined) return own;
  const names = new Set(awaitedBy(view));
  // Iterating over a Set also visits the entries added during the loop.
  for (const awaited of names) {
    const [namespace = "", name = ""] = awaited.split("/");
    const other = await client.inspect({ namespace, name }).catch(ignoreRefusal);
    if (other === undefined) continue;
    polls.observe(other);
    const step = allowanceOf(other, polls)?.step;
    if (step !== undefined) return { step };
    for (const next of awaitedBy(other)) if (next !== deploymentName(view)) names.add(next);
  }
  return undefined;
}

/** Returns the first allowance among several deployments. Its text names the deployment. */
export function firstAllowance(views: readonly DeploymentView[], polls: PollHistory): Allowance | undefined {
  for (const view of views) {
    const found = allowanceOf(view, polls);
    if (found !== undefined)
      return { ...found, ...(found.text && { text: `${formatSubject(view)}: ${found.text}` }) };
  }
  return undefined;
}

/** Each container gets the whole grace period, because containers may stop one after the other. */
export function stopAllowance(
  view: DeploymentView,
  replica: ReplicaView,
  elapsedMs: number,
): Allowance | undefined {
  return elapsedMs < graceMsOf(view, replica) * view.spec.template.containers.length
    ? { step: "stop", text: formatStopping(view, replica) }
    : undefined;
}

export function stoppingReplicas({ replicas }: DeploymentView): readonly ReplicaView[] {
  return replicas.filter((one) => isBeingRemoved(one) && one.phase !== "stopped");
}

export function formatStopping(view: DeploymentView, replica: ReplicaView): string {
  const which = `${awaitsUpdate(view, replica) ? "the old version of " : ""}${formatReplicaOn(view.name, replica)}`;
  return `${which} is stopping, with a grace period of ${formatDuration(graceMsOf(view, replica))}`;
}

/** A replica has its own grace period only if that of its version differs from the spec's. */
function graceMsOf({ spec }: DeploymentView, { stopTimeoutMs }: ReplicaView): number {
  return stopTimeoutMs ?? spec.template.stopTimeoutMs;
}

/** Counts only the time that the spec asks for. With the default of `readyWithin`, every wait would last minutes. */
function startLimitMs({ spec: { template, update } }: DeploymentView): number {
  const startupMs = Math.max(0, ...template.containers.map(({ probes }) => startupAllowanceMs(probes)));
  return startupMs + (update?.readyWithinMs ?? 0);
}

function awaitedBy({ awaits, heldUpdate }: DeploymentView): readonly string[] {
  return Object.keys({ ...awaits, ...heldUpdate?.awaits });
}
