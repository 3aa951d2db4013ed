/**
 * Tracks the awaited jobs, such as migrations, whose data was replaced after their last run. The next `apply` runs
 * these jobs again. A document of the namespace names the outdated runs, so no clocks are compared.
 */
import * as v from "valibot";
import type { MusterClient } from "../../client/muster-client.ts";
import { isKnown } from "../../model/deployment/listed-deployment.ts";
import { outdatedRunsName } from "../../model/deployment/release.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import { isScheduledJob } from "../../model/deployment/workload.ts";
import { ignoreRefusal, ProblemError } from "../../model/problems/problem.ts";
import type { DataRef } from "../../model/storage/snapshot.ts";
import { deploymentsOf } from "../../model/storage/volumes.ts";
import type { DeploymentView } from "../../model/views.ts";
import { readMarker } from "../volumes/unfinished.ts";
import { isAwaitedToEnd } from "../../manifest/compose/services/deploy/awaited-job.ts";
import { retryOnConflict } from "../../client/documents-client.ts";

const runsSchema = v.pipe(v.string(), v.parseJson(), v.array(v.string()));
const attemptsMax = 5;

/** Returns whether one of `all` waits for the deployment to complete. */
export function isAwaitedJob(spec: DeploymentSpec, all: readonly DeploymentSpec[]): boolean {
  return !isScheduledJob(spec) && isAwaitedToEnd(spec, all);
}

/** Identifies the latest run. Each way of running a job again changes the result. */
function runOf({ name, rollout, templateHash, job }: DeploymentView): string {
  return [name, rollout?.version, templateHash, (job?.working ?? job?.last)?.number].join(" ");
}

function runsIn(content: string | undefined): readonly string[] {
  const parsed = v.safeParse(runsSchema, content);
  return parsed.success ? parsed.output : [];
}

/** Returns the outdated jobs among the views of one namespace. */
export async function readOutdatedJobs(
  client: MusterClient,
  namespace: string,
  views: readonly DeploymentView[],
): Promise<readonly DeploymentView[]> {
  const runs = runsIn(await readMarker(client, namespace, outdatedRunsName));
  return views.filter((view) => view.namespace === namespace && runs.includes(runOf(view)));
}

/** Throws ProblemError if a spec that starts replicas waits for an outdated job that is not among `specs`. */
export async function refuseOutdatedDependencies(
  client: MusterClient,
  specs: readonly DeploymentSpec[],
  startsReplicas: (spec: DeploymentSpec) => Promise<boolean>,
): Promise<void> {
  const declared = new Set(specs.map(deploymentName));
  const waiting = specs.filter(({ after = {} }) =>
    Object.entries(after).some(([name, condition]) => condition === "ended" && !declared.has(name)),
  );
  for (const [namespace, dependants] of Map.groupBy(waiting, (spec) => spec.namespace)) {
    const views = ((await client.deployments(namespace).catch(ignoreRefusal)) ?? []).filter(isKnown);
    for (const job of await readOutdatedJobs(client, namespace, views))
      for (const spec of declared.has(deploymentName(job)) ? [] : dependants)
        if (isAwaitedJob(job.spec, [spec]) && (await startsReplicas(spec)))
          throw new ProblemError({
            code: "conflict",
            message: `${deploymentName(spec)} waits for ${deploymentName(job)}, whose data was restored or replaced after its last run; nothing was changed`,
            next: "apply the job too, or restart it first",
          });
  }
}

/** Returns the awaited jobs that mount the data, depend on its users, or belong to their application. */
function jobsUsing(data: DataRef, views: readonly DeploymentView[]): readonly DeploymentView[] {
  const users = deploymentsOf(data, views, { withShared: true });
  const applications = users.flatMap(({ spec }) => spec.application ?? []);
  // Iterating over a Set also visits the entries added during the loop.
  const related = new Set(users);
  for (const user of related)
    for (const view of views) if (view.spec.after?.[deploymentName(user)] !== undefined) related.add(view);
  const specs = views.map(({ spec }) => spec);
  return views.filter(
    (view) =>
      isAwaitedJob(view.spec, specs) &&
      (related.has(view) || applications.includes(view.spec.application ?? "")),
  );
}

/** Records that the data has been replaced, and returns the jobs that are therefore outdated. */
export async function outdateJobs(client: MusterClient, data: DataRef): Promise<readonly DeploymentView[]> {
  const views = (await client.deployments(data.namespace)).filter(isKnown);
  const jobs = jobsUsing(
    data,
    views.filter(({ status }) => status === "active"),
  );
  if (jobs.length > 0) await updateRuns(client, data.namespace, (runs) => [...runs, ...jobs.map(runOf)]);
  return jobs;
}

/** Drops the entries of jobs that have run again or were deleted. */
export async function dropReplacedRuns(client: MusterClient, namespace: string): Promise<void> {
  await updateRuns(client, namespace, async (runs) => {
    const listed = await client.deployments(namespace, { complete: true });
    return runs.filter((run) =>
      listed.some((one) =>
        isKnown(one) && one.freshness.source === "steward"
          ? one.status === "active" && runOf(one) === run
          : run.startsWith(`${one.name} `),
      ),
    );
  });
}

async function updateRuns(
  client: MusterClient,
  namespace: string,
  change: (runs: readonly string[]) => readonly string[] | Promise<readonly string[]>,
): Promise<void> {
  const key = { namespace, name: outdatedRunsName };
  await retryOnConflict(attemptsMax, async () => {
    const { content, etag } = (await client.documents.get(key)) ?? {};
    const runs = [...new Set(await change(runsIn(content)))];
    const condition = { ifMatch: etag, createOnly: etag === undefined };
    if (runs.length > 0) await client.documents.put({ ...key, content: JSON.stringify(runs) }, condition);
    else if (etag !== undefined) await client.documents.delete(key, condition);
  });
}
