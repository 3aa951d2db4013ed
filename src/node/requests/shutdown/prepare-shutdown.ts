/** Preparation for the agent's exit, when the machine shuts down or leaves the fleet. */
import { causeText } from "../../../model/causes/cause.ts";
import type { FleetApi } from "../../../api/fleet.ts";
import { ProblemError, type Problem } from "../../../model/problems/problem.ts";
import type { Membership } from "../../fleet/membership/membership.ts";
import type { OwnCondition } from "../../fleet/node-settings/own-condition.ts";
import type { EndpointsDriver } from "../../endpoints/endpoints-driver.ts";
import { withdrawAllReplicas } from "./withdraw-replicas.ts";
import type { Network } from "../../network/network.ts";
import type { PromiseTableDriver } from "../../promises/promise-table-driver.ts";
import { awaitTryReports, returnTries, type JobTriesPorts } from "./job-tries.ts";
import { waitForDrain } from "./wait-for-drain.ts";
import { haltNode, type HaltPorts } from "./halt-node.ts";
import { handOver, neededProblem, type HandoverPorts } from "../../cohorts/handover.ts";
import { handOverCopies, type CopyHandoverPorts } from "./hand-over-copies.ts";
import type { ImageHolders } from "../../images/loaded/image-holders.ts";
import type { Discovery } from "../../fleet/discovery/discovery.ts";
import { checkBudget } from "../../cohorts/reserve-stop.ts";

export interface LeavingPorts
  extends JobTriesPorts, Omit<HandoverPorts, "fleet">, Omit<CopyHandoverPorts, "peers"> {
  readonly membership: Membership;
  readonly discovery: Discovery;
  readonly condition: OwnCondition;
  readonly promiseTable: PromiseTableDriver;
  readonly endpointsDriver: EndpointsDriver;
  readonly imageHolders: Pick<ImageHolders, "handOver">;
  readonly network: Pick<Network, "leave"> | undefined;
}

interface Departure {
  readonly name: string;
  readonly isForced: boolean;
  readonly forget: boolean;
}

export type ShutdownOptions = Parameters<FleetApi["down"]>[0];

/**
 * Rejects with ProblemError if the node is asked to leave but is needed for a quorum. In that case the node
 * stays in the fleet.
 */
export async function prepareShutdown(
  ports: LeavingPorts & HaltPorts,
  name: string,
  { force, halt, forget = false }: ShutdownOptions,
): Promise<void> {
  if (halt === true) await haltNode(ports, ports.peers.self);
  else await leaveFleet(ports, { name, isForced: force, forget });
}

async function leaveFleet(ports: LeavingPorts, who: Departure): Promise<void> {
  ports.logger.info("leaving the fleet");
  await handWorkOver(ports, who);
  // The last report of a released try has no exit code.
  await awaitTryReports(ports);
  // Other nodes accept traffic from this node's published ports only while this node is in the fleet, so stop
  // the replicas and the ports before leaving.
  await ports.promiseTable.stopAll(causeText("stopped-for-leave"));
  await awaitTryReports(ports);
  await ports.network?.leave();
  await ports.membership.leave();
}

/**
 * Moves replicas and Raft voter roles to other nodes, if there are any. Rejects with ProblemError if this
 * node is needed for a quorum or has the only current copy of a volume, in which case it stays in the fleet.
 */
async function handWorkOver(ports: LeavingPorts, { name, isForced, forget }: Departure): Promise<void> {
  const { membership, condition, peers } = ports;
  const others = ports.discovery.sample().filter(({ id, status }) => status === "alive" && id !== peers.self);
  const isOther = others.length > 0;
  if (!isForced && others.length > 1 && others.every(({ meta }) => meta.relays !== undefined))
    throw new ProblemError({
      code: "conflict",
      message: `${name} is the only relay of ${others.length} outbound-only machines, which cannot reach each other without it`,
      next: "first add a machine that accepts connections, or remove those machines; --force leaves anyway",
    });
  if (forget && !isOther && !isForced)
    throw new ProblemError({
      code: "conflict",
      message: "the node has not left: no other machine is up, and forget would delete the fleet's state",
      next: "start another machine, or set force",
    });
  // Check before the announcement too, which moves other replicas and voters in vain if the node stays.
  const needed = isOther && !isForced ? await handOverCopies(ports, name, "copied") : undefined;
  if (needed !== undefined) throw new ProblemError(needed);
  condition.leaving(true);
  if (!isOther) return;
  if (!isForced) await waitForDrain(ports);
  const problem = isForced
    ? undefined
    : ((await handOverCopies(ports, name, "moved")) ?? (await budgetProblem(ports, name)));
  if (problem !== undefined) {
    condition.leaving(false);
    throw new ProblemError(problem);
  }
  const [stuck, ...more] = await handOver({ ...ports, fleet: membership });
  if (stuck !== undefined && !isForced) {
    condition.leaving(false);
    throw new ProblemError(neededProblem(name, stuck, more.length));
  }
  returnTries(ports, peers.self, causeText("stopped-for-leave"));
  if (!isForced) await ports.imageHolders.handOver();
  await withdrawAllReplicas(ports, peers.self, causeText("withdrawn-for-leave"));
}

/** Returns a problem if a disruption budget needs replicas that are still on this node. */
async function budgetProblem(
  { promiseTable, deployments, peers }: LeavingPorts,
  name: string,
): Promise<Problem | undefined> {
  for (const { terms } of promiseTable.entries().filter(({ cohort }) => cohort.hasBudget)) {
    const checked = await checkBudget(deployments, terms, ({ node }) => node === peers.self);
    if (!checked.ok && checked.error.code === "conflict")
      return {
        code: "conflict",
        message: `${name} has not left: ${checked.error.message}`,
        next: "drain the node first, or use --force to leave anyway",
      };
  }
  return undefined;
}
