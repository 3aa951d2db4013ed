/**
 * The clock for job schedules: the median of the voters' wall clocks, so that one wrong clock has no effect
 * (invariant J3 in docs/internals/protocols/jobs.md).
 */
import type { NodeId } from "../../../model/ids.ts";
import type { Instant } from "../../machine.ts";
import type { LeaderStep } from "../leader/leader-step.ts";

/** Timeout for responses from live voters, and also the time for which a reading stays valid. */
const responseTimeoutMs = 1_000;

export class VotersClock {
  /**
   * The current round of clock queries. Adding a voter's entry in `offsets` to an `Instant` gives that
   * voter's wall clock time.
   */
  #round: { readonly id: number; readonly until: Instant; readonly offsets: Map<NodeId, number> } | undefined;
  #nextId = 1;
  #reading: { readonly at: Instant; readonly offsetMs: number } | undefined;

  /** The latest reading. */
  get reading(): { readonly at: Instant; readonly offsetMs: number } | undefined {
    return this.#reading;
  }

  /** Returns the time at which the current round of queries times out. */
  deadline(): Instant | undefined {
    return this.#round?.until;
  }

  /**
   * Records a voter's time. Network delay makes the reading lag slightly behind that voter's clock, and never
   * run ahead.
   */
  record(request: number, node: NodeId, wallMs: number, now: Instant): void {
    if (this.#round?.id === request) this.#round.offsets.set(node, wallMs - now);
  }

  cancel(): void {
    this.#round = undefined;
  }

  /**
   * Returns the current time, or undefined while the voters are being queried. A time before `plausibleFromMs`
   * needs more than half of the responses.
   */
  read({ now, cohort: { voters }, fleet, emit }: LeaderStep, plausibleFromMs: number): number | undefined {
    const round = this.#round;
    if (round !== undefined) {
      const offsets = voters.flatMap((voter) => round.offsets.get(voter) ?? []).toSorted((a, b) => a - b);
      const isComplete = voters.every((voter) => round.offsets.has(voter) || !fleet.alive.has(voter));
      // With two middle values, use the earlier one: a late run can be made up, but an early run cannot be
      // undone.
      const middle = offsets.slice((offsets.length - 1) >> 1, (offsets.length >> 1) + 1);
      const median = middle.find((offset) => now + offset >= plausibleFromMs) ?? middle[0];
      const offsetMs = 2 * offsets.length > voters.length ? median : undefined;
      if (now < round.until && (!isComplete || offsetMs === undefined)) return undefined;
      this.#round = undefined;
      if (offsetMs !== undefined) this.#reading = { at: now, offsetMs };
    }
    if (this.#reading !== undefined && now < this.#reading.at + responseTimeoutMs)
      return Math.round(now + this.#reading.offsetMs);
    const request = this.#nextId++;
    this.#round = { id: request, until: now + responseTimeoutMs, offsets: new Map() };
    for (const to of voters) emit({ kind: "ask-clock", to, request });
    return undefined;
  }
}
