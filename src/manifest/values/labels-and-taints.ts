/** Parsers for node labels and taints. */
import { ownLabels, type LabelsAndTaintsChange } from "../../model/fleet/labels-and-taints.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import { labelPattern } from "./fields.ts";

/** The label value syntax of Kubernetes. */
export const labelValuePattern = /^(?:[A-Za-z0-9](?:[A-Za-z0-9._-]{0,61}[A-Za-z0-9])?)?$/;
export const taintPattern = /^[A-Za-z0-9](?:[A-Za-z0-9._/-]{0,61}[A-Za-z0-9])?$/;

/** Returns whether users may set the label. Built-in labels are set by the node. */
export function isFreeLabel(name: string): boolean {
  return labelPattern.test(name) && !ownLabels.some((own) => own === name);
}

/** Parses a label change: `disk=ssd` sets a label, and `disk-` removes it. */
export function parseLabelChange(text: string): Outcome<LabelsAndTaintsChange["labels"], string> {
  const [, name = "", value] = /^([^=]*?)(?:=(.*)|-)$/.exec(text) ?? [];
  if (ownLabels.some((own) => own === name)) return refused(`cannot be set: ${name} is a built-in label`);
  if (isFreeLabel(name) && (value === undefined || labelValuePattern.test(value)))
    return ok({ [name]: value ?? null });
  if (name === "") return refused("is not of the form KEY=VALUE to set a label, or KEY- to remove one");
  return refused(
    isFreeLabel(name)
      ? "has an invalid label value: use at most 63 letters, digits, '.', '_' or '-', starting and ending with a letter or digit"
      : "has an invalid label key: use at most 253 letters, digits, '.', '_', '/' or '-', starting and ending with a letter or digit",
  );
}

/** Parses a taint change: `gpu` sets a taint, and `gpu-` removes it. */
export function parseTaintChange(text: string): Outcome<LabelsAndTaintsChange["taints"], string> {
  const name = text.replace(/-$/, "");
  if (taintPattern.test(name)) return ok({ [name]: name === text });
  return refused(
    "is not of the form NAME to set a taint, or NAME- to remove one, such as gpu or gpu-; NAME has at most 63 letters, digits, '.', '_', '/' or '-', starting and ending with a letter or digit",
  );
}
