/**
 * Preparation for a planned agent restart. The node announces the restart, so that the fleet waits for the next
 * agent, and the leases that depend on this agent are extended.
 */
import { usesLeases } from "../../../core/cohort/leader/leases.ts";
import { isOccupying } from "../../../core/cohort/state.ts";
import { supervisorDefaults } from "../../../core/supervisor/options.ts";
import { leaseMs, stopMarginMs } from "../../../model/cohort/lease.ts";
import type { InstanceReport } from "../../../model/cohort/promise.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import { isAwayForRestart, isUp, plannedRestartMs } from "../../../model/fleet/member.ts";
import type { NodeId } from "../../../model/ids.ts";
import type { ExpiringLease } from "../../../model/views.ts";
import { pause, type Clock } from "../../../ports/clock.ts";
import type { Logger } from "../../../ports/logger.ts";
import type { CohortMember } from "../../cohorts/cohort-member.ts";
import type { Discovery } from "../../fleet/discovery/discovery.ts";
import type { MetaGossip } from "../../fleet/membership/meta-gossip.ts";
import { hasQuorumWithout } from "../../promises/leases/lease-duration.ts";
import type { PromiseTableDriver } from "../../promises/promise-table-driver.ts";

export interface RestartPorts {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly discovery: Discovery;
  readonly metaGossip: Pick<MetaGossip, "announceRestart">;
  readonly promiseTable: PromiseTableDriver;
  readonly cohortMembers: { all(): readonly CohortMember[] };
}

/** Enough for an election and a renewal interval, and less than the 10 s that many service managers allow. */
const timeoutMs = 8_000;
const pollIntervalMs = 50;
/** Time for the announcement to spread, and for other nodes to receive the leases that the log has. */
const spreadMs = 600;

/** Returns the leases that run out unless an agent returns. Never refuses. */
export async function prepareRestart(ports: RestartPorts, self: NodeId): Promise<readonly ExpiringLease[]> {
  const { clock, discovery, promiseTable } = ports;
  const { leaseRenewMs, leaseRetryMs } = supervisorDefaults;
  const startedAt = clock.now();
  const all = (): readonly ExpiringLease[] => [...heldLeases(ports), ...grantedLeases(ports, self)];
  const short = (): readonly ExpiringLease[] =>
    all().filter(({ stopsInMs }) => clock.now() + stopsInMs < startedAt + plannedRestartMs - leaseRenewMs);
  const deadline = startedAt + timeoutMs;
  ports.metaGossip.announceRestart();
  await pause(clock, pollIntervalMs);
  for (const { terms } of promiseTable.entries()) promiseTable.leases.renewNow(terms.id);
  // Other nodes get time for a renewal. A log may still have the duration of an earlier restart, and a relay may
  // have no log.
  if (isLastRelay(ports, self) || grantedLeases(ports, self).length > 0)
    await pause(clock, leaseRenewMs + leaseRetryMs);
  while (short().length > 0 && clock.now() < deadline) await pause(clock, pollIntervalMs);
  if (discovery.sample().some((member) => member.id !== self && isUp(member))) await pause(clock, spreadMs);
  for (const { deployment, stopsInMs } of short())
    ports.logger.warn("could not extend a lease; the replica stops unless an agent returns in time", {
      deployment,
      stopsInMs,
    });
  return all();
}

function isLastRelay({ discovery }: RestartPorts, self: NodeId): boolean {
  return discovery
    .sample()
    .some(
      (one) => one.meta.relays?.includes(self) === true && isAwayForRestart(one, (id) => discovery.known(id)),
    );
}

function heldLeases({ promiseTable }: RestartPorts): readonly ExpiringLease[] {
  return promiseTable
    .entries()
    .filter(({ terms, report }) => terms.guarantee !== undefined && hasRunningContainer(report))
    .map(({ terms }) => ({
      deployment: deploymentName(terms),
      replica: terms.replica,
      stopsInMs: promiseTable.leases.stopsInMs(terms.id),
    }));
}

/** Returns the leases of other nodes that cannot be renewed without this node's vote. */
function grantedLeases({ cohortMembers, discovery }: RestartPorts, self: NodeId): readonly ExpiringLease[] {
  return cohortMembers.all().flatMap(({ state }) => {
    if (state === undefined || !usesLeases(state) || !state.voters.includes(self)) return [];
    if (hasQuorumWithout(discovery, state.voters, self)) return [];
    return [...state.promises.values()]
      .filter((one) => one.node !== self && discovery.known(one.node)?.status === "alive")
      .filter((one) => isOccupying(one) && hasRunningContainer(one))
      .map(({ replica, leaseDuration }) => {
        const durationMs = leaseDuration?.ms ?? leaseMs;
        const stopsInMs = durationMs - stopMarginMs(durationMs) - supervisorDefaults.leaseRenewMs;
        return { deployment: deploymentName(state.spec), replica, stopsInMs };
      });
  });
}

function hasRunningContainer({ containers }: Pick<InstanceReport, "containers">): boolean {
  return containers.some(({ phase }) => phase === "running");
}
