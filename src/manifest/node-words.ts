/** Labels and taints of nodes as users write them. */
import { ownLabels, type MarksChange } from "../model/node-marks.ts";
import { ok, refused, type Outcome } from "../model/outcome.ts";
import { labelPattern } from "./fields.ts";

/** As Kubernetes has it. */
export const labelValuePattern = /^(?:[A-Za-z0-9](?:[A-Za-z0-9._-]{0,61}[A-Za-z0-9])?)?$/;
export const taintPattern = /^[A-Za-z0-9](?:[A-Za-z0-9._/-]{0,61}[A-Za-z0-9])?$/;

/** Whether users may set it: some are the node's own to say. */
export function isFreeLabel(name: string): boolean {
  return labelPattern.test(name) && !ownLabels.some((own) => own === name);
}

/** `disk=ssd` sets a label, `disk-` takes it away. */
export function parseLabelChange(text: string): Outcome<MarksChange["labels"], string> {
  const [, name = "", value] = /^([^=]*?)(?:=(.*)|-)$/.exec(text) ?? [];
  if (ownLabels.some((own) => own === name))
    return refused(`is no label to set: what ${name} is, each node says itself`);
  if (isFreeLabel(name) && (value === undefined || labelValuePattern.test(value)))
    return ok({ [name]: value ?? null });
  return refused("is neither of the form KEY=VALUE, which sets a label, nor KEY-, which takes it away");
}

/** `gpu` sets a taint, `gpu-` takes it away. */
export function parseTaintChange(text: string): Outcome<MarksChange["taints"], string> {
  const name = text.replace(/-$/, "");
  if (taintPattern.test(name)) return ok({ [name]: name === text });
  return refused("is neither a word such as gpu, which sets a taint, nor gpu-, which takes it away");
}
