/** The status of a Pod and of its containers. */
import type { Container, PodSpec } from "kubernetes-types/core/v1";
import { formatExitReason, formatReason, formatSchedulingReasons } from "../../../../format/event-cause.ts";
import { findCause, isCause } from "../../../../model/causes/parse.ts";
import { failedContainer } from "../../../../model/cohort/promise.ts";
import type { ContainerView, ReplicaView } from "../../../../model/views.ts";
import { condition, timestampOf, uidOf, type Cause } from "./metadata.ts";
import type { Workload } from "./workload.ts";

export type Instance = Pick<
  ReplicaView,
  "phase" | "ready" | "sinceMs" | "containers" | "message" | "ipv4" | "nodeName"
>;

/** The exit code that Kubernetes reports for a container whose exit was not observed. */
const unknownExitCode = 137;

/** Returns the status of a Pod that has no node. */
export function pendingStatus({ view, blocked, current }: Workload, spec: PodSpec): object {
  const unplaced = { reason: "Unschedulable", message: formatSchedulingReasons(view.unplaced) };
  const cause = blocked ?? (view.unplaced.length > 0 ? unplaced : {});
  const pullFailure = view.obstacles?.find(({ kind }) => kind === "no-image");
  const state = { waiting: { ...cause, reason: blocked ? "CreateContainerConfigError" : "ErrImagePull" } };
  return {
    phase: "Pending",
    message: cause.message,
    conditions: ["PodScheduled", "Ready"].map((type) => condition(type, false, current.declaredMs, cause)),
    containerStatuses:
      (blocked ?? pullFailure) &&
      spec.containers.map(({ name, image }) => ({
        name,
        image,
        imageID: "",
        ready: false,
        restartCount: 0,
        state,
      })),
  };
}

export function podStatus(instance: Instance, spec: PodSpec, uid: string | undefined): object {
  const { ready, sinceMs, containers, ipv4 } = instance;
  const isLate =
    instance.phase === "completed" && containers.some((one) => isCause(one.lastEnd, "time-limit"));
  const main = containers.filter((one) => spec.containers.some(({ name }) => name === one.name));
  const phase = isLate ? "Failed" : phaseOf(instance, main);
  const isInitialized =
    containers.length === 0 || main.every((one) => one.phase === "waiting")
      ? !spec.initContainers?.length
      : containers.every((one) => !one.isInit || (one.phase === "completed" && one.exitCode === 0));
  const message = instance.message && formatReason(instance.message);
  const unready = ready
    ? {}
    : { reason: phase === "Succeeded" ? "PodCompleted" : "ContainersNotReady", message };
  const statusOf = (container: Container): object => containerStatus(container, instance, isInitialized, uid);
  return {
    phase,
    ...(isLate && { reason: "DeadlineExceeded", message }),
    ...(phase === "Unknown" && { reason: "NodeLost", message }),
    conditions: [
      condition("Initialized", isInitialized, sinceMs),
      condition("Ready", ready, sinceMs, unready),
      condition("ContainersReady", ready, sinceMs, unready),
      condition("PodScheduled", true, sinceMs),
    ],
    ...(ipv4 !== undefined && { podIP: ipv4, podIPs: [{ ip: ipv4 }] }),
    startTime: timestampOf(sinceMs),
    initContainerStatuses: spec.initContainers?.map(statusOf),
    containerStatuses: spec.containers.map(statusOf),
  };
}

function phaseOf({ phase, containers }: Instance, main: readonly ContainerView[]): string {
  if (phase === "broken") return "Unknown";
  if (phase === "completed") return failedContainer(containers) === undefined ? "Succeeded" : "Failed";
  const hasStarted = main.some((one) => one.phase === "running" || one.exitCode !== undefined);
  return hasStarted || ["running", "stopping", "releasing"].includes(phase) ? "Running" : "Pending";
}

function containerStatus(
  { name, image }: Container,
  instance: Instance,
  isInitialized: boolean,
  uid: string | undefined,
): object {
  const report = instance.containers.find((one) => one.name === name);
  const time = timestampOf(instance.sinceMs);
  const started = report?.phase === "running" || report?.phase === "stopping";
  const hasEnded = report?.phase === "completed";
  const idOf = (restarts: number): string => `muster://${uidOf(uid, name, restarts)}`;
  const restarts = report?.restarts ?? 0;
  const exit =
    report && (hasEnded || report.exitCode !== undefined)
      ? { terminated: { ...exitOf(report), finishedAt: time, containerID: idOf(restarts - Number(started)) } }
      : {};
  const waiting = waitingCause(report, instance) ?? {
    reason: isInitialized ? "ContainerCreating" : "PodInitializing",
  };
  return {
    name,
    image,
    containerID: started || exit.terminated ? idOf(restarts) : undefined,
    imageID: report?.imageDigest ?? "",
    ready: report?.isInit
      ? hasEnded && report.exitCode === 0
      : instance.phase !== "broken" && (report?.ready ?? false),
    started,
    restartCount: restarts,
    state: started ? { running: { startedAt: time } } : hasEnded ? exit : { waiting },
    lastState: hasEnded ? {} : exit,
  };
}

function exitOf({ exitCode = unknownExitCode, oomKilled, lastEnd, exitMessage }: ContainerView): object {
  const reason = oomKilled ? "OOMKilled" : exitCode === 0 ? "Completed" : "Error";
  const written = findCause(exitMessage, "exit-message")?.fields.output;
  return { exitCode, reason, message: written ?? (lastEnd && formatExitReason(lastEnd)) };
}

function waitingCause(report: ContainerView | undefined, instance: Instance): Cause | undefined {
  if (report === undefined || (report.phase !== "backoff" && !report.needsChange)) return undefined;
  const message = formatReason(report.message ?? instance.message ?? "");
  if (report.exitCode !== undefined) return { reason: "CrashLoopBackOff", message };
  return { reason: report.imageDigest === undefined ? "ImagePullBackOff" : "CreateContainerError", message };
}
