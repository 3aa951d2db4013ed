/**
 * Reservation of disk space for the node's local database, so that the database stays writable when other
 * data fills the disk. The first reservation is delayed, so as not to slow the agent's start. It is repeated
 * periodically, because the database grows.
 */
import type { Clock } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";

const initialDelayMs = 1_000;
const intervalMs = 60_000;

export interface ReservePorts {
  readonly clock: Clock;
  readonly logger: Logger;
  /** `setAside` reserves the space, and throws if the disk has too little. */
  readonly store: { setAside(): void };
}

/** Starts the schedule and returns a function that cancels it. */
export function scheduleDiskReserve({ clock, logger, store }: ReservePorts): () => void {
  const attempt = (): void => {
    try {
      store.setAside();
    } catch (error) {
      logger.warn("cannot reserve disk space for this node's local database; retrying in a minute", {
        error: String(error),
      });
    }
    cancel = clock.at(clock.now() + intervalMs, attempt);
  };
  let cancel = clock.at(clock.now() + initialDelayMs, attempt);
  return () => cancel();
}
