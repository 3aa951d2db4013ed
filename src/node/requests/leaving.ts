/** What a node does for its deployments before its agent ends: nothing, a halt, or leaving the fleet. */
import type { FleetApi } from "../../api/fleet.ts";
import { ProblemError } from "../../model/problem.ts";
import type { Membership } from "../fleet/membership.ts";
import type { OwnCondition } from "../fleet/own-condition.ts";
import type { Following } from "../following/following.ts";
import { takeOutAll } from "./take-out-all.ts";
import type { Network } from "../network/network.ts";
import type { Book } from "../promises/book.ts";
import { giveAway } from "./give-away.ts";
import { haltNode } from "./halt-node.ts";
import { handOver, neededProblem, type HandoverPorts } from "../cohorts/handover.ts";

export interface LeavingPorts extends Omit<HandoverPorts, "fleet"> {
  readonly membership: Membership;
  readonly condition: OwnCondition;
  readonly book: Book;
  readonly following: Following;
  readonly network: Pick<Network, "leave"> | undefined;
}

export type Descent = Parameters<FleetApi["down"]>[0];

/** Rejects with ProblemError, and the node stays, when it is to leave and is needed. */
export async function goDown(
  ports: LeavingPorts,
  name: string,
  { keep, force, halt }: Descent,
): Promise<void> {
  if (halt === true) await haltNode(ports, ports.peers.self);
  else if (!keep) await leaveFleet(ports, { name, isForced: force });
}

async function leaveFleet(
  ports: LeavingPorts,
  who: { readonly name: string; readonly isForced: boolean },
): Promise<void> {
  ports.logger.info("leaving the fleet");
  await handWorkOver(ports, who);
  // What is published here leads on to other nodes as long as they know this one. After that it would lead nowhere, so it ends first.
  await ports.book.stopAll("the node leaves the fleet");
  await ports.network?.leave();
  await ports.membership.leave();
}

/** Replicas and votes go to others, where there are any. Rejects with ProblemError, and the node stays, when it is needed. */
async function handWorkOver(
  ports: LeavingPorts,
  { name, isForced }: { readonly name: string; readonly isForced: boolean },
): Promise<void> {
  const { membership, condition, peers } = ports;
  condition.leaving(true);
  const isOther = membership.members().some(({ id, status }) => status === "alive" && id !== peers.self);
  if (!isOther) return;
  if (!isForced) await giveAway(ports);
  const stuck = await handOver({ ...ports, fleet: membership });
  if (stuck.length > 0 && !isForced) {
    condition.leaving(false);
    throw new ProblemError(neededProblem(name, stuck));
  }
  await takeOutAll(ports, peers.self, "its node leaves the fleet");
}
