/** Decides between a replica whose node has returned and the replacement that occupies its slot. */
import { causeText, type Cause } from "../../../model/causes/cause.ts";
import type { InstanceReport } from "../../../model/cohort/promise.ts";
import { canOverlap, canStartFirst, usesData } from "../../../model/deployment/template.ts";
import type { NodeId, PromiseId } from "../../../model/ids.ts";
import { isEverywhere } from "../../../model/scheduling/constraints.ts";
import type { Instant } from "../../machine.ts";
import { nodeName } from "../fleet.ts";
import type { LeaderStep } from "../leader/leader-step.ts";
import { isSpent } from "../run-once.ts";
import { isRunning, type PromiseRecord } from "../state.ts";
import { isOutdated } from "../versions/kept-versions.ts";
import { portWaitMsMax } from "../versions/port-wait.ts";
import { stopsFirst } from "../versions/replacements.ts";
import { isTiedToData } from "../../../model/storage/replica-data.ts";

/** A node is flapping after this many cancelled replacements of a replica, each soon after the one before. */
const flappingCount = 3;
const flappingGapMs = 5 * 60_000;

export class ShortOutages {
  /** The cancelled replacements of each replica. A new leader counts again. */
  readonly #cancelled = new Map<PromiseId, { readonly count: number; readonly at: Instant }>();

  /** Returns whether the original replica wins. Until its node reports, the original counts as ready. */
  keepsOriginal(
    step: LeaderStep,
    original: PromiseRecord,
    replacement: PromiseRecord,
    report?: InstanceReport,
  ): boolean {
    const { state, wallMs } = step;
    const hasData = usesData(state.spec.template) || isTiedToData(state);
    if (isEverywhere(state.spec.place) || hasData || isSpent(state, replacement)) return false;
    if (report !== undefined && !(report.phase === "running" && report.ready)) return false;
    if (isRunning(replacement)) {
      // Without a probe, a replica counts as ready while its program is still starting.
      const mayBeStarting = !isProbed(state) && wallMs < replacement.sinceMs + portWaitMsMax;
      const hasRunLonger =
        original.ready &&
        (report?.restarts ?? original.restarts) === original.restarts &&
        (report?.sinceMs ?? -Infinity) < replacement.sinceMs;
      if (!mayBeStarting || !hasRunLonger || this.#isFlapping(original.id)) return false;
    }
    return !mustStopFirst(step, original, replacement);
  }

  /** Frees the originals' slots. The leader then releases the replacements like any other broken promises. */
  cancel(
    { now, fleet, propose }: LeaderStep,
    node: NodeId,
    { originals, replacements }: Record<"originals" | "replacements", readonly PromiseRecord[]>,
  ): void {
    for (const { id } of originals)
      this.#cancelled.set(id, { count: (this.#cancelled.get(id)?.count ?? 0) + 1, at: now });
    const reason = causeText("original-returned", { node: nodeName(fleet, node) });
    propose({ kind: "break", promises: replacements.map(({ id }) => id), reason });
  }

  /** Returns the replicas to move off flapping nodes, where no replacement would ever have time to start. */
  moves({ state, fleet, now }: LeaderStep): readonly (readonly [PromiseId, Cause])[] {
    return [...this.#cancelled].flatMap(([id, { at }]) => {
      const promise = state.promises.get(id);
      if (promise === undefined || (now > at + flappingGapMs && !state.replacements.has(promise.replica)))
        this.#cancelled.delete(id);
      else if (this.#isFlapping(id) && !stopsFirst(state, promise))
        return [[id, causeText("node-flapping", { node: nodeName(fleet, promise.node) })] as const];
      return [];
    });
  }

  #isFlapping(id: PromiseId): boolean {
    return (this.#cancelled.get(id)?.count ?? 0) >= flappingCount;
  }
}

/** Returns whether the original would stop anyway, before any successor is ready. */
function mustStopFirst(
  { state, fleet }: LeaderStep,
  original: PromiseRecord,
  replacement: PromiseRecord,
): boolean {
  const { template, update } = state.spec;
  if (state.history.some(({ kind, promise }) => kind === "releasing" && promise === original.id)) return true;
  if (isOutdated(state, original) && !isOutdated(state, replacement))
    return (
      stopsFirst(state, original) ||
      update?.strategy === "recreate" ||
      !canStartFirst(template, update?.order)
    );
  return (
    fleet.alive.get(original.node)?.isLeaving === true &&
    (stopsFirst(state, original) || !canOverlap(template))
  );
}

function isProbed({ spec }: LeaderStep["state"]): boolean {
  return spec.template.containers.some(({ probes }) => (probes.readiness ?? probes.startup) !== undefined);
}
