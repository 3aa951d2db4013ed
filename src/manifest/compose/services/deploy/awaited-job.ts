/** Turns a service into a job if another service waits for it with `service_completed_successfully`. */
import { jobDefaults, parallelMax, restartOfJob, triesMax } from "../../../../model/jobs/job.ts";
import { deploymentName, type DeploymentSpec } from "../../../../model/deployment/spec.ts";
import { jobConflicts } from "../../../schemas/job-schema.ts";

/**
 * Returns the spec as a job. Returns undefined if `spec` is already a job, if no service waits for its
 * completion, or if it has a setting that jobs cannot have.
 */
export function awaitedJobOf(
  spec: DeploymentSpec,
  all: readonly DeploymentSpec[],
): DeploymentSpec | undefined {
  if (spec.job !== undefined || spec.template.copies !== undefined) return undefined;
  if (!isAwaitedToEnd(spec, all)) return undefined;
  const { restartLimit, ...template } = spec.template;
  const allowed = restartLimit === undefined ? jobDefaults.tries : restartLimit + 1;
  const tries = template.restart === "never" ? 1 : Math.min(allowed, triesMax);
  const completions = Math.max(1, spec.replicas);
  const job = {
    ...spec,
    replicas: Math.min(1, spec.replicas),
    template: { ...template, restart: restartOfJob({ tries }) },
    job: { ...jobDefaults, tries, completions, parallel: Math.min(completions, parallelMax) },
  };
  return jobConflicts(job).length === 0 ? job : undefined;
}

export function isAwaitedToEnd(spec: DeploymentSpec, all: readonly DeploymentSpec[]): boolean {
  return all.some(({ after }) => after?.[deploymentName(spec)] === "ended");
}
