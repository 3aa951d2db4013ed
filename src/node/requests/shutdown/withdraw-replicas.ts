/**
 * Withdrawal of all of this node's replicas from routing before they stop, so that they get no new
 * connections.
 */
import type { Cause } from "../../../model/causes/cause.ts";
import type { DeploymentId, NodeId } from "../../../model/ids.ts";
import { type Clock, pause } from "../../../ports/clock.ts";
import type { PromiseTableDriver } from "../../promises/promise-table-driver.ts";
import type { EndpointsDriver } from "../../endpoints/endpoints-driver.ts";

export interface WithdrawPorts {
  readonly clock: Clock;
  readonly promiseTable: Pick<PromiseTableDriver, "entries" | "withdraw">;
  readonly endpointsDriver: Pick<EndpointsDriver, "current" | "follow">;
}

/** The same timeout that a leader uses when it waits for nodes to update their routes. */
const withdrawTimeoutMs = 2_000;
const pollIntervalMs = 20;
/**
 * Extra wait after this node has seen the new endpoints. The wait is short, because other nodes get the
 * endpoints at the same time as this node.
 */
const propagationMs = 100;

export async function withdrawAllReplicas(
  { clock, promiseTable, endpointsDriver }: WithdrawPorts,
  self: NodeId,
  reason: Cause,
): Promise<void> {
  const deployments = new Set(promiseTable.entries().map(({ terms }) => terms.deployment));
  if (deployments.size === 0) return;
  for (const deployment of deployments) endpointsDriver.follow(deployment);
  promiseTable.withdraw(reason);
  const isOut = (deployment: DeploymentId): boolean => {
    const followed = endpointsDriver.current(deployment);
    const replicas = followed?.endpoints?.replicas ?? [];
    return followed?.isFresh === true && !replicas.some(({ node }) => node === self);
  };
  const end = clock.now() + withdrawTimeoutMs;
  while (![...deployments].every(isOut) && clock.now() < end) await pause(clock, pollIntervalMs);
  // Programs such as the ingress acknowledge route changes only to the deployment's leader. This node cannot
  // see those acks, so it waits a fixed time.
  const isRouted = [...deployments].some(
    (one) => endpointsDriver.current(one)?.endpoints?.programs !== undefined,
  );
  await pause(clock, isRouted ? withdrawTimeoutMs : propagationMs);
}
