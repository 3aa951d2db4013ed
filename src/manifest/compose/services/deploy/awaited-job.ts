/** A service that another one waits for with `service_completed_successfully` is a job. */
import { jobDefaults, parallelMax, restartOfJob, triesMax } from "../../../../model/jobs/job.ts";
import { deploymentName, type DeploymentSpec } from "../../../../model/deployment/spec.ts";
import { jobConflicts } from "../../../schemas/job-schema.ts";

/** Returns undefined if `spec` is a job already, if no service waits for its end, or if it has a setting that a job cannot have. */
export function awaitedJobOf(
  spec: DeploymentSpec,
  all: readonly DeploymentSpec[],
): DeploymentSpec | undefined {
  if (spec.job !== undefined) return undefined;
  if (!all.some(({ after }) => after?.[deploymentName(spec)] === "ended")) return undefined;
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
