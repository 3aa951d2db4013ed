/** The fields of a spec that cannot be combined with a sleep policy. */
import { scrapePort } from "./sleep.ts";
import type { DeploymentSpec, ReplicaTemplate } from "./spec.ts";

export interface SleepConflict {
  /** The path of the conflicting field in the spec. */
  readonly path: readonly (string | number)[];
  /** Why the field conflicts, and what to do. */
  readonly reason: string;
}

export interface SleepConflictFields extends Pick<DeploymentSpec, "sleep" | "job" | "template"> {
  readonly guarantee?: string;
  readonly place?: { readonly everywhere?: boolean | undefined } | undefined;
}

export function sleepConflicts({
  sleep,
  guarantee,
  job,
  place,
  template,
}: SleepConflictFields): readonly SleepConflict[] {
  if (sleep === undefined) return [];
  const conflicts: SleepConflict[] = [];
  const add = (path: SleepConflict["path"], why: string, next = "remove one of the two settings"): void =>
    void conflicts.push({ path, reason: `${why}; ${next}` });
  if (guarantee === "exclusive") add(["guarantee"], "an exclusive replica cannot sleep");
  if (place?.everywhere === true)
    add(["place", "everywhere"], "a deployment that runs on every node cannot sleep");
  // Jobs and one-off runs imply their restart policy, so the policy is not a second error.
  if (job !== undefined) add(["job"], "a job runs to completion and cannot sleep");
  else if (template.oneOff !== undefined) add(["template", "oneOff"], "a one-off run cannot sleep");
  else if (template.restart === "never")
    add(["template", "restart"], "a replica that never restarts cannot wake", "use always or on-failure");
  if (template.networkMode === "host")
    add(["template", "networkMode"], "a node cannot hold the clients of a replica on the host network");
  if (template.networkMode === "none")
    add(["template", "networkMode"], "no client can wake a replica that has no network");
  for (const [index, { ports }] of template.containers.entries())
    for (const [at, { container, protocol }] of ports.entries())
      if (container === scrapePort && protocol === "tcp")
        add(
          ["template", "containers", index, "ports", at],
          `TCP port ${scrapePort} is reserved for metric scrapes, and wakes no replica`,
          "use another port",
        );
  return conflicts;
}

/** Returns the spec after a rollback to `template`. The sleep policy is removed if that template cannot sleep. */
export function withFormerTemplate(spec: DeploymentSpec, template: ReplicaTemplate): DeploymentSpec {
  const restored = { ...spec, template };
  const { sleep: _sleep, ...withoutSleep } = restored;
  return sleepConflicts(restored).length === 0 ? restored : withoutSleep;
}
