/** Order within one apply: which declarations wait for which, judged from one look at the fleet before the first write. */
import type { DeploymentName } from "../../model/ids.ts";
import type { Milestone, Prerequisites } from "../../model/order.ts";
import { ProblemError } from "../../model/problem.ts";
import { deploymentName, type DeploymentSpec } from "../../model/spec.ts";
import { troublesOf } from "../../model/trouble.ts";
import type { DeploymentView } from "../../model/views.ts";
import { isKnown } from "../../model/listed-deployment.ts";
import type { MusterClient } from "../../client/muster-client.ts";

export class Sequence {
  /** Some declaration has another one in its `after`. */
  readonly hasOrder: boolean;
  readonly #specs: ReadonlyMap<DeploymentName, DeploymentSpec>;
  readonly #views: ReadonlyMap<DeploymentName, DeploymentView>;

  constructor(specs: readonly DeploymentSpec[], views: readonly DeploymentView[]) {
    this.#specs = new Map(specs.map((spec) => [deploymentName(spec), spec]));
    this.#views = new Map(views.map((view) => [deploymentName(view), view]));
    this.hasOrder = specs.some((spec) => this.prerequisitesOf(spec).length > 0);
  }

  /** As it was before the first write; undefined also where it has no part in any order. */
  viewOf(spec: DeploymentSpec): DeploymentView | undefined {
    return this.#views.get(deploymentName(spec));
  }

  /** Of its `after`, those that are declared with it and are to run. */
  prerequisitesOf({ after = {} }: DeploymentSpec): readonly DeploymentSpec[] {
    return Object.keys(after).flatMap((name) => {
      const other = this.#specs.get(name);
      return other === undefined || other.replicas === 0 ? [] : [other];
    });
  }

  /** Each after its prerequisites, and else as they are given. */
  inOrder(specs: readonly DeploymentSpec[]): readonly DeploymentSpec[] {
    const left = new Set(specs);
    const ordered: DeploymentSpec[] = [];
    const take = (spec: DeploymentSpec): void => {
      if (!left.delete(spec)) return;
      for (const other of this.prerequisitesOf(spec)) take(other);
      ordered.push(spec);
    };
    for (const spec of specs) take(spec);
    return ordered;
  }

  /** What a new version of it waits for: prerequisites that get a new version, and those that an earlier apply has left on their way. */
  awaitedBy(spec: DeploymentSpec, getsVersion: (other: DeploymentSpec) => boolean): Prerequisites {
    return Object.fromEntries(
      this.prerequisitesOf(spec).flatMap((other) => {
        const name = deploymentName(other);
        const milestone = spec.after?.[name];
        if (milestone === undefined) return [];
        return getsVersion(other) || !hasGotThere(this.viewOf(other), milestone) ? [[name, milestone]] : [];
      }),
    );
  }

  /** A job, or a deployment whose end another one waits for. */
  isJob(spec: DeploymentSpec): boolean {
    if (spec.job !== undefined) return true;
    const name = deploymentName(spec);
    return [...this.#specs.values()].some(({ after }) => after?.[name] === "ended");
  }

  /** Declaring a new version of it begins a run; with a schedule only the clock does. */
  runsWhenDeclared(spec: DeploymentSpec): boolean {
    return this.isJob(spec) && spec.job?.schedule === undefined && spec.replicas > 0;
  }

  /** A job that has failed runs again, and a good one does not. */
  runsAgain(spec: DeploymentSpec): boolean {
    const view = this.viewOf(spec);
    return view !== undefined && this.runsWhenDeclared(spec) && hasFailed(view);
  }
}

/** Nobody is asked where nothing depends on it. */
export async function sequenceOf(client: MusterClient, specs: readonly DeploymentSpec[]): Promise<Sequence> {
  const blind = new Sequence(specs, []);
  const concerned = blind.hasOrder ? specs : specs.filter((spec) => blind.runsWhenDeclared(spec));
  if (concerned.length === 0) return blind;
  const namespaces = [...new Set(concerned.map(({ namespace }) => namespace))];
  const views = await Promise.all(
    namespaces.map((namespace) => client.deployments(namespace).catch(noneWhenRefused)),
  );
  const active = views
    .flat()
    .filter(isKnown)
    .filter(({ status }) => status === "active");
  return new Sequence(specs, active);
}

/** The writes say what is wrong, and an unknown prerequisite is waited for. */
function noneWhenRefused(error: unknown): readonly DeploymentView[] {
  if (error instanceof ProblemError) return [];
  throw error;
}

/** A service that ran and is down now has got there: it keeps no update from others that may mend it. */
function hasGotThere(view: DeploymentView | undefined, milestone: Milestone): boolean {
  if (view?.freshness.source !== "steward" || view.awaits !== undefined) return false;
  // Last night's run says nothing of this apply.
  if (view.spec.job?.schedule !== undefined) return true;
  if (view.job !== undefined) return resultOf(view) === "ok";
  const replicas = view.replicas.filter(({ phase }) => phase !== "broken");
  const isAlone = replicas.every(({ templateHash }) => templateHash === view.templateHash);
  if (milestone !== "ended") return view.rollout?.status === "done" || (isAlone && view.running > 0);
  const ended = replicas.filter(({ phase }) => phase === "completed");
  return isAlone && ended.length >= view.desired && !hasFailed(view);
}

/** Of the last run of a job's version; undefined while a run is at work or to come. */
function resultOf({ job, templateHash }: DeploymentView): string | undefined {
  const isOver = job?.working === undefined && job?.waiting === undefined;
  return isOver && job?.last?.templateHash === templateHash ? job.last.result : undefined;
}

export function hasFailed(view: DeploymentView): boolean {
  // One that was stopped runs because it is started.
  if (view.job !== undefined) return view.spec.replicas > 0 && (resultOf(view) ?? "ok") !== "ok";
  return troublesOf(view, { nowMs: Date.now() }).some(
    ({ kind, needs }) => kind === "failed" && needs === "person",
  );
}
