/** Follows one deployment's events, and delivers each exactly once, even if the agent exits in between. */
import type { DeploymentKey } from "../../api/deployments.ts";
import type { HistoryEvent } from "../../model/cohort/event.ts";
import type { MusterClient } from "../muster-client.ts";
import { resumed } from "./resumed.ts";
import type { Resuming } from "../connection/failover.ts";

/** An event's position in a history. One log entry may produce several events. */
interface Place {
  readonly epoch: number;
  readonly index: number;
  readonly line: number;
}

/**
 * Yields a deployment's events from `sinceIndex` on. The stream ends some time after the deployment is
 * deleted.
 */
export async function* followEventsOfOne(
  client: Pick<MusterClient, "events" | "connection" | "passOver">,
  key: DeploymentKey,
  { sinceIndex, ...resuming }: Resuming & { readonly sinceIndex: number },
): AsyncGenerator<HistoryEvent> {
  // Each attempt rereads the whole history, and duplicates are skipped below. Resuming from an index would
  // miss events after recovery from quorum loss, which restarts the log indexes. Receiving old events also
  // shows that the agent is back.
  async function* open(signal: AbortSignal): AsyncGenerator<readonly [HistoryEvent, Place]> {
    let place: Place | undefined;
    for await (const event of client.events(key, { follow: true, sinceIndex: 0, signal })) {
      const { epoch, index } = event;
      place = { epoch, index, line: place?.epoch === epoch && place.index === index ? place.line + 1 : 0 };
      yield [event, place];
    }
  }
  let last: Place | undefined;
  for await (const [event, place] of resumed(client, { open }, resuming)) {
    if (last === undefined ? place.index < sinceIndex : !isAfter(place, last)) continue;
    last = place;
    yield event;
  }
}

function isAfter(a: Place, b: Place): boolean {
  return (a.epoch - b.epoch || a.index - b.index || a.line - b.line) > 0;
}
