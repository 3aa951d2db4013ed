/** Dependency order within one apply, based on one snapshot of the fleet taken before the first write. */
import type { DeploymentName } from "../../model/ids.ts";
import type { DependencyCondition, Dependencies } from "../../model/deployment/start-order.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import { problemsOf } from "../../model/problems/diagnosis.ts";
import type { DeploymentView } from "../../model/views.ts";
import { isKnown, type ListedDeployment } from "../../model/deployment/listed-deployment.ts";
import { isScheduledJob, workloadOf } from "../../model/deployment/workload.ts";
import { isStopped } from "../../model/deployment/replica-count.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import type { Note } from "../note.ts";
import { readAll } from "../../client/queries/known-views.ts";
import { isAwaitedJob, readOutdatedJobs } from "./outdated-jobs.ts";
import { holdersOf } from "../../model/storage/held-mounts.ts";
import { holderNameOf } from "../../model/storage/guest-volume.ts";

export class Sequence {
  /** True if any declaration lists another declaration of this apply in `after`. */
  readonly hasOrder: boolean;
  readonly #specs: ReadonlyMap<DeploymentName, DeploymentSpec>;
  readonly #views: ReadonlyMap<DeploymentName, DeploymentView>;
  /** The deployments whose leaders do not respond. */
  readonly #unknown: ReadonlySet<DeploymentName>;
  readonly #services: readonly DeploymentName[];
  readonly #outdated: ReadonlySet<DeploymentName>;

  /** `outdated` has the jobs whose data was replaced after their last run, and `services` the Compose services. */
  constructor(
    specs: readonly DeploymentSpec[],
    listed: readonly ListedDeployment[],
    {
      outdated = [],
      services = [],
    }: { readonly outdated?: readonly DeploymentView[]; readonly services?: readonly DeploymentName[] } = {},
  ) {
    this.#services = services;
    this.#outdated = new Set(outdated.map(deploymentName));
    this.#specs = new Map(specs.map((spec) => [deploymentName(spec), spec]));
    this.#views = new Map(listed.filter(isKnown).map((view) => [deploymentName(view), view]));
    this.#unknown = new Set(listed.filter((one) => !isKnown(one)).map(deploymentName));
    this.hasOrder = specs.some((spec) => this.dependenciesOf(spec).length > 0);
  }

  /**
   * Returns the deployment as it was before the first write, or undefined if it did not exist. If the apply
   * has no dependencies, only the namespaces of jobs are read, so other deployments may be missing too.
   */
  viewOf(spec: DeploymentSpec): DeploymentView | undefined {
    return this.#views.get(deploymentName(spec));
  }

  /** Returns the deployments in `after` that are part of this apply and have replicas. */
  dependenciesOf({ after = {} }: DeploymentSpec): readonly DeploymentSpec[] {
    return Object.keys(after).flatMap((name) => {
      const other = this.#specs.get(name);
      return other === undefined || other.replicas === 0 ? [] : [other];
    });
  }

