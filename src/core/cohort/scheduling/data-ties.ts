/**
 * Ties slots to their nodes for data outside the template's volumes: bind mounts, and an image's `VOLUME` without
 * a mount. The leader logs the ties, because logs that were written before protocol 7 must replay without them.
 */
import type { InstanceReport } from "../../../model/cohort/promise.ts";
import type { PromiseId } from "../../../model/ids.ts";
import { failsOverWithData, tyingBindsOf, unmountedPaths } from "../../../model/storage/replica-data.ts";
import { isEverywhere } from "../../../model/scheduling/constraints.ts";
import { outdatedNodeNames } from "../fleet.ts";
import type { LeaderStep } from "../leader/leader-step.ts";
import type { Ties } from "../log/commands.ts";
import type { Draft } from "../log/draft.ts";
import { isServing } from "../state.ts";
import { hasRun } from "./data-nodes.ts";

export class DataTies {
  /** The last report of each replica that has run. A new leader asks all nodes, so it gets them again. */
  readonly #reports = new Map<PromiseId, readonly string[]>();

  observe({ promise, phase, unnamedData = [] }: InstanceReport): void {
    if (hasRun(phase)) this.#reports.set(promise, unnamedData);
  }

  /** Returns the ties that the state lacks. */
  missing({ state, fleet }: LeaderStep): Ties | undefined {
    const { spec, templates, homes, unnamedData: known = [] } = state;
    for (const id of this.#reports.keys()) if (!state.promises.has(id)) this.#reports.delete(id);
    const isReported = this.#reports.values().some(({ length }) => length > 0);
    if (!isReported && known.length === 0 && tyingBindsOf(spec).length === 0) return undefined;
    const mayTie = !isEverywhere(spec.place) && !failsOverWithData(spec.template);
    const promises: PromiseId[] = [];
    const [reported, gone] = [new Set<string>(), new Set<string>()];
    for (const promise of state.promises.values()) {
      const template = templates.get(promise.templateHash);
      const paths = this.#reports.get(promise.id);
      if (template === undefined || !isServing(promise) || promise.isLeftBehind === true) continue;
      if (paths === undefined && !hasRun(promise.phase)) continue;
      for (const path of paths ?? []) reported.add(path);
      // A path that a replica neither mounts nor reports is no longer a `VOLUME` of the image.
      if (paths !== undefined) for (const path of unmountedPaths(template, known)) gone.add(path);
      const hasData = (paths ?? []).length + tyingBindsOf({ ...spec, template }).length > 0;
      const isKnown = homes.get(promise.replica) === promise.node || state.copies.has(promise.replica);
      if (mayTie && hasData && !isKnown) promises.push(promise.id);
    }
    const unnamedData = [...new Set(known).difference(gone).union(reported)].toSorted();
    if (promises.length === 0 && unnamedData.join("\0") === known.join("\0")) return undefined;
    return outdatedNodeNames(fleet, 7).length > 0 ? undefined : { promises, unnamedData };
  }
}

export function applyTies(draft: Draft, { promises, unnamedData }: Ties): void {
  const tied = promises.flatMap((id) => draft.promises.get(id) ?? []).filter(isServing);
  draft.homes = new Map([...draft.homes, ...tied.map(({ replica, node }) => [replica, node] as const)]);
  if (unnamedData.join("\0") !== (draft.unnamedData ?? []).join("\0")) draft.charterVersion += 1;
  draft.unnamedData = unnamedData.length === 0 ? undefined : unnamedData;
}
