/** Sends a node's own request to the leader of a cohort. */
import type { CohortAddress, LeaderReply } from "../../core/bootstrap/recovery/protocol.ts";
import { isRepeatAfterDeletion } from "../../core/cohort/lineages/inherited-requests.ts";
import type { UserChange } from "../../core/cohort/log/commands.ts";
import { requestChange } from "../cohorts/routing/change-request.ts";
import { callLeader } from "../cohorts/routing/leader-route.ts";
import type { BootstrapPorts } from "./bootstrap-node.ts";

export type ProposingPorts = BootstrapPorts;

export const queryTimeoutMs = 1_000;

export async function proposeTo(
  ports: ProposingPorts,
  cohort: CohortAddress,
  { requestId, change }: { readonly requestId: string; readonly change: UserChange },
): Promise<LeaderReply> {
  const { peers, clock } = ports;
  const request = { group: cohort.group, requestId, change };
  const response = await callLeader(ports, cohort, clock.now() + queryTimeoutMs, (node, timeoutMs) =>
    requestChange(peers, node, request, timeoutMs),
  );
  if (!response.ok) return response.error.isStale ? "forgotten" : "not-taken";
  // A deleted predecessor of the cohort may have applied the same request from another member.
  return response.value.ok || isRepeatAfterDeletion(response.value.error) ? "taken" : "not-taken";
}
