/**
 * The port wait: decides which replicas become ready only once their port accepts connections, and how long
 * their nodes wait for the port.
 */
import { openPortsMax, type PromiseTerms } from "../../../model/cohort/promise.ts";
import { readyWithinMsDefault } from "../../../model/deployment/update-policy.ts";
import type { PortSpec, ReplicaTemplate } from "../../../model/deployment/spec.ts";
import { portsOf } from "../../../model/deployment/template.ts";
import { hostPortsOf } from "../../../model/ingress/host-ports.ts";
import { isRunning, type CohortState, type PromiseRecord } from "../state.ts";
import { openPortsOf } from "./open-ports.ts";
import { successorOf } from "./renumbered-ports.ts";
import { isReturn, lastThatRan } from "./versions.ts";
import type { LeaderStep } from "../leader/leader-step.ts";

/**
 * The longest wait for a port that was never open. With the trial period that follows (trial.ts), an update whose port never
 * opens still finishes within the CLI's one-minute wait.
 */
export const portWaitMsMax = 30_000;

/**
 * Returns the port wait for an award. Only a replica that replaces another replica waits. In a new
 * deployment, no other replica would serve during the wait. A replica there may also need to resolve its own
 * DNS name before listening, and that name resolves only once a replica is ready.
 */
export function portWaitOf(
  { state }: LeaderStep,
  { replica, templateHash }: PromiseRecord,
): Pick<PromiseTerms, "portWaitMs"> {
  const { rollout, replacements, promises, spec } = state;
  const isUpdate = rollout?.isUnderWay === true && rollout.former.length > 0;
  if (!isUpdate && ![...replacements.values()].includes(replica)) return {};
  // Skip the wait if the port wait has already timed out for another replica of this version.
  for (const other of promises.values())
    if (other.templateHash === templateHash && hasClosedPort(other)) return {};
  // Wait for at most half of `readyWithin`, so that a closed port does not fail the version.
  const halfMs = Math.floor((spec.update?.readyWithinMs ?? readyWithinMsDefault) / 2);
  // An emulated program can take many times longer to open its port.
  return { portWaitMs: spec.template.runtime === "vm" ? halfMs : Math.min(portWaitMsMax, halfMs) };
}

/**
 * Returns the ports without which a replica of an update is not ready: the ports that the last working version
 * has opened, under their new numbers. An undo is compared with the earlier run of its own version.
 */
export function requiredPortsOf(
  state: CohortState,
  { templateHash }: PromiseRecord,
): Pick<PromiseTerms, "requiredPorts"> {
  const { rollout, spec } = state;
  const { template } = spec;
  const working = rollout?.hasRun === true ? { templateHash, template } : lastThatRan(rollout);
  if (rollout?.isUnderWay !== true || working === undefined || templateHash !== state.templateHash) return {};
  // These versions never fail, so their replicas would wait forever.
  if (isReturn(rollout, templateHash) || template.restart === "never" || spec.job !== undefined) return {};
  const open = openPortsOf(state, working.templateHash);
  const renumbered = tcpPortsOf(working.template)
    .filter(({ container }) => open.includes(container))
    .flatMap((port) => successorOf(port, working.template, template)?.container ?? []);
  const used = [...tcpPortsOf(template).map(({ container }) => container), ...hostPortsOf(spec)];
  const ports = new Set([...renumbered, ...used.filter((port) => open.includes(port))]);
  // The first open port starts a warm replica's snapshot.
  const requiredPorts = [...ports].slice(0, template.warm === true ? 1 : openPortsMax);
  return requiredPorts.length === 0 ? {} : { requiredPorts };
}

function tcpPortsOf(template: ReplicaTemplate): readonly PortSpec[] {
  return portsOf(template).filter(({ protocol }) => protocol === "tcp");
}

/**
 * Returns whether the replica's port wait timed out. A container that is ready has a status message only in
 * that case.
 */
function hasClosedPort(promise: PromiseRecord): boolean {
  return (
    isRunning(promise) && promise.containers.some(({ ready, message }) => ready && message !== undefined)
  );
}
