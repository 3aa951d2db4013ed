/** Reconciles the stored promise table with the machine's containers and endpoints when an agent starts. */
import { defined } from "../../../model/assert.ts";
import type { Instant } from "../../machine.ts";
import type { PromiseId } from "../../../model/ids.ts";
import { containerIdAt, ownerOf } from "../containers/container-ids.ts";
import { containerEnded, remainsOf } from "../containers/exits.ts";
import {
  updateContainerEntry,
  createInstance,
  entryOf,
  replacedIdOf,
  runIdOf,
  setEndpoint,
  setPartMessage,
  type Instance,
} from "../promises/instance.ts";
import type { ObservedContainer, ObservedEndpoint, SweepTarget } from "../protocol.ts";
import type { PromiseEntry } from "../promises/records.ts";
import type { Part } from "../containers/part.ts";
import { noteStart } from "./step-transitions.ts";
import { beginProbing, resumeProbing } from "../health/probes.ts";
import { adoptSleep } from "../sleep/stages.ts";

export interface Adoption {
  /** In order of admission. */
  readonly instances: readonly Instance[];
  /** Containers and endpoints that belong to no promise, or to a stopped one. */
  readonly strays: readonly SweepTarget[];
}

/**
 * Rebuilds the in-memory state of all promises. Running containers keep running (invariant K6 in
 * docs/internals/protocols/supervisor.md). The restart policy applies to containers that have exited or are
 * missing.
 */
export function adoptAll(
  entries: readonly PromiseEntry[],
  containers: readonly ObservedContainer[],
  endpoints: readonly ObservedEndpoint[],
  now: Instant,
): Adoption {
  const containersOf = byPromise(containers);
  const endpointById = new Map(endpoints.map((one) => [one.id, one]));
  const kept = new Set<string>();
  const instances = entries
    .toSorted((a, b) => a.order - b.order)
    .map((entry) => {
      const instance = createInstance(entry);
      // The slot's next promise may have mounted the volumes, so this one must not stop a second time.
      if (entry.phase === "stopped") return instance;
      const endpoint = endpointById.get(instance.endpointId);
      if (endpoint !== undefined) {
        kept.add(endpoint.id);
        instance.endpoint = "ready";
        instance.networkNamespace = endpoint.networkNamespace;
        setEndpoint(instance, endpoint);
      }
      if (instance.mounts !== undefined) instance.mounts.state = "unsure";
      adoptSleep(instance, endpoint?.hasHold === true, now);
      for (const part of instance.parts) {
        const own = newestFirst((containersOf.get(entry.terms.id) ?? []).filter(belongsTo(instance, part)));
        for (const id of adopt(instance, part, own, now)) kept.add(id);
      }
      if (entry.cohort.isSingleWriter === true)
        instance.awaitsLeader = instance.parts.every(({ state }) => state.kind !== "running");
      return instance;
    });
  const strays: SweepTarget[] = [];
  for (const { id, labels } of containers)
    if (ownerOf(labels) !== undefined && !kept.has(id)) strays.push({ what: "container", id });
  for (const { id } of endpoints) if (!kept.has(id)) strays.push({ what: "endpoint", id });
  return { instances, strays };
}

/**
 * Records changed endpoint addresses. An endpoint that was created before the node joined the fleet's network
 * gets an address only after the join.
 */
export function noteNetworks(
  instances: ReadonlyMap<PromiseId, Instance>,
  endpoints: readonly ObservedEndpoint[],
): void {
  const endpointById = new Map(endpoints.map((one) => [one.id, one]));
  for (const instance of instances.values()) {
    const endpoint = endpointById.get(instance.endpointId);
    if (endpoint === undefined || instance.endpoint !== "ready" || instance.inFlight !== undefined) continue;
    if (endpoint.network?.ipv4 === instance.entry.network?.ipv4) continue;
    setEndpoint(instance, endpoint);
    instance.needsVisit = true;
  }
}

function byPromise(containers: readonly ObservedContainer[]): Map<PromiseId, ObservedContainer[]> {
  const result = new Map<PromiseId, ObservedContainer[]>();
  for (const container of containers) {
    const owner = ownerOf(container.labels);
    if (owner === undefined) continue;
    const siblings = result.get(owner.promise);
    if (siblings === undefined) result.set(owner.promise, [container]);
    else siblings.push(container);
  }
  return result;
}

/** Sorts running containers first, then by descending attempt. */
function newestFirst(containers: readonly ObservedContainer[]): readonly ObservedContainer[] {
  const rank = (one: ObservedContainer): number => (one.phase === "running" ? 2 ** 40 : 0) + attemptOf(one);
  return containers.toSorted((a, b) => rank(b) - rank(a) || (a.id < b.id ? -1 : 1));
}

