/**
 * The first release restarted a deployment by declaring a template that differs in one label, and stored specs still have it.
 * What was restarted so counts as what its manifest declares.
 */
import { hashAlone } from "../../model/spec-version.ts";
import type { DeploymentSpec } from "../../model/spec.ts";
import { templateHashOf } from "../../wire/digest.ts";

const restartLabel = "muster.restarted";

/** The declaration to make so that a restart of the one that holds is not undone by declaring the same again. */
export function keepingRestart(
  declared: DeploymentSpec,
  held: { readonly spec: DeploymentSpec; readonly templateHash: string },
): DeploymentSpec {
  const label = held.spec.template.labels[restartLabel];
  if (label === undefined || declared.template.labels[restartLabel] !== undefined) return declared;
  const labelled = withLabel(declared, label);
  return templateHashOf(labelled.template) === hashAlone(held.templateHash) ? labelled : declared;
}

/** As its users declared it. */
export function withoutRestart(spec: DeploymentSpec): DeploymentSpec {
  if (spec.template.labels[restartLabel] === undefined) return spec;
  const { [restartLabel]: _restarted, ...labels } = spec.template.labels;
  return { ...spec, template: { ...spec.template, labels } };
}

function withLabel(spec: DeploymentSpec, value: string): DeploymentSpec {
  const { template } = spec;
  return { ...spec, template: { ...template, labels: { ...template.labels, [restartLabel]: value } } };
}
