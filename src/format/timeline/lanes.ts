/** Computes each replica's states over the course of an incident. */
import { isCause } from "../../model/causes/parse.ts";
import { isCancellation } from "../event-cause.ts";
import { sanitize } from "../../model/sanitize.ts";
import { hasEndedBadly, isStoppedForData } from "./causes.ts";
import type { Lane, NodeNames, Segment } from "./incident.ts";
import { lastSeenAfterMs, type TimedEvent } from "./event-groups.ts";

const states = new Map<string, Segment["state"]>([
  ["broken", "lost"],
  ["awarded", "promised"],
  ["starting", "starting"],
  ["unready", "starting"],
  ["running", "running"],
  ["ready", "running"],
  ["backoff", "failing"],
  ["completed", "ended"],
  ["released", "ended"],
]);

const verbs: Readonly<Record<Segment["state"], string>> = {
  lost: "lost with",
  promised: "assigned to",
  starting: "starts on",
  running: "runs on",
  failing: "fails on",
  ended: "ended on",
};

export function lanesOf(moments: readonly TimedEvent[], names: NodeNames): readonly Lane[] {
  const spanMs = moments.at(-1)?.afterMs ?? 0;
  return [...Map.groupBy(moments, ({ replica }) => replica)]
    .flatMap(([replica, own]) =>
      replica === undefined ? [] : { replica, stretches: stretchesOf(own, names, spanMs) },
    )
    .filter(({ stretches }) => stretches.some(({ state }) => state !== "ended"))
    .toSorted((a, b) => a.replica - b.replica);
}

function stateOf(moment: TimedEvent, previous: TimedEvent | undefined): Segment["state"] | undefined {
  if (isCancellation(moment)) return undefined;
  // A replica that has kept running gets no new `running` event.
  if (
    moment.kind === "promised" &&
    (isCause(moment.cause, "node-returned") || (previous && isCancellation(previous)))
  )
    return "running";
  if (isStoppedForData(moment)) return "ended";
  return hasEndedBadly(moment) ? "failing" : states.get(moment.kind);
}

function stretchesOf(moments: readonly TimedEvent[], names: NodeNames, spanMs: number): readonly Segment[] {
  const begun: (Omit<Segment, "untilMs" | "words"> & Pick<TimedEvent, "index">)[] = [];
  let promise: string | undefined;
  for (const [at, moment] of moments.entries()) {
    const state = stateOf(moment, moments[at - 1]);
    if (state === undefined) continue;
    // Ignore the release of an old promise by a node that came back. That release does not affect the
    // replica's current instance.
    if (moment.kind === "released" && (moment.promise !== promise || begun.at(-1)?.state === "lost"))
      continue;
    ({ promise } = moment);
    // For a replica with probes, one status report produces both a `running` and an `unready` event. Keep
    // only the latter. The same applies to a reinstated replica that no longer runs.
    if (
      begun.at(-1)?.state === "running" &&
      begun.at(-1)?.index === moment.index &&
      (moment.kind === "unready" || isCause(moments[at - 1]?.cause, "node-returned"))
    )
      begun.pop();
    const last = begun.at(-1);
    const nodeName = moment.node === undefined ? "" : sanitize(names(moment.node));
    if (last?.state === state && last.nodeName === nodeName) continue;
    const fromMs = Math.max(last?.fromMs ?? 0, lastSeenAfterMs(moment) ?? moment.afterMs);
    begun.push({ state, nodeName, fromMs, index: moment.index });
  }
  return begun.map(({ state, nodeName, fromMs }, at) => ({
    state,
    nodeName,
    words: `${verbs[state]} ${nodeName}`,
    fromMs,
    untilMs: begun[at + 1]?.fromMs ?? spanMs,
  }));
}

/**
 * Returns the time until the last replica was ready. Returns undefined if any replica is not ready yet, or if
 * none was started.
 */
export function elapsedMsOf(lanes: readonly Lane[]): number | undefined {
  const ends = lanes
    // The return of the original to a slot that is already served does not prolong a failover.
    .flatMap(
      ({ stretches }) =>
        stretches.findLast(({ state }, at) => state !== "running" || stretches[at - 1]?.state !== state) ??
        [],
    )
    .filter(({ state }) => state !== "ended");
  if (ends.length === 0 || ends.some(({ state }) => state !== "running")) return undefined;
  return ends.reduce((most, { fromMs }) => Math.max(most, fromMs), 0);
}
