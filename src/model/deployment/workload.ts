/** The kinds of workload. A stored spec has no tag: its name and optional fields determine the kind. */
import type { JobSpec } from "../jobs/job.ts";
import { isStore } from "../storage/store.ts";
import type { DeploymentSpec, OneOff } from "./spec.ts";
import { isDocument } from "../storage/document.ts";

export type Workload =
  | { readonly kind: "service" }
  | { readonly kind: "job"; readonly settings: JobSpec }
  | { readonly kind: "one-off"; readonly settings: OneOff }
  | { readonly kind: "store" }
  | { readonly kind: "document" };

/** Returns the workload that a spec declares. The agent refuses a spec that has both `job` and `oneOff`. */
export function workloadOf(spec: DeploymentSpec): Workload {
  if (spec.job !== undefined) return { kind: "job", settings: spec.job };
  if (spec.template.oneOff !== undefined) return { kind: "one-off", settings: spec.template.oneOff };
  if (isDocument(spec)) return { kind: "document" };
  return { kind: isStore(spec) ? "store" : "service" };
}

export function isScheduledJob(spec: DeploymentSpec): boolean {
  const workload = workloadOf(spec);
  return workload.kind === "job" && workload.settings.schedule !== undefined;
}

/** Returns whether a cohort belongs to a deployment, rather than to a store or a document. */
export function isDeployment(cohort: { readonly name: string }): boolean {
  return !isStore(cohort) && !isDocument(cohort);
}
