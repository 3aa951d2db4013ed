/**
 * Measures the time since the starts and ends of a job's runs on this member's monotonic clock. The timestamps
 * in the state cannot give that time, because any wall clock may have been wrong. Followers measure too, so
 * an election loses nothing.
 */
import { activeRuns, type JobState } from "../../../model/jobs/job-state.ts";
import type { Instant } from "../../machine.ts";
import type { RunMoment, Timeout } from "./timeouts.ts";

/** For this long after its start, a member may be applying old entries. */
const catchUpMs = 10_000;
/** Leaders enforce deadlines. If an active run seems overdue by more than a reboot, a clock is probably wrong. */
const overdueMsMax = 300_000;

interface Sighting {
  /** The moment was no later than this. */
  readonly latest: Instant;
  /** When the moment was according to the wall clock, if this member has not seen it happen. */
  readonly claimed: Instant;
}

export function keyOfMoment({ kind, run, atMs }: RunMoment): string {
  return `${kind}/${run}/${atMs}`;
}

export class RunTimers {
  #sightings = new Map<string, Sighting>();
  #job: JobState | undefined;
  #startedAt: Instant | undefined;

  /** Must be called after each input. */
  observe(job: JobState | undefined, now: Instant, wallMs: number): void {
    this.#startedAt ??= now;
    if (job === this.#job) return;
    this.#job = job;
    const mayBeOld = now < this.#startedAt + catchUpMs;
    this.#sightings = new Map(
      momentsOf(job).map((moment) => {
        const key = keyOfMoment(moment);
        const claimed = mayBeOld ? now - Math.max(0, wallMs - moment.atMs) : now;
        return [key, this.#sightings.get(key) ?? { latest: now, claimed }];
      }),
    );
  }

  /** Takes the ages that the node has measured across its restarts, by `keyOfMoment`. */
  addAges(ages: ReadonlyMap<string, number>, now: Instant): void {
    for (const [key, { latest, claimed }] of this.#sightings)
      this.#sightings.set(key, { latest: Math.min(latest, now - (ages.get(key) ?? 0)), claimed });
  }

  /** Returns when the timeout has passed for certain. */
  dueAt({ from, afterMs }: Timeout): Instant {
    return (this.#sightings.get(keyOfMoment(from))?.latest ?? Infinity) + afterMs;
  }

  /**
   * Returns when the timeout may have passed, if the voters' clocks agree. Only they know the age of a run
   * that began before this agent. That is enough for a deadline, but not for an expiry, which deletes data.
   */
  mayBeDueAt(timeout: Timeout): Instant {
    const { from, afterMs } = timeout;
    const { latest = Infinity, claimed = Infinity } = this.#sightings.get(keyOfMoment(from)) ?? {};
    const isBelieved = from.kind === "start" && claimed + afterMs >= latest - overdueMsMax;
    return Math.min(isBelieved ? claimed + afterMs : Infinity, this.dueAt(timeout));
  }
}

function momentsOf(job: JobState | undefined): readonly RunMoment[] {
  const moment = (kind: RunMoment["kind"], run: number, atMs?: number): readonly RunMoment[] =>
    atMs === undefined ? [] : [{ kind, run, atMs }];
  return [
    ...activeRuns(job).flatMap(({ number, sinceMs }) => moment("start", number, sinceMs)),
    ...(job?.runs ?? []).flatMap(({ number, endedMs }) => moment("end", number, endedMs)),
  ];
}
