/**
 * Detects that this node is cut off from nearly all of a large fleet. A cut-off rack soon forms a ring with
 * its own routing entries and census, so the test uses landmarks: routing entries from before the cut.
 */
import type { Router } from "./lookup.ts";
import type { Contact } from "./protocol.ts";

const largeFleet = 1_000;
const reachedShareMin = 0.1;
const checkIntervalMs = 5_000;

export class Isolation {
  landmarks: readonly Contact[] = [];
  /** The share of the landmarks that responded to the last check. */
  #reached = 1;
  /** The number of live members in the last census, and when the landmarks were chosen. */
  #size: number | undefined;
  #sizeAtChoice = 0;
  #state: "idle" | "checking" | "check-again" = "idle";
  readonly #router: Router;

  constructor(router: Router) {
    this.#router = router;
  }

  get isIsolated(): boolean {
    return this.#reached < reachedShareMin;
  }

  /** The greatest coverage that a query may claim. */
  get coverageMax(): number {
    return this.isIsolated ? this.#reached : 1;
  }

  /** A restarted node is isolated until its landmarks respond. */
  restore(landmarks: readonly Contact[]): void {
    this.landmarks = landmarks;
    if (landmarks.length > 0) this.#reached = 0;
    this.check();
  }

  counted(size: number): void {
    this.#size = size;
    if (size > largeFleet !== this.landmarks.length > 0 || size > 2 * this.#sizeAtChoice) this.check();
  }

  /** Pings the landmarks, and chooses new ones unless this node is isolated. */
  check(): void {
    if (this.landmarks.length === 0) return this.#choose(this.#size, this.#router.table.entries());
    if (this.#state !== "idle") return void (this.#state = "check-again");
    this.#state = "checking";
    const { exchanges, table } = this.#router;
    // Both values date from before the pings, so a cut during the check cannot affect them.
    const [size, entries, total] = [this.#size, table.entries(), this.landmarks.length];
    let [waiting, reached] = [total, 0];
    for (const landmark of this.landmarks)
      exchanges.request(landmark, { kind: "ping" }, (response) => {
        if (response !== undefined) reached += 1;
        if (--waiting > 0) return;
        const wasIsolated = this.isIsolated;
        this.#reached = reached / total;
        // The census of a cut-off rack says nothing about the fleet.
        if (wasIsolated) this.#size = undefined;
        else if (!this.isIsolated) this.#choose(size, entries);
        exchanges.after(checkIntervalMs, () => {
          const isDue = this.#state === "check-again" || this.isIsolated;
          this.#state = "idle";
          if (isDue) this.check();
        });
      });
  }

  #choose(size: number | undefined, entries: readonly Contact[]): void {
    if (size === undefined) return;
    this.#sizeAtChoice = size;
    if (size > largeFleet && entries.length > this.landmarks.length / 2) this.landmarks = entries;
    else if (size <= largeFleet && this.landmarks.length > 0) this.landmarks = [];
  }
}
