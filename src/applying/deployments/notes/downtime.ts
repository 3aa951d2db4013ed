/** Adds to the warning about an update's downtime the edit of the file that avoids it. */
import type { WriteResponse } from "../../../api/writes.ts";
import { deploymentName, type DeploymentSpec } from "../../../model/deployment/spec.ts";
import { stopsFirstWarning, updateStopsFirst } from "../../../model/deployment/stop-first.ts";
import type { Declared } from "../../declared.ts";
import { tyingBindsOf } from "../../../model/storage/replica-data.ts";

export function downtimeWarning(declared: Declared, spec: DeploymentSpec, before: DeploymentSpec): string {
  const startingFirst = { ...spec, update: { ...spec.update, order: "start-first" } } as const;
  const edit = updateStopsFirst(before.template, startingFirst) ? undefined : editOf(declared, spec);
  return edit === undefined ? stopsFirstWarning : `${stopsFirstWarning}; to avoid that, ${edit}`;
}

export function withDowntimeAdvice(
  response: WriteResponse,
  declared: Declared,
  spec: DeploymentSpec,
  before = spec,
): WriteResponse {
  const notes = response.notes.map((note) =>
    note === stopsFirstWarning ? downtimeWarning(declared, spec, before) : note,
  );
  return { ...response, notes };
}

/** Returns the edit that selects `start-first`, in the terms of the file that declares `spec`. */
function editOf({ composed, services, resolved }: Declared, spec: DeploymentSpec): string | undefined {
  const name = deploymentName(spec);
  if ((services ?? composed?.specs.map(deploymentName))?.includes(name) === true)
    return composed?.downtimeAdvice.get(name);
  return spec.update?.order !== undefined ||
    resolved?.workloads.has(name) === true ||
    tyingBindsOf(spec).length > 0
    ? undefined
    : "set update.order to start-first, provided that two replicas may use the volumes at the same time (uploads, but never a database)";
}
