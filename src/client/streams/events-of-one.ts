/** One deployment's history and what comes, each line once, also when the agent that answers ends on the way. */
import type { DeploymentKey } from "../../api/deployments.ts";
import type { HistoryEvent } from "../../model/event.ts";
import type { MusterClient } from "../muster-client.ts";
import { resumed, type Resuming } from "./resumed.ts";

/** A line's place in a history; an entry may have several. */
interface Place {
  readonly epoch: number;
  readonly index: number;
  readonly line: number;
}

/** Ends some time after the deployment's deletion. */
export async function* followEventsOfOne(
  client: Pick<MusterClient, "events" | "way" | "passOver">,
  key: DeploymentKey,
  { sinceIndex, ...resuming }: Resuming & { readonly sinceIndex: number },
): AsyncGenerator<HistoryEvent> {
  // Each attempt reads all: a cohort that was founded anew counts from the start, and old lines show that the agent is back.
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
