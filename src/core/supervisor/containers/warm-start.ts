/**
 * The supervisor's part of `warm`. The snapshot is taken between the probe that makes a container ready and that
 * probe's result, so the program has started and has no client yet.
 */
import type { PromiseTerms } from "../../../model/cohort/promise.ts";
import { effectiveResources, mainContainer } from "../../../model/deployment/template.ts";
import { vmOverhead } from "../../../model/runtimes/vm.ts";
import type { HeldPromise } from "../protocol.ts";
import type { Instant } from "../../machine.ts";
import { entryOf, type Instance } from "../promises/instance.ts";
import type { Part, ProbeRun } from "./part.ts";

/** The longest wait for a warm container's port, and for another replica's snapshot. */
export const warmWaitMs = 120_000;

export function isWarm({ entry }: Instance, part: Part): boolean {
  return entry.terms.template.warm === true && !part.isInit;
}

/**
 * Adds a snapshot, which can grow to the guest's size, to the reservation of the first promise of each warm
 * version. `counted` collects those versions.
 */
export function withSnapshotMemory(
  held: HeldPromise,
  { deployment, templateHash, template }: PromiseTerms,
  counted: Set<string>,
): HeldPromise {
  if (template.warm !== true || counted.has(deployment + templateHash)) return held;
  counted.add(deployment + templateHash);
  const guestBytes =
    effectiveResources(template, mainContainer(template)).memoryBytes + vmOverhead.guestBytes;
  return { ...held, resources: { ...held.resources, memoryBytes: held.resources.memoryBytes + guestBytes } };
}

/** Returns true if one more success of this probe makes a warm container ready. */
export function precedesSnapshot(instance: Instance, part: Part, run: ProbeRun): boolean {
  if (!isWarm(instance, part) || entryOf(instance, part).ready || run.purpose === "liveness") return false;
  if (run.purpose === "startup" && part.probes.some(({ purpose }) => purpose === "readiness")) return false;
  return run.successes + 1 >= run.probe.successThreshold;
}

/**
 * Returns the time until which a replica delays its first container, because an older replica of its version is
 * booting and will leave a snapshot. `all` is in order of admission.
 */
export function snapshotWaitEnd(
  instance: Instance,
  part: Part,
  all: Iterable<Instance>,
  now: Instant,
): Instant | undefined {
  if (!isWarm(instance, part) || part.state.kind !== "none") return undefined;
  instance.snapshotWaitEnd ??= now + warmWaitMs;
  const { deployment, templateHash } = instance.entry.terms;
  const peers = [...all].filter(
    ({ entry: { desired, terms } }) =>
      desired === "running" && terms.deployment === deployment && terms.templateHash === templateHash,
  );
  const isOver = peers.some(
    ({ entry: { ready, phase } }) => ready || phase === "backoff" || phase === "completed",
  );
  return isOver || peers[0] === instance || now >= instance.snapshotWaitEnd
    ? undefined
    : instance.snapshotWaitEnd;
}
