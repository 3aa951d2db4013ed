/**
 * A hub that publishes history events to subscribers. A slow subscriber is disconnected so that memory use
 * stays bounded.
 */
import type { HistoryEvent } from "../../../model/cohort/event.ts";

/** Maximum number of events that a subscriber may lag behind before it is disconnected. */
const backlogMax = 4_096;

export class EventHub {
  /** One callback per subscriber. Each is called with undefined when the hub ends. */
  readonly #listeners = new Set<(event: HistoryEvent | undefined) => void>();
  #isEnded = false;

  publish(event: HistoryEvent): void {
    for (const listener of this.#listeners) listener(event);
  }

  /** Ends all subscriptions. Each subscriber still receives its backlog. */
  end(): void {
    this.#isEnded = true;
    for (const listener of this.#listeners) listener(undefined);
  }

  /** Yields future events until the signal aborts, the subscriber lags too far behind, or the hub ends. */
  async *follow(signal: AbortSignal): AsyncGenerator<HistoryEvent> {
    const backlog: HistoryEvent[] = [];
    let wake: () => void = () => {};
    const lag = { isTooLong: false };
    const listener = (event: HistoryEvent | undefined): void => {
      if (event !== undefined && backlog.length >= backlogMax) lag.isTooLong = true;
      else if (event !== undefined) backlog.push(event);
      wake();
    };
    const onAbort = (): void => wake();
    this.#listeners.add(listener);
    signal.addEventListener("abort", onAbort);
    try {
      while (!signal.aborted && !lag.isTooLong) {
        const next = backlog.shift();
        if (next === undefined && this.#isEnded) return;
        if (next === undefined) await new Promise<void>((resolve) => (wake = resolve));
        else yield next;
      }
    } finally {
      this.#listeners.delete(listener);
      signal.removeEventListener("abort", onAbort);
    }
  }
}
