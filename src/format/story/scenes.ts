/** Which events belong together, and when each one came. */
import type { HistoryEvent } from "../../model/event.ts";
import { beginsUpdate, isDeath } from "./causes.ts";

/** Quiet that ends an episode. */
const quietMs = 8_000;
/** Quiet after which a new cause begins another one. */
const pauseMs = 1_000;
/** Quiet that ends an episode even while it waits: for a pull, a lease, a back-off or the next replica of an update. */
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

export interface Moment extends HistoryEvent {
  /** Since the scene's `atMs`. A clock that goes back counts as one that stands. */
  readonly afterMs: number;
}

/** The events of one episode. */
export interface Scene {
  readonly atMs: number;
  readonly first: HistoryEvent;
  readonly moments: readonly Moment[];
}

export function scenesOf(history: readonly HistoryEvent[]): readonly Scene[] {
  const all: OpenScene[] = [];
  for (const event of history) {
    if (all.at(-1)?.isContinuedBy(event) !== true) all.push(new OpenScene(event));
    all.at(-1)?.add(event);
  }
  return all.map((one) => one.close());
}

/** When the dead machine was last heard, since the scene's `atMs`; undefined where the event does not say. */
export function heardAfterMs({ afterMs, atMs, heardMs }: Moment): number | undefined {
  return heardMs === undefined ? undefined : afterMs - Math.max(0, atMs - heardMs);
}

class OpenScene {
  readonly #first: HistoryEvent;
  readonly #moments: Moment[] = [];
  /** Replicas on their way to run. */
  readonly #awaited = new Set<number | undefined>();
  #isUpdating = false;
  /** Data is being copied, which may take hours without an event. */
  #isMoving = false;
  /** It has a death, or nothing but changes of the cohort: a death that is found later may be their reason. */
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
    if (isDeath(event)) return heardMs <= this.#first.atMs && (this.#hasDeath || this.#isOfLeading);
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
    this.#hasDeath ||= isDeath(event);
    this.#isOfLeading &&= ofLeading.has(kind);
  }

  /** A history tells of a death only once it is found, so the scene begins earlier than its first event. */
  close(): Scene {
    const leadMs = this.#moments.reduce((most, one) => Math.max(most, -(heardAfterMs(one) ?? 0)), 0);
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
