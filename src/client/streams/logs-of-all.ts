/**
 * Merges the logs of several deployments into one stream. Lines appear as they arrive, and in order within
 * each replica.
 */
import type { LogQuery, ReplicaLogLine } from "../../api/containers.ts";
import type { DeploymentKey } from "../../api/deployments.ts";
import { followDeployments, lineageOf } from "./follow-deployments.ts";
import type { MusterClient } from "../muster-client.ts";
import { isKnown, type ListedDeployment } from "../../model/deployment/listed-deployment.ts";

export type SharedLogQuery = Omit<LogQuery, "replica" | "container" | "follow">;
type LineHandler = (key: DeploymentKey, line: ReplicaLogLine) => Promise<void>;

/**
 * Passes the existing log lines to `report`. Waits for all deployments, and returns the errors of those whose
 * logs could not be read.
 */
export async function readLogsOf(
  client: MusterClient,
  views: readonly ListedDeployment[],
  { query, report }: { readonly query: SharedLogQuery; readonly report: LineHandler },
): Promise<readonly unknown[]> {
  const all = views.map(async (view) => {
    // A deployment without replicas or runs has no logs.
    if (
      isKnown(view) &&
      (view.job === undefined
        ? view.replicas.length === 0
        : (view.job.working ?? view.job.last) === undefined)
    )
      return;
    for await (const line of client.logs(view, { ...query, follow: false })) await report(view, line);
  });
  const ends = await Promise.allSettled(all);
  return ends.flatMap((end) => (end.status === "rejected" ? [end.reason] : []));
}

/** Follows the logs of a namespace until the signal aborts, including deployments that are created later. */
export async function followLogsOfAll(
  client: MusterClient,
  namespace: string,
  { query, report }: { readonly query: SharedLogQuery; readonly report: LineHandler },
): Promise<void> {
  /** Timestamp of the last delivered line of each deployment. */
  const lastReported = new Map<string, number>();
  const { tail: _tail, ...all } = query;
  await followDeployments<ReplicaLogLine>(client, {
    namespace,
    signal: query.signal,
    open(view, isNew, signal) {
      const last = lastReported.get(lineageOf(view));
      // Ignore `tail` for a deployment that was created later, because all of its lines are new.
      const begin = last === undefined ? (isNew ? all : query) : { ...all, sinceMs: last + 1 };
      return client.logs(view, { ...begin, follow: true, signal });
    },
    report(view, line) {
      lastReported.set(lineageOf(view), line.atMs);
      return report(view, line);
    },
  });
}
