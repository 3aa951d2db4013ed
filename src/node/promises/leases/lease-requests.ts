/** Sends this node's lease renewal requests to the cohort's leader. */
import { methods } from "../../../wire/rpc/methods.ts";
import { hedgedCall } from "../../cohorts/routing/hedged-call.ts";
import { aliveFirst, callLeader, type LeaderRoutePorts } from "../../cohorts/routing/leader-route.ts";
import type { Discovery } from "../../fleet/discovery/discovery.ts";
import type { Peers } from "../../peers/peers.ts";
import type { InstanceLeasePorts } from "./instance-leases.ts";
import type { GroupId, NodeId } from "../../../model/ids.ts";
import { leaseMs, type LeaseGrant } from "../../../model/cohort/lease.ts";

export interface LeaseRequestPorts extends LeaderRoutePorts {
  readonly peers: Peers;
  readonly discovery: Pick<Discovery, "known">;
  /**
   * Returns true if this machine may be a clone of another machine. A clone must not renew leases, because
   * the original machine may run the same instances.
   */
  readonly mayBeClone: () => boolean;
}

/** The time in which a request makes new attempts. The supervisor retries at the same interval. */
const requestTimeoutMs = 1_000;

export function leaseRequests(ports: LeaseRequestPorts): InstanceLeasePorts["requestLeases"] {
  // The node that last granted each cohort's leases. A holder outside the cohort would otherwise be redirected
  // on most renewals.
  const leaders = new Map<GroupId, { readonly node: NodeId; readonly at: number }>();
  return async ({ group, voters }, promises, changes = []) => {
    if (ports.mayBeClone()) return { promises: [] };
    const deadline = ports.clock.now() + requestTimeoutMs;
    const request = { group, promises, ...(changes.length > 0 && { changes }) };
    for (const [id, { at }] of leaders) if (ports.clock.now() - at > leaseMs) leaders.delete(id);
    const last = leaders.get(group)?.node;
    const route = {
      group,
      voters: aliveFirst(ports.discovery, last === undefined ? voters : [last, ...voters]),
    };
    const { send, lateResult } = hedgedCall<LeaseGrant>(ports, async (node, timeoutMs) => {
      const response = await ports.peers.call(node, methods.lease, request, timeoutMs);
      if (response.kind !== "granted") return response;
      leaders.set(group, { node, at: ports.clock.now() });
      return { kind: "done", value: response };
    });
    const routed = await callLeader(ports, route, deadline, async (node, timeoutMs) => {
      const response = await send(node, timeoutMs);
      if (response.kind === "failed" && node === last) leaders.delete(group);
      return response;
    });
    return routed.ok ? routed.value : ((await lateResult()) ?? { promises: [] });
  };
}
