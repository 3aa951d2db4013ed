/** Sends this node's lease renewal requests to the cohort's leader. */
import { methods } from "../../../wire/rpc/methods.ts";
import { callLeader, type LeaderRoutePorts } from "../../cohorts/routing/leader-route.ts";
import type { Peers } from "../../peers/peers.ts";
import type { InstanceLeasePorts } from "./instance-leases.ts";

export interface LeaseRequestPorts extends LeaderRoutePorts {
  readonly peers: Peers;
  /**
   * Returns true if this machine may be a clone of another machine. A clone must not renew leases, because
   * the original machine may run the same instances.
   */
  readonly mayBeClone: () => boolean;
}

/** Request timeout. The supervisor retries at the same interval. */
const requestTimeoutMs = 1_000;

export function leaseRequests(ports: LeaseRequestPorts): InstanceLeasePorts["requestLeases"] {
  return async ({ group, voters }, promises) => {
    if (ports.mayBeClone()) return [];
    const deadline = ports.clock.now() + requestTimeoutMs;
    const request = { group, promises: [...promises] };
    const response = await callLeader(ports, { group, voters }, deadline, async (node, timeoutMs) => {
      try {
        const response = await ports.peers.call(node, methods.lease, request, timeoutMs);
        return response.kind === "granted" ? { kind: "done", value: response.promises } : response;
      } catch (error) {
        return { kind: "failed", reason: String(error) };
      }
    });
    return response.ok ? response.value : [];
  };
}
