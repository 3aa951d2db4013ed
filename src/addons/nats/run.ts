/**
 * The stream is the only memory: each message says where the program stood, so a successor, or this program after a break,
 * reads the last ones and goes on. While the server is away, the deployments' own histories are the queue.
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

/** Machines have no history, so their events wait here. */
const waitingMax = 10_000;
/** A server that fails so often in a row is a problem of the add-on. The tries take 3 s or more. */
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
        say(`tells the stream ${values["stream"]} at ${values["server"]}`);
        machines ??= watchMachines({ ...running, signal }, stream.standing, waiting).catch((error) =>
          over.abort(error),
        );
        const closed = stream.closed.then(() => Promise.reject(new Error("the connection has ended")));
        failures = 0;
        reporter.report([]);
        await Promise.race([tellDeployments(session, stream), tellWaiting(session, stream, waiting), closed]);
      } catch (error) {
        if (error instanceof Unfit) throw error;
        const why = errorMessage(error);
        if (failures++ === 0) say(`${values["server"]} takes no events, and they wait for it: ${why}`);
        const message = `events are not published to ${values["server"]}: ${why}`;
        if (failures >= failuresReported)
          reporter.report([{ id: "server", message, next: "check the NATS server; the events wait for it" }]);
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
    // The stream has had these, and its limits have dropped them with their bookmark.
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

/** News is what differs from the stream's last word, so the death of the predecessor's machine is told too. */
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
        say(`too many events wait, and one is dropped: ${waiting.shift()?.subject}`);
  };
  for await (const line of watchFleet(client, { kinds: ["node"] }, { signal })) {
    if ("node" in line) hear(line);
    if ("synced" in line) for (const node of unheard) hear({ node, gone: true });
  }
}
