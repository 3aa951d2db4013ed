/**
 * Fetches histories with one request per deployment. This is the fallback when an agent has too many
 * watchers.
 */
import type { DeploymentKey } from "../../api/deployments.ts";
import type { HistoryEvent } from "../../model/cohort/event.ts";
import { hasCode } from "../../model/problems/problem.ts";
import type { MusterClient } from "../muster-client.ts";

/** Returns the events of a namespace's deployments, ordered by time. An undefined `namespace` means all namespaces. */
export async function eventsOneByOne(
  client: MusterClient,
  namespace: string | undefined,
  signal: AbortSignal,
): Promise<readonly HistoryEvent[]> {
  const views = await client.deployments(namespace);
  return byTime(await Promise.all(views.map((view) => historyOf(client, view, signal))));
}

/**
 * Merges histories by time. Successive leaders have different clocks, so the order within each history takes
 * precedence over timestamps.
 */
export function byTime(histories: readonly (readonly HistoryEvent[])[]): readonly HistoryEvent[] {
  const timed = histories.flatMap((events) => {
    let atMs = 0;
    return events.map((event) => ({ event, atMs: (atMs = Math.max(atMs, event.atMs)) }));
  });
  return timed.toSorted((a, b) => a.atMs - b.atMs).map(({ event }) => event);
}

export async function historyOf(
  client: MusterClient,
  key: DeploymentKey,
  signal: AbortSignal,
): Promise<readonly HistoryEvent[]> {
  try {
    return await Array.fromAsync(client.events(key, { follow: false, sinceIndex: 0, signal }));
  } catch (error) {
    // The deployment has just been deleted.
    if (hasCode(error, "not-found")) return [];
    throw error;
  }
}
