/** `muster events --timeline`: groups the events of deployments into incidents. */
import { formatOffset, formatElapsed } from "../../../format/duration.ts";
import type { HistoryEvent } from "../../../model/cohort/event.ts";
import type { Incident, NodeNames } from "../../../format/timeline/incident.ts";
import { incidentsOf } from "../../../format/timeline/incidents.ts";
import { sanitize } from "../../../model/sanitize.ts";
import { formatName } from "../../../format/volume-names.ts";

/** Returns the incidents of all deployments in `events`, ordered by time. */
export function timelineOf(events: readonly HistoryEvent[], names: NodeNames): readonly Incident[] {
  const histories = [...Map.groupBy(events, ({ deployment }) => deployment).values()];
  const incidents = histories.flatMap((history) => incidentsOf(history, names));
  return histories.length === 1 ? incidents : incidents.toSorted((a, b) => a.atMs - b.atMs);
}

/**
 * Formats one incident: a headline, and one line per step. An incident with a single step gets only the
 * headline, which already describes that step.
 */
export function formatIncident(
  { atMs, deployment, isBad, headline, tookMs, steps }: Incident,
  isNamed: boolean,
): string {
  const columns = [
    new Date(atMs).toISOString(),
    ...(isNamed ? [sanitize(formatName(deployment)).padEnd(16)] : []),
    `${isBad ? "! " : ""}${headline}`,
    ...(tookMs === undefined ? [] : [formatElapsed(tookMs)]),
  ];
  const lines =
    steps.length < 2
      ? []
      : steps.map(({ afterMs, words }) => `${formatOffset(afterMs).padStart(24)}  ${words}`);
  return `${[columns.join("  "), ...lines].join("\n")}\n`;
}
