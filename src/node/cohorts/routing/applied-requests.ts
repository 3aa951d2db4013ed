/** Reads a cohort's table of requests, so that a node can recognize a repeated request without sending a change. */
import type { WriteReceipt } from "../../../core/cohort/state.ts";
import type { CohortRecord } from "../../../model/cohort/cohort-record.ts";
import type { NodeId } from "../../../model/ids.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { methods } from "../../../wire/rpc/methods.ts";
import type { Peers } from "../../peers/peers.ts";
import type { CohortMembers } from "../cohort-members.ts";
import { mayRespond } from "../views/deployment-views.ts";
import { locatedView, type LocatingPorts } from "../views/located-view.ts";
import { callLeaderForUser, type LeaderResponse, type Routed } from "./leader-route.ts";
import type { Clock } from "../../../ports/clock.ts";

export interface AppliedRequestsPorts extends LocatingPorts {
  readonly clock: Clock;
  readonly peers: Peers;
  readonly cohortMembers: Pick<CohortMembers, "get" | "joined">;
}

/** A committed request that the cohort did not refuse. */
export interface AppliedRequest {
  readonly requestId: string;
  readonly receipt: WriteReceipt;
}

const memberTimeoutMs = 400;

export function serveAppliedRequests({
  peers,
  cohortMembers,
}: Pick<AppliedRequestsPorts, "peers" | "cohortMembers">): void {
  peers.handle(methods.appliedRequests, async (_from, { group, prefix, isStale }) => {
    const member = await cohortMembers.joined(group);
    if (member === undefined) return { kind: "unknown-group" } as const;
    if (!isStale && !(await member.confirmRead()))
      return { kind: "not-steward", ...omitUndefined({ steward: member.leader }) } as const;
    const requests = [...(member.state?.requests ?? [])].flatMap(([requestId, outcome]) =>
      outcome.ok && requestId.startsWith(prefix) ? { requestId, receipt: outcome.value } : [],
    );
    return { kind: "applied", requests } as const;
  });
}

/** Returns the applied requests whose IDs start with `prefix`, including all that were acknowledged before the call. */
export async function appliedOnLeader(
  ports: AppliedRequestsPorts,
  record: CohortRecord,
  prefix: string,
): Promise<Routed<readonly AppliedRequest[]>> {
  const request = { group: record.group, prefix, isStale: false };
  const send = async (
    node: NodeId,
    timeoutMs: number,
  ): Promise<LeaderResponse<readonly AppliedRequest[]>> => {
    try {
      const response = await ports.peers.call(node, methods.appliedRequests, request, timeoutMs);
      return response.kind === "applied" ? { kind: "done", value: response.requests } : response;
    } catch (error) {
      return { kind: "failed", reason: String(error) };
    }
  };
  return callLeaderForUser(ports, record, send);
}

/** Returns the applied requests that this node or a responding voter knows. The newest ones may be missing. */
export async function appliedOnMembers(
  ports: AppliedRequestsPorts,
  { group, voters }: CohortRecord,
  prefix: string,
): Promise<readonly AppliedRequest[]> {
  const { peers } = ports;
  const view = await locatedView(ports, voters);
  const nodes = new Set([peers.self, ...voters.filter((node) => mayRespond(view, node))]);
  const responses = [...nodes].map((node) =>
    peers
      .call(node, methods.appliedRequests, { group, prefix, isStale: true }, memberTimeoutMs + peers.leewayMs)
      .catch(() => undefined),
  );
  return (await Promise.all(responses)).flatMap((one) => (one?.kind === "applied" ? one.requests : []));
}
