/** A Pod's `log` subresource. */
import type { ContainerStatus, Pod } from "kubernetes-types/core/v1";
import type { LogQuery, ReplicaLogLine } from "../../../api/containers.ts";
import { sleep } from "../../../client/sleep.ts";
import { ResumedLogs } from "../../../client/streams/resumed-logs.ts";
import type { ObjectKey } from "../../../kubernetes/object.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { countIn, flagIn } from "../query.ts";
import type { PodLocation } from "../reader.ts";
import type { Session } from "../sessions.ts";
import { StatusError } from "../status-error.ts";

const firstLineMs = 1_000;
const previousRunMs = 1_000;
const pollMs = 2_000;

type LocatedPod = PodLocation & { readonly key: ObjectKey };

export async function serveLogs(
  session: Session,
  pod: LocatedPod,
  query: URLSearchParams,
  signal: AbortSignal,
): Promise<Response> {
  const previous = flagIn(query, "previous");
  const container = query.get("container") || undefined;
  const since = [sinceIn(query), previous ? undefined : await endOfFailedRuns(session, pod, container)];
  const options: LogQuery = {
    replica: pod.replica,
    follow: flagIn(query, "follow") && !previous,
    signal,
    ...omitUndefined({
      run: pod.run,
      previous: previous || undefined,
      container,
      tail: countIn(query, "tailLines"),
      sinceMs: Math.max(...since.map((ms) => ms ?? 0)) || undefined,
    }),
  };
  const chunks = formatLines(
    options.follow ? follow(session, pod, options) : session.client.logs(pod.deployment, options),
    query,
  );
  // An error can become a Status only before the response begins.
  const first = chunks.next();
  await (options.follow ? Promise.race([first, sleep(firstLineMs, signal)]) : first);
  const pending = [first];
  const body = new ReadableStream<Uint8Array>({
    async pull(controller) {
      const { done, value } = await (pending.pop() ?? chunks.next());
      if (done === true) controller.close();
      else controller.enqueue(value);
    },
  });
  return new Response(body, { headers: { "content-type": "text/plain" } });
}

function statusOf(pod: Pod | undefined, container: string | undefined): ContainerStatus | undefined {
  const { containerStatuses = [], initContainerStatuses = [] } = pod?.status ?? {};
  return [...containerStatuses, ...initContainerStatuses].find(({ name }) => name === (container ?? name));
}

/**
 * A container's log begins with its earlier runs. For a running container, returns the time after the last line of
 * the last run that failed. Returns undefined if in doubt, because repeated lines are better than missing ones.
 */
async function endOfFailedRuns(
  { client, reader }: Session,
  { key, deployment, replica }: LocatedPod,
  container: string | undefined,
): Promise<number | undefined> {
  const read = async () => statusOf((await reader.refresh(key)) as Pod | undefined, container);
  const status = await read();
  if (!status?.started || status.restartCount === 0) return undefined;
  const signal = AbortSignal.timeout(previousRunMs);
  const query = { replica, container: status.name, previous: true, follow: false, tail: 1, signal };
  const [last] = await Array.fromAsync(client.logs(deployment, query)).catch(() => []);
  // A line from after the start belongs to the replica's other instance. `startedAt` has whole seconds.
  if (last === undefined || last.atMs >= Date.parse(status.state?.running?.startedAt ?? "") + 1_000)
    return undefined;
  // If the current run has failed meanwhile, the line is its own.
  const after = await read();
  return after?.started && after.containerID === status.containerID ? last.atMs + 1 : undefined;
}

function sinceIn(query: URLSearchParams): number | undefined {
  const [seconds, time] = [countIn(query, "sinceSeconds"), query.get("sinceTime")];
  if (time === null) return seconds === undefined ? undefined : Math.max(0, Date.now() - seconds * 1_000);
  if (seconds !== undefined || Number.isNaN(Date.parse(time)))
    throw new StatusError("BadRequest", "sinceTime must be an RFC 3339 time, and excludes sinceSeconds");
  return Math.max(0, Date.parse(time));
}

async function* formatLines(
  lines: AsyncIterable<ReplicaLogLine>,
  query: URLSearchParams,
): AsyncGenerator<Uint8Array, void> {
  const hasTimestamps = flagIn(query, "timestamps");
  const wanted = query.get("stream")?.toLowerCase() ?? "all";
  let bytesLeft = countIn(query, "limitBytes") ?? Infinity;
  for await (const { atMs, stream, text } of lines) {
    if (wanted !== "all" && wanted !== stream) continue;
    const time = hasTimestamps ? new Date(atMs).toISOString().replace("Z", "000000Z ") : "";
    const bytes = Buffer.from(`${time}${text}\n`).subarray(0, bytesLeft);
    yield bytes;
    bytesLeft -= bytes.length;
    if (bytesLeft === 0) return;
  }
}

/** Follows the log until the container restarts, or the Pod has finished or is gone. The agent's stream lasts as long as the deployment. */
async function* follow(session: Session, pod: LocatedPod, options: LogQuery): AsyncGenerator<ReplicaLogLine> {
  const ended = new AbortController();
  const signal = AbortSignal.any([options.signal, ended.signal]);
  const end = waitForEnd(session, pod.key, options.container, signal).finally(() => ended.abort());
  const position = new ResumedLogs(options);
  for await (const line of session.client.logs(pod.deployment, { ...position.nextQuery(), signal }))
    if (position.isNew(line)) yield line;
  if (!ended.signal.aborted || (await end) !== "finished") return;
  const rest = { ...position.nextQuery(), follow: false };
  for await (const line of session.client.logs(pod.deployment, rest)) if (position.isNew(line)) yield line;
}

async function waitForEnd(
  { reader }: Session,
  key: ObjectKey,
  container: string | undefined,
  signal: AbortSignal,
): Promise<"finished" | "gone"> {
  let firstId: string | undefined;
  for (; !signal.aborted; await sleep(pollMs, signal)) {
    const pod = (await reader.refresh(key).catch(() => ({}))) as Pod | undefined;
    if (pod === undefined) break;
    if (pod.status?.phase === "Succeeded" || pod.status?.phase === "Failed") return "finished";
    // stern opens a stream for each container ID, and expects the earlier stream to end.
    const id = statusOf(pod, container)?.containerID;
    if (id !== undefined && id !== (firstId ??= id)) return "finished";
  }
  return "gone";
}
