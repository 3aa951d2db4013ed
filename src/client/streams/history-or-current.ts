/** Reads logs through an agent that may be too old to know the `history` parameter. */
import type { LogQuery, ReplicaLogLine } from "../../api/containers.ts";
import { ProblemError } from "../../model/problems/problem.ts";

export type ReadLogs = (query: LogQuery) => AsyncIterable<ReplicaLogLine>;

export const olderAgentNote =
  "the agent runs an older Muster release, so the logs of removed replicas are missing";

export async function* historyOrCurrent(
  name: string,
  query: LogQuery,
  read: ReadLogs,
): AsyncGenerator<ReplicaLogLine> {
  const { history, ...current } = query;
  try {
    return yield* read(query);
  } catch (error) {
    if (history !== true || !(error instanceof ProblemError) || error.problem.code !== "invalid-request")
      throw error;
  }
  // The note waits for the first line, because the request may have been invalid for another reason.
  let isFirst = true;
  for await (const line of read(current)) {
    if (isFirst) yield { ...line, stream: "stderr", text: olderAgentNote, isNote: true };
    isFirst = false;
    yield { ...line, name };
  }
}
