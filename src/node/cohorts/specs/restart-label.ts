/**
 * The label that Muster 0.1.0 added to a template to restart a deployment. Stored specs may still have the
 * label, so it is ignored when a spec is compared with a manifest.
 */
import { baseHash } from "../../../model/deployment/spec-version.ts";
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import { templateHashOf } from "../../../wire/encoding/digest.ts";

const restartLabel = "muster.restarted";

/**
 * Returns `declared`, plus the current restart label if nothing else in the template changed. Reapplying a
 * manifest therefore does not undo the restart.
 */
export function preserveRestartLabel(
  declared: DeploymentSpec,
  held: { readonly spec: DeploymentSpec; readonly templateHash: string },
): DeploymentSpec {
  const label = held.spec.template.labels[restartLabel];
  if (label === undefined || declared.template.labels[restartLabel] !== undefined) return declared;
  const labelled = withLabel(declared, label);
  return templateHashOf(labelled.template) === baseHash(held.templateHash) ? labelled : declared;
}

/** Returns the spec without the restart label, as the user declared it. */
export function withoutRestart(spec: DeploymentSpec): DeploymentSpec {
  if (spec.template.labels[restartLabel] === undefined) return spec;
  const { [restartLabel]: _restarted, ...labels } = spec.template.labels;
  return { ...spec, template: { ...spec.template, labels } };
}

function withLabel(spec: DeploymentSpec, value: string): DeploymentSpec {
  const { template } = spec;
  return { ...spec, template: { ...template, labels: { ...template.labels, [restartLabel]: value } } };
}
