/** A deployment's history as Events. */
import { findCause, isCause } from "../../../../model/causes/parse.ts";
import { formatCause, formatKind, isCancellation } from "../../../../format/event-cause.ts";
import { memoized } from "../../../../kubernetes/memoized.ts";
import type { KubernetesObject } from "../../../../kubernetes/object.ts";
import type { HistoryEvent } from "../../../../model/cohort/event.ts";
import { sanitize } from "../../../../model/sanitize.ts";
import { deploymentObjectsOf, type DeploymentState } from "./deployment-objects.ts";
import { referenceTo, timestampOf, uidOf, type Cause } from "./metadata.ts";
import { copiesProblems } from "../../../../model/problems/copies-diagnosis.ts";
import { deploymentName } from "../../../../model/deployment/spec.ts";
import { formatSymptom } from "../../../../format/deployment-status.ts";
import { wordedFor } from "../../../../format/volume-names.ts";
import { isHolder } from "../../../../model/storage/held-volumes.ts";

/** The reasons that Kubernetes has for the same occurrences. */
const reasons = new Map([
  ["awarded", "Scheduled"],
  ["running", "Started"],
  ["unready", "Unhealthy"],
  ["backoff", "BackOff"],
  ["releasing", "Killing"],
  ["unplaceable", "FailedScheduling"],
]);
const warnings = new Set([
  "conflict",
  "refused",
  "unready",
  "limited",
  "backoff",
  "broken",
  "failed",
  "unplaceable",
]);
const protocolSteps = new Set([
  "called",
  "promised",
  "steward",
  "handing-over",
  "voter-added",
  "voter-removed",
]);

export const eventsOf = memoized((state: DeploymentState): readonly KubernetesObject[] => {
  const { workload, pods } = deploymentObjectsOf(state);
  const { object, view, blocked, current } = workload;
  const byPromise = new Map(pods.map((pod) => [pod.instance?.promise, pod.object]));
  const subjectOf = ({ promise, replica }: HistoryEvent): object => {
    if (promise === undefined || replica === undefined || object.kind === "Pod" || view.job || isHolder(view))
      return referenceTo(object);
    const pod = byPromise.get(promise);
    return pod
      ? referenceTo(pod)
      : { apiVersion: "v1", kind: "Pod", namespace: view.namespace, name: `${view.name}-${replica}` };
  };
  const eventOf = (
    id: unknown,
    atMs: number,
    involvedObject: object,
    isWarning: boolean,
    { reason, message = "" }: Cause,
  ): KubernetesObject => {
    const [uid, time] = [uidOf(view.id, id), timestampOf(atMs)];
    // Clients show events in the order of their names.
    const name = `${view.name}.${Math.floor(atMs).toString(16)}${uid.slice(0, 6)}`;
    return {
      apiVersion: "v1",
      kind: "Event",
      metadata: { namespace: view.namespace, name, uid, creationTimestamp: time },
      involvedObject,
      type: isWarning ? "Warning" : "Normal",
      reason,
      message: sanitize(wordedFor(view.name, message)),
      source: { component: "muster" },
      reportingComponent: "muster",
      firstTimestamp: time,
      lastTimestamp: time,
      count: 1,
    };
  };
  const events = (state.history ?? [])
    .filter(({ kind }) => !protocolSteps.has(kind))
    // Kubernetes reports only probes and hooks that have failed.
    .filter(({ kind, cause }) => kind !== "unready" || !findCause(cause, "awaiting-hook", "awaiting-probes"))
    // An Event's name must not change when its message is reworded.
    .map(({ reason: _reason, message: _message, ...event }) =>
      eventOf(
        event,
        event.atMs,
        subjectOf(event),
        warnings.has(event.kind) && !isCancellation(event),
        causeOf(event),
      ),
    );
  // A claim has no Pod whose status could show the volume's problems.
  const atMs = state.history?.at(-1)?.atMs ?? current.declaredMs;
  for (const problem of isHolder(view) ? copiesProblems(deploymentName(view), view, atMs) : []) {
    const cause = { reason: "VolumeConditionAbnormal", message: formatSymptom(problem, view.name) };
    events.push(eventOf(cause, atMs, referenceTo(object), true, cause));
  }
  return blocked
    ? [...events, eventOf(blocked, current.declaredMs, referenceTo(object), true, blocked)]
    : events;
});

function causeOf(event: HistoryEvent): Cause {
  const kind = formatKind(event);
  const reason =
    reasons.get(event.kind) ??
    kind.replace(/(?:^|[- ])(\w)/g, (_all, letter: string) => letter.toUpperCase());
  const message = isCause(event.cause, "reported")
    ? `replica ${event.replica} is ${kind}`
    : formatCause(event);
  return { reason, message: message || kind };
}

/** Converts an Event of the core group to one of `events.k8s.io`. */
export const inEventsGroup = memoized((event: KubernetesObject): KubernetesObject => {
  const {
    involvedObject,
    message,
    source,
    reportingComponent,
    firstTimestamp,
    lastTimestamp,
    count,
    ...same
  } = event;
  return {
    ...same,
    apiVersion: "events.k8s.io/v1",
    eventTime: String(firstTimestamp).replace("Z", ".000000Z"),
    regarding: involvedObject,
    note: message,
    reportingController: reportingComponent,
    deprecatedSource: source,
    deprecatedFirstTimestamp: firstTimestamp,
    deprecatedLastTimestamp: lastTimestamp,
    deprecatedCount: count,
  };
});