function attemptOf({ labels }: ObservedContainer): number {
  return defined(ownerOf(labels), "the owner labels of a Muster container").attempt;
}

/**
 * Returns a predicate for the containers of `part`. The container ID includes the attempt number, so matching
 * both the name label and the ID also verifies the attempt label.
 */
function belongsTo(instance: Instance, part: Part): (container: ObservedContainer) => boolean {
  return ({ id, labels }) => {
    const owner = ownerOf(labels);
    if (owner?.container !== part.name) return false;
    return id === containerIdAt(instance.endpointId, part.index, owner.attempt);
  };
}

/**
 * Adopts the runtime containers that exist for one container of the template. Returns the IDs to keep: the
 * newest container and, if the newest can never start, the exited container before it.
 */
function adopt(
  instance: Instance,
  part: Part,
  [newest, before]: readonly ObservedContainer[],
  now: Instant,
): readonly string[] {
  part.isBegun = entryOf(instance, part).phase !== "waiting";
  if (newest === undefined) {
    adoptMissing(instance, part, now);
    return [];
  }
  part.isBegun = true;
  const attempt = attemptOf(newest);
  if (attempt > entryOf(instance, part).attempt) updateContainerEntry(instance, part, { attempt });
  if (cannotStart(newest, instance)) {
    const replaced = before?.phase === "exited" ? before : undefined;
    part.state = { kind: "unsure", attempt, replaces: replaced && attemptOf(replaced) };
    return replaced === undefined ? [newest.id] : [newest.id, replaced.id];
  }
  if (newest.phase === "created") part.state = { kind: "created", attempt };
  else adoptStarted(instance, part, newest, now);
  return [newest.id];
}

/** Returns true if the container can never start, because it is half-created or its network is gone. */
function cannotStart({ phase, isUnbegun }: ObservedContainer, { endpoint }: Instance): boolean {
  return phase === "created" ? endpoint !== "ready" : isUnbegun === true;
}

function adoptStarted(instance: Instance, part: Part, container: ObservedContainer, now: Instant): void {
  const entry = entryOf(instance, part);
  const attempt = attemptOf(container);
  // An exited container also starts from `running`. The exit is applied below.
  part.state = { kind: "running", attempt, since: now };
  const isNewAttempt = attempt > entry.startedAttempt;
  // A container that was created in advance for a wake can be killed before its start, as in a shutdown. Its
  // exit is treated as a failed start, which is retried under every restart policy.
  if (container.phase === "running" || entry.awaitsWake !== true) noteStart(instance, part, attempt);
  if (container.phase === "running") {
    if (instance.entry.desired === "running" && isNewAttempt) setPartMessage(instance, part, undefined);
    if (isNewAttempt) beginProbing(instance, part, now);
    else resumeProbing(instance, part, now);
    return;
  }
  // The exit of an older attempt has already been handled. An older attempt may have run before the replica's
  // network was recreated, so that attempt does not count for `hasStarted`.
  if (attempt < entry.attempt) part.hasStarted = false;
  else if (!entry.isDone) {
    containerEnded(instance, part, container, now);
    return;
  }
  const { exitCode } = container;
  const remains = remainsOf(container);
  part.state = { kind: "ended", attempt, exitCode, ranMs: 0, isSettled: true, remains };
}

/**
 * Handles a container of the template that does not exist in the runtime. A container that had started is
 * treated as exited with an unknown status, and the restart policy applies.
 */
function adoptMissing(instance: Instance, part: Part, now: Instant): void {
  const { attempt, isDone, startedAttempt } = entryOf(instance, part);
  if (instance.entry.desired === "released" || isDone || startedAttempt !== attempt) return;
  part.state = { kind: "running", attempt, since: now };
  containerEnded(instance, part, undefined, now);
}

/**
 * Returns the containers in the runtime's list that belong to no promise. A container is ignored if `skips`
 * returns true for its part, because the part changed after the list was requested.
 */
export function straysOf(
  instances: ReadonlyMap<PromiseId, Instance>,
  containers: readonly ObservedContainer[],
  skips: (part: Part) => boolean,
): readonly SweepTarget[] {
  const strays: SweepTarget[] = [];
  for (const { id, labels } of containers) {
    const owner = ownerOf(labels);
    if (owner === undefined) continue;
    const instance = instances.get(owner.promise);
    if (instance !== undefined) {
      const part = instance.parts.find(({ name }) => name === owner.container);
      if (part !== undefined && (skips(part) || isRunOf(instance, part, id))) continue;
    }
    strays.push({ what: "container", id });
  }
  return strays;
}

function isRunOf(instance: Instance, part: Part, id: string): boolean {
  return (
    part.state.kind !== "none" && (runIdOf(instance, part) === id || replacedIdOf(instance, part) === id)
  );
}
