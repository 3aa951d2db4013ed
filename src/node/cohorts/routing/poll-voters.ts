/** Polling of a cohort's voters, to learn whether they know the Raft group and whether it has a leader. */
import type { VoterResponse } from "../../../core/bootstrap/recovery/protocol.ts";
import { anyHasLeader } from "../../../core/bootstrap/recovery/voter-responses.ts";
import type { GroupId, NodeId } from "../../../model/ids.ts";
import type { Peers } from "../../peers/peers.ts";
import { requestView } from "./view-request.ts";

const pollTimeoutMs = 300;

/**
 * Returns true if the group has a leader, in which case no other lineage may take over its promises. An
 * elected member does not count until the directory nodes have confirmed its cohort.
 */
export async function hasLeader(peers: Peers, group: GroupId, voters: readonly NodeId[]): Promise<boolean> {
  return anyHasLeader(await pollVoters(peers, { group, voters }));
}

/** Returns one result per voter. Never rejects. */
export async function pollVoters(
  peers: Peers,
  { group, voters }: { readonly group: GroupId; readonly voters: readonly NodeId[] },
  timeoutMs = pollTimeoutMs,
): Promise<readonly VoterResponse[]> {
  const results = voters.map(async (node): Promise<VoterResponse> => {
    const response = await requestView(peers, node, { group, what: "cohort" }, timeoutMs).catch(
      () => undefined,
    );
    if (response === undefined || response.kind === "failed") return "silent";
    if (response.kind !== "done") return response.kind;
    const roles = response.value.members.find((member) => member.node === peers.self)?.roles ?? [];
    return roles.some((role) => role === "voter" || role === "learner") ? "leads" : "leads-without-asker";
  });
  return Promise.all(results);
}
