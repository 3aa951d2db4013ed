/**
 * The trial in which a new template must prove itself before an update continues. Without a trial, a version
 * that crashes shortly after starting would replace every replica.
 *
 * If every container has a probe, becoming ready is the proof. Otherwise the replica must run for
 * `trialMs`. If a new replica restarts later in the update, the proof is revoked until all new replicas have
 * run for `trialMs`. If the spec sets `watch`, each new replica counts only after the `watch` time.
 */
import type { PromiseId } from "../../../model/ids.ts";
import type { Instant } from "../../machine.ts";
import type { CohortState, PromiseRecord } from "../state.ts";
import { isMixed, type Observations } from "./observations.ts";
import { isReturn } from "./versions.ts";
import { trialMsOf } from "../../../model/deployment/trial.ts";

export interface Verdict {
  /** The desired template may replace running replicas. */
  readonly isOver: boolean;
  /** The template has also shown that it runs, so several replicas may be replaced at a time. */
  readonly isProven: boolean;
  /** Returns whether an available replica has been available for the spec's `watch` time. */
  readonly isWatched: (promise: PromiseRecord) => boolean;
  /** The next time at which this verdict may change without a new input. */
  readonly dueAt?: Instant;
}

const isAlwaysWatched = (): boolean => true;

export class Trial {
  readonly #trialMs: number;
  #provenHash: string | undefined;
  #hasFailed = false;

  /** `trialMs` is the time that a replica without a probe must run. */
  constructor(trialMs: number) {
    this.#trialMs = trialMs;
  }

  check(state: CohortState, observations: Observations, now: Instant): Verdict {
    // No new replica serves beside an old replica yet. Allow the first replacement, because the trial needs
    // one new replica.
    if (!isMixed(state)) {
      this.#hasFailed = false;
      return { isOver: true, isProven: false, isWatched: isAlwaysWatched };
    }
    // A rollback needs no trial: the version has run before, and the rollback should be fast.
    if (isReturn(state.rollout, state.templateHash))
      return { isOver: true, isProven: true, isWatched: isAlwaysWatched };
    if ([...observations.values()].some(({ hasRelapsed }) => hasRelapsed)) {
      this.#hasFailed = true;
      this.#provenHash = undefined;
    }
    const runs = runsOf(state, observations);
    const watchMs = state.spec.update?.watchMs;
    const watch = watchOf(runs, watchMs ?? 0, now);
    if (this.#provenHash === state.templateHash) return { isOver: true, isProven: true, ...watch };
    const untried = { isOver: false, isProven: false, ...watch };
    if (runs.size === 0) return untried;
    const trialMs = watchMs ?? trialMsOf(state.spec, this.#trialMs, this.#hasFailed);
    const dueAt = (this.#hasFailed ? Math.max(...runs.values()) : Math.min(...runs.values())) + trialMs;
    if (dueAt > now) return { ...untried, dueAt };
    this.#provenHash = state.templateHash;
    this.#hasFailed = false;
    return { isOver: true, isProven: true, ...watch };
  }
}

/**
 * Returns the time since which each healthy replica has run. A completed replica counts as having run
 * forever.
 */
function runsOf({ promises }: CohortState, observations: Observations): ReadonlyMap<PromiseId, Instant> {
  const runs = new Map<PromiseId, Instant>();
  for (const [id, { standing, since }] of observations)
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
    // An available replica that is missing from `runs` has another template.
    isWatched: ({ id }) => (runs.get(id) ?? -Infinity) + watchMs <= now,
    ...(left.length === 0 ? {} : { dueAt: Math.min(...left) }),
  };
}
