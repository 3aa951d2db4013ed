/** Polling of a cohort's voters, to learn whether they know the Raft group and whether it has a leader. */
import type { VoterResponse } from "../../../core/bootstrap/recovery/protocol.ts";
import type { Descendant } from "../../../core/bootstrap/recovery/kept-quorum.ts";
import type { GroupId, NodeId } from "../../../model/ids.ts";
import type { Peers } from "../../peers/peers.ts";
import { requestView } from "./view-request.ts";

export const pollTimeoutMs = 300;

export interface PollPorts {
  readonly peers: Peers;
  readonly ancestors: { ask(node: NodeId, descendant: Descendant): Promise<unknown> };
}

interface Poll {
  readonly cohort: { readonly group: GroupId; readonly voters: readonly NodeId[] };
  /** Also ask whether the cohort has kept its quorum while this cohort was recovered from it. */
  readonly descendant?: Descendant | undefined;
}

/**
 * Returns one result per voter. An elected member does not lead until the directory nodes have confirmed its cohort.
 * Never rejects.
 */
export async function pollVoters(
  { peers, ancestors }: PollPorts,
  { cohort: { group, voters }, descendant }: Poll,
  timeoutMs = pollTimeoutMs,
): Promise<readonly VoterResponse[]> {
  const results = voters.map(async (node): Promise<VoterResponse> => {
    const kept = descendant && ancestors.ask(node, descendant);
    const response = await requestView(peers, node, { group, what: "cohort" }, timeoutMs).catch(
      () => undefined,
    );
    if (response?.kind !== "done" && (await kept) !== undefined) return "kept-quorum";
    if (response === undefined || response.kind === "failed") return "silent";
    if (response.kind !== "done") return response.kind;
    const roles = response.value.members.find((member) => member.node === peers.self)?.roles ?? [];
    return roles.some((role) => role === "voter" || role === "learner") ? "leads" : "leads-without-asker";
  });
  return Promise.all(results);
}
