/**
 * Returns the last log lines of the most recent failed run. Queries all nodes, because the replica may no
 * longer exist and its node may not be in the deployment's cohort. With a partial view, the history names
 * the nodes.
 */
import type { LogQuery, ReplicaLogLine } from "../../api/containers.ts";
import { advise } from "../../model/problems/advice-text.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import type { Problem } from "../../model/problems/problem.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import type { DeploymentView } from "../../model/views.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { methods } from "../../wire/rpc/methods.ts";
import { gather, type ListingPorts } from "../fleet/listings.ts";
import { hashOf } from "./log-history/versions.ts";

export async function previousLogs(
  ports: ListingPorts,
  view: DeploymentView,
  { version, replica, container, tail, sinceMs = 0 }: LogQuery,
): Promise<Outcome<AsyncIterable<ReplicaLogLine>, Problem>> {
  const name = deploymentName(view);
  const hash = hashOf(view, version);
  if (!hash.ok) return hash;
  const request = {
    deployment: view.id,
    epoch: view.epoch,
    ...omitUndefined({ templateHash: hash.value, replica, container }),
  };
  const key = { namespace: view.namespace, name: view.name };
  const { rows, unreachable } = await gather(ports, key, {
    method: methods.lastWords,
    request: () => request,
    row: (_member, { words }) => words ?? [],
  });
  const [newest] = rows.flat().toSorted((a, b) => b.atMs - a.atMs);
  if (newest === undefined) {
    const whose = `${version === undefined ? "" : `version ${version} of `}${name}${replica === undefined ? "" : `/${replica}`}`;
    const silent = unreachable.length === 0 ? "" : `; no response from ${unreachable.join(", ")}`;
    return refused({
      code: "not-found",
      message: `no saved logs from a failed run of ${whose}${container === undefined ? "" : ` in container ${container}`}${silent}`,
      ...advise`${{ kind: "read-logs", deployment: name }} shows the current logs`,
    });
  }
  const lines = newest.lines.filter(({ atMs }) => atMs >= sinceMs);
  const last = lines.slice(Math.max(0, lines.length - (tail ?? Infinity)));
  return ok(streamOf(last.map((line) => ({ ...line, replica: newest.replica }))));
}

async function* streamOf(lines: readonly ReplicaLogLine[]): AsyncGenerator<ReplicaLogLine> {
  yield* lines;
}
