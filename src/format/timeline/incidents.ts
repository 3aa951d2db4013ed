/** Turns a deployment's history into incidents: the timeline that the CLI and both dashboards show. */
import type { NodeId } from "../../model/ids.ts";
import { isSleepEvent, type HistoryEvent } from "../../model/cohort/event.ts";
import { sanitize } from "../../model/sanitize.ts";
import { isNodeLoss } from "./causes.ts";
import type { Incident, NodeNames } from "./incident.ts";
import { headlineOf } from "./headline.ts";
import { lanesOf, elapsedMsOf } from "./lanes.ts";
import { groupEvents } from "./event-groups.ts";
import { formatStep, stepsOf, withTimes } from "./steps.ts";

/**
 * Returns the incidents, oldest first. `history` is one deployment's events in log order. The oldest events
 * may be missing. Sleeps and wakes are routine: they belong to no incident, and only the latest has an entry.
 */
export function incidentsOf(history: readonly HistoryEvent[], names: NodeNames): readonly Incident[] {
  const lost = new Set<string>();
  const incidents: Incident[] = [];
  const keys = new Set<string>();
  for (const group of groupEvents(history.filter((event) => !isSleepEvent(event)))) {
    const { atMs, first, moments } = group;
    for (const { promise } of moments.filter(isNodeLoss)) if (promise !== undefined) lost.add(promise);
    const lanes = lanesOf(moments, names);
    const { kind, isBad, words, times = 1 } = headlineOf(group, { lanes, names, lost });
    const headline = sanitize(words);
    const repeated = incidents.at(-1)?.headline === headline ? incidents.pop() : undefined;
    // The key uses the time instead of the log index, because all events from before a recovery have the same
    // index.
    const own = `${first.epoch}.${first.atMs}`;
    const key = repeated?.key ?? (keys.has(own) ? `${own}.${incidents.length}` : own);
    keys.add(key);
    const tookMs = kind === "exit" || kind === "failure" ? undefined : elapsedMsOf(lanes);
    incidents.push({
      key,
      deployment: first.deployment,
      kind,
      headline,
      isBad,
      times: times + (repeated?.times ?? 0),
      atMs,
      ...(tookMs === undefined || tookMs === 0 ? {} : { tookMs }),
      spanMs: moments.at(-1)?.afterMs ?? 0,
      steps: stepsOf(moments, names),
      lanes,
    });
  }
  const sleep = history.findLast(isSleepEvent);
  if (sleep !== undefined)
    incidents.splice(
      incidents.findLastIndex(({ atMs }) => atMs <= sleep.atMs) + 1,
      0,
      sleepEntry(sleep, names),
    );
  return incidents.map((one) => ({ ...one, headline: withTimes(one.headline, one.times) }));
}

function sleepEntry(event: HistoryEvent, names: NodeNames): Incident {
  const { deployment, atMs } = event;
  return {
    key: "sleep",
    deployment,
    kind: "sleep",
    headline: sanitize(formatStep(event, names)),
    isBad: false,
    times: 1,
    atMs,
    spanMs: 0,
    steps: [{ afterMs: 0, kind: event.kind, words: sanitize(event.cause) }],
    lanes: [],
  };
}

/** Returns what became of the replicas after the node's last death, such as `1 replica moved to n3`. */
export function outcomeOfDeath(
  history: readonly HistoryEvent[],
  node: NodeId,
  names: NodeNames,
): string | undefined {
  const group = groupEvents(history.filter((event) => !isSleepEvent(event))).findLast(({ moments }) =>
    moments.some((event) => event.node === node && isNodeLoss(event)),
  );
  const outcome =
    group && headlineOf(group, { lanes: lanesOf(group.moments, names), names, lost: new Set() }).outcome;
  return outcome && sanitize(outcome);
}
