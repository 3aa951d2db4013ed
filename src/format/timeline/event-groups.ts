/** Groups history events into incidents, and computes each event's time offset. */
import type { HistoryEvent } from "../../model/cohort/event.ts";
import { isCause } from "../../model/causes/parse.ts";
import { isCancellation } from "../event-cause.ts";
import { beginsUpdate, isNodeLoss } from "./causes.ts";

/** A gap of this length between two events ends an incident. */
const quietMs = 8_000;
/** After a gap of this length, an event of a kind in `causes` starts a new incident. */
const pauseMs = 1_000;
/**
 * A gap of this length ends an incident even if the incident is waiting for a pull, a lease, a backoff or the
 * next replica of an update.
 */
const waitMs = 300_000;

const causes: ReadonlySet<string> = new Set([
  "declared",
  "founded",
  "scaled",
  "deleted",
  "held",
  "paused",
  "resumed",
  "updated",
  "steward",
  "handing-over",
  "broken",
  "replacing",
  "moving",
]);
const ofLeading: ReadonlySet<string> = new Set(["steward", "founded", "voter-added", "voter-removed"]);
const beginnings: ReadonlySet<string> = new Set([
  "broken",
  "awarded",
  "promised",
  "refused",
  "starting",
  "unready",
  "backoff",
]);
const arrivals: ReadonlySet<string> = new Set(["running", "ready", "completed", "releasing"]);

export interface TimedEvent extends HistoryEvent {
  /** Offset from the group's `atMs`. A clock that jumps back counts as zero elapsed time. */
  readonly afterMs: number;
}

/** The events of one incident. */
export interface EventGroup {
  readonly atMs: number;
  readonly first: HistoryEvent;
  readonly moments: readonly TimedEvent[];
}

export function groupEvents(history: readonly HistoryEvent[]): readonly EventGroup[] {
  const all: EventGroupBuilder[] = [];
  for (const event of history) {
    if (all.at(-1)?.isContinuedBy(event) !== true) all.push(new EventGroupBuilder(event));
    all.at(-1)?.add(event);
  }
  return all.map((one) => one.close());
}

/**
 * Returns when the dead node was last seen, as an offset from the group's `atMs`. Undefined if the event does
 * not record it.
 */
export function lastSeenAfterMs({ afterMs, atMs, heardMs }: TimedEvent): number | undefined {
  return heardMs === undefined ? undefined : afterMs - Math.max(0, atMs - heardMs);
}

class EventGroupBuilder {
  readonly #first: HistoryEvent;
  readonly #moments: TimedEvent[] = [];
  /** Replicas that are not running yet. */
  readonly #awaited = new Set<number | undefined>();
  #isUpdating = false;
  /** Whether data is being copied, which may take hours without an event. */
  #isMoving = false;
  /**
   * Whether the group contains a node death, and whether it contains only leader and voter changes. In either
   * case, a death that is detected later joins the group, because that death may have caused the group's
   * events.
   */
  #hasDeath = false;
  #isOfLeading = true;

  constructor(first: HistoryEvent) {
    this.#first = first;
  }

  isContinuedBy(event: HistoryEvent): boolean {
    const { kind, replica, heardMs = Infinity } = event;
    const quiet = Math.abs(event.atMs - (this.#moments.at(-1) ?? event).atMs);
    if (kind === "moving") return false;
    if (quiet < pauseMs || (this.#isMoving && !causes.has(kind))) return true;
    if (quiet >= waitMs) return false;
    if (isNodeLoss(event)) return heardMs <= this.#first.atMs && (this.#hasDeath || this.#isOfLeading);
    if (isCancellation(event)) return this.#hasDeath || quiet < quietMs;
    // With `everywhere`, a node's quick return adds its slot again.
    if (this.#hasDeath && quiet < quietMs && isCause(event.cause, "scaled-to-nodes")) return true;
    if (causes.has(kind)) return this.#isUpdating && (kind === "replacing" || kind === "updated");
    const isAwaited = this.#awaited.has(replica) && (beginnings.has(kind) || arrivals.has(kind));
    return quiet < quietMs || this.#isUpdating || isAwaited;
  }

  add(event: HistoryEvent): void {
    const { kind, replica } = event;
    const last = this.#moments.at(-1);
    const afterMs = last === undefined ? 0 : last.afterMs + Math.max(0, event.atMs - last.atMs);
    this.#moments.push({ ...event, afterMs });
    if (beginnings.has(kind)) this.#awaited.add(replica);
    if (arrivals.has(kind)) this.#awaited.delete(replica);
    this.#isUpdating = beginsUpdate(event) || (this.#isUpdating && kind !== "updated" && kind !== "paused");
    this.#isMoving = kind === "moving" || (this.#isMoving && kind !== "moved" && kind !== "stayed");
    this.#hasDeath ||= isNodeLoss(event);
    this.#isOfLeading &&= ofLeading.has(kind);
  }

  /**
   * Returns the finished group. A node death is recorded only when it is detected, so the group starts when
   * the dead node was last seen, which may be before the first event.
   */
  close(): EventGroup {
    const leadMs = this.#moments.reduce((most, one) => Math.max(most, -(lastSeenAfterMs(one) ?? 0)), 0);
    return {
      atMs: this.#first.atMs - leadMs,
      first: this.#first,
      moments:
        leadMs === 0
          ? this.#moments
          : this.#moments.map((one) => ({ ...one, afterMs: one.afterMs + leadMs })),
    };
  }
}
