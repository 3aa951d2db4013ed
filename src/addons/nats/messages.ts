/**
 * Converts fleet events to NATS messages, and derives the resume position from a stream's last messages. No
 * I/O.
 */
import { createHash } from "node:crypto";
import type { NodeEvent } from "../../client/streams/node-events.ts";
import type { NodeView } from "../../model/views.ts";
import type { EventLine } from "../../model/watch/stream.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";

export interface Message {
  readonly subject: string;
  /** The deduplication ID. The server drops a second message with the same ID. */
  readonly id: string;
  readonly body: Body;
}

/**
 * A message body. `bookmark` is the event's `version` in the watch stream, and `machine` is the node's state
 * after the event.
 */
type Body =
  | { readonly deployment: string; readonly kind: string; readonly bookmark?: string }
  | (NodeEvent & { readonly machine?: NodeView });

/**
 * Returns a subject. Names are percent-encoded, because `.`, `*`, `>` and spaces are special in a subject.
 */
function subjectOf(prefix: string, ...names: readonly string[]): string {
  const escape = (char: string): string =>
    Buffer.from(char).toString("hex").toUpperCase().replace(/../g, "%$&");
  return [prefix, ...names.map((name) => name.replace(/[^\w-]/gu, escape))].join(".");
}

function idOf(...parts: readonly unknown[]): string {
  return createHash("sha256").update(JSON.stringify(parts)).digest("hex").slice(0, 32);
}

/**
 * Returns the message for a deployment event. `bookmark` is the watch version of the deployment's previously
 * published event.
 */
export function deploymentMessage(
  prefix: string,
  line: EventLine,
  bookmark: string | undefined,
): Message | undefined {
  const deployment = line.event;
  const message = (id: string, body: Body): Message => ({
    subject: subjectOf(prefix, "deployment", ...deployment.split("/"), body.kind),
    id,
    body,
  });
  if ("is" in line) return message(idOf(deployment, line.version), { ...line.is, bookmark: line.version });
  if ("version" in line) return undefined;
  if ("gone" in line) return message(idOf(deployment, bookmark, "gone"), { deployment, kind: "gone" });
  return message(idOf(deployment, bookmark, "missed"), {
    deployment,
    kind: "missed",
    ...omitUndefined({ bookmark }),
  });
}

export function nodeMessage(prefix: string, event: NodeEvent, machine: NodeView | undefined): Message {
  const { node, nodeName, kind, atMs } = event;
  const body = { ...event, ...omitUndefined({ machine }) };
  return { subject: subjectOf(prefix, "machine", nodeName, kind), id: idOf(node, kind, atMs), body };
}

/**
 * The resume position of a NATS stream. Holds the bookmark (watch version) of each deployment's last
 * published event, and each node's last published state.
 */
export class StreamPosition {
  readonly bookmarks = new Map<string, string>();
  readonly machines = new Map<string, { readonly is: NodeView; readonly atMs: number }>();

  /** Records a message body. Must be called in stream order. Messages from other publishers are ignored. */
  record(body: unknown): void {
    if (typeof body !== "object" || body === null) return;
    const known = body as Body;
    if ("deployment" in known) {
      if (typeof known.bookmark === "string") this.bookmarks.set(known.deployment, known.bookmark);
      else this.bookmarks.delete(known.deployment);
    } else if (known.machine?.id === undefined) this.machines.delete(known.node);
    else this.machines.set(known.node, { is: known.machine, atMs: known.atMs });
  }
}
