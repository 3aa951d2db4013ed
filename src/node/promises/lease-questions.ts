/** Sends this node's lease renewal requests to the cohort's leader. */
import { methods } from "../../wire/calls.ts";
import { askSteward, type StewardRoutePorts } from "../cohorts/steward-route.ts";
import type { Peers } from "../peers/peers.ts";
import type { InstanceLeasePorts } from "./instance-leases.ts";

export interface LeaseQuestionPorts extends StewardRoutePorts {
  readonly peers: Peers;
  /** Returns true if this machine may be a clone of another machine that runs the leased instances. */
  readonly mayBeCopy: () => boolean;
}

/** Request timeout. The supervisor retries at the same interval. */
const askMs = 1_000;

export function leaseQuestions(ports: LeaseQuestionPorts): InstanceLeasePorts["askLeases"] {
  return async ({ group, voters }, promises) => {
    if (ports.mayBeCopy()) return [];
    const deadline = ports.clock.now() + askMs;
    const request = { group, promises: [...promises] };
    const answer = await askSteward(ports, { group, voters }, deadline, async (node, timeoutMs) => {
      try {
        const said = await ports.peers.call(node, methods.lease, request, timeoutMs);
        return said.kind === "granted" ? { kind: "done", value: said.promises } : said;
      } catch (error) {
        return { kind: "failed", reason: String(error) };
      }
    });
    return answer.ok ? answer.value : [];
  };
}
