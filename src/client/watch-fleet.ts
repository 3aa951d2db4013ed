/**
 * The reader of `/v1/watch` for programs. It keeps `have` and shows it to the next agent when the stream breaks or falls silent,
 * so its lines are one stream, whoever answers. A name is gone only by a line that says so: a deployment that is `unsure` stays.
 */
import { ProblemError } from "../model/problem.ts";
import { watchSilenceMs, type Have, type WatchLine, type WatchRequest } from "../model/watch.ts";
import type { MusterClient } from "./muster-client.ts";
import { resumed, type Resuming } from "./streams/resumed.ts";

export interface WatchOptions extends Resuming {
  /** For a line that is slower than the usual four seconds allow. */
  readonly silenceMs?: number;
}

/**
 * Goes on until the signal aborts. `synced` comes again after each break.
 * Throws what no other attempt would mend.
 */
export async function* watchFleet(
  client: Pick<MusterClient, "watch" | "way" | "passOver">,
  { have: given, tail, ...wanted }: WatchRequest,
  { silenceMs = watchSilenceMs, ...resuming }: WatchOptions,
): AsyncGenerator<WatchLine> {
  const had = new Had(given);
  let isSynced = false;
  async function* open(signal: AbortSignal): AsyncGenerator<WatchLine> {
    // A history that is unknown after `synced` began later, and all of it is news.
    const request = {
      ...wanted,
      have: had.shown(isSynced),
      ...(tail === undefined || isSynced ? {} : { tail }),
    };
    yield* client.watch(request, signal);
    if (!signal.aborted)
      throw unreachable("the agent has ended the stream", "muster status says whether it is back");
  }
  for await (const line of resumed(client, { open, silenceMs }, resuming)) {
    isSynced ||= "synced" in line;
    had.note(line);
    yield line;
  }
}

function unreachable(message: string, next: string): ProblemError {
  return new ProblemError({ code: "unreachable", message, next });
}

/** The version of the last line about each name. */
class Had {
  readonly #versions: Readonly<Record<keyof Have, Map<string, string>>>;

  constructor({ deployment = {}, node = {}, namespace = {}, event = {}, route = {}, value = {} }: Have = {}) {
    this.#versions = {
      deployment: new Map(Object.entries(deployment)),
      node: new Map(Object.entries(node)),
      namespace: new Map(Object.entries(namespace)),
      route: new Map(Object.entries(route)),
      event: new Map(Object.entries(event)),
      value: new Map(Object.entries(value)),
    };
  }

  note(line: WatchLine): void {
    const [kind, name] = subjectOf(line) ?? [];
    if (kind === undefined || name === undefined) return;
    if ("version" in line) this.#versions[kind].set(name, line.version);
    if ("gone" in line) this.#versions[kind].delete(name);
  }

  /** `isWhole`: also the kinds of which there is nothing, for a node tells a returning reader more than a new one. */
  shown(isWhole: boolean): Have {
    const kinds = Object.entries(this.#versions).filter(
      ([kind, versions]) => (isWhole && kind !== "route" && kind !== "value") || versions.size > 0,
    );
    return Object.fromEntries(kinds.map(([kind, versions]) => [kind, Object.fromEntries(versions)]));
  }
}

function subjectOf(line: WatchLine): readonly [kind: keyof Have, name: string] | undefined {
  if ("deployment" in line) return ["deployment", line.deployment];
  if ("route" in line) return ["route", line.route];
  if ("value" in line) return ["value", line.value];
  if ("node" in line) return ["node", line.node];
  if ("namespace" in line) return ["namespace", line.namespace];
  return "event" in line ? ["event", line.event] : undefined;
}
