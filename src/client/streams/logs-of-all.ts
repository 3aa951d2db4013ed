/** What several deployments write, in one stream: lines as they come, those of one replica in order. */
import type { LogQuery, ReplicaLogLine } from "../../api/containers.ts";
import type { DeploymentKey } from "../../api/deployments.ts";
import { followAsTheyCome, lineageOf } from "./as-they-come.ts";
import type { MusterClient } from "../muster-client.ts";
import { isKnown, type ListedDeployment } from "../../model/listed-deployment.ts";

export type SharedLogQuery = Omit<LogQuery, "replica" | "container" | "follow">;
type Tell = (key: DeploymentKey, line: ReplicaLogLine) => Promise<void>;

/** What there is. Returns what went wrong with some, once the others have had their say. */
export async function tellLogsOf(
  client: MusterClient,
  views: readonly ListedDeployment[],
  { query, tell }: { readonly query: SharedLogQuery; readonly tell: Tell },
): Promise<readonly unknown[]> {
  const all = views.map(async (view) => {
    // Who has no replica has nothing to say.
    if (
      isKnown(view) &&
      (view.job === undefined
        ? view.replicas.length === 0
        : (view.job.working ?? view.job.last) === undefined)
    )
      return;
    for await (const line of client.logs(view, { ...query, follow: false })) await tell(view, line);
  });
  const ends = await Promise.allSettled(all);
  return ends.flatMap((end) => (end.status === "rejected" ? [end.reason] : []));
}

/** What there is and what comes, also of deployments that begin later, until the signal aborts. */
export async function followLogsOfAll(
  client: MusterClient,
  namespace: string,
  { query, tell }: { readonly query: SharedLogQuery; readonly tell: Tell },
): Promise<void> {
  /** When the last line was written that each has told. */
  const told = new Map<string, number>();
  const { tail: _tail, ...all } = query;
  await followAsTheyCome<ReplicaLogLine>(client, {
    namespace,
    signal: query.signal,
    open(view, isNew, signal) {
      const last = told.get(lineageOf(view));
      // Of a deployment that comes later every line is news.
      const begin = last === undefined ? (isNew ? all : query) : { ...all, sinceMs: last + 1 };
      return client.logs(view, { ...begin, follow: true, signal });
    },
    tell(view, line) {
      told.set(lineageOf(view), line.atMs);
      return tell(view, line);
    },
  });
}
