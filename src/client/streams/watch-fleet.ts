/**
 * The `/v1/watch` client for programs. The client tracks the version tag of each received object and sends
 * the tags as `have` when it reconnects, so the caller sees one continuous stream across agents. Only a
 * `gone` message deletes an object. A deployment whose state may be stale (`unsure`) is kept.
 */
import { ProblemError } from "../../model/problems/problem.ts";
import {
  watchSilenceMs,
  type KnownVersions,
  type WatchLine,
  type WatchRequest,
} from "../../model/watch/stream.ts";
import type { MusterClient } from "../muster-client.ts";
import { resumed } from "./resumed.ts";
import type { Resuming } from "../connection/failover.ts";

export interface WatchOptions extends Resuming {
  /** Idle timeout, for connections that need more than the default of four seconds. */
  readonly silenceMs?: number;
}

/**
 * Yields watch messages until the signal aborts. `synced` is repeated after each reconnect. Throws permanent
 * errors.
 */
export async function* watchFleet(
  client: Pick<MusterClient, "watch" | "connection" | "passOver">,
  { have: given, tail, ...wanted }: WatchRequest,
  { silenceMs = watchSilenceMs, ...resuming }: WatchOptions,
): AsyncGenerator<WatchLine> {
  const had = new ReceivedVersions(given);
  let isSynced = false;
  async function* open(signal: AbortSignal): AsyncGenerator<WatchLine> {
    // Omit `tail` when reconnecting after the initial sync. A deployment that the client has not seen was
    // created later, so all of its events are new.
    const request = {
      ...wanted,
      have: had.shown(isSynced),
      ...(tail === undefined || isSynced ? {} : { tail }),
    };
    yield* client.watch(request, signal);
    if (!signal.aborted)
      throw unreachable("the agent closed the stream", "muster status says whether it is back");
  }
  for await (const line of resumed(client, { open, silenceMs }, resuming)) {
    isSynced ||= "synced" in line;
    had.note(line);
    yield line;
  }
}

/** Limits a request to these namespaces if possible. A watch covers either one namespace or all. */
export function narrowedTo(namespaces: readonly string[] | undefined, request: WatchRequest): WatchRequest {
  const [namespace, other] = namespaces ?? [];
  return namespace !== undefined && other === undefined ? { ...request, namespace } : request;
}

function unreachable(message: string, next: string): ProblemError {
  return new ProblemError({ code: "unreachable", message, next });
}

/** The last received version tag of each watched object. */
class ReceivedVersions {
  readonly #versions: Readonly<Record<keyof KnownVersions, Map<string, string>>>;

  constructor({
    deployment = {},
    node = {},
    namespace = {},
    event = {},
    route = {},
    value = {},
    document = {},
  }: KnownVersions = {}) {
    this.#versions = {
      deployment: new Map(Object.entries(deployment)),
      node: new Map(Object.entries(node)),
      namespace: new Map(Object.entries(namespace)),
      route: new Map(Object.entries(route)),
      event: new Map(Object.entries(event)),
      value: new Map(Object.entries(value)),
      document: new Map(Object.entries(document)),
    };
  }

  note(line: WatchLine): void {
    const [kind, name] = subjectOf(line) ?? [];
    if (kind === undefined || name === undefined) return;
    if ("version" in line) this.#versions[kind].set(name, line.version);
    if ("gone" in line) this.#versions[kind].delete(name);
  }

  /**
   * Returns the received version tags, for the request's `have` field. With `isComplete`, kinds without any
   * object are included too (except routes, values and documents), so that the agent treats the client as reconnecting
   * and sends what the client missed.
   */
  shown(isComplete: boolean): KnownVersions {
    const kinds = Object.entries(this.#versions).filter(
      ([kind, versions]) =>
        (isComplete && !["route", "value", "document"].includes(kind)) || versions.size > 0,
    );
    return Object.fromEntries(kinds.map(([kind, versions]) => [kind, Object.fromEntries(versions)]));
  }
}

function subjectOf(line: WatchLine): readonly [kind: keyof KnownVersions, name: string] | undefined {
  if ("deployment" in line) return ["deployment", line.deployment];
  if ("route" in line) return ["route", line.route];
  if ("value" in line) return ["value", line.value];
  if ("document" in line) return ["document", line.document];
  if ("node" in line) return ["node", line.node];
  if ("namespace" in line) return ["namespace", line.namespace];
  return "event" in line ? ["event", line.event] : undefined;
}
