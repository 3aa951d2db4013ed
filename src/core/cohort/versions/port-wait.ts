/**
 * The port wait: decides which replicas become ready only once their port accepts connections, and how long
 * their nodes wait for the port.
 */
import type { CauseCode } from "../../../model/causes/table.ts";
import { isCause } from "../../../model/causes/parse.ts";
import { openPortsMax, type PromiseTerms } from "../../../model/cohort/promise.ts";
import { readyWithinMsDefault } from "../../../model/deployment/update-policy.ts";
import type { ReplicaTemplate } from "../../../model/deployment/spec.ts";
import { portsOf } from "../../../model/deployment/template.ts";
import { outdatedNodeNames, type KnownFleet } from "../fleet.ts";
import { isRunning, type CohortState, type PromiseRecord } from "../state.ts";
import { openPortsOf } from "./open-ports.ts";
import { routesSince } from "./port-routes.ts";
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
    if (other.templateHash === templateHash && hasClosedPort(other, "ready-without-port")) return {};
  // Wait for at most half of `readyWithin`, so that a closed port does not fail the version.
  const halfMs = Math.floor((spec.update?.readyWithinMs ?? readyWithinMsDefault) / 2);
  // An emulated program can take many times longer to open its port.
  return { portWaitMs: spec.template.runtime === "vm" ? halfMs : Math.min(portWaitMsMax, halfMs) };
}

/**
 * Returns the ports without which a replica of an update is not ready: the targets of the routes that worked in the
 * last working version, or else one of the declared ports that it opened. An undo is compared with the earlier run of its own version.
 */
export function requiredPortsOf(
  state: CohortState,
  { templateHash }: PromiseRecord,
): Pick<PromiseTerms, "requiredPorts" | "needsOnePort"> {
  const { rollout, spec } = state;
  const { template } = spec;
  const working = rollout?.hasRun === true ? { templateHash, template } : lastThatRan(rollout);
  if (rollout?.isUnderWay !== true || working === undefined || templateHash !== state.templateHash) return {};
  // These versions never fail, so their replicas would wait forever.
  if (isReturn(rollout, templateHash) || template.restart === "never" || spec.job !== undefined) return {};
  const open = openPortsOf(state, working.templateHash);
  const routed = routesSince(state, working)
    .filter(
      ({ protocol, port, oldPort = port }) =>
        protocol === "tcp" && (open.includes(port) || open.includes(oldPort)),
    )
    .map(({ port }) => port);
  const [before, after] = [tcpPortsOf(working.template), tcpPortsOf(template)];
  const isRenumbered =
    before.length === 1 && after.length === 1 && before.every((port) => open.includes(port));
  const ports = routed.length > 0 ? routed : after.filter((port) => isRenumbered || open.includes(port));
  // The first open port starts a warm replica's snapshot.
  const requiredPorts = [...new Set(ports)].slice(0, template.warm === true ? 1 : openPortsMax);
  if (requiredPorts.length === 0) return {};
  return { requiredPorts, ...(routed.length === 0 && requiredPorts.length > 1 && { needsOnePort: true }) };
}

function tcpPortsOf(template: ReplicaTemplate): readonly number[] {
  return [...new Set(portsOf(template).flatMap((one) => (one.protocol === "tcp" ? one.container : [])))];
}

/**
 * Returns whether no earlier version has worked, and clients reach none of the desired version's open ports. The log
 * has those ports only once all nodes have protocol 7.
 */
export function isUnreachable(state: CohortState, fleet: KnownFleet | undefined): boolean {
  const { promises, rollout, spec, templateHash } = state;
  const isClosed = (one: PromiseRecord): boolean =>
    one.templateHash === templateHash && hasClosedPort(one, "ready-without-port", "not-listening");
  if (lastThatRan(rollout) !== undefined || !promises.values().some(isClosed)) return false;
  if (fleet !== undefined && outdatedNodeNames(fleet, 7).length > 0) return false;
  const routes = routesSince(state, { templateHash, ...spec }).filter(({ protocol }) => protocol === "tcp");
  return routes.length > 0 && !routes.some(({ port }) => openPortsOf(state, templateHash).includes(port));
}

function hasClosedPort(promise: PromiseRecord, ...codes: readonly CauseCode[]): boolean {
  return isRunning(promise) && promise.containers.some((one) => one.ready && isCause(one.message, ...codes));
}
