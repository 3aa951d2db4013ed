/** The order in which replicas get a node's limited pulls and starts. */
import { isHolderTemplate, usesData } from "../../../model/deployment/template.ts";
import type { DeploymentId } from "../../../model/ids.ts";
import { rankOf } from "../../../model/scheduling/constraints.ts";
import type { Instant } from "../../machine.ts";
import { entryOf, type Instance } from "../promises/instance.ts";

/**
 * After this wait, a replica goes first, so that a stream of more urgent starts cannot starve it. Only one
 * replica does so at a time, because a long queue is overdue as a whole.
 */
export const overdueAfterMs = 30_000;

/** A shared volume's holder is exempt from the order, because its users may have any priority. */
export function awaitsStart(instance: Instance): boolean {
  const { entry, parts } = instance;
  if (entry.desired === "released" || isHolderTemplate(entry.terms.template)) return false;
  return parts.some((part) => part.state.kind !== "running" && !entryOf(instance, part).isDone);
}

/** Sorts `waiting`, most urgent first. Both lists are in order of admission, which breaks ties. */
export function inStartOrder(waiting: Instance[], all: Iterable<Instance>, now: Instant): Instance[] {
  if (waiting.length < 2) return waiting;
  const oldest = new Map<DeploymentId, Instance>();
  let overdue: Instance | undefined;
  for (const instance of all) {
    if (isOverdue(instance, now)) overdue ??= instance;
    const { desired, terms } = instance.entry;
    if (desired === "running" && !oldest.has(terms.deployment)) oldest.set(terms.deployment, instance);
  }
  return waiting
    .map((one) => ({
      one,
      urgency: one === overdue ? Infinity : urgencyOf(one, oldest.get(one.entry.terms.deployment) === one),
    }))
    .toSorted((a, b) => b.urgency - a.urgency)
    .map(({ one }) => one);
}

function isOverdue(instance: Instance, now: Instant): boolean {
  const { parts, queuedSince = now } = instance;
  if (now < queuedSince + overdueAfterMs || !awaitsStart(instance)) return false;
  return parts.every(({ inFlight }) => inFlight?.lane !== "image" && inFlight?.lane !== "hook");
}

/** Returns a number with one decimal digit for each criterion, the most important first. */
function urgencyOf(instance: Instance, isOldestOfDeployment: boolean): number {
  const { entry, parts, sleep, limitAt } = instance;
  const { isRedundant = false, run, guarantee, template } = entry.terms;
  // The flag describes the time of the award. After a reboot, the other replicas may be down too.
  const hasRun = parts.every((part) => entryOf(instance, part).starts > 0);
  return [
    sleep?.stage !== "asleep" && parts.every(({ crashes, stepFailures }) => crashes + stepFailures < 2),
    // A time limit runs from the start of the first container, so a wait would use it up.
    limitAt !== undefined,
    run === undefined && isOldestOfDeployment && (hasRun || !isRedundant),
    rankOf(entry.cohort.place),
    // After an outage of this node, the other replicas have usually been replaced elsewhere.
    guarantee !== undefined || usesData(template),
    !isRedundant,
  ].reduce<number>((urgency, digit) => 10 * urgency + Number(digit), 0);
}
