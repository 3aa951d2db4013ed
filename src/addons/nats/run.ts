/**
 * The main loop of the NATS add-on.
 *
 * The JetStream stream is the add-on's only persistent state. Each message includes a resume position, so
 * after a restart or reconnect the add-on reads the last message of each subject and resumes from there.
 * Deployment events need no queue while the NATS server is down, because they are replayed from each
 * deployment's event history.
 */
import { ProblemReporter } from "../../client/problem-reporter.ts";
import { sleep } from "../../client/sleep.ts";
import { NodeEventTracker } from "../../client/streams/node-events.ts";
import { narrowedTo, watchFleet } from "../../client/streams/watch-fleet.ts";
import { errorMessage } from "../../model/error-message.ts";
import type { NodeLine } from "../../model/watch/stream.ts";
import { namespacesIn, type RunContext } from "../addon.ts";
import { deploymentMessage, nodeMessage, type Message, type StreamPosition } from "./messages.ts";
import { openStream, PermanentError, type Stream } from "./stream.ts";
import { backoffMs } from "../../model/backoff.ts";

/**
 * Maximum number of node events to queue in memory. Node events need a queue because nodes, unlike
 * deployments, have no event history to replay.
 */
const queueLengthMax = 10_000;
/**
 * Number of consecutive failures after which a problem is reported. With the backoff, that many attempts take
 * at least 3 s.
 */
const failuresReported = 4;

export async function publishEvents(running: RunContext): Promise<void> {
  const { values, log } = running;
  const finished = new AbortController();
  const signal = AbortSignal.any([running.signal, finished.signal]);
  const queue: Message[] = [];
  const reporter = new ProblemReporter(running.client, { signal, log });
  let machines: Promise<void> | undefined;
  let failures = 0;
  try {
    while (!signal.aborted) {
      const broken = new AbortController();
      const session = { ...running, signal: AbortSignal.any([signal, broken.signal]) };
      let stream: Stream | undefined;
      try {
        stream = await openStream(values);
        log(`publishing to the stream ${values["stream"]} at ${values["server"]}`);
        machines ??= watchMachines({ ...running, signal }, stream.position, queue).catch((error) =>
          finished.abort(error),
        );
        const closed = stream.closed.then(() =>
          Promise.reject(new Error("the connection to the NATS server was closed")),
        );
        failures = 0;
        reporter.report([]);
        await Promise.race([
          publishDeploymentEvents(session, stream),
          publishQueued(session, stream, queue),
          closed,
        ]);
      } catch (error) {
        if (error instanceof PermanentError) throw error;
        const why = errorMessage(error);
        if (failures++ === 0)
          log(`cannot publish to ${values["server"]}; events are queued until it is available: ${why}`);
        const message = `events are not published to ${values["server"]}: ${why}`;
        if (failures >= failuresReported)
          reporter.report([
            { id: "server", message, next: "check the NATS server; events are queued until it is back" },
          ]);
      } finally {
        broken.abort();
        await stream?.close();
      }
      await sleep(backoffMs(250, 5_000, failures), signal);
    }
    finished.signal.throwIfAborted();
  } finally {
    finished.abort();
  }
}

export async function publishDeploymentEvents(
  { client, values, signal }: Pick<RunContext, "client" | "values" | "signal">,
  stream: Pick<Stream, "position" | "keptSinceMs" | "publish">,
): Promise<void> {
  const { bookmarks } = stream.position;
  const namespaces = namespacesIn(values);
  const request = { kinds: ["event"], have: { event: Object.fromEntries(bookmarks) } } as const;
  // After the initial state, only these deployments can still send old events.
  let unsure: readonly string[] | undefined;
  for await (const line of watchFleet(client, narrowedTo(namespaces, request), { signal })) {
    if ("synced" in line) unsure ??= line.unsure;
    if (!("event" in line) || namespaces?.includes(line.event.split("/")[0] ?? "") === false) continue;
    const bookmark = bookmarks.get(line.event);
    // A deployment has no bookmark if the NATS stream's retention limits have dropped all of the deployment's
    // messages. Skip events older than the retained messages, because those events were already published.
    const mayBePublished = bookmark === undefined && (unsure?.includes(line.event) ?? true);
    if (mayBePublished && "is" in line && line.is.atMs < stream.keptSinceMs) continue;
    const message = deploymentMessage(values["prefix"] ?? "", line, bookmark);
    if (message === undefined) continue;
    await stream.publish(message);
    stream.position.record(message.body);
  }
}

async function publishQueued({ signal }: RunContext, stream: Stream, queue: Message[]): Promise<void> {
  while (!signal.aborted) {
    const [message] = queue;
    if (message === undefined) await sleep(50);
    else await stream.publish(message);
    if (message !== undefined && queue[0] === message) queue.shift();
  }
}

/**
 * Queues node events, by comparing each node's current state with its last state in the NATS stream. So
 * changes that happened while the add-on was down are published too, such as the death of the node that the
 * add-on ran on.
 */
async function watchMachines(
  { client, values, signal, log }: RunContext,
  position: StreamPosition,
  queue: Message[],
): Promise<void> {
  const tracker = new NodeEventTracker();
  const unseen = new Set<string>();
  for (const { is, atMs } of position.machines.values()) {
    tracker.observe({ node: is.name, version: "", is }, { nowMs: atMs, isFirst: true });
    unseen.add(is.name);
  }
  const handleLine = (line: NodeLine): void => {
    unseen.delete(line.node);
    if (line.fleetSize !== undefined) unseen.clear();
    for (const event of tracker.observe(line, { nowMs: Date.now(), isFirst: false }))
      if (
        queue.push(nodeMessage(values["prefix"] ?? "", event, "is" in line ? line.is : undefined)) >
        queueLengthMax
      )
        log(`the event queue is full; dropped ${queue.shift()?.subject}`);
  };
  for await (const line of watchFleet(client, { kinds: ["node"] }, { signal })) {
    if ("node" in line) handleLine(line);
    if ("synced" in line) for (const node of unseen) handleLine({ node, gone: true });
  }
}
