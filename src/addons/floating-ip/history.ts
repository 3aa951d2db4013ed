/** The add-on's own history, which shows what its replicas on other machines have done. */
import type { HistoryEvent } from "../../model/cohort/event.ts";
import type { RunContext } from "../addon.ts";

const timeoutMs = 2_000;

/** Returns undefined if the agent or the deployment's leader does not respond. */
export async function readHistory(
  { client, self, signal: stopping }: RunContext,
  tail: number,
): Promise<readonly HistoryEvent[] | undefined> {
  const signal = AbortSignal.any([stopping, AbortSignal.timeout(timeoutMs)]);
  const stream = client.events(self, { follow: false, sinceIndex: 0, tail, signal });
  const events = await Array.fromAsync(stream).catch(() => undefined);
  return signal.aborted ? undefined : events;
}

/** Returns whether a replica has been ready since the spec last changed. */
export function hasServed(events: readonly HistoryEvent[]): boolean {
  return events.findLast(({ kind }) => kind === "ready" || kind === "declared")?.kind === "ready";
}

/**
 * Returns the time of the last event after which the provider may route the address to a machine without a
 * replica: the end of another node's replica, or of a partition.
 */
export function lastHandoverMs(events: readonly HistoryEvent[], ownNode: string): number | undefined {
  return events.findLast(
    ({ kind, node }) => kind === "met" || (node !== ownNode && (kind === "released" || kind === "broken")),
  )?.atMs;
}
