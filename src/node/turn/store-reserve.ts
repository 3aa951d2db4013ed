/**
 * Schedules the reservation of disk space for the store: shortly after startup, so as not to slow it, and
 * periodically as the database grows into the reserve.
 */
import type { Clock } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";

const initialDelayMs = 1_000;
const intervalMs = 60_000;

export interface ReservePorts {
  readonly clock: Clock;
  readonly logger: Logger;
  /** `setAside` throws if the disk has too little free space. */
  readonly store: { setAside(): void };
}

/** Starts the schedule and returns a function that cancels it. */
export function scheduleDiskReserve({ clock, logger, store }: ReservePorts): () => void {
  const attempt = (): void => {
    try {
      store.setAside();
    } catch (error) {
      logger.warn("cannot reserve disk space for the store", { error: String(error) });
    }
    cancel = clock.at(clock.now() + intervalMs, attempt);
  };
  let cancel = clock.at(clock.now() + initialDelayMs, attempt);
  return () => cancel();
}