  /** Returns the holders in this apply of the volumes that the spec mounts or follows. */
  volumesOf(spec: DeploymentSpec): readonly DeploymentSpec[] {
    const { beside } = spec.holder ?? {};
    const keys = beside === undefined ? holdersOf(spec) : [{ ...spec, name: holderNameOf(beside) }];
    return keys.flatMap((key) => this.#specs.get(deploymentName(key)) ?? []);
  }

  /** Sorts specs topologically, and otherwise keeps their order. */
  inOrder(specs: readonly DeploymentSpec[]): readonly DeploymentSpec[] {
    const left = new Set(specs);
    const ordered: DeploymentSpec[] = [];
    const take = (spec: DeploymentSpec): void => {
      if (!left.delete(spec)) return;
      for (const other of [...this.volumesOf(spec), ...this.dependenciesOf(spec)]) take(other);
      ordered.push(spec);
    };
    for (const spec of specs) take(spec);
    return ordered;
  }

  /**
   * Returns the dependencies that a new version of `spec` waits for: the dependencies that get a new
   * version themselves, and the ones still rolling out from an earlier apply.
   */
  awaitedBy(spec: DeploymentSpec, getsVersion: (other: DeploymentSpec) => boolean): Dependencies {
    return Object.fromEntries(
      this.dependenciesOf(spec).flatMap((other) => {
        const name = deploymentName(other);
        const condition = spec.after?.[name];
        if (condition === undefined) return [];
        return getsVersion(other) || !hasReached(this.viewOf(other), condition) ? [[name, condition]] : [];
      }),
    );
  }

  /**
   * Returns true for a job, or for a deployment whose exit another spec waits for (the condition `ended` in
   * `after`).
   */
  isJob(spec: DeploymentSpec): boolean {
    if (workloadOf(spec).kind === "job") return true;
    const name = deploymentName(spec);
    return [...this.#specs.values()].some(({ after }) => after?.[name] === "ended");
  }

  /** Returns whether declaring a new version starts a run. A scheduled job runs only on its schedule. */
  runsWhenDeclared(spec: DeploymentSpec): boolean {
    return this.isJob(spec) && !isScheduledJob(spec) && !isStopped(spec) && !spec.job?.paused;
  }

  /** Returns true for a job that has failed or is outdated. `apply` repeats no other job. */
  runsAgain(spec: DeploymentSpec): boolean {
    const view = this.viewOf(spec);
    return view !== undefined && this.runsWhenDeclared(spec) && (hasFailed(view) || this.isOutdated(spec));
  }

  /**
   * Returns true for an awaited Compose job that waits for a run of another job. A hold does not pass through an
   * unchanged deployment, so the services would otherwise start before that run has ended.
   */
  followsJob(spec: DeploymentSpec, awaited: Dependencies): boolean {
    return (
      this.#services.includes(deploymentName(spec)) &&
      Object.values(awaited).includes("ended") &&
      this.runsWhenDeclared(spec) &&
      isAwaitedJob(spec, [...this.#specs.values()])
    );
  }

  /** Returns a note for each job that Compose would run before the new version of `spec`, and `apply` does not. */
  skippedJobNotes(spec: DeploymentSpec, awaited: Dependencies): readonly Note[] {
    return this.dependenciesOf(spec)
      .filter((job) => isAwaitedJob(job, [spec]) && !(deploymentName(job) in awaited))
      .map((job) => ({ kind: "job-skipped", job: deploymentName(job) }));
  }

  /**
   * Returns true for a stopped deployment that starts as a new version, because only a new version waits for its
   * dependencies, or can be awaited as a new run.
   */
  startsInOrder(spec: DeploymentSpec, awaited: Dependencies): boolean {
    const view = this.viewOf(spec);
    if (view === undefined || !isStopped(view.spec) || isStopped(spec)) return false;
    return Object.keys(awaited).length > 0 || isAwaitedJob(spec, [...this.#specs.values()]);
  }

  /** Returns true for an awaited job whose data was restored, or whose dependency gets other data in this apply. */
  isOutdated(spec: DeploymentSpec): boolean {
    if (this.#outdated.has(deploymentName(spec))) return true;
    if (this.viewOf(spec) === undefined || !isAwaitedJob(spec, [...this.#specs.values()])) return false;
    // Follows the deployed `after`, because the job has never run against a dependency that this apply adds.
    const needed = new Set([deploymentName(spec)]);
    // Iterating over a Set also visits the entries added during the loop.
    for (const name of needed) for (const other in this.#views.get(name)?.spec.after) needed.add(other);
    return [...needed].slice(1).some((name) => {
      const [wanted, before] = [this.#specs.get(name), this.#views.get(name)?.spec];
      if (wanted === undefined || this.#unknown.has(name)) return false;
      if (before === undefined) return dataOf(wanted).length > 0;
      // An added or removed mount, or a volume at another path, replaces no data.
      const lacks = (one: DeploymentSpec, other: DeploymentSpec): boolean =>
        dataOf(other).some((data) => !dataOf(one).includes(data));
      return lacks(before, wanted) && lacks(wanted, before);
    });
  }
}

/** Returns the names of the volumes, and the host paths, to which a deployment can write. */
function dataOf({ template }: DeploymentSpec): readonly string[] {
  return template.containers
    .flatMap(({ mounts }) => mounts)
    .flatMap((mount) => {
      if (mount.kind === "bind") return mount.readOnly ? [] : mount.source;
      return mount.kind === "volume" && !mount.readOnly && mount.cache === undefined ? mount.volume : [];
    });
}

/** Builds the sequence. Queries the fleet only if there are dependencies or jobs. */
export async function sequenceOf(
  client: MusterClient,
  specs: readonly DeploymentSpec[],
  services: readonly DeploymentName[],
): Promise<Sequence> {
  const withoutViews = new Sequence(specs, []);
  const concerned = withoutViews.hasOrder
    ? specs
    : specs.filter((spec) => withoutViews.runsWhenDeclared(spec));
  if (concerned.length === 0) return withoutViews;
  const namespaces = [...new Set(concerned.map(({ namespace }) => namespace))];
  const views = await Promise.all(
    namespaces.map((namespace) => readAll(() => client.deployments(namespace)).catch(noneWhenRefused)),
  );
  const active = views.flat().filter(({ status }) => status === "active");
  const withJobs = new Set(
    specs.filter((spec) => withoutViews.runsWhenDeclared(spec)).map(({ namespace }) => namespace),
  );
  const outdated = await Promise.all(
    [...withJobs].map((one) => readOutdatedJobs(client, one, active.filter(isKnown))),
  );
  return new Sequence(specs, active, { outdated: outdated.flat(), services });
}

/**
 * Treats an API error as an empty list. Ignoring the error is safe: the writes report it later, and
 * dependents still wait for a dependency whose state is unknown.
 */
function noneWhenRefused(error: unknown): readonly DeploymentView[] {
  if (error instanceof ProblemError) return [];
  throw error;
}

/**
 * Returns whether a dependency already meets the `after` condition `condition`. A service that finished its
 * rollout and crashed later still meets it, so that the crash does not block updates that may repair the
 * service.
 */
function hasReached(view: DeploymentView | undefined, condition: DependencyCondition): boolean {
  if (view?.freshness.source !== "steward" || view.awaits !== undefined) return false;
  // The result of an earlier scheduled run is irrelevant to this apply.
  if (isScheduledJob(view.spec)) return true;
  if (isStopped(view.spec)) return false;
  if (view.job !== undefined) return resultOf(view) === "ok";
  const replicas = view.replicas.filter(({ phase }) => phase !== "broken");
  const isAlone = replicas.every(({ templateHash }) => templateHash === view.templateHash);
  if (condition !== "ended") return view.rollout?.status === "done" || (isAlone && view.running > 0);
  const ended = replicas.filter(({ phase }) => phase === "completed");
  return isAlone && ended.length >= view.desired && !hasFailed(view);
}

/**
 * Returns the result of the last run of the job's current version, or undefined while a run is active or
 * pending.
 */
function resultOf({ job, templateHash }: DeploymentView): string | undefined {
  const isOver = job?.working === undefined && job?.waiting === undefined;
  return isOver && job?.last?.templateHash === templateHash ? job.last.result : undefined;
}

export function hasFailed(view: DeploymentView): boolean {
  // A stopped job does not count as failed, because scaling it up starts a new run anyway.
  if (view.job !== undefined) return !isStopped(view.spec) && (resultOf(view) ?? "ok") !== "ok";
  return problemsOf(view, { nowMs: Date.now() }).some(
    ({ kind, needs }) => kind === "failed" && needs === "person",
  );
}
