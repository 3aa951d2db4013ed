/**
 * A new template proves itself before an update goes on:
 * whoever crashes a moment after the start would otherwise be given slot after slot.
 * With a readiness or startup probe, being ready is the proof; without one, it is running for a while.
 * While the update goes on the others are watched, too: one that is started again takes the proof away,
 * until all of them have run for that long.
 * Where a deployment says for how long, each new one is watched before it counts.
 */
import type { PromiseId } from "../../../model/ids.ts";
import type { Instant } from "../../machine.ts";
import type { CohortState, PromiseRecord } from "../state.ts";
import { isMixed, type Sightings } from "./sightings.ts";
import { isReturn } from "./versions.ts";

export interface Verdict {
  /** The wanted template may take the place of what runs. */
  readonly isOver: boolean;
  /** And it has shown that it runs: several may be replaced at a time. */
  readonly isProven: boolean;
  /** Of one that is available: it has been so for as long as its deployment asks. */
  readonly isWatched: (promise: PromiseRecord) => boolean;
  /** When one of these may change by itself. */
  readonly dueAt?: Instant;
}

const isAlwaysWatched = (): boolean => true;

export class Trial {
  readonly #trialMs: number;
  #provenHash: string | undefined;
  #hasFailed = false;

  /** `trialMs`: how long one replica without a probe has to run. */
  constructor(trialMs: number) {
    this.#trialMs = trialMs;
  }

  look(state: CohortState, sightings: Sightings, now: Instant): Verdict {
    // The first one is the trial.
    if (!isMixed(state)) {
      this.#hasFailed = false;
      return { isOver: true, isProven: false, isWatched: isAlwaysWatched };
    }
    // It has run before, and is waited for.
    if (isReturn(state.rollout, state.templateHash))
      return { isOver: true, isProven: true, isWatched: isAlwaysWatched };
    if ([...sightings.values()].some(({ hasRelapsed }) => hasRelapsed)) {
      this.#hasFailed = true;
      this.#provenHash = undefined;
    }
    const runs = runsOf(state, sightings);
    const watchMs = state.spec.update?.watchMs;
    const watch = watchOf(runs, watchMs ?? 0, now);
    if (this.#provenHash === state.templateHash) return { isOver: true, isProven: true, ...watch };
    const untried = { isOver: false, isProven: false, ...watch };
    if (runs.size === 0) return untried;
    const trialMs = watchMs ?? (isProbed(state) && !this.#hasFailed ? 0 : this.#trialMs);
    const dueAt = (this.#hasFailed ? Math.max(...runs.values()) : Math.min(...runs.values())) + trialMs;
    if (dueAt > now) return { ...untried, dueAt };
    this.#provenHash = state.templateHash;
    this.#hasFailed = false;
    return { isOver: true, isProven: true, ...watch };
  }
}

/** Since when each one that is well has run; one that has ended for good has nothing left to show. */
function runsOf({ promises }: CohortState, sightings: Sightings): ReadonlyMap<PromiseId, Instant> {
  const runs = new Map<PromiseId, Instant>();
  for (const [id, { standing, since }] of sightings)
    if (promises.get(id)?.phase === "completed") runs.set(id, -Infinity);
    else if (standing === "well") runs.set(id, since);
  return runs;
}

function watchOf(
  runs: ReadonlyMap<PromiseId, Instant>,
  watchMs: number,
  now: Instant,
): Pick<Verdict, "isWatched" | "dueAt"> {
  const left = [...runs.values()].map((since) => since + watchMs).filter((until) => until > now);
  return {
    // What is available and has no run here is of another template.
    isWatched: ({ id }) => (runs.get(id) ?? -Infinity) + watchMs <= now,
    ...(left.length === 0 ? {} : { dueAt: Math.min(...left) }),
  };
}

function isProbed({ spec }: CohortState): boolean {
  return spec.template.containers.some(
    ({ probes }) => probes.readiness !== undefined || probes.startup !== undefined,
  );
}
