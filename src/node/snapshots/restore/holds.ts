/** Stops the replicas that use the volumes of a restore. */
import { formatDuration } from "../../../format/duration.ts";
import type { PromiseTerms } from "../../../model/cohort/promise.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import { advise } from "../../../model/problems/advice-text.ts";
import { ProblemError } from "../../../model/problems/problem.ts";
import { pause, type Clock } from "../../../ports/clock.ts";
import { unfinished } from "../../moving/fence.ts";
import type { PromiseTableDriver } from "../../promises/promise-table-driver.ts";
import type { Work } from "../steps.ts";
import { causeText } from "../../../model/causes/cause.ts";
import type { DataRef } from "../../../model/storage/snapshot.ts";

export interface HoldsPorts {
  readonly promiseTable: PromiseTableDriver;
  readonly clock: Clock;
}

export type PromiseFilter = (terms: PromiseTerms) => boolean;

const pollMs = 20;
const runWaitMs = 60_000;
/** Extra time on top of the containers' stop timeouts. */
const stopGraceMs = 30_000;

export const isRun: PromiseFilter = ({ run, template }) => (run ?? template.oneOff) !== undefined;

export class Holds {
  readonly #ports: HoldsPorts;
  #filters: readonly PromiseFilter[] = [];

  constructor(ports: HoldsPorts) {
    this.#ports = ports;
  }

  /** Stops the matching replicas, including later ones, until the returned function is called. */
  add(isHeld: PromiseFilter): () => void {
    this.#set([...this.#filters, isHeld]);
    return () => this.#set(this.#filters.filter((one) => one !== isHeld));
  }

  /**
   * Waits for the active runs of jobs and one-offs, whose work a stop would lose or repeat. Services keep running,
   * because a run may need them. New runs wait, and the caller must hold them before it calls the returned function.
   */
  async awaitRuns(isUser: PromiseFilter, { signal, note, enter }: Work): Promise<() => void> {
    const { promiseTable, clock } = this.#ports;
    const runs = unfinished(promiseTable).filter(isRun).filter(isUser);
    const isEarlier: PromiseFilter = ({ id }) => runs.some((run) => run.id === id);
    const release = this.add((terms) => isRun(terms) && isUser(terms) && !isEarlier(terms));
    if (runs.length > 0) enter("waiting");
    for (const name of new Set(runs.map(deploymentName)))
      note(`the restore waits for a run of ${name} to end`);
    for (const until = clock.now() + runWaitMs; ; await pause(clock, pollMs)) {
      const run = unfinished(promiseTable).find(isEarlier);
      if (run === undefined) return release;
      if (clock.now() < until && !signal.aborted) continue;
      release();
      signal.throwIfAborted();
      const deployment = deploymentName(run);
      const kind = run.template.oneOff === undefined ? "end-run" : "delete";
      throw new ProblemError({
        code: "conflict",
        message: `a run of ${deployment} still uses the volumes after ${formatDuration(runWaitMs)}`,
        ...advise`try again when the run has ended, or end it with ${{ kind, deployment }}`,
      });
    }
  }

  /** Keeps a replica's present instance stopped. The returned function has the instance replaced. */
  retire({ namespace, name, replica = 0 }: DataRef): () => void {
    const { promiseTable } = this.#ports;
    const ids = unfinished(promiseTable)
      .filter((terms) => terms.namespace === namespace && terms.name === name && terms.replica === replica)
      .map(({ id }) => id);
    const release = this.add(({ id }) => ids.includes(id));
    return () => {
      promiseTable.giveBack(ids, causeText("data-restored", { replica }));
      release();
    };
  }

  /** Resolves when no container of these held replicas has a bind mount. */
  async awaitStop(isUser: PromiseFilter, signal: AbortSignal): Promise<void> {
    const { promiseTable, clock } = this.#ports;
    const stopsMs = promiseTable
      .entries()
      .filter(({ terms }) => isUser(terms))
      .map(({ terms: { template } }) => template.stopTimeoutMs * template.containers.length);
    const until = clock.now() + Math.max(0, ...stopsMs) + stopGraceMs;
    while (!signal.aborted && !(await promiseTable.isStill("restore", isUser))) {
      if (clock.now() > until) throw new Error("a replica did not stop in time");
      await pause(clock, pollMs);
    }
    signal.throwIfAborted();
  }

  #set(filters: readonly PromiseFilter[]): void {
    this.#filters = filters;
    this.#ports.promiseTable.hold("restore", (terms) => filters.some((isHeld) => isHeld(terms)));
  }
}
