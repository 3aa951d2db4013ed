/**
 * The main loop of the NATS add-on.
 *
 * The stream is the only persistent state. Each message records the add-on's position, so after a restart or
 * reconnect the add-on reads the last messages and resumes. While the server is down, the deployments'
 * histories act as the queue.
 */
import { ProblemReporter } from "../../client/problem-reporter.ts";
import { sleep } from "../../client/sleep.ts";
import { NodeNews } from "../../client/streams/node-news.ts";
import { watchFleet } from "../../client/watch-fleet.ts";
import { errorMessage } from "../../model/error-message.ts";
import type { NodeLine } from "../../model/watch.ts";
import { namespacesIn, type Running } from "../shipped.ts";
import { ofDeployment, ofMachine, type Message, type Standing } from "./messages.ts";
import { openStream, Unfit, type Stream } from "./stream.ts";

/** Maximum number of node events to queue in memory. Nodes have no history to replay from. */
const waitingMax = 10_000;
/** Number of consecutive failures after which a problem is reported. The attempts take at least 3 s. */
const failuresReported = 4;

export async function publishEvents(running: Running): Promise<void> {
  const { values, say } = running;
  const over = new AbortController();
  const signal = AbortSignal.any([running.signal, over.signal]);
  const waiting: Message[] = [];
  const reporter = new ProblemReporter(running.client, { signal, log: say });
  let machines: Promise<void> | undefined;
  let failures = 0;
  try {
    while (!signal.aborted) {
      const broken = new AbortController();
      const session = { ...running, signal: AbortSignal.any([signal, broken.signal]) };
      let stream: Stream | undefined;
      try {
        stream = await openStream(values);
        say(`publishing to the stream ${values["stream"]} at ${values["server"]}`);
        machines ??= watchMachines({ ...running, signal }, stream.standing, waiting).catch((error) =>
          over.abort(error),
        );
        const closed = stream.closed.then(() => Promise.reject(new Error("the connection was closed")));
        failures = 0;
        reporter.report([]);
        await Promise.race([tellDeployments(session, stream), tellWaiting(session, stream, waiting), closed]);
      } catch (error) {
        if (error instanceof Unfit) throw error;
        const why = errorMessage(error);
        if (failures++ === 0) say(`cannot publish to ${values["server"]}, so events are queued: ${why}`);
        const message = `events are not published to ${values["server"]}: ${why}`;
        if (failures >= failuresReported)
          reporter.report([
            { id: "server", message, next: "check the NATS server; events are queued until it is back" },
          ]);
      } finally {
        broken.abort();
        await stream?.close();
      }
      await sleep(Math.min(5_000, 250 * 2 ** failures), signal);
    }
    over.signal.throwIfAborted();
  } finally {
    over.abort();
  }
}

async function tellDeployments({ client, values, signal }: Running, stream: Stream): Promise<void> {
  const { bookmarks } = stream.standing;
  const namespaces = namespacesIn(values);
  const request = { kinds: ["event"], have: { event: Object.fromEntries(bookmarks) } } as const;
  for await (const line of watchFleet(client, request, { signal })) {
    if (!("event" in line) || namespaces?.includes(line.event.split("/")[0] ?? "") === false) continue;
    const bookmark = bookmarks.get(line.event);
    // Skip events that were already published, but that the stream's retention limits have dropped along with
    // their bookmark.
    if (bookmark === undefined && "is" in line && line.is.atMs < stream.keptSinceMs) continue;
    const message = ofDeployment(values["prefix"] ?? "", line, bookmark);
    if (message === undefined) continue;
    await stream.publish(message);
    stream.standing.note(message.body);
  }
}

async function tellWaiting({ signal }: Running, stream: Stream, waiting: Message[]): Promise<void> {
  while (!signal.aborted) {
    const [message] = waiting;
    if (message === undefined) await sleep(50);
    else await stream.publish(message);
    if (message !== undefined && waiting[0] === message) waiting.shift();
  }
}

/**
 * Queues node events. They are computed against the stream's last state of each node, so the death of the
 * previous replica's node is published too.
 */
async function watchMachines(
  { client, values, signal, say }: Running,
  standing: Standing,
  waiting: Message[],
): Promise<void> {
  const news = new NodeNews();
  const unheard = new Set<string>();
  for (const { is, atMs } of standing.machines.values()) {
    news.hear({ node: is.name, version: "", is }, { nowMs: atMs, isFirst: true });
    unheard.add(is.name);
  }
  const hear = (line: NodeLine): void => {
    unheard.delete(line.node);
    for (const event of news.hear(line, { nowMs: Date.now(), isFirst: false }))
      if (
        waiting.push(ofMachine(values["prefix"] ?? "", event, "is" in line ? line.is : undefined)) >
        waitingMax
      )
        say(`the event queue is full; dropped ${waiting.shift()?.subject}`);
  };
  for await (const line of watchFleet(client, { kinds: ["node"] }, { signal })) {
    if ("node" in line) hear(line);
    if ("synced" in line) for (const node of unheard) hear({ node, gone: true });
  }
}
